//! What both produce formats need of JSON: a bounded list of records, Base64, and compact text without a parse tree.

use std::fmt;
use std::marker::PhantomData;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurposeConfig};
use memchr::memchr2;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// Records in one request. The response has an entry for each.
pub const RECORDS_MAX: usize = 50_000;

const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
static BASE64: LazyLock<base64::engine::Simd> =
    LazyLock::new(|| base64::engine::Simd::standard(ANY_PADDING));
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
static BASE64: LazyLock<base64::engine::GeneralPurpose> =
    LazyLock::new(|| base64::engine::GeneralPurpose::new(&base64::alphabet::STANDARD, ANY_PADDING));

/// Parses a request body, which must be an object and may begin with a byte order mark.
pub fn parse<'de, T: Deserialize<'de>>(body: &'de [u8]) -> serde_json::Result<T> {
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
pub fn records<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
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

/// Appends the bytes of standard Base64, with or without padding.
///
/// # Errors
/// A message, if `text` is not Base64. `out` may then have grown.
pub fn put_base64(text: &str, out: &mut Vec<u8>) -> Result<(), String> {
    BASE64.decode_vec(text, out).map_err(|error| format!("invalid Base64: {error}"))
}

/// Appends `json` without whitespace and optional escapes, so that a key has the same bytes and partition however the
/// client's library spells it. Numbers keep their digits.
pub fn put_compact(json: &RawValue, out: &mut Vec<u8>) {
    let text = json.get().as_bytes();
    if is_certainly_compact(text) {
        return out.extend_from_slice(text);
    }
    let (mut copied, mut at) = (0, 0);
    while let Some(&byte) = text.get(at) {
        let start = at;
        at += 1;
        if byte <= b' ' {
            out.extend_from_slice(&text[copied..start]);
            copied = at;
        } else if byte == b'"' {
            let (end, has_optional_escape) = string_end(text, at);
            // A lone surrogate does not parse, and stays as it is.
            if has_optional_escape
                && let Ok(string) = serde_json::from_slice::<String>(&text[start..end])
            {
                out.extend_from_slice(&text[copied..start]);
                serde_json::to_writer(&mut *out, &string).expect("a Vec takes any string");
                copied = end;
            }
            at = end;
        }
    }
    out.extend_from_slice(&text[copied..]);
}

/// Whitespace between two tokens follows one of `[{,:` or precedes one of `]},:`, and most spaces in strings do not. So pairs
/// of bytes decide. Without branches, the loop is vectorized.
fn is_certainly_compact(text: &[u8]) -> bool {
    // `[` and `]` differ from `{` and `}` in one bit.
    let is_punctuation =
        |byte: u8, brace: u8| ((byte | 0x20) == brace) | (byte == b',') | (byte == b':');
    let pairs = text.iter().zip(text.get(1..).unwrap_or_default());
    !pairs.fold(false, |found, (&left, &right)| {
        found
            | (is_punctuation(left, b'{') & (right <= b' '))
            | ((left <= b' ') & is_punctuation(right, b'}'))
            | ((left == b'\\') & is_optional_escape(right))
    })
}

fn is_optional_escape(letter: u8) -> bool {
    (letter == b'u') | (letter == b'/')
}

/// The end of the valid string literal whose content starts at `at`, and whether it has an optional escape.
fn string_end(text: &[u8], mut at: usize) -> (usize, bool) {
    let mut has_optional_escape = false;
    loop {
        at += memchr2(b'"', b'\\', &text[at..]).expect("a valid string literal ends");
        if text[at] == b'"' {
            return (at + 1, has_optional_escape);
        }
        has_optional_escape |= is_optional_escape(text[at + 1]);
        at += 2;
    }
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
    fn whitespace_is_removed_between_any_two_tokens() {
        let tokens: Vec<&str> =
            r#"{ "a" : [ 1 , [ ] , { } , "b" , [ true ] ] , "c" : { "d" : null } , "e" : "f" }"#
                .split(' ')
                .collect();
        for at in 1..tokens.len() {
            for space in [" ", "\t", "\r\n"] {
                let text = tokens[..at].concat() + space + &tokens[at..].concat();
                assert_eq!(compact(&text), tokens.concat(), "{text}");
            }
        }
    }

    #[test]
    fn spaces_between_words_and_required_escapes_need_no_rewriting() {
        assert!(is_certainly_compact(br#"{"a b":["c d\n","\"e\" f"]}"#));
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
            prop_assert_eq!(compact(&value.to_string().replace('/', r"\/")), value.to_string());
        }

        #[test]
        fn base64_is_decoded_as_without_simd(text in "[A-Za-z0-9+/]{0,150}[-_= é]?[A-Za-z0-9+/]{0,60}={0,2}") {
            let scalar = base64::engine::GeneralPurpose::new(&base64::alphabet::STANDARD, ANY_PADDING);
            prop_assert_eq!(BASE64.decode(&text), scalar.decode(&text));
        }
    }
}
