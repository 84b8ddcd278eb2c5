//! Reads small text files that hold passwords, tokens or other credentials.
//!
//! Invariant: no error quotes what was read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, ensure};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The one line of a file, without its line ending.
///
/// # Errors
/// If it cannot be read, is empty or has several lines.
pub fn read(path: &Path) -> anyhow::Result<String> {
    line(&read_text(path)?).with_context(|| format!("cannot use {}", path.display()))
}

/// The text of a small file in UTF-8, UTF-16 or ISO 8859-1. A pipe's is remembered, since it can be read only once.
///
/// # Errors
/// If it cannot be read or is too large.
pub fn read_text(path: &Path) -> anyhow::Result<String> {
    static PIPES: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
    let pipes = || PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(text) = pipes().get(path) {
        return Ok(text.clone());
    }
    let text = File::open(path).and_then(decode);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    if !path.is_file() {
        pipes().insert(path.to_owned(), text.clone());
    }
    Ok(text)
}

pub fn decode(from: impl Read) -> io::Result<String> {
    let mut decoder = encoding_rs_io::DecodeReaderBytesBuilder::new();
    let mut bytes = Vec::new();
    decoder
        .utf8_passthru(true)
        .strip_bom(true)
        .build(from)
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("larger than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    Ok(String::from_utf8(bytes)
        .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect()))
}

/// Spaces within the line are kept: they may be part of a password.
pub fn line(text: &str) -> anyhow::Result<String> {
    let mut lines = text.split(['\r', '\n']).filter(|line| !line.trim().is_empty());
    let line = lines.next().context("it is empty")?;
    ensure!(lines.next().is_none(), "it must have a single line");
    ensure!(!line.contains('\0'), "it is not text");
    Ok(line.to_owned())
}

#[cfg(test)]
mod tests {
    use super::{decode, line};

    #[test]
    fn a_password_is_the_same_however_its_file_was_saved() {
        let utf16: Vec<u8> =
            "\u{feff} pä ss\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [" pä ss", " pä ss\n", "\u{feff} pä ss\r\n \r\n"].map(str::as_bytes);
        for bytes in texts.into_iter().chain([&utf16[..], b" p\xe4 ss\n"]) {
            assert_eq!(line(&decode(bytes).unwrap()).unwrap(), " pä ss", "{bytes:?}");
        }
        for bad in ["", "\r\n", "hunter2\nhunter2", "hunter2\0"] {
            assert!(!line(bad).unwrap_err().to_string().contains("hunter2"));
        }
        assert!(decode(std::io::repeat(b'a')).is_err());
    }
}
