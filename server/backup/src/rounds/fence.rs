//! Gives a prefix one writer, although copies of a cluster share its id, its epochs and its settings.
//!
//! - A cluster that runs on copies of its data directories writes nothing until it takes over (`origin.rs`).
//! - The cluster claims each manifest in its metadata before it writes it. It continues only a manifest that it has claimed.
//! - A disk snapshot that was taken after the last claim passes both tests. So a controller whose nodes have not seen the last round
//!   first leaves a *challenge* in the store. A running writer deletes it and commits, which fences the copy.

use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::history::Run;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::backup::Now;
use jangbu_base::protocol::proto::metadata::ClaimManifest;
use jangbu_broker::Broker;
use jangbu_remote::catalog::{self, Catalog};
use jangbu_remote::{Store, names};
use jangbu_replication::mutation::{self, Mutation};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::{Failure, origin};
use crate::Backups;
use crate::policy::Survey;

const CHALLENGE_POLL: Duration = Duration::from_secs(2);
const CHALLENGE_WAIT: Duration = Duration::from_secs(5);
/// The last manifest that this node wrote before a clean stop.
const RELEASED: &str = "backup.released";

/// One controller's run as the writer.
pub(super) struct Writer(Run);

impl Writer {
    pub(super) fn new() -> Self {
        Self(Run { id: names::new_id(0).nonce | 1, ..Run::default() })
    }

    pub(super) fn has_written(&self, catalog: &Catalog) -> bool {
        catalog.is_stored() && catalog.writer().is_some_and(|run| run.id == self.0.id)
    }

    /// Claims the manifest after that of `catalog`. Returns what it names as its writer.
    pub(super) async fn claim(
        &mut self,
        broker: &Broker,
        catalog: &Catalog,
    ) -> Result<Run, Failure> {
        self.0.ticks += 1;
        // A deposed controller that has not seen the upgrade may still write the next one.
        let with_next = |head: Run| Run { ticks: head.ticks + u64::from(head.id == 0), ..head };
        let (run, head) = (Some(self.0), catalog.writer().map(with_next));
        let claim = ClaimManifest { run, head, manifest: catalog.sequence() + 1 };
        let claimed = broker.controller.claim_manifest(claim).await;
        claimed
            .map_err(|error| Failure::Transient(format!("cannot write the metadata: {error}")))?;
        Ok(self.0)
    }
}

/// Checks that the cluster may continue `catalog`. Returns whether it takes over from another writer.
pub(super) async fn check(
    backups: &Backups,
    own: &Writer,
    catalog: &Catalog,
    survey: &Survey,
    may_take_over: bool,
) -> Result<bool, Failure> {
    if mutation::is_on(Mutation::NoWriterFence) {
        return Ok(false);
    }
    backups.linearize().await?;
    let (url, writer) = (catalog.store().url(), catalog.writer());
    let is_foreign = {
        let image = backups.broker.controller.image();
        // An unreadable manifest names no writer, but its number shows whether the cluster has claimed it.
        let is_unclaimed = !catalog.is_stored()
            && image.backup.writer.is_some()
            && catalog.sequence() > image.backup.manifest;
        is_unclaimed || writer.is_some_and(|writer| !image.has_written(writer))
    };
    let is_own = |writer: Run| writer.id == own.0.id || *backups.writer.lock() == Some(writer);
    if !is_foreign {
        match origin::check(backups).await {
            Err(_) if may_take_over => {
                // The catalog describes these very logs, so nothing is uploaded again.
                check_stopped(catalog, writer.filter(|writer| !is_own(*writer))).await?;
                jangbu_log::warn!(url, "taking over the backup from the original data directories");
                return Ok(false);
            }
            checked => checked?,
        }
        let Some(writer) = writer else { return Ok(false) };
        let is_recent =
            survey.nodes.iter().any(|node| node.witnessed + 1 >= catalog.sequence().max(2));
        if is_recent || is_own(writer) || writer.id == 0 || !is_in_use(catalog, writer).await? {
            return Ok(false);
        }
        return Err(Failure::Transient(format!("another controller is writing to {url}")));
    }
    if !may_take_over {
        return Err(Failure::Fenced(format!(
            "{url} holds the backup of another copy of this cluster, or of a later state of it. To run as a \
             separate cluster, use another --object-store. If that writer is gone for good, run `jangbu backup take-over`"
        )));
    }
    check_stopped(catalog, writer).await?;
    jangbu_log::warn!(url, "taking over the backup from another writer");
    Ok(true)
}

/// Refuses to take over from a `writer` that still runs.
async fn check_stopped(catalog: &Catalog, writer: Option<Run>) -> Result<(), Failure> {
    if let Some(writer) = writer
        && is_in_use(catalog, writer).await?
    {
        let url = catalog.store().url();
        return Err(Failure::Fenced(format!(
            "another copy of this cluster is running and writes to {url}; stop it, or use another --object-store"
        )));
    }
    Ok(())
}

/// Whether the writer of `catalog` still runs.
async fn is_in_use(catalog: &Catalog, writer: Run) -> Result<bool, Failure> {
    let (store, name) = (catalog.store(), names::challenge(writer));
    store.create(&name, "challenge").await?;
    sleep(CHALLENGE_WAIT).await;
    match store.size(&name).await {
        Err(error) if error.is_damage() => return Ok(true),
        found => found?,
    };
    store.discard(&name).await?;
    Ok(catalog::newest_after(store, catalog.sequence()).await?.is_some())
}

/// Runs on the controller, beside the rounds.
pub(super) async fn meet_challenges(backups: &Backups, store: &Store) {
    loop {
        sleep(CHALLENGE_POLL).await;
        let Some(name) = backups.writer.lock().map(names::challenge) else { continue };
        if store.size(&name).await.is_ok() {
            jangbu_log::warn!("a copy of this cluster has started with the same object store");
            // Either of the two fences it.
            let _ = backups.requests.try_send((Now::default(), oneshot::channel().0));
            let _ = store.discard(&name).await;
        }
    }
}

/// Spares the next start a challenge.
pub(crate) async fn release(backups: &Backups) {
    let (engine, written) =
        (backups.broker.engine.clone(), backups.written.load(Ordering::Relaxed));
    if written > 0 {
        // A failure costs only that.
        let _ =
            spawn_blocking(move || engine.set_node_value(RELEASED, &written.to_be_bytes())).await;
    }
}

/// Takes what [`release`] has stored, so that a copy of the running node lacks it.
pub(crate) fn take_released(broker: &Broker) -> u64 {
    let stored = broker.engine.node_value(RELEASED).ok().flatten().unwrap_or_default();
    let released = stored[..].try_into().map_or(0, u64::from_be_bytes);
    if released > 0 && broker.engine.set_node_value(RELEASED, &[]).is_ok() { released } else { 0 }
}
