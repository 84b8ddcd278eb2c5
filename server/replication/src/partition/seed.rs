//! Builds a replica from the batches of a backup, with their offsets and leader epochs.
//!
//! ```text
//! compacted batches | snapshot | batches | markers, coordinator records or a gap, ForgetProducers
//!      (staged)                            (in the seed's term)
//! ```
//! Invariant: no checkpoint lies inside the last part, so a seed resumes before it or is complete.
//!
//! All methods may block. Their writes are durable with the engine's next sync.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::rules::succession;
use jangbu_engine::{Aborted, EntryKind, Offset, PartitionLog, Term, at_rest};
use jangbu_remote::proto::{Chain, Extent, Point};
use jangbu_remote::section::{Batch, placeholders};
use prost::Message;

use super::machine::{PartitionMachine, Progress};
use crate::consensus::seed::{self, Seeded, Writer};
use crate::consensus::{ReplicaId, force};
use crate::mutation::{self, Mutation};
use crate::producers::{MarkerTime, OpenTransaction, Producers, checkpoint};
use jangbu_base::protocol::proto::partition as proto;

/// A long log may have had millions of producers. Only the latest can have a batch to retry.
const PRODUCERS_MAX: usize = 10_000;

/// What a replica is built from.
pub struct SeedPlan {
    pub chain: Arc<Chain>,
    /// The start of the chain, if that stays in the object store.
    pub remote: Vec<Extent>,
    pub replica: ReplicaId,
    pub voters: Vec<ReplicaId>,
    /// Above the epoch of every batch. Leaders have later terms.
    pub term: Term,
    /// Whether a retry of a producer's last batches is a duplicate. Not in a topic of another name.
    pub keeps_producers: bool,
    /// The offsets after the chain are those of a link's source, which also ends the open transactions.
    pub is_mirror: bool,
    /// The offset of the first new record, after a gap.
    pub continues_at: Option<Offset>,
    /// The offsets whose records the restore leaves out. They become gaps too.
    pub lost: Vec<Range<i64>>,
}

/// A replica that is being built.
pub struct Seed {
    log: PartitionLog,
    plan: SeedPlan,
    progress: Arc<Progress>,
    /// `None` before the snapshot.
    writer: Option<Writer>,
    /// The epoch of the last staged batch.
    staged: Option<Term>,
    /// Of the batches before the snapshot.
    producers: Producers,
}

impl Seed {
    /// Begins on an empty log, or resumes an earlier seed of the same plan.
    pub fn open(log: PartitionLog, plan: SeedPlan) -> io::Result<Self> {
        force::raise_term(&log, plan.replica, plan.term)?;
        let (progress, producers) = Default::default();
        let mut seed = Self { log, plan, progress, writer: None, staged: None, producers };
        if seed.log.checkpoint().map_err(io::Error::other)?.is_some() {
            seed.writer = Some(seed.resume()?);
        }
        Ok(seed)
    }

    /// The offset from which a seed that was just opened needs batches.
    pub fn wanted(&self) -> i64 {
        self.local_start().max(self.log.state().end_offset.0)
    }

    /// Notes the producers of batches that precede those of the log.
    pub fn recall(&mut self, batches: &[Batch]) {
        for Batch { header, .. } in batches {
            if header.producer_id >= 0 && !header.is_transactional() {
                self.producers.record(header, header.base_offset);
            }
        }
        self.producers.limit(PRODUCERS_MAX, |_| false);
    }

    /// Adds the next batches of the chain.
    pub fn push(&mut self, mut batches: Vec<Batch>) -> io::Result<()> {
        let compacted_end = self.plan.chain.compacted_end;
        let raw = batches.split_off(batches.partition_point(|batch| batch.end() <= compacted_end));
        self.recall(&batches);
        self.stage(&batches)?;
        let Some(first) = raw.first() else { return Ok(()) };
        self.writer(first.start())?;
        let mut end = self.log.state().end_offset.0;
        let mut entries = Vec::with_capacity(raw.len());
        for batch in raw {
            if batch.start() != end || epoch(&batch) >= self.plan.term {
                return Err(missing(end));
            }
            end = batch.end();
            entries.push(entry(epoch(&batch), &batch.header, batch.stored));
        }
        self.progress.tables.lock().limit(PRODUCERS_MAX);
        let writer = self.writer(end)?;
        writer.append(entries)?;
        writer.save_due_checkpoint()
    }

    /// Fills lost offsets. The markers of the open transactions may be among them, so these end here, as `aborted` says of
    /// them. Without that list they are aborted.
    pub fn skip(
        &mut self,
        lost: Range<i64>,
        epoch: i32,
        aborted: Option<&[Aborted]>,
    ) -> io::Result<()> {
        let start = lost.start.max(self.plan.chain.compacted_end).max(self.wanted());
        if start >= lost.end {
            return Ok(());
        }
        self.writer(start)?;
        let outcome = |open: &OpenTransaction| {
            let Some(aborted) = aborted else { return Some(false) };
            let is_it = |one: &&Aborted| {
                one.producer_id == open.producer_id && (one.first..one.marker).contains(&open.first)
            };
            let found = aborted.iter().find(is_it);
            found.map_or(Some(true), |one| (one.marker.0 < lost.end).then_some(false))
        };
        let mut batches = self.markers(0, outcome);
        batches.truncate(usize::try_from(lost.end - start).unwrap_or(usize::MAX));
        let rest = start.saturating_add_unsigned(batches.len() as u64)..lost.end;
        batches.extend(placeholders(rest, epoch));
        let last = self.log.state().last.map(|last| last.term).unwrap_or_default();
        let term = last.max(Term(u64::try_from(epoch).unwrap_or(0)));
        let seeded = |batch: Bytes| {
            Ok(entry(term, &Header::parse_stored(&batch).map_err(io::Error::other)?, batch))
        };
        let entries = batches.into_iter().map(seeded).collect::<io::Result<_>>()?;
        self.writer(start)?.append(entries)
    }

    /// Ends the open transactions, and appends the batches that `epilogue` derives from the log as it is then.
    pub fn finish(
        mut self,
        point: &Point,
        epilogue: impl FnOnce(&PartitionLog) -> io::Result<Vec<Bytes>>,
    ) -> io::Result<()> {
        let (log, term, end) = (self.log.clone(), self.plan.term, self.plan.chain.end);
        if log.state().last.is_some_and(|last| last.term == term) {
            return Ok(());
        }
        let commits = |id| point.committing.iter().any(|one| one.producer_id == id);
        let ends = !self.plan.is_mirror;
        let markers = self.markers(point.time_ms, |open| ends.then(|| commits(open.producer_id)));
        let how = proto::ForgetProducers { keeps_batches: self.plan.keeps_producers };
        let continues_at = self
            .plan
            .continues_at
            .filter(|_| !mutation::is_on(Mutation::NoGap))
            .unwrap_or_default();
        let (progress, lost) = (Arc::clone(&self.progress), std::mem::take(&mut self.plan.lost));
        let writer = self.writer(end)?;
        progress.gaps.lock().extend(lost);
        if log.state().end_offset.0 != end {
            return Err(missing(log.state().end_offset.0));
        }
        let append = |batch: Bytes| {
            let header = Header::parse(&batch).map_err(io::Error::other)?;
            writer.append(vec![entry(term, &header, batch)])
        };
        markers.into_iter().try_for_each(append)?;
        epilogue(&log)?.into_iter().try_for_each(append)?;
        let gap = succession::gap_batches(log.state().end_offset, continues_at).map(|batch| {
            Ok(entry(term, &Header::parse_stored(&batch).map_err(io::Error::other)?, batch))
        });
        writer.append(gap.collect::<io::Result<_>>()?)?;
        let command = Some(proto::command::Command::ForgetProducers(how));
        let payload = proto::Command { command }.encode_to_vec().into();
        writer.append(vec![Seeded { term, kind: EntryKind::Command, payload, offsets: 0 }])?;
        writer.save_checkpoint()
    }

    /// For the open transactions that `is_commit` decides.
    fn markers(
        &self,
        time_ms: i64,
        is_commit: impl Fn(&OpenTransaction) -> Option<bool>,
    ) -> Vec<Bytes> {
        let tables = self.progress.tables.lock();
        let markers = tables.open.iter().filter_map(|open| {
            Some(Marker {
                producer_id: open.producer_id,
                producer_epoch: open.epoch,
                coordinator_epoch: 0,
                is_commit: is_commit(open)?,
            })
        });
        markers.map(|marker| MarkerTime::Appended(time_ms).encode(&marker)).collect()
    }

    fn local_start(&self) -> i64 {
        self.plan.remote.last().map_or(self.plan.chain.start, |last| last.end)
    }

    fn stage(&mut self, batches: &[Batch]) -> io::Result<()> {
        let Some(last) = batches.last() else { return Ok(()) };
        let expanded = batches.iter().map(|batch| at_rest::expand(&batch.stored));
        let expanded = expanded.collect::<Result<_, _>>().map_err(io::Error::other)?;
        let begins = self.staged.replace(epoch(last)).is_none();
        self.log.stage(begins, expanded, None, Box::new(|_| {})).map_err(io::Error::other)
    }

    /// Installs the snapshot if there is none yet. `next` is the base offset of the next batch.
    fn writer(&mut self, next: i64) -> io::Result<&Writer> {
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None => self.install(next).and_then(|()| self.resume())?,
        };
        Ok(self.writer.insert(writer))
    }

    fn install(&self, next: i64) -> io::Result<()> {
        let (SeedPlan { chain, remote, voters, .. }, local_start) =
            (&self.plan, self.local_start());
        // The first batch may begin before the log start.
        let first = Offset(next.min(local_start.max(chain.compacted_end)));
        // Compaction may have left no batch before it.
        if self.staged.is_some() || first.0 > local_start {
            let staged =
                self.log.stage(self.staged.is_none(), Vec::new(), Some(first), Box::new(|_| {}));
            // Unlike entries, staged batches cannot be read until they are written, and the epilogue reads them.
            staged.and_then(|()| self.log.barrier()).map_err(io::Error::other)?;
        }
        let tier = (!remote.is_empty()).then(|| proto::Tier {
            sequence: 1,
            start: chain.start,
            local_start,
            extents: remote.clone(),
            compacted_end: chain.compacted_end,
            ..Default::default()
        });
        let rest = proto::Checkpoint { log_start: local_start, tier, ..Default::default() };
        let position = (self.staged.unwrap_or_default(), first);
        seed::install(&self.log, voters, position, checkpoint::encode(&self.producers, &rest))
    }

    fn resume(&self) -> io::Result<Writer> {
        let progress = Arc::clone(&self.progress);
        let machine = PartitionMachine::new(progress, self.log.clone(), Arc::default());
        Writer::resume(Box::new(machine), &self.log)
    }
}

fn epoch(batch: &Batch) -> Term {
    Term(u64::try_from(batch.header.leader_epoch).unwrap_or(0))
}

fn entry(term: Term, header: &Header, payload: Bytes) -> Seeded {
    Seeded { term, kind: EntryKind::Batch, payload, offsets: header.offset_count() }
}

fn missing(offset: i64) -> io::Error {
    io::Error::other(format!("the backup has no valid batch at offset {offset}"))
}

#[cfg(test)]
mod tests {
    use jangbu_engine::{Engine, Options, PartitionId, RetentionClass};

    use super::*;

    fn open(dir: &tempfile::TempDir, chain: Chain) -> Seed {
        let engine = Engine::open(dir.path(), Options::default(), Arc::new(|_| ())).unwrap();
        let log = engine.log(PartitionId(1), RetentionClass::from_retention_ms(-1)).unwrap();
        let replica = ReplicaId::new(1, 0);
        let plan = SeedPlan {
            chain: Arc::new(chain),
            remote: Vec::new(),
            replica,
            voters: vec![replica],
            term: Term(2),
            keeps_producers: true,
            lost: Vec::new(),
            is_mirror: false,
            continues_at: None,
        };
        Seed::open(log, plan).unwrap()
    }

    fn batches(offsets: Range<i64>) -> Vec<Batch> {
        placeholders(offsets, 1).map(|it| Batch::parse(it).unwrap()).collect()
    }

    #[test]
    fn a_restored_log_keeps_its_start_if_compaction_has_emptied_the_first_offsets() {
        let dir = tempfile::tempdir().unwrap();
        let mut seed =
            open(&dir, Chain { start: 5, compacted_end: 34, end: 36, ..Chain::default() });
        let log = seed.log.clone();
        seed.push(batches(34..36)).unwrap();
        seed.finish(&Point::default(), |_| Ok(Vec::new())).unwrap();
        let state = log.state();
        assert_eq!((state.log_start_offset, state.end_offset), (Offset(5), Offset(36)));
    }

    #[test]
    fn the_epilogue_reads_the_compacted_batches() {
        let dir = tempfile::tempdir().unwrap();
        let mut seed = open(&dir, Chain { compacted_end: 4, end: 4, ..Chain::default() });
        seed.push(batches(0..4)).unwrap();
        let mut end = None;
        let epilogue = |log: &PartitionLog| {
            end =
                log.read(Offset(0), Offset(4), 1 << 20).unwrap().last().map(|it| it.next_offset());
            Ok(Vec::new())
        };
        seed.finish(&Point::default(), epilogue).unwrap();
        assert_eq!(end, Some(Offset(4)));
    }
}
