//! Reads the keys of an object store from the settings and the key file.
//!
//! Invariant: no error shows a key, or the file's path, which may be a key that was given by mistake.

use std::fs::File;
use std::io;
use std::path::Path;

use jangbu_base::config::Config;
use jangbu_wire::text::{self, without_mark};

use super::providers::Provider;
use crate::{Error, Result};

pub(super) const FILE: &str = "object_store_secret_key_file";
const FILE_BYTES_MAX: u64 = 4 << 20;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Keys {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) token: Option<String>,
}

impl Keys {
    /// `None` if the settings have no secret. Blocks.
    pub(super) fn load(provider: Provider, config: &Config) -> Result<Option<Self>> {
        let text = match (&config.object_store_secret_key, &config.object_store_secret_key_file) {
            (Some(secret), _) => secret.expose().to_owned(),
            (None, Some(path)) => read(path).map_err(|error| invalid(FILE, error))?,
            (None, None) => return Ok(None),
        };
        let text = without_mark(&text).trim();
        let (id, secret, token) = match (provider, profile(text)) {
            (Provider::Google, _) => {
                return Ok(Some(Self { id: String::new(), secret: text.to_owned(), token: None }));
            }
            (Provider::S3, Some([id, secret, token])) => (id, secret, token),
            _ => (
                config.object_store_access_key_id.as_deref(),
                Some(text),
                config.object_store_session_token.as_ref().map(|token| token.expose()),
            ),
        };
        let advice = "the S3 object store has no access key ID; set AWS_ACCESS_KEY_ID or --object-store-access-key-id";
        Ok(Some(Self {
            id: line("access key ID", id.ok_or_else(|| Error::Config(advice.to_owned()))?)?,
            secret: line("secret key", secret.unwrap_or_default())?,
            token: token.map(|token| line("session token", token)).transpose()?,
        }))
    }
}

/// The key ID, the secret key and the token in an AWS credentials file: those of `[default]`, or else the first.
fn profile(text: &str) -> Option<[Option<&str>; 3]> {
    let text = text.split_once("[default]").map_or(text, |(_, rest)| rest);
    let is_header = |line: &&str| line.starts_with('[');
    let is_other = |line: &&str| !line.contains('=') || line.starts_with(['#', ';']);
    let lines = text.lines().map(str::trim).skip_while(is_other).take_while(|l| !is_header(l));
    let found = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"].map(|wanted| {
        let mut pairs = lines.clone().filter_map(|line| line.split_once('='));
        let (_, value) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
        let value = [" #", "\t#", " ;"]
            .iter()
            .fold(value, |text, sign| text.split(sign).next().unwrap_or(text));
        Some(value.trim().trim_matches('"'))
    });
    found[1].is_some().then_some(found)
}

fn line(what: &str, text: &str) -> Result<String> {
    let text = without_mark(text).trim();
    if text.is_empty() || text.contains(char::is_control) {
        let reason = format!("the object store's {what} must be one non-empty line of text");
        return Err(Error::Config(reason));
    }
    Ok(text.to_owned())
}

pub(super) fn read(path: &Path) -> io::Result<String> {
    text::read(File::open(path)?, FILE_BYTES_MAX)
}

pub(super) fn invalid(key: &str, reason: impl std::fmt::Display) -> Error {
    Error::Config(format!("cannot use `{key}`: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credentials_file_gives_the_keys_of_one_profile() {
        let other = "# a = b\r\n[other]\r\naws_access_key_id=x\r\naws_secret_access_key = y=\r\n";
        let default = "[default]\nAWS_ACCESS_KEY_ID = a  # new\n\naws_secret_access_key = \"b\"\n";
        let last = "[last]\naws_session_token = t\n";
        assert_eq!(profile(&[other, last].concat()), Some([Some("x"), Some("y="), None]));
        assert_eq!(profile(&[other, default, last].concat()), Some([Some("a"), Some("b"), None]));
        assert_eq!(profile("c2VjcmV0=="), None);
    }
}
