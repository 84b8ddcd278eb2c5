//! Reads a text file or standard input as editors save it: UTF-8 or UTF-16, with any line ends.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;

use anyhow::{Context, bail};
use jangbu_terminal::explain::BadUsage;

use super::BadInput;

/// The file of an argument that may also stand for standard input or output.
pub(crate) fn file(argument: Option<&Path>) -> Option<&Path> {
    argument.filter(|path| *path != Path::new("-"))
}

/// What messages call the input.
pub(crate) fn name(argument: Option<&Path>) -> String {
    file(argument).map_or_else(|| "standard input".to_owned(), |path| path.display().to_string())
}

/// The text of at most `bytes_max` bytes of input, without a byte-order mark and with `\n` as line end.
pub(crate) fn read(argument: Option<&Path>, bytes_max: usize) -> anyhow::Result<String> {
    if argument.is_none() && io::stdin().is_terminal() {
        bail!(BadUsage("specify a file, or - to read standard input"));
    }
    let (name, limit, mut bytes) = (name(argument), bytes_max as u64 + 1, Vec::new());
    let read = match file(argument) {
        Some(path) => File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)),
        None => io::stdin().lock().take(limit).read_to_end(&mut bytes),
    };
    if read.with_context(|| format!("cannot read {name}"))? > bytes_max {
        bail!(BadInput(format!("{name} has more than {bytes_max} bytes")));
    }
    match decode(&bytes) {
        Ok(text) if text.trim().is_empty() => bail!(BadInput(format!("{name} is empty"))),
        Ok(text) => Ok(text),
        Err(reason) => bail!(BadInput(format!("{name}: {reason}; save it as UTF-8"))),
    }
}

fn decode(bytes: &[u8]) -> Result<String, String> {
    // Every schema language begins with an ASCII character, so a zero byte reveals UTF-16 without a mark.
    let mut text = match bytes {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ => match std::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(error) => latin1_xml(bytes).ok_or_else(|| {
                let valid = &bytes[..error.valid_up_to()];
                format!("line {} is not valid UTF-8", valid.split(|&byte| byte == b'\n').count())
            })?,
        },
    };
    if text.contains('\0') {
        return Err("it is not UTF-8 or UTF-16 text".to_owned());
    }
    if let Some(encoding) = declared_encoding(&text)
        && !text[encoding.clone()].eq_ignore_ascii_case("UTF-8")
    {
        text.replace_range(encoding, "UTF-8");
    }
    // DOS tools end a file with Ctrl-Z.
    let text = text.trim_start_matches('\u{feff}').trim_end_matches('\x1a');
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.ok().filter(|_| rest.is_empty()).ok_or_else(|| "it is not valid UTF-16".to_owned())
}

fn latin1_xml(bytes: &[u8]) -> Option<String> {
    let text: String = bytes.iter().copied().map(char::from).collect();
    text[declared_encoding(&text)?].eq_ignore_ascii_case("ISO-8859-1").then_some(text)
}

/// Where an XML declaration names its encoding.
fn declared_encoding(text: &str) -> Option<std::ops::Range<usize>> {
    if !text.trim_start_matches('\u{feff}').starts_with("<?xml") {
        return None;
    }
    let declaration = &text[..text.find("?>")?];
    let after = |start: usize| Some(start + declaration[start..].find(['"', '\''])?);
    let start = after(declaration.find("encoding")?)? + 1;
    Some(start..after(start)?)
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text() {
        let plain = "{\n\"doc\": \"장부 😀\"\n}\n";
        for mark in ["", "\u{feff}"] {
            for end in ["\n", "\r\n", "\r"] {
                let text = format!("{mark}{}", plain.replace('\n', end));
                let utf16 =
                    |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
                for bytes in
                    [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), text.clone().into_bytes()]
                {
                    assert_eq!(decode(&bytes).unwrap(), plain, "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn xml_is_decoded_as_it_declares_and_then_declares_utf8() {
        let text = decode(b"<?xml version='1.0' encoding='iso-8859-1'?><a>\xe9</a>").unwrap();
        assert_eq!(text, "<?xml version='1.0' encoding='UTF-8'?><a>é</a>");
    }

    #[test]
    fn other_encodings_are_refused() {
        assert_eq!(decode(b"{\n\"\xe9\"}").unwrap_err(), "line 2 is not valid UTF-8");
        for bytes in [&b"\xff\xfe{"[..], b"\xff\xfe\x00\xd8", b"\xff\xfe\0\0{\0\0\0"] {
            assert!(decode(bytes).is_err(), "{bytes:?}");
        }
    }
}
