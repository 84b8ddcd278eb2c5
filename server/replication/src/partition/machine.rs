//! A partition's state machine: committed batches move the high watermark, the last stable offset (LSO) and the producers'
//! state; commands move the log start, and set the remote tier and the state of a mirror.
//!
//! Invariants:
//! - An aborted transaction is in the log's aborted index before the LSO passes its first offset.
//! - The high watermark and the LSO fall only in a rollback or a restore.
//! - Producer state may be newer than the applied entry; the open transactions never are. A snapshot at an older boundary
//!   starts without any: what lies below a boundary is deleted or compacted, so it has no aborted or undecided record.
//!
//! Not here: which batches may be proposed (`tables.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use bytes::Bytes;
use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::{Aborted, EntryKind, Gaps, Offset, Term};
use jangbu_panics::sync::Mutex;
use prost::Message;

use super::Terms;
use super::guards::Guard;
use super::mirror::state::MirrorState;
use super::tables::{Judgement, Tables};
use super::tier::Tier;
use super::waiters::Waiters;
use crate::consensus::{Committed, Log, StateMachine};
use crate::mutation::{self, Mutation};
use crate::producers::{
    Described, MarkerTime, MemoryBudget, OpenTransactions, Refused, Seen, checkpoint,
};
use jangbu_base::protocol::proto::partition as proto;

/// What applying has reached; shared with the partition.
#[derive(Debug, Default)]
pub(super) struct Progress {
    high_watermark: AtomicI64,
    /// The LSO. Stored after the high watermark.
    stable: AtomicI64,
    /// The offset after the last transactional data batch. Stored before the high watermark.
    transactional_end: AtomicI64,
    pub(super) tables: Mutex<Tables>,
    doubtful: AtomicBool,
    /// How often the state was taken from a snapshot: the log may have begun anew each time.
    restored: AtomicU64,
    pub(super) waiters: Waiters,
    pub(super) tier: Tier,
    pub(super) mirror: MirrorState,
    /// Like producer state, it may be newer than the applied entry.
    pub(super) gaps: Mutex<Gaps>,
}

impl Progress {
    pub(super) fn new(budget: Arc<MemoryBudget>) -> Self {
        Self { tables: Mutex::new(Tables::new(budget)), ..Self::default() }
    }

    pub(super) fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Acquire))
    }

    pub(super) fn stable(&self) -> Offset {
        Offset(self.stable.load(Ordering::Acquire))
    }

    /// No applied transactional data batch ends after this offset.
    pub(super) fn transactional_end(&self) -> Offset {
        Offset(self.transactional_end.load(Ordering::Acquire))
    }

    /// How often the state was taken from a snapshot.
    pub(super) fn restored(&self) -> u64 {
        self.restored.load(Ordering::Acquire)
    }

    /// See [`Tables::judge`].
    pub(super) fn judge(
        &self,
        batch: &Header,
        guard: Option<Guard>,
        term: Term,
        follows_lost: impl Fn() -> bool,
    ) -> Result<Judgement, Refused> {
        if batch.producer_id < 0 {
            return Ok(Judgement::Append);
        }
        let mut tables = self.tables.lock();
        if tables.enter(term) {
            tables.judge(batch, guard, follows_lost)
        } else {
            Ok(Judgement::Retry)
        }
    }

    /// Whether a batch of this producer is in flight, or committed at `offset` or behind it.
    pub(super) fn has_taken_since(&self, producer_id: i64, offset: Offset) -> bool {
        self.tables.lock().producers.has_taken_since(producer_id, offset)
    }

    /// Notes that a proposal came to nothing while its leader may still lead: what is remembered as in flight is
    /// not to be relied on.
    pub(super) fn doubt(&self) {
        self.doubtful.store(true, Ordering::Release);
    }

    /// Whether what is in flight is in doubt.
    pub(super) fn is_doubtful(&self) -> bool {
        self.doubtful.load(Ordering::Acquire)
    }

    /// Forgets what was in flight when nothing is any more: what is not in the log by now never will be.
    pub(super) fn forget_in_flight(&self) {
        self.tables.lock().forget_in_flight();
        self.doubtful.store(false, Ordering::Release);
    }

    /// Where a batch is that was sent before, once it is committed.
    pub(super) fn committed(&self, batch: &Header) -> Option<Seen> {
        self.tables.lock().producers.duplicate(batch)
    }

    /// The producers whose batches are applied, by their ids.
    pub(super) fn described(&self) -> Vec<Described> {
        let tables = self.tables.lock();
        let (producers, open) = (tables.producers.clone(), tables.open.clone());
        drop(tables);
        producers.described(&open)
    }

    /// A copy of the producers, which can be scanned without the lock. It shares the spilled ones.
    pub(super) fn producers(&self) -> crate::producers::Producers {
        self.tables.lock().producers.clone()
    }

    /// See [`Tables::expire`]. Each replica does so by itself, as in Kafka.
    pub(super) fn forget_silent_producers(&self, since_ms: i64) {
        self.tables.lock().expire(since_ms);
    }

    /// The last offset of each producer's last committed batch, ascending.
    pub(super) fn last_offsets(&self) -> Vec<Offset> {
        self.producers().last_offsets()
    }

    fn advance(&self, next_offset: Offset, stable: Offset) {
        self.high_watermark.store(next_offset.0, Ordering::Release);
        self.stable.store(stable.0, Ordering::Release);
        self.waiters.notify_all();
    }
}

/// The LSO of a log that is applied up to `next_offset`, regardless of its start.
fn stable_at(next_offset: Offset, first_open: Option<Offset>) -> Offset {
    first_open.map_or(next_offset, |first| first.min(next_offset))
}

/// Applies a partition's entries.
#[derive(Debug)]
pub(crate) struct PartitionMachine<L> {
    progress: Arc<Progress>,
    log: L,
    /// Notified when the first entry of a new leader is applied.
    terms: Arc<Terms>,
    /// Where the log is to begin once it is long enough: a snapshot said so.
    owed_start: Option<Offset>,
    /// A copy of [`OpenTransactions::first`], so that batches without a producer take no lock.
    first_open: Option<Offset>,
    /// A copy of the log start, for the same reason.
    log_start: Offset,
    /// The term of the newest entry that the state includes; 0 if a checkpoint did not say.
    newest_term: Term,
    /// How far the restored producer state reaches. Only a snapshot's lies beyond the high watermark.
    restored_end: Offset,
}

/// The command that moves the log start to `offset`.
pub(super) fn set_log_start(offset: Offset) -> Bytes {
    let command = proto::command::Command::SetLogStart(proto::SetLogStart { offset: offset.0 });
    proto::Command { command: Some(command) }.encode_to_vec().into()
}

impl<L: Log> PartitionMachine<L> {
    pub(super) fn new(progress: Arc<Progress>, log: L, terms: Arc<Terms>) -> Self {
        let machine = Self {
            progress,
            log_start: log.state().log_start_offset,
            log,
            terms,
            owed_start: None,
            first_open: None,
            newest_term: Term(0),
            restored_end: Offset(0),
        };
        machine.advance(Offset(0));
        machine
    }

    /// Publishes the high watermark and the LSO, and wakes whoever waits for them.
    fn advance(&self, next_offset: Offset) {
        let stable = self.stable(next_offset);
        // After a restart, the stored log start can be ahead of what is applied.
        assert!(stable <= next_offset.max(self.log_start), "the LSO is at most the high watermark");
        self.progress.advance(next_offset, stable);
    }

    /// The LSO if the log is applied up to `next_offset`.
    fn stable(&self, next_offset: Offset) -> Offset {
        stable_at(next_offset, self.first_open).max(self.log_start)
    }

    /// Carries out a command that stands at `next_offset` of the log. Applied again after a restart it
    /// does the same, or nothing.
    fn command(&mut self, payload: &[u8], next_offset: Offset) {
        match proto::Command::decode(payload).map(|command| command.command) {
            Ok(Some(proto::command::Command::SetLogStart(asked))) => {
                let start = Offset(asked.offset).min(next_offset);
                self.move_start(start);
                self.progress.tier.delete_before(start);
            }
            Ok(Some(proto::command::Command::SetTier(tier))) => self.progress.tier.apply(tier),
            Ok(Some(proto::command::Command::ForgetProducers(how))) if how.keeps_batches => {
                self.progress.tables.lock().producers.restore(next_offset);
            }
            Ok(Some(proto::command::Command::ForgetProducers(_))) => {
                self.progress.tables.lock().forget_silent(next_offset, i64::MAX);
            }
            Ok(Some(proto::command::Command::Mirror(step))) => {
                if matches!(step.step, Some(proto::mirror_step::Step::Release(_))) {
                    self.progress.tables.lock().forget_silent(next_offset, i64::MAX);
                }
                self.progress.mirror.apply(step);
            }
            Ok(None) => jangbu_log::warn!("skipping a command from a newer version"),
            Err(error) => jangbu_log::error!(%error, "cannot decode a committed command"),
        }
    }

    fn move_start(&mut self, start: Offset) {
        // A log that is closed or deleted meanwhile has nobody left to see its start.
        if let Err(error) = self.log.set_log_start(start) {
            jangbu_log::debug!(%error, "failed to advance the log start offset");
        }
        self.log_start = self.log.state().log_start_offset;
        self.advance(self.progress.high_watermark());
    }

    fn move_owed_start(&mut self, next_offset: Offset) {
        if let Some(start) = self.owed_start.take_if(|start| *start <= next_offset) {
            self.move_start(start);
        }
    }

    /// Takes over a checkpoint's log start: at once up to `next_offset`, the rest when the log is long enough.
    fn owe_start(&mut self, start: Offset, next_offset: Offset) {
        self.owed_start = (start > next_offset).then_some(start);
        self.move_start(start.min(next_offset));
    }

    fn apply_gap(&mut self, entry: &Committed) {
        let (start, end) = (entry.base_offset.0, entry.next_offset.0);
        let mut gaps = self.progress.gaps.lock();
        gaps.add(start..end);
        // The leader reports it. A full batch is followed by another.
        if gaps.end() == end && end - start < i32::MAX.into() {
            self.terms.note(self.log.id());
        }
    }

    fn apply_batch(&mut self, header: &Header, entry: &Committed) {
        let mut tables = self.progress.tables.lock();
        debug_assert_eq!(self.first_open, tables.open.first(), "`first_open` is a current copy");
        tables.apply(header, entry.base_offset);
        if header.is_transactional() {
            self.first_open = tables.open.first();
            self.progress.transactional_end.fetch_max(entry.next_offset.0, Ordering::AcqRel);
        }
    }

    fn apply_marker(&mut self, time: MarkerTime, entry: &Committed) {
        let offset = entry.base_offset;
        let Some(marker) = Marker::parse(entry.payload) else {
            return jangbu_log::error!(%offset, "cannot decode a committed transaction marker");
        };
        let mut tables = self.progress.tables.lock();
        let ended = tables.apply_marker(&marker, time, offset);
        self.first_open = tables.open.first();
        drop(tables);
        let Some(first) = ended.filter(|_| !marker.is_commit) else { return };
        if offset < self.restored_end && mutation::is_on(Mutation::NoAbortedAfterSnapshot) {
            return;
        }
        assert!(first <= offset, "a transaction begins before its marker");
        let stable = stable_at(entry.next_offset, self.first_open);
        let aborted = Aborted { producer_id: marker.producer_id, first, marker: offset, stable };
        // Fails only for a closed or deleted log, which serves no reads and stores no checkpoint.
        if let Err(error) = self.log.add_aborted(aborted) {
            jangbu_log::debug!(%error, "failed to index an aborted transaction");
        }
    }

    /// Forgets the producers' batches from `next_offset` on, which the log has lost.
    fn truncate(&mut self, next_offset: Offset) {
        let mut tables = self.progress.tables.lock();
        tables.producers.truncate(next_offset);
        tables.forget_in_flight();
        self.progress.transactional_end.fetch_min(next_offset.0, Ordering::AcqRel);
        self.restored_end = self.restored_end.min(next_offset);
        self.progress.gaps.lock().truncate(next_offset.0);
    }
}

impl<L: Log> StateMachine for PartitionMachine<L> {
    /// Recording a batch again, and moving the log start where it is, change nothing.
    fn is_idempotent(&self) -> bool {
        true
    }

    fn quiesces(&self) -> bool {
        true
    }

    fn new_term(&mut self, term: Term, next_offset: Offset) {
        let is_newer = self.newest_term != Term(0) && term > self.newest_term;
        if is_newer && next_offset < self.restored_end {
            // A snapshot included entries that this leader lacks, after a forced recovery or a relaxed topic's power cut.
            self.truncate(next_offset);
        }
        if self.newest_term != Term(0) || next_offset >= self.restored_end {
            self.newest_term = self.newest_term.max(term);
        }
        self.progress.tier.begin_term(term, next_offset);
        self.terms.note(self.log.id());
        // Whoever waits here for what another replica gives now.
        self.progress.waiters.notify_all();
    }

    fn apply(&mut self, entry: &Committed) -> Bytes {
        if entry.kind == EntryKind::Command {
            self.command(entry.payload, entry.next_offset);
        }
        if entry.kind != EntryKind::Batch {
            return Bytes::new();
        }
        assert!(
            entry.base_offset >= self.progress.high_watermark(),
            "no offset below the high watermark is applied again"
        );
        match Header::parse_prefix(entry.payload) {
            Ok(header) if header.is_gap() => self.apply_gap(entry),
            Ok(header) if header.producer_id < 0 => {}
            Ok(header) if header.is_control() => self.apply_marker(MarkerTime::of(&header), entry),
            Ok(header) => self.apply_batch(&header, entry),
            Err(error) => {
                jangbu_log::error!(%error, "cannot decode the header of a committed batch")
            }
        }
        assert!(
            self.stable(entry.next_offset) >= self.progress.stable(),
            "applying a batch never lowers the LSO"
        );
        self.move_owed_start(entry.next_offset);
        self.advance(entry.next_offset);
        Bytes::new()
    }

    /// Transactional batches and markers are synced before they commit, so a power cut loses none. Their effects cannot be undone.
    fn roll_back(&mut self, next_offset: Offset) -> bool {
        let is_final = self.log.state().log_start_offset > next_offset
            || self.progress.tier.get().local_start > next_offset.0
            || self.progress.transactional_end() > next_offset
            || self.progress.tables.lock().has_transactional_since(next_offset);
        if is_final {
            return false;
        }
        self.truncate(next_offset);
        self.progress.restored.fetch_add(1, Ordering::AcqRel);
        self.advance(next_offset);
        true
    }

    fn checkpoint(&self) -> Bytes {
        let log_start = self.log.state().log_start_offset.max(self.owed_start.unwrap_or_default());
        let position = self.progress.high_watermark();
        let tables = self.progress.tables.lock();
        let rest = proto::Checkpoint {
            producers: Vec::new(),
            log_start: log_start.0,
            open: tables.open.encode(),
            position: position.0,
            transactional_end: self.progress.transactional_end().0,
            newest_term: self.newest_term.0,
            newest_end: self.restored_end.max(position).0,
            tier: self.progress.tier.checkpoint(),
            mirror: self.progress.mirror.checkpoint(),
            gaps: self.progress.gaps.lock().bounds(),
        };
        checkpoint::encode(&tables.producers, &rest)
    }

    fn checkpoint_bytes(&self) -> u64 {
        self.progress.tables.lock().producers.checkpoint_bytes() as u64
    }

    /// The reset moves the local start, which must not show as the log start.
    fn before_reset(&mut self, snapshot: &[u8]) {
        if let Ok(proto::Checkpoint { tier: Some(tier), .. }) = checkpoint::decode_rest(snapshot) {
            self.progress.tier.merge(tier);
        }
    }

    fn restore(&mut self, bytes: &[u8], next_offset: Offset) -> Result<(), String> {
        let budget = self.progress.tables.lock().producers.budget();
        let (producers, stored) = checkpoint::decode(bytes, budget)?;
        let open = if stored.position == next_offset.0 {
            OpenTransactions::decode(&stored.open)?
        } else {
            OpenTransactions::default()
        };
        if open.has_begun_since(next_offset) {
            return Err(format!("an open transaction begins at or after offset {next_offset}"));
        }
        self.progress.tier.merge(stored.tier.unwrap_or_default());
        self.progress.mirror.restore(stored.mirror.unwrap_or_default());
        *self.progress.gaps.lock() = Gaps::from_bounds(&stored.gaps);
        self.owe_start(Offset(stored.log_start), next_offset);
        self.first_open = open.first();
        (self.newest_term, self.restored_end) =
            (Term(stored.newest_term), Offset(stored.newest_end));
        self.progress.tables.lock().replace(producers, open);
        self.progress.transactional_end.store(stored.transactional_end, Ordering::Release);
        self.progress.restored.fetch_add(1, Ordering::AcqRel);
        self.advance(next_offset);
        Ok(())
    }

    /// This replica keeps uncompacted batches below the snapshot, so it must keep the transactions that they opened too.
    fn merge(&mut self, snapshot: &[u8], next_offset: Offset) -> Result<(), String> {
        let stored = checkpoint::decode_rest(snapshot)?;
        let start = Offset(stored.log_start).max(self.owed_start.unwrap_or_default());
        self.progress.tier.merge(stored.tier.unwrap_or_default());
        self.owe_start(start, next_offset);
        Ok(())
    }
}

#[cfg(test)]
mod fuzz;

#[cfg(test)]
mod tests;
