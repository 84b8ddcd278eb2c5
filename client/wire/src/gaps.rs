//! The long ranges of offsets at which a partition has no records, such as those that it skips after a restore.
//!
//! Invariant: the ranges are ascending, disjoint and not adjacent, and there are at most [`GAPS_MAX`].
//!
//! Not here: where a log continues (the engine's `rules/succession.rs`).

use std::ops::Range;

/// Shorter ranges without records, as compaction leaves them, count as records unless they are known to be lost.
pub const LENGTH_MIN: i64 = 1 << 16;
/// Beyond this many, the shortest gap is forgotten.
pub const GAPS_MAX: usize = 16;
/// The tagged field of a partition in a ListOffsets response in which jangbu lists its gaps, as [`Gaps::encode`] does.
pub const LIST_OFFSETS_TAG: i32 = 10_000;

/// The gaps of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Gaps(Vec<Range<i64>>);

impl Gaps {
    /// For a partition that has none.
    pub const NONE: Self = Self(Vec::new());

    /// Whether there is no gap.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The gaps, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<i64>> + '_ {
        self.0.iter().cloned()
    }

    /// Adds offsets without records. A short range counts only if it extends a gap.
    pub fn add(&mut self, new: Range<i64>) {
        self.insert(new, LENGTH_MIN);
    }

    fn insert(&mut self, mut new: Range<i64>, length_min: i64) {
        if new.start < 0 || new.is_empty() {
            return;
        }
        let first = self.0.partition_point(|gap| gap.end < new.start);
        let after = self.0.partition_point(|gap| gap.start <= new.end);
        for gap in self.0.drain(first..after) {
            new = new.start.min(gap.start)..new.end.max(gap.end);
        }
        if first < after || new.end - new.start >= length_min {
            self.0.insert(first, new);
        }
        if self.0.len() > GAPS_MAX {
            let length = |at: &usize| self.0[*at].end - self.0[*at].start;
            let shortest = (0..self.0.len()).min_by_key(length).unwrap_or(0);
            self.0.remove(shortest);
        }
    }

    /// Forgets the offsets from `end` on, which the log does not have.
    pub fn truncate(&mut self, end: i64) {
        self.0.retain(|gap| gap.end <= end || end.saturating_sub(gap.start) >= LENGTH_MIN);
        self.0.iter_mut().for_each(|gap| gap.end = gap.end.min(end));
    }

    /// The end of the newest gap, or 0.
    pub fn end(&self) -> i64 {
        self.0.last().map_or(0, |gap| gap.end)
    }

    /// The offsets of `range` that are in no gap: an upper bound of its records.
    pub fn count(&self, range: Range<i64>) -> i64 {
        let overlap = |gap: Range<i64>| {
            gap.end.min(range.end).saturating_sub(gap.start.max(range.start)).max(0)
        };
        range.end.saturating_sub(range.start).max(0) - self.iter().map(overlap).sum::<i64>()
    }

    /// [`Self::count`], which is never negative.
    pub fn records(&self, range: Range<i64>) -> u64 {
        self.count(range).unsigned_abs()
    }

    /// `offset`, or the end of the gap that it is in. A consumer reads the same records from both.
    pub fn skip(&self, offset: i64) -> i64 {
        self.iter().find(|gap| gap.contains(&offset)).map_or(offset, |gap| gap.end)
    }

    /// The offset that is `count` offsets outside gaps after `offset`, or before it if `count` is negative.
    pub fn shift(&self, offset: i64, count: i64) -> i64 {
        let mut moved = offset.saturating_add(count);
        if count > 0 {
            for gap in self.iter().filter(|gap| gap.end > offset) {
                if gap.start <= moved {
                    moved = moved.saturating_add(gap.end - gap.start.max(offset));
                }
            }
        } else if count < 0 {
            for gap in self.iter().rev().filter(|gap| gap.start < offset) {
                if moved < gap.end {
                    moved = moved.saturating_sub(gap.end.min(offset) - gap.start);
                }
            }
        }
        moved
    }

    /// The start and the end of each gap.
    pub fn bounds(&self) -> Vec<i64> {
        self.iter().flat_map(|gap| [gap.start, gap.end]).collect()
    }

    /// The inverse of [`Self::bounds`]. Invalid ranges are ignored.
    pub fn from_bounds(bounds: &[i64]) -> Self {
        bounds.as_chunks().0.iter().map(|&[start, end]| start..end).collect()
    }

    /// [`Self::bounds`] as big-endian integers.
    pub fn encode(&self) -> Vec<u8> {
        self.bounds().into_iter().flat_map(i64::to_be_bytes).collect()
    }

    /// The inverse of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Self {
        let bounds = bytes.as_chunks().0.iter().take(2 * GAPS_MAX).copied();
        Self::from_bounds(&bounds.map(i64::from_be_bytes).collect::<Vec<_>>())
    }
}

/// Takes ranges that are known to be gaps, however short.
impl Extend<Range<i64>> for Gaps {
    fn extend<I: IntoIterator<Item = Range<i64>>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|range| self.insert(range, 1));
    }
}

impl FromIterator<Range<i64>> for Gaps {
    fn from_iter<I: IntoIterator<Item = Range<i64>>>(ranges: I) -> Self {
        let mut gaps = Self::NONE;
        gaps.extend(ranges);
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const M: i64 = 1_000_000;

    /// Records at 0..100, M..M+10 and from 3M on.
    fn two() -> Gaps {
        Gaps::from_iter([M + 10..3 * M, 100..M])
    }

    #[test]
    fn pieces_join_and_short_ranges_are_no_gaps() {
        let pieces = [5..9, 100..M / 2, M / 2..M - 1, M - 1..M, M + 10..3 * M, 200..300];
        let mut gaps = Gaps::NONE;
        pieces.into_iter().for_each(|piece| gaps.add(piece));
        assert_eq!(gaps, two());
        gaps.extend(std::iter::once(5..9));
        gaps.truncate(50);
        assert_eq!(Gaps::decode(&gaps.encode()).count(0..50), 46, "unless they are known");
        assert_eq!(Gaps::decode(&two().encode()), two());
        assert!(Gaps::from_bounds(&[-5, M, M, 0, i64::MIN, i64::MAX, 7]).is_empty());
    }

    #[test]
    fn offsets_in_a_gap_do_not_count() {
        let count = |range| two().count(range);
        assert_eq!([0..3 * M + 5, 100..M, 150..M + 3, 40..200].map(count), [115, 0, 3, 60]);
        let skip = |offset| two().skip(offset);
        assert_eq!([99, 100, M - 1, M, M + 10].map(skip), [99, M, M, M, 3 * M]);
    }

    #[test]
    fn a_shift_passes_as_many_offsets_as_it_counts() {
        for offset in [0, 99, 100, 500, M, M + 4, M + 10, 2 * M, 3 * M, 3 * M + 7] {
            for count in [1, 5, 10, 11, 60] {
                assert_eq!(two().count(offset..two().shift(offset, count)), count);
                assert_eq!(two().count(two().shift(offset, -count)..offset), count);
            }
        }
    }

    #[test]
    fn the_shortest_gap_is_forgotten_first_and_a_truncation_cuts_the_rest() {
        let length = |n| if n == 3 { LENGTH_MIN } else { M / 2 };
        let mut gaps: Gaps = (0..17).map(|n| n * M..n * M + length(n)).collect();
        assert_eq!((gaps.iter().count(), gaps.skip(3 * M)), (GAPS_MAX, 3 * M));
        gaps.truncate(M + M / 4);
        assert_eq!(gaps.bounds(), [0, M / 2, M, M + M / 4]);
    }
}
