//! Formats a certificate's subject as Java's `X500Principal.getName()` does (RFC 2253), since Kafka's ACLs name that text.
//!
//! It differs from OpenSSL's and x509-cert's output: only nine attribute types have keywords, so an e-mail address is
//! `1.2.840.113549.1.9.1=#16...`, and `=` and `#` are escaped everywhere.

use std::fmt::Write;

use x509_cert::Certificate;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::{self, Decode, Encode, Tag, Tagged};
use x509_cert::name::Name;

const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The subject of a DER certificate.
pub(in crate::security) fn subject(certificate: &[u8]) -> Result<String, String> {
    let certificate = Certificate::from_der(certificate);
    let subject = certificate.and_then(|parsed| format(parsed.tbs_certificate().subject()));
    subject.map_err(|error| format!("the certificate's subject cannot be read: {error}"))
}

pub(super) fn format(name: &Name) -> der::Result<String> {
    let mut parts = Vec::new();
    for part in name.iter_rdn() {
        parts.push(part.iter().map(attribute).collect::<der::Result<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    Ok(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue) -> der::Result<String> {
    let oid = attribute.oid.to_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let Some(keyword) = keyword
        && let Some(text) = text(attribute.value.tag(), attribute.value.value())
    {
        return Ok(format!("{keyword}={}", escape(&text)));
    }
    let mut formatted = format!("{}=#", keyword.unwrap_or(&oid));
    for byte in attribute.value.to_der()? {
        let _ = write!(formatted, "{byte:02x}");
    }
    Ok(formatted)
}

/// `None` for other types and for invalid encodings, which are then written in hexadecimal and so stay distinct.
fn text(tag: Tag, bytes: &[u8]) -> Option<String> {
    match tag {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::PrintableString | Tag::TeletexString | Tag::Ia5String | Tag::GeneralString => {
            Some(bytes.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes))
                .map(Result::ok)
                .collect()
        }
        _ => None,
    }
}

fn escape(value: &str) -> String {
    const BLANK: [char; 2] = [' ', '\r'];
    let inner =
        value.len() - value.trim_start_matches(BLANK).len()..value.trim_end_matches(BLANK).len();
    let mut escaped = String::new();
    for (at, c) in value.char_indices() {
        if c == '\0' {
            escaped.push_str(r"\00");
            continue;
        }
        if !inner.contains(&at) || r#",=+<>#;"\"#.contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}
