//! The character encoding of a payload, from its byte order mark and XML declaration (XML 1.0, appendix F).

use std::borrow::Cow;

use jangbu_wire::text::{self, MARK, UTF_16BE, UTF_16LE};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Utf8,
    Utf16 {
        is_big_endian: bool,
    },
    Latin1,
    /// ASCII, or a superset of which only the ASCII range is supported.
    Ascii,
}

/// The payload as text, without a byte order mark.
pub(super) fn decode(payload: &[u8]) -> Result<Cow<'_, str>, String> {
    match payload {
        [0xff, 0xfe, ..] | [b'<', 0, ..] => return utf16(payload, UTF_16LE),
        [0xfe, 0xff, ..] | [0, b'<', 0, b'?', ..] => return utf16(payload, UTF_16BE),
        _ => {}
    }
    let bytes = text::bytes_without_mark(payload);
    if bytes.starts_with(MARK.as_bytes()) {
        return Err("the document has two byte order marks".to_owned());
    }
    match declared(bytes)?.unwrap_or(Encoding::Utf8) {
        Encoding::Utf16 { .. } => {
            Err("the document declares UTF-16 but is not in UTF-16".to_owned())
        }
        Encoding::Latin1 if !bytes.is_ascii() => {
            Ok(bytes.iter().copied().map(char::from).collect())
        }
        Encoding::Ascii if !bytes.is_ascii() => Err(not_ascii()),
        _ => std::str::from_utf8(bytes)
            .map(Cow::Borrowed)
            .map_err(|error| format!("invalid UTF-8 at byte {}", error.valid_up_to())),
    }
}

/// A document in the encoding that it declares.
pub(super) fn encode(text: &str) -> Result<Cow<'_, [u8]>, String> {
    let bare = text.strip_prefix(MARK).unwrap_or(text);
    match declared(bare.as_bytes())?.unwrap_or(Encoding::Utf8) {
        Encoding::Utf8 | Encoding::Ascii => Ok(Cow::Borrowed(text.as_bytes())),
        Encoding::Latin1 => bare
            .chars()
            .map(|c| u8::try_from(c).map_err(|_| format!("ISO-8859-1 has no character {c:?}")))
            .collect(),
        Encoding::Utf16 { is_big_endian } => {
            let bytes = if is_big_endian { u16::to_be_bytes } else { u16::to_le_bytes };
            Ok(std::iter::once(0xfeff).chain(bare.encode_utf16()).flat_map(bytes).collect())
        }
    }
}

fn not_ascii() -> String {
    "only ASCII characters are supported in the declared encoding; use UTF-8".to_owned()
}

fn utf16(payload: &[u8], order: &'static text::Encoding) -> Result<Cow<'static, str>, String> {
    let text = text::decode(payload, order).ok().filter(|text| !text.starts_with(MARK));
    let text = text.ok_or("invalid UTF-16")?;
    match declared(text.as_bytes())? {
        None | Some(Encoding::Utf16 { .. }) => Ok(Cow::Owned(text)),
        Some(_) => Err("the document is in UTF-16 but declares another encoding".to_owned()),
    }
}

/// The encoding in the XML declaration. The validator checks the declaration's syntax.
fn declared(bytes: &[u8]) -> Result<Option<Encoding>, String> {
    let Some(name) = declared_name(bytes) else { return Ok(None) };
    if name.eq_ignore_ascii_case("UTF-8") {
        return Ok(Some(Encoding::Utf8));
    }
    Ok(Some(match name.to_ascii_uppercase().as_str() {
        "UTF8" => Encoding::Utf8,
        "UTF-16" | "UTF16" | "UTF-16LE" => Encoding::Utf16 { is_big_endian: false },
        "UTF-16BE" => Encoding::Utf16 { is_big_endian: true },
        "ISO-8859-1" | "ISO_8859-1" | "LATIN1" => Encoding::Latin1,
        "US-ASCII" | "ASCII" => Encoding::Ascii,
        other if other.starts_with("ISO-8859-") || other.starts_with("WINDOWS-125") => {
            Encoding::Ascii
        }
        _ => return Err(format!("the encoding {name} is not supported; use UTF-8")),
    }))
}

fn declared_name(bytes: &[u8]) -> Option<&str> {
    let rest = bytes
        .strip_prefix(b"<?xml")
        .filter(|rest| rest.first().is_some_and(u8::is_ascii_whitespace))?;
    let end = rest.iter().position(|&byte| byte == b'>')?;
    let (_, value) = std::str::from_utf8(&rest[..end]).ok()?.split_once("encoding")?;
    value.split(['"', '\'']).nth(1)
}
