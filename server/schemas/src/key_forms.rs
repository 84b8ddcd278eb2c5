//! The bytes that one key may be stored as, for a lookup.
//!
//! They depend on the schema version that its producer used, on whether the id is in a prefix or a header, and on how the
//! producer spells JSON.

use serde::{Deserialize, Serialize};

use crate::SchemaType;
use crate::frame::{KEY_HEADER, split_prefix};

/// The newest versions of a subject that are tried.
pub const VERSIONS_MAX: usize = 100;

/// Bytes that a key may be stored as.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Form {
    /// The stored key.
    pub bytes: Vec<u8>,
    /// Without the header that names its schema, these bytes are another key.
    pub needs_header: bool,
    /// It is a JSON object or array, which a scan finds in any spacing.
    pub is_json: bool,
}

impl Form {
    /// Only these bytes.
    pub fn exact(bytes: Vec<u8>) -> Self {
        Self { bytes, needs_header: false, is_json: false }
    }

    /// Whether a stored `key` has this form.
    pub fn matches(&self, key: &[u8]) -> bool {
        key == self.bytes || (self.is_json && tokens(key).eq(tokens(&self.bytes)))
    }

    /// Whether a record with these bytes as its key, and with headers of these names, has the key.
    pub fn accepts<'a>(&self, mut headers: impl Iterator<Item = &'a [u8]>) -> bool {
        !self.needs_header || headers.any(|name| name == KEY_HEADER.as_bytes())
    }
}

/// The forms of a key, given its encoding with each version of its subject, the newest first.
///
/// # Errors
/// The first mismatch, if no version can encode the key.
pub fn of_encodings<B: AsRef<[u8]>>(
    encodings: impl IntoIterator<Item = (SchemaType, Result<B, String>)>,
) -> Result<Vec<Form>, String> {
    let (mut forms, mut mismatch) = (Vec::new(), None);
    for (kind, encoded) in encodings {
        match encoded {
            Ok(framed) => forms.extend(of_framed(framed.as_ref(), kind)),
            Err(reason) => _ = mismatch.get_or_insert(reason),
        }
    }
    match mismatch {
        Some(reason) if forms.is_empty() => {
            Err(format!("the key does not match its schema: {reason}"))
        }
        _ => Ok(distinct(forms)),
    }
}

/// The forms of a key without a schema: `text` itself, and the other spellings of a JSON object or array.
pub fn of_text(text: &str) -> Vec<Form> {
    let is_json = is_document(text);
    let spellings = if is_json { spellings(text) } else { vec![text.into()] };
    distinct(spellings.into_iter().map(|bytes| Form { is_json, ..Form::exact(bytes) }).collect())
}

fn is_document(text: &str) -> bool {
    text.trim_start().starts_with(['{', '['])
        && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

fn distinct(all: Vec<Form>) -> Vec<Form> {
    let mut forms = Vec::new();
    for form in all {
        if !forms.contains(&form) {
            forms.push(form);
        }
    }
    forms
}

fn of_framed(framed: &[u8], kind: SchemaType) -> Vec<Form> {
    let Some((_, payload)) = split_prefix(framed) else { return Vec::new() };
    let prefix = &framed[..framed.len() - payload.len()];
    let spellings = match (kind, std::str::from_utf8(payload)) {
        (SchemaType::Json, Ok(text)) => spellings(text),
        _ => vec![payload.to_vec()],
    };
    let both = spellings.into_iter().flat_map(|payload| {
        let bare = if kind == SchemaType::Protobuf { after_indexes(&payload) } else { &payload };
        [
            Form::exact([prefix, &payload].concat()),
            Form { needs_header: true, ..Form::exact(bare.to_vec()) },
        ]
    });
    both.filter(|form| !form.bytes.is_empty()).collect()
}

/// `json` as it is, compact, and with a space after each separator as Python writes it; each also in ASCII.
fn spellings(json: &str) -> Vec<Vec<u8>> {
    let ascii = in_ascii(json);
    let styles = [(json, false), (json, true), (&ascii, false), (&ascii, true)];
    let styled = styles.map(|(json, is_spaced)| respell(json, is_spaced));
    [json.as_bytes().to_vec()].into_iter().chain(styled).collect()
}

/// The bytes of `json` without the white space between its tokens, each with whether it is in a string.
fn tokens(json: &[u8]) -> impl Iterator<Item = (u8, bool)> {
    let (mut in_string, mut is_escaped) = (false, false);
    json.iter().filter_map(move |&byte| {
        in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        (in_string || !byte.is_ascii_whitespace()).then_some((byte, in_string))
    })
}

fn respell(json: &str, is_spaced: bool) -> Vec<u8> {
    let mut out = Vec::new();
    for (byte, in_string) in tokens(json.as_bytes()) {
        out.push(byte);
        if is_spaced && !in_string && matches!(byte, b',' | b':') {
            out.push(b' ');
        }
    }
    out
}

fn in_ascii(json: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    json.encode_utf16().map(escape).collect()
}

/// A Protobuf payload without its message indexes: a zigzag count below 64, and as many varints.
fn after_indexes(payload: &[u8]) -> &[u8] {
    let count = usize::from(payload.first().map_or(0, |count| count / 2));
    let mut ends = payload.iter().enumerate().filter(|(_, byte)| **byte < 0x80);
    ends.nth(count).map_or(&[], |(last, _)| &payload[last + 1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_serializers_forms_of_a_key_are_derived() {
        let texts = |text| Vec::from_iter(of_text(text).into_iter().map(|form| form.bytes));
        let expected =
            [r#"{ "a:\"":1,"b":", "}"#, r#"{"a:\"":1,"b":", "}"#, r#"{"a:\"": 1, "b": ", "}"#];
        assert_eq!(texts(expected[0]), expected.map(str::as_bytes));
        assert_eq!(texts(r#"["é"]"#), [r#"["é"]"#, r#"["\u00e9"]"#].map(str::as_bytes));
        assert_eq!((texts("[a, b]").len(), texts(" 42").len()), (1, 1));
        assert!(of_text("[1,2]")[0].matches(b"[ 1 , 2 ]") && !of_text("a")[0].matches(b" a"));
        assert_eq!(after_indexes(&[0, 8, 1]), [8, 1]);
        assert_eq!(after_indexes(&[4, 0x80, 1, 2, 8, 1]), [8, 1]);
    }
}
