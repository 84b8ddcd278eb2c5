//! Reads passwords and tokens from files, variables and prompts, and writes files that hold them.
//!
//! Invariant: no error quotes what was read.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, bail, ensure};

use crate::explain::BadUsage;
use crate::output;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The value of an environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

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

fn decode(from: impl Read) -> io::Result<String> {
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
fn line(text: &str) -> anyhow::Result<String> {
    let mut lines = text.split(['\r', '\n']).filter(|line| !line.trim().is_empty());
    let line = lines.next().context("it is empty")?;
    ensure!(lines.next().is_none(), "it must have a single line");
    ensure!(!line.contains('\0'), "it is not text");
    Ok(line.to_owned())
}

/// Asks on the terminal without echo, once for each label. `None` if standard error is not a terminal.
///
/// # Errors
/// If the terminal cannot be read, or the answer is empty.
pub fn prompt(label: &str) -> anyhow::Result<Option<String>> {
    static ANSWERS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    if !io::stderr().is_terminal() {
        return Ok(None);
    }
    let mut answers = ANSWERS.lock().unwrap_or_else(PoisonError::into_inner);
    if !answers.contains_key(label) {
        let answer = rpassword::prompt_password(format!("{}: ", output::visible(label)));
        let answer = answer.context("cannot read the password from the terminal")?;
        ensure!(!answer.is_empty(), "the password is empty");
        answers.insert(label.to_owned(), answer);
    }
    Ok(answers.get(label).cloned())
}

/// A password to be set: from `file` (`-` is standard input), `JANGBU_NEW_PASSWORD`, or typed twice.
///
/// # Errors
/// If there is none, or the two that were typed differ.
pub fn new_password(user: &str, file: Option<&Path>) -> anyhow::Result<String> {
    match file {
        Some(file) if file == Path::new("-") => {
            return line(&decode(io::stdin())?).context("cannot use standard input as a password");
        }
        Some(file) => return read(file),
        None => {}
    }
    if let Some(password) = variable("JANGBU_NEW_PASSWORD") {
        return Ok(password);
    }
    let Some(password) = prompt(&format!("New password for {user}"))? else {
        bail!(BadUsage("no new password; use --new-password-file or JANGBU_NEW_PASSWORD"));
    };
    let repeated = prompt(&format!("Repeat the new password for {user}"))?;
    ensure!(repeated.as_ref() == Some(&password), "the passwords do not match");
    Ok(password)
}

/// Writes a new file that only its owner can read.
///
/// # Errors
/// If it exists, or cannot be written; no partial file is left.
pub fn create(path: &Path, contents: &[u8]) -> anyhow::Result<()> {
    let context = || format!("cannot create {}", path.display());
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.with_context(context)?;
    let written = file.write_all(contents).and_then(|()| file.sync_all());
    if written.is_err() {
        let _ = std::fs::remove_file(path);
    }
    written.with_context(context)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::{create, decode, line, read};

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

    #[test]
    fn a_created_file_is_private_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        create(&path, b"first\n").unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(create(&path, b"second").is_err());
        assert_eq!(read(&path).unwrap(), "first");
    }
}
