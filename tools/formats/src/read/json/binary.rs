//! Strings that are not UTF-8, as `kcat -J` writes them: it escapes control characters and copies all other bytes.

use std::fmt;

use jangbu_base::protocol::bytes_in_json::base64;
use serde::Deserializer;
use serde::de::{Error, Visitor};

use super::scan::string_length;

/// The object with `{"base64": ...}` for each such string that is one of its fields or is in its `headers`.
///
/// `None` if other bytes are not UTF-8, or such a string is malformed.
pub(super) fn as_base64(mut object: &[u8]) -> Option<String> {
    let mut text = String::with_capacity(2 * object.len());
    let (mut depth, mut is_in_headers) = (0_usize, false);
    while let Some(&byte) = object.first() {
        let length = if byte == b'"' { string_length(object)? } else { 1 };
        let token;
        (token, object) = object.split_at(length);
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.checked_sub(1)?,
            b'"' if depth == 1 => is_in_headers = token == br#""headers""#,
            _ => {}
        }
        match std::str::from_utf8(token) {
            Ok(token) => text.push_str(token),
            Err(_) if depth == 1 || is_in_headers => {
                let mut string = serde_json::Deserializer::from_slice(token);
                text.extend([r#"{"base64":""#, &string.deserialize_bytes(Base64).ok()?, r#""}"#]);
            }
            Err(_) => return None,
        }
    }
    Some(text)
}

struct Base64;

impl Visitor<'_> for Base64 {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<String, E> {
        Ok(base64(bytes))
    }
}
