//! Compares the entries in the buckets with what `meta` says about each log. Missing ones become faults, and stale ones, whose
//! deletion was lost, are deleted again.
//!
//! Invariant: an entry belongs to a log only if it has the term that the `e` rows give its index, and lies before the log's end.

use std::ops::Range;

use rocksdb::WriteBatch;

use super::notes::{self, Rebuilt};
use super::runs::{Condition, Run, Scan};
use crate::encoding::entry::{Epoch, LogId};
use crate::encoding::faults::{EndRow, Fault, Faults};
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::rows::{self, Segment};
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::log::recovery;
use crate::store::db::Db;
use crate::store::format;

/// An index, and the offset at which its entry begins.
type Point = (Index, Offset);

/// Which entries a log has according to `meta`.
pub(super) struct Outline {
    id: PartitionId,
    start: Point,
    /// `None` if only an older release has appended to the log.
    end: Option<Point>,
    epochs: Vec<Epoch>,
    segments: Vec<Segment>,
}

/// How a log differs from its outline.
#[derive(Default)]
pub(super) struct Differences {
    pub(super) faults: Vec<(BucketId, Fault)>,
    stale: Vec<(BucketId, Range<u64>)>,
    /// The end of the last fault whose entries lack even their headers.
    complete_from: Option<Point>,
}

pub(super) fn faults(db: &Db, id: PartitionId) -> Result<Faults> {
    Ok(db
        .row(&keys::one(Tag::Faults, id))?
        .and_then(|row| Faults::decode(&row))
        .unwrap_or_default())
}

impl Outline {
    pub(super) fn read(db: &Db, id: PartitionId) -> Result<Self> {
        let row = |tag| db.row(&keys::one(tag, id)).map(Option::unwrap_or_default);
        let purged = rows::decode_purged(&row(Tag::Purged)?);
        let start = purged.map(|row| (Index(row.purged.index.0 + 1), row.next_offset));
        Ok(Self {
            id,
            start: start.unwrap_or_default(),
            end: EndRow::decode(&row(Tag::End)?).map(|end| (end.next, end.offset)),
            epochs: recovery::epochs(db, id)?,
            segments: recovery::segments(db, id)?,
        })
    }

    /// Ignores an end row that entries continue: an older release appends without updating it.
    pub(super) fn checked(mut self, scan: &Scan) -> Self {
        if let Some((segment, epoch)) = self.segments.last().zip(self.epochs.last()) {
            let runs = scan
                .runs(self.id)
                .iter()
                .filter(|run| run.bucket == segment.bucket && run.term == epoch.term);
            let last = runs
                .map(|run| Index(run.indexes.end - 1))
                .fold(segment.first.max(epoch.first_index), Index::max);
            self.end = self.end.filter(|end| last < end.0);
        }
        self
    }

    /// The bucket of the last entry, if only that entry tells where the log ends.
    pub(super) fn open_end(&self) -> Option<BucketId> {
        self.segments.last().filter(|_| self.end.is_none()).map(|segment| segment.bucket)
    }

    /// The indexes of the entries with this term.
    pub(super) fn indexes(&self, term: Term) -> Range<u64> {
        let Ok(at) = self.epochs.binary_search_by_key(&term, |epoch| epoch.term) else {
            return 0..0;
        };
        let end =
            self.epochs.get(at + 1).map(|next| next.first_index).or(self.end.map(|end| end.0));
        self.epochs[at].first_index.max(self.start.0).0..end.map_or(u64::MAX, |end| end.0)
    }

    /// Compares the segments that lie in the scanned buckets.
    pub(super) fn compare(&self, db: &Db, scan: &Scan) -> Result<Differences> {
        let mut found = Differences::default();
        let start = |segment: &Segment| (segment.first, segment.first_offset);
        for (number, segment @ Segment { bucket, .. }) in self.segments.iter().enumerate() {
            if !scan.buckets.contains(bucket) {
                continue;
            }
            let next = self.segments.get(number + 1).map(start);
            let mut at = start(segment).max(self.start);
            let bounds = at.0.0..next.map_or(u64::MAX, |next| next.0.0);
            for run in scan.runs(self.id).iter().filter(|run| run.bucket == *bucket) {
                let inside = overlap(&run.indexes, &bounds);
                let valid = overlap(&inside, &self.indexes(run.term));
                let stale =
                    [0..valid.start, valid.end..u64::MAX].map(|side| overlap(&inside, &side));
                found
                    .stale
                    .extend(stale.into_iter().filter(|it| !it.is_empty()).map(|it| (*bucket, it)));
                if !valid.is_empty() {
                    let points = self.points(db, run, &valid)?;
                    found.add_missing(*bucket, at..points.start);
                    at = points.end;
                    if run.condition != Condition::Intact {
                        found.add(*bucket, points);
                    }
                }
            }
            found.add_missing(*bucket, at..next.or(self.end).unwrap_or(at));
        }
        Ok(found)
    }

    fn points(&self, db: &Db, run: &Run, indexes: &Range<u64>) -> Result<Range<Point>> {
        let first = run.head(db, self.id, indexes.start)?;
        let last = run.head(db, self.id, indexes.end - 1)?;
        Ok((first.index, first.base_offset)..(Index(indexes.end), last.next_offset()))
    }

    /// Records the faults and deletes the stale entries.
    pub(super) fn mend(&self, db: &Db, scan: &Scan) -> Result<()> {
        let (id, found, mut batch) = (self.id, self.compare(db, scan)?, WriteBatch::default());
        for (bucket, indexes) in found.stale {
            if let Some(family) = db.bucket(bucket) {
                let [start, end] = [indexes.start, indexes.end].map(|at| keys::data(id, Index(at)));
                batch.delete_range_cf(&family, start, end);
            }
        }
        if !found.faults.is_empty() {
            format::set_marker(db.payloads.data_dir(), format::GAPS, true)?;
            let mut faults = faults(db, id)?;
            found.faults.into_iter().for_each(|(_, fault)| _ = faults.add(fault));
            batch.put_cf(&db.meta(), keys::one(Tag::Faults, id), faults.encode());
        }
        if let Some((next, offset)) = found.complete_from
            && let Some(epoch) = self.epochs.iter().rfind(|epoch| epoch.first_index < next)
        {
            let last = LogId { term: epoch.term, index: Index(next.0 - 1) };
            let note = notes::read(db, id)?.unwrap_or_default();
            let complete_after = note.complete_after.max(Some((last, offset)));
            notes::put(db, id, &Rebuilt { complete_after, ..note }, &mut batch);
        }
        if batch.is_empty() { Ok(()) } else { db.write(batch) }
    }
}

impl Differences {
    fn add(&mut self, bucket: BucketId, Range { start, end }: Range<Point>) {
        self.faults.push((bucket, Fault::new(start.0..end.0, start.1..end.1.max(start.1))));
    }

    fn add_missing(&mut self, bucket: BucketId, points: Range<Point>) {
        if points.start.0 < points.end.0 {
            self.complete_from = Some(points.end);
            self.add(bucket, points);
        }
    }
}

fn overlap(a: &Range<u64>, b: &Range<u64>) -> Range<u64> {
    a.start.max(b.start)..a.end.min(b.end)
}
