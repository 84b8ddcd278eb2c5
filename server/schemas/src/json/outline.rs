//! Measures JSON text without parsing it: its nesting, the memory of its tree, and the length of each array and object.
//!
//! The text need not be valid. The parser stops at the first error, and up to there the counts are upper bounds.

use memchr::memchr_iter;

use crate::memory::{ITEM_BYTES, MEMBER_BYTES, OBJECT_BYTES};

/// A text up to this size is not worth a second pass.
const SMALL_BYTES: usize = 12 << 10;
/// The most that a byte of such a text takes: `[]` around a value has space for four.
const EXPANSION_MAX: usize = 2 * ITEM_BYTES;

/// The bytes outside strings, and the opening quote of each string.
fn structure(text: &[u8]) -> impl Iterator<Item = u8> {
    let (mut is_in_string, mut is_escaped) = (false, false);
    text.iter().copied().filter(move |byte| {
        let was_in_string = is_in_string;
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = is_in_string && !is_escaped && *byte == b'\\';
        !was_in_string && *byte > b' '
    })
}

/// Whether arrays and objects are nested at most `depth_max` deep.
pub(super) fn is_nested_within(text: &[u8], depth_max: usize) -> bool {
    // Counting is vectorized, and settles most texts.
    if memchr_iter(b'[', text).count() + memchr_iter(b'{', text).count() <= depth_max {
        return true;
    }
    let mut depth = 0_usize;
    structure(text).all(|byte| {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth <= depth_max
    })
}

/// An estimate of the memory of the parsed text.
pub(crate) fn weight(text: &[u8]) -> usize {
    if text.len() <= SMALL_BYTES {
        return text.len() * EXPANSION_MAX;
    }
    let (mut bytes, mut previous) = (text.len(), 0);
    for byte in structure(text) {
        bytes += match (previous, byte) {
            (b'[', b']') | (b'{', b'}') => 0,
            (b'{', _) => OBJECT_BYTES + ITEM_BYTES,
            (b'[' | b',', _) => ITEM_BYTES,
            (b':', _) => MEMBER_BYTES - ITEM_BYTES,
            _ => 0,
        };
        previous = byte;
    }
    bytes
}

/// The lengths of the arrays and objects of a large text, in the order of their starts, up to `values_max` in all.
pub(super) fn lengths(text: &[u8], values_max: usize) -> Vec<u32> {
    let (mut lengths, mut open) = (Vec::<u32>::new(), Vec::<usize>::new());
    if text.len() <= SMALL_BYTES {
        return lengths;
    }
    let (mut values, mut previous) = (0, 0);
    for byte in structure(text) {
        if matches!(byte, b']' | b'}') {
            open.pop();
        } else if let (b'[' | b'{' | b',', Some(&index)) = (previous, open.last()) {
            lengths[index] = lengths[index].saturating_add(1);
            values += 1;
        }
        if matches!(byte, b'[' | b'{') {
            open.push(lengths.len());
            lengths.push(0);
        }
        if open.is_empty() || values.max(lengths.len()) >= values_max {
            break;
        }
        previous = byte;
    }
    lengths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_in_strings_is_not_counted() {
        let text =
            format!(r#"[[ ], {{"a": "{}\\", "b": [1]}}, 2]"#, r#"\",[{:"#.repeat(SMALL_BYTES));
        assert_eq!(lengths(text.as_bytes(), 100), [3, 0, 2, 1]);
        let tree = 4 * ITEM_BYTES + 2 * MEMBER_BYTES + OBJECT_BYTES;
        assert_eq!(weight(text.as_bytes()), text.len() + tree);
    }
}
