//! The conditions of an append, and their check.
//!
//! Invariant: a check covers every accepted append, synced or not, and waits for no sync unless it must start a key index. So
//! conditional appends share a sync. If a crash loses an append on which a check rested, it loses all later ones too.

use std::collections::HashMap;

use super::catalog::OpenLog;
use super::decode::Decoded;
use super::error::{Conflict, Error, Result};
use super::lookup;
use crate::ids::{Offset, PartitionId};
use crate::maintenance::disk::Budget;

/// What must hold in a log for an append to be made. It is checked after all earlier appends, including those that are not synced yet.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Condition(Expected);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Expected {
    End(u64),
    Version(Vec<u8>, Option<u64>),
}

impl Condition {
    /// The log ends at `offset`, so that nothing was appended since. The next record gets that offset, except the first one
    /// in a [restored](super::Store::backup) log.
    pub fn end(offset: u64) -> Self {
        Self(Expected::End(offset))
    }

    /// [`Log::get`](super::Log::get) would return a record with this [version](super::Record::version), or nothing for `None`.
    ///
    /// A key's version is the offset of its newest record. It rises with each update, though not by one, and compaction keeps it.
    pub fn version(key: impl AsRef<[u8]>, version: impl Into<Option<u64>>) -> Self {
        Self(Expected::Version(key.as_ref().to_vec(), version.into()))
    }

    /// The key has no value: it never had one, or its newest record is a tombstone, or was trimmed or has expired.
    pub fn absent(key: impl AsRef<[u8]>) -> Self {
        Self::version(key, None)
    }

    pub(super) fn size(&self) -> usize {
        match &self.0 {
            Expected::End(_) => 0,
            Expected::Version(key, _) => key.len(),
        }
    }
}

/// The keys of a log that the key index did not have yet when they were seen.
#[derive(Debug, Default)]
struct Unindexed {
    /// The offset of the newest record of each, and whether that has a value.
    keys: HashMap<Vec<u8>, (u64, bool)>,
    /// The offset after the last batch that was entered.
    end: Offset,
}

/// Checks the conditions of the jobs that were taken from the queue together, and decodes no batch twice for that. It holds at most
/// their keys and those in the engine's queue.
#[derive(Debug)]
pub(super) struct Checker<'a> {
    budget: &'a Budget,
    unindexed: HashMap<PartitionId, Unindexed>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(budget: &'a Budget) -> Self {
        Self { budget, unindexed: HashMap::new() }
    }

    /// Only for the thread that appends. May read the disk.
    pub(super) fn check(&mut self, log: &OpenLog, condition: &Condition) -> Result<()> {
        log.check_live()?;
        let conflict = match condition.0 {
            Expected::End(expected) => {
                let actual = log.accepted_end();
                (actual != expected).then(|| Conflict::End {
                    log: log.name.clone(),
                    expected,
                    actual,
                })
            }
            Expected::Version(ref key, expected) => {
                let actual = self.version(log, key)?;
                (actual != expected).then(|| Conflict::Version {
                    log: log.name.clone(),
                    key: key.clone(),
                    expected,
                    actual,
                })
            }
        };
        conflict.map_or(Ok(()), |conflict| Err(Error::Conflict(conflict)))
    }

    fn version(&mut self, log: &OpenLog, key: &[u8]) -> Result<Option<u64>> {
        if !lookup::prepare_index(log, self.budget)? {
            return Ok(None);
        }
        let unindexed = self.unindexed.entry(log.partition.id()).or_default();
        loop {
            let indexed = unindexed.catch_up(log)?;
            // An older one may have been superseded in a batch that was indexed before it could be entered here.
            let recent = unindexed.keys.get(key).filter(|(at, _)| *at >= indexed.0.unsigned_abs());
            if let Some(&(offset, has_value)) = recent {
                return Ok((has_value && offset >= log.start()).then_some(offset));
            }
            let found = log.partition.get(key, indexed).map_err(|error| log.error(error))?;
            // Otherwise compaction may have removed it for a record that was indexed meanwhile.
            if log.partition.cleaned_until() <= indexed {
                return Ok(found
                    .filter(|it| it.value.is_some())
                    .map(|it| it.offset.0.unsigned_abs()));
            }
        }
    }
}

impl Unindexed {
    /// Enters the batches that are new, and returns the offset below which the key index has all records.
    fn catch_up(&mut self, log: &OpenLog) -> Result<Offset> {
        let unwritten = log.partition.unwritten(self.end..Offset(i64::MAX));
        let (indexed, batches) = unwritten.map_err(|error| log.error(error))?;
        for batch in &batches {
            for found in Decoded::of(batch)?.each() {
                let found = found?;
                if let Some(key) = found.raw.key {
                    self.keys.insert(key.to_vec(), (found.offset, found.raw.value.is_some()));
                }
            }
            self.end = batch.next_offset();
        }
        Ok(indexed)
    }
}
