//! Opens the object store at startup.
//!
//! New settings must pass a check, so that a mistake is named at once. Settings that have passed before delay no start:
//! whatever fails then is an outage. New keys for a known store fail the start only if the store refuses them.

use jangbu_base::config::ObjectStoreConfig;
use jangbu_remote::Store;

use super::error::Error;
use super::opened::Opened;

/// The engine's values of [`Store::location`] and [`Store::fingerprint`] at the last successful check.
const LOCATION: &str = "object_store.location";
const FINGERPRINT: &str = "object_store.fingerprint";

/// The configured store, before the cluster id is known.
pub(super) struct Configured {
    pub(super) config: ObjectStoreConfig,
    root: Option<Store>,
}

impl Configured {
    pub(super) fn open(config: ObjectStoreConfig) -> Result<Self, Error> {
        config.validate()?;
        Ok(Self { root: Store::open(&config).map_err(failed)?, config })
    }

    /// Checks new settings. Needs no other node.
    pub(super) async fn check(&self, opened: &Opened) -> Result<(), Error> {
        let Some(root) = &self.root else { return Ok(()) };
        let fingerprint = root.fingerprint().to_be_bytes();
        let is_known = is_stored(opened, LOCATION, root.location().as_bytes())?;
        if is_known && is_stored(opened, FINGERPRINT, &fingerprint)? {
            return Ok(());
        }
        match root.check().await {
            Ok(()) => Ok(opened.engine.set_node_value(FINGERPRINT, &fingerprint)?),
            Err(jangbu_remote::Error::Unavailable { .. }) if is_known => Ok(()),
            Err(error) => Err(failed(error)),
        }
    }

    /// The cluster's part of the store. Its directory is created only once, so that an empty mount point is an outage.
    pub(super) async fn attach(&self, opened: &Opened, id: &str) -> Result<Option<Store>, Error> {
        let Some(root) = &self.root else { return Ok(None) };
        let store = root.for_cluster(id);
        if is_stored(opened, LOCATION, root.location().as_bytes())? {
            let store = store.clone();
            opened.tasks.spawn(opened.draining.clone().run_until_cancelled_owned(async move {
                if let Err(error) = store.ping().await {
                    jangbu_log::warn!(%error, "backups and remote reads wait for the object store");
                }
            }));
        } else {
            store.create_directory().await.map_err(failed)?;
            opened.engine.set_node_value(LOCATION, root.location().as_bytes())?;
        }
        jangbu_log::info!(url = %store.url(), "using the object store");
        Ok(Some(store))
    }
}

fn is_stored(opened: &Opened, key: &'static str, value: &[u8]) -> Result<bool, Error> {
    Ok(opened.engine.node_value(key)?.as_deref() == Some(value))
}

fn failed(error: jangbu_remote::Error) -> Error {
    Error::Start(error.to_string())
}
