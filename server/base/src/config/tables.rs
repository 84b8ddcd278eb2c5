//! Checks the settings that say where the brokers keep Iceberg tables.
//!
//! Invariant: no table shares a prefix with the backup, whose readers and garbage collector would meet it.
//!
//! Not here: which topics have a table (`config/kafka/iceberg.rs`).

use super::object_store::{STORE_FORMS, is_server, is_url, scheme, shown};
use super::{Config, Error, check};

impl Config {
    /// Whether this node has a place for tables.
    pub fn keeps_tables(&self) -> bool {
        self.table_store.is_some() || self.table_catalog.is_some()
    }

    /// Checks the settings of the table store and the catalog, without reading a file.
    pub fn validate_tables(&self) -> Result<(), Error> {
        let (has_id, has_secret) = (
            self.table_catalog_client_id.is_some(),
            self.table_catalog_client_secret_file.is_some(),
        );
        let logins =
            [has_id, self.table_catalog_token_file.is_some(), self.table_catalog_sigv4.is_some()];
        let logins = logins.into_iter().filter(|is_set| *is_set).count();
        let has_names =
            self.table_catalog_warehouse.is_some() || self.table_catalog_namespace.is_some();
        let has_oauth =
            self.table_catalog_token_url.is_some() || self.table_catalog_scope.is_some();
        let rules = [
            (
                self.table_store.is_some() && self.table_catalog.is_some(),
                "set either --table-store or --table-catalog, not both",
            ),
            (
                self.table_catalog.is_none() && (has_names || logins > 0),
                "the --table-catalog-* settings have no effect without --table-catalog",
            ),
            (
                logins > 1,
                "set only one of --table-catalog-token-file, --table-catalog-client-id and --table-catalog-sigv4",
            ),
            (
                has_id != has_secret || (has_oauth && !has_id),
                "OAuth2 for the table catalog needs both --table-catalog-client-id and --table-catalog-client-secret-file",
            ),
        ];
        if let Some((_, rule)) = rules.into_iter().find(|(is_broken, _)| *is_broken) {
            return Err(Error::Syntax(rule.to_owned()));
        }
        for (key, url) in [
            ("table_catalog", &self.table_catalog),
            ("table_catalog_token_url", &self.table_catalog_token_url),
        ] {
            let Some(url) = url else { continue };
            let is_valid = is_url(url, &["http://", "https://"]);
            check(is_valid, key, &shown(url), "an http:// or https:// URL")?;
        }
        self.table_store.as_deref().map_or(Ok(()), |url| self.for_tables_at(url).map(drop))
    }

    /// The settings whose object store is `url`, with this node's keys and endpoint.
    ///
    /// # Errors
    /// If `url` overlaps the backup, or would get the keys of another provider.
    pub fn for_tables_at(&self, url: &str) -> Result<Self, Error> {
        let is_valid = is_url(url, &["file:///", "s3://", "gs://", "az://"]);
        check(is_valid, "table_store", &shown(url), STORE_FORMS)?;
        if let Some(backup) = &self.object_store {
            let (own, other) = (scheme(url), scheme(backup));
            let rule = if overlap(url, backup) {
                Some(
                    "neither may contain the other, since readers of tables must not reach backups",
                )
            } else {
                (is_server(own) && is_server(other) && own != other)
                    .then_some("they share their keys, so they must have the same provider")
            };
            if let Some(rule) = rule {
                return Err(Error::Syntax(format!(
                    "cannot keep tables at {url} with the object store {backup}: {rule}"
                )));
            }
        }
        let config = Self { object_store: Some(url.to_owned()), ..self.clone() };
        config.validate_object_store().map(|()| config)
    }
}

/// Whether one URL is the other or lies below it.
fn overlap(first: &str, second: &str) -> bool {
    let parts = |url| str::split(url, '/').filter(|part| !matches!(*part, "" | "."));
    parts(first).zip(parts(second)).all(|(first, second)| first == second)
}
