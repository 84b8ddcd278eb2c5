//! Takes DER values apart without copying them.

pub(super) use x509_cert::der::AnyRef as Value;
use x509_cert::der::Decode;
#[cfg(feature = "keystore")]
use x509_cert::der::oid::ObjectIdentifier;

use super::{Result, UNSUPPORTED};

pub(super) fn parse(der: &[u8]) -> Result<Value<'_>> {
    Value::from_der(der).map_err(|_| UNSUPPORTED)
}

/// The elements of a sequence.
pub(super) fn fields(sequence: Value<'_>) -> Result<Vec<Value<'_>>> {
    sequence.decode_as().map_err(|_| UNSUPPORTED)
}

/// The first `N` elements of a sequence.
pub(super) fn first<const N: usize>(sequence: Value<'_>) -> Result<[Value<'_>; N]> {
    fields(sequence)?.first_chunk().copied().ok_or(UNSUPPORTED)
}

/// The value within an explicit tag or an octet string.
#[cfg(feature = "keystore")]
pub(super) fn inner(wrapper: Value<'_>) -> Result<Value<'_>> {
    parse(wrapper.value())
}

#[cfg(feature = "keystore")]
pub(super) fn number(integer: Value<'_>) -> Result<u32> {
    integer.decode_as().map_err(|_| UNSUPPORTED)
}

/// The dotted object identifier that begins a sequence, and the element after it, or NULL.
#[cfg(feature = "keystore")]
pub(super) fn typed(sequence: Value<'_>) -> Result<(String, Value<'_>)> {
    let fields = fields(sequence)?;
    let oid = fields.first().and_then(|oid| oid.decode_as::<ObjectIdentifier>().ok());
    Ok((oid.ok_or(UNSUPPORTED)?.to_string(), fields.get(1).copied().unwrap_or(Value::NULL)))
}
