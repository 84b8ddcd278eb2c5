//! Checks the settings of the object store that holds backups and tiered records.
//!
//! Invariant: no error quotes a key, or a URL that may contain one.
//!
//! Not here: the variables of the providers (`tools/cli/src/store_args.rs`), the client (`server/remote`).

use super::{Config, DAY_MS, Error, check};

pub(super) const STORE_FORMS: &str =
    "file:///DIRECTORY, or s3://, gs:// or az:// with BUCKET[/PREFIX]";

impl Config {
    pub fn uses_s3(&self) -> bool {
        self.object_store.as_ref().is_some_and(|url| url.starts_with("s3://"))
    }

    /// Checks the settings of the object store and of backups.
    pub fn validate_object_store(&self) -> Result<(), Error> {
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
        check(is_valid, "object_store", &shown(url), STORE_FORMS)?;
        if is_server(scheme(url)) { self.validate_server() } else { Ok(()) }
    }

    /// Empty without a store.
    pub fn object_store_scheme(&self) -> &str {
        scheme(self.object_store.as_deref().unwrap_or_default())
    }

    /// The scheme of the store that the keys are for: the object store's, or else the table store's. Empty if neither is on a server.
    pub fn provider_scheme(&self) -> &str {
        let urls = [&self.object_store, &self.table_store].into_iter().flatten();
        urls.map(|url| scheme(url)).find(|scheme| is_server(scheme)).unwrap_or_default()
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
        Some(match (self.object_store_scheme(), has_id, has_secret) {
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

pub(super) fn scheme(url: &str) -> &str {
    url.split_once(':').unwrap_or_default().0
}

pub(super) fn is_server(scheme: &str) -> bool {
    matches!(scheme, "s3" | "gs" | "az")
}

pub(super) fn is_url(url: &str, schemes: &[&str]) -> bool {
    let mut rests = schemes.iter().filter_map(|scheme| url.strip_prefix(scheme));
    rests.any(|rest| !rest.is_empty()) && !may_hold_secret(url)
}

fn may_hold_secret(url: &str) -> bool {
    url.contains(['?', '#']) || (url.contains('@') && !url.starts_with("file:///"))
}

pub(super) fn shown(url: &str) -> String {
    if may_hold_secret(url) {
        return "a URL with credentials, a query or a fragment".to_owned();
    }
    format!("{url:?}")
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    fn refusal(text: &str) -> String {
        let config = Config::from_toml(text).unwrap();
        format!("{} {config:?}", config.validate_object_store().unwrap_err())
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
