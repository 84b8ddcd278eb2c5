//! Replication to a node that is short of disk space: what a follower asks its budget, and when a leader tries again.
//!
//! Invariant: only data batches that the follower lacks can be refused. Votes, heartbeats, snapshots, markers, commands and
//! membership changes cannot, unless they are behind such a batch.
//!
//! Not here: the decision (`server/broker/src/space.rs`).

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::batch::Header;
use jangbu_engine::{EntryKind, PartitionId};
use jangbu_panics::sync::Mutex;
use openraft::EntryPayload;
use tokio::time::Instant;

use crate::consensus::shared::types::Entry;
use crate::peer;
use jangbu_base::resources::disk::{Grant, NEARLY_FULL};

/// The longest time for which a full follower is sent no entries.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often a paused leader checks whether the follower has free space. openraft does not purge the log in between.
pub(crate) const PAUSE_STEP: Duration = Duration::from_millis(500);

/// Admits what leaders send to the replicas of this node.
pub trait ReplicaBudget: Debug + Send + Sync {
    /// Takes space for `batches`. They are `committed` if a majority has the first one already.
    ///
    /// # Errors
    /// The reason, for the leader.
    fn admit(&self, id: PartitionId, batches: &[&Bytes], committed: bool) -> Result<Grant, String>;

    /// Takes space for all payloads of a frame, if they fit above the reserve. Otherwise each append is admitted on its own.
    /// The payloads are not verified yet.
    fn admit_frame(
        &self,
        payloads: &mut dyn Iterator<Item = (PartitionId, &Bytes)>,
    ) -> Option<Grant>;
}

/// The entry's payload, if it is a data batch.
pub(crate) fn data_batch(entry: &Entry) -> Option<&Bytes> {
    let EntryPayload::Normal(payload) = &entry.payload else { return None };
    let is_data = payload.kind == EntryKind::Batch
        && !Header::parse_prefix(&payload.bytes).is_ok_and(|header| header.is_control());
    is_data.then_some(&payload.bytes)
}

/// Whether a follower has refused a request for lack of space.
fn is_shortage(error: &peer::Error) -> bool {
    matches!(error, peer::Error::Refused { reason, .. } if reason.starts_with(NEARLY_FULL))
}

/// The times of the first and the last of a follower's consecutive refusals.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<Option<(Instant, Instant)>>);

impl Refusals {
    /// Records the result of an append with entries.
    pub(crate) fn note<T>(&self, result: &Result<T, peer::Error>) {
        let mut times = self.0.lock();
        match result {
            Ok(_) => *times = None,
            Err(error) if is_shortage(error) => {
                let now = Instant::now();
                *times = Some((times.map_or(now, |(first, _)| first), now));
            }
            Err(_) => {}
        }
    }

    /// When to try again, if the last append was refused. The pause doubles up to [`PAUSE_MAX`].
    pub(crate) fn retry_at(&self) -> Option<Instant> {
        self.0.lock().map(|(first, last)| last + (last - first).min(PAUSE_MAX))
    }
}
