//! Divides text into JSON documents: lines, indented or concatenated values, and the elements of top-level arrays.
//!
//! Invariants:
//! - A line that holds one document is passed on unchanged, and is parsed only by the caller.
//! - The buffer holds at most one document of `bytes_max` and one read, however long an array is.
//! - A pipe is not read beyond the line on which a document ends.

use std::io::{BufRead, ErrorKind};

use jangbu_wire::text::{MARK, line_ends};
use serde::de::IgnoredAny;

use super::scan::{Scan, compact};
use crate::read::input::Bad;

/// Precedes each value of a JSON text sequence (RFC 7464), as `jq --seq` writes it.
const RECORD_SEPARATOR: u8 = 0x1e;

/// The position relative to a top-level array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Outside,
    AfterBracket,
    AfterElement,
    AfterComma,
}

/// How the text is divided.
pub(super) struct Rules {
    /// Whether a top-level array is a list of documents, rather than one.
    pub(super) splits_arrays: bool,
    /// The longest text of a document.
    pub(super) bytes_max: usize,
    /// The reason to give for a longer one.
    pub(super) too_long: String,
}

pub(super) struct Documents<R> {
    from: R,
    rules: Rules,
    /// The unread text begins at `start`.
    buffer: Vec<u8>,
    start: usize,
    is_at_end: bool,
    line: u64,
    /// Whether the unread text follows a line feed or begins the input.
    is_line_start: bool,
    place: Place,
    /// Where the last top-level array began.
    array_line: u64,
}

impl<R: BufRead> Documents<R> {
    pub(super) fn new(from: R, rules: Rules) -> Self {
        Self {
            from,
            rules,
            buffer: Vec::new(),
            start: 0,
            is_at_end: false,
            line: 1,
            is_line_start: true,
            place: Place::Outside,
            array_line: 0,
        }
    }

    /// Converts the next document, given its text and first line. `convert` must refuse invalid JSON, and may be tried twice.
    pub(super) fn next<T>(
        &mut self,
        convert: impl Fn(Vec<u8>, u64) -> Result<T, String>,
    ) -> Result<Option<T>, Bad> {
        use Place::{AfterBracket, AfterComma, AfterElement, Outside};
        loop {
            if std::mem::take(&mut self.is_line_start)
                && self.place == Outside
                && let Some(converted) = self.whole_line(&convert)?
            {
                return Ok(Some(converted));
            }
            let Some(byte) = self.peek(0)? else {
                if self.place == Outside {
                    return Ok(None);
                }
                let reason = format!(
                    "the array that begins at line {} is not closed; the input may be truncated",
                    self.array_line
                );
                return Err((self.line, reason));
            };
            match (byte, self.place) {
                (b'\n', _) => (self.line, self.is_line_start) = (self.line + 1, true),
                (b'\r', _) => {
                    let is_alone = self.peek(1)? != Some(b'\n');
                    self.line += u64::from(is_alone);
                }
                (b' ' | b'\t', _) | (b'\x0c' | RECORD_SEPARATOR, Outside) => {}
                (b'[', Outside) if self.rules.splits_arrays => {
                    (self.place, self.array_line) = (AfterBracket, self.line);
                }
                (b']', AfterBracket | AfterElement) => self.place = Outside,
                (b',', AfterElement) => self.place = AfterComma,
                (_, AfterElement) => return Err(self.bad_array("expected `,` or `]`")),
                (b']', AfterComma) => return Err(self.bad_array("trailing comma")),
                (b',', AfterBracket | AfterComma) => return Err(self.bad_array("expected a value")),
                _ => {
                    if !self.is_at_mark()? {
                        return self.value(&convert).map(Some);
                    }
                    self.start += MARK.len() - 1;
                }
            }
            self.start += 1;
        }
    }

    /// Whether the next document has been read from the input already.
    pub(super) fn is_buffered(&self) -> bool {
        let rest = self.rest().trim_ascii_start();
        if self.place == Place::Outside {
            let Some(length) = line_length(rest) else { return false };
            if self.may_be_whole(&rest[..length]) {
                return true;
            }
            let is_array = self.rules.splits_arrays && rest.starts_with(b"[");
            let end = Scan::new(false).end(rest).filter(|_| !is_array);
            return end.is_some_and(|end| rest[end..].contains(&b'\n'));
        }
        let element = rest.strip_prefix(b",").map(<[u8]>::trim_ascii_start);
        element.is_some_and(|element| Scan::new(true).end(element).is_some())
    }

    fn rest(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// Appends one read to the unread text. Returns false at the end of the input.
    fn fill(&mut self) -> Result<bool, Bad> {
        self.buffer.drain(..std::mem::take(&mut self.start));
        while !self.is_at_end {
            match self.from.fill_buf() {
                Ok([]) => self.is_at_end = true,
                Ok(read) => {
                    let length = read.len();
                    self.buffer.extend_from_slice(read);
                    self.from.consume(length);
                    return Ok(true);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err((self.line + line_ends(self.rest()), error.to_string())),
            }
        }
        Ok(false)
    }

    fn peek(&mut self, index: usize) -> Result<Option<u8>, Bad> {
        while self.rest().len() <= index && self.fill()? {}
        Ok(self.rest().get(index).copied())
    }

    /// Concatenated files have a byte order mark each.
    fn is_at_mark(&mut self) -> Result<bool, Bad> {
        for (index, byte) in MARK.as_bytes().iter().enumerate() {
            if self.peek(index)? != Some(*byte) {
                return Ok(false);
            }
        }
        Ok(self.place == Place::Outside)
    }

    fn bad_array(&self, reason: &str) -> Bad {
        let begin = self.array_line;
        (self.line, format!("invalid JSON: {reason} in the array that begins at line {begin}"))
    }

    fn may_be_whole(&self, line: &[u8]) -> bool {
        match line.trim_ascii() {
            [] => false,
            [b'{', rest @ ..] => rest.ends_with(b"}"),
            [b'[', rest @ ..] => !self.rules.splits_arrays && rest.ends_with(b"]"),
            _ => true,
        }
    }

    /// The fast path for JSON Lines. Consumes nothing unless the line converts.
    fn whole_line<T>(
        &mut self,
        convert: impl Fn(Vec<u8>, u64) -> Result<T, String>,
    ) -> Result<Option<T>, Bad> {
        if self.rules.splits_arrays && self.peek(0)? == Some(b'[') {
            return Ok(None);
        }
        let mut searched = 0;
        let length = loop {
            if let Some(length) = line_length(&self.rest()[searched..]) {
                break searched + length;
            }
            searched = self.rest().len();
            if searched > self.rules.bytes_max || !self.fill()? {
                break searched;
            }
        };
        let line = &self.rest()[..length];
        let line = match line {
            [line @ .., b'\r', b'\n'] | [line @ .., b'\n'] => line,
            // Without a line feed, carriage returns are the line ends.
            _ if line.contains(&b'\r') => return Ok(None),
            _ => line,
        };
        if length > self.rules.bytes_max || !self.may_be_whole(line) {
            return Ok(None);
        }
        let Ok(converted) = convert(line.to_vec(), self.line) else { return Ok(None) };
        self.start += length;
        (self.line, self.is_line_start) = (self.line + 1, true);
        Ok(Some(converted))
    }

    /// Converts the value that the unread text begins with.
    fn value<T>(&mut self, convert: impl Fn(Vec<u8>, u64) -> Result<T, String>) -> Result<T, Bad> {
        let (line, is_element) = (self.line, self.place != Place::Outside);
        let mut scan = Scan::new(is_element);
        let length = loop {
            if let Some(length) = scan.end(self.rest()) {
                break length;
            }
            if self.rest().len() > self.rules.bytes_max || !self.fill()? {
                break self.rest().len();
            }
        };
        if length > self.rules.bytes_max {
            return Err((line, self.rules.too_long.clone()));
        }
        let text = self.rest()[..length].trim_ascii_end();
        let breaks = line_ends(text);
        let document = if is_element || breaks > 0 { compact(text) } else { text.to_vec() };
        let converted = convert(document, line).map_err(|reason| {
            let located = if breaks > 0 { syntax_error(text, line) } else { None };
            (line, located.unwrap_or(reason))
        })?;
        let consumed = text.len();
        self.start += consumed;
        self.line += breaks;
        if is_element {
            self.place = Place::AfterElement;
        } else {
            self.check_rest_of_line()?;
        }
        Ok(converted)
    }

    /// Only another value may follow a value on its line.
    fn check_rest_of_line(&mut self) -> Result<(), Bad> {
        let reason = loop {
            match self.peek(0)? {
                Some(b' ' | b'\t') => self.start += 1,
                None | Some(b'\n' | b'\r' | b'{' | b'[' | RECORD_SEPARATOR) => return Ok(()),
                Some(b',') => break "a comma follows it; remove the commas, or put all in [ and ]",
                Some(_) => {
                    if self.is_at_mark()? {
                        return Ok(());
                    }
                    break "trailing characters";
                }
            }
        };
        Err((self.line, format!("invalid JSON object: {reason}")))
    }
}

/// The length of the first line with its line feed, if it has one.
fn line_length(text: &[u8]) -> Option<usize> {
    // `skip_until` searches a word at a time, which `position` does not.
    let mut unread = text;
    let length = unread.skip_until(b'\n').ok()?;
    text[..length].ends_with(b"\n").then_some(length)
}

/// The syntax error of a value that begins at `line`, with its line in the input.
fn syntax_error(text: &[u8], line: u64) -> Option<String> {
    let text = String::from_utf8_lossy(text).replace("\r\n", "\n").replace('\r', "\n");
    let error = serde_json::from_str::<IgnoredAny>(&text).err()?;
    let message = error.to_string();
    let cause = message.rsplit_once(" at line ").map_or(&*message, |(cause, _)| cause);
    let kind = if text.starts_with('{') { "object" } else { "array" };
    let at = line + error.line().saturating_sub(1) as u64;
    Some(format!("invalid JSON {kind}: {cause} at line {at}"))
}

#[cfg(test)]
mod tests;
