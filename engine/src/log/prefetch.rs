//! Reads batches into the read cache before consumers ask for them, those of several logs together.
//!
//! The rows of all logs are read first, and then their batches from the payload files, in the order in which they lie there.
//!
//! Invariant: a run ends before its first batch that could not be read. The consumer's own read then meets the error.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::read::{Deferred, READ_AT_ONCE_MAX};
use super::{Budget, PartitionLog};
use crate::encoding::at_rest;
use crate::encoding::entry::Entry;
use crate::encoding::record::Pointer;
use crate::error::Result;
use crate::ids::Offset;
use crate::state::read_cache::Version;
use crate::store::payload::are_interleaved;
use crate::write::core::Core;

/// Read buffers that batches may keep beyond the read cache's limit, for those that are prefetched or being sent.
const LENT_BYTES: usize = 32 << 20;

/// A run whose batches in payload files are still empty.
struct Planned<'a> {
    log: &'a PartitionLog,
    version: Version,
    from: Offset,
    batches: Vec<Entry>,
    deferred: Vec<Deferred>,
}

impl Planned<'_> {
    /// Returns whether the run is complete.
    fn keep(mut self) -> bool {
        let unread = self.batches.iter().position(|it| it.payload.is_empty());
        self.batches.truncate(unread.unwrap_or(usize::MAX));
        self.log.keep(self.version, self.from, &Arc::new(self.batches), true);
        unread.is_none()
    }
}

impl PartitionLog {
    /// Reads batches into the read cache, where they stay until they are served: for two seconds at least, and for up to
    /// a minute while the cache has room. The caller limits
    /// [`PartitionLog::prefetched_bytes`].
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn prefetch(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<()> {
        let planned = self.plan(from, until, bytes_max)?;
        if !complete(&self.handle.core, planned.into_iter().collect()) {
            self.read_behind(from, until, Budget::new(bytes_max), None)?;
        }
        Ok(())
    }

    /// As [`PartitionLog::prefetch`] for each of `reads`, which are of one engine. Neighbors in a payload file share a request.
    /// What cannot be read is left out.
    pub fn prefetch_together(reads: &[(Self, Offset, Offset, usize)]) {
        let Some((first, ..)) = reads.first() else { return };
        let core = &first.handle.core;
        let own = reads.iter().filter(|(log, ..)| Arc::ptr_eq(&log.handle.core, core));
        let planned =
            own.filter_map(|(log, from, until, bytes)| log.plan(*from, *until, *bytes).ok()?);
        complete(core, planned.collect());
    }

    /// Whether the last prefetch found this log's batches among those of others, so that
    /// [`PartitionLog::prefetch_together`] would need fewer requests.
    #[must_use]
    pub fn is_interleaved(&self) -> bool {
        self.partition.is_interleaved.load(Ordering::Relaxed)
    }

    /// `None` if `from` is cached, or was compacted meanwhile.
    fn plan(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Option<Planned<'_>>> {
        self.check_open()?;
        let state = self.partition.live()?;
        let (version, is_settled) = (self.version(&state), from < state.table.settled);
        drop(state);
        if self.handle.core.read_cache.get(version, from).is_some() {
            return Ok(None);
        }
        let deferred = RefCell::default();
        let batches = match is_settled {
            true => self.read(from, until, bytes_max)?,
            false => self.read_behind(from, until, Budget::new(bytes_max), Some(&deferred))?,
        };
        if !is_settled && from < self.partition.live()?.table.settled {
            return Ok(None);
        }
        let deferred: Vec<Deferred> = deferred.into_inner();
        let pointers: Vec<_> = deferred.iter().map(|it| it.pointer.clone()).collect();
        self.partition.is_interleaved.store(are_interleaved(&pointers), Ordering::Relaxed);
        Ok(Some(Planned { log: self, version, from, batches, deferred }))
    }
}

/// Reads the deferred batches, and caches the runs. Returns whether all could be read.
fn complete(core: &Core, mut runs: Vec<Planned<'_>>) -> bool {
    let mut unread = Vec::new();
    for (number, run) in runs.iter_mut().enumerate() {
        unread.extend(run.deferred.drain(..).map(|batch| (batch, number)));
    }
    unread.sort_by_key(|(batch, _)| (batch.bucket, batch.pointer.position));
    for in_file in unread.chunk_by(|a, b| a.0.bucket == b.0.bucket) {
        for ((batch, number), stored) in in_file.iter().zip(read(core, in_file)) {
            let batches = &mut runs[*number].batches;
            if let Ok(at) = batches.binary_search_by_key(&batch.index, |it| it.index)
                && let Some(Ok(payload)) = stored.as_ref().map(at_rest::expand)
            {
                batches[at].payload = payload;
            }
        }
    }
    runs.into_iter().map(Planned::keep).filter(|is_complete| !is_complete).count() == 0
}

/// The batches of one payload file; none if it cannot be opened.
fn read(core: &Core, batches: &[(Deferred, usize)]) -> Vec<Option<Bytes>> {
    let (Ok(db), bucket) = (core.read(), batches[0].0.bucket) else { return Vec::new() };
    // It counts the descriptor. In this order, as for any read.
    let Ok(_tables) = db.reserve_tables(bucket) else { return Vec::new() };
    let mut place = core.read_gate.enter(READ_AT_ONCE_MAX);
    let Ok(file) = db.payloads.reader(bucket) else { return Vec::new() };
    let pointers: Vec<Pointer> = batches.iter().map(|(it, _)| it.pointer.clone()).collect();
    file.joint(&pointers, core.read_cache.limit().saturating_add(LENT_BYTES), |bytes| {
        place.read(bytes)
    })
}
