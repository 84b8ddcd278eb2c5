//! Makes parked records undelivered again, however many they are: the lock limit applies when they are acquired.

use std::ops::Range;

use kafka_protocol::ResponseError;

use super::{Span, Window, length};

/// With the spans that the lock limit lets workers add, this is below the most ranges that a state can store.
const SPANS_MAX: usize = 14_000;

/// The parked records that a redrive returns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Unparked {
    /// Includes `finished`.
    pub records: u64,
    /// Records that are repeated although they had not failed, because too many separate ones had.
    pub finished: u64,
    /// All are below this offset.
    pub below: i64,
}

impl Window {
    /// What [`Self::unpark`] would return of the first `limit` parked records, without those in the disjoint ranges that are `lost`.
    pub(in crate::share) fn plan_unpark(
        &self,
        limit: u64,
        lost: &[Range<i64>],
    ) -> Result<Unparked, ResponseError> {
        let (ranges, plan) = self.parked_below(self.parked.end_of(limit))?;
        let overlaps = ranges.iter().flat_map(|parked| {
            lost.iter().map(|it| it.start.max(parked.start)..it.end.min(parked.end))
        });
        let missing: u64 = overlaps.filter(|it| !it.is_empty()).map(|it| length(&it)).sum();
        let records = plan.records.saturating_sub(missing);
        Ok(Unparked { records, finished: plan.finished.min(records), ..plan })
    }

    /// Makes the parked records below an offset undelivered, all or none. The window's version must be stored then.
    pub(in crate::share) fn unpark(&mut self, below: i64) -> Result<Unparked, ResponseError> {
        let (ranges, unparked) = self.parked_below(below)?;
        self.spans.extend(ranges.into_iter().map(|offsets| Span::undelivered(offsets, 0)));
        self.spans.sort_by_key(|span| span.offsets.start);
        self.unfinished += unparked.records;
        self.version += u64::from(self.parked.keep(below..i64::MAX));
        // Merges the new spans with their neighbours.
        self.edit(0..self.next, |_, _, _| {});
        Ok(unparked)
    }

    /// Without the records that are unfinished, which a joined run can cover.
    fn parked_below(&self, below: i64) -> Result<(Vec<Range<i64>>, Unparked), ResponseError> {
        let (mut parked, mut ranges) = (self.parked.clone(), Vec::new());
        parked.keep(0..below);
        for Range { mut start, end } in parked.ranges() {
            let spans = self.spans[self.position(start)..].iter();
            for span in spans.take_while(|span| span.offsets.start < end) {
                ranges.push(start..span.offsets.start);
                start = span.offsets.end;
            }
            ranges.push(start..end);
        }
        ranges.retain(|offsets| !offsets.is_empty());
        if !ranges.is_empty() && self.spans.len() + ranges.len() > SPANS_MAX {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        let records: u64 = ranges.iter().map(length).sum();
        Ok((ranges, Unparked { records, finished: parked.finished().min(records), below }))
    }
}

#[cfg(test)]
mod tests {
    use jangbu_base::protocol::proto::share::State;

    use super::super::acknowledge::{ACCEPT, REJECT, RELEASE};
    use super::super::{Acknowledgement, Holder, Rules};
    use super::*;
    use crate::groups::share::Parked;

    fn rules() -> Rules {
        Rules {
            lock_ms: 10,
            delivery_limit: 1,
            locks_max: 100,
            may_renew: true,
            backoff_ms: 0,
            backoff_max_ms: 0,
            has_dead_letters: false,
            may_park: true,
        }
    }

    fn window(rules: Rules) -> Window {
        Window::load(&State::default(), 0, rules, 1)
    }

    fn take(window: &mut Window, end: i64) -> Range<i64> {
        let (offsets, count) = window.available(0..end).unwrap();
        assert_eq!(count, 0);
        window.acquire(offsets.clone(), &Holder { claim: 1, member: "a".into() }, 1);
        offsets
    }

    fn acknowledge(window: &mut Window, offsets: Range<i64>, types: &[u8]) {
        let batch = Acknowledgement { first: offsets.start, last: offsets.end - 1, types };
        window.acknowledge("a", &[batch], 1).unwrap();
    }

    fn parked(window: &Window) -> u64 {
        Parked::count_in(&window.state().parked, 0)
    }

    #[test]
    fn every_kind_of_failure_parks_a_record_until_a_redrive_or_retention() {
        let mut window = window(rules());
        take(&mut window, 4);
        acknowledge(&mut window, 0..3, &[REJECT, ACCEPT, RELEASE]);
        window.expire(11);
        take(&mut window, 6);
        window.release_member("a", 1);
        assert!(window.is_drained(6), "for Kafka's clients they are finished");

        let mut window = Window::load(&window.state(), 6, rules(), 1);
        assert_eq!(parked(&window), 5);
        let version = window.version();
        assert_eq!((window.overtake(1, &jangbu_wire::gaps::Gaps::NONE), parked(&window)), (0, 4));
        assert!(window.version() > version);

        let plan = window.plan_unpark(3, &[]).unwrap();
        assert_eq!(plan, Unparked { records: 3, finished: 0, below: 5 });
        assert_eq!(window.unpark(plan.below), Ok(plan));
        assert_eq!(window.unpark(plan.below).unwrap().records, 0, "a retry returns no more");
        assert_eq!((take(&mut window, 6), parked(&window)), (2..5, 1));
    }

    #[test]
    fn a_long_outage_returns_at_once_and_is_delivered_within_the_lock_limit() {
        let mut window = window(rules());
        for _ in 0..500 {
            let offsets = take(&mut window, i64::MAX);
            acknowledge(&mut window, offsets, &[RELEASE]);
        }
        assert_eq!(window.unpark(i64::MAX).unwrap().records, 50_000);
        assert_eq!(take(&mut window, i64::MAX), 0..100);
        assert_eq!(window.available(0..i64::MAX), None);
        acknowledge(&mut window, 0..10, &[ACCEPT]);
        assert_eq!(take(&mut window, i64::MAX), 100..110);
    }

    #[test]
    fn a_redrive_of_joined_runs_leaves_unfinished_records_as_they_are() {
        let mut window = window(rules());
        take(&mut window, 10);
        acknowledge(&mut window, 0..4, &[REJECT]);
        acknowledge(&mut window, 6..10, &[REJECT]);
        window.parked.add(4..6);
        assert_eq!(window.unpark(10).unwrap().records, 8);
        assert_eq!((window.held_by("a"), window.unfinished), (2, 10));
    }

    #[test]
    fn letters_without_a_topic_are_parked_but_nothing_is_before_the_upgrade_is_final() {
        for (may_park, count) in [(true, 2), (false, 0)] {
            let mut window = window(Rules { has_dead_letters: true, may_park, ..rules() });
            take(&mut window, 2);
            acknowledge(&mut window, 0..2, &[REJECT]);
            assert_eq!(parked(&window), 0);
            window.park_letters(0..2);
            assert_eq!((window.is_drained(2), parked(&window)), (true, count));
        }
    }
}
