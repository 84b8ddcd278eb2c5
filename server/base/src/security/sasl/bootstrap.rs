//! Reads the first user of a cluster, `name:password`, from a node's settings.
//!
//! Invariant: no error repeats the text, in which a password may stand where the name belongs.

use zeroize::Zeroizing;

use crate::config::Config;
use crate::security::scram::{Credential, Mechanism, User};
use crate::security::tls::files::read_text;

const NAME_BYTES_MAX: usize = 255;

/// The name and credentials of the bootstrap user, if one is set.
pub(super) fn load(config: &Config) -> Result<Option<(String, User)>, String> {
    let (setting, text) = match (&config.bootstrap_user, &config.bootstrap_user_file) {
        (_, Some(path)) => (format!("--bootstrap-user-file {}", path.display()), read_text(path)),
        (Some(text), None) => {
            ("JANGBU_BOOTSTRAP_USER".to_owned(), Ok(Zeroizing::new(text.expose().to_owned())))
        }
        (None, None) => return Ok(None),
    };
    let text = text.map_err(|error| format!("{setting}: {error}"))?;
    let (name, password) = parse(&text).map_err(|error| format!("{setting}: {error}"))?;
    let credential = |mechanism| Some(Credential::from_password(mechanism, password));
    let (sha256, sha512) = (credential(Mechanism::Sha256), credential(Mechanism::Sha512));
    Ok(Some((name.to_owned(), User { sha256, sha512, is_super: true })))
}

/// The password is everything after the first colon. Spaces at its ends are refused: they are invisible, and it cannot be
/// changed without logging in.
fn parse(text: &str) -> Result<(&str, &str), &'static str> {
    let mut lines = text.split(['\r', '\n']).filter(|line| !line.trim().is_empty());
    let (Some(line), None) = (lines.next(), lines.next()) else {
        return Err("expected one line of the form name:password");
    };
    let (name, password) = line.split_once(':').ok_or("expected name:password")?;
    let name = name.trim();
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err("the user name must have 1 to 255 bytes");
    }
    if password.is_empty() {
        return Err("the password is empty");
    }
    if password.trim() != password {
        return Err("the password begins or ends with white space");
    }
    if line.contains(char::REPLACEMENT_CHARACTER) {
        return Err("the text is not UTF-8");
    }
    if name.chars().chain(password.chars()).any(char::is_control) {
        return Err("the user name or password contains a control character");
    }
    Ok((name, password))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    #[test]
    fn line_endings_are_not_part_of_the_password() {
        for text in ["admin:a:b c", "admin:a:b c\n", "\r\n admin:a:b c\r\n\r\n"] {
            assert_eq!(parse(text), Ok(("admin", "a:b c")), "{text:?}");
        }
    }

    #[test]
    fn an_incomplete_or_ambiguous_user_is_refused() {
        for text in ["", "secret", ":secret", "admin:", "admin: secret", "a:b\nc:d", "a:b\0"] {
            assert!(parse(text).is_err(), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn a_parsed_user_can_log_in_with_plain(text in "[aé: \\r\\n\\x00]{0,8}") {
            if let Ok((name, password)) = parse(&text) {
                let message = format!("\0{name}\0{password}");
                prop_assert!(super::super::messages::plain(message.as_bytes()).is_ok());
            }
        }
    }
}
