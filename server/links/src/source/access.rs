//! The credentials with which a node reaches the source of a cluster link.
//!
//! Invariants:
//! - They come from one file: no flag, variable or prompt applies.
//! - A file that names brokers or a registry is used only for these, so that a link cannot send its secrets elsewhere.

use std::path::Path;

use anyhow::ensure;
use jangbu_client_core::Security;
use jangbu_external::properties::{self, Properties};
use jangbu_external::separate::completed;

/// How to connect to a source.
pub(super) struct Access {
    /// For its brokers, and for a registry that they advertise.
    pub security: Security,
    /// The URLs and credentials of a separate registry.
    pub registry: Option<(String, Security)>,
    /// Why the file's settings for that registry are unusable, so that `registry` lacks them. The brokers are not affected.
    pub registry_fault: Option<String>,
    /// Settings of the file that do not take effect, or that weaken security.
    pub warnings: Vec<String>,
}

/// `source` and `registry` are those of the link. Paths in the file are relative to its directory, and a file that does
/// not exist is looked up there by its name.
///
/// # Errors
/// If the file is unreadable or incomplete, or is for other addresses.
pub(super) fn access(source: &str, registry: &str, file: Option<&Path>) -> anyhow::Result<Access> {
    let Properties { brokers, mut settings, registry: mut separate, warnings } =
        file.map(properties::read).transpose()?.unwrap_or_default();
    let is_allowed =
        |one: &str| brokers.as_ref().is_none_or(|all| all.split(',').any(|it| it == one.trim()));
    ensure!(
        source.is_empty() || source.split(',').all(is_allowed),
        "the source is not among the bootstrap.servers of the credentials file"
    );
    ensure!(
        registry.is_empty() || separate.is_for(registry),
        "the registry is not the schema.registry.url of the credentials file"
    );
    ensure!(
        settings.user.is_none() || settings.password.is_some() || settings.refusal.is_some(),
        "the credentials file has no password"
    );
    let dir = file.and_then(Path::parent).unwrap_or(Path::new(""));
    let locate = |path: &Path| {
        let (named, beside) = (dir.join(path), dir.join(path.file_name().unwrap_or_default()));
        if !named.exists() && beside.is_file() { beside } else { named }
    };
    settings.relocate(&locate);
    separate.settings.relocate(&locate);
    let security = settings.security()?;
    let mut access = Access { security, registry: None, registry_fault: None, warnings };
    if let Some(urls) = Some(registry.to_owned()).filter(|urls| !urls.is_empty()).or(separate.urls)
    {
        let security = completed(&urls, &separate.settings, &settings).security();
        access.registry_fault = (security.as_ref().err())
            .map(|error| format!("cannot use the settings of the schema registry: {error:#}"));
        access.warnings.extend(access.registry_fault.clone());
        access.registry = Some((urls, security.unwrap_or_default()));
    }
    Ok(access)
}
