//! Settings of the object store that holds backups and tiered records.
//!
//! Invariant: no error and no `Debug` output quotes a key, or a URL that may contain one.
//!
//! Not here: the `AWS_*` variables (`tools/cli/src/store_args.rs`), the client (`server/remote`).

use std::fmt;
use std::path::PathBuf;

use serde::Deserialize;

use super::security::Secret;
use super::{Error, check, units};

pub(super) const KEYS: &[&str] = &[
    "object_store",
    "object_store_endpoint",
    "object_store_region",
    "object_store_ca",
    "object_store_access_key_id",
    "object_store_secret_key_file",
    "object_store_instance_credentials",
    "backup_interval_ms",
    "backup_retention_ms",
];

const DAY_MS: u64 = 86_400_000;

/// Where backups and tiered records go. Use the same store on every node.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ObjectStoreConfig {
    /// `file:///DIRECTORY` or `s3://BUCKET[/PREFIX]`. Default: none, so there is no backup and no tiered storage.
    pub object_store: Option<String>,
    /// The URL of an S3-compatible server. Default: Amazon S3.
    pub object_store_endpoint: Option<String>,
    /// The bucket's region. Default `us-east-1`.
    pub object_store_region: Option<String>,
    /// PEM certificates to trust for the endpoint, besides the system's.
    pub object_store_ca: Option<PathBuf>,
    /// The S3 access key ID.
    pub object_store_access_key_id: Option<String>,
    /// A file with the S3 secret access key.
    pub object_store_secret_key_file: Option<PathBuf>,
    /// The secret access key itself, which takes precedence over the file. Not a key of the config file.
    #[serde(skip)]
    pub object_store_secret_key: Option<Secret>,
    /// The session token of temporary keys. Not a key of the config file.
    #[serde(skip)]
    pub object_store_session_token: Option<Secret>,
    /// Without keys, use the role of the instance, container or Kubernetes service account. Default false.
    pub object_store_instance_credentials: bool,
    /// The time between restore points, in ms; between 100 ms and 1 day. Default 30,000.
    #[serde(deserialize_with = "units::duration_ms")]
    pub backup_interval_ms: u64,
    /// How long restore points are kept, in ms; between 1 s and 3,650 days. Default 7 days.
    #[serde(deserialize_with = "units::duration_ms")]
    pub backup_retention_ms: u64,
}

impl Default for ObjectStoreConfig {
    fn default() -> Self {
        Self {
            object_store: None,
            object_store_endpoint: None,
            object_store_region: None,
            object_store_ca: None,
            object_store_access_key_id: None,
            object_store_secret_key_file: None,
            object_store_secret_key: None,
            object_store_session_token: None,
            object_store_instance_credentials: false,
            backup_interval_ms: 30_000,
            backup_retention_ms: 7 * DAY_MS,
        }
    }
}

impl fmt::Debug for ObjectStoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObjectStoreConfig")
            .field("object_store", &self.object_store.as_deref().map(shown))
            .field("backup_interval_ms", &self.backup_interval_ms)
            .field("backup_retention_ms", &self.backup_retention_ms)
            .finish_non_exhaustive()
    }
}

impl ObjectStoreConfig {
    #[doc(hidden)]
    pub fn is_s3(&self) -> bool {
        self.object_store.as_ref().is_some_and(|url| url.starts_with("s3://"))
    }

    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), Error> {
        let ms = self.backup_interval_ms;
        check((100..=DAY_MS).contains(&ms), "backup_interval_ms", &ms, "between 100 ms and 1 day")?;
        let ms = self.backup_retention_ms;
        let is_valid = (1_000..=3_650 * DAY_MS).contains(&ms);
        check(is_valid, "backup_retention_ms", &ms, "between 1 s and 3,650 days")?;
        let Some(url) = &self.object_store else { return Ok(()) };
        // `memory://` exists only in tests and the simulation.
        let is_valid = is_url(url, &["file:///", "s3://", "memory://"]);
        check(is_valid, "object_store", &shown(url), "file:///DIRECTORY or s3://BUCKET[/PREFIX]")?;
        if self.is_s3() { self.validate_s3() } else { Ok(()) }
    }

    fn validate_s3(&self) -> Result<(), Error> {
        if let Some(url) = &self.object_store_endpoint {
            let is_valid = is_url(url, &["http://", "https://"]);
            check(is_valid, "object_store_endpoint", &shown(url), "an http:// or https:// URL")?;
        }
        if let Some(region) = &self.object_store_region {
            let is_valid = region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
            check(is_valid, "object_store_region", region, "a name such as eu-west-1")?;
        }
        let has_secret =
            self.object_store_secret_key.is_some() || self.object_store_secret_key_file.is_some();
        let missing = match (self.object_store_access_key_id.is_some(), has_secret) {
            (true, true) => return Ok(()),
            (false, false) if self.object_store_instance_credentials => return Ok(()),
            (false, false) => {
                "credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use this \
                 machine's role with --object-store-instance-credentials"
            }
            (true, false) => {
                "secret key; set AWS_SECRET_ACCESS_KEY or --object-store-secret-key-file"
            }
            (false, true) => "access key ID; set AWS_ACCESS_KEY_ID or --object-store-access-key-id",
        };
        Err(Error::Syntax(format!("the S3 object store has no {missing}")))
    }
}

fn is_url(url: &str, schemes: &[&str]) -> bool {
    let mut rests = schemes.iter().filter_map(|scheme| url.strip_prefix(scheme));
    rests.any(|rest| !rest.is_empty()) && !may_hold_secret(url)
}

fn may_hold_secret(url: &str) -> bool {
    url.contains(['?', '#']) || (url.contains('@') && !url.starts_with("file:///"))
}

fn shown(url: &str) -> String {
    if may_hold_secret(url) {
        return "a URL with credentials, a query or a fragment".to_owned();
    }
    format!("{url:?}")
}

#[cfg(test)]
mod tests {
    use crate::config::Settings;

    fn refusal(text: &str) -> String {
        let config = Settings::from_toml(text).unwrap().object_store;
        format!("{} {config:?}", config.validate().unwrap_err())
    }

    #[test]
    fn s3_needs_both_keys() {
        for (given, named) in [
            ("", "no credentials"),
            ("object_store_access_key_id = 'a'", "no secret key"),
            ("object_store_secret_key_file = 'a'", "no access key ID"),
        ] {
            let error = refusal(&format!("object_store = 's3://b'\n{given}"));
            assert!(error.contains(named), "{error}");
        }
    }

    #[test]
    fn a_url_with_a_secret_is_refused_without_quoting_it() {
        for text in [
            "object_store = 's3://id:hunter2/x@b'",
            "object_store = 'gs://b?key=hunter2'",
            "object_store = 's3://b'\nobject_store_endpoint = 'http://id:hunter2@127.0.0.1'",
        ] {
            let error = refusal(text);
            assert!(error.contains("must be") && !error.contains("hunter2"), "{error}");
        }
    }
}
