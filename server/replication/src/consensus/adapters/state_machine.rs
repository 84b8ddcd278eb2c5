//! Drives a [`StateMachine`] with committed entries, and keeps its checkpoint.
//!
//! Invariants:
//! - A checkpoint is queued behind the entries it stands for, so it is never durable without them.
//! - A snapshot that was installed is stored before the log begins anew behind it, or on top of what was staged for it
//!   (`staging.rs`). A log that holds the snapshot's entry is left as it is, and applied (`state_machine/held.rs`).
//! - Within one process an entry is applied once, and never by an instance that was shut down.
//! - No entry is applied at an offset below that of the state, so offsets fall only in a rollback or a restore.
//! - What is applied again after a restart is bounded by [`CHECKPOINT_ENTRIES_MAX`] and
//!   [`CHECKPOINT_BYTES_MAX`], or by the size of a larger checkpoint, never by the length of the log.

mod held;
mod proposals;
mod tenure;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt};
use jangbu_engine::{EntryKind, Index, LogId as EngineLogId, Offset, Term};
use jangbu_panics::sync::Mutex;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};

use self::proposals::Proposals;
pub(crate) use self::tenure::Tenure;
use super::tail::{ENTRY_BYTES, Tail};
use super::transfer::Transfers;
use crate::consensus::shared::api::{Applied, Committed, StateMachine};
use crate::consensus::shared::boundary::{Boundary, Memberships};
use crate::consensus::shared::codec::{self, Checkpoint};
use crate::consensus::shared::log::{self, Log, durably, to_io};
use crate::consensus::shared::types::{
    Entry, LogId, Membership, Payload, SnapshotMeta, StoredMembership, Types,
};

/// A checkpoint is due after this many entries, ...
const CHECKPOINT_ENTRIES_MAX: u32 = 4096;
/// ... or after this much batch data, whichever comes first.
const CHECKPOINT_BYTES_MAX: i64 = 16 << 20;
/// A checkpoint up to this size is cheap, however little it covers.
const SMALL_CHECKPOINT_BYTES: u64 = 1 << 20;
/// Bounds the time of [`State::recover_tail`].
const RECOVERED_ENTRIES_MAX: u64 = 1 << 22;

type Snapshot = openraft::type_config::alias::SnapshotOf<Types, Bytes>;

/// What applying needs of an entry.
pub(crate) enum Content<'a> {
    Blank,
    Membership(Membership),
    Normal(Committed<'a>),
}

/// The state machine of one group. Clones share it.
#[derive(Debug)]
pub(crate) struct Applier<L: Log> {
    shared: Arc<Mutex<State>>,
    /// Held while a checkpoint is made and stored, so that none is stored behind a newer one.
    saving: Arc<Mutex<()>>,
    transfers: Transfers,
    tenure: Tenure,
    log: L,
}

impl<L: Log> Clone for Applier<L> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            saving: Arc::clone(&self.saving),
            transfers: self.transfers.clone(),
            tenure: self.tenure.clone(),
            log: self.log.clone(),
        }
    }
}

#[derive(Debug)]
struct State {
    machine: Box<dyn StateMachine>,
    applied: Option<LogId>,
    memberships: Memberships,
    next_offset: Offset,
    entries_since_checkpoint: u32,
    bytes_since_checkpoint: i64,
    /// Bytes of batches applied since the process started.
    applied_bytes: u64,
    /// What the log keeps, for a machine that is not idempotent.
    tail: Tail,
    /// Where snapshots stand, for an idempotent machine whose log was purged.
    boundary: Option<Boundary>,
    /// Whether a snapshot is stored that this state does not hold yet.
    installing: bool,
    proposals: Proposals,
    /// The last snapshot of another machine.
    snapshot: Option<(SnapshotMeta, Bytes)>,
}

impl State {
    fn new(machine: Box<dyn StateMachine>) -> Self {
        Self {
            machine,
            applied: None,
            memberships: Memberships::default(),
            next_offset: Offset(0),
            entries_since_checkpoint: 0,
            bytes_since_checkpoint: 0,
            applied_bytes: 0,
            tail: Tail::default(),
            boundary: None,
            installing: false,
            proposals: Proposals::default(),
            snapshot: None,
        }
    }

    fn restore(&mut self, checkpoint: Checkpoint) -> io::Result<()> {
        let next_offset = Offset(checkpoint.next_offset);
        self.machine
            .restore(&checkpoint.machine, next_offset)
            .map_err(|why| codec::invalid("checkpoint", why))?;
        self.applied = checkpoint.applied;
        self.proposals = Proposals::default();
        let mut memberships = checkpoint.memberships;
        if memberships.last() != Some(&checkpoint.membership) {
            memberships.push(checkpoint.membership);
        }
        self.memberships = Memberships::new(memberships);
        self.next_offset = next_offset;
        self.boundary = checkpoint.boundary;
        self.entries_since_checkpoint = 0;
        self.bytes_since_checkpoint = 0;
        Ok(())
    }

    /// The state at the entry applied last.
    fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            applied: self.applied,
            membership: self.memberships.last(),
            next_offset: self.next_offset.0,
            machine: self.machine.checkpoint(),
            boundary: self.boundary,
            memberships: if self.machine.is_idempotent() {
                self.memberships.to_vec()
            } else {
                Vec::new()
            },
        }
    }

    /// What another replica begins with: the state at the boundary, or later than that.
    fn snapshot(&self) -> Checkpoint {
        let Some(boundary) = self.boundary else { return self.checkpoint() };
        let membership = self.memberships.at(&boundary.id);
        Checkpoint {
            applied: Some(boundary.id),
            memberships: vec![membership.clone()],
            membership,
            next_offset: boundary.next_offset.0,
            machine: self.machine.checkpoint(),
            boundary: Some(boundary),
        }
    }

    fn apply(&mut self, id: LogId, content: Content<'_>) -> Applied {
        let term = |id: &LogId| id.committed_leader_id().term;
        let newer = self.applied.as_ref().map(term) != Some(term(&id));
        self.applied = Some(id);
        if newer {
            self.machine.new_term(Term(term(&id)), self.next_offset);
        }
        self.entries_since_checkpoint += 1;
        if !self.machine.is_idempotent() {
            let bytes = match &content {
                Content::Normal(entry) => entry.payload.len() as u64,
                Content::Blank | Content::Membership(_) => 0,
            };
            self.tail.push(Index(id.index), ENTRY_BYTES + bytes, self.machine.checkpoint_bytes());
        }
        match content {
            Content::Blank => Applied::nothing(),
            Content::Membership(membership) => {
                self.memberships.push(StoredMembership::new(Some(id), membership));
                if !self.machine.is_idempotent() {
                    self.memberships.forget_before(&id);
                }
                Applied::nothing()
            }
            Content::Normal(entry) => {
                self.next_offset = entry.next_offset;
                let bytes = entry_bytes(entry.kind, entry.payload);
                self.bytes_since_checkpoint += bytes;
                self.applied_bytes += u64::try_from(bytes).unwrap_or(0);
                Applied { base_offset: entry.base_offset, reply: self.machine.apply(&entry) }
            }
        }
    }

    /// Lets the current snapshot stand where the log was purged up to, or later; `stored` is the checkpoint.
    fn stand_at(&mut self, log: &impl Log, purged: EngineLogId, stored: Bytes) -> io::Result<()> {
        if !self.machine.is_idempotent() {
            let last_membership = self.memberships.last();
            let meta = SnapshotMeta { last_log_id: self.applied, last_membership };
            self.snapshot = Some((meta, stored));
        } else if self.boundary.is_none_or(|b| codec::engine_log_id(&b.id) < purged) {
            self.boundary = Some(Boundary::at_purged(log, purged)?);
        }
        Ok(())
    }

    /// Accounts for the entries that a restart finds applied. Their payloads are not read, so they are kept somewhat longer.
    fn recover_tail(&mut self, purged: Option<EngineLogId>) {
        let Some(applied) = self.applied.filter(|_| !self.machine.is_idempotent()) else { return };
        let snapshot_bytes = self.machine.checkpoint_bytes();
        let first = purged.map_or(0, |purged| purged.index.0.saturating_add(1));
        for index in first.max(applied.index.saturating_sub(RECOVERED_ENTRIES_MAX))..=applied.index
        {
            self.tail.push(Index(index), ENTRY_BYTES, snapshot_bytes);
        }
    }

    fn checkpoint_is_due(&self) -> bool {
        let is_due = self.entries_since_checkpoint >= CHECKPOINT_ENTRIES_MAX
            || self.bytes_since_checkpoint >= CHECKPOINT_BYTES_MAX;
        // A checkpoint must not cost more than the entries that it covers.
        is_due && self.covered_bytes() >= self.machine.checkpoint_bytes()
    }

    /// The size of the entries since the last checkpoint.
    fn covered_bytes(&self) -> u64 {
        ENTRY_BYTES * u64::from(self.entries_since_checkpoint)
            + self.bytes_since_checkpoint.unsigned_abs()
    }
}

/// Whether a snapshot holds what it is said to hold; the offset behind it.
///
/// # Errors
/// Why it cannot be installed.
pub(crate) fn check_snapshot(meta: &SnapshotMeta, data: &Bytes) -> Result<Offset, String> {
    let held = Checkpoint::decode(data.clone()).map_err(|e| e.to_string())?;
    if held.applied != meta.last_log_id
        || held.membership != meta.last_membership
        || held.next_offset < 0
        || held.boundary.map(|boundary| boundary.id.index) > held.applied.map(|id| id.index)
    {
        return Err(format!(
            "the snapshot up to {:?} does not match its metadata",
            meta.last_log_id
        ));
    }
    Ok(Offset(held.next_offset))
}

/// The offset behind a snapshot that this node has made.
pub(crate) fn next_offset(snapshot: &Bytes) -> Result<Offset, String> {
    let held = Checkpoint::decode(snapshot.clone()).map_err(|error| error.to_string())?;
    Ok(Offset(held.next_offset))
}

/// The size of an entry. The payload of a batch may be only its header, so its length field counts; other entries have none.
fn entry_bytes(kind: EntryKind, payload: &[u8]) -> i64 {
    if kind != EntryKind::Batch {
        return i64::try_from(payload.len()).unwrap_or(i64::MAX);
    }
    payload.get(8..12).map_or(0, |length| {
        i64::from(i32::from_be_bytes([length[0], length[1], length[2], length[3]]))
    })
}

impl<L: Log> Applier<L> {
    /// The machine as of its last checkpoint.
    ///
    /// # Errors
    /// When the stored checkpoint cannot be read, does not decode, or does not fit the log.
    pub(crate) fn recover(machine: Box<dyn StateMachine>, log: L) -> io::Result<Self> {
        let mut state = State::new(machine);
        if let Some(bytes) = log.checkpoint().map_err(to_io)? {
            let checkpoint = Checkpoint::decode(bytes.clone())?;
            if let Some(applied) = checkpoint.applied.as_ref().map(codec::engine_log_id)
                && !log::holds(&log, applied)
            {
                // Only a snapshot is stored before its log: the process ended before the log began anew behind it. A
                // checkpoint of this replica's own that is ahead of its log means that the log has lost entries.
                let snapshot = checkpoint.boundary.map(|boundary| boundary.id);
                if state.machine.is_idempotent() && snapshot != checkpoint.applied {
                    return Err(codec::invalid(
                        "log",
                        "the last entry precedes the checkpoint".to_owned(),
                    ));
                }
                let next_offset = Offset(checkpoint.next_offset);
                log.reset(applied, next_offset, Box::new(|_| {})).map_err(to_io)?;
            }
            state.restore(checkpoint)?;
            state.recover_tail(log.state().purged);
            if let Some(purged) = log.state().purged {
                state.stand_at(&log, purged, bytes)?;
            }
        }
        if log.state().purged.map(|id| id.index.0) > state.applied.map(|id| id.index) {
            return Err(codec::invalid("log", "entries after the checkpoint are purged"));
        }
        let (saving, transfers, tenure) = Default::default();
        Ok(Self { shared: Arc::new(Mutex::new(state)), saving, transfers, tenure, log })
    }

    /// A handle with a tenure of its own.
    pub(crate) fn for_instance(&self) -> Self {
        Self { tenure: Tenure::default(), ..self.clone() }
    }

    pub(crate) fn tenure(&self) -> Tenure {
        self.tenure.clone()
    }

    /// See [`StateMachine::contradicts`].
    pub(crate) fn contradicts(&self, snapshot: &[u8]) -> bool {
        let Ok(snapshot) = Checkpoint::decode(snapshot) else { return false };
        let state = self.shared.lock();
        snapshot.applied > state.applied && state.machine.contradicts(&snapshot.machine)
    }

    /// Stores a checkpoint at the applied position if anything was applied since the last.
    ///
    /// # Errors
    /// When the engine is closed.
    pub(crate) fn save_checkpoint(&self) -> io::Result<()> {
        let _saving = self.saving.lock();
        let checkpoint = {
            let mut state = self.shared.lock();
            if state.entries_since_checkpoint == 0 || state.installing {
                return Ok(());
            }
            state.entries_since_checkpoint = 0;
            state.bytes_since_checkpoint = 0;
            state.checkpoint()
        };
        self.log.save_checkpoint(checkpoint.encode(), None).map_err(to_io)
    }

    /// The same once enough was applied since the last.
    ///
    /// # Errors
    /// When the engine is closed.
    pub(crate) fn save_due_checkpoint(&self) -> io::Result<()> {
        let due = self.shared.lock().checkpoint_is_due();
        if due { self.save_checkpoint() } else { Ok(()) }
    }

    /// Whether a checkpoint would be small, or no larger than the entries that it covers.
    pub(crate) fn checkpoint_is_cheap(&self) -> bool {
        let state = self.shared.lock();
        state.machine.checkpoint_bytes() <= state.covered_bytes().max(SMALL_CHECKPOINT_BYTES)
    }

    /// Stores a checkpoint even if nothing was applied since the last. False if it cannot now.
    pub(crate) fn force_checkpoint(&self) -> bool {
        self.shared.lock().entries_since_checkpoint += 1;
        self.save_checkpoint().is_ok() && !self.shared.lock().installing
    }

    /// Applies the next entry, which is committed. One that is applied already is skipped.
    ///
    /// # Errors
    /// When the entry has offsets that are applied already, so that the checkpoint cannot be of this log.
    pub(crate) fn apply_committed(&self, entry: Entry) -> io::Result<Applied> {
        let content = match entry.payload {
            EntryPayload::Blank => Content::Blank,
            EntryPayload::Membership(membership) => Content::Membership(membership),
            EntryPayload::Normal(Payload { kind, ref bytes, base_offset, next_offset, .. }) => {
                Content::Normal(Committed { kind, base_offset, next_offset, payload: bytes })
            }
        };
        self.apply_content(entry.log_id, content).map(|(applied, _)| applied)
    }

    /// As [`Applier::apply_committed`]. Also returns whether a checkpoint is due.
    pub(crate) fn apply_content(
        &self,
        id: LogId,
        content: Content<'_>,
    ) -> io::Result<(Applied, bool)> {
        let mut state = self.shared.lock();
        if state.applied.is_some_and(|applied| applied.index >= id.index) {
            return Ok((Applied::nothing(), false));
        }
        if let Content::Normal(entry) = &content
            && entry.base_offset < state.next_offset
        {
            let (offset, applied) = (entry.base_offset, state.next_offset);
            let why = format!("entry {id} is at offset {offset}, but the state reaches {applied}");
            return Err(codec::invalid("log", why));
        }
        let applied = state.apply(id, content);
        state.proposals.complete(id, &applied);
        Ok((applied, state.checkpoint_is_due()))
    }

    /// What other replicas are being sent of the compacted part of the log.
    pub(crate) fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    /// The log it applies.
    pub(crate) fn log(&self) -> &L {
        &self.log
    }

    /// The index of the entry applied last.
    pub(crate) fn applied_index(&self) -> Option<Index> {
        self.shared.lock().applied.map(|id| Index(id.index))
    }

    /// The offset after the entry applied last.
    pub(crate) fn next_offset(&self) -> Offset {
        self.shared.lock().next_offset
    }

    /// The term of the entry applied last.
    pub(crate) fn applied_term(&self) -> Option<Term> {
        self.shared.lock().applied.map(|id| Term(id.committed_leader_id().term))
    }

    /// Bytes of batches applied since the process started.
    pub(crate) fn applied_bytes(&self) -> u64 {
        self.shared.lock().applied_bytes
    }

    /// The last entry that need not be kept for other replicas (`tail.rs`).
    pub(crate) fn purgeable(&self) -> Option<Index> {
        self.shared.lock().tail.purgeable
    }

    /// Who belongs to the group, by what is applied here.
    pub(crate) fn membership(&self) -> StoredMembership {
        self.shared.lock().memberships.last()
    }

    /// Runs `read` on [`Applier::membership`] without a copy, and under the lock.
    pub(crate) fn with_membership<T>(&self, read: impl FnOnce(&StoredMembership) -> T) -> T {
        let (state, none) = (self.shared.lock(), StoredMembership::default());
        read(state.memberships.newest().unwrap_or(&none))
    }

    /// Takes back the entries from `first` on, while no Raft instance runs, and returns the offset of the first record that is
    /// no longer applied. May read the disk.
    ///
    /// # Errors
    /// When one of those entries was purged or compacted, has superseded a compacted record, or changed the members.
    pub(crate) fn roll_back(&self, first: Index) -> io::Result<Offset> {
        let refused =
            |why: &str| io::Error::other(format!("cannot roll back entry {first}: {why}"));
        let kept = Index(first.0.checked_sub(1).ok_or_else(|| refused("it is the first"))?);
        let kept = match self.log.state().purged {
            Some(purged) if purged.index > kept => return Err(refused("it is purged")),
            Some(purged) if purged.index == kept => Boundary::at_purged(&self.log, purged)?,
            _ => Boundary::at(&self.log, kept)?,
        };
        let is_compacted =
            self.log.settled().is_some_and(|compacted| compacted.upto.index >= first);
        if is_compacted || self.log.cleaned_until() > kept.next_offset {
            return Err(refused("it is compacted"));
        }
        let mut state = self.shared.lock();
        if state.applied > Some(kept.id) {
            let is_final = *state.memberships.last().log_id() > Some(kept.id)
                || state.boundary.is_some_and(|boundary| boundary.id > kept.id);
            if is_final || !state.machine.roll_back(kept.next_offset) {
                return Err(refused("the state built from it is final"));
            }
            (state.applied, state.next_offset) = (Some(kept.id), kept.next_offset);
            state.entries_since_checkpoint += 1;
        }
        drop(state);
        codec::save_committed(&self.log, &kept.id).map_err(to_io)?;
        self.save_checkpoint().map(|()| kept.next_offset)
    }

    fn is_idempotent(&self) -> bool {
        self.shared.lock().machine.is_idempotent()
    }

    /// See [`StateMachine::quiesces`].
    pub(crate) fn quiesces(&self) -> bool {
        self.shared.lock().machine.quiesces()
    }

    /// Lets snapshots stand at the entry `upto`, which is applied and not purged. May read the disk. Machines that are
    /// not idempotent have no boundary.
    ///
    /// # Errors
    /// When the entry cannot be read.
    pub(crate) fn move_boundary(&self, upto: Index) -> io::Result<()> {
        let is_behind = |state: &State| state.boundary.is_none_or(|b| b.id.index < upto.0);
        if !self.is_idempotent() || !is_behind(&self.shared.lock()) {
            return Ok(());
        }
        let boundary = Boundary::at(&self.log, upto)?;
        let mut state = self.shared.lock();
        if is_behind(&state) && Some(boundary.id) <= state.applied {
            state.memberships.forget_before(&boundary.id);
            state.boundary = Some(boundary);
        }
        Ok(())
    }
}

impl<L: Log> RaftStateMachine<Types> for Applier<L> {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let state = self.shared.lock();
        Ok((state.applied, state.memberships.last()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let Some(_tenure) = self.tenure.enter().await else {
            // openraft asserts that a successful call has taken all entries, and logs a failed one as an error.
            return entries.try_for_each(|_| std::future::ready(Ok(()))).await;
        };
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let applied = self.apply_committed(entry)?;
            if let Some(responder) = responder {
                responder.send(applied);
            }
        }
        self.save_due_checkpoint()
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Bytes,
    ) -> Result<(), io::Error> {
        let Some(_tenure) = self.tenure.enter().await else { return Ok(()) };
        let checkpoint = Checkpoint::decode(snapshot.clone())?;
        if let Some(last) = meta.last_log_id
            && self.is_idempotent()
            && log::holds(&self.log, codec::engine_log_id(&last))
        {
            return self.install_held(last, &checkpoint).await;
        }
        // Stored first: a start that finds the log behind its checkpoint does what is left to do.
        let stored = snapshot.clone();
        durably(|done| {
            let _saving = self.saving.lock();
            self.shared.lock().installing = true;
            self.log.save_checkpoint(stored, Some(done))
        })
        .await?;
        if let Some(last) = meta.last_log_id.as_ref().map(codec::engine_log_id)
            && !log::holds(&self.log, last)
        {
            let next_offset = Offset(checkpoint.next_offset);
            self.shared.lock().machine.before_reset(&checkpoint.machine);
            durably(|done| self.log.reset(last, next_offset, done)).await?;
        }
        let mut state = self.shared.lock();
        state.restore(checkpoint)?;
        state.installing = false;
        state.snapshot = (!state.machine.is_idempotent()).then(|| (meta.clone(), snapshot));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let state = self.shared.lock();
        if state.boundary.is_some() {
            return Ok(Some(as_snapshot(&state.snapshot())));
        }
        Ok(state.snapshot.clone().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

fn as_snapshot(state: &Checkpoint) -> Snapshot {
    let last_membership = state.membership.clone();
    let meta = SnapshotMeta { last_log_id: state.applied, last_membership };
    Snapshot { meta, snapshot: state.encode() }
}

impl<L: Log> RaftSnapshotBuilder<Types> for Applier<L> {
    type SnapshotData = Bytes;

    /// A snapshot holds the state derived from the log, never its records: followers read those from
    /// the log.
    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let mut snapshot = None;
        durably(|done| {
            let _saving = self.saving.lock();
            let state = self.shared.lock();
            let built = snapshot.insert(as_snapshot(&state.snapshot()));
            if state.installing {
                // What is stored is newer than this.
                done(Ok(()));
                return Ok(());
            }
            let stored = match state.boundary {
                Some(_) => state.checkpoint().encode(),
                None => built.snapshot.clone(),
            };
            drop(state);
            self.log.save_checkpoint(stored, Some(done))
        })
        .await?;
        let snapshot = snapshot.ok_or_else(|| io::Error::other("no snapshot was created"))?;
        if !self.is_idempotent() {
            let (meta, bytes) = (snapshot.meta.clone(), snapshot.snapshot.clone());
            self.shared.lock().snapshot = Some((meta, bytes));
        }
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{Stored, plain};
    use crate::partition::test_machine;

    fn recover(stored: &Stored) -> io::Result<Applier<jangbu_engine::PartitionLog>> {
        Applier::recover(Box::new(test_machine(stored.log.clone())), stored.log.clone())
    }

    #[test]
    fn an_entry_below_the_offset_of_the_checkpoint_is_refused() {
        let stored = Stored::new(&[plain(), plain()]);
        let applied = Some(LogId::new_term_index(1, 0));
        let checkpoint = Checkpoint { applied, next_offset: 5, ..Checkpoint::default() };
        stored.log.save_checkpoint(checkpoint.encode(), None).unwrap();
        let applier = recover(&stored).unwrap();
        let payload = Payload::new(EntryKind::Batch, plain());
        let payload = Payload { base_offset: Offset(1), next_offset: Offset(2), ..payload };
        let log_id = LogId::new_term_index(1, 1);
        let entry = Entry { log_id, payload: EntryPayload::Normal(payload) };
        assert!(applier.apply_committed(entry).is_err());
        assert_eq!(applier.applied_index(), Some(Index(0)));
    }

    #[test]
    fn a_log_that_is_purged_beyond_its_checkpoint_is_refused() {
        let stored = Stored::new(&[plain(), plain()]);
        stored.log.purge(EngineLogId { term: Term(1), index: Index(0) }).unwrap();
        assert!(recover(&stored).is_err());
    }

    #[test]
    fn a_snapshot_with_a_boundary_beyond_its_last_entry_is_refused() {
        let check = |index| {
            let id = LogId::new_term_index(1, index);
            let snapshot = as_snapshot(&Checkpoint {
                applied: Some(LogId::new_term_index(1, 5)),
                boundary: Some(Boundary { id, next_offset: Offset(0) }),
                ..Checkpoint::default()
            });
            check_snapshot(&snapshot.meta, &snapshot.snapshot)
        };
        assert_eq!(check(5), Ok(Offset(0)));
        assert!(check(6).is_err());
    }

    #[test]
    fn the_text_of_a_command_is_not_taken_for_a_batch_length() {
        assert_eq!(entry_bytes(EntryKind::Command, b"a name of a topic"), 17);
        assert_eq!(entry_bytes(EntryKind::Batch, b"\0\0\0\0\0\0\0\0\0\0\x01\0"), 256);
    }
}
