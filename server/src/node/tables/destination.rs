//! Where a node's settings put the table of each topic.

use std::sync::Arc;

use jangbu_base::config::Config;
use jangbu_broker::tables::Loaded;
use jangbu_remote::Store;
use jangbu_tables::{Destination, OpenStore, Rest, RestAuth, RestSettings, Secret};

use crate::node::Error;

const NAMESPACE: &str = "jangbu";

/// The table store, or the external catalog.
pub(in crate::node) enum Destinations {
    Directory(Store),
    Catalog(Arc<Rest>, OpenStore),
}

impl Destinations {
    /// Reads the secrets, and sends no request: an outage must not keep a node from starting.
    pub(in crate::node) fn open(config: &Config) -> Result<Option<Self>, Error> {
        config.validate_tables()?;
        if let Some(url) = &config.table_store {
            let store = open_store(config, url).map_err(|error| Error::Start(error.to_string()))?;
            return Ok(Some(Self::Directory(store)));
        }
        let Some(url) = config.table_catalog.clone() else { return Ok(None) };
        let settings = RestSettings {
            url,
            warehouse: config.table_catalog_warehouse.clone(),
            namespace: config.table_catalog_namespace.as_deref().unwrap_or(NAMESPACE).to_owned(),
            auth: credentials(config),
        };
        let rest = Rest::new(settings).map_err(|error| Error::Start(error.to_string()))?;
        let config = config.clone();
        Ok(Some(Self::Catalog(Arc::new(rest), Arc::new(move |url: &str| open_store(&config, url)))))
    }

    pub(super) fn of(&self, topic: &str) -> Destination {
        match self {
            Self::Directory(root) => Destination::Directory(root.for_cluster(topic)),
            Self::Catalog(rest, open) => Destination::Catalog {
                rest: Arc::clone(rest),
                table: topic.to_owned(),
                open: Arc::clone(open),
            },
        }
    }

    /// Creates a local store's directory, so that the catalog can tell a new table from an outage.
    pub(super) async fn prepare(&self) {
        if let Self::Directory(root) = self {
            // A table's writer tries again, and reports the error.
            let _ = root.create_directory().await;
        }
    }

    pub(super) async fn load(&self, topic: &str) -> jangbu_tables::Result<Loaded> {
        let loaded = self.of(topic).load().await;
        // A local table has no directory until its writer has started.
        if let (Err(_), Self::Directory(root)) = (&loaded, self)
            && root.names_after(&format!("{topic}/metadata"), "").await?.is_empty()
        {
            return Ok(None);
        }
        loaded
    }

    pub(super) fn describe(&self, topic: &str) -> String {
        match self {
            Self::Directory(root) => root.url_of(topic),
            Self::Catalog(rest, _) => rest.describe(topic),
        }
    }
}

/// It shares no connections or limits with the backup's store.
fn open_store(config: &Config, url: &str) -> jangbu_remote::Result<Store> {
    let config = config.for_tables_at(url);
    let config = config.map_err(|error| jangbu_remote::Error::Config(error.to_string()))?;
    Ok(Store::open(&config)?.expect("the settings name a store").with_umask())
}

fn credentials(config: &Config) -> RestAuth {
    if let Some(file) = &config.table_catalog_token_file {
        return RestAuth::Token(Secret::File(file.clone()));
    }
    if let Some(service) = config.table_catalog_sigv4.clone() {
        let region = config.object_store_region.as_deref().unwrap_or("us-east-1").to_owned();
        return RestAuth::SigV4 { region, service };
    }
    match (&config.table_catalog_client_id, &config.table_catalog_client_secret_file) {
        (Some(id), Some(file)) => RestAuth::OAuth2 {
            client_id: id.clone(),
            client_secret: Secret::File(file.clone()),
            token_url: config.table_catalog_token_url.clone(),
            scope: config.table_catalog_scope.clone(),
        },
        _ => RestAuth::None,
    }
}
