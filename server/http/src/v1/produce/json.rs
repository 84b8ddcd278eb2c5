//! What both produce formats need of JSON: a bounded list of records, Base64, and compact text without a parse tree.

use std::fmt;
use std::marker::PhantomData;

use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// Records in one request. The response has an entry for each.
pub(crate) const RECORDS_MAX: usize = 50_000;

/// Standard Base64, with or without padding.
pub(crate) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Parses a request body, which must be an object and may begin with a byte order mark.
pub(crate) fn parse<'de, T: Deserialize<'de>>(body: &'de [u8]) -> serde_json::Result<T> {
    let body = jangbu_wire::text::bytes_without_mark(body);
    // serde would also fill a struct from an array.
    if body.trim_ascii_start().starts_with(b"[") {
        return Err(Error::custom("expected a JSON object"));
    }
    match std::str::from_utf8(body) {
        // Borrowed values need no further UTF-8 check then.
        Ok(text) => serde_json::from_str(text),
        Err(_) => serde_json::from_slice(body),
    }
}

/// Deserializes 1 to [`RECORDS_MAX`] records.
pub(crate) fn records<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    deserializer.deserialize_seq(Records(PhantomData))
}

struct Records<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Records<T> {
    type Value = Vec<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of records")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<T>, A::Error> {
        let mut records = Vec::new();
        while let Some(record) = items.next_element()? {
            if records.len() == RECORDS_MAX {
                return Err(A::Error::custom(format!("more than {RECORDS_MAX} records")));
            }
            records.push(record);
        }
        if records.is_empty() {
            return Err(A::Error::custom("records must not be empty"));
        }
        Ok(records)
    }
}

/// Appends `json` without whitespace and optional escapes, so that a key has the same bytes and partition however the
/// client's library spells it. Numbers keep their digits.
pub(crate) fn put_compact(json: &RawValue, out: &mut Vec<u8>) {
    let mut rest = json.get().as_bytes();
    // Without an early exit, this loop is vectorized.
    if !rest.iter().fold(false, |found, byte| found | (*byte <= b' ') | (*byte == b'\\')) {
        return out.extend_from_slice(rest);
    }
    while let Some(at) = rest.iter().position(|byte| *byte <= b' ' || *byte == b'"') {
        out.extend_from_slice(&rest[..at]);
        let taken = if rest[at] == b'"' { put_string(&rest[at..], out) } else { 1 };
        rest = &rest[at + taken..];
    }
    out.extend_from_slice(rest);
}

/// Appends the valid string literal at the start of `text`, and returns its length there.
fn put_string(text: &[u8], out: &mut Vec<u8>) -> usize {
    let (mut at, mut has_optional_escape) = (1, false);
    while text[at] != b'"' {
        if text[at] == b'\\' {
            at += 1;
            has_optional_escape |= matches!(text[at], b'u' | b'/');
        }
        at += 1;
    }
    let literal = &text[..=at];
    // A lone surrogate does not parse, and stays as it is.
    match has_optional_escape.then(|| serde_json::from_slice::<String>(literal)) {
        Some(Ok(string)) => serde_json::to_writer(out, &string).expect("a Vec takes any string"),
        _ => out.extend_from_slice(literal),
    }
    literal.len()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn compact(text: &str) -> String {
        let mut out = Vec::new();
        put_compact(serde_json::from_str(text).unwrap(), &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn compact_json_keeps_digits_and_the_spaces_in_strings() {
        let spaced =
            "{ \"a b\" :\t[1.50, 123456789012345678901234567890,\r\n\"\\\\\", \"\\\" \"] }";
        assert_eq!(compact(spaced), r#"{"a b":[1.50,123456789012345678901234567890,"\\","\" "]}"#);
        assert_eq!(compact(r#""\u00e9\/\ud83e\udd80\n""#), "\"é/🦀\\n\"");
        assert_eq!(compact(r#"[ "\ud83e" ]"#), r#"["\ud83e"]"#);
    }

    #[test]
    fn a_request_has_a_bounded_number_of_records() {
        let count = |count| {
            let text = json!(vec![0; count]).to_string();
            let parsed = records::<_, u8>(&mut serde_json::Deserializer::from_str(&text));
            parsed.ok().map(|records| records.len())
        };
        assert_eq!([0, RECORDS_MAX, RECORDS_MAX + 1].map(count), [None, Some(RECORDS_MAX), None]);
    }

    proptest! {
        #[test]
        fn pretty_json_becomes_compact_json(key in "(?s).*", text in "(?s).*", number in any::<i64>()) {
            let value = json!({key: [text, number, null, {}]});
            prop_assert_eq!(compact(&format!("{value:#}")), value.to_string());
        }
    }
}
