//! What the key index says about the records that a pass is about to compact, read in one go instead of key by key.
//!
//! The rows of a key lie together, newest first: the first one below the bound stays, the others go. That is two bits for each offset,
//! and no key is kept. Batches of which every record is known to go need not be read (`clean/ahead.rs`).
//!
//! Invariants:
//! - What is known stays true until the pass has compacted it, or the log is truncated, which discards the survey: a relaxed topic can
//!   lose committed records. What is not known is looked up.
//! - Memory has a bound, and the rows that are read are a multiple of the records to be compacted, however many keys there are: when
//!   the list of superseded records is full, reading pauses until they are marked (`clean/spill.rs`).

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::{Arc, Weak};

use super::view::View;
use crate::encoding::compaction::row::{self, RowKey};
use crate::error::Result;
use crate::ids::{Index, Offset};
use crate::state::partition::Partition;
use crate::store::db::Db;

/// Offsets that one survey covers: 8 MiB. A longer pass has several.
const OFFSETS_MAX: i64 = 32 << 20;
/// Compacted records that are remembered as superseded: 8 MiB. Unit tests reach the bound with a small log.
const SUPERSEDED_MAX: usize = if cfg!(test) { 1 << 10 } else { 512 << 10 };
/// Rows that are read for each record at most: looking its key up costs more than so many.
const ROWS_PER_RECORD: usize = 8;

/// What becomes of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// A newer one of its key lies below the bound.
    Goes,
    /// It is the newest, and supersedes the one that was compacted before, unless that is marked already.
    Stays { before: Option<Offset> },
}

/// The survey of the pass under way. There is one for all logs, and it belongs to the log that was cleaned last.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    log: Weak<Partition>,
    epoch: u64,
    truncated_seq: u64,
    /// The row with which reading goes on, until it has ended.
    next: Option<Vec<u8>>,
    rows_left: usize,
    /// Whether [`Survey::spill`] must empty the list of superseded records before reading goes on.
    is_spilling: bool,
    pub(crate) fates: Fates,
}

impl Survey {
    /// Whether this is of the pass of `log` that `view` is in, and covers what is compacted next.
    pub(crate) fn is_of(&self, log: &Arc<Partition>, view: &View) -> bool {
        std::ptr::eq(self.log.as_ptr(), Arc::as_ptr(log))
            && (self.epoch, self.truncated_seq) == (view.epoch, view.truncated_seq)
            && self.fates.pass == view.pass()
            && self.fates.covered.contains(&view.floor())
    }

    /// One of which nothing is read yet.
    pub(crate) fn begin(log: &Arc<Partition>, view: &View) -> Self {
        let start = view.floor();
        let end = view.until.clamp(start, Offset(start.0.saturating_add(OFFSETS_MAX)));
        let fates = Fates::new(view.pass(), start..end);
        Self {
            log: Arc::downgrade(log),
            epoch: view.epoch,
            truncated_seq: view.truncated_seq,
            next: Some(row::all_rows(view.area).0),
            rows_left: fates.count() * ROWS_PER_RECORD,
            is_spilling: false,
            fates,
        }
    }

    /// Whether no more rows are to be read.
    pub(crate) fn has_ended(&self) -> bool {
        self.next.is_none()
    }

    /// Takes up to `count` superseded records off a list that has become full, lowest offsets first. The caller marks them, or drops
    /// the survey. `None` when reading can go on.
    pub(crate) fn spill(&mut self, count: usize) -> Option<Vec<Offset>> {
        let is_full = self.fates.is_full() && !self.has_ended();
        let superseded = &mut self.fates.superseded;
        if is_full {
            superseded.sort_unstable_by_key(|(_, before)| Reverse(*before));
        } else if !self.is_spilling {
            return None;
        }
        let kept = superseded.len().saturating_sub(count);
        self.is_spilling = kept > 0;
        Some(superseded.drain(kept..).rev().map(|(_, before)| before).collect())
    }

    /// Reads the next rows, about `bytes_max` of them; how many bytes that were.
    pub(crate) fn read(&mut self, db: &Db, view: &View, bytes_max: u64) -> Result<u64> {
        let Some(start) = self.next.take() else { return Ok(0) };
        let mut rows = db.key_rows_once(row::all_rows(view.area).1);
        rows.seek(start);
        let mut bytes = 0;
        while let Some((key, value)) = rows.item().filter(|_| self.rows_left > 0) {
            if bytes > bytes_max || self.fates.is_full() {
                self.next = Some(key.to_vec());
                return Ok(bytes);
            }
            bytes += (key.len() + value.len()) as u64;
            self.rows_left -= 1;
            if let Some(row) = RowKey::decode(key) {
                self.fates.see(row);
            }
            rows.next();
        }
        rows.status().map_err(db.unreadable(view.area.id, Index(0)))?;
        self.fates.end(!rows.valid());
        Ok(bytes)
    }
}

/// What rows say about the records at some offsets.
#[derive(Debug, Default)]
pub(crate) struct Fates {
    /// From where the pass began to its bound.
    pass: Range<Offset>,
    covered: Range<Offset>,
    goes: Bits,
    stays: Bits,
    /// Records that stay, each with the compacted one that it supersedes; in order once all is seen.
    superseded: Vec<(Offset, Offset)>,
    /// What the rows of the key begin with that was seen last below the bound.
    key: Vec<u8>,
    /// Its newest record, as long as it is not known what that supersedes.
    newest: Option<Offset>,
}

impl Fates {
    fn new(pass: Range<Offset>, covered: Range<Offset>) -> Self {
        let fates = Self { pass, covered, ..Self::default() };
        Self { goes: Bits::new(fates.count()), stays: Bits::new(fates.count()), ..fates }
    }

    fn count(&self) -> usize {
        usize::try_from(self.covered.end.0 - self.covered.start.0).unwrap_or(0)
    }

    fn place(&self, offset: Offset) -> Option<usize> {
        let place = self.covered.contains(&offset).then(|| offset.0 - self.covered.start.0);
        usize::try_from(place?).ok()
    }

    fn is_full(&self) -> bool {
        self.superseded.len() >= SUPERSEDED_MAX
    }

    /// Takes in the next row.
    fn see(&mut self, row: RowKey<'_>) {
        if row.offset >= self.pass.end {
            return;
        }
        if row.rows != self.key {
            self.newest_stays(None);
            row.rows.clone_into(&mut self.key);
            self.newest = Some(row.offset);
        } else if let Some(place) = self.place(row.offset) {
            self.goes.set(place);
        } else if row.offset < self.pass.start {
            // What this pass has left out of the compacted part has its rows still.
            self.newest_stays(Some(row.offset));
        }
    }

    fn newest_stays(&mut self, before: Option<Offset>) {
        let Some(newest) = self.newest.take() else { return };
        let Some(place) = self.place(newest) else { return };
        self.superseded.extend(before.map(|before| (newest, before)));
        self.stays.set(place);
    }

    /// No more rows are seen. Unless these were all, the last key may have more.
    fn end(&mut self, is_all: bool) {
        if is_all {
            self.newest_stays(None);
        }
        self.superseded.sort_unstable();
    }

    /// What becomes of the record at `offset`; `None` when it must be looked up.
    pub(crate) fn of(&self, offset: Offset) -> Option<Fate> {
        let place = self.place(offset)?;
        if self.goes.has(place) {
            return Some(Fate::Goes);
        }
        self.stays.has(place).then(|| {
            let found = self.superseded.binary_search_by_key(&offset, |(newest, _)| *newest);
            Fate::Stays { before: found.ok().map(|at| self.superseded[at].1) }
        })
    }

    /// The first offset from `from` on that is not known to go. Control batches and records without a key never are: they have no rows.
    pub(crate) fn gone_until(&self, from: Offset) -> Offset {
        let gone = self.place(from).map_or(0, |place| self.goes.run(place));
        Offset(from.0 + i64::try_from(gone).unwrap_or(0))
    }
}

#[derive(Debug, Default)]
struct Bits(Vec<u64>);

impl Bits {
    fn new(count: usize) -> Self {
        Self(vec![0; count.div_ceil(64)])
    }

    fn set(&mut self, place: usize) {
        self.0[place / 64] |= 1 << (place % 64);
    }

    fn has(&self, place: usize) -> bool {
        self.0[place / 64] & 1 << (place % 64) != 0
    }

    /// How many in a row are set from `start` on.
    fn run(&self, start: usize) -> usize {
        let mut end = start;
        while let Some(word) = self.0.get(end / 64) {
            match (word >> (end % 64)).trailing_ones() {
                0 => break,
                set => end += set as usize,
            }
        }
        end - start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of a pass from 10 to 300, of which 20 to 200 is covered.
    fn fates(keys: &[(&str, Vec<i64>)], is_all: bool) -> Fates {
        let mut fates = Fates::new(Offset(10)..Offset(300), Offset(20)..Offset(200));
        for (key, offsets) in keys {
            for offset in offsets {
                fates.see(RowKey { rows: key.as_bytes(), offset: Offset(*offset) });
            }
        }
        fates.end(is_all);
        fates
    }

    fn stays(before: Option<i64>) -> Option<Fate> {
        Some(Fate::Stays { before: before.map(Offset) })
    }

    #[test]
    fn the_newest_record_below_the_bound_stays_in_the_place_of_what_an_earlier_pass_compacted() {
        let keys = [("a", vec![300, 40, 30, 15, 7, 3]), ("b", vec![250, 31, 8]), ("c", vec![32])];
        let fates = fates(&keys, true);
        assert_eq!(fates.of(Offset(40)), stays(Some(7)));
        assert_eq!(fates.of(Offset(30)), Some(Fate::Goes));
        assert_eq!(fates.of(Offset(31)), Some(Fate::Goes), "for one that is not covered");
        assert_eq!(fates.of(Offset(32)), stays(None));
        assert_eq!([15, 33, 250].map(|offset| fates.of(Offset(offset))), [None; 3]);
    }

    #[test]
    fn a_key_whose_rows_were_not_all_seen_is_looked_up() {
        let fates = fates(&[("a", vec![21]), ("b", vec![40, 30])], false);
        assert_eq!(fates.of(Offset(21)), stays(None));
        assert_eq!((fates.of(Offset(40)), fates.of(Offset(30))), (None, Some(Fate::Goes)));
    }

    #[test]
    fn what_is_gone_ends_at_an_offset_without_a_row_and_where_nothing_is_known() {
        let fates = fates(&[("a", (20..=250).rev().filter(|at| *at != 160).collect())], true);
        let ends = [19, 20, 84, 160, 161, 200].map(|from| fates.gone_until(Offset(from)).0);
        assert_eq!(ends, [19, 160, 160, 160, 200, 200]);
    }

    #[test]
    fn a_full_list_is_spilled_in_order_and_no_key_is_left_to_look_up() {
        let count = i64::try_from(SUPERSEDED_MAX).unwrap();
        let pass = Offset(count)..Offset(2 * count);
        let mut fates = Fates::new(pass.clone(), pass);
        for key in 0..count {
            for offset in [count + key, key] {
                fates.see(RowKey { rows: &key.to_be_bytes(), offset: Offset(offset) });
            }
        }
        let mut survey = Survey { next: Some(Vec::new()), fates, ..Survey::default() };
        let spilled: Vec<_> = std::iter::from_fn(|| survey.spill(100)).flatten().collect();
        assert_eq!(spilled, (0..count).map(Offset).collect::<Vec<_>>());
        assert!((count..2 * count).all(|at| survey.fates.of(Offset(at)) == stays(None)));
    }
}
