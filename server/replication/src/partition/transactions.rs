//! Transactions on one partition: verification, markers, the last stable offset (LSO) and `read_committed` reads.
//!
//! Invariants:
//! - Log start <= LSO <= high watermark, and every aborted transaction that starts below the LSO is in the aborted index.
//! - Markers take the same order as batches, so a batch is judged with every marker that precedes it in the log.
//! - A read lists every aborted transaction whose records it returns.
//!
//! Not here: the rules (`tables.rs`, `guards.rs`), applying (`machine.rs`), the aborted index (the engine).

use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::{Aborted, Entry, EntryKind, Offset};

use super::append::Step;
use super::{Appending, Error, Guard, OpenTransaction, Partition};
use crate::consensus::Log;
use crate::mutation;
use crate::producers::MarkerTime;

/// How often a read is tried while compaction or retention keeps overtaking it. It then returns nothing.
const READ_ATTEMPTS: usize = 4;

/// A marker to append.
#[derive(Debug, Clone, Copy)]
struct Ending {
    marker: Marker,
    is_v2: bool,
    time: MarkerTime,
}

impl<L: Log> Partition<L> {
    /// The offset below which every transaction is decided. Read it before [`Partition::bounds`] to get one that is not above
    /// that high watermark.
    pub fn last_stable(&self) -> Offset {
        self.progress.stable()
    }

    /// The open transactions, oldest first.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.progress.tables.lock().open.iter().copied().collect()
    }

    /// The guard for a transactional batch, to be taken before its coordinator is asked. `None` if the producer's transaction
    /// is open here, or proposed, in this epoch: then nobody has to be asked.
    ///
    /// # Errors
    /// [`Error::NotLeader`]; [`Error::Refused`] for a fenced epoch.
    pub fn verification(&self, producer_id: i64, epoch: i16) -> Result<Option<Guard>, Error> {
        let leadership = self.group.leadership();
        if !leadership.local {
            return Err(self.not_leading());
        }
        let mut tables = self.progress.tables.lock();
        if !tables.enter(leadership.term) {
            return Err(Error::NotLeader);
        }
        Ok(tables.verification(producer_id, epoch)?)
    }

    /// Appends an operator's marker and waits until it is applied. A repeated one is appended again, as in Kafka. `now_ms`
    /// has no effect on which decisions count as repeated.
    ///
    /// # Errors
    /// [`Error::Refused`] for a stale producer or coordinator epoch; otherwise as [`Partition::append_guarded`] and
    /// [`Appending::appended`].
    #[boxed]
    pub async fn append_marker(
        self: &Arc<Self>,
        marker: Marker,
        is_v2: bool,
        now_ms: i64,
    ) -> Result<(), Error> {
        self.end_transaction(Ending { marker, is_v2, time: MarkerTime::Appended(now_ms) }).await
    }

    /// Like [`Partition::append_marker`], but a repeated marker is not appended. In version 1 the epochs do not tell a late
    /// copy from the marker of the next transaction, which it would end. So `decided_ms` must be the same in every copy, and
    /// larger for each later transaction of the producer within one coordinator epoch.
    ///
    /// # Errors
    /// As [`Partition::append_marker`].
    #[boxed]
    pub async fn append_decision(
        self: &Arc<Self>,
        marker: Marker,
        is_v2: bool,
        decided_ms: i64,
    ) -> Result<(), Error> {
        self.end_transaction(Ending { marker, is_v2, time: MarkerTime::Decided(decided_ms) }).await
    }

    async fn end_transaction(self: &Arc<Self>, ending: Ending) -> Result<(), Error> {
        if self.has_abdicated() {
            return Err(Error::NotLeader);
        }
        let writing = async {
            if let Some(appending) = self.propose_marker(ending).await? {
                appending.appended().await?;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            written = writing => written,
            error = self.abdicated() => Err(error),
        }
    }

    /// `None` if the marker is applied already.
    async fn propose_marker(
        self: &Arc<Self>,
        Ending { marker, is_v2, time }: Ending,
    ) -> Result<Option<Appending<L>>, Error> {
        let (order, round) = self.take_order(-1).await?;
        if self.is_mirror() && !self.has_own_transaction(marker.producer_id) {
            // The source ends a mirror's transactions, and a local coordinator must not wait for that.
            return if matches!(time, MarkerTime::Decided(_)) {
                Ok(None)
            } else {
                Err(Error::Mirror)
            };
        }
        let judged = {
            let mut tables = self.progress.tables.lock();
            if !tables.enter(round.term) {
                return Err(Error::NotLeader);
            }
            let known = tables.producers.get(marker.producer_id);
            let is_applied = known.is_some_and(|known| known.has_marker(&marker, time));
            if is_applied || mutation::skips_marker() {
                return Ok(None);
            }
            tables.judge_marker(&marker, is_v2)
        };
        if let Err(refused) = judged {
            drop(order);
            // A refusal is final for the coordinator, so a deposed leader must not give one.
            self.group.linearize().await?;
            return Err(refused.into());
        }
        let proposed =
            self.group.propose_in_turn(round.term, EntryKind::Batch, time.encode(&marker)).await;
        let step = Step::Proposed(proposed.inspect_err(|_| self.progress.doubt())?);
        Ok(Some(Appending { partition: Arc::clone(self), step, round }))
    }

    /// [`Partition::read_committed`] over two functions. `read(until)` gives batches from `from` on.
    /// `list(end)` gives the aborted transactions that overlap `from..end`.
    ///
    /// Compaction drops an aborted transaction from the log and from the index. Batches that were read before that must not be
    /// paired with a list from after it.
    pub(crate) async fn read_committed_with<R, A>(
        &self,
        from: Offset,
        read: impl Fn(Offset) -> R,
        list: impl Fn(Offset) -> A,
    ) -> Result<(Vec<Entry>, Vec<Aborted>), Error>
    where
        R: Future<Output = Result<Vec<Entry>, Error>>,
        A: Future<Output = Result<Vec<Aborted>, Error>>,
    {
        for _ in 0..READ_ATTEMPTS {
            let mut until = self.last_stable();
            if until < from {
                // Up to the high watermark an offset is in range, with nothing to read yet.
                until = from.min(self.bounds().high_watermark);
            }
            // Read after `until`, so that it covers every transactional batch below that.
            if self.progress.transactional_end() <= from {
                return Ok((read(until).await?, Vec::new()));
            }
            let floor = self.log.aborted_floor();
            let batches = read(until).await?;
            let end = batches.last().map_or(from, Entry::next_offset);
            if end <= floor || !batches.iter().any(is_transactional) {
                return Ok((batches, Vec::new()));
            }
            let aborted = list(end).await?;
            if self.log.aborted_floor() <= floor.max(from) {
                return Ok((batches, aborted));
            }
        }
        Ok((Vec::new(), Vec::new()))
    }
}

fn is_transactional(batch: &Entry) -> bool {
    Header::parse_stored(&batch.payload).ok().is_none_or(|header| header.is_transactional())
}

impl Partition {
    /// As [`Partition::read`], below the LSO, with the aborted transactions that overlap the batches.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    pub async fn read_committed(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> Result<(Vec<Entry>, Vec<Aborted>), Error> {
        let local = |from| self.read_committed_local(from, bytes_max);
        self.read_either(from, self.last_stable(), bytes_max, local).await
    }

    async fn read_committed_local(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> Result<(Vec<Entry>, Vec<Aborted>), Error> {
        let read = move |until| self.read_local(from, until, bytes_max);
        let list = move |end| async move {
            match self.log.aborted_cached(from, end) {
                Some(aborted) => Ok(aborted),
                None => self.on_disk(move |log| log.aborted(from, end)).await,
            }
        };
        self.read_committed_with(from, read, list).await
    }
}
