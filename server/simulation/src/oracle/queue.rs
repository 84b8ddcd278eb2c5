//! Deliveries of one partition to one share group.
//!
//! A confirmed acknowledgement proves that the worker held the record from the fetch response until it sent that
//! acknowledgement, unless the lock may have ended: a late acknowledgement of a finished record succeeds too, as in Kafka.

use std::collections::BTreeMap;
use std::ops::Range;

use tokio::time::Instant;

use super::{Checked, ensure};

/// With Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ack {
    Accept = 1,
    Release = 2,
    Reject = 3,
    /// Extends the lock, and is no outcome.
    Renew = 4,
}

#[derive(Default)]
pub(crate) struct Queue(BTreeMap<i64, History>);

#[derive(Default)]
struct History {
    /// From the request to the response of each fetch that delivered the record.
    fetches: Vec<Range<Instant>>,
    holds: Vec<Range<Instant>>,
    may_be_accepted: bool,
    /// When an accept or reject was first confirmed.
    finished: Option<Instant>,
    /// The one that is known to have taken effect.
    outcome: Option<Ack>,
    /// It may be delivered although it was finished.
    is_redriven: bool,
}

impl Queue {
    pub(crate) fn delivered(&mut self, offset: i64, fetch: Range<Instant>) -> Checked {
        let history = self.0.entry(offset).or_default();
        ensure!(
            history.is_redriven || history.finished.is_none_or(|at| fetch.start < at),
            "safety/redelivered",
            "offset {offset} was delivered after its acknowledgement had been confirmed"
        );
        history.fetches.push(fetch);
        Ok(())
    }

    pub(crate) fn redriven(&mut self, offset: i64) {
        self.0.entry(offset).or_default().is_redriven = true;
    }

    pub(crate) fn sent(&mut self, offset: i64, ack: Ack) {
        self.0.entry(offset).or_default().may_be_accepted |= ack == Ack::Accept;
    }

    pub(crate) fn confirmed(&mut self, offset: i64, ack: Ack, now: Instant) {
        if ack != Ack::Release {
            self.0.entry(offset).or_default().finished.get_or_insert(now);
        }
    }

    /// Records a confirmed acknowledgement whose lock neither a timeout nor a new leader can have ended.
    pub(crate) fn held(&mut self, offset: i64, ack: Ack, hold: Range<Instant>) -> Checked {
        let history = self.0.entry(offset).or_default();
        let overlaps = |other: &Range<Instant>| other.start < hold.end && hold.start < other.end;
        let is_inside = |fetch: &Range<Instant>| hold.start < fetch.start && fetch.end < hold.end;
        ensure!(
            !history.holds.iter().any(overlaps) && !history.fetches.iter().any(is_inside),
            "safety/exclusive",
            "two workers held offset {offset} at once"
        );
        history.holds.push(hold);
        if ack != Ack::Release {
            let earlier = history.outcome.replace(ack);
            ensure!(earlier.is_none(), "safety/redelivered", "offset {offset} was finished twice");
        }
        Ok(())
    }

    /// Judges a committed record that the group's start offset has passed. It must be accepted, or kept as a dead letter or parked.
    pub(crate) fn passed(&mut self, offset: i64, is_kept: bool) -> Checked {
        let history = self.0.entry(offset).or_default();
        let ack = history.outcome;
        ensure!(
            ack.map_or(is_kept || history.may_be_accepted, |ack| {
                is_kept == (ack == Ack::Reject)
            }),
            "safety/outcome",
            "offset {offset} is finished after {} deliveries; confirmed: {ack:?}, dead letter or parked: {is_kept}",
            history.fetches.len()
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_violation_is_found() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let check = |checked: Checked| checked.unwrap_err().check;

        queue.held(0, Ack::Reject, at(1)..at(4)).unwrap();
        queue.confirmed(0, Ack::Reject, at(5));
        queue.delivered(0, at(0)..at(9)).expect("a delayed response");
        assert_eq!(check(queue.delivered(0, at(6)..at(7))), "safety/redelivered");
        assert_eq!(check(queue.held(0, Ack::Release, at(3)..at(6))), "safety/exclusive");
        assert_eq!(check(queue.passed(0, false)), "safety/outcome");
        queue.redriven(0);
        queue.delivered(0, at(10)..at(11)).expect("a redrive repeats it");

        queue.delivered(1, at(2)..at(3)).unwrap();
        assert_eq!(check(queue.held(1, Ack::Accept, at(1)..at(4))), "safety/exclusive");

        assert_eq!(check(queue.passed(2, false)), "safety/outcome");
        queue.sent(2, Ack::Accept);
        queue.passed(2, false).expect("its confirmation was lost");
    }
}
