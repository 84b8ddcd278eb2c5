//! What a leader remembers of one partition between rounds, for one leader epoch.

use std::sync::Arc;
use std::time::Duration;

use jangbu_remote::proto::{Chain, Extent};
use jangbu_replication::partition::Partition;
use tokio::time::Instant;

use super::chain;
use super::jobs::Running;
use super::plan::Task;
use super::source::Cursor;

#[derive(Default)]
pub(super) struct Tracked {
    pub(super) epoch: i32,
    pub(super) topic_id: uuid::Uuid,
    pub(super) cursor: Arc<Cursor>,
    /// Kept until a chain with its result is committed.
    pub(super) job: Option<Running>,
    pub(super) last_task: Option<Task>,
    /// Whether the last job failed.
    pub(super) is_failing: bool,
    /// The fingerprint of the chain that the last round returned; `None` during a round.
    pub(super) returned: Option<u64>,
    /// The version of the known damage that the committed chain is free of.
    pub(super) healed: u64,
    /// Whether that chain has damage that a job is to replace from the disk.
    pub(super) is_damaged: bool,
    /// When a round last uploaded records.
    pub(super) served: Option<Instant>,
    /// Where local retention wanted the local start, and when.
    pub(super) expired: i64,
    pub(super) expiry_checked: Option<Instant>,
    /// What the partition may replicate at any time.
    offered: Vec<Extent>,
    /// What earlier offers had besides, and until when. A proposal of it may be in flight.
    withdrawn: Vec<(Extent, Instant)>,
}

impl Tracked {
    pub(super) fn new(epoch: i32, topic_id: uuid::Uuid) -> Self {
        Self { epoch, topic_id, ..Self::default() }
    }

    /// Offers the segments of a committed chain for tiering, if that is the one last checked against the log.
    pub(super) fn offer(&mut self, partition: &Partition, chain: &Chain, is_tiered: bool) {
        if (!is_tiered && self.offered.is_empty())
            || partition.check_leader(self.epoch).is_err()
            || self.returned != Some(chain::fingerprint(chain))
        {
            return;
        }
        let extents =
            match is_tiered && !self.is_damaged && chain::state(chain).outdated_ms.is_none() {
                true => chain::below(&chain.extents, chain::final_end(chain)),
                false => &[],
            };
        partition.offer_segments(extents, chain.compacted_end);
        if self.offered != extents {
            let before = std::mem::replace(&mut self.offered, extents.to_vec());
            let withdrawn = before.into_iter().filter(|extent| !extents.contains(extent));
            self.withdrawn.extend(withdrawn.map(|extent| (extent, Instant::now())));
        }
    }

    /// The extents that replicas read or may come to read, if a proposal takes at most `grace`.
    pub(super) fn readable(
        &mut self,
        partition: &Partition,
        grace: Duration,
    ) -> impl Iterator<Item = Extent> {
        self.withdrawn.retain(|(_, since)| since.elapsed() < grace);
        let withdrawn = self.withdrawn.iter().map(|(extent, _)| extent);
        partition.remote_extents().into_iter().chain(self.offered.iter().chain(withdrawn).copied())
    }
}
