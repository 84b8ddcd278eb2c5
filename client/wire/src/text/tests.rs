//! A file gives the same text however it was saved, and what could be misread is refused with its line.

use std::io::{self, Read};

use encoding_rs::{EUC_KR, WINDOWS_1252};
use proptest::prelude::{any, proptest};

use super::{
    Cause, Error, UTF_8, UTF_16LE, decode, decode_file, decode_latin1_file, decoding, read,
    refusing_nul,
};

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn marked(text: &str) -> [Vec<u8>; 3] {
    let text = format!("\u{feff}{text}");
    [utf16(&text), text.encode_utf16().flat_map(u16::to_be_bytes).collect(), text.into_bytes()]
}

/// Yields one byte at a time.
struct Trickle<'a>(&'a [u8]);

impl Read for Trickle<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.by_ref().take(1).read(buf)
    }
}

fn drained(mut from: impl Read) -> (Vec<u8>, Option<String>) {
    let mut text = Vec::new();
    let error = from.read_to_end(&mut text).err().map(|error| error.to_string());
    assert_eq!(from.read(&mut [0]).err().map(|error| error.to_string()), error);
    (text, error)
}

#[test]
fn every_marked_encoding_and_line_end_gives_the_same_text() {
    let plain = "a=장부 😀\n\nb=é\n";
    for end in ["\n", "\r\n", "\r", "\r\n\u{feff}"] {
        let text = plain.replace('\n', end) + "\x1a";
        for bytes in marked(&text).into_iter().chain([text.clone().into_bytes()]) {
            assert_eq!(decode_file(&bytes).unwrap(), plain, "{bytes:?}");
            assert_eq!(decode_latin1_file(&bytes).unwrap(), plain, "{bytes:?}");
        }
    }
}

#[test]
fn a_mark_overrides_the_named_encoding() {
    assert_eq!(decode(b"\xbc\xad\xbf\xef", EUC_KR).unwrap(), "서울");
    assert_eq!(decode(&utf16("ë"), UTF_16LE).unwrap(), "ë");
    for bytes in marked("ë") {
        assert_eq!(decode(&bytes, WINDOWS_1252).unwrap(), "ë");
    }
}

#[test]
fn no_encoding_is_guessed() {
    for (bytes, line, cause) in [
        (&b"a\r\nb\rZo\xeb"[..], 3, Cause::Invalid("UTF-8")),
        (b"a\n\xc3", 2, Cause::Invalid("UTF-8")),
        (b"\xff\xfea\0\n\0\0\xd8b\0", 2, Cause::Invalid("UTF-16LE")),
        (b"a\0b\0", 1, Cause::Nul),
        (b"\0a\0b", 1, Cause::Nul),
        (b"\xff\xfe\0\0a\0\0\0", 1, Cause::Nul),
    ] {
        assert_eq!(decode_file(bytes), Err(Error { line, cause }), "{bytes:?}");
    }
}

#[test]
fn latin1_is_not_windows_1252() {
    assert_eq!(decode_latin1_file(b"a=\xe4\x80\r\n").unwrap(), "a=ä\u{80}\n");
}

#[test]
fn a_line_that_was_appended_in_another_encoding_is_refused() {
    let [little, big, utf8] = marked("a=1\r\n");
    let mut files = vec![
        ["a=ä\n".as_bytes(), b"b=\xe4\n"].concat(),
        [&utf8[..], b"b=\xe4\n"].concat(),
        [&b"a=\xe4\n"[..], &utf16("b=2\n")].concat(),
    ];
    // One of the two lengths is valid as UTF-16.
    for line in ["security.protocol=SSL\n", "security.protocol=SSL\r\n"] {
        files.extend([&little, &big].map(|first| [first, line.as_bytes()].concat()));
        files.push([&b"a=1\n"[..], &utf16(line)].concat());
        files.push([&b"a=1\n"[..], &marked(line)[0]].concat());
    }
    for bytes in files {
        assert_eq!(decode_latin1_file(&bytes).map_err(|error| error.line), Err(2), "{bytes:?}");
    }
    let in_comment = [&marked("# no line end")[0][..], b"\nsecurity.protocol=SSL"].concat();
    assert_eq!(decode_latin1_file(&in_comment), Err(Error { line: 1, cause: Cause::Mixed }));
}

#[test]
fn ascii_after_utf16_is_refused_in_every_file_and_at_the_end_of_a_stream() {
    for appended in ["\r\n", "\r\nauthorize=true\r\n", "Zurich1\n"] {
        for first in &marked("a\n# b")[..2] {
            let bytes = [first, appended.as_bytes()].concat();
            assert_eq!(decode_file(&bytes), Err(Error { line: 2, cause: Cause::Mixed }));
            let error = io::read_to_string(decoding(&bytes[..], UTF_8, "")).unwrap_err();
            assert!(error.to_string().contains("another encoding"), "{error}");
        }
    }
}

#[test]
fn a_read_is_bounded_and_its_error_has_the_line_and_the_remedy() {
    assert_eq!(read(&b"abc"[..], 3).unwrap(), "abc");
    assert_eq!(read(io::repeat(b'a'), 3).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    assert_eq!(
        read(&b"\nhunter\xb2"[..], 99).unwrap_err().to_string(),
        "line 2: the text is not valid UTF-8; save the whole file as UTF-8"
    );
}

#[test]
fn a_stream_fails_after_the_text_before_the_error() {
    for bytes in [&b"a\xe4b"[..], b"a\0b", b"\xff\xfea\0\0\xd8b\0", b"\xff\xfea\0b"] {
        let (text, error) = drained(decoding(bytes, UTF_8, "remedy"));
        assert_eq!(text, b"a");
        assert!(error.unwrap().ends_with("; remedy"));
    }
    let bytes = &b"a\xe4\0b"[..];
    for (text, error) in
        [drained(refusing_nul(bytes, "")), drained(refusing_nul(Trickle(bytes), ""))]
    {
        assert_eq!(text, b"a\xe4");
        assert!(error.unwrap().contains("NUL"));
    }
}

#[test]
fn a_stream_gives_the_same_result_wherever_it_is_cut() {
    // Only a stream refuses UTF-16 whose last byte is a line feed within another character, so neither input ends like that.
    proptest!(|(text in "([\\PC\n]{0,40}[a-z\n😀])?", noise in any::<Vec<u8>>())| {
        let noise = noise.trim_ascii_end().to_vec();
        for bytes in marked(&text) {
            let streamed = drained(decoding(Trickle(&bytes), UTF_8, ""));
            assert_eq!(streamed, (text.clone().into_bytes(), None));
            let bytes = [bytes, noise.clone()].concat();
            let (streamed, error) = drained(decoding(Trickle(&bytes), UTF_8, ""));
            let streamed = String::from_utf8(streamed).unwrap();
            assert_eq!(decode(&bytes, UTF_8).ok(), error.is_none().then_some(streamed));
        }
    });
}
