//! Where offsets, terms and ids continue after history may have been lost: a restore, a recovery, a repair or a lost disk.
//!
//! Two restores of one backup know nothing of each other, and a lost log does not tell how long it was. Only the clock orders them.
//! So offsets and terms each have a *line* that rises with the time, faster than a partition uses them, and continue on it.
//!
//! Invariant: a result is above what is known. It is also above all that earlier successors have assigned since, if the clock is
//! right and they have averaged less than the line's slope.

use bytes::Bytes;
use jangbu_wire::gaps::LENGTH_MIN;

use crate::encoding::batch;
use crate::ids::{Offset, Term};

/// When the lines start: 2027-01-01T00:00:00Z.
const ORIGIN_MS: i64 = 1_798_761_600_000;
/// They end after 60 years, before terms exceed the 31 bits of a leader epoch. Offsets stay below 2^48.
const SPAN_MS: i64 = 60 * 365 * 86_400_000;
/// The start of the line of offsets. It is also what a log skips if it is ahead of the line.
const OFFSET_BASE: i64 = 1 << 38;
/// The slope. A steeper one makes every gap take more batches: this one adds 1,880 a year.
const OFFSETS_PER_MS: i64 = 128;
/// The start of the line of terms, above those that release 0.5.0 gave to restored clusters.
const TERM_BASE: i64 = 1 << 24;
const MS_PER_TERM: i64 = 1000;
/// The least that a term skips if it is ahead of the line.
const RECENT_TERMS: i64 = 16;

/// Terms that may have been used since a restore point, or by a lost majority.
pub const LOST_TERMS: u32 = 1_000_000;
/// Terms that a partition may have been led in without a report to the controller.
pub const UNREPORTED_TERMS: u32 = 1000;
/// A mirror's terms start this far above its source's leader epochs, and are raised once half of that is left.
pub const MIRROR_TERMS: u64 = 1 << 20;
/// Raft group ids that a recovery skips.
pub const LOST_GROUPS: u32 = 1_000_000;
/// Broker ids that a recovery skips.
pub const LOST_BROKERS: i32 = 1000;
/// Replica epochs that a recovery skips.
pub const LOST_REPLICAS: u32 = 1000;
/// Producer ids that a recovery or a restore skips.
pub const LOST_PRODUCERS: i64 = 1_000_000_000_000;
/// A restore skips a random number of further producer ids below this, so that two restores share none.
pub const RESTORED_PRODUCERS_SPREAD: u128 = 1 << 46;
/// A process skips a random number of producer ids below this. It cannot know whether its metadata is from a disk snapshot, and
/// two producers with one id would lose records as duplicates.
pub const STARTED_PRODUCERS_SPREAD: u32 = 1 << 26;

/// The offset at which a log continues at `now_ms`, if it is known to have reached `end`.
#[must_use]
pub fn offset_after(end: Offset, now_ms: i64) -> Offset {
    let line = OFFSET_BASE + elapsed_ms(now_ms) * OFFSETS_PER_MS;
    let least = end.0.saturating_add(LENGTH_MIN).max(OFFSET_BASE);
    Offset(if line >= least { line } else { ahead(end.0, line, OFFSET_BASE) })
}

/// The term in which a log continues at `now_ms`, if it is known to have reached `last`, and may have used `unknown` more.
#[must_use]
pub fn term_after(last: Term, unknown: u32, now_ms: i64) -> Term {
    let line = TERM_BASE + elapsed_ms(now_ms).div_euclid(MS_PER_TERM);
    let last = i64::try_from(last.0).unwrap_or(i64::MAX);
    let step = match last.saturating_sub(line) {
        _ if line < TERM_BASE => unknown.into(),
        ..0 => return Term(line.unsigned_abs()),
        // A term that is only just ahead is seconds old, so few are unknown, and the line soon passes the result too.
        lead => lead.saturating_add(RECENT_TERMS).min(unknown.into()),
    };
    Term(ahead(last, line, step).unsigned_abs())
}

/// How long after `now_ms` a successor of the same state still gets the term of one at `started_ms`; at most a second.
#[must_use]
pub fn same_term_ms(started_ms: i64, now_ms: i64) -> u64 {
    let next_ms = started_ms.saturating_add(MS_PER_TERM - started_ms.rem_euclid(MS_PER_TERM));
    next_ms.saturating_sub(now_ms).clamp(0, MS_PER_TERM).unsigned_abs()
}

/// The empty batches that take the offsets from `end` to `next`. One spans less than 2^31.
pub fn gap_batches(Offset(end): Offset, Offset(next): Offset) -> impl Iterator<Item = Bytes> {
    (end..next).step_by(i32::MAX as usize).map(move |start| {
        Bytes::copy_from_slice(&batch::gap(i32::try_from(next - start).unwrap_or(i32::MAX)))
    })
}

/// The size of the [`gap_batches`] for so many offsets.
#[must_use]
pub fn gap_bytes(offsets: u64) -> u64 {
    offsets.div_ceil(i32::MAX.unsigned_abs().into()) * batch::HEADER_BYTES as u64
}

fn elapsed_ms(now_ms: i64) -> i64 {
    now_ms.saturating_sub(ORIGIN_MS).clamp(-SPAN_MS, SPAN_MS)
}

/// For a value that has passed the line, or a clock that is before its origin: at least `step` further, and still rising with the
/// time, except once per `step`.
fn ahead(known: i64, line: i64, step: i64) -> i64 {
    let least = known.saturating_add(step);
    least.saturating_add(line.saturating_sub(least).rem_euclid(step.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::batch::Header;

    const NOW_MS: i64 = ORIGIN_MS + 500_000_000;

    #[test]
    fn a_later_successor_is_above_an_earlier_one_whichever_state_it_starts_from() {
        let first = offset_after(Offset(5_000_000_000), NOW_MS).0;
        let first_term = term_after(Term(3_000_000), LOST_TERMS, NOW_MS).0;
        // The first has written 100,000 records a second for a minute, and has had 50 elections.
        for (end, term) in [(0, 0), (5_000_000_000, 3_000_000), (first + 9, first_term + 1)] {
            assert!(offset_after(Offset(end), NOW_MS + 60_000).0 > first + 6_000_000);
            assert!(term_after(Term(term), LOST_TERMS, NOW_MS + 60_000).0 > first_term + 50);
        }
    }

    #[test]
    fn a_wrong_clock_never_leads_below_what_is_known() {
        let (end, last) = (offset_after(Offset(0), NOW_MS), term_after(Term(0), 1, NOW_MS));
        for now_ms in [i64::MIN, 0, ORIGIN_MS - 1, NOW_MS - 60_000, NOW_MS] {
            assert!(offset_after(Offset(7), now_ms).0 >= OFFSET_BASE);
            assert!(offset_after(end, now_ms).0 >= end.0 + OFFSET_BASE);
            assert!(term_after(last, LOST_TERMS, now_ms).0 >= last.0 + 16);
            let later = offset_after(end, now_ms.saturating_add(10));
            assert!(now_ms == i64::MIN || later != offset_after(end, now_ms));
        }
        assert!(offset_after(end, i64::MAX).0 < 1 << 48);
        assert!(i32::try_from(term_after(last, 1, i64::MAX).0 + 100 * MIRROR_TERMS).is_ok());
    }

    #[test]
    fn successors_within_a_second_do_not_leave_the_line_for_long() {
        let next = |last| term_after(last, LOST_TERMS, NOW_MS);
        let third = next(next(next(Term(0))));
        assert!(term_after(Term(0), LOST_TERMS, NOW_MS + 180_000) > third);
        let wait_ms = same_term_ms(NOW_MS + 400, NOW_MS + 500);
        assert_eq!((wait_ms, same_term_ms(NOW_MS, NOW_MS + 1000)), (500, 0));
    }

    #[test]
    fn gap_batches_take_exactly_the_skipped_offsets() {
        for offsets in [0, 1, i64::from(i32::MAX), i64::from(i32::MAX) + 1, OFFSET_BASE] {
            let batches: Vec<_> = gap_batches(Offset(5), Offset(5 + offsets)).collect();
            let span = |batch: &Bytes| Header::parse_stored(batch).unwrap().offset_count();
            assert_eq!(batches.iter().map(span).map(i64::from).sum::<i64>(), offsets);
            let bytes: u64 = batches.iter().map(|batch| batch.len() as u64).sum();
            assert_eq!(bytes, gap_bytes(offsets.unsigned_abs()));
        }
    }
}
