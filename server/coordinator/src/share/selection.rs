//! Chooses the records of one fetch from one partition, lowest offsets first, and locks them.
//!
//! Records that have used half of their deliveries come in ever smaller numbers, and alone on their last one, so that a record
//! that crashes its consumer does not take its neighbours to the limit.

#[cfg(test)]
mod tests;

use std::ops::Range;

use jangbu_engine::Entry;

use super::chunk::Chunk;
use super::window::{Holder, Window, length};

/// What a fetch may still take.
#[derive(Debug, Clone, Copy)]
pub struct Wanted {
    pub records_max: u32,
    /// An acquired range ends at the first batch boundary after this many records.
    pub batch_size: u32,
    /// Record-limit mode. Otherwise `records_max` is exceeded to the end of a batch.
    pub is_strict: bool,
    pub bytes_max: usize,
    /// The response has no records yet, so it may wait for memory, and its first batch may exceed `bytes_max`.
    pub is_first: bool,
}

/// Records that a member has acquired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquired {
    pub first: i64,
    /// Inclusive.
    pub last: i64,
    pub delivery_count: i16,
}

#[derive(Debug)]
pub(super) struct Selection {
    pub(super) wanted: Wanted,
    holder: Holder,
    /// Each has an acquired record.
    pub(super) batches: Vec<Entry>,
    pub(super) ranges: Vec<Acquired>,
    pub(super) records: u32,
    pub(super) redelivered: u32,
    pub(super) bytes: usize,
    pub(super) is_full: bool,
    /// Its one record will not be delivered again.
    pub(super) is_last: bool,
    /// The delivery count of the records, if it limits their number, and that limit.
    throttle: Option<(u16, u32)>,
}

impl Selection {
    pub(super) fn new(wanted: Wanted, holder: Holder) -> Self {
        let (batches, ranges) = (Vec::new(), Vec::new());
        Self {
            wanted,
            holder,
            batches,
            ranges,
            records: 0,
            redelivered: 0,
            bytes: 0,
            is_full: false,
            is_last: false,
            throttle: None,
        }
    }

    /// The offset after the last acquired one.
    pub(super) fn end(&self) -> i64 {
        self.ranges.last().map_or(0, |range| range.last + 1)
    }

    /// Acquires from `chunk`, and skips its offsets without records. `reserve` gets memory for a total number of bytes.
    pub(super) fn take(
        &mut self,
        window: &mut Window,
        chunk: &Chunk,
        now: i64,
        mut reserve: impl FnMut(usize) -> bool,
    ) {
        while let Some((free, count)) = window.available(self.end()..chunk.offsets.end) {
            if free.start < chunk.offsets.start {
                break;
            }
            let (run, batch) = match chunk.records_from(free.start) {
                Some((run, batch)) if run.start <= free.start => (run, batch),
                later => {
                    window.skip(free.start..later.map_or(chunk.offsets.end, |(run, _)| run.start));
                    continue;
                }
            };
            let is_new =
                self.batches.last().is_none_or(|last| last.base_offset != batch.base_offset);
            let together = count_of(&free).max(batch.record_count);
            let allowed =
                self.allowed(throttle(count, window.rules().delivery_limit, together), is_new);
            if allowed == 0 || (is_new && !self.add_batch(batch, &mut reserve)) {
                self.is_full = true;
                return;
            }
            let offsets = free.start..free.end.min(run.end).min(free.start + i64::from(allowed));
            self.add_range(&offsets, count, is_new);
            self.is_last = is_last(count, window.rules().delivery_limit);
            window.acquire(offsets, &self.holder, now);
        }
        self.is_full = self.records >= self.wanted.records_max || self.throttle.is_some();
    }

    /// How many more records may be taken from a batch.
    fn allowed(&mut self, throttle: Option<(u16, u32)>, is_new_batch: bool) -> u32 {
        if self.records == 0 {
            self.throttle = throttle;
        }
        let limit = match (self.throttle, throttle) {
            (None, None) => u32::MAX,
            (Some((first, limit)), Some((count, _))) if first == count => limit,
            _ => 0,
        };
        let Wanted { records_max, is_strict, .. } = self.wanted;
        let is_limited = is_strict || (is_new_batch && self.records >= records_max);
        limit.min(if is_limited { records_max } else { u32::MAX }).saturating_sub(self.records)
    }

    fn add_batch(&mut self, batch: &Entry, reserve: impl FnOnce(usize) -> bool) -> bool {
        let bytes = self.bytes + batch.payload.len();
        let is_owed = self.wanted.is_first && self.batches.is_empty();
        let is_reserved = (is_owed || bytes <= self.wanted.bytes_max) && reserve(bytes);
        if is_reserved || is_owed {
            self.bytes = bytes;
            self.batches.push(batch.clone());
        }
        is_reserved || is_owed
    }

    fn add_range(&mut self, offsets: &Range<i64>, count: u16, is_new_batch: bool) {
        self.records += count_of(offsets);
        self.redelivered += if count > 0 { count_of(offsets) } else { 0 };
        let (first, last) = (offsets.start, offsets.end - 1);
        let delivery_count = 1_i16.saturating_add_unsigned(count);
        let may_split = is_new_batch && !self.wanted.is_strict;
        match self.ranges.last_mut() {
            Some(range)
                if (range.last + 1, range.delivery_count) == (first, delivery_count)
                    && !(may_split && first - range.first >= i64::from(self.wanted.batch_size)) =>
            {
                range.last = last;
            }
            _ => self.ranges.push(Acquired { first, last, delivery_count }),
        }
    }
}

pub(super) fn count_of(offsets: &Range<i64>) -> u32 {
    u32::try_from(length(offsets)).unwrap_or(u32::MAX)
}

/// If records that failed `together`, `count` times, are limited: that count, and how many of them one fetch gets.
fn throttle(count: u16, delivery_limit: u16, together: u32) -> Option<(u16, u32)> {
    if is_last(count, delivery_limit) {
        return Some((count, 1));
    }
    let halvings = u32::from(count.checked_sub(delivery_limit.div_ceil(2).max(2))?) + 1;
    Some((count, together.unbounded_shr(halvings).max(1)))
}

/// Whether a record that has failed `count` times has one delivery left.
fn is_last(count: u16, delivery_limit: u16) -> bool {
    count >= delivery_limit.saturating_sub(1).max(1)
}
