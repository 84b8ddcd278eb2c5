//! Opens the object store at startup.
//!
//! New settings must pass a check, so that a mistake is named at once. Settings that have passed before delay no start:
//! whatever fails then is an outage. With new keys for a known store, and on a node that joins a cluster with an empty or
//! salvaged directory, only a refusal fails the start; in an outage the check continues in the background.

use std::time::Duration;

use jangbu_base::config::Config;
use jangbu_base::platform;
use jangbu_engine::Engine;
use jangbu_remote::Error::{Exists, Unavailable};
use jangbu_remote::{Store, names};
use tokio::sync::oneshot;

use super::error::Error;
use super::opened::Opened;

/// The engine's values of [`Store::location`] when it was last attached, and of [`Store::fingerprint`] at the last successful check.
const LOCATION: &str = "object_store.location";
const FINGERPRINT: &str = "object_store.fingerprint";
/// The location with which the directory joined its cluster.
const JOINED: &str = "object_store.joined";
/// A random value that only a restored directory has.
pub(super) const RESTORE_ID: &str = "object_store.restore_id";

/// How long a start that tolerates an outage waits for the check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The configured store, before the cluster id is known.
pub(super) struct Configured {
    root: Option<Store>,
}

impl Configured {
    pub(super) fn open(config: &Config) -> Result<Self, Error> {
        config.validate_object_store()?;
        Ok(Self { root: Store::open(config).map_err(failed)? })
    }

    /// Checks new settings. Needs no other node.
    pub(super) async fn check(&self, opened: &Opened) -> Result<(), Error> {
        let Some(root) = &self.root else { return Ok(()) };
        let fingerprint = root.fingerprint().to_be_bytes();
        let is_known = is_stored(opened, LOCATION, root.location().as_bytes())?;
        if is_known && is_stored(opened, FINGERPRINT, &fingerprint)? {
            return Ok(());
        }
        if opened.standing.is_none() {
            opened.engine.set_node_value(JOINED, root.location().as_bytes())?;
        }
        if !is_known && !is_stored(opened, JOINED, root.location().as_bytes())? {
            root.check().await.map_err(failed)?;
            return Ok(opened.engine.set_node_value(FINGERPRINT, &fingerprint)?);
        }
        let (engine, root) = (opened.engine.clone(), root.clone());
        let (sender, result) = oneshot::channel();
        opened.tasks.spawn(platform::task(opened.draining.clone().run_until_cancelled_owned(
            async move {
                if let Err(Err(error)) = sender.send(check_when_available(&engine, &root).await) {
                    jangbu_log::error!(%error, "the object store settings do not work");
                }
            },
        )));
        match tokio::time::timeout(CHECK_TIMEOUT, result).await {
            Ok(Ok(checked)) => checked,
            _ => {
                jangbu_log::warn!("starting although the object store has not passed its check");
                Ok(())
            }
        }
    }

    /// The cluster's part of the store. Its directory is created only once, so that an empty mount point is an outage.
    pub(super) async fn attach(&self, opened: &Opened, id: &str) -> Result<Option<Store>, Error> {
        let Some(root) = &self.root else { return Ok(None) };
        let (store, location) = (root.for_cluster(id), root.location());
        let is_replacement = opened.cluster.directory.generation()? > 0
            && is_stored(opened, JOINED, location.as_bytes())?;
        if is_replacement || is_stored(opened, LOCATION, location.as_bytes())? {
            let (store, root) = (store.clone(), root.clone());
            opened
                .tasks
                .spawn(platform::task(opened.draining.clone().run_until_cancelled_owned(async move {
                if let Err(error) = store.ping().await {
                    jangbu_log::warn!(%error, "backups and remote reads wait for the object store");
                } else if let Err(error) = root.sweep_probes(jangbu_broker::now_ms()).await {
                    jangbu_log::debug!(%error, "failed to delete leftover probe objects");
                }
            })));
        } else {
            store.create_directory().await.map_err(failed)?;
            claim(opened, &store).await?;
        }
        opened.engine.set_node_value(LOCATION, location.as_bytes())?;
        jangbu_log::info!(url = %store.url(), "using the object store");
        Ok(Some(store))
    }
}

async fn check_when_available(engine: &Engine, root: &Store) -> Result<(), Error> {
    let mut attempts = 0_u64;
    while let Err(error) = root.check().await {
        if !matches!(error, Unavailable { .. }) {
            return Err(failed(error));
        }
        attempts += 1;
        if attempts.is_power_of_two() {
            jangbu_log::warn!(%error, "cannot check the object store; retrying");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    Ok(engine.set_node_value(FINGERPRINT, &root.fingerprint().to_be_bytes())?)
}

pub(super) fn claim_name(node: i32) -> String {
    format!("{}/{node}", names::RESTORED)
}

/// Of the directories that one plan has restored for a node, only the first may use the cluster's objects.
async fn claim(opened: &Opened, store: &Store) -> Result<(), Error> {
    let Some(id) = opened.engine.node_value(RESTORE_ID)? else { return Ok(()) };
    let node = opened.cluster.peers.identity().node;
    match store.create(&claim_name(node), id).await {
        Err(Exists { .. }) => Err(Error::Start(format!(
            "another directory that was restored with the same --plan has already run as node \
             {node} of {}; restore again without --plan",
            store.url()
        ))),
        claimed => claimed.map_err(failed),
    }
}

fn is_stored(opened: &Opened, key: &'static str, value: &[u8]) -> Result<bool, Error> {
    Ok(opened.engine.node_value(key)?.as_deref() == Some(value))
}

fn failed(error: jangbu_remote::Error) -> Error {
    Error::Start(error.to_string())
}
