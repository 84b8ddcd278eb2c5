//! Text from a stream of any length, as UTF-8.
//!
//! Invariants:
//! - An error follows all the text before it, so that the caller knows its line. It is repeated by every later read.
//! - A read waits for the source only while no text is available.

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{Decoder, Encoding};

use super::{Cause, transcode};

const INPUT_BYTES: usize = 64 << 10;

/// Decodes as [`decode`](super::decode) does, and refuses UTF-16 that ends with a line of another encoding. An error ends with `remedy`.
pub fn decoding(from: impl Read, encoding: &'static Encoding, remedy: &'static str) -> impl Read {
    Decoding {
        from: BufReader::with_capacity(INPUT_BYTES, from),
        decoder: encoding.new_decoder(),
        text: String::new(),
        taken: 0,
        end: None,
        ends_with_foreign_line: false,
        remedy,
    }
}

/// Passes on bytes up to the first NUL, for a parser that checks UTF-8 itself. The error ends with `remedy`.
pub fn refusing_nul(from: impl Read, remedy: &'static str) -> impl Read {
    RefusingNul { from, is_at_nul: false, remedy }
}

fn error(cause: Cause, remedy: &str) -> io::Error {
    let remedy = if cause == Cause::Mixed { "save the whole file as UTF-8" } else { remedy };
    io::Error::new(io::ErrorKind::InvalidData, format!("{cause}; {remedy}"))
}

struct Decoding<R> {
    from: BufReader<R>,
    decoder: Decoder,
    text: String,
    /// The bytes of `text` that have been read.
    taken: usize,
    /// What follows `text`, if it is the last.
    end: Option<Result<(), Cause>>,
    /// Whether the last byte so far is a line feed, and the last character is not.
    ends_with_foreign_line: bool,
    remedy: &'static str,
}

impl<R: Read> Read for Decoding<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.text.len() {
            if let Some(end) = self.end {
                return end.map(|()| 0).map_err(|cause| error(cause, self.remedy));
            }
            let input = self.from.fill_buf()?;
            let (input_bytes, is_last) = (input.len(), input.is_empty());
            self.text.clear();
            self.taken = 0;
            let mut result = transcode(&mut self.decoder, input, is_last, &mut self.text);
            if !is_last {
                self.ends_with_foreign_line = input.ends_with(b"\n") && !self.text.ends_with('\n');
            } else if self.ends_with_foreign_line {
                result = Err(Cause::Mixed);
            }
            self.end = (is_last || result.is_err()).then_some(result);
            self.from.consume(input_bytes);
        }
        let bytes = (&self.text.as_bytes()[self.taken..]).read(buf)?;
        self.taken += bytes;
        Ok(bytes)
    }
}

struct RefusingNul<R> {
    from: R,
    is_at_nul: bool,
    remedy: &'static str,
}

impl<R: Read> Read for RefusingNul<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.is_at_nul {
            return Err(error(Cause::Nul, self.remedy));
        }
        let bytes = self.from.read(buf)?;
        // `contains` searches a word at a time, which `position` does not.
        self.is_at_nul = buf[..bytes].contains(&0);
        if !self.is_at_nul {
            return Ok(bytes);
        }
        let nul = buf.iter().position(|byte| *byte == 0).filter(|nul| *nul > 0);
        nul.ok_or_else(|| error(Cause::Nul, self.remedy))
    }
}
