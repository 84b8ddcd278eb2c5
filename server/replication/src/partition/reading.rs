//! Reading what is committed: from the caches, else from the disk, on a bounded number of threads for blocking work.
//!
//! Not here: what may be read ([`Partition::bounds`]), which reads are in progress (`loads.rs`).

use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::batch::Header;
use jangbu_engine::{Cached, Entry, KeyIndex, LogSize, Offset, PartitionLog, RetentionClass};
use tokio_util::task::AbortOnDropHandle;

use super::{Error, Partition};
use crate::retention::Limits;
use jangbu_base::config::kafka::Durability;
use jangbu_base::platform::spawn_blocking;

/// How many loads of others a read waits for. They may fail, or be too short for it.
const WAITS_MAX: usize = 2;

/// How far ahead a timestamp is misdated, and how many such batches one search passes.
const MISDATED_MS: i64 = 24 * 60 * 60 * 1000;
const MISDATED_MAX: usize = 100;

impl Partition {
    /// Says when batches that are appended from now on are acknowledged.
    pub fn set_durability(&self, durability: Durability) {
        self.group.set_relaxed(durability == Durability::Relaxed);
    }

    /// Whether batches may be acknowledged before their sync, by this broker's metadata.
    pub fn is_relaxed(&self) -> bool {
        self.group.is_relaxed()
    }

    /// Says whether the log keeps a key index from now on.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn set_keyed(&self, keyed: bool) -> Result<(), Error> {
        if (self.log.key_index() != KeyIndex::Off) == keyed {
            return Ok(());
        }
        self.on_disk(move |log| log.set_keyed(keyed)).await
    }

    /// Where the local log would begin by these limits, if that is behind where it begins. Expired batches are left until the
    /// first of them is overdue by `slack_ms`. May read the disk.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[boxed]
    pub async fn locally_expired(
        &self,
        limits: Limits,
        slack_ms: i64,
    ) -> Result<Option<Offset>, Error> {
        let (local_start, until) = (self.local_start(), self.bounds().high_watermark);
        if local_start == until {
            return Ok(None);
        }
        self.on_disk(move |log| limits.start(&log, slack_ms, until)).await
    }

    /// Allows the engine to compress the log at a zstd `level`, or forbids it.
    pub fn set_compression(&self, level: Option<i32>) {
        self.log.set_compression(level);
    }

    /// Lets new batches go to the buckets of `class`.
    pub fn set_class(&self, class: RetentionClass) {
        if let Err(error) = self.log.set_class(class) {
            jangbu_log::debug!(%error, "failed to change the retention class");
        }
    }

    /// The bytes the log holds, before and after compression at rest. May read the disk.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[boxed]
    pub async fn sizes(&self) -> Result<(LogSize, LogSize), Error> {
        self.on_disk(|log| Ok((log.size()?, log.compressed_size()?))).await
    }

    /// Like [`Partition::sizes`], on the calling thread, which may block.
    pub fn sizes_blocking(&self) -> Result<(LogSize, LogSize), Error> {
        Ok((self.log.size()?, self.log.compressed_size()?))
    }

    /// Whole batches from the one that holds `from`, below the high watermark; from memory when they are
    /// there and need little decompression, else on a bounded number of threads for blocking work. Empty batches are skipped as in
    /// [`PartitionLog::read_records`].
    ///
    /// # Errors
    /// [`Error::Log`]; [`Error::Remote`] instead of waiting for the object store.
    pub async fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<Entry>, Error> {
        self.read_below(from, self.bounds().high_watermark, bytes_max).await
    }

    /// The same below `until`, which is at most the high watermark.
    pub async fn read_below(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, Error> {
        let local =
            |from| async move { Ok((self.read_local(from, until, bytes_max).await?, Vec::new())) };
        Ok(self.read_either(from, until, bytes_max, local).await?.0)
    }

    pub(super) async fn read_local(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, Error> {
        let is_recent = from == until || self.log.is_cached(from);
        let reads = if is_recent { &self.metrics.cached_reads } else { &self.metrics.disk_reads };
        reads.add(1);
        let mut waits = 0;
        let load = loop {
            let missing = match self.log.read_cached(from, until, bytes_max)? {
                Cached::Hit(batches) => return Ok(batches),
                Cached::Miss(offset) => offset,
            };
            match self.disk.loads.begin((self.id, missing), 0) {
                Err(end) if waits < WAITS_MAX => end.cancelled().await,
                load => break load.ok(),
            }
            waits += 1;
        };
        let read = move |log: PartitionLog| {
            let _load = load;
            log.read_shared(from, until, bytes_max)
        };
        if is_recent {
            // Not on the readers, which may all be waiting for the disk.
            return self.on_disk(read).await;
        }
        let log = self.log.clone();
        let reading = AbortOnDropHandle::new(self.disk.readers.spawn(move || read(log)));
        Ok(reading.await.map_err(|_| Error::Stopped)??)
    }

    /// The bytes on this replica's disk from `offset` on.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[boxed]
    pub async fn bytes_from(&self, offset: Offset) -> Result<u64, Error> {
        let offset = offset.max(self.local_start()).min(self.bounds().high_watermark);
        self.on_disk(move |log| log.bytes_from(offset)).await
    }

    /// The first offset that is younger than `age_ms`, by the timestamps of its batch; the high watermark if there is none.
    /// A batch from a clock that was far ahead does not count, or it would stay young until its date.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[boxed]
    pub async fn first_younger(&self, age_ms: u64, now_ms: i64) -> Result<Offset, Error> {
        let (oldest_ms, mut from) =
            (now_ms.saturating_sub_unsigned(age_ms), self.bounds().log_start);
        for _ in 0..MISDATED_MAX {
            let end = self.bounds().high_watermark;
            let found = if from < end { self.find_timestamp(oldest_ms, from).await? } else { None };
            match found.and_then(|batch| Header::parse_stored(&batch.payload).ok()) {
                None => return Ok(end),
                Some(header) if header.max_timestamp <= now_ms.saturating_add(MISDATED_MS) => {
                    return Ok(header.base_offset);
                }
                Some(header) => from = Offset(header.last_offset().0 + 1),
            }
        }
        Ok(from)
    }

    /// The first committed batch with a record at `timestamp` or later, among the one that holds `from` and those behind
    /// it.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[boxed]
    pub async fn find_timestamp(
        &self,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<Entry>, Error> {
        let until = self.bounds().high_watermark;
        let find = || self.on_disk(move |log| log.find_timestamp(timestamp, from, until));
        let local = self.across_repairs(find).await?;
        Ok(self.find_remote_timestamp(timestamp, from).await?.or(local))
    }

    /// The committed batch with the largest timestamp.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[boxed]
    pub async fn find_max_timestamp(&self) -> Result<Option<Entry>, Error> {
        let until = self.bounds().high_watermark;
        let find = || self.on_disk(move |log| log.find_max_timestamp(until));
        let local = self.across_repairs(find).await?;
        let floor = local.as_ref().map_or(i64::MIN, |batch| batch.max_timestamp);
        Ok(self.find_remote_max_timestamp(floor).await?.or(local))
    }

    pub(super) async fn on_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce(PartitionLog) -> jangbu_engine::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let (log, reads) = (self.log.clone(), Arc::clone(&self.disk.reads));
        let permit = reads.acquire_owned().await.map_err(|_| Error::Stopped)?;
        let reading = spawn_blocking(move || {
            let result = read(log);
            drop(permit);
            result
        });
        Ok(reading.await.map_err(|_| Error::Stopped)??)
    }
}
