//! The lines format, in which each line is a value, and the XML format, in which the whole input is one.
//!
//! Lines end with LF or CRLF, or with CR in an input that has no LF. No line is read past the size limit.

use std::io::{BufRead, Read};

use bytes::Bytes;
use jangbu_client::Record;
use jangbu_wire::text::{MARK, line_ends};

use super::encode::{Encoder, Step, Unencoded, encoded};
use super::input::{Bad, Options, Reader, Row, Text};
use crate::read::InputEncoding;

/// Lines at the start of the input that are searched for a stray CR.
const INSPECTED_LINES: u64 = 100;

pub(super) fn open(text: Text, options: &Options) -> Box<dyn Reader> {
    encoded(Lines::new(text, options), options)
}

/// Reads one XML document, or one per line if the first line is valid by itself.
pub(super) fn open_xml(text: Text, options: &Options) -> Box<dyn Reader> {
    encoded(Xml { lines: Lines::new(text, options), has_lines: None }, options)
}

struct Lines {
    from: Text,
    options: Options,
    /// LF or CR.
    end: u8,
    /// The lines read so far.
    number: u64,
    /// The length of the longest line, with its end.
    bytes_max: usize,
    /// Whether a blank line is skipped, since it cannot be a record.
    skips_blanks: bool,
}

impl Lines {
    fn new(from: Text, options: &Options) -> Self {
        let separator_bytes = options.args.key_separator.as_ref().map_or(0, String::len);
        let bytes_max = match options.encoder {
            Some(_) => options.row_bytes_max,
            None => options.limit.bytes().saturating_add(separator_bytes + 2),
        };
        let skips_blanks = options.has_value_schema();
        Self { from, options: options.clone(), end: b'\n', number: 0, bytes_max, skips_blanks }
    }

    fn is_binary(&self) -> bool {
        self.options.args.encoding == Some(InputEncoding::Binary)
    }

    /// Appends to `text` up to the next line end, or until it is too long.
    fn read_line(&mut self, text: &mut Vec<u8>) -> Result<(), Bad> {
        let mut from = self.from.by_ref().take(self.bytes_max as u64 + 1);
        from.read_until(self.end, text).map_err(|error| {
            // The first read covers several lines if they end with CR.
            let skipped = if self.number == 1 { line_ends(text) } else { 0 };
            (self.number + skipped, error.to_string())
        })?;
        Ok(())
    }

    /// The next line, without its end.
    fn line(&mut self) -> Result<Option<Vec<u8>>, Bad> {
        let mut text = Vec::new();
        self.number += 1;
        self.read_line(&mut text)?;
        if self.number == 1 && !self.is_binary() && has_only_cr_ends(&text) {
            self.end = b'\r';
            self.from.unread(std::mem::take(&mut text));
            self.read_line(&mut text)?;
        }
        if text.len() > self.bytes_max {
            return Err((self.number, self.options.too_long()));
        }
        if self.end == b'\r' && text.first() == Some(&b'\n') {
            text.remove(0);
        }
        // DOS tools end a file with Ctrl-Z.
        if text.is_empty() || (text == [0x1a] && self.number > 1 && !self.is_binary()) {
            return Ok(None);
        }
        if text.pop_if(|byte| *byte == b'\n' || *byte == self.end).is_some() {
            text.pop_if(|byte| *byte == b'\r');
        }
        if self.number <= INSPECTED_LINES && text.contains(&b'\r') && !self.is_binary() {
            self.options.warn("it has both CR and LF line ends; a CR alone is kept in the record");
        }
        Ok(Some(text))
    }

    /// The row of a line, or `None` if the line is skipped.
    fn row(&self, text: Vec<u8>) -> Result<Option<Row>, String> {
        let is_blank = |text: &[u8]| text.trim_ascii().is_empty();
        if self.skips_blanks && is_blank(&text) {
            return Ok(None);
        }
        let Some(separator) = &self.options.args.key_separator else {
            return Ok(Some(self.record(None, text.into())));
        };
        let mut text = Bytes::from(text);
        // Concatenated files have a byte-order mark each, which would change the key.
        if text.starts_with(MARK.as_bytes()) && !self.is_binary() {
            text = text.slice(MARK.len()..);
        }
        match text.windows(separator.len()).position(|window| window == separator.as_bytes()) {
            Some(at) => {
                let value = text.slice(at + separator.len()..);
                Ok(Some(self.record(Some(text.slice(..at)), value)))
            }
            None if is_blank(&text) => Ok(None),
            None => Err(format!("key separator {separator:?} not found")),
        }
    }

    fn record(&self, key: Option<Bytes>, value: Bytes) -> Row {
        Row { record: Record::new(key, value), partition: None, line: self.number }
    }
}

impl Unencoded for Lines {
    fn step(&self) -> Step {
        Encoder::document
    }
}

/// Whether the longest possible first line is really text with CR line ends.
fn has_only_cr_ends(text: &[u8]) -> bool {
    text.last() != Some(&b'\n') && text.contains(&b'\r') && !text.contains(&0)
}

impl Reader for Lines {
    fn next(&mut self) -> Result<Option<Row>, Bad> {
        while let Some(text) = self.line()? {
            if self.number > self.options.args.skip_lines.unwrap_or(0)
                && let Some(row) = self.row(text).map_err(|reason| (self.number, reason))?
            {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    fn is_at_hand(&self) -> bool {
        if !self.from.is_live() {
            return true;
        }
        // The read after a skipped blank line may wait.
        let may_skip = self.skips_blanks || self.options.args.key_separator.is_some();
        let buffer = self.from.buffer();
        let next = if may_skip { buffer.trim_ascii_start() } else { buffer };
        next.contains(&self.end)
    }
}

struct Xml {
    lines: Lines,
    /// Whether more documents follow the first, one per line. `None` before the first.
    has_lines: Option<bool>,
}

impl Unencoded for Xml {
    fn step(&self) -> Step {
        self.lines.step()
    }
}

impl Reader for Xml {
    fn next(&mut self) -> Result<Option<Row>, Bad> {
        let lines = &mut self.lines;
        match self.has_lines {
            Some(true) => return lines.next(),
            Some(false) => return Ok(None),
            None => {}
        }
        let mut text = Vec::new();
        lines.number = 1;
        lines.read_line(&mut text)?;
        let is_whole = text.len() <= lines.bytes_max
            && lines.options.encoder.as_ref().is_some_and(|it| it.accepts(text.trim_ascii_end()));
        self.has_lines = Some(is_whole);
        if is_whole {
            text.truncate(text.trim_ascii_end().len());
        } else {
            let mut rest = lines.from.by_ref().take((lines.bytes_max + 1 - text.len()) as u64);
            rest.read_to_end(&mut text).map_err(|error| (1, error.to_string()))?;
        }
        if text.len() > lines.bytes_max {
            return Err((1, lines.options.too_long()));
        }
        Ok(Some(lines.record(None, text.into())))
    }

    fn is_at_hand(&self) -> bool {
        self.lines.is_at_hand()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::proptest;

    use super::{Bad, Options, Text, open, open_xml};

    /// Each row as `LINE KEY=VALUE`.
    fn read(text: &str, options: &Options) -> Result<Vec<String>, Bad> {
        let (mut reader, mut rows) = (open(Text::of(text), options), Vec::new());
        while let Some(row) = reader.next()? {
            let [key, value] = [row.record.key, row.record.value]
                .map(|field| String::from_utf8(field.unwrap_or_default().to_vec()).unwrap());
            rows.push(format!("{} {key}={value}", row.line));
        }
        Ok(rows)
    }

    #[test]
    fn a_separator_splits_at_its_first_occurrence_and_only_blank_lines_may_lack_it() {
        let options = Options::for_test(&["--key-separator", "::"]);
        let rows = read("k::v::w\n\n \r\n\u{feff}a::\n\n\x1a", &options).unwrap();
        assert_eq!(rows, ["1 k=v::w", "4 a="]);
        let error = read("k::v\nbad\n", &options).unwrap_err();
        assert_eq!(error, (2, "key separator \"::\" not found".to_owned()));
    }

    #[test]
    fn a_cr_among_lf_line_ends_is_data() {
        let options = Options::for_test(&[]);
        assert_eq!(read("a\rb\nc", &options).unwrap(), ["1 =a\rb", "2 =c"]);
        assert!(options.warnings()[0].contains("both CR and LF"));
        let binary = Options::for_test(&["--encoding", "binary"]);
        assert_eq!(read("a\rb", &binary).unwrap(), ["1 =a\rb"]);
    }

    #[test]
    fn skipped_lines_keep_their_numbers() {
        let options = Options::for_test(&["--skip-lines", "1", "--key-separator", ":"]);
        assert_eq!(read("title\na:1\n", &options).unwrap(), ["2 a=1"]);
    }

    #[test]
    fn cr_line_ends_are_recognized_in_input_larger_than_a_record() {
        let rows = read(&format!("{}\r", "x".repeat(999)).repeat(2000), &Options::for_test(&[]));
        assert_eq!(rows.unwrap().len(), 2000);
    }

    #[test]
    fn an_endless_line_or_document_is_refused() {
        let options = Options::for_test(&[]);
        for open in [open, open_xml] {
            let mut reader = open(Text::new(Box::new(std::io::repeat(b'x')), true), &options);
            assert_eq!(reader.next(), Err((1, options.too_long())));
        }
    }

    #[test]
    fn every_line_end_gives_the_same_rows() {
        let options = Options::for_test(&[]);
        proptest!(|(lines in vec("\\PC{0,5}", 0..8), end in "\n|\r\n|\r", last in "[a-z]{0,2}")| {
            let text = lines.iter().map(|line| line.clone() + &end).collect::<String>() + &last;
            let all = lines.iter().chain(Some(&last).filter(|last| !last.is_empty()));
            let expected: Vec<_> = all.zip(1..).map(|(line, at)| format!("{at} ={line}")).collect();
            assert_eq!(read(&text, &options).unwrap(), expected);
        });
    }
}
