//! A registry that a flag, a variable, a named cluster or a properties file names by its URL.
//!
//! Invariant: the brokers' login is only offered, in [`Named::lent`]. `registry.rs` sends it to none but their own registry.

use jangbu_client::Security;
use jangbu_external::separate::{completed, with_schemes};
use jangbu_external::settings::Settings;

use super::overrides::security;

/// A registry at known URLs.
pub(crate) struct Named {
    pub urls: String,
    pub security: Security,
    /// The same with the brokers' login, if they have one and the registry has none.
    pub lent: Option<Security>,
}

impl Named {
    /// A registry for which `security` is meant.
    pub(super) fn with(urls: &str, security: Security) -> Self {
        Self { urls: with_schemes(urls, security.uses_tls()), security, lent: None }
    }

    /// A registry with the settings `own`. `place` ends a password prompt.
    pub(super) fn beside(
        urls: &str,
        own: &Settings,
        brokers: &Settings,
        place: &str,
    ) -> anyhow::Result<Self> {
        let urls = with_schemes(urls, own.uses_tls() || brokers.uses_tls());
        let settings = completed(&urls, own, brokers);
        let lent = (!own.has_login() && brokers.has_login()).then(|| match settings.uses_tls() {
            true => security(&settings.clone().with_login_of(brokers), place),
            // A login that is used with TLS is then not sent.
            false => security(brokers, place),
        });
        Ok(Self {
            security: security(&settings, " on the registry")?,
            lent: lent.transpose()?,
            urls,
        })
    }
}
