//! Tells a cluster from one that runs on copies of its data directories.
//!
//! A directory records its inode and creation time, and is a *copy* while it has others. It is *adopted*, and so becomes an original,
//! when it runs with metadata voters of which at least half are originals, or when it takes part in a round.
//!
//! Invariants:
//! - No round begins while most voters are copies, or may be, unless the operator takes over.
//! - A copy that has seen such a majority fences its cluster until a manifest is claimed, whichever brokers join meanwhile.
//! - A directory without a record is an original, and so is a node of a release without them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Describe, Origin, Status};
use jangbu_engine::{DirectoryId, Engine};
use jangbu_panics::sync::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{Failure, STEP_TIMEOUT};
use crate::Backups;

/// The node values; `engine/FORMAT.md` has their bytes.
const RECORD: &str = "directory.origin";
const FENCED: &str = "backup.fenced";
/// How often a copy asks the voters until it knows.
const RETRY: Duration = Duration::from_millis(250);

const COPIED: &str = "most metadata voters run on copies of their data directories, so this may be another copy of this \
    cluster. Run `jangbu backup take-over`; unless the original is gone for good, first use another --object-store";

/// This node's data directory.
pub(crate) struct Directory {
    /// `None` if it cannot be read.
    id: Option<DirectoryId>,
    is_copy: AtomicBool,
    /// What [`fence_mark`] was when this copy found its cluster to be one.
    fenced: Mutex<Vec<u8>>,
    pub(crate) examined: CancellationToken,
}

impl Directory {
    /// Adopts a directory that has no record.
    pub(crate) fn open(engine: &Engine) -> Self {
        let stored = |key| engine.node_value(key).ok().flatten().unwrap_or_default();
        let (id, recorded) = (engine.directory_id().ok(), stored(RECORD));
        let own = record(id);
        if recorded.is_empty() && !own.is_empty() {
            // A failed write ends the node.
            let _ = engine.set_node_value(RECORD, &own);
        }
        Self {
            id,
            is_copy: id.is_some_and(|id| is_copy(id, &recorded)).into(),
            fenced: Mutex::new(stored(FENCED)),
            examined: CancellationToken::new(),
        }
    }

    fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Relaxed)
    }
}

/// Empty without a creation time: such a file system may not keep its inode numbers either.
fn record(id: Option<DirectoryId>) -> Vec<u8> {
    let words = id.and_then(|id| Some([id.inode, id.created_nanos?]));
    words.into_iter().flatten().flat_map(u64::to_be_bytes).collect()
}

fn is_copy(id: DirectoryId, recorded: &[u8]) -> bool {
    let [inode, created] = recorded.as_chunks::<8>().0 else { return false };
    id.inode != u64::from_be_bytes(*inode)
        || id.created_nanos.is_some_and(|own| own != u64::from_be_bytes(*created))
}

/// Changes with a take-over, also for a node that was down then, and when the directory is copied again.
fn fence_mark(backups: &Backups) -> Vec<u8> {
    let writer = backups.broker.controller.image().backup.writer.as_ref().and_then(|it| it.run());
    let words = [backups.directory.id.map_or(0, |id| id.inode), writer.map_or(0, |run| run.id)];
    words.into_iter().flat_map(u64::to_be_bytes).collect()
}

impl Backups {
    /// Whether this cluster may be a copy of another, or another one writes its backup.
    pub fn is_fenced(&self) -> bool {
        self.directory.is_copy() || self.broker.backup.status().is_some_and(|it| it.is_fenced)
    }

    /// What this node tells the others.
    pub(crate) fn origin(&self) -> Origin {
        if !self.directory.is_copy() {
            return Origin::Original;
        }
        let mark = fence_mark(self);
        if *self.directory.fenced.lock() == mark { Origin::FencedCopy } else { Origin::Copy }
    }
}

/// Whether a cluster is a copy, by those of its `voters` that have responded; `None` if that depends on the others.
fn is_copied(voters: usize, origins: &[Origin]) -> Option<bool> {
    let originals = origins.iter().filter(|origin| **origin == Origin::Original).count();
    if origins.contains(&Origin::FencedCopy) || 2 * (origins.len() - originals) > voters {
        return Some(true);
    }
    (originals > 0 && 2 * originals >= voters).then_some(false)
}

async fn ask_voters(backups: &Backups) -> Option<bool> {
    let mut voters = backups.broker.controller.voters();
    // A broker has two replicas during its renewal.
    voters.dedup();
    let replies = backups.call_all(0, &voters, Kind::Describe(Describe {}), STEP_TIMEOUT).await;
    let origins = replies.into_values().filter_map(|reply| match reply {
        Ok(Reply::Description(node)) => Some(node.origin()),
        _ => None,
    });
    is_copied(voters.len(), &origins.collect::<Vec<_>>())
}

/// On the controller: fails unless the cluster is known to be the original.
pub(super) async fn check(backups: &Backups) -> Result<(), Failure> {
    match ask_voters(backups).await {
        Some(false) => Ok(()),
        Some(true) => Err(Failure::Fenced(COPIED.to_owned())),
        None => Err(Failure::Transient(
            "too few metadata voters respond to tell this cluster from a copy of it; start the \
             others, or run `jangbu backup take-over`"
                .to_owned(),
        )),
    }
}

async fn store(backups: &Backups, key: &'static str, value: Vec<u8>) {
    let engine = backups.broker.engine.clone();
    // A failed write ends the node.
    let _ = spawn_blocking(move || engine.set_node_value(key, &value)).await;
}

/// Makes a copy an original; durable on return.
pub(super) async fn adopt(backups: &Backups) {
    let directory = &backups.directory;
    if directory.is_copy() {
        store(backups, RECORD, record(directory.id)).await;
        directory.is_copy.store(false, Ordering::Relaxed);
        jangbu_log::info!("the data directory is a copy, and has taken the place of its original");
    }
}

async fn fence(backups: &Backups, mark: Vec<u8>) {
    backups.directory.fenced.lock().clone_from(&mark);
    store(backups, FENCED, mark).await;
    if backups.broker.store.is_some() {
        // The stored status is the original's. A take-over may have come first.
        let is_fenced = backups.origin() == Origin::FencedCopy;
        backups.update_status(|old| Status { is_fenced: old.is_fenced || is_fenced, ..old }).await;
    }
}

/// Runs at every start, also without an object store, until a copy is adopted or fenced.
pub(crate) async fn examine(backups: &Backups) {
    let (directory, started) = (&backups.directory, Instant::now());
    while directory.is_copy() {
        let mark = fence_mark(backups);
        match ask_voters(backups).await {
            Some(false) => adopt(backups).await,
            Some(true) => {
                fence(backups, mark).await;
                break;
            }
            None if started.elapsed() >= STEP_TIMEOUT => {
                directory.examined.cancel();
                sleep(STEP_TIMEOUT).await;
            }
            None => sleep(RETRY).await,
        }
    }
    directory.examined.cancel();
}

#[cfg(test)]
mod tests {
    use super::Origin::{Copy as Copied, FencedCopy, Original};
    use super::{DirectoryId, is_copied, is_copy, record};

    fn id(inode: u64, created_nanos: Option<u64>) -> DirectoryId {
        DirectoryId { inode, created_nanos }
    }

    #[test]
    fn a_copy_has_another_inode_or_creation_time_than_the_recorded_one() {
        let recorded = record(Some(id(2, Some(7))));
        assert!(!is_copy(id(2, Some(7)), &recorded) && !is_copy(id(2, None), &recorded));
        for other in [id(3, Some(7)), id(2, Some(8)), id(3, None)] {
            assert!(is_copy(other, &recorded), "{other:?}");
            assert!(!is_copy(other, &record(Some(id(2, None)))), "{other:?}");
        }
    }

    #[test]
    fn a_cluster_is_a_copy_if_most_voters_are_and_unknown_while_they_may_be() {
        assert_eq!(is_copied(1, &[Copied]), Some(true));
        assert_eq!(is_copied(2, &[Copied, Original]), Some(false));
        assert_eq!(is_copied(3, &[Copied, Original, Original]), Some(false));
        assert_eq!(is_copied(3, &[Original, Original]), Some(false));
        assert_eq!(is_copied(3, &[Copied, Copied, Original]), Some(true));
        assert_eq!(is_copied(3, &[Copied, Original]), None);
        assert_eq!(is_copied(3, &[Original]), None);
        assert_eq!(is_copied(3, &[FencedCopy, Original, Original]), Some(true));
    }
}
