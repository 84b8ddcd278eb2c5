//! What a partition knows of its keys: records below the last stable offset and not below the log start, by the key index.
//!
//! Transactional records enter the index once they are committed, so a lookup first brings it up to the last stable offset.
//!
//! Not here: whether this replica may respond ([`Partition::linearize`]), requests and responses (`lookup.rs`).

use bytes::Bytes;
use jangbu_boxed::boxed;
use jangbu_engine::{KeyIndex, KeyPage, KeyRecord, Offset, PartitionLog};

use super::{Error, Partition};
use jangbu_base::resources::disk::Priority;
use jangbu_base::resources::disk::cost::INDEXING_FACTOR;

/// Records looked at together on the way to a time.
const PIECE_COUNT: usize = 256;
/// The most bytes of such a piece.
const PIECE_BYTES: usize = 256 << 10;
/// Pieces of one page of keys: many keys may be deleted, or newer than what is asked for.
const PIECES_MAX: usize = 8;
/// Log bytes that a lookup has indexed in one step.
const INDEX_STEP_BYTES: u64 = 4 << 20;

/// How much of what was found is wanted.
#[derive(Debug, Clone, Copy)]
pub struct Wanted {
    /// Only records below this offset.
    pub below: Offset,
    pub count_max: usize,
    /// About.
    pub bytes_max: usize,
}

/// Below which offset records are looked for.
#[derive(Debug, Clone, Copy)]
enum Below {
    /// This one.
    Exactly(Offset),
    /// This one at least: the newest are wanted. By the time they are read, cleaning may have taken them away for newer ones.
    AtLeast(Offset),
}

impl Below {
    fn of(wanted: Offset, indexed: Offset) -> Self {
        if wanted <= indexed { Self::Exactly(wanted) } else { Self::AtLeast(indexed) }
    }

    fn read<T>(
        self,
        log: &PartitionLog,
        read: impl Fn(Offset) -> jangbu_engine::Result<T>,
    ) -> jangbu_engine::Result<T> {
        let least = match self {
            Self::Exactly(below) => return read(below),
            Self::AtLeast(least) => least,
        };
        loop {
            let below = least.max(log.cleaned_until());
            let found = read(below)?;
            if log.cleaned_until() <= below {
                return Ok(found);
            }
        }
    }
}

impl Partition {
    /// Whether the partition can be asked for keys.
    pub fn key_index(&self) -> KeyIndex {
        self.log.key_index()
    }

    /// The offset below which every transaction is decided and, if committed, in the key index. No I/O.
    pub(super) fn indexed(&self) -> Offset {
        let stable = self.last_stable();
        self.log.committed_indexed(stable, self.progress.transactional_end()).min(stable)
    }

    /// Enters about `bytes_max` more of the committed transactions in the key index. True once no more can be entered.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn index_committed(&self, priority: Priority, bytes_max: u64) -> Result<bool, Error> {
        self.index_below(self.last_stable(), priority, bytes_max).await
    }

    async fn index_below(
        &self,
        stable: Offset,
        priority: Priority,
        bytes_max: u64,
    ) -> Result<bool, Error> {
        let end = self.progress.transactional_end();
        let before = self.log.committed_indexed(stable, end);
        if before >= stable {
            return Ok(true);
        }
        let (_grant, bytes_max) = match self.group.disk() {
            Some(disk) => {
                // Without space the index is incomplete, as it is while it is built.
                let step = disk.admit_step(priority, bytes_max, INDEXING_FACTOR).await;
                let (grant, bytes) =
                    step.ok_or(Error::Log(jangbu_engine::Error::NotKeyed(self.id)))?;
                (Some(grant), bytes)
            }
            None => (None, bytes_max),
        };
        let cursor = self.on_disk(move |log| log.index_committed(stable, end, bytes_max)).await?;
        Ok(cursor >= stable || cursor <= before)
    }

    /// Where to look for records below `wanted`, once every transaction that was committed before the call is indexed.
    async fn below(&self, wanted: Offset) -> Result<Below, Error> {
        let stable = self.last_stable();
        while !self
            .across_repairs(|| self.index_below(stable, Priority::Cleaner, INDEX_STEP_BYTES))
            .await?
        {}
        Ok(Below::of(wanted, self.indexed()))
    }

    /// The records of a key, newest first, tombstones included.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn history(&self, key: Bytes, wanted: Wanted) -> Result<Vec<KeyRecord>, Error> {
        let log_start = self.bounds().log_start;
        let Wanted { below, count_max, bytes_max } = wanted;
        let below = self.below(below).await?;
        let mut found = if count_max == 1 {
            let get = move |log: PartitionLog| below.read(&log, |below| log.get(&key, below));
            self.across_repairs(|| self.on_the_spot(get.clone())).await?.into_iter().collect()
        } else {
            let read = move |log: PartitionLog| {
                below.read(&log, |below| log.history(&key, below, count_max, bytes_max))
            };
            self.across_repairs(|| self.on_disk(read.clone())).await?
        };
        found.retain(|record: &KeyRecord| record.offset >= log_start);
        Ok(found)
    }

    /// The records of a key that are not younger than `time_ms`, newest first. Timestamps need not grow with offsets,
    /// so that each record may have to be looked at.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn history_until(
        &self,
        key: &Bytes,
        time_ms: i64,
        wanted: Wanted,
    ) -> Result<Vec<KeyRecord>, Error> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        let mut piece = Wanted { count_max: PIECE_COUNT, bytes_max: PIECE_BYTES, ..wanted };
        loop {
            let records = self.history(key.clone(), piece).await?;
            let Some(last) = records.last() else { return Ok(found) };
            piece.below = last.offset;
            for record in records.into_iter().filter(|record| record.timestamp <= time_ms) {
                bytes += record_bytes(&record);
                found.push(record);
                if found.len() >= wanted.count_max || bytes >= wanted.bytes_max {
                    return Ok(found);
                }
            }
        }
    }

    /// The newest record of each key that begins with `prefix` and comes behind `after`, by the order of bytes.
    /// Tombstones are left out unless `tombstones` is set, and never count against `wanted.count_max`.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn keys_with_prefix(
        &self,
        prefix: &Bytes,
        after: Option<Bytes>,
        wanted: Wanted,
        tombstones: bool,
    ) -> Result<KeyPage, Error> {
        let log_start = self.bounds().log_start;
        let below = self.below(wanted.below).await?;
        let (mut page, mut bytes) = (KeyPage { next: after, ..KeyPage::default() }, 0);
        let mut values = 0;
        for _ in 0..PIECES_MAX {
            let (prefix, after) = (prefix.clone(), page.next.clone());
            let count_max = wanted.count_max - values;
            let bytes_max = wanted.bytes_max - bytes;
            let read = move |log: PartitionLog| {
                below.read(&log, |below| {
                    log.keys_with_prefix(&prefix, after.as_deref(), below, count_max, bytes_max)
                })
            };
            let piece = self.across_repairs(|| self.on_disk(read.clone())).await?;
            page.next = piece.next;
            for record in piece.records {
                if (tombstones || record.value.is_some()) && record.offset >= log_start {
                    values += usize::from(record.value.is_some());
                    bytes += record_bytes(&record);
                    page.records.push(record);
                }
            }
            let is_full = values >= wanted.count_max || bytes >= wanted.bytes_max;
            if is_full || page.next.is_none() {
                break;
            }
        }
        Ok(page)
    }
}

impl Partition {
    /// Reads here and now while such reads are quick, else as other reads of the disk.
    async fn on_the_spot<T: Send + 'static>(
        &self,
        read: impl FnOnce(PartitionLog) -> jangbu_engine::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let log = self.log.clone();
        match self.disk.quick.read(move || read(log)) {
            Ok(read) => Ok(read?),
            Err(read) => self.on_disk(|_| read()).await,
        }
    }
}

/// About what a record takes in a response.
fn record_bytes(record: &KeyRecord) -> usize {
    let header = |(name, value): &(Bytes, Option<Bytes>)| {
        name.len() + value.as_ref().map_or(0, Bytes::len) + 8
    };
    let headers: usize = record.headers.iter().map(header).sum();
    record.key.len() + record.value.as_ref().map_or(0, Bytes::len) + headers + 32
}
