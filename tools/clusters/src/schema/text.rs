//! Reads a text file or standard input. An XML file may declare ISO 8859-1.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;

use anyhow::{Context, bail};
use jangbu_terminal::explain::BadUsage;
use jangbu_wire::text::{self, decode_file, decode_latin1_file};

use super::BadInput;

const DECLARATION_BYTES_MAX: usize = 1024;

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
        Err(reason) => bail!(BadInput(format!("{name}: {reason}"))),
    }
}

/// The text of an XML file then declares UTF-8.
fn decode(bytes: &[u8]) -> Result<String, text::Error> {
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_BYTES_MAX)]);
    let is_latin1 =
        declared_encoding(&head).is_some_and(|at| head[at].eq_ignore_ascii_case("ISO-8859-1"));
    let mut text = if is_latin1 { decode_latin1_file(bytes) } else { decode_file(bytes) }?;
    if let Some(encoding) = declared_encoding(&text)
        && !text[encoding.clone()].eq_ignore_ascii_case("UTF-8")
    {
        text.replace_range(encoding, "UTF-8");
    }
    Ok(text)
}

/// Where an XML declaration names its encoding.
fn declared_encoding(text: &str) -> Option<std::ops::Range<usize>> {
    if !text.starts_with("<?xml") {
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
    fn xml_is_decoded_as_it_declares_and_then_declares_utf8() {
        let text = decode(b"<?xml version='1.0' encoding='iso-8859-1'?><a>\xe9</a>").unwrap();
        assert_eq!(text, "<?xml version='1.0' encoding='UTF-8'?><a>é</a>");
    }

    #[test]
    fn other_encodings_are_refused() {
        for bytes in [&b"{\n\"\xe9\"}"[..], b"<?xml version='1.0'?>\n<a>\xe9</a>", b"\n{\0}\0"] {
            assert_eq!(decode(bytes).unwrap_err().line, 2, "{bytes:?}");
        }
    }
}
