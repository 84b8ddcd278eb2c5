//! Finds where a JSON value ends, and removes its white space, without parsing it.
//!
//! Neither step validates. Invalid text stays invalid, so the parser that follows reports it.

/// A search for the end of a value, which continues when more text has arrived.
#[derive(Debug, Default)]
pub(super) struct Scan {
    /// Whether the value is in an array, where a comma or a bracket ends a scalar.
    is_element: bool,
    at: usize,
    depth: usize,
    in_string: bool,
    /// The last byte outside strings that is not white space.
    previous: Option<u8>,
}

impl Scan {
    pub(super) fn new(is_element: bool) -> Self {
        Self { is_element, ..Self::default() }
    }

    /// The length of the value that `text` begins with, or `None` if more text is needed.
    ///
    /// A truncated value ends where that becomes evident, so it does not swallow the rest of the input.
    pub(super) fn end(&mut self, text: &[u8]) -> Option<usize> {
        while let Some(&byte) = text.get(self.at) {
            self.at += 1;
            if self.in_string {
                match byte {
                    b'\\' => self.at += 1,
                    b'"' => self.in_string = false,
                    b'\n' | b'\r' => return Some(self.at - 1),
                    _ => {}
                }
                continue;
            }
            match byte {
                b'\n' | b'\r' if self.depth == 0 => return Some(self.at - 1),
                b',' | b']' if self.depth == 0 && self.is_element => return Some(self.at - 1),
                b' ' | b'\t' | b'\n' | b'\r' => continue,
                b'"' => self.in_string = true,
                b'{' | b'[' if matches!(self.previous, None | Some(b':' | b',' | b'[')) => {
                    self.depth += 1;
                }
                b'}' | b']' if self.depth > 1 => self.depth -= 1,
                b'{' | b'[' | b'}' | b']' => return Some(self.at),
                _ => {}
            }
            self.previous = Some(byte);
        }
        None
    }
}

/// The value without white space between its tokens. Strings and numbers keep their spelling.
pub(super) fn compact(text: &[u8]) -> Vec<u8> {
    let is_structural = |byte: u8| matches!(byte, b'{' | b'}' | b'[' | b']' | b':' | b',');
    let mut out: Vec<u8> = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(&first) = rest.first() {
        let length = unspaced_length(rest);
        // `1 2` must not become `12`.
        if length > 0
            && !is_structural(first)
            && out.last().is_some_and(|last| !is_structural(*last))
        {
            out.push(b' ');
        }
        out.extend_from_slice(&rest[..length]);
        rest = &rest[length.max(1)..];
    }
    out
}

/// The length of `text` up to the first white space outside a string.
fn unspaced_length(text: &[u8]) -> usize {
    let mut at = 0;
    loop {
        at += match text.get(at) {
            None | Some(b' ' | b'\t' | b'\n' | b'\r') => return at,
            Some(b'"') => string_length(&text[at..]).unwrap_or(text.len() - at),
            Some(_) => 1,
        };
    }
}

/// The length of the string that `text` begins with, including its quotes.
pub(super) fn string_length(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        match text.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}
