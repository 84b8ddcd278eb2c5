//! Finds the entries of every log in the buckets, and chooses among their copies.
//!
//! Relocation leaves a copy behind, which may since have been truncated or had its batch punched out of the payload file. Copies
//! with the same index and term are the same entry, and of two terms the later one is valid (Raft's log matching).
//!
//! Invariant: memory grows with the number of runs, not of entries.

use std::collections::BTreeMap;
use std::ops::Range;

use rocksdb::ReadOptions;

use super::write_batch;
use crate::encoding::keys::{self, BucketId, DATA_KEY_BYTES};
use crate::encoding::record::{self, Body, Head};
use crate::error::{Error, Result};
use crate::ids::{Index, PartitionId, Term};
use crate::store::db::{Db, Family, failed};
use crate::store::payload::{Reader, recovery};
use crate::store::read_error::{is_damage, is_file_damage};

/// The state of an entry's batch, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    Punched,
    Damaged,
    Intact,
}

/// Consecutive entries of one log, bucket, term and condition.
#[derive(Debug, Clone)]
pub(super) struct Run {
    pub(super) bucket: BucketId,
    pub(super) indexes: Range<u64>,
    pub(super) condition: Condition,
    pub(super) term: Term,
}

impl Run {
    /// The headers of its entries from `first` on.
    pub(super) fn heads(
        &self,
        db: &Db,
        (id, first): (PartitionId, u64),
    ) -> Result<impl Iterator<Item = Result<Head>>> {
        let family = db.bucket(self.bucket).ok_or(Error::Closed)?;
        let mut rows = db.raw().raw_iterator_cf_opt(&family, read_options());
        rows.seek(keys::data(id, Index(first)));
        Ok((first..self.indexes.end).map(move |index| {
            if index > first {
                rows.next();
            }
            rows.status().map_err(failed("reading an entry again"))?;
            let (partition, index) = (id, Index(index));
            let head = record::decode(id, index, rows.value().unwrap_or_default());
            head.map_err(|what| Error::Corrupt { partition, index, what: what.into() })
        }))
    }

    pub(super) fn head(&self, db: &Db, id: PartitionId, index: u64) -> Result<Head> {
        self.heads(db, (id, index))?.next().expect("the index is within the run")
    }
}

/// The runs of some buckets.
pub(super) struct Scan {
    pub(super) buckets: Vec<BucketId>,
    /// Those that could not be read entirely.
    pub(super) damaged: Vec<BucketId>,
    pub(super) logs: BTreeMap<PartitionId, Vec<Run>>,
}

impl Scan {
    pub(super) fn of(db: &Db, buckets: Vec<BucketId>) -> Result<Self> {
        let (mut logs, mut damaged) = (BTreeMap::new(), Vec::new());
        for bucket in &buckets {
            if !scan(db, *bucket, &mut logs)? {
                damaged.push(*bucket);
            }
        }
        Ok(Self { buckets, damaged, logs })
    }

    /// Ordered by index within each bucket.
    pub(super) fn runs(&self, id: PartitionId) -> &[Run] {
        self.logs.get(&id).map_or(&[], Vec::as_slice)
    }
}

/// Adds the runs of a bucket to those of their logs. False if some of it could not be read.
fn scan(db: &Db, bucket: BucketId, logs: &mut BTreeMap<PartitionId, Vec<Run>>) -> Result<bool> {
    let family = db.bucket(bucket).ok_or(Error::Closed)?;
    let unreadable = |error| db.payloads.failed("reading", bucket, &error);
    let file = db.payloads.size(bucket).map(|_| db.payloads.reader(bucket));
    let file = file.filter(|opened| !opened.as_ref().is_err_and(is_file_damage));
    let (file, mut decodes) = (file.transpose().map_err(unreadable)?, true);
    let is_readable = readable_rows(db, &family, DATA_KEY_BYTES, |key, value| {
        let Some((id, Head { index, term, .. })) = write_batch::entry(key, value) else {
            decodes = false;
            return Ok(());
        };
        let condition = condition(file.as_ref(), value).map_err(unreadable)?;
        let indexes = index.0..index.0.saturating_add(1);
        push(logs.entry(id).or_default(), Run { bucket, indexes, condition, term });
        Ok(())
    })?;
    Ok(is_readable && decodes)
}

fn push(runs: &mut Vec<Run>, next: Run) {
    let kind = |run: &Run| (run.bucket, run.term, run.condition);
    match runs.last_mut() {
        Some(last) if kind(last) == kind(&next) && last.indexes.end == next.indexes.start => {
            last.indexes.end = next.indexes.end;
        }
        _ => runs.push(next),
    }
}

fn condition(file: Option<&Reader<'_>>, value: &[u8]) -> std::io::Result<Condition> {
    let Body::External(pointer) = record::body(value) else { return Ok(Condition::Intact) };
    let Some(file) = file else { return Ok(Condition::Damaged) };
    match file.batch(&pointer) {
        Ok(_) => Ok(Condition::Intact),
        Err(error) if !is_file_damage(&error) => Err(error),
        Err(_) if recovery::is_punched(file, &pointer) => Ok(Condition::Punched),
        Err(_) => Ok(Condition::Damaged),
    }
}

/// The best copy of each entry from the index `at` on, in order. Terms start at `term` and never decrease.
pub(super) fn choose(mut runs: Vec<Run>, (mut at, mut term): (u64, Term)) -> Vec<Run> {
    runs.sort_by_key(|run| std::cmp::Reverse(run.indexes.start));
    let (mut copies, mut chosen) = (Vec::new(), Vec::new());
    loop {
        copies.extend(std::iter::from_fn(|| runs.pop_if(|run| run.indexes.start <= at)));
        copies.retain(|run| run.indexes.end > at && run.term >= term);
        let next = runs.last().map(|run| run.indexes.start);
        match (copies.iter().max_by_key(|run| (run.term, run.condition, run.bucket)), next) {
            (Some(best), _) => {
                let end = best.indexes.end.min(next.unwrap_or(u64::MAX));
                push(&mut chosen, Run { indexes: at..end, ..*best });
                (at, term) = (end, best.term);
            }
            (None, Some(next)) => at = next,
            (None, None) => return chosen,
        }
    }
}

fn read_options() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options
}

/// Passes on the rows of a family whose keys have `key_bytes`, at most 16. False if damaged blocks were skipped.
pub(super) fn readable_rows(
    db: &Db,
    family: &Family<'_>,
    key_bytes: usize,
    mut each: impl FnMut(&[u8], &[u8]) -> Result<()>,
) -> Result<bool> {
    let seek = |key: u128| {
        let mut rows = db.raw().raw_iterator_cf_opt(family, read_options());
        rows.seek(&key.to_be_bytes()[16 - key_bytes..]);
        rows
    };
    let (mut at, mut is_whole) = (0, true);
    loop {
        let mut rows = seek(at);
        while let Some((key, value)) = rows.item() {
            each(key, value)?;
            at = key.iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
            rows.next();
        }
        match rows.status() {
            Ok(()) => return Ok(is_whole),
            Err(error) if is_damage(&error) => is_whole = false,
            Err(error) => return Err(failed("reading stored data")(error)),
        }
        // Gallops to a key behind the damage, then bisects back to the first such key.
        let max = u128::MAX >> (8 * (16 - key_bytes));
        let mut steps = (0..8 * key_bytes).map(|bit| at.saturating_add(1 << bit).min(max));
        let readable = steps.find(|key| *key > at && seek(*key).status().is_ok());
        let Some(mut readable) = readable else { return Ok(false) };
        while readable - at > 1 {
            let middle = at.midpoint(readable);
            *if seek(middle).status().is_ok() { &mut readable } else { &mut at } = middle;
        }
        at = readable;
    }
}
