//! The credentials with which a node reaches the source of a cluster link.
//!
//! Invariants:
//! - They come from one file: no flag, variable or prompt applies.
//! - A file that names brokers or a registry is used only for these, so that a link cannot send its secrets elsewhere.

use std::path::Path;

use anyhow::{Context, ensure};
use jangbu_cli::SaslMechanism;
use jangbu_client::Security;

use super::properties::{self, Properties};
use super::settings::{Settings, Source};

/// How to connect to a source.
#[expect(missing_debug_implementations, reason = "a URL can hold a password")]
pub struct Access {
    /// For its brokers, and for a registry that they advertise.
    pub security: Security,
    /// The URLs and credentials of a separate registry.
    pub registry: Option<(String, Security)>,
}

/// `source` and `registry` are those of the link. Paths in the file are relative to its directory.
///
/// # Errors
/// If the file is unreadable or incomplete, or is for other addresses.
pub fn access(source: &str, registry: &str, file: Option<&Path>) -> anyhow::Result<Access> {
    let Properties { brokers, mut settings, registry: own_registry, registry_login, .. } =
        file.map(properties::read).transpose()?.unwrap_or_default();
    let is_within = |given: &str, allowed: &Option<String>| {
        let is_allowed = |one: &str| {
            allowed.iter().flat_map(|all| all.split(',')).any(|it| it.trim() == one.trim())
        };
        allowed.is_none() || given.is_empty() || given.split(',').all(is_allowed)
    };
    ensure!(
        is_within(source, &brokers),
        "the source is not among the bootstrap.servers of the credentials file"
    );
    ensure!(
        is_within(registry, &own_registry),
        "the registry is not the schema.registry.url of the credentials file"
    );
    ensure!(
        settings.user.is_none() || settings.password.is_some(),
        "the credentials file has no password"
    );
    let dir = file.and_then(Path::parent).unwrap_or(Path::new(""));
    for source in
        [&mut settings.tls_ca, &mut settings.tls_cert, &mut settings.tls_key, &mut settings.token]
    {
        if let Some(Source::File(path)) = source {
            *path = dir.join(&path);
        }
    }
    let urls = Some(registry.to_owned()).filter(|urls| !urls.is_empty()).or(own_registry);
    let registry = urls.map(|urls| {
        for_registry(&urls, &settings, registry_login).map(|security| (urls, security))
    });
    Ok(Access { security: settings.security("")?, registry: registry.transpose()? })
}

/// The brokers' certificates, but not their login.
fn for_registry(urls: &str, brokers: &Settings, login: Option<Source>) -> anyhow::Result<Security> {
    let mut settings =
        if urls.starts_with("https://") { brokers.clone() } else { Settings::default() };
    (settings.user, settings.password, settings.mechanism, settings.token) =
        (None, None, None, None);
    if let Some(Source::Text(login)) = login {
        let (user, password) =
            login.split_once(':').context("basic.auth.user.info must be USER:PASSWORD")?;
        (settings.user, settings.password) =
            (Some(user.to_owned()), Some(Source::Text(password.to_owned())));
        settings.mechanism = Some(SaslMechanism::Plain);
    }
    settings.security("")
}
