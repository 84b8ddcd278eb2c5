//! Reads small text files that hold passwords, tokens or other credentials.
//!
//! Invariant: no error quotes what was read.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, ensure};
use jangbu_wire::text;

pub const FILE_BYTES_MAX: u64 = 1 << 20;

/// The one line of a file, without its line ending.
///
/// # Errors
/// If it cannot be read, is empty or has several lines.
pub fn read(path: &Path) -> anyhow::Result<String> {
    line(&read_text(path)?).with_context(|| format!("cannot use {}", path.display()))
}

/// The text of a small file.
///
/// # Errors
/// Those of [`read_bytes`], or if it is not text.
pub fn read_text(path: &Path) -> anyhow::Result<String> {
    text::decode_file(&read_bytes(path)?).with_context(|| format!("cannot read {}", path.display()))
}

/// The content of a small file. A pipe's is remembered, since it can be read only once.
///
/// # Errors
/// If it cannot be read or is too large.
pub fn read_bytes(path: &Path) -> anyhow::Result<Vec<u8>> {
    static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
    let pipes = || PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = pipes().get(path) {
        return Ok(bytes.clone());
    }
    let bytes = File::open(path).and_then(|file| text::read_bytes(file, FILE_BYTES_MAX));
    let bytes = bytes.with_context(|| format!("cannot read {}", path.display()))?.to_vec();
    if !path.is_file() {
        pipes().insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

/// Spaces within the line are kept: they may be part of a password.
pub fn line(text: &str) -> anyhow::Result<String> {
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    let line = lines.next().context("it is empty")?;
    ensure!(lines.next().is_none(), "it must have a single line");
    Ok(line.to_owned())
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn a_password_is_the_same_however_its_file_was_saved() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let saved = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            read(file.path()).map_err(|error| format!("{error:#}"))
        };
        let utf16: Vec<u8> =
            "\u{feff} pä ss\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [" pä ss", " pä ss\n", "\u{feff} pä ss\r\n \r\n"].map(str::as_bytes);
        for bytes in texts.into_iter().chain([&utf16[..]]) {
            assert_eq!(saved(bytes).unwrap(), " pä ss", "{bytes:?}");
        }
        for (bytes, cause) in [
            (&b""[..], "empty"),
            (b"\r\n", "empty"),
            (b"hunter2\nhunter2", "single line"),
            (b"hunter2\0", "NUL"),
            (b"hunter2\xe4", "line 1: the text is not valid UTF-8"),
            (&vec![b'a'; 2 << 20], "larger than"),
        ] {
            let error = saved(bytes).unwrap_err();
            assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
        }
    }
}
