//! Reads passwords and tokens from files, variables and prompts, and writes files that hold them.
//!
//! Invariant: no error quotes what was read.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, bail, ensure};
use jangbu_external::secret::{FILE_BYTES_MAX, line};
pub use jangbu_external::secret::{read, read_text};
use jangbu_wire::text;

use crate::explain::BadUsage;
use crate::output;

/// The value of an environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Asks on the terminal without echo, once for each label. `None` if standard error is not a terminal.
///
/// # Errors
/// If the terminal cannot be read, or the password is empty.
pub fn prompt(label: &str) -> anyhow::Result<Option<String>> {
    static PASSWORDS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    if !io::stderr().is_terminal() {
        return Ok(None);
    }
    let mut passwords = PASSWORDS.lock().unwrap_or_else(PoisonError::into_inner);
    if !passwords.contains_key(label) {
        let password = rpassword::prompt_password(format!("{}: ", output::visible(label)));
        let password = password.context("cannot read the password from the terminal")?;
        ensure!(!password.is_empty(), "the password is empty");
        passwords.insert(label.to_owned(), password);
    }
    Ok(passwords.get(label).cloned())
}

/// A password to be set: from `file` (`-` is standard input), `JANGBU_NEW_PASSWORD`, or typed twice.
///
/// # Errors
/// If there is none, or the two that were typed differ.
pub fn new_password(user: &str, file: Option<&Path>) -> anyhow::Result<String> {
    match file {
        Some(file) if file == Path::new("-") => {
            let context = "cannot use standard input as a password";
            let text = text::read(io::stdin(), FILE_BYTES_MAX).context(context)?;
            return line(&text).context(context);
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

    use super::{create, read};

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
