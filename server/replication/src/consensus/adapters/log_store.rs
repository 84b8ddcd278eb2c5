//! openraft's log storage on a partition log of the engine.
//!
//! Vote and log writes of a group go through the engine's one queue and so keep one order; entries are
//! readable when `append` returns and reported flushed only after the sync.
//!
//! Not here: what the entries mean (`state_machine.rs`), how they are stored (the engine).

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::{Stream, stream};
use jangbu_base::platform::spawn_blocking;
use jangbu_engine::{Error as EngineError, Index, LogId as EngineLogId, PayloadPart};
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};

use super::patience::Patience;
use super::reading;
use crate::consensus::shared::boundary::Boundary;
use crate::consensus::shared::entries::{APPLY_BYTES_MAX, from_engine, stand_in, to_engine};
use crate::consensus::shared::log::{Log, corrupt_index, durably, holds, to_io};
use crate::consensus::shared::turns::Turns;
use crate::consensus::shared::types::{Entry, LogId, Types, Vote, log_id};
use crate::consensus::shared::write_gate::WriteGate;
use crate::consensus::shared::{codec, reads};

/// A group's log. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct LogStore<L> {
    log: L,
    turns: Arc<Turns>,
    gate: Arc<WriteGate>,
    patience: Arc<Patience>,
}

impl<L: Log> LogStore<L> {
    pub(crate) fn new(log: L, turns: Arc<Turns>, gate: Arc<WriteGate>) -> Self {
        Self { log, turns, gate, patience: Arc::default() }
    }

    pub(crate) fn with_patience(self, patience: Arc<Patience>) -> Self {
        Self { patience, ..self }
    }

    /// What applying needs of the entries in `[start, end)`, once they are repaired.
    async fn read_repaired(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut read = self.read(start, end, PayloadPart::Header).await;
        while let Err(error) = read {
            let faulty = corrupt_index(&error).map_or(start, |index| index.0);
            self.patience.wait(self.log.id(), error).await?;
            read = self.read(faulty, faulty + 1, PayloadPart::Header).await;
            if read.is_ok() {
                read = self.read(start, end, PayloadPart::Header).await;
            }
            if self.patience.stopping.is_cancelled() {
                // The next instance may be applying them already.
                return Err(io::Error::other("the replica has stopped"));
            }
        }
        read
    }

    /// All entries in `[start, end)`; from memory when they are there, else on a thread for blocking
    /// work.
    async fn read(&self, start: u64, end: u64, part: PayloadPart) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        let (mut next, mut stop) = (start, end);
        while next < end {
            let found = match self.read_some(next, stop, APPLY_BYTES_MAX, part).await {
                Ok(found) => found,
                Err(error) => match corrupt_index(&error) {
                    Some(index) if (next + 1..stop).contains(&index.0) => {
                        stop = index.0;
                        continue;
                    }
                    Some(_) => vec![self.outline(Index(next)).await.ok_or(error)?],
                    None => return Err(error),
                },
            };
            stop = end;
            let Some(last) = found.last() else { break };
            next = last.log_id.index + 1;
            entries.extend(found);
        }
        Ok(entries)
    }

    /// What is applied in place of a batch of which no replica has a copy, so that the rest of the log is served.
    async fn outline(&self, index: Index) -> Option<Entry> {
        let log = self.log.clone();
        self.patience.repairs.lost(log.id()).iter().find(|fault| fault.entries.contains(&index))?;
        from_engine(reads::on_disk(move || log.outline(index)).await.ok()?.ok()??).ok()
    }

    async fn read_some(
        &self,
        start: u64,
        end: u64,
        bytes_max: usize,
        part: PayloadPart,
    ) -> io::Result<Vec<Entry>> {
        let log = self.log.clone();
        let read = move || match part {
            PayloadPart::Full => log.stored_entries(Index(start), Index(end), bytes_max),
            PayloadPart::Header => log.entries(Index(start), Index(end), bytes_max, part),
        };
        let found = reads::from(&self.log, Index(start), read).await?;
        found.map_err(to_io)?.into_iter().map(from_engine).collect()
    }

    /// How much of what openraft lets go may go: no batch above the log start that is not compacted. A replica that was sent
    /// a snapshot of what it has in its log keeps that, and has not compacted it yet.
    async fn purgeable(&self, upto: EngineLogId) -> io::Result<Option<EngineLogId>> {
        let compacted = self.log.settled();
        if compacted.is_some_and(|compacted| compacted.upto.index >= upto.index) {
            return Ok(Some(upto));
        }
        let (log, index) = (self.log.clone(), upto.index);
        let read = move || Boundary::find(&log, index);
        let found = reads::from(&self.log, index, read).await?;
        let start = self.log.state().log_start_offset;
        let start = compacted.map_or(start, |compacted| compacted.next_offset.max(start));
        let is_needed = found?.is_some_and(|boundary| boundary.next_offset > start);
        Ok(if is_needed { compacted.map(|compacted| compacted.upto) } else { Some(upto) })
    }

    /// The half-open range of stored indexes that `range` covers.
    fn clamp(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let state = self.log.state();
        let first = state.purged.map_or(0, |id| id.index.0 + 1);
        let end = state.last.map_or(0, |id| id.index.0 + 1);
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let stop = match range.end_bound() {
            Bound::Included(index) => index.saturating_add(1),
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        (start.max(first), stop.min(end))
    }
}

/// Refuses entries that are not exactly `[start, end)`, because applying must skip none.
fn without_gap(entries: Vec<Entry>, start: u64, end: u64) -> io::Result<Vec<Entry>> {
    if !entries.iter().map(|entry| entry.log_id.index).eq(start..end) {
        return Err(codec::invalid("log", format!("entries in [{start}, {end}) are missing")));
    }
    Ok(entries)
}

/// The last log id of each term within `range`, from the engine's epoch table instead of a binary
/// search over the log.
fn key_log_ids(epochs: &[jangbu_engine::Epoch], range: &RangeInclusive<LogId>) -> Vec<LogId> {
    let (start, end) = (range.start().index, range.end().index);
    let next_firsts = epochs.iter().skip(1).map(|e| e.first_index.0).chain([end + 1]);
    epochs
        .iter()
        .zip(next_firsts)
        .map(|(epoch, next_first)| (epoch.term.0, next_first.saturating_sub(1).min(end)))
        .zip(epochs)
        .filter(|((_, last), epoch)| *last >= start && epoch.first_index.0 <= end)
        .map(|((term, last), _)| LogId::new_term_index(term, last))
        .collect()
}

impl<L: Log> RaftLogReader<Types> for LogStore<L> {
    /// Only a start reads this, to find memberships and to apply again what is behind the checkpoint:
    /// neither needs more than a batch's header, or a whole marker.
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = self.clamp(&range);
        // Of the applied entries it reads only the log's first, for its id.
        if start + 1 == end && Some(Index(start)) <= self.patience.applied {
            return Ok(Vec::from_iter(stand_in(&self.log, Index(start))));
        }
        match self.read(start, end, PayloadPart::Header).await {
            Err(error) if corrupt_index(&error).is_some() => {
                self.patience.met_damage.store(true, Ordering::Release);
                Err(error)
            }
            read => read,
        }
    }

    /// Only applying reads this stream, and applying needs no more than a batch's header, or a whole marker.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = self.clamp(&range);
        // The worker of a stopped instance can ask for entries that its successor has removed.
        let is_cut = start >= end || range.contains(&end);
        let entries = if is_cut && self.patience.stopping.is_cancelled() {
            Err(io::Error::other("the replica has stopped"))
        } else {
            let entries = self.read_repaired(start, end).await;
            entries.and_then(|entries| without_gap(entries, start, end))
        };
        let items = match entries {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        };
        stream::iter(items)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.log.vote().map(|bytes| codec::decode_vote(&bytes)).transpose()
    }

    /// An error would stop the replica, and the group may need its vote. So a corrupt entry gets a stand-in, as one does that
    /// the follower may not need.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        mut end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let Some(bytes_max) = reading::admit(start, end).await else {
            return Ok(Vec::from_iter(stand_in(&self.log, Index(start))));
        };
        loop {
            match self.read_some(start, end, bytes_max, PayloadPart::Full).await {
                Err(error) => match corrupt_index(&error) {
                    Some(index) if (start + 1..end).contains(&index.0) => end = index.0,
                    Some(_) => return Ok(Vec::from_iter(stand_in(&self.log, Index(start)))),
                    None => return Err(error),
                },
                // A purge has overtaken the stream. openraft sends a heartbeat in place of no entries.
                Ok(entries) if entries.first().is_some_and(|first| first.log_id.index != start) => {
                    return Ok(Vec::new());
                }
                read => return read,
            }
        }
    }

    async fn get_key_log_ids(
        &mut self,
        range: RangeInclusive<LogId>,
    ) -> Result<Vec<LogId>, io::Error> {
        Ok(key_log_ids(&self.log.epochs(), &range))
    }
}

impl<L: Log> RaftLogStorage<Types> for LogStore<L> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let state = self.log.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(log_id),
            last_log_id: state.last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote = codec::encode_vote(vote);
        // A leader that resumes its term saves the vote with which the instance started, and that is durable.
        if self.log.vote().as_ref() == Some(&vote) {
            return Ok(());
        }
        self.gate.pass(&self.log).await;
        durably(|done| self.log.save_vote(vote, done)).await
    }

    /// Lazy by design: a lost value only means that a little more is applied again at start.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.gate.pass(&self.log).await;
        match committed {
            Some(id) => codec::save_committed(&self.log, &id).map_err(to_io),
            None => Ok(()),
        }
    }

    /// After a rollback and a crash, the stored value may name a truncated entry.
    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let stored = self.log.committed().map(|bytes| codec::decode_log_id(&bytes)).transpose()?;
        Ok(stored.filter(|id| holds(&self.log, codec::engine_log_id(id))))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.gate.pass(&self.log).await;
        let entries = entries.into_iter().map(|entry| to_engine(self.turns.admit(entry))).collect();
        let done = Box::new(move |result: Result<(), EngineError>| {
            callback.io_completed(result.map_err(to_io));
        });
        self.log.append(entries, done).map_err(to_io)
    }

    /// No later write can overtake this: openraft's core awaits it to the end, and a shutdown waits for the core.
    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        loop {
            let log = self.log.clone();
            let truncate = move || log.truncate_after(last.map(|id| Index(id.index)));
            let truncated =
                if L::IN_MEMORY { truncate() } else { spawn_blocking(truncate).await? };
            let Err(error) = truncated else { return Ok(()) };
            self.patience.wait(self.log.id(), to_io(error)).await?;
        }
    }

    async fn purge(&mut self, id: LogId) -> Result<(), io::Error> {
        let upto = self.purgeable(codec::engine_log_id(&id)).await;
        match upto.and_then(|upto| upto.map_or(Ok(()), |upto| self.log.purge(upto).map_err(to_io)))
        {
            // The entries go with the next purge.
            Err(error) if corrupt_index(&error).is_some() => Ok(()),
            purged => purged,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use bytes::Bytes;
    use futures_util::FutureExt;
    use jangbu_engine::{Engine, Options, PartitionId, RetentionClass};
    use openraft::EntryPayload;
    use openraft::storage::RaftLogStorage;

    use super::{Entry, LogId, LogStore, without_gap};

    #[test]
    fn entries_with_a_gap_are_not_applied() {
        let is_whole = |indexes: &[u64]| {
            let blank = |index: &u64| Entry {
                log_id: LogId::new_term_index(1, *index),
                payload: EntryPayload::Blank,
            };
            without_gap(indexes.iter().map(blank).collect(), 3, 6).is_ok()
        };
        assert!(is_whole(&[3, 4, 5]));
        assert!(!is_whole(&[4, 5]));
        assert!(!is_whole(&[3, 5]));
        assert!(!is_whole(&[3, 4]));
    }

    /// The runtime has one thread, which a blocking write would keep from ever releasing the disk.
    #[tokio::test]
    async fn a_full_write_queue_does_not_block_the_runtime() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { queue_bytes_max: 4 << 20, ..Options::default() };
        let engine =
            Engine::open(dir.path(), options, Arc::new(|error| panic!("{error}"))).unwrap();
        let log = engine.log(PartitionId(7), RetentionClass::from_retention_ms(-1)).unwrap();
        // A completion that does not return stands for a sync that takes long.
        let ((entered, is_stalled), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let stall = Box::new(move |_| {
            entered.send(()).unwrap();
            let _ = released.recv_timeout(std::time::Duration::from_secs(30));
        });
        log.save_vote(Bytes::new(), stall).unwrap();
        is_stalled.recv().unwrap();
        while !log.is_queue_full() {
            log.save_vote(vec![0; 1 << 20].into(), Box::new(|_| ())).unwrap();
        }
        let mut store = LogStore::new(log, Arc::default(), Arc::default());
        let mut saving = std::pin::pin!(store.save_committed(Some(LogId::new_term_index(1, 1))));
        assert!(saving.as_mut().now_or_never().is_none(), "it waits without blocking");
        drop(release);
        saving.await.unwrap();
    }
}
