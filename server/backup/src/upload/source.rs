//! Reads a range of one partition into a section: from the local log, or from the store where that has the better copy.
//!
//! Invariants:
//! - A base is read from the local log alone, and afterwards only from the store. Two compactions of a log are never mixed.
//! - A section lists every aborted transaction that is known to overlap it, so pack sections suffice to build a segment.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use jangbu_broker::now_ms;
use jangbu_engine::{Aborted, Entry, Index, Offset, PartitionLog, batch};
use jangbu_panics::sync::Mutex;
use jangbu_remote::proto::{Chain, PartitionKey};
use jangbu_remote::scan::scan;
use jangbu_remote::section::{Batch, Section, SectionIndex, SectionWriter, placeholders};
use jangbu_replication::partition::Partition;

use super::objects::Objects;
use super::priority::Priority;
use super::{Failure, chain, ends};

/// The uncompressed bytes of one read, after which the thread is free for others.
const PIECE_BYTES: u64 = 1 << 20;

/// The end offset, the index and the CRC of the newest batch that was read.
pub(super) type Cursor = Mutex<Option<(Offset, Index, Option<u32>)>>;

/// What replaces the batch that holds the log start, and ends at `end`.
#[derive(Clone)]
pub(super) struct Trimmed {
    pub(super) end: i64,
    pub(super) rest: Option<Bytes>,
}

#[derive(Clone)]
pub(super) struct Source {
    pub(super) partition: Arc<Partition>,
    pub(super) key: PartitionKey,
    pub(super) cursor: Arc<Cursor>,
    /// What may be read from the store.
    pub(super) stored: Option<Arc<Chain>>,
    /// For a base, the end of the compacted part.
    pub(super) compacted_end: i64,
    pub(super) trimmed: Option<Trimmed>,
}

/// A section that is being filled.
struct Filling {
    writer: SectionWriter,
    aborted: Vec<Aborted>,
    /// The offsets that are still to be read.
    rest: Range<i64>,
    bytes_max: u64,
    priority: Priority,
}

enum Step {
    Local(Filling),
    Stored(Filling),
    /// Batches that are read, and are encoded at the lowest priority.
    Encode(Filling, Vec<Bytes>),
    Done(Section),
}

impl Filling {
    fn is_done(&self) -> bool {
        self.rest.is_empty() || self.writer.stored_bytes() >= self.bytes_max
    }

    fn piece_bytes(&self) -> usize {
        usize::try_from(self.bytes_max.min(PIECE_BYTES)).unwrap_or(usize::MAX)
    }

    fn push(&mut self, batch: Bytes) -> Result<(), Failure> {
        let at = self.rest.start;
        let invalid = |error| Failure::Local(format!("invalid batch at offset {at}: {error}"));
        self.writer.push(batch).map_err(invalid)?;
        self.rest.start = self.writer.end();
        Ok(())
    }

    /// Encodes the batches on this thread, unless that work yields the CPU.
    fn accept(self, batches: Vec<Bytes>) -> Result<Step, Failure> {
        if self.priority.yields(batches.iter().map(Bytes::len).sum()) {
            return Ok(Step::Encode(self, batches));
        }
        self.encode(batches)
    }

    fn encode(mut self, batches: Vec<Bytes>) -> Result<Step, Failure> {
        batches.into_iter().try_for_each(|batch| self.push(batch))?;
        Ok(if self.is_done() { Step::Done(self.finish()) } else { Step::Local(self) })
    }

    fn finish(mut self) -> Section {
        let end = self.rest.start;
        self.aborted.retain(|one| one.first.0 < end);
        self.aborted.sort_by_key(|one| one.marker);
        self.aborted.dedup_by_key(|one| one.marker);
        self.writer.finish(end, &self.aborted)
    }
}

impl Source {
    /// A section of about `bytes_max` from the start of `range`, which ends where a batch ends.
    pub(super) async fn section(
        &self,
        objects: &Objects,
        range: Range<i64>,
        bytes_max: u64,
        priority: Priority,
    ) -> Result<Section, Failure> {
        let writer = SectionWriter::new(self.key.clone(), range.start, now_ms());
        let mut filling = Filling { writer, aborted: Vec::new(), rest: range, bytes_max, priority };
        if let Some(first) = self.trimmed.clone().filter(|first| filling.rest.start < first.end) {
            first.rest.into_iter().try_for_each(|batch| filling.push(batch))?;
            filling.rest.start = first.end;
        }
        let mut step = Step::Local(filling);
        loop {
            step = match step {
                Step::Local(filling) => {
                    let source = self.clone();
                    objects
                        .work(&self.partition, move |log| source.read_local(log, filling))
                        .await?
                }
                Step::Stored(filling) => {
                    let read = Box::pin(self.read_stored(objects, filling)).await;
                    Step::Local(read.inspect_err(|failure| objects.note(failure))?)
                }
                Step::Encode(filling, batches) => {
                    objects.encode(move || filling.encode(batches)).await?
                }
                Step::Done(section) => return Ok(section),
            };
        }
    }

    fn read_local(&self, log: &PartitionLog, mut filling: Filling) -> Result<Step, Failure> {
        let Range { start, end } = filling.rest;
        let stored = self.stored.as_ref().filter(|chain| start < chain.end);
        if filling.is_done() {
            return Ok(Step::Done(filling.finish()));
        } else if stored.is_some_and(|chain| start < chain.compacted_end) {
            return Ok(Step::Stored(filling));
        } else if start < self.compacted_end {
            let until = Offset(self.compacted_end);
            let batches = log.settled_batches(Offset(start), until, filling.piece_bytes())?;
            if batches.is_empty() {
                filling.rest.start = until.0;
            }
            return filling.accept(batches.into_iter().map(|batch| batch.payload).collect());
        }
        if let Some(gap) = self.partition.tier_gap()
            && stored.is_none()
            && gap.contains(&start)
        {
            let (partition, end) = (self.partition.id(), end.min(gap.end));
            jangbu_log::error!(%partition, start, end, "these offsets are lost from both tiers; consumers will skip them");
            let epoch = self.partition.epoch_at(Offset(start));
            placeholders(start..end, epoch).try_for_each(|batch| filling.push(batch))?;
            return Ok(Step::Local(filling));
        }
        let after = self.cursor.lock().filter(|(at, ..)| at.0 == start).map(|(_, index, _)| index);
        let read = log.export(Offset(start)..Offset(end), after, filling.piece_bytes());
        let is_intact = matches!(&read, Ok(Some((batches, _)))
            if !batches.is_empty() && !batches.iter().any(|one| batch::is_placeholder(&one.payload)));
        if stored.is_some() && !is_intact {
            return Ok(Step::Stored(filling));
        }
        let (batches, aborted) = read?.ok_or(Failure::Overtaken)?;
        let last = batches.last().ok_or(Failure::Overtaken)?;
        let mut cursor = self.cursor.lock();
        *cursor = (*cursor).max(Some((last.next_offset(), last.index, ends::crc_of(last))));
        drop(cursor);
        filling.aborted.extend(aborted);
        filling.accept(batches.into_iter().map(|batch| payload_from(batch, start)).collect())
    }

    async fn read_stored(
        &self,
        objects: &Objects,
        mut filling: Filling,
    ) -> Result<Filling, Failure> {
        let chain = self.stored.as_ref().ok_or(Failure::Overtaken)?;
        let range = filling.rest.start..filling.rest.end.min(chain.end);
        let leaves = objects.index.leaves(&chain.extents, range.clone()).await?;
        let mut chunks = scan(objects.store(), leaves, range.clone(), filling.piece_bytes());
        let mut has_transactions = false;
        while !filling.is_done() {
            let Some(chunk) = chunks.try_next().await? else {
                filling.rest.start = range.end;
                break;
            };
            has_transactions |= chunk.batches.iter().any(|batch| batch.header.is_transactional());
            let push = move |_: &PartitionLog| {
                chunk.batches.into_iter().try_for_each(|batch| filling.push(batch.stored))?;
                Ok(filling)
            };
            filling = objects.work(&self.partition, push).await?;
        }
        if has_transactions {
            let read = range.start..filling.rest.start;
            filling.aborted.extend(self.stored_aborted(objects, chain, read).await?);
        }
        Ok(filling)
    }

    /// The aborted transactions in `range`. One that was open at its upload is listed only where its marker is.
    async fn stored_aborted(
        &self,
        objects: &Objects,
        chain: &Chain,
        range: Range<i64>,
    ) -> Result<Vec<Aborted>, Failure> {
        let (mut found, mut end) = (Vec::new(), range.end);
        if end > chain::final_end(chain) {
            end = chain.end;
            let later = move |log: &PartitionLog| Ok(log.aborted(Offset(end), Offset(end + 1))?);
            found = objects.work(&self.partition, later).await?;
        }
        for leaf in objects.index.leaves(&chain.extents, range.start..end).await? {
            let index = SectionIndex::load(objects.store(), &leaf).await?;
            let overlaps = |one: &&Aborted| one.first.0 < range.end && one.marker.0 >= range.start;
            found.extend(index.aborted.iter().filter(overlaps));
        }
        Ok(found)
    }
}

/// The batch. A placeholder can stand for several lost batches; it loses the offsets before `start`, which are uploaded.
fn payload_from(entry: Entry, start: i64) -> Bytes {
    if entry.base_offset.0 >= start || !batch::is_placeholder(&entry.payload) {
        return entry.payload;
    }
    let epoch = Batch::parse(entry.payload.clone()).map_or(0, |batch| batch.header.leader_epoch);
    placeholders(start..entry.next_offset().0, epoch).next().unwrap_or(entry.payload)
}
