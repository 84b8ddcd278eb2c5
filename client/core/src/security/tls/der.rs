//! Splits and joins DER elements. An element is its whole encoding, so its first byte is its tag.

use x509_cert::der::{AnyRef, Decode, Encode, Length, Reader, SliceReader};

pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const SEQUENCE: u8 = 0x30;

/// An element without its tag and length.
pub(super) fn content(element: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(element).ok().map(|it| it.value())
}

/// The elements within an element.
pub(super) fn children(element: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut reader, mut all) = (SliceReader::new(content(element)?).ok()?, Vec::new());
    while !reader.is_finished() {
        all.push(reader.tlv_bytes().ok()?);
    }
    Some(all)
}

/// An element whose content is the concatenation of `parts`.
pub(super) fn element(tag: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
    let content = parts.concat();
    let length = Length::try_from(content.len()).ok()?.to_der().ok()?;
    Some([vec![tag], length, content].concat())
}
