//! Reads committed batches once, as they are stored, for a copy outside the node.
//!
//! These reads pass the read gate and use what is cached, but add no data to any cache.

use std::ops::Range;

use super::read::{Walk, Want};
use super::{Budget, PartitionLog};
use crate::encoding::entry::{Aborted, Entry, EntryKind, LogId, PayloadPart};
use crate::error::{Error, Result};
use crate::ids::{Index, Offset};

const READ_BYTES: usize = 4 << 20;

impl PartitionLog {
    /// Passes on every readable batch from the entry `first` on, committed or not. From a purged entry on, that is all of them. Blocks.
    ///
    /// # Errors
    /// Those of `each`, and as [`PartitionLog::read`], except that corrupt entries are skipped.
    pub fn each_batch<E: From<Error>>(
        &self,
        first: Index,
        mut each: impl FnMut(&Entry) -> std::result::Result<(), E>,
    ) -> std::result::Result<(), E> {
        let (state, after) = (self.state(), |id: Option<LogId>| id.map_or(0, |id| id.index.0 + 1));
        let (mut from, unpurged) = (state.log_start_offset, after(state.purged));
        let compacted = self.settled().filter(|_| first.0 < unpurged.max(1));
        let compacted = compacted.map_or(from, |part| part.next_offset);
        while from < compacted {
            let found = self.settled_batches(from, compacted, READ_BYTES)?;
            found.iter().try_for_each(&mut each)?;
            from = found.last().map_or(compacted, Entry::next_offset);
        }
        let (mut at, end) = (first.0.max(unpurged), after(state.last));
        while at < end {
            let found = self.entries(Index(at), Index(end), READ_BYTES, PayloadPart::Full);
            let mut found = match found {
                Err(Error::Corrupt { .. }) => Vec::new(),
                found => found?,
            };
            at = found.last().map_or(at, |last| last.index.0) + 1;
            found.retain(|entry| entry.kind == EntryKind::Batch && entry.next_offset() > from);
            found.iter().try_for_each(&mut each)?;
        }
        Ok(())
    }

    /// The first uncompacted batches that end within `offsets`, still [compressed at rest](crate::at_rest), and the aborted
    /// transactions that are known to overlap them. `None` if the first offset is deleted or compacted.
    ///
    /// `bytes_max` counts uncompressed bytes; at least one batch is returned if there is one. `after` is the index of the batch
    /// that ends at the first offset, if known, which saves a search.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn export(
        &self,
        offsets: Range<Offset>,
        after: Option<Index>,
        bytes_max: usize,
    ) -> Result<Option<(Vec<Entry>, Vec<Aborted>)>> {
        self.check_open()?;
        let is_gone = || self.aborted_floor() > offsets.start;
        if is_gone() {
            return Ok(None);
        }
        let read = self.stored_batches_in(&offsets, after, bytes_max).and_then(|batches| {
            let end = batches.last().map_or(offsets.start, Entry::next_offset);
            Ok((batches, self.aborted(offsets.start, end)?))
        });
        if is_gone() { Ok(None) } else { read.map(Some) }
    }

    fn stored_batches_in(
        &self,
        &Range { start: from, end: until }: &Range<Offset>,
        after: Option<Index>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>> {
        loop {
            let (generation, first, end) = match after {
                Some(Index(after)) => {
                    (self.partition.live()?.generation, Index(after + 1), Index(u64::MAX))
                }
                None => match self.start(from, until, bytes_max)? {
                    Some(start) => (start.generation, start.index, start.end),
                    None => return Ok(Vec::new()),
                },
            };
            let mut budget = Budget::new(bytes_max);
            let walk = Walk { fills_cache: false, ..self.walk(generation, bytes_max).over_gaps() };
            let taken = walk.run_stored(first, end, |head| {
                if head.kind != EntryKind::Batch || head.next_offset() <= from {
                    return Want::Skip;
                }
                match budget.wants(head, PayloadPart::Full) {
                    _ if head.next_offset() > until => Want::Stop,
                    Want::Take(part) if head.next_offset() == until => Want::Last(part),
                    want => want,
                }
            })?;
            if let Some(taken) = taken {
                return Ok(taken);
            }
        }
    }
}
