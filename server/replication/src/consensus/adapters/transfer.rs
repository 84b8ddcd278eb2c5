//! Sends a follower what was compacted below a snapshot, before the snapshot itself.
//!
//! A leader whose log begins below the offset where its snapshot stands has records there that no entry brings any more:
//! they were compacted and they were purged. They go in pieces over the lane of the entries, one at a time, each durable
//! at the follower when it is acknowledged, and no faster than a replica that is being added may be sent entries. However
//! long all of it takes, only a piece has a time limit. What is cut off is begun anew.
//!
//! Invariant: while a replica is sent the compacted part, that part is not cleaned and nothing more is purged: a record that
//! was sent must not come back because its tombstone has gone meanwhile, and the entries behind the snapshot are needed next.
//!
//! Not here: the other end (`staging.rs`).

mod decided;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::{Entry, Index, Offset};
use openraft::base::BoxFuture;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

use crate::consensus::shared::fingerprint::fingerprint;
use crate::consensus::shared::log::{Log, id_at};
use crate::consensus::shared::reads;
use crate::consensus::shared::types::{LogId, log_id};

/// Bytes of batches in a piece, about; a batch is never cut.
pub(crate) const PIECE_BYTES: usize = 1 << 20;
/// How long a replica may take to make a piece durable.
pub(crate) const PIECE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a piece is sent again that got no response, and the pause before.
pub(crate) const ATTEMPTS: u32 = 10;
pub(crate) const PAUSE: Duration = Duration::from_millis(500);

/// Transfers of a log's compacted part hold it for reading, whatever changes that part for writing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Transfers(Arc<RwLock<()>>);

impl Transfers {
    /// Lets nobody change the compacted part.
    async fn begin(&self) -> OwnedRwLockReadGuard<()> {
        Arc::clone(&self.0).read_owned().await
    }

    /// Lets no transfer begin; `None` while one is under way.
    pub(crate) fn keep_off(&self) -> Option<OwnedRwLockWriteGuard<()>> {
        Arc::clone(&self.0).try_write_owned().ok()
    }
}

/// The indexes of a leader's log that a follower can be asked for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Span {
    /// The last purged entry, or else the first.
    pub(crate) first: u64,
    /// The last entry before the leader's term.
    pub(crate) inherited: Option<u64>,
    pub(crate) last: u64,
}

/// A leader's log, as far as its requests need more of it than openraft reads.
pub(crate) trait Source: fmt::Debug + Send + Sync {
    /// `None` if the log is empty or has entries after `term`.
    fn span(&self, term: u64) -> Option<Span>;
    /// `None` below [`Span::first`].
    fn id_at(&self, index: Index) -> Option<LogId>;
    /// See [`fingerprint`].
    fn fingerprint(&self, index: Index) -> BoxFuture<'static, Option<u32>>;
    /// The log start.
    fn start(&self) -> Offset;
    /// Lets nobody change what is compacted.
    fn hold(&self) -> BoxFuture<'static, OwnedRwLockReadGuard<()>>;
    /// The next batches from `from` on, below `until`: none when there are no more.
    fn batches(
        &self,
        from: Offset,
        until: Offset,
    ) -> BoxFuture<'static, Result<Vec<Entry>, String>>;
}

/// The compacted part of a log.
#[derive(Debug)]
pub(crate) struct CompactedSource<L> {
    log: L,
    transfers: Transfers,
}

impl<L: Log> CompactedSource<L> {
    pub(crate) fn new(log: L, transfers: Transfers) -> Self {
        Self { log, transfers }
    }
}

impl<L: Log> Source for CompactedSource<L> {
    fn span(&self, term: u64) -> Option<Span> {
        let state = self.log.state();
        let last = state.last.filter(|last| last.term.0 <= term)?.index.0;
        let own = self.log.epochs().into_iter().rfind(|epoch| epoch.term.0 == term);
        let inherited = own.and_then(|epoch| epoch.first_index.0.checked_sub(1));
        Some(Span { first: state.purged.map_or(0, |purged| purged.index.0), inherited, last })
    }

    fn id_at(&self, index: Index) -> Option<LogId> {
        match self.log.state().purged.filter(|purged| purged.index >= index) {
            Some(purged) => (purged.index == index).then(|| log_id(purged)),
            None => id_at(&self.log, index).map(log_id),
        }
    }

    fn fingerprint(&self, index: Index) -> BoxFuture<'static, Option<u32>> {
        Box::pin(fingerprint(self.log.clone(), index))
    }

    fn start(&self) -> Offset {
        self.log.state().log_start_offset
    }

    fn hold(&self) -> BoxFuture<'static, OwnedRwLockReadGuard<()>> {
        let transfers = self.transfers.clone();
        Box::pin(async move { transfers.begin().await })
    }

    fn batches(
        &self,
        from: Offset,
        until: Offset,
    ) -> BoxFuture<'static, Result<Vec<Entry>, String>> {
        let log = self.log.clone();
        Box::pin(async move {
            let read = move || below(&log, from, until);
            let found = if L::IN_MEMORY {
                read()
            } else {
                reads::on_disk(read).await.map_err(|error| error.to_string())?
            };
            found.map_err(|error| error.to_string())
        })
    }
}

/// What lies below `until`, compacted or not: a replica that was sent a snapshot whose entries it held has not compacted
/// them all. The receiver stores everything as compacted, so aborted batches are left out.
fn below<L: Log>(log: &L, from: Offset, until: Offset) -> jangbu_engine::Result<Vec<Entry>> {
    let from = from.max(log.state().log_start_offset);
    let compacted = log.settled().map_or(Offset(0), |compacted| compacted.next_offset);
    if from < compacted.min(until) {
        let found = log.settled_batches(from, compacted.min(until), PIECE_BYTES)?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    let mut from = from.max(compacted);
    while from < until {
        let found = log.read(from, until, PIECE_BYTES)?;
        let Some(next) = end(&found) else { break };
        let found = decided::without_aborted(log, found)?;
        if !found.is_empty() {
            return Ok(found);
        }
        from = next;
    }
    Ok(Vec::new())
}

/// The offset behind the last of some batches.
pub(crate) fn end(batches: &[Entry]) -> Option<Offset> {
    batches.last().map(Entry::next_offset)
}

/// The batches themselves.
pub(crate) fn payloads(batches: Vec<Entry>) -> Vec<Bytes> {
    batches.into_iter().map(|entry| entry.payload).collect()
}
