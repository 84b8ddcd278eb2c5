//! Verification guards (KIP-890): proof that no marker ended a transaction between its verification and its first batch.
//!
//! ```text
//! take a guard ──> the coordinator confirms the transaction ──> append, if the guard still holds
//! ```
//! A batch that landed after its marker would open a transaction that nobody ends. The leader therefore numbers the markers
//! that it proposes, and a guard is the number at the time. Taking one stores nothing, so an unused guard costs nothing.
//!
//! Bound: the newest marker of at most [`PRODUCERS_MAX`] producers. Guards that are older, or of another term, have expired.

use std::collections::HashMap;

use jangbu_engine::Term;
use jangbu_engine::batch::{Header, Marker};

/// Producers whose newest marker is remembered.
const PRODUCERS_MAX: usize = 1024;

/// Lets a verified producer open a transaction on one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guard {
    producer_id: i64,
    epoch: i16,
    term: Term,
    /// How many markers had been proposed in `term`.
    markers: u64,
    is_v2: bool,
}

impl Guard {
    /// The guard for a request of transaction version 2, in which every transaction starts at sequence 0.
    pub fn for_v2(self) -> Self {
        Self { is_v2: true, ..self }
    }

    pub(super) fn is_v2(self) -> bool {
        self.is_v2
    }
}

/// Whether a guard admits a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Validity {
    Valid,
    /// Its transaction has ended, or it is the guard of another one.
    Invalid,
    /// The markers since it was taken are not all known; the request must be retried.
    Expired,
}

#[derive(Debug, Clone, Copy)]
struct Ended {
    /// The number of the marker, from 1.
    number: u64,
    /// The highest producer epoch in which a transaction has ended.
    epoch: i32,
}

/// The markers that this replica has proposed in one term.
#[derive(Debug, Default)]
pub(super) struct Guards {
    term: Term,
    markers: u64,
    /// Markers up to this number may be missing from `ended`.
    forgotten: u64,
    ended: HashMap<i64, Ended>,
}

impl Guards {
    pub(super) fn new(term: Term) -> Self {
        Self { term, ..Self::default() }
    }

    pub(super) fn term(&self) -> Term {
        self.term
    }

    pub(super) fn take(&self, producer_id: i64, epoch: i16) -> Guard {
        Guard { producer_id, epoch, term: self.term, markers: self.markers, is_v2: false }
    }

    /// Invalidates the guards of the transaction that `marker` ends. A V2 marker has the epoch of the next transaction, whose
    /// first batch usually waits for it with a guard that must stay valid.
    pub(super) fn record(&mut self, marker: &Marker, is_v2: bool) {
        if self.ended.len() >= PRODUCERS_MAX && !self.ended.contains_key(&marker.producer_id) {
            // At most half of the producers have a marker among the last half as many markers.
            let forgotten = self.markers - PRODUCERS_MAX as u64 / 2;
            self.ended.retain(|_, ended| ended.number > forgotten);
            self.forgotten = forgotten;
        }
        self.markers += 1;
        let (number, epoch) = (self.markers, i32::from(marker.producer_epoch) - i32::from(is_v2));
        let ended = self.ended.entry(marker.producer_id).or_insert(Ended { number, epoch });
        *ended = Ended { number, epoch: epoch.max(ended.epoch) };
    }

    pub(super) fn check(&self, guard: Guard, batch: &Header) -> Validity {
        if (guard.producer_id, guard.epoch) != (batch.producer_id, batch.producer_epoch) {
            return Validity::Invalid;
        }
        if guard.term != self.term || guard.markers < self.forgotten {
            return Validity::Expired;
        }
        let has_ended =
            |ended: &Ended| ended.number > guard.markers && ended.epoch >= i32::from(guard.epoch);
        if self.ended.get(&guard.producer_id).is_some_and(has_ended) {
            Validity::Invalid
        } else {
            Validity::Valid
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{header, marker};

    #[test]
    fn state_is_bounded_and_a_forgotten_marker_expires_the_guard() {
        let mut guards = Guards::new(Term(1));
        let guard = guards.take(7, 0);
        guards.record(&marker(7, 0, false), false);
        assert_eq!(guards.check(guard, &header(7, 0, 0)), Validity::Invalid);
        for id in 100..5000 {
            let recent = guards.take(8, 0);
            guards.record(&marker(id, 0, true), false);
            assert!(guards.ended.len() <= PRODUCERS_MAX);
            assert_ne!(guards.check(guard, &header(7, 0, 0)), Validity::Valid);
            assert_eq!(guards.check(recent, &header(8, 0, 0)), Validity::Valid);
        }
        assert_eq!(guards.check(guard, &header(7, 0, 0)), Validity::Expired);
    }

    #[test]
    fn a_guard_admits_only_its_producer_and_epoch() {
        let guards = Guards::new(Term(1));
        let check = |id, epoch| guards.check(guards.take(7, 3), &header(id, epoch, 0));
        assert_eq!(check(7, 3), Validity::Valid);
        assert_eq!([check(8, 3), check(7, 4)], [Validity::Invalid; 2]);
    }
}
