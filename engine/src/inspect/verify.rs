//! Reads every row, block and entry of a stopped store and says what does not agree.
//!
//! Two passes: the rows of `meta`, then every bucket from end to end, dead entries included, so that every block of
//! every SST file and every live batch in its payload file is read and its checksum compared.
//! The live entries of a partition must follow each other without a gap
//! over all its buckets, in index, offset and term, and be where the sparse index says. Then the compacted parts and key indexes
//! (`verify/compaction.rs`).
//!
//! Invariant: one damaged place is one problem; reading goes on behind it.

mod compaction;
mod transactions;

use std::collections::{BTreeMap, HashMap};

use rocksdb::{IteratorMode, ReadOptions};

use super::Store;
use crate::encoding::at_rest;
use crate::encoding::entry::{EntryKind, Epoch};
use crate::encoding::faults::{EndRow, Faults};
use crate::encoding::keys::{self, BucketId, DATA_KEY_BYTES, Tag};
use crate::encoding::record::{self, Body, Head};
use crate::encoding::rows::{self, CompactionRow, PurgedRow, Segment};
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::store::db::DBRawIterator;
use crate::store::payload::Payloads;
use crate::store::payload::recovery::Recorded;

/// Problems that are told one by one; more are only counted.
const PROBLEMS_MAX: usize = 200;
/// What an entry costs beside its value, for the progress.
const KEY_BYTES: u64 = DATA_KEY_BYTES as u64 + 8;

/// Something that does not agree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Where: a partition and index, a row, a file.
    pub place: String,
    /// What is wrong.
    pub what: String,
}

/// What a look at everything has found.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Rows of `meta` and `default`.
    pub rows: u64,
    /// Partitions that exist.
    pub partitions: u64,
    /// Buckets that exist.
    pub buckets: u64,
    /// Entries in them, dead ones included.
    pub entries: u64,
    /// Bytes of entries.
    pub bytes: u64,
    /// Batches in the compacted parts of logs.
    pub settled: u64,
    /// Rows of key indexes, marks included.
    pub keys: u64,
    /// How many problems there are.
    pub problem_count: u64,
    /// The first of them.
    pub problems: Vec<Problem>,
}

impl Report {
    fn add(&mut self, place: impl Into<String>, what: impl Into<String>) {
        self.problem_count += 1;
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(Problem { place: place.into(), what: what.into() });
        }
    }
}

/// The live entries of one segment of a partition.
#[derive(Debug, Clone, Copy)]
struct Run {
    first: Head,
    last: Head,
    /// Damage was skipped in it, so that a gap is no finding of its own.
    broken: bool,
}

/// What `meta` says of a partition.
#[derive(Debug, Default)]
struct Rows {
    exists: bool,
    segments: Vec<Segment>,
    epochs: Vec<Epoch>,
    purged: Option<PurgedRow>,
    /// Base offset by index.
    sparse: BTreeMap<Index, i64>,
    log_start: Offset,
    compaction: CompactionRow,
    /// Records that were found to have their row in the key index.
    entered: u64,
    /// From where transactional batches have no rows in the key index.
    cursor: Option<Offset>,
    has_aborted: bool,
    /// Abort markers that were found to have their row.
    abort_markers: u64,
}

impl Rows {
    /// The offset from which rows of the aborted-transaction index count.
    fn floor(&self) -> Offset {
        let purged = self.purged.map_or(Offset(0), |row| row.next_offset);
        self.log_start.max(self.compaction.compacted_end).max(purged)
    }
}

struct Verify<'a, P> {
    store: &'a Store,
    report: Report,
    rows: HashMap<PartitionId, Rows>,
    /// By the first index of the segment.
    runs: HashMap<(PartitionId, Index), Run>,
    progress: P,
}

impl Store {
    /// Checks everything; `progress` is told bytes done and about how many there are.
    ///
    /// # Errors
    /// [`crate::Error::Storage`] when RocksDB cannot even be iterated. Damage is in the report.
    pub fn verify(&self, progress: impl FnMut(u64, u64)) -> Result<Report> {
        let (report, rows, runs) = (Report::default(), HashMap::new(), HashMap::new());
        let mut verify = Verify { store: self, report, rows, runs, progress };
        if let Some((place, lost)) = self.lost()? {
            verify.report.add(place, lost);
        }
        verify.node_rows();
        verify.meta_rows();
        verify.cursors();
        verify.bucket_rows()?;
        verify.payload_files();
        let total = self.families.iter().map(|id| self.db.bucket_bytes(*id)).sum();
        let mut families = self.families.clone();
        families.sort_unstable();
        for bucket in families {
            verify.bucket(bucket, total)?;
        }
        verify.aborted_rows();
        verify.compacted();
        verify.key_rows();
        verify.chains();
        (verify.progress)(total, total);
        Ok(verify.report)
    }
}

impl<P: FnMut(u64, u64)> Verify<'_, P> {
    fn node_rows(&mut self) {
        let family = self.store.db.node();
        for item in self.store.db.raw().iterator_cf(&family, IteratorMode::Start) {
            self.report.rows += 1;
            match item {
                Ok((key, value)) => {
                    let known = key.first() == Some(&(Tag::Node as u8));
                    if !known || rows::decode_opaque(&value).is_none() {
                        self.report.add(row_name("default", &key), "cannot be decoded");
                    }
                }
                Err(error) => self.report.add("default", error.to_string()),
            }
        }
    }

    fn meta_rows(&mut self) {
        let family = self.store.db.meta();
        for item in self.store.db.raw().iterator_cf(&family, IteratorMode::Start) {
            self.report.rows += 1;
            match item {
                Ok((key, value)) => {
                    if self.meta_row(&key, &value).is_none() {
                        self.report.add(row_name("meta", &key), "cannot be decoded");
                    }
                }
                Err(error) => self.report.add("meta", error.to_string()),
            }
        }
        self.report.partitions = self.rows.values().filter(|rows| rows.exists).count() as u64;
        let orphans: Vec<_> =
            self.rows.iter().filter(|(_, rows)| !rows.exists).map(|(id, _)| *id).collect();
        for id in orphans {
            self.report.add(format!("partition {id}"), "has metadata rows but does not exist");
        }
    }

    /// Notes a row; `None` when it does not decode.
    fn meta_row(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let tag = Tag::from_byte(*key.first()?)?;
        match tag {
            Tag::Bucket => return keys::bucket_id(key).and(rows::decode_bucket(value)).map(drop),
            Tag::PayloadFile => {
                return keys::bucket_id(key).and(rows::decode_payload_file(value)).map(drop);
            }
            // One that does not decode is measured again.
            Tag::Usage => return keys::bucket_id(key).map(drop),
            // An older release leaves these behind when it deletes a log.
            Tag::End => return EndRow::decode(value).map(drop),
            Tag::Faults => return Faults::decode(value).map(drop),
            Tag::Group => return rows::decode_group(value).map(drop),
            _ => {}
        }
        let rows = self.rows.entry(keys::partition(key)?).or_default();
        match tag {
            Tag::Bucket | Tag::PayloadFile | Tag::Group | Tag::Usage | Tag::End | Tag::Faults => {}
            Tag::Savings => drop(rows::decode_savings(value)?),
            Tag::AppendTime => match keys::position(key) {
                Some(first) => drop(rows::decode_append_time(first, value)?),
                None => drop(rows::decode_time(value)?),
            },
            Tag::Aborted => {
                rows::decode_aborted(keys::position(key)?, value)?;
                rows.has_aborted = true;
            }
            Tag::Node => return None,
            Tag::Partition => {
                rows::decode_partition(value)?;
                rows.exists = true;
            }
            Tag::Directory => {
                rows.segments.push(rows::decode_segment(Index(keys::position(key)?), value)?);
            }
            Tag::Epoch => {
                rows.epochs.push(rows::decode_epoch(Term(keys::position(key)?), value)?);
            }
            Tag::Sparse => {
                let row = rows::decode_sparse(keys::position(key)?, value)?;
                rows.sparse.insert(row.index, row.offset.0);
            }
            Tag::Purged => rows.purged = Some(rows::decode_purged(value)?),
            Tag::LogStart => rows.log_start = rows::decode_offset(value)?,
            Tag::Compaction => rows.compaction = rows::decode_compaction(value)?,
            Tag::Truncated => drop(rows::decode_truncated(value)?),
            Tag::Committed | Tag::Checkpoint | Tag::Vote => drop(rows::decode_opaque(value)?),
        }
        Some(())
    }

    fn bucket_rows(&mut self) -> Result<()> {
        let rows = self.store.bucket_rows()?;
        for id in &self.store.families {
            // An empty family without a row is a spare.
            if rows.iter().any(|(known, _)| known == id) {
                self.report.buckets += 1;
            } else if self.store.db.has_entries(*id) {
                self.report.add(id.family(), "has entries but no metadata row");
            }
        }
        for (id, row) in &rows {
            let dropping = row.is_some_and(|row| row.state == rows::BucketState::Dropping);
            if !dropping && !self.store.families.contains(id) {
                self.report.add(id.family(), "has a metadata row but no column family");
            }
        }
        let named: Vec<_> = self
            .rows
            .iter()
            .flat_map(|(id, rows)| rows.segments.iter().map(|segment| (*id, *segment)))
            .filter(|(_, segment)| !self.store.families.contains(&segment.bucket))
            .collect();
        for (id, segment) in named {
            let place = format!("partition {id}, from index {}", segment.first);
            self.report.add(place, format!("{} is missing", segment.bucket.family()));
        }
        Ok(())
    }

    fn payload_files(&mut self) {
        let (db, buckets) = (&self.store.db, &self.store.families);
        // Rows that cannot be read have been reported.
        let recorded = Recorded::read(db.raw(), &db.payloads, buckets, true).unwrap_or_default();
        for shortfall in recorded.shortfalls(&db.payloads, buckets) {
            self.report.add(Payloads::name(shortfall.bucket), shortfall.to_string());
        }
    }

    fn bucket(&mut self, bucket: BucketId, total: u64) -> Result<()> {
        let Some(family) = self.store.db.bucket(bucket) else { return Ok(()) };
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        options.set_verify_checksums(true);
        options.fill_cache(false);
        options.set_readahead_size(4 << 20);
        let mut iterator = self.store.db.raw().raw_iterator_cf_opt(&family, options);
        iterator.seek_to_first();
        let mut at: Option<(PartitionId, Index)> = None;
        loop {
            if let Some((key, value)) = iterator.item() {
                self.report.entries += 1;
                self.report.bytes += value.len() as u64 + KEY_BYTES;
                at = self.entry(bucket, key, value).or(at);
                if self.report.entries.is_multiple_of(256) {
                    (self.progress)(self.report.bytes, total);
                }
                iterator.next();
                continue;
            }
            let Err(error) = iterator.status() else { return Ok(()) };
            let place = at.map_or(bucket.family(), |(id, index)| {
                format!("{}, after partition {id}, index {index}", bucket.family())
            });
            self.report.add(place, error.to_string());
            if !self.skip(bucket, &mut at, &mut iterator) {
                return Ok(());
            }
        }
    }

    /// Goes on behind damage: at the next row of the sparse index, or at the next partition.
    fn skip(
        &mut self,
        bucket: BucketId,
        at: &mut Option<(PartitionId, Index)>,
        iterator: &mut DBRawIterator<'_>,
    ) -> bool {
        let (id, index) = at.unwrap_or((PartitionId(0), Index(0)));
        self.break_run(id, bucket, index);
        let behind = Index(index.0.saturating_add(1));
        let sparse = self.rows.get(&id).and_then(|rows| rows.sparse.range(behind..).next());
        // Only partitions that exist: with a damaged index block, every seek fails.
        let next_partition = || self.rows.keys().filter(|other| **other > id).min();
        let next = sparse.map(|(next, _)| (id, *next));
        let Some(next) = next.or_else(|| Some((*next_partition()?, Index(0)))) else {
            return false;
        };
        *at = Some(next);
        iterator.seek(keys::data(next.0, next.1));
        true
    }

    /// Checks an entry; where it is, if its key says.
    fn entry(
        &mut self,
        bucket: BucketId,
        key: &[u8],
        value: &[u8],
    ) -> Option<(PartitionId, Index)> {
        let Some((id, index)) = split(key) else {
            self.report.add(row_name(&bucket.family(), key), "invalid entry key");
            return None;
        };
        let place = || format!("partition {id}, index {index}, {}", bucket.family());
        let head = match record::decode(id, index, value) {
            Ok(head) => head,
            Err(what) => {
                self.report.add(place(), what);
                self.break_run(id, bucket, index);
                return Some((id, index));
            }
        };
        let body = record::body(value);
        if matches!(body, Body::External(_)) && self.segment(id, bucket, index).is_none() {
            // Its batch may have been punched out of the payload file.
            return Some((id, index));
        }
        let mut is_reported = false;
        if let Body::External(pointer) = &body {
            self.report.bytes += pointer.bytes as u64;
            is_reported = self.store.db.payloads.size(bucket) < Some(pointer.end());
        }
        let payload = self.store.payload(bucket, head.kind, &body);
        let problem = match &payload {
            Ok(batch) if head.kind == EntryKind::Batch => {
                at_rest::verify(batch).err().map(|invalid| invalid.to_string())
            }
            other => other.as_ref().err().filter(|_| !is_reported).cloned(),
        };
        if let Some(problem) = problem {
            self.report.add(place(), format!("batch: {problem}"));
        }
        if let Some(segment) = self.segment(id, bucket, index) {
            self.live((id, segment), head, &place());
            let payload = payload.unwrap_or_default();
            self.abort_marker(id, &head, &payload);
            self.keys_of_entry(id, &head, &payload);
        }
        Some((id, index))
    }

    /// The segment that a live entry belongs to; none when the directory says that another bucket holds it, or when
    /// it has been purged.
    fn segment(&self, id: PartitionId, bucket: BucketId, index: Index) -> Option<Index> {
        let rows = self.rows.get(&id)?;
        let begun = rows.segments.partition_point(|segment| segment.first <= index);
        let segment = begun.checked_sub(1).and_then(|at| rows.segments.get(at))?;
        let kept = rows.purged.is_none_or(|row| row.purged.index < index);
        (kept && segment.bucket == bucket).then_some(segment.first)
    }

    fn break_run(&mut self, id: PartitionId, bucket: BucketId, index: Index) {
        let segment = self.segment(id, bucket, index);
        if let Some(run) = segment.and_then(|segment| self.runs.get_mut(&(id, segment))) {
            run.broken = true;
        }
    }

    fn live(&mut self, (id, segment): (PartitionId, Index), head: Head, place: &str) {
        if let Some(rows) = self.rows.get_mut(&id)
            && let Some(offset) = rows.sparse.remove(&head.index)
            && offset != head.base_offset.0
        {
            let what =
                format!("entry has offset {}, but the sparse index has {offset}", head.base_offset);
            self.report.add(place, what);
        }
        let run = Run { first: head, last: head, broken: false };
        let run = self.runs.entry((id, segment)).or_insert(run);
        let follows = run.last.index != head.index && !std::mem::take(&mut run.broken);
        if follows && let Some(what) = broken_chain(&run.last, &head) {
            self.report.add(place, what);
        }
        run.last = head;
    }

    /// Checks that the parts of each partition follow each other, and what the rows say of them.
    fn chains(&mut self) {
        let mut ids: Vec<_> = self.rows.keys().copied().collect();
        ids.sort_unstable();
        for id in ids {
            let Some(rows) = self.rows.get(&id) else { continue };
            let place = |index: Index| format!("partition {id}, index {index}");
            let mut last: Option<Run> = None;
            for segment in &rows.segments {
                let Some(run) = self.runs.get(&(id, segment.first)) else { continue };
                if let Some(before) = last.filter(|before| !before.broken)
                    && let Some(what) = broken_chain(&before.last, &run.first)
                {
                    self.report.add(place(run.first.index), what);
                }
                last = Some(*run);
            }
            let first = rows.segments.iter().find_map(|s| self.runs.get(&(id, s.first)));
            if let (Some(purged), Some(run)) = (rows.purged, first)
                && run.first.index.0 != purged.purged.index.0 + 1
            {
                let what = format!(
                    "the log starts here, but was purged up to index {}",
                    purged.purged.index
                );
                self.report.add(place(run.first.index), what);
            }
            // Rows that no entry took away: below the first entry they may stay, behind it they lead nowhere.
            for (index, offset) in &rows.sparse {
                // Cleaning leaves one for the entry that comes next.
                let next = last.is_some_and(|run| run.last.index.0 + 1 == index.0);
                if first.is_some_and(|run| !run.broken && run.first.index < *index) && !next {
                    let what = format!(
                        "the sparse index has offset {offset} here, but no entry matches it"
                    );
                    self.report.add(place(*index), what);
                }
            }
            for pair in rows.epochs.windows(2) {
                if pair[0].first_index >= pair[1].first_index {
                    self.report.add(place(pair[1].first_index), "leader epochs are out of order");
                }
            }
        }
    }
}

fn broken_chain(before: &Head, next: &Head) -> Option<String> {
    if next.index.0 != before.index.0 + 1 {
        return Some(format!("index gap: the previous entry has index {}", before.index));
    }
    if next.base_offset != before.next_offset() {
        return Some(format!(
            "offset mismatch: found {}, expected {}",
            next.base_offset,
            before.next_offset()
        ));
    }
    (next.term < before.term)
        .then(|| format!("term {} is lower than the previous term {}", next.term, before.term))
}

fn split(key: &[u8]) -> Option<(PartitionId, Index)> {
    let id = PartitionId(u32::from_be_bytes(key.get(..4)?.try_into().ok()?));
    Some((id, keys::data_index(id, key)?))
}

fn row_name(family: &str, key: &[u8]) -> String {
    format!("{family}, row {}", key.escape_ascii())
}
