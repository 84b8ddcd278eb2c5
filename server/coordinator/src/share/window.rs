//! The delivery state of one group on one partition: which records are unfinished, and who holds them (KIP-932).
//!
//! ```text
//! new -> Acquired -- accept ----------------------------> finished
//!          |  ^  `-- reject, delivery limit -> Archiving ----^
//!          v  |
//!  Delayed -> Available            (release, lock expiry)
//! ```
//!
//! Without a dead-letter topic, a record is parked instead of archiving: it is finished, but its offset is kept for a redrive.
//!
//! Invariant: spans ascend, are disjoint and end at or below `next`. An offset below `next` that is in none is finished.
//! Pure: times are arguments, in Unix milliseconds.

mod acknowledge;
mod redrive;
mod stored;
#[cfg(test)]
mod tests;

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use jangbu_base::protocol::proto::share::Cause;
use jangbu_base::protocol::proto::share::Requeued;
use jangbu_wire::gaps::Gaps;
use jangbu_wire::messages::RequeuedRecord;
use kafka_protocol::ResponseError;

use super::stats::Stats;
use crate::groups::share::Parked;
pub use acknowledge::Acknowledgement;
pub use redrive::Unparked;

/// Requeuing stops at this many unfinished records, well below the most ranges that a state can store.
const UNFINISHED_MAX: u64 = 10_000;
/// A redrive commits after at most 1,000 records.
const REQUEUED_MAX: usize = 2000;

/// The group configs that a window follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rules {
    pub(super) lock_ms: u64,
    pub(super) delivery_limit: u16,
    pub(super) locks_max: u32,
    pub(super) may_renew: bool,
    pub(super) backoff_ms: u64,
    pub(super) backoff_max_ms: u64,
    pub(super) has_dead_letters: bool,
    /// False while the cluster can be rolled back to a release that cannot read parked records.
    pub(super) may_park: bool,
}

impl Rules {
    /// When a record that fails its delivery number `count` at `now` is available again.
    fn backoff_end(&self, count: u16, now: i64) -> i64 {
        let factor = 2_u64.saturating_pow(count.saturating_sub(1).into());
        let longest = self.backoff_max_ms.max(self.backoff_ms);
        now.saturating_add_unsigned(self.backoff_ms.saturating_mul(factor).min(longest))
    }

    fn archived(&self, cause: Cause) -> Status {
        if self.has_dead_letters { Status::Archiving(cause) } else { self.parked() }
    }

    fn parked(&self) -> Status {
        if self.may_park { Status::Parked } else { Status::Finished }
    }

    /// What becomes of acquired records that are released or whose lock expires.
    fn failed(&self, span: &Span, now: i64, stats: &mut Stats) -> Status {
        if span.count >= self.delivery_limit {
            stats.exhausted += length(&span.offsets);
            self.archived(Cause::DeliveryLimit)
        } else {
            Status::available_at(self.backoff_end(span.count, now), now)
        }
    }
}

/// One acquisition by one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) claim: u64,
    pub(super) member: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Status {
    Available,
    Delayed {
        until: i64,
    },
    Acquired {
        holder: Holder,
        until: i64,
    },
    Archiving(Cause),
    /// Only within [`Window::edit`], which removes the span.
    Finished,
    /// As `Finished`, and the offsets are kept.
    Parked,
}

impl Status {
    fn available_at(until: i64, now: i64) -> Self {
        if until > now { Self::Delayed { until } } else { Self::Available }
    }

    fn is_held_by(&self, member: &str) -> bool {
        matches!(self, Self::Acquired { holder, .. } if *holder.member == *member)
    }

    fn is_archiving(&self) -> bool {
        matches!(self, Self::Archiving(_))
    }

    fn is_waiting(&self) -> bool {
        matches!(self, Self::Available | Self::Delayed { .. })
    }
}

/// Consecutive records in the same state.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Span {
    offsets: Range<i64>,
    /// Deliveries so far, including a current one.
    count: u16,
    status: Status,
    /// How often a redrive has requeued them.
    redrives: u16,
}

impl Span {
    fn undelivered(offsets: Range<i64>, redrives: u16) -> Self {
        Self { offsets, count: 0, status: Status::Available, redrives }
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        self.offsets.end == next.offsets.start
            && self.count == next.count
            && self.status == next.status
            && self.redrives == next.redrives
    }
}

pub(super) fn length(offsets: &Range<i64>) -> u64 {
    offsets.end.abs_diff(offsets.start)
}

#[derive(Debug)]
pub(super) struct Window {
    rules: Rules,
    spans: Vec<Span>,
    /// The first offset that was never acquired or skipped.
    next: i64,
    /// The number of offsets in `spans`.
    unfinished: u64,
    /// Offsets that were deleted or lost before they were finished.
    overtaken: u64,
    /// What a redrive has requeued but not committed yet, oldest first.
    requeued: Vec<Requeued>,
    /// Below `next`.
    parked: Parked,
    /// Rises with each change that must be stored.
    version: u64,
    /// Events that the owner has not collected yet.
    pub(super) stats: Stats,
}

impl Window {
    pub(super) fn rules(&self) -> &Rules {
        &self.rules
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Applies new configs. Locks keep their deadlines, and backoffs can only get shorter.
    pub(super) fn configure(&mut self, rules: Rules, now: i64) {
        self.rules = rules;
        for span in &mut self.spans {
            if let Status::Delayed { until } = span.status {
                span.status =
                    Status::available_at(until.min(rules.backoff_end(span.count, now)), now);
            }
        }
    }

    /// The first run of offsets in `within` that may be acquired, and how often they have been delivered.
    pub(super) fn available(&self, within: Range<i64>) -> Option<(Range<i64>, u16)> {
        let capacity = u64::from(self.rules.locks_max).saturating_sub(self.unfinished);
        let mut spans = self.spans[self.position(within.start)..].iter();
        let capacity_to_start = LazyCell::new(|| self.capacity_to_start());
        let is_free = |span: &&Span| {
            span.status == Status::Available && (span.count > 0 || *capacity_to_start > 0)
        };
        let (offsets, count) = match spans.find(is_free) {
            Some(Span { offsets, count: 0, .. }) => {
                let start = offsets.start.max(within.start);
                (start..offsets.end.min(start.saturating_add_unsigned(*capacity_to_start)), 0)
            }
            Some(span) => (span.offsets.clone(), span.count),
            None => (self.next..self.next.saturating_add_unsigned(capacity), 0),
        };
        let offsets = offsets.start.max(within.start)..offsets.end.min(within.end);
        (!offsets.is_empty()).then_some((offsets, count))
    }

    /// How many undelivered records in `spans` may be acquired. After a redrive they can far exceed the lock limit.
    fn capacity_to_start(&self) -> u64 {
        let locks_max = u64::from(self.rules.locks_max);
        if self.unfinished <= locks_max {
            return locks_max;
        }
        let started = self.spans.iter().filter(|span| span.count > 0);
        locks_max.saturating_sub(started.map(|span| length(&span.offsets)).sum())
    }

    /// Locks the beginning of a run that [`Window::available`] has returned.
    pub(super) fn acquire(&mut self, offsets: Range<i64>, holder: &Holder, now: i64) {
        if offsets.start == self.next {
            self.next = offsets.end;
            self.unfinished += length(&offsets);
            assert!(
                self.unfinished <= u64::from(self.rules.locks_max),
                "new records are acquired only within the limit of record locks"
            );
            self.spans.push(Span::undelivered(offsets.clone(), 0));
        }
        self.edit(offsets, |span, rules, _| {
            assert_eq!(span.status, Status::Available, "only available records are acquired");
            let until = now.saturating_add_unsigned(rules.lock_ms);
            span.count = span.count.saturating_add(1);
            span.status = Status::Acquired { holder: holder.clone(), until };
        });
    }

    /// Takes back an acquisition that its member never saw. It does not count as a delivery.
    pub(super) fn undo(&mut self, claim: u64) {
        self.edit(0..self.next, |span, _, _| {
            if matches!(&span.status, Status::Acquired { holder, .. } if holder.claim == claim) {
                span.count -= 1;
                span.status = Status::Available;
            }
        });
    }

    /// Finishes offsets that have nothing to deliver. Acquired records stay, since they may yet become dead letters.
    pub(super) fn skip(&mut self, offsets: Range<i64>) {
        if offsets.contains(&self.next) {
            self.next = offsets.end;
            self.version += 1;
        }
        self.finish(offsets, Status::is_waiting, &Status::Finished);
    }

    /// Skips the offsets below `log_start`, and returns how many of them were still to be delivered.
    pub(super) fn overtake(&mut self, log_start: i64, gaps: &Gaps) -> u64 {
        let (next, unfinished) = (self.next, self.unfinished);
        self.skip(0..log_start);
        self.version += u64::from(self.parked.keep(log_start..i64::MAX));
        let count = gaps.records(next..self.next) + (unfinished - self.unfinished);
        self.overtaken = self.overtaken.saturating_add(count);
        count
    }

    /// Makes finished records undelivered, all or none. Returns the version that must be stored.
    pub(super) fn requeue(&mut self, records: &[RequeuedRecord]) -> Result<u64, ResponseError> {
        let is_archiving = |span: &Span| span.status.is_archiving();
        if records.iter().filter_map(|record| self.span_of(record.offset)).any(is_archiving) {
            return Err(ResponseError::OffsetNotAvailable);
        }
        if self.unfinished + records.len() as u64 > UNFINISHED_MAX {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        for &RequeuedRecord { offset, redrives } in records {
            if (0..self.next).contains(&offset) && self.span_of(offset).is_none() {
                self.spans
                    .insert(self.position(offset), Span::undelivered(offset..offset + 1, redrives));
                self.unfinished += 1;
            }
            // Also those that a reset has brought back: their next letter is not a duplicate of the last.
            self.edit(offset..offset.saturating_add(1), |span, _, _| {
                span.redrives = span.redrives.max(redrives);
            });
        }
        self.version += 1;
        Ok(self.version)
    }

    /// As [`Self::requeue`], without the records that an interrupted redrive has requeued already.
    pub(super) fn requeue_once(
        &mut self,
        records: &[RequeuedRecord],
    ) -> Result<u64, ResponseError> {
        let known: BTreeSet<_> = self.requeued.iter().map(|it| (it.offset, it.redrives)).collect();
        let new: Vec<_> = records
            .iter()
            .filter(|it| !known.contains(&(it.offset, it.redrives.into())))
            .cloned()
            .collect();
        let version = self.requeue(&new)?;
        self.requeued.extend(
            new.iter().map(|it| Requeued { offset: it.offset, redrives: it.redrives.into() }),
        );
        self.requeued.drain(..self.requeued.len().saturating_sub(REQUEUED_MAX));
        Ok(version)
    }

    /// Their offsets are complemented. Returns the version that must be stored.
    pub(super) fn forget_requeued(&mut self, records: &[RequeuedRecord]) -> u64 {
        let done: BTreeSet<_> =
            records.iter().map(|it| (!it.offset, u32::from(it.redrives))).collect();
        self.requeued.retain(|it| !done.contains(&(it.offset, it.redrives)));
        self.version += 1;
        self.version
    }

    fn span_of(&self, offset: i64) -> Option<&Span> {
        self.spans.get(self.position(offset)).filter(|span| span.offsets.contains(&offset))
    }

    pub(super) fn held_by(&self, member: &str) -> u64 {
        let held = self.spans.iter().filter(|span| span.status.is_held_by(member));
        held.map(|span| length(&span.offsets)).sum()
    }

    /// Whether a record is still locked under this claim.
    pub(super) fn has_claim(&self, claim: u64) -> bool {
        let is_it = |status: &Status| matches!(status, Status::Acquired { holder, .. } if holder.claim == claim);
        self.spans.iter().any(|span| is_it(&span.status))
    }

    /// Finishes records whose dead letters are written.
    pub(super) fn archive(&mut self, offsets: Range<i64>) {
        let count = self.finish(offsets, Status::is_archiving, &Status::Finished);
        self.stats.dead_lettered += count;
    }

    /// Parks records whose dead letters have no topic any more.
    pub(super) fn park_letters(&mut self, offsets: Range<i64>) {
        let parked = self.rules.parked();
        self.finish(offsets, Status::is_archiving, &parked);
    }

    pub(super) fn release_member(&mut self, member: &str, now: i64) {
        let before = self.stats.released;
        self.edit(0..self.next, |span, rules, stats| {
            if span.status.is_held_by(member) {
                stats.released += length(&span.offsets);
                span.status = rules.failed(span, now, stats);
            }
        });
        self.version += u64::from(self.stats.released > before);
    }

    /// Ends the locks and backoffs that are due.
    pub(super) fn expire(&mut self, now: i64) {
        if self.deadline().is_none_or(|deadline| deadline > now) {
            return;
        }
        let before = self.stats.expired;
        self.edit(0..self.next, |span, rules, stats| match span.status {
            Status::Delayed { until } if until <= now => span.status = Status::Available,
            Status::Acquired { until, .. } if until <= now => {
                stats.expired += length(&span.offsets);
                span.status = rules.failed(span, now, stats);
            }
            _ => {}
        });
        self.version += u64::from(self.stats.expired > before);
    }

    /// When the next lock or backoff ends.
    pub(super) fn deadline(&self) -> Option<i64> {
        let deadline = |span: &Span| match span.status {
            Status::Delayed { until } | Status::Acquired { until, .. } => Some(until),
            _ => None,
        };
        self.spans.iter().filter_map(deadline).min()
    }

    /// How many records are acquired, and how many wait to become dead letters.
    pub(super) fn in_progress(&self) -> (u64, u64) {
        self.spans.iter().fold((0, 0), |(acquired, archiving), span| match span.status {
            Status::Acquired { .. } => (acquired + length(&span.offsets), archiving),
            Status::Archiving(_) => (acquired, archiving + length(&span.offsets)),
            _ => (acquired, archiving),
        })
    }

    /// Whether every record below `end` is finished.
    pub(super) fn is_drained(&self, end: i64) -> bool {
        self.spans.is_empty() && self.next >= end
    }

    /// Frees unused memory, and returns the bytes that remain.
    pub(super) fn shrink(&mut self) -> usize {
        self.spans.shrink_to(2 * self.spans.len());
        self.spans.capacity() * size_of::<Span>() + self.parked.bytes()
    }

    fn finish(
        &mut self,
        offsets: Range<i64>,
        applies: impl Fn(&Status) -> bool,
        end: &Status,
    ) -> u64 {
        let before = self.unfinished;
        self.edit(offsets, |span, _, _| {
            if applies(&span.status) {
                span.status = end.clone();
            }
        });
        self.version += u64::from(self.unfinished < before);
        before - self.unfinished
    }

    /// The index of the first span that ends after `offset`.
    fn position(&self, offset: i64) -> usize {
        self.spans.partition_point(|span| span.offsets.end <= offset)
    }

    /// Splits the span that straddles `offset`, and returns the index of the first span from `offset` on.
    fn split(&mut self, offset: i64) -> usize {
        let at = self.position(offset);
        let Some(span) = self.spans.get_mut(at).filter(|span| span.offsets.start < offset) else {
            return at;
        };
        let rest = Span { offsets: offset..span.offsets.end, ..span.clone() };
        span.offsets.end = offset;
        self.spans.insert(at + 1, rest);
        at + 1
    }

    /// Changes the unfinished records among `offsets`, then removes finished spans and merges equal neighbours.
    fn edit(&mut self, offsets: Range<i64>, mut change: impl FnMut(&mut Span, &Rules, &mut Stats)) {
        if offsets.is_empty() {
            return;
        }
        let (start, end) = (self.split(offsets.start), self.split(offsets.end));
        for span in &mut self.spans[start..end] {
            change(span, &self.rules, &mut self.stats);
        }
        let (mut kept, end) = (start, self.spans.len().min(end + 1));
        for at in start..end {
            if self.spans[at].status == Status::Parked {
                self.parked.add(self.spans[at].offsets.clone());
            }
            if matches!(self.spans[at].status, Status::Finished | Status::Parked) {
                self.unfinished -= length(&self.spans[at].offsets);
            } else if kept > 0 && self.spans[kept - 1].is_continued_by(&self.spans[at]) {
                self.spans[kept - 1].offsets.end = self.spans[at].offsets.end;
            } else {
                self.spans.swap(kept, at);
                kept += 1;
            }
        }
        self.spans.drain(kept..end);
        self.check_spans(start.saturating_sub(1)..self.spans.len().min(kept + 1));
    }

    /// Asserts the invariant after an edit. `edited` has the indexes of the changed spans and their neighbours.
    fn check_spans(&self, edited: Range<usize>) {
        assert!(
            self.spans.last().is_none_or(|last| last.offsets.end <= self.next),
            "spans end at or below the next offset"
        );
        let edited = &self.spans[edited];
        debug_assert!(edited.iter().all(|span| !span.offsets.is_empty()), "no span is empty");
        debug_assert!(
            edited.is_sorted_by(|one, next| one.offsets.end <= next.offsets.start),
            "spans ascend and are disjoint"
        );
        debug_assert_eq!(
            self.spans.is_empty(),
            self.unfinished == 0,
            "the unfinished records are those in spans"
        );
    }
}
