//! What a log cannot read (the `h` row), and where it ends if its last entries are among that (the `l` row).
//!
//! Invariant: ranges are sorted and do not touch. They may cover readable data, because their number is bounded.

use std::ops::Range;

use super::rows::{decode_opaque, join, opaque, words};
use crate::ids::{Index, Offset};

/// Ranges of each kind in one log. Beyond this, the two closest are merged.
const RANGES_MAX: usize = 1024;

/// Consecutive entries that a replica holds and cannot read.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fault {
    /// Their Raft indexes.
    pub entries: Range<Index>,
    /// The offsets that they take; empty if none of them is a batch.
    pub offsets: Range<Offset>,
}

/// Everything that a log is known to be unable to read, in ascending order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Faults {
    /// Raft entries.
    pub entries: Vec<Fault>,
    /// Offsets of compacted batches.
    pub compacted: Vec<Range<Offset>>,
}

/// The index and offset after a log's last entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EndRow {
    pub(crate) next: Index,
    pub(crate) offset: Offset,
}

impl EndRow {
    pub(crate) fn encode(self) -> Vec<u8> {
        join(self.words())
    }

    pub(crate) fn words(self) -> [u64; 2] {
        [self.next.0, self.offset.0.cast_unsigned()]
    }

    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let [next, offset] = words(value)?;
        Some(Self { next: Index(next), offset: Offset(offset.cast_signed()) })
    }
}

impl Fault {
    /// The fault of `entries`, which take exactly `offsets`.
    #[must_use]
    pub fn new(entries: Range<Index>, offsets: Range<Offset>) -> Self {
        Self { entries, offsets }
    }

    /// From the start of this one to the end of `last`.
    pub(crate) fn through(&self, last: &Self) -> Self {
        Self::between(self.ends().0, last.ends().1)
    }

    /// The entries that are also in `other`, a fault of the same log on any replica.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        let both =
            Self::between(self.ends().0.max(other.ends().0), self.ends().1.min(other.ends().1));
        (!both.entries.is_empty()).then_some(both)
    }
}

/// A range with two ends, so that both kinds of fault share their set operations.
trait Span: Sized {
    type End: Copy;

    fn ends(&self) -> (Self::End, Self::End);
    fn between(start: Self::End, end: Self::End) -> Self;
    /// What ends are ordered by.
    fn rank(end: Self::End) -> i128;

    fn ranks(&self) -> Range<i128> {
        Self::rank(self.ends().0)..Self::rank(self.ends().1)
    }
}

impl Span for Fault {
    type End = (Index, Offset);

    fn ends(&self) -> (Self::End, Self::End) {
        ((self.entries.start, self.offsets.start), (self.entries.end, self.offsets.end))
    }

    fn between(start: Self::End, end: Self::End) -> Self {
        Self::new(start.0..end.0, start.1..end.1)
    }

    fn rank((index, _): Self::End) -> i128 {
        index.0.into()
    }
}

impl Span for Range<Offset> {
    type End = Offset;

    fn ends(&self) -> (Offset, Offset) {
        (self.start, self.end)
    }

    fn between(start: Offset, end: Offset) -> Self {
        start..end
    }

    fn rank(offset: Offset) -> i128 {
        offset.0.into()
    }
}

/// Merges spans that touch, and then the closest ones until few enough are left.
fn merge<S: Span>(spans: &mut Vec<S>) {
    loop {
        let distance = |at: usize| (spans[at].ranks().start - spans[at - 1].ranks().end, at);
        let Some((distance, at)) = (1..spans.len()).map(distance).min() else { return };
        if distance > 0 && spans.len() <= RANGES_MAX {
            return;
        }
        let second = spans.remove(at);
        if second.ranks().end > spans[at - 1].ranks().end {
            spans[at - 1] = S::between(spans[at - 1].ends().0, second.ends().1);
        }
    }
}

fn covers<S: Span>(spans: &[S], part: &S) -> bool {
    let at = spans.partition_point(|span| span.ranks().end < part.ranks().end);
    spans.get(at).is_some_and(|span| span.ranks().start <= part.ranks().start)
}

fn add<S: Span>(spans: &mut Vec<S>, new: S) -> bool {
    if new.ranks().is_empty() || covers(spans, &new) {
        return false;
    }
    spans.insert(spans.partition_point(|span| span.ranks().start <= new.ranks().start), new);
    merge(spans);
    true
}

fn remove<S: Span>(spans: &mut Vec<S>, gone: &S) -> bool {
    let first = spans.partition_point(|span| span.ranks().end <= gone.ranks().start);
    let end = spans.partition_point(|span| span.ranks().start < gone.ranks().end);
    if first >= end || gone.ranks().is_empty() {
        return false;
    }
    let before = S::between(spans[first].ends().0, gone.ends().0);
    let after = S::between(gone.ends().1, spans[end - 1].ends().1);
    spans.splice(first..end, [before, after].into_iter().filter(|span| !span.ranks().is_empty()));
    merge(spans);
    true
}

impl Faults {
    /// Whether there is no fault of either kind.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.compacted.is_empty()
    }

    /// The first fault that ends after `index`.
    pub(crate) fn next(&self, index: Index) -> Option<&Fault> {
        self.entries.get(self.entries.partition_point(|fault| fault.entries.end <= index))
    }

    /// The fault that holds `index`.
    pub(crate) fn at(&self, index: Index) -> Option<&Fault> {
        self.next(index).filter(|fault| fault.entries.start <= index)
    }

    pub(crate) fn overlaps(&self, entries: &Range<Index>) -> bool {
        self.next(entries.start).is_some_and(|fault| fault.entries.start < entries.end)
    }

    pub(crate) fn covers(&self, fault: &Fault) -> bool {
        covers(&self.entries, fault)
    }

    /// Returns whether anything changed, as the other modifiers do.
    pub(crate) fn add(&mut self, fault: Fault) -> bool {
        add(&mut self.entries, fault)
    }

    pub(crate) fn remove(&mut self, fault: &Fault) -> bool {
        remove(&mut self.entries, fault)
    }

    pub(crate) fn add_compacted(&mut self, offsets: Range<Offset>) -> bool {
        add(&mut self.compacted, offsets)
    }

    pub(crate) fn remove_compacted(&mut self, offsets: &Range<Offset>) -> bool {
        remove(&mut self.compacted, offsets)
    }

    /// Removes what is outside the entries that a log holds, and compacted offsets below its start.
    pub(crate) fn clip(&mut self, held: &Fault, log_start: Offset) -> bool {
        let (start, end) = held.ends();
        self.remove(&Fault::between((Index(0), Offset(0)), start))
            | self.remove(&Fault::between(end, (Index(u64::MAX), Offset(i64::MAX))))
            | self.remove_compacted(&(Offset(i64::MIN)..log_start))
    }

    /// Four words per range. Compacted offsets have an empty range of indexes.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let compacted = self.compacted.iter().map(|at| Fault::new(Index(0)..Index(0), at.clone()));
        let words = self.entries.iter().cloned().chain(compacted).flat_map(|fault| {
            let ((start, first), (end, next)) = fault.ends();
            [start.0, end.0, first.0.cast_unsigned(), next.0.cast_unsigned()]
        });
        opaque(&words.flat_map(u64::to_be_bytes).collect::<Vec<_>>())
    }

    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let (words, []) = decode_opaque(value)?.as_chunks::<8>() else { return None };
        let (ranges, []) = words.as_chunks::<4>() else { return None };
        let mut faults = Self::default();
        for range in ranges {
            let [start, end, first, next] = range.map(u64::from_be_bytes);
            let offsets = Offset(first.cast_signed())..Offset(next.cast_signed());
            match start < end {
                true => faults.add(Fault::new(Index(start)..Index(end), offsets)),
                false => faults.add_compacted(offsets),
            };
        }
        Some(faults)
    }
}
