//! Settings of the object store that holds backups and tiered records.
//!
//! Invariant: no error and no `Debug` output quotes a key, or a URL that may contain one.
//!
//! Not here: the variables of the providers (`tools/cli/src/store_args.rs`), the client (`server/remote`).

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
    "backup_keep_hourly_ms",
];

const DAY_MS: u64 = 86_400_000;

/// Where backups and tiered records go. Use the same store on every node.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ObjectStoreConfig {
    /// `file:///DIRECTORY`, or `s3://`, `gs://` or `az://` with `BUCKET[/PREFIX]`. Default: none, so there is no backup and no tiered storage.
    pub object_store: Option<String>,
    /// The URL of a compatible server. Default: the provider's.
    pub object_store_endpoint: Option<String>,
    /// The S3 bucket's region. Default `us-east-1`.
    pub object_store_region: Option<String>,
    /// PEM certificates to trust for the endpoint, besides the system's.
    pub object_store_ca: Option<PathBuf>,
    /// The S3 access key ID, or the Azure storage account.
    pub object_store_access_key_id: Option<String>,
    /// A file with the S3 secret key or AWS credentials, the Google service account key, or the Azure account key or SAS token.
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
    /// Thins the points older than 7 days to one an hour, and from this age on to one a day, in ms; 0 or at least 7 days. Default 0, which keeps all.
    #[serde(deserialize_with = "units::duration_ms")]
    pub backup_keep_hourly_ms: u64,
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
            backup_keep_hourly_ms: 0,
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
        let ms = self.backup_keep_hourly_ms;
        let is_valid = ms == 0 || (7 * DAY_MS..=3_650 * DAY_MS).contains(&ms);
        check(is_valid, "backup_keep_hourly_ms", &ms, "0, or between 7 and 3,650 days")?;
        let Some(url) = &self.object_store else { return Ok(()) };
        // `memory://` exists only in tests and the simulation.
        let is_valid = is_url(url, &["file:///", "s3://", "gs://", "az://", "memory://"]);
        let forms = "file:///DIRECTORY, or s3://, gs:// or az:// with BUCKET[/PREFIX]";
        check(is_valid, "object_store", &shown(url), forms)?;
        match self.scheme() {
            "s3" | "gs" | "az" => self.validate_server(),
            _ => Ok(()),
        }
    }

    /// Empty without a store.
    #[doc(hidden)]
    pub fn scheme(&self) -> &str {
        self.object_store.as_deref().and_then(|url| url.split_once(':')).unwrap_or_default().0
    }

    fn validate_server(&self) -> Result<(), Error> {
        if let Some(url) = &self.object_store_endpoint {
            let is_valid = is_url(url, &["http://", "https://"]);
            check(is_valid, "object_store_endpoint", &shown(url), "an http:// or https:// URL")?;
        }
        if let Some(region) = &self.object_store_region {
            let is_valid = region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
            check(is_valid, "object_store_region", region, "a name such as eu-west-1")?;
        }
        let missing = self.missing_credentials();
        missing.map_or(Ok(()), |missing| Err(Error::Syntax(format!("the {missing}"))))
    }

    fn missing_credentials(&self) -> Option<&'static str> {
        let has_file = self.object_store_secret_key_file.is_some();
        let has_secret = has_file || self.object_store_secret_key.is_some();
        let (has_id, has_role) =
            (self.object_store_access_key_id.is_some(), self.object_store_instance_credentials);
        Some(match (self.scheme(), has_id, has_secret) {
            // The file may have the ID too.
            ("s3", false, true) if !has_file => {
                "S3 object store has no access key ID; set AWS_ACCESS_KEY_ID or --object-store-access-key-id"
            }
            ("s3", true, false) => {
                "S3 object store has no secret key; set AWS_SECRET_ACCESS_KEY or --object-store-secret-key-file"
            }
            ("s3", false, false) if !has_role => {
                "S3 object store has no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use this \
                 machine's role with --object-store-instance-credentials"
            }
            ("gs", _, false) if !has_role => {
                "Google object store has no credentials; give a service account key with \
                 --object-store-secret-key-file, or use --object-store-instance-credentials"
            }
            ("az", false, _) => {
                "Azure object store has no account; set AZURE_STORAGE_ACCOUNT or --object-store-access-key-id"
            }
            ("az", true, false) if !has_role => {
                "Azure object store has no credentials; set AZURE_STORAGE_KEY or \
                 --object-store-secret-key-file, or use --object-store-instance-credentials"
            }
            _ => return None,
        })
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
    fn no_provider_is_used_without_credentials() {
        for (scheme, given, named) in [
            ("s3", "", "no credentials"),
            ("s3", "object_store_access_key_id = 'a'", "no secret key"),
            ("gs", "object_store_access_key_id = 'a'", "no credentials"),
            ("az", "object_store_secret_key_file = 'a'", "no account"),
            ("az", "object_store_access_key_id = 'a'", "no credentials"),
        ] {
            let error = refusal(&format!("object_store = '{scheme}://b'\n{given}"));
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
