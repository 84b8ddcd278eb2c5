//! Confluent's wire format, which tags a key or value with its schema.
//!
//! ```text
//!  prefix:  0 | id (i32, big endian) | payload
//!  header:  1 | GUID (16 bytes), or 0 | id, in `__key_schema_id` or `__value_schema_id`
//! ```
//!
//! In Protobuf the message indexes follow the tag, so in the second form they are in the header.

/// The record header that tags a key.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The record header that tags a value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// Names a registered schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Tag {
    /// By id.
    Id(i32),
    /// By GUID.
    Guid([u8; 16]),
}

/// The schema id that `bytes` begin with, and the payload.
#[inline]
pub fn split_prefix(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (&[0, a, b, c, d], payload) = bytes.split_first_chunk()? else { return None };
    Some((i32::from_be_bytes([a, b, c, d]), payload))
}

/// The tag in a header's value, and the bytes that belong in front of the payload.
pub fn split_header(value: &[u8]) -> Option<(Tag, &[u8])> {
    match value.split_first()? {
        (1, rest) => rest.split_first_chunk().map(|(guid, rest)| (Tag::Guid(*guid), rest)),
        _ => split_prefix(value).map(|(id, rest)| (Tag::Id(id), rest)),
    }
}

/// Appends the prefix for `id`.
pub fn put_prefix(id: i32, out: &mut Vec<u8>) {
    out.push(0);
    out.extend_from_slice(&id.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_split_from_what_follows_them() {
        let mut framed = Vec::new();
        put_prefix(258, &mut framed);
        assert_eq!(framed, [0, 0, 0, 1, 2]);
        framed.push(9);
        assert_eq!(split_prefix(&framed), Some((258, &[9][..])));
        assert_eq!(split_header(&framed), Some((Tag::Id(258), &[9][..])));
        assert_eq!(split_header(&[1; 18]), Some((Tag::Guid([1; 16]), &[1][..])));
        assert_eq!((split_prefix(&framed[..4]), split_prefix(b"{}   ")), (None, None));
        assert_eq!(split_header(&[1; 16]), None);
    }
}
