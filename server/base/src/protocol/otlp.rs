//! Reads the gauges and sums of an OpenTelemetry `MetricsData` message, the payload of PushTelemetry (KIP-714).
//!
//! The reader borrows from the message and does not recurse, so its memory does not depend on the input.
//! Histograms, summaries and resource attributes are skipped.
//!
//! Source: `opentelemetry/proto/metrics/v1/metrics.proto`.

use std::borrow::Cow;

use prost::encoding::{WireType, decode_key, decode_varint};

/// Attributes that are read of one data point.
pub(crate) const ATTRIBUTES_MAX: usize = 8;
const TEMPORALITY_DELTA: u64 = 1;

/// The bytes are not a `MetricsData` message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Malformed;

/// One data point.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Point<'a> {
    pub name: &'a str,
    /// The first [`ATTRIBUTES_MAX`] attributes.
    pub attributes: Vec<(&'a str, Cow<'a, str>)>,
    pub has_more_attributes: bool,
    pub value: f64,
    /// It belongs to a sum that only grows.
    pub is_monotonic: bool,
    /// The value is the change since the previous push.
    pub is_delta: bool,
}

enum Value<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    Bytes(&'a [u8]),
    Fixed32,
}

/// Calls `visit` with each data point that has a finite value.
///
/// # Errors
/// [`Malformed`], possibly after some points were visited.
pub fn read<'a>(message: &'a [u8], visit: &mut dyn FnMut(Point<'a>)) -> Result<(), Malformed> {
    // MetricsData.resource_metrics, ResourceMetrics.scope_metrics, ScopeMetrics.metrics.
    children(message, 1, |resource| {
        children(resource, 2, |scope| children(scope, 2, |metric| read_metric(metric, visit)))
    })
}

fn read_metric<'a>(metric: &'a [u8], visit: &mut dyn FnMut(Point<'a>)) -> Result<(), Malformed> {
    let (mut template, mut data) = (Point::default(), &[][..]);
    fields(metric, |number, value| {
        match (number, value) {
            (1, Value::Bytes(name)) => template.name = text(name)?,
            // Gauge and Sum; only a Sum has the fields 2 and 3.
            (5 | 7, Value::Bytes(bytes)) => data = bytes,
            _ => {}
        }
        Ok(())
    })?;
    fields(data, |number, value| {
        match (number, value) {
            (2, Value::Varint(temporality)) => template.is_delta = temporality == TEMPORALITY_DELTA,
            (3, Value::Varint(flag)) => template.is_monotonic = flag != 0,
            _ => {}
        }
        Ok(())
    })?;
    children(data, 1, |point| {
        let point = read_point(point, template.clone())?;
        if point.value.is_finite() {
            visit(point);
        }
        Ok(())
    })
}

#[expect(clippy::cast_precision_loss, reason = "Prometheus samples are 64-bit floats")]
fn read_point<'a>(message: &'a [u8], mut point: Point<'a>) -> Result<Point<'a>, Malformed> {
    point.value = f64::NAN;
    fields(message, |number, value| {
        match (number, value) {
            (4, Value::Fixed64(bytes)) => point.value = f64::from_le_bytes(bytes),
            (6, Value::Fixed64(bytes)) => point.value = i64::from_le_bytes(bytes) as f64,
            (7, Value::Bytes(pair)) if point.attributes.len() < ATTRIBUTES_MAX => {
                point.attributes.push(read_attribute(pair)?);
            }
            (7, _) => point.has_more_attributes = true,
            _ => {}
        }
        Ok(())
    })?;
    Ok(point)
}

/// A `KeyValue`. Arrays, maps and bytes are read as empty text.
fn read_attribute(pair: &[u8]) -> Result<(&str, Cow<'_, str>), Malformed> {
    let (mut key, mut any) = ("", &[][..]);
    fields(pair, |number, value| {
        match (number, value) {
            (1, Value::Bytes(bytes)) => key = text(bytes)?,
            (2, Value::Bytes(bytes)) => any = bytes,
            _ => {}
        }
        Ok(())
    })?;
    let mut shown = Cow::Borrowed("");
    fields(any, |number, value| {
        match (number, value) {
            (1, Value::Bytes(bytes)) => shown = text(bytes)?.into(),
            (2, Value::Varint(flag)) => shown = (flag != 0).to_string().into(),
            (3, Value::Varint(integer)) => shown = integer.cast_signed().to_string().into(),
            (4, Value::Fixed64(bytes)) => shown = f64::from_le_bytes(bytes).to_string().into(),
            _ => {}
        }
        Ok(())
    })?;
    Ok((key, shown))
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(bytes).map_err(|_| Malformed)
}

/// Calls `visit` with each embedded message in the field `wanted`.
fn children<'a>(
    message: &'a [u8],
    wanted: u32,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    fields(message, |number, value| match value {
        Value::Bytes(child) if number == wanted => visit(child),
        _ if number == wanted => Err(Malformed),
        _ => Ok(()),
    })
}

fn fields<'a>(
    mut rest: &'a [u8],
    mut visit: impl FnMut(u32, Value<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    while !rest.is_empty() {
        let (number, value) = field(&mut rest).ok_or(Malformed)?;
        visit(number, value)?;
    }
    Ok(())
}

fn field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let (number, wire) = decode_key(rest).ok()?;
    let value = match wire {
        WireType::Varint => Value::Varint(decode_varint(rest).ok()?),
        WireType::SixtyFourBit => Value::Fixed64(rest.split_off(..8)?.try_into().ok()?),
        WireType::ThirtyTwoBit => rest.split_off(..4).map(|_| Value::Fixed32)?,
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            Value::Bytes(rest.split_off(..length)?)
        }
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, value))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn nested(number: u32, parts: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Vec::new();
        prost::encoding::bytes::encode(number, &parts.concat(), &mut bytes);
        bytes
    }

    /// A monotonic delta sum `m` with the integer 5 and this many attributes `node=-1`.
    fn message(attributes: usize) -> Vec<u8> {
        let mut minus_one = Vec::new();
        prost::encoding::int64::encode(3, &-1, &mut minus_one);
        let attribute = nested(7, &[&nested(1, &[b"node"]), &nested(2, &[&minus_one])]);
        let point = nested(1, &[&[0x31], &5_i64.to_le_bytes(), &attribute.repeat(attributes)]);
        let sum = nested(7, &[&point, &[0x10, 1, 0x18, 1]]);
        nested(1, &[&nested(2, &[&nested(2, &[&sum, &nested(1, &[b"m"])])])])
    }

    fn points(message: &[u8]) -> Result<Vec<Point<'_>>, Malformed> {
        let mut points = Vec::new();
        read(message, &mut |point| points.push(point))?;
        Ok(points)
    }

    #[test]
    fn a_sum_is_read_whatever_the_order_of_its_fields() {
        let expected = Point {
            name: "m",
            attributes: vec![("node", "-1".into())],
            has_more_attributes: false,
            value: 5.0,
            is_monotonic: true,
            is_delta: true,
        };
        assert_eq!(points(&message(1)), Ok(vec![expected]));
    }

    #[test]
    fn a_truncated_message_is_malformed() {
        let message = message(1);
        for end in 1..message.len() {
            assert_eq!(points(&message[..end]), Err(Malformed), "{end}");
        }
    }

    proptest! {
        #[test]
        fn a_damaged_message_yields_no_oversized_or_infinite_point(
            attributes in 0..20_usize,
            changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..4),
        ) {
            let mut message = message(attributes);
            for (at, byte) in changes {
                *at.get_mut(&mut message) = byte;
            }
            for point in points(&message).unwrap_or_default() {
                prop_assert!(point.attributes.len() <= ATTRIBUTES_MAX && point.value.is_finite());
            }
        }
    }
}
