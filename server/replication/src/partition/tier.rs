//! Tiered storage (KIP-405): the records of a partition that only the object store holds.
//!
//! ```text
//! log start          local start        tiered end        high watermark
//!     |---- remote only ----|---- both ----|---- local only ----|
//! ```
//! The engine's log start is the local start. Repair, the scrub, snapshots and the key index know only that one.
//!
//! Invariants:
//! - The local start passes only records whose segments the catalog has committed, as confirmed in the leader's own term.
//! - A replica stores a checkpoint with the tier before it deletes tiered records, so a restart finds the same log start.

mod cache;
mod read;
mod remote;
mod retention;
mod state;
mod streams;
mod view;

use std::ops::Range;

use jangbu_base::protocol::proto::partition as proto;
use jangbu_base::protocol::proto::remote::Extent;
use jangbu_boxed::boxed;
use jangbu_engine::{Epoch, Index, Offset, Term};
use jangbu_remote::index;

use super::{Error, Partition};
use crate::consensus::Log;
pub use cache::Unavailable;
pub use remote::RemoteReads;
use state::Offer;
pub(super) use state::Tier;

impl<L: Log> Partition<L> {
    /// The first offset on this replica's disk.
    pub fn local_start(&self) -> Offset {
        self.log.state().log_start_offset
    }

    /// Whether some records are only in the object store, or about to be.
    pub fn has_remote_records(&self) -> bool {
        self.progress.tier.remote_start().is_some()
    }

    /// The replicated pages and segments, which any replica may read. They may begin below the log start.
    pub fn remote_extents(&self) -> Vec<Extent> {
        self.progress.tier.get().extents.clone()
    }

    /// The size of the batches in the remote tier, as consumers receive them.
    pub fn remote_bytes(&self) -> u64 {
        let Some(Offset(start)) = self.progress.tier.remote_start() else { return 0 };
        let tier = self.progress.tier.get();
        tier.extents.iter().filter(|extent| extent.end > start).map(|extent| extent.bytes).sum()
    }

    /// The tiered batches below this offset are compacted.
    pub fn remote_compacted_end(&self) -> i64 {
        self.progress.tier.get().compacted_end
    }

    /// The offsets between the remote tier and the local start. On a leader that has applied its log, the disk has lost them.
    pub fn tier_gap(&self) -> Option<Range<i64>> {
        let (local_start, tier) = (self.local_start().0, self.progress.tier.get());
        let end = tier.extents.last().map_or(tier.start, |last| last.end);
        (tier.start < tier.local_start && end < local_start).then_some(end..local_start)
    }

    /// The offset after the last tiered record, and the leader epoch of that record.
    pub fn tiered_end(&self) -> Option<(Offset, i32)> {
        self.progress.tier.get().extents.last().map(|last| (Offset(last.end), last.last_epoch))
    }

    /// Tells a leader the extents of its committed chain, which must match its log.
    pub fn offer_segments(&self, extents: &[Extent], compacted_end: i64) {
        let leadership = self.group.leadership();
        if leadership.local {
            let (term, extents) = (leadership.term, index::sealed(extents).into());
            *self.progress.tier.offered.lock() = Some(Offer { term, extents, compacted_end });
        }
    }

    /// The leader epochs of both tiers, oldest first. The oldest may be unknown.
    pub(super) fn epochs(&self) -> Vec<Epoch> {
        let local = self.log.epochs();
        if !self.has_remote_records() {
            return local;
        }
        let tier = self.progress.tier.get();
        let newest = tier.epochs.last().map(|last| Term(last.term));
        let remote = tier.epochs.iter().map(|epoch| Epoch {
            term: Term(epoch.term),
            first_index: Index(0),
            start_offset: Offset(epoch.offset),
        });
        remote.chain(local.into_iter().filter(|epoch| Some(epoch.term) > newest)).collect()
    }

    fn is_remote(&self, offset: Offset) -> bool {
        self.progress.tier.remote_start().is_some_and(|start| start <= offset)
            && offset < self.local_start()
    }
}

impl Partition {
    /// Deletes this replica's records below the replicated local start, as far as the log is applied here.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn trim_local(&self) -> Result<(), Error> {
        let start = Offset(self.progress.tier.get().local_start).min(self.last_stable());
        if start <= self.local_start() || !self.group.force_checkpoint() {
            return Ok(());
        }
        self.on_disk(move |log| log.set_log_start(start)).await
    }

    /// Purges the tiered entries below the local start, so that a replica which is added next does not copy them. Otherwise
    /// they stay until their space is needed.
    #[boxed]
    pub async fn purge_tiered(&self) {
        if self.has_remote_records()
            && let Ok(Some(upto)) = self.on_disk(|log| log.last_dead()).await
            && let Err(error) = self.forget(upto, false).await
        {
            jangbu_log::debug!(partition = %self.id, %error, "failed to purge tiered entries");
        }
    }

    /// Moves a follower's starts to its leader's, as far as the log is applied here.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn follow_starts(&self, start: Offset, local_start: Offset) -> Result<(), Error> {
        let applied = start.min(self.bounds().high_watermark);
        if applied > self.local_start() {
            self.on_disk(move |log| log.set_log_start(applied)).await?;
        }
        let (start, local_start) = (start.0, local_start.0);
        if start < local_start {
            self.progress.tier.merge(proto::Tier { start, local_start, ..Default::default() });
        } else {
            self.progress.tier.delete_before(applied);
        }
        self.trim_local().await
    }
}
