//! The replicated state of one partition's remote tier, and what a replica keeps beside it.
//!
//! Invariant: applying commands again, or merging an older state, changes nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use jangbu_base::protocol::proto::partition as proto;
use jangbu_base::protocol::proto::remote::Extent;
use jangbu_engine::{Offset, Term};
use jangbu_panics::sync::Mutex;

use super::streams::Streams;

const NO_REMOTE_START: i64 = -1;

/// The committed pages and segments, and the term in which the leader learned of them.
#[derive(Debug, Clone)]
pub(super) struct Offer {
    pub(super) term: Term,
    pub(super) extents: Arc<[Extent]>,
    pub(super) compacted_end: i64,
}

#[derive(Debug)]
pub(in crate::partition) struct Tier {
    replicated: Mutex<Arc<proto::Tier>>,
    /// A copy, so that local reads take no lock.
    remote_start: AtomicI64,
    pub(super) offered: Mutex<Option<Offer>>,
    /// A log start and the timestamp of its batch, which spare retention a read of the store.
    pub(super) oldest: Mutex<Option<(i64, i64)>>,
    pub(super) streams: Mutex<Streams>,
}

impl Default for Tier {
    fn default() -> Self {
        Self {
            replicated: Mutex::default(),
            remote_start: AtomicI64::new(NO_REMOTE_START),
            offered: Mutex::default(),
            oldest: Mutex::default(),
            streams: Mutex::default(),
        }
    }
}

impl Tier {
    pub(in crate::partition) fn get(&self) -> Arc<proto::Tier> {
        Arc::clone(&self.replicated.lock())
    }

    /// The log start, if it is below the replicated local start. Read it after the engine's log start.
    pub(in crate::partition) fn remote_start(&self) -> Option<Offset> {
        let start = self.remote_start.load(Ordering::Acquire);
        (start >= 0).then_some(Offset(start))
    }

    /// Applies a command, unless another one was derived from the same state and came first.
    pub(in crate::partition) fn apply(&self, command: proto::Tier) {
        if is_newer(&command, &self.get()) {
            self.merge(command);
        }
    }

    pub(in crate::partition) fn delete_before(&self, start: Offset) {
        self.merge(proto::Tier { start: start.0, ..Default::default() });
    }

    /// Forgets what an earlier term tiered from `offset` on, where `term` begins. A salvage or a forced recovery has shortened
    /// the log then, and the new records at those offsets must not pass for tiered.
    pub(in crate::partition) fn begin_term(&self, term: Term, Offset(offset): Offset) {
        let mut replicated = self.replicated.lock();
        let end = replicated.extents.last().map_or(0, |last| last.end);
        if term.0 <= replicated.term || end.max(replicated.local_start) <= offset {
            return;
        }
        let tier = Arc::make_mut(&mut replicated);
        tier.local_start = tier.local_start.min(offset);
        tier.compacted_end = tier.compacted_end.min(offset);
        tier.epochs.retain(|epoch| epoch.offset < offset);
        tier.extents.retain(|extent| extent.start < offset);
        if let Some(last) = tier.extents.last_mut() {
            last.end = last.end.min(offset);
        }
        self.publish(tier);
    }

    /// Takes the newer extents and the higher starts.
    pub(in crate::partition) fn merge(&self, other: proto::Tier) {
        let mut replicated = self.replicated.lock();
        let tier = Arc::make_mut(&mut replicated);
        let start = tier.start.max(other.start);
        let local_start = tier.local_start.max(other.local_start);
        if is_newer(&other, tier) {
            *tier = other;
        }
        (tier.start, tier.local_start) = (start, local_start);
        self.publish(tier);
    }

    fn publish(&self, tier: &mut proto::Tier) {
        let (start, local_start) = (tier.start, tier.local_start);
        tier.extents.retain(|extent| extent.end > start);
        let remote_start = if start < local_start { start } else { NO_REMOTE_START };
        self.remote_start.store(remote_start, Ordering::Release);
    }

    pub(in crate::partition) fn checkpoint(&self) -> Option<proto::Tier> {
        let tier = Arc::unwrap_or_clone(self.get());
        (tier != proto::Tier::default()).then_some(tier)
    }
}

fn is_newer(one: &proto::Tier, other: &proto::Tier) -> bool {
    (one.term, one.sequence) > (other.term, other.sequence)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(term: u64, sequence: u64, start: i64, end: i64) -> proto::Tier {
        let extents = vec![Extent { start, end, ..Extent::default() }];
        proto::Tier { term, sequence, start, local_start: end, extents, ..Default::default() }
    }

    #[test]
    fn only_a_later_term_that_begins_inside_the_tier_shortens_it() {
        let tier = Tier::default();
        tier.apply(command(2, 1, 0, 10));
        for (term, offset, end) in [(1, 0, 10), (2, 4, 10), (3, 12, 10), (4, 6, 6)] {
            tier.begin_term(Term(term), Offset(offset));
            assert_eq!(*tier.get(), command(2, 1, 0, end));
        }
        tier.begin_term(Term(5), Offset(0));
        assert_eq!((tier.remote_start(), tier.get().extents.len()), (None, 0));
    }

    #[test]
    fn replaying_the_log_on_a_newer_checkpoint_gives_the_same_state() {
        let log: [fn(&Tier); 6] = [
            |tier| tier.delete_before(Offset(3)),
            // Derived before that deletion was applied.
            |tier| tier.apply(command(1, 1, 0, 10)),
            |tier| tier.apply(command(1, 1, 0, 99)),
            |tier| tier.apply(command(1, 2, 3, 20)),
            |tier| tier.delete_before(Offset(25)),
            |tier| tier.apply(command(2, 3, 25, 40)),
        ];
        let starts = [None, Some(3), Some(3), Some(3), None, Some(25)];
        let leader = Tier::default();
        for (applied, start) in starts.into_iter().enumerate() {
            log[applied](&leader);
            assert_eq!(leader.remote_start(), start.map(Offset));
            let follower = Tier::default();
            follower.merge(leader.checkpoint().unwrap());
            for entry in &log[..=applied] {
                entry(&follower);
                assert_eq!(follower.get(), leader.get());
            }
        }
    }
}
