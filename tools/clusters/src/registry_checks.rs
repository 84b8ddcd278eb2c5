//! The registry's own checks of a request, so that a file is refused before anything is written.
//!
//! They belong to the server's HTTP port. The binary passes them in, so that this crate compiles without the server.

use std::sync::OnceLock;

/// A check fails with the message that the registry would respond with.
pub type Checked<T> = Result<T, String>;

/// The functions of `jangbu_server::registry_checks`.
#[derive(Debug, Clone, Copy)]
pub struct Checks {
    /// Checks a registration, except for the text of its schema.
    pub check_version: fn(&[u8]) -> Checked<()>,
    /// Checks the settings of a subject or of the registry, and returns their warning.
    pub check_config: fn(Option<&str>, &[u8]) -> Checked<Option<String>>,
}

static CHECKS: OnceLock<Checks> = OnceLock::new();

/// Sets the checks for this process. Later calls have no effect.
pub fn install(checks: Checks) {
    CHECKS.get_or_init(|| checks);
}

fn checks() -> &'static Checks {
    #[cfg(test)]
    install(Checks {
        check_version: jangbu_http::registry_checks::check_version,
        check_config: jangbu_http::registry_checks::check_config,
    });
    CHECKS.get().expect("the binary installs the checks before it runs a command")
}

pub(crate) fn check_version(body: &[u8]) -> Checked<()> {
    (checks().check_version)(body)
}

pub(crate) fn check_config(subject: Option<&str>, body: &[u8]) -> Checked<Option<String>> {
    (checks().check_config)(subject, body)
}
