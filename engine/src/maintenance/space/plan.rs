//! Decides which bucket to reclaim next. No I/O.
//!
//! Invariant: when nothing is left to do, dead bytes are at most a sixth of the live bytes plus the slack, not counting active buckets
//! that have little dead data. If the total is higher, some bucket is at least one seventh dead.

use std::collections::BTreeMap;

use crate::encoding::keys::BucketId;
use crate::encoding::usage::{UsageRow, share};

/// Dead bytes are tolerated up to the live bytes divided by this.
pub(super) const TOLERATED_PART: u64 = 6;
/// While space is short, a bucket is copied once this part of it is dead, ...
pub(super) const PRESSED_PART: u64 = 16;
/// ... and its payload file is swept at this part.
const PRESSED_SWEEP_PART: u64 = 64;
/// A bucket is always emptied once no more than this part of it is live.
const NEARLY_EMPTY_PART: u64 = 32;
/// An active bucket is closed for reclamation only if its dead bytes reach this part of the slack.
const ACTIVE_SLACK_PART: u64 = 16;
/// A bucket is worth compressing if that saves this part of it, ...
const COMPRESSIBLE_PART: u64 = 4;
/// ... and this part of what was saved already, by which the samples may be wrong.
const ESTIMATE_ERROR_PART: u64 = 8;

/// The disk use of one bucket.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bucket {
    pub(super) is_active: bool,
    /// Whether relocation filled it, so that copying would not pack it any tighter.
    pub(super) is_packed: bool,
    /// Whether it is one of too many small buckets, or has too many small SST files.
    pub(super) is_fragmented: bool,
    pub(super) usage: UsageRow,
    pub(super) payload_bytes: u64,
    /// Whether parts of its payload file can be freed.
    pub(super) holes_free_space: bool,
    /// What block compression has saved of its rows.
    pub(super) saved_bytes: u64,
    /// Its memtables, which a flush may yet compress.
    pub(super) unflushed_bytes: u64,
    /// The weight of the entries that count as live.
    pub(super) weight: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Measure it, and punch holes where its payload file is dead.
    Sweep,
    /// Relocate its entries and drop it.
    Empty,
}

impl Bucket {
    pub(super) fn disk_bytes(&self) -> u64 {
        self.written_bytes().saturating_sub(self.saved_bytes)
    }

    /// Its size before block compression, by which buckets are closed.
    pub(super) fn written_bytes(&self) -> u64 {
        self.usage.row_bytes + self.payload_bytes
    }

    /// What the entries of the last count take on disk.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.usage.stored_bytes.saturating_sub(if self.usage.is_swept {
            0
        } else {
            self.saved_bytes
        })
    }

    /// Whether its rows need block compression wherever they are copied.
    pub(super) fn has_compressible_rows(&self) -> bool {
        self.saved_bytes > 0
            || self.usage.saving_bytes
                > self.payload_bytes + self.usage.row_bytes / COMPRESSIBLE_PART
    }

    /// What relocating its live entries would save by compressing them; 0 unless that is worth the copy. An active bucket needs
    /// `active_bytes_min`, because closing it for less would leave many small ones.
    pub(super) fn compressible_bytes(&self, active_bytes_min: u64) -> u64 {
        let left = self.usage.saving_bytes.saturating_sub(self.saved_bytes + self.unflushed_bytes);
        let needed =
            (self.stored_bytes() / COMPRESSIBLE_PART).max(self.saved_bytes / ESTIMATE_ERROR_PART);
        if self.is_packed || left < needed || (self.is_active && left < active_bytes_min) {
            0
        } else {
            share(left, self.weight, self.usage.weight)
        }
    }

    /// The live bytes, if the entries that died since the last count were as compressible as the rest.
    pub(super) fn live_bytes(&self) -> u64 {
        let live = match self.usage.is_unknown() || self.weight == 0 {
            true => self.weight,
            false => share(self.stored_bytes(), self.weight, self.usage.weight),
        };
        live.min(self.disk_bytes())
    }

    /// The live bytes, if those entries were incompressible.
    fn live_bytes_min(&self) -> u64 {
        let lost = self.usage.weight.saturating_sub(self.weight);
        self.stored_bytes().saturating_sub(lost).min(self.live_bytes())
    }

    /// The free space that emptying it takes. SST files are freed only with the bucket, but a payload file as it is copied,
    /// if holes free space.
    pub(super) fn copy_bytes(&self) -> u64 {
        // Rows pass through the WAL without block compression.
        let live = self.live_bytes();
        let bytes = live + self.saved_bytes.min(self.weight.saturating_sub(live));
        if self.holes_free_space { bytes.min(self.usage.row_bytes) } else { bytes }
    }

    fn dead_bytes_max(&self) -> u64 {
        self.disk_bytes() - self.live_bytes_min()
    }

    /// Whether its files may hold a record that no log has in it.
    pub(super) fn has_residue(&self) -> bool {
        self.usage.has_residue || self.weight != self.usage.weight
    }

    /// Whether much of what seems dead has not been seen by a sweep.
    fn needs_sweep(&self) -> bool {
        let unseen = self.stored_bytes().min(self.disk_bytes()) - self.live_bytes_min();
        !self.usage.is_swept || unseen > self.dead_bytes_max() / 4
    }
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) buckets: BTreeMap<BucketId, Bucket>,
    pub(super) slack_bytes: u64,
    /// Whether space is short.
    pub(super) pressed: bool,
}

impl Plan {
    /// The buckets to reclaim, the emptiest first. Those that are not `available` count, but are not chosen.
    pub(super) fn actions(&self, available: impl Fn(BucketId) -> bool) -> Vec<(BucketId, Action)> {
        let live: u64 = self.buckets.values().map(Bucket::live_bytes_min).sum();
        let mut dead: u64 = self.buckets.values().map(Bucket::dead_bytes_max).sum();
        let tolerated = if self.pressed { 0 } else { live / TOLERATED_PART + self.slack_bytes };
        let mut buckets: Vec<_> = self.buckets.iter().filter(|(id, _)| available(**id)).collect();
        buckets.sort_by_cached_key(|(_, bucket)| {
            [bucket.live_bytes_min(), bucket.live_bytes()]
                .map(|live| share(1024, live, bucket.disk_bytes()))
        });
        let choose = |(id, bucket): (&BucketId, &Bucket)| {
            let action = self.action(bucket, dead > tolerated)?;
            dead -= bucket.dead_bytes_max();
            Some((*id, action))
        };
        buckets.into_iter().filter_map(choose).collect()
    }

    fn action(&self, bucket: &Bucket, is_over: bool) -> Option<Action> {
        let (size, dead) = (bucket.disk_bytes(), bucket.dead_bytes_max());
        if bucket.is_active && dead < self.slack_bytes / ACTIVE_SLACK_PART {
            return None;
        }
        let is_nearly_empty = bucket.live_bytes() <= size / NEARLY_EMPTY_PART;
        // Merging needs space and frees none.
        if bucket.weight == 0 || (bucket.is_fragmented && !self.pressed) {
            return Some(Action::Empty);
        }
        let needs_sweep = bucket.needs_sweep();
        let part = match self.pressed && bucket.has_residue() {
            true if needs_sweep && bucket.holes_free_space && bucket.payload_bytes > size / 2 => {
                PRESSED_SWEEP_PART
            }
            true => PRESSED_PART,
            false => TOLERATED_PART + 1,
        };
        if !(is_nearly_empty || (is_over && dead > size / part)) {
            return None;
        }
        if needs_sweep {
            return Some(Action::Sweep);
        }
        (!bucket.is_packed || bucket.has_residue()).then_some(Action::Empty)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::options::RetentionClass;

    const SLACK: u64 = 50_000;

    /// A bucket of inline batches, given the stored size and the compression ratio of its live and of its dead entries.
    fn bucket((live, live_ratio): (u64, u64), (dead, dead_ratio): (u64, u64)) -> Bucket {
        let (weight, stored_bytes) = (live * live_ratio + dead * dead_ratio, live + dead);
        let usage =
            UsageRow { weight, stored_bytes, row_bytes: stored_bytes, ..UsageRow::default() };
        let weight = live * live_ratio;
        Bucket {
            is_active: false,
            is_packed: false,
            is_fragmented: false,
            usage,
            payload_bytes: 0,
            holes_free_space: true,
            saved_bytes: 0,
            unflushed_bytes: 0,
            weight,
        }
    }

    proptest! {
        #[test]
        fn following_the_plan_ends_within_the_bound_whatever_was_compressible(
            parts in prop::collection::vec(((0..99_000_u64, 1..30_u64), (0..99_000_u64, 1..30_u64)), 1..40),
            pressed: bool,
        ) {
            let ids = (0..).map(|seq| BucketId { seq, class: RetentionClass(0) });
            let buckets = ids.zip(parts.iter().map(|(live, dead)| bucket(*live, *dead))).collect();
            let mut plan = Plan { buckets, slack_bytes: SLACK, pressed };
            for step in 0.. {
                let Some(&(id, action)) = plan.actions(|_| true).first() else { break };
                prop_assert!(step < 2 * parts.len(), "each bucket is swept and copied at most once");
                let (live, _) = parts[usize::try_from(id.seq).unwrap()];
                let mut changed = plan.buckets.remove(&id).unwrap();
                let (weight, stored_bytes) = (changed.weight, live.0);
                changed.usage = UsageRow { weight, stored_bytes, is_swept: true, has_residue: true, ..changed.usage };
                if live.0 > 0 {
                    plan.buckets.insert(id, if action == Action::Sweep { changed } else { bucket(live, (0, 1)) });
                }
            }
            let live: u64 = parts.iter().map(|(live, _)| live.0).sum();
            let used: u64 = plan.buckets.values().map(Bucket::disk_bytes).sum();
            prop_assert!(used <= live + live / 6 + SLACK, "{used} bytes for {live}");
        }
    }
}
