//! What a CSV cell means in every schema language, and the numbers that probably do not mean what they say.

use chrono::NaiveDateTime;
use serde_json::Value;

/// Any time before the year 2286 falls this close to 1970 if it is read in a unit that is 1,000 times too small.
const NEAR_EPOCH_SECONDS: i64 = 10_000_000;
/// The years 0 to 9999.
const SECONDS: std::ops::Range<i64> = -62_167_219_200..253_402_300_800;

/// The JSON value of a member that is not text: the item of `[value]`, or else the member itself.
pub(crate) fn unconverted(member: &Value) -> &Value {
    match member.as_array().map(Vec::as_slice) {
        Some([value]) => value,
        _ => member,
    }
}

/// Also reads PostgreSQL's `t` and `f`.
pub(crate) fn boolean(cell: &str) -> Option<bool> {
    let is = |words: [&str; 3]| words.iter().any(|word| cell.trim().eq_ignore_ascii_case(word));
    is(["true", "t", "1"]).then_some(true).or_else(|| is(["false", "f", "0"]).then_some(false))
}

/// Why a cell cannot be trusted as an integer or a decimal.
pub(crate) fn rounded(cell: &str) -> Option<String> {
    let cell = cell.trim();
    let (mantissa, exponent) = cell.split_once(['e', 'E'])?;
    let (_, exponent): (f64, usize) = (mantissa.parse().ok()?, exponent.parse().ok()?);
    let decimals = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    // Spreadsheets shorten numbers from 12 digits, and in a narrow column from 9. R writes an exact `1e+09`.
    let exponent_min = if decimals > 0 && cell.contains("E+") { 8 } else { 11 };
    (exponent >= exponent_min && exponent > decimals).then(|| {
        format!("{cell:.40} may have been rounded by a spreadsheet; export it with all its digits")
    })
}

/// Why a number cannot be trusted as a timestamp with `digits` after the second.
pub(crate) fn mistaken_timestamp(count: i64, digits: u8) -> Option<String> {
    let seconds = count / 10_i64.pow(digits.into());
    let is_compact = (19_000_000_000_000..22_000_000_000_000).contains(&count)
        && NaiveDateTime::parse_from_str(&count.to_string(), "%Y%m%d%H%M%S").is_ok();
    let is_near_epoch = count != 0 && seconds.abs() < NEAR_EPOCH_SECONDS;
    let unit = match digits {
        3 => "milliseconds",
        6 => "microseconds",
        _ => "nanoseconds",
    };
    (is_near_epoch || is_compact || !SECONDS.contains(&seconds)).then(|| {
        format!(
            "{count} is probably not a timestamp in {unit} since 1970; convert it, or write it \
             like 2026-12-26T14:30:00"
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{EncodeOptions, Schema, SchemaType};

    #[test]
    fn every_schema_type_reads_and_refuses_the_same_cells() {
        let avro = r#"{"type": "record", "name": "R", "fields": [
            {"name": "id", "type": ["null", "long"]}, {"name": "ok", "type": ["null", "boolean"]},
            {"name": "at", "type": ["null", {"type": "long", "logicalType": "timestamp-millis"}]}]}"#;
        let proto = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
            message R { int64 id = 1; bool ok = 2; google.protobuf.Timestamp at = 3; }";
        let json = r#"{"properties": {"id": {"type": "integer"}, "ok": {"type": "boolean"}}}"#;
        for (kind, text) in
            [(SchemaType::Avro, avro), (SchemaType::Protobuf, proto), (SchemaType::Json, json)]
        {
            let schema = Schema::parse(kind, text, &[]).unwrap();
            let read = |name: &str, cell: &str| {
                let (options, mut out) =
                    (EncodeOptions { message: None, is_text: true }, Vec::new());
                schema.encode(&json!({name: cell}), options, &mut out)?;
                schema.decode(&out).map(|row| row[name].clone())
            };
            assert_eq!([read("ok", "t"), read("ok", "F")], [Ok(json!(true)), Ok(json!(false))]);
            for cell in ["1e+06", "1.23456789012E+11", "1234570000000000"] {
                assert_eq!(read("id", cell).unwrap().as_f64(), cell.parse().ok(), "{kind}");
            }
            for cell in ["1.23457E+15", "-1E+15", "1.23E+08"] {
                assert!(read("id", cell).unwrap_err().reason.contains("rounded"), "{kind} {cell}");
            }
            if kind != SchemaType::Json {
                assert_eq!(
                    read("at", "1769860800000").unwrap(),
                    read("at", "2026-01-31T12:00:00Z").unwrap()
                );
                for cell in
                    ["1769860800", "20260131", "46053", "20260131120000", "1769860800000000"]
                {
                    assert!(
                        read("at", cell).unwrap_err().reason.contains("probably not"),
                        "{cell}"
                    );
                }
            }
        }
    }
}
