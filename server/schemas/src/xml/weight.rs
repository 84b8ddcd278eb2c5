//! Estimates the memory for validating a document. The library streams it, but keeps names, list items and keys.

use std::collections::HashSet;

use super::sources::Sources;

const COPIES: usize = 4;
const NAME_BYTES: usize = 256;
const LIST_ITEM_BYTES: usize = 128;
const KEY_BYTES: usize = 256;
/// Further names count each time they occur.
const KNOWN_NAMES_MAX: usize = 8_192;
/// A document up to this size is not worth a second pass.
const SMALL_BYTES: usize = 12 << 10;

pub(super) fn of(sources: &Sources, document: &[u8]) -> usize {
    if document.len() <= SMALL_BYTES {
        return document.len() * LIST_ITEM_BYTES;
    }
    let (mut bytes, mut known, mut before) = (document.len() * COPIES, HashSet::new(), b'>');
    let is_separator = |byte: &u8| *byte <= b' ' || b"<>=&".contains(byte);
    for piece in document.split_inclusive(is_separator) {
        let Some((&after, word)) = piece.split_last() else { continue };
        if (before == b'<' && !word.starts_with(b"/")) || after == b'=' {
            bytes += usize::from(sources.has_keys) * KEY_BYTES;
            // A space before `=` hides an attribute's name, and a declaration adds its namespace.
            let is_new = word.is_empty() || word.starts_with(b"xmlns") || !known.contains(word);
            bytes += usize::from(is_new) * NAME_BYTES;
            if is_new && known.len() < KNOWN_NAMES_MAX {
                known.insert(word);
            }
        } else if sources.has_lists && before != b'<' && !word.is_empty() {
            bytes += LIST_ITEM_BYTES;
        }
        before = after;
    }
    bytes
}
