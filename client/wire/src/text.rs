//! Turns the bytes of a user's file or stream into text.
//!
//! A byte order mark selects the encoding. Without one it is the caller's, which is UTF-8 unless the user or the format names another.
//!
//! Invariants:
//! - An invalid sequence or a NUL is an error, and nothing is replaced. The NUL reveals UTF-16 without a mark, also after UTF-8.
//! - No error quotes the input, which may be a secret.

mod stream;
#[cfg(test)]
mod tests;

use std::io::{self, Read};

use encoding_rs::{Decoder, DecoderResult};
pub use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use zeroize::Zeroizing;

pub use self::stream::{decoding, refusing_nul};

/// The byte order mark.
pub const MARK: &str = "\u{feff}";

/// Why bytes are not text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// A sequence is invalid in the encoding of this name.
    #[error("the text is not valid {0}")]
    Invalid(&'static str),
    /// The text has U+0000.
    #[error(
        "the text has a NUL byte, so it is binary, UTF-32, or UTF-16 without a byte order mark"
    )]
    Nul,
    /// A UTF-16 character is also valid as two ASCII characters, which may have been appended.
    #[error("the text is UTF-16, but this line may be in another encoding")]
    Mixed,
}

/// Where and why a file is not text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}; save the whole file as UTF-8")]
pub struct Error {
    /// Counted from 1.
    pub line: u64,
    /// What is wrong there.
    pub cause: Cause,
}

impl Error {
    fn after(text: &str, cause: Cause) -> Self {
        Self { line: 1 + line_ends(text.as_bytes()), cause }
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Appends the text of `input`, up to the first error. Every other function of this module decodes with this one.
fn transcode(
    decoder: &mut Decoder,
    input: &[u8],
    is_last: bool,
    text: &mut String,
) -> Result<(), Cause> {
    let bytes_max = decoder.max_utf8_buffer_length_without_replacement(input.len());
    text.reserve(bytes_max.expect("three times a length in memory fits usize"));
    let (result, _) = decoder.decode_to_string_without_replacement(input, text, is_last);
    if let Some(nul) = text.find('\0') {
        text.truncate(nul);
        return Err(Cause::Nul);
    }
    match result {
        DecoderResult::InputEmpty => Ok(()),
        DecoderResult::Malformed(..) => Err(Cause::Invalid(decoder.encoding().name())),
        DecoderResult::OutputFull => unreachable!("the worst case is reserved"),
    }
}

/// The exact text of `bytes` after its byte order mark. Without a mark, they are in `encoding`.
///
/// # Errors
/// At the first invalid sequence or NUL.
pub fn decode(bytes: &[u8], encoding: &'static Encoding) -> Result<String, Error> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((encoding, 0));
    let (mut decoder, mut text) = (encoding.new_decoder_without_bom_handling(), String::new());
    match transcode(&mut decoder, &bytes[mark_bytes..], true, &mut text) {
        Ok(()) => Ok(text),
        Err(cause) => Err(Error::after(&Zeroizing::new(text), cause)),
    }
}

/// The text of a file, with LF line ends. It has neither the marks of concatenated files nor the final Ctrl-Z of DOS tools.
///
/// # Errors
/// As [`decode`] for UTF-8, and at the first line of UTF-16 that may be in another encoding.
pub fn decode_file(bytes: &[u8]) -> Result<String, Error> {
    decode_unmixed(bytes, UTF_8).map(normalized)
}

/// As [`decode_file`], for a format whose standard has ISO 8859-1: that is the encoding of a file without a mark, unless one of
/// its lines has a multi-byte UTF-8 character and is valid UTF-8.
///
/// # Errors
/// At the first line of a file that mixes encodings, or may do so.
pub fn decode_latin1_file(bytes: &[u8]) -> Result<String, Error> {
    let mut lines = bytes.split(|byte| matches!(byte, b'\n' | b'\r'));
    let is_unicode = Encoding::for_bom(bytes).is_some()
        || lines.any(|line| !line.is_ascii() && str::from_utf8(line).is_ok());
    match is_unicode {
        true => decode_file(bytes),
        false => decode_file(encoding_rs::mem::decode_latin1(bytes).as_bytes()),
    }
}

/// As [`decode`], but refuses what may be ASCII that was appended to UTF-16. That decodes as CJK characters, which a comment would hide.
pub(crate) fn decode_unmixed(bytes: &[u8], encoding: &'static Encoding) -> Result<String, Error> {
    let text = decode(bytes, encoding)?;
    let is_utf16 = Encoding::for_bom(bytes).is_some_and(|(marked, _)| marked != UTF_8);
    let is_ascii = |byte| matches!(byte, b'\n' | b'\r' | b' '..=b'~');
    let is_ascii_pair = |letter: char| {
        u16::try_from(letter).is_ok_and(|unit| unit.to_be_bytes().into_iter().all(is_ascii))
    };
    match text.find(is_ascii_pair).filter(|_| is_utf16) {
        Some(at) => Err(Error::after(&Zeroizing::new(text)[..at], Cause::Mixed)),
        None => Ok(text),
    }
}

fn normalized(text: String) -> String {
    let text = Zeroizing::new(text);
    let mut rest = without_mark(text.trim_end_matches('\x1a'));
    let mut plain = String::with_capacity(rest.len());
    while let Some(end) = rest.find(['\n', '\r']) {
        plain.push_str(&rest[..end]);
        plain.push('\n');
        rest = without_mark(rest[end..].strip_prefix("\r\n").unwrap_or(&rest[end + 1..]));
    }
    plain + rest
}

/// Reads a file as [`decode_file`] does.
///
/// # Errors
/// Those of [`read_bytes`], and [`io::ErrorKind::InvalidData`] with an [`Error`].
pub fn read(from: impl Read, bytes_max: u64) -> io::Result<String> {
    Ok(decode_file(&read_bytes(from, bytes_max)?)?)
}

/// Reads a file that may not be text.
///
/// # Errors
/// Those of `from`, and [`io::ErrorKind::FileTooLarge`] above `bytes_max`.
pub fn read_bytes(from: impl Read, bytes_max: u64) -> io::Result<Zeroizing<Vec<u8>>> {
    // A key fits without a reallocation, which would leave a copy.
    let mut bytes = Zeroizing::new(Vec::with_capacity(16 << 10));
    if from.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
        let reason = format!("it is larger than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    Ok(bytes)
}

/// For text that another program has decoded, such as a field of a request.
pub fn without_mark(text: &str) -> &str {
    text.trim_start_matches(MARK)
}

/// For bytes that their parser checks to be UTF-8.
pub fn bytes_without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(MARK.as_bytes()).unwrap_or(bytes)
}

/// Counts LF, CRLF and CR.
pub fn line_ends(text: &[u8]) -> u64 {
    let is_end = |(at, byte): &(usize, &u8)| match byte {
        b'\n' => true,
        b'\r' => text.get(at + 1) != Some(&b'\n'),
        _ => false,
    };
    text.iter().enumerate().filter(is_end).count() as u64
}
