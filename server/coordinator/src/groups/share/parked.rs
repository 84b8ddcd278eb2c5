//! The offsets of one partition that a share group has failed without a dead-letter topic, and their stored form.
//!
//! Invariants:
//! - Runs ascend, and neither overlap nor touch.
//! - An offset leaves only through [`Parked::keep`]. Beyond [`RUNS_MAX`] the nearest runs are joined, so that a redrive also
//!   repeats the finished records between them.
//!
//! A stored run is three varints: its distance from the previous one, its length doubled, and, if 1 was added to that, `finished`.

use std::ops::Range;

use jangbu_wire::varint::{put_varint, unsigned_varint};

/// Every write of a delivery state includes all runs, typically at two or three bytes each.
const RUNS_MAX: usize = 10_000;
/// More than [`RUNS_MAX`] runs take, however far apart they are.
pub(super) const BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    offsets: Range<i64>,
    /// How many of them are not parked. Less than their number, and an estimate once the run has been cut.
    finished: u64,
}

impl Run {
    fn length(&self) -> u64 {
        self.offsets.end.abs_diff(self.offsets.start)
    }

    fn count(&self) -> u64 {
        self.length() - self.finished
    }

    fn join(&self, other: &Self) -> Self {
        let start = self.offsets.start.min(other.offsets.start);
        let end = self.offsets.end.max(other.offsets.end);
        let finished = end.abs_diff(start).saturating_sub(self.count() + other.count());
        Self { offsets: start..end, finished }
    }

    fn cut(&self, within: &Range<i64>) -> Option<Self> {
        let offsets = self.offsets.start.max(within.start)..self.offsets.end.min(within.end);
        if offsets.is_empty() {
            return None;
        }
        let length = offsets.end.abs_diff(offsets.start);
        let share = (u128::from(self.finished) * u128::from(length)).div_ceil(self.length().into());
        Some(Self { offsets, finished: u64::try_from(share).unwrap_or(u64::MAX).min(length - 1) })
    }
}

/// A set of offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Parked(Vec<Run>);

impl Parked {
    /// Reads `State::parked`, up to the first run that is malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        Self(runs(bytes).collect())
    }

    /// The first offset in `State::parked`.
    pub(crate) fn first_in(bytes: &[u8]) -> Option<i64> {
        runs(bytes).next().map(|run| run.offsets.start)
    }

    /// The number of records in `State::parked` from `log_start` on.
    pub(crate) fn count_in(bytes: &[u8], log_start: i64) -> u64 {
        runs(bytes).filter_map(|run| run.cut(&(log_start..i64::MAX))).map(|run| run.count()).sum()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let (mut bytes, mut end) = (Vec::with_capacity(3 * self.0.len()), 0);
        for run in &self.0 {
            put_varint(&mut bytes, run.offsets.start.abs_diff(end));
            put_varint(&mut bytes, 2 * run.length() + u64::from(run.finished > 0));
            if run.finished > 0 {
                put_varint(&mut bytes, run.finished);
            }
            end = run.offsets.end;
        }
        bytes
    }

    /// Adds offsets, which must be at least one and not negative.
    pub(crate) fn add(&mut self, offsets: Range<i64>) {
        let from = self.0.partition_point(|run| run.offsets.end < offsets.start);
        let to = self.0.partition_point(|run| run.offsets.start <= offsets.end);
        let new = Run { offsets, finished: 0 };
        let joined = self.0.drain(from..to).fold(new, |joined, run| joined.join(&run));
        self.0.insert(from, joined);
        let distance = |at: &usize| self.0[*at].offsets.start - self.0[*at - 1].offsets.end;
        if self.0.len() > RUNS_MAX
            && let Some(at) = (1..self.0.len()).min_by_key(distance)
        {
            let next = self.0.remove(at);
            self.0[at - 1] = self.0[at - 1].join(&next);
        }
    }

    /// Removes the offsets outside `within`, and returns whether there were any.
    pub(crate) fn keep(&mut self, within: Range<i64>) -> bool {
        let is_cut = self.0.first().zip(self.0.last()).is_some_and(|(first, last)| {
            first.offsets.start < within.start || last.offsets.end > within.end
        });
        if is_cut {
            self.0 = self.0.iter().filter_map(|run| run.cut(&within)).collect();
        }
        is_cut
    }

    /// The offset after the first `count` that the runs cover, or after all of them.
    pub(crate) fn end_of(&self, mut count: u64) -> i64 {
        for run in &self.0 {
            if count <= run.length() {
                return run.offsets.start.saturating_add_unsigned(count);
            }
            count -= run.length();
        }
        self.0.last().map_or(0, |run| run.offsets.end)
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = Range<i64>> {
        self.0.iter().map(|run| run.offsets.clone())
    }

    /// How many offsets in [`Self::ranges`] are there only because runs were joined.
    pub(crate) fn finished(&self) -> u64 {
        self.0.iter().map(|run| run.finished).sum()
    }

    /// The memory that it holds.
    pub(crate) fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<Run>()
    }
}

fn runs(mut bytes: &[u8]) -> impl Iterator<Item = Run> {
    let mut end = 0_i64;
    let next = move || {
        let start = end.checked_add_unsigned(take_varint(&mut bytes)?)?;
        let code = take_varint(&mut bytes)?;
        let finished = if code % 2 == 1 { take_varint(&mut bytes)? } else { 0 };
        end = start.checked_add_unsigned(code / 2)?;
        (finished < code / 2).then_some(Run { offsets: start..end, finished })
    };
    std::iter::from_fn(next).take(RUNS_MAX)
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let (value, rest) = unsigned_varint(bytes, 10)?;
    *bytes = rest;
    Some(value)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::{any, proptest};

    use super::*;

    #[test]
    fn at_the_bound_the_nearest_runs_are_joined_and_no_record_is_lost() {
        let far = (0..10_000_i64).map(|at| at << 49);
        let offsets: Vec<_> = far.chain([3, (7 << 49) + 2]).collect();
        let mut parked = Parked::default();
        for &offset in &offsets {
            parked.add(offset..offset + 1);
        }
        let bytes = parked.encode();
        assert!(bytes.len() <= BYTES_MAX);
        assert_eq!(Parked::decode(&bytes), parked);
        assert_eq!((parked.0.len(), parked.finished()), (RUNS_MAX, 3));
        assert_eq!(Parked::count_in(&bytes, 0), 10_002);
        let covered: BTreeSet<_> = parked.ranges().flatten().collect();
        assert!(offsets.iter().all(|offset| covered.contains(offset)));
    }

    proptest! {
        #[test]
        fn runs_behave_like_a_set(added in vec((0..60_i64, 1..5_i64), 0..20), start in 0..60_i64) {
            let (mut parked, mut model) = (Parked::default(), BTreeSet::new());
            for (first, count) in added {
                parked.add(first..first + count);
                model.extend(first..first + count);
            }
            model.retain(|offset| *offset >= start);
            assert_eq!(Parked::count_in(&parked.encode(), start), model.len() as u64);
            parked.keep(start..i64::MAX);
            assert_eq!(Parked::decode(&parked.encode()), parked);
            assert_eq!(parked.ranges().flatten().collect::<BTreeSet<_>>(), model);
        }

        #[test]
        fn any_bytes_decode(bytes in vec(any::<u8>(), 0..60)) {
            let parked = Parked::decode(&bytes);
            assert_eq!(Parked::decode(&parked.encode()), parked);
        }
    }
}
