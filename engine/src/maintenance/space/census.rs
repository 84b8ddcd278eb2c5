//! Adds up, from memory, what the logs hold in each bucket.
//!
//! Invariant: while no log changes, the cost is linear in logs plus buckets, not in their product.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::Ordering;

use super::plan::{Bucket, Plan};
use crate::encoding::keys::BucketId;
use crate::encoding::rows::{BucketRow, BucketState, Segment};
use crate::encoding::usage::{self, UsageRow, share};
use crate::error::{Error, Result};
use crate::ids::Index;
use crate::log::logs::{Engine, live};
use crate::log::{PartitionLog, recovery};
use crate::state::command::Op;
use crate::state::reclamation::{Reclamation, Weights};

/// A class's small closed buckets are merged when it has more than this many. Steady retention leaves fewer.
const SMALL_BUCKETS_MAX: usize = 8;
/// They are also merged when they have more than this many surplus SST files together.
const SMALL_SSTS_MAX: u64 = 6;

/// What a log holds in one segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Held {
    pub(super) bucket: BucketId,
    pub(super) last: Index,
    pub(super) weights: Weights,
}

/// The logs and buckets at one time. A bucket that is closed here has no entries of other logs.
#[derive(Debug)]
pub(super) struct Census {
    pub(super) logs: Vec<PartitionLog>,
    pub(super) rows: Vec<(BucketId, BucketRow, UsageRow)>,
    /// Has no entry for a bucket that no log refers to.
    pub(super) weights: BTreeMap<BucketId, Weights>,
    /// Buckets that logs may refer to which are too damaged to count. They are left alone.
    pub(super) pinned: BTreeSet<BucketId>,
}

impl Engine {
    /// The logs that can be counted, and the buckets of the others.
    fn countable_logs(&self) -> Result<(Vec<PartitionLog>, BTreeSet<BucketId>)> {
        let (core, mut logs, mut pinned) = (&self.handle.core, Vec::new(), BTreeSet::new());
        for id in self.partitions() {
            let opened = self.open_log(id);
            match opened.and_then(|log| log.extent().map(|_| log)) {
                Ok(log) => logs.push(log),
                Err(Error::Deleted(_)) => {}
                Err(Error::Corrupt { .. }) => match recovery::segments(&*core.read()?, id) {
                    Ok(segments) => pinned.extend(segments.iter().map(|segment| segment.bucket)),
                    Err(_) => pinned.extend(core.buckets.lock().ids()),
                },
                Err(error) => return Err(error),
            }
        }
        Ok((logs, pinned))
    }

    pub(super) fn census(&self, state: &mut Reclamation) -> Result<Census> {
        let rows = self.handle.core.buckets.lock().snapshot();
        let (logs, pinned) = self.countable_logs()?;
        // The writer changes the segments, so they lag behind queued purges.
        if logs.iter().any(|log| log.partition.state.lock().has_unwritten()) {
            self.through_writer(Op::Barrier, 0)?;
        }
        let mut hash = DefaultHasher::new();
        for log in &logs {
            let at = log.partition.state.lock();
            (log.id(), at.written_seq, at.floor().0, at.first.0, at.next_index().0).hash(&mut hash);
        }
        self.handle.core.counters.appended_bytes.load(Ordering::Relaxed).hash(&mut hash);
        if state.weights.0 != hash.finish() {
            let mut sums = BTreeMap::<_, Weights>::new();
            for log in &logs {
                for held in live(log.held())?.unwrap_or_default() {
                    let sum = sums.entry(held.bucket).or_default();
                    sum.held += held.weights.held;
                    sum.live += held.weights.live;
                }
            }
            state.weights = (hash.finish(), sums);
        }
        Ok(Census { logs, rows, weights: state.weights.1.clone(), pinned })
    }

    /// The plan if the entries that `weight` selects are the live ones.
    pub(super) fn plan(
        &self,
        census: &Census,
        pressed: bool,
        weight: impl Fn(&Weights) -> u64,
    ) -> Result<Plan> {
        let core = &self.handle.core;
        let (db, small_bytes) = (core.read()?, core.buckets.lock().small_bytes());
        let (mut buckets, mut small) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for (id, row, usage) in &census.rows {
            let is_active = row.state == BucketState::Active;
            let bucket = Bucket {
                is_active,
                is_packed: id.class == id.class.relocated(),
                is_fragmented: !is_active && self.has_small_ssts(&db, *id, row),
                usage: *usage,
                unflushed_bytes: if usage.saving_bytes > 0 { db.unflushed_bytes(*id) } else { 0 },
                saved_bytes: db.block_saving(*id, usage).map_or(0, |saved| saved.bytes),
                payload_bytes: db.payloads.allocated(*id),
                holes_free_space: db.payloads.holes_free_space(),
                weight: match census.pinned.contains(id) {
                    true => usage.weight,
                    false => census.weights.get(id).map_or(0, &weight),
                },
            };
            if !is_active && bucket.written_bytes() < small_bytes {
                small.entry(id.class).or_default().push(*id);
            }
            buckets.insert(*id, bucket);
        }
        small.retain(|_, ids| {
            let bytes = ids.iter().map(|id| buckets[id].written_bytes()).sum();
            ids.len() > SMALL_BUCKETS_MAX || self.surplus_ssts(&db, ids, bytes) > SMALL_SSTS_MAX
        });
        for id in small.into_values().flatten() {
            buckets.entry(id).and_modify(|bucket| bucket.is_fragmented = true);
        }
        Ok(Plan { buckets, slack_bytes: core.sizes.slack_bytes(), pressed })
    }
}

impl PartitionLog {
    /// What each segment holds, oldest first.
    pub(super) fn held(&self) -> Result<Vec<Held>> {
        let extent = self.extent()?;
        let segments = self.partition.segments.lock().clone();
        let state = self.partition.live()?;
        let (floor, first, purged) = (state.floor(), state.first, state.purged_position());
        let log_end = (state.next_index(), state.end, extent.end);
        drop(state);
        let hold = |(at, segment): (usize, &Segment)| {
            let (next, end_offset, end) = segments
                .get(at + 1)
                .map_or(log_end, |next| (next.first, next.first_offset, next.position));
            let bytes_from = |position| end.saturating_sub(segment.position.max(position));
            let entries = next.0.saturating_sub(segment.first.max(first).0);
            let held = usage::weight(entries, bytes_from(purged));
            let live = match end_offset <= floor {
                true => 0,
                false => share(held, bytes_from(extent.start), bytes_from(purged)).max(1),
            };
            let last = Index(next.0.saturating_sub(1));
            Held { bucket: segment.bucket, last, weights: Weights { held, live } }
        };
        Ok(segments.iter().enumerate().map(hold).collect())
    }

    /// The last entry below the log start offset or the compacted offset, unless it is purged.
    ///
    /// # Errors
    /// As [`PartitionLog::size`].
    pub fn last_dead(&self) -> Result<Option<Index>> {
        let floor = self.partition.live()?.floor();
        let (_, index) = self.index_of(floor)?;
        let first = self.partition.live()?.first;
        Ok((index > first).then(|| Index(index.0 - 1)))
    }
}
