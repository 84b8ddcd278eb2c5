//! The checks of a request that need no registry, so that an import can apply them before it writes.
//!
//! Each fails with the message that the registry would respond with.

use super::{input, settings};

/// Checks a registration, except for the text of its schema.
pub fn check_version(body: &[u8]) -> Result<(), String> {
    input::candidate(body).map(drop).map_err(|error| error.message)
}

/// Checks the body of `PUT /config`, and returns its warning.
pub fn check_config(subject: Option<&str>, body: &[u8]) -> Result<Option<String>, String> {
    let change = settings::change(subject.unwrap_or_default().to_owned(), body);
    change.map(|(_, warning)| warning).map_err(|error| error.message)
}
