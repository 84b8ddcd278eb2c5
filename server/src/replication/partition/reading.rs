//! Reading what is committed: from the tail cache, else from the disk, on a bounded number of threads for blocking work.
//!
//! Not here: what may be read ([`Partition::bounds`]), what is read before it is asked for (`ahead.rs`).

use std::sync::Arc;

use jangbu_engine::{Entry, KeyIndex, LogSize, Offset, PartitionLog, RetentionClass};
use tokio_util::task::AbortOnDropHandle;

use super::{Bounds, Error, Partition};
use crate::config::kafka::Durability;
use crate::platform::spawn_blocking;
use crate::replication::retention::Limits;

/// The least that room is set aside for when something is read ahead.
const AHEAD_BYTES_MIN: usize = 16 << 10;

impl Partition {
    /// Says when batches that are appended from now on are acknowledged.
    pub(crate) fn set_durability(&self, durability: Durability) {
        self.group.set_relaxed(durability == Durability::Relaxed);
    }

    /// Says whether the log keeps a key index from now on.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    pub(crate) async fn set_keyed(&self, keyed: bool) -> Result<(), Error> {
        if (self.log.key_index() != KeyIndex::Off) == keyed {
            return Ok(());
        }
        self.on_disk(move |log| log.set_keyed(keyed)).await
    }

    /// Where the log would begin by these limits, if that is behind where it begins. Expired batches are left until the
    /// first of them is overdue by `slack_ms`. May read the disk.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub(crate) async fn expired(
        &self,
        limits: Limits,
        slack_ms: i64,
    ) -> Result<Option<Offset>, Error> {
        let Bounds { log_start, high_watermark: until } = self.bounds();
        if log_start == until {
            return Ok(None);
        }
        self.on_disk(move |log| {
            let by_time = limits.expired_before_ms.map(|before| {
                let overdue = log.start_by_time(before.saturating_sub(slack_ms), until)?;
                overdue.map_or(Ok(None), |_| log.start_by_time(before, until))
            });
            let by_size = limits.kept_bytes.map(|kept| log.start_by_size(kept, until));
            Ok(by_time.transpose()?.flatten().max(by_size.transpose()?.flatten()))
        })
        .await
    }

    /// Lets new batches go to the buckets of `class`.
    pub(crate) fn set_class(&self, class: RetentionClass) {
        if let Err(error) = self.log.set_class(class) {
            tracing::debug!(%error, "failed to change the retention class");
        }
    }

    /// The bytes the log holds, before and after compression at rest. May read the disk.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub(crate) async fn sizes(&self) -> Result<(LogSize, LogSize), Error> {
        self.on_disk(|log| Ok((log.size()?, log.compressed_size()?))).await
    }

    /// Like [`Partition::sizes`], on the calling thread, which may block.
    pub(crate) fn sizes_blocking(&self) -> Result<(LogSize, LogSize), Error> {
        Ok((self.log.size()?, self.log.compressed_size()?))
    }

    /// Whole batches from the one that holds `from`, below the high watermark; from memory when they are
    /// there and need little decompression, else on a bounded number of threads for blocking work. Empty batches are skipped as in
    /// [`PartitionLog::read_records`].
    ///
    /// # Errors
    /// [`Error::Log`].
    pub(crate) async fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<Entry>, Error> {
        self.read_below(from, self.bounds().high_watermark, bytes_max, true).await
    }

    /// The same below `until`, which is at most the high watermark. What was read ahead is used only if `may_be_stale`.
    pub(super) async fn read_below(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
        may_be_stale: bool,
    ) -> Result<Vec<Entry>, Error> {
        if from == until || self.log.is_cached(from) {
            self.metrics.cached_reads.add(1);
            if from == until || self.log.is_quick_to_read(from, bytes_max) {
                return Ok(self.log.read_records(from, until, bytes_max)?);
            }
            // Not on the readers, which may all be waiting for the disk.
            return self.on_disk(move |log| log.read_records(from, until, bytes_max)).await;
        }
        self.metrics.disk_reads.add(1);
        let ahead = &self.disk.ahead;
        let Some(reading) = may_be_stale.then(|| ahead.take(self.id, from)).flatten() else {
            let read = move |log: PartitionLog| log.read_records(from, until, bytes_max);
            let reading = self.disk.readers.read(self.log.clone(), read);
            return AbortOnDropHandle::new(reading).await.map_err(|_| Error::Stopped)?;
        };
        let mut found = reading.await.map_err(|_| Error::Stopped)??;
        ahead.keep_rest(self.id, &mut found, bytes_max);
        found.retain(|batch| batch.base_offset < until);
        Ok(found)
    }

    /// Begins to read what somebody is likely to ask for next, at most `bytes_max` from `from` on, if that is on the
    /// disk; a record has about `record_bytes`. False when there is no room for it.
    pub(crate) fn read_ahead(&self, from: Offset, bytes_max: usize, record_bytes: usize) -> bool {
        let Some(from) = self.disk.ahead.behind(self.id, from) else { return true };
        let Bounds { log_start, high_watermark: until } = self.bounds();
        if from >= until || from < log_start || self.log.is_cached(from) {
            return true;
        }
        // A `read_committed` fetch could not use it.
        if self.is_settled_transactional(from) {
            return true;
        }
        // Room is set aside for what there can be.
        let records = usize::try_from(until.0.saturating_sub(from.0)).unwrap_or(usize::MAX);
        let left = records.saturating_mul(record_bytes).saturating_add(AHEAD_BYTES_MIN);
        let bytes_max = bytes_max.min(left.saturating_add(left / 4));
        self.disk.ahead.keep(self.id, from, bytes_max, || {
            let read = move |log: PartitionLog| log.read_records(from, until, bytes_max);
            self.disk.readers.read(self.log.clone(), read)
        })
    }

    /// The first committed batch with a record at `timestamp` or later, among the one that holds `from` and those behind
    /// it.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub(crate) async fn find_timestamp(
        &self,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<Entry>, Error> {
        let until = self.bounds().high_watermark;
        self.across_repairs(|| self.on_disk(move |log| log.find_timestamp(timestamp, from, until)))
            .await
    }

    /// The committed batch with the largest timestamp.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub(crate) async fn find_max_timestamp(&self) -> Result<Option<Entry>, Error> {
        let until = self.bounds().high_watermark;
        self.across_repairs(|| self.on_disk(move |log| log.find_max_timestamp(until))).await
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
