//! The options of an embedded store and of its logs.

use std::ops::RangeInclusive;
use std::time::Duration;

use jangbu_wire::loss;

use super::error::{Error, Result};
use crate::clock::millis;
use crate::maintenance::disk::Sizing;
use crate::maintenance::rules::cleaning::Policy;
use crate::maintenance::rules::retention::Retention;
use crate::maintenance::rules::scrub;
use crate::options::Options;

/// The memory for which [`Options::default`] is sized.
const MEMORY_BYTES: usize = 256 << 20;
const MEMORY_BYTES_MIN: usize = 16 << 20;
/// More brings no speed, and a longer recovery.
const USED_MEMORY_BYTES_MAX: u64 = 4 << 30;
const TOMBSTONE_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The default and the bounds are those of a broker.
const ERASE_DEADLINE: Duration = Duration::from_hours(7 * 24);
const ERASE_DEADLINES: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(3650 * 24);
/// Kafka's default.
const DIRTY_RATIO_MIN: f64 = 0.5;
/// The first byte of a log's stored options.
const VERSION: u8 = 1;

/// How a [`Store`](super::Store) is opened. These options are not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct StoreOptions {
    memory_bytes: usize,
    disk_reserve_bytes: Option<u64>,
    direct_io: bool,
    accept_loss: bool,
    erase_deadline: Duration,
    scrub: scrub::Settings,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            memory_bytes: MEMORY_BYTES,
            disk_reserve_bytes: None,
            direct_io: true,
            accept_loss: false,
            erase_deadline: ERASE_DEADLINE,
            scrub: scrub::Settings::DEFAULT,
        }
    }
}

impl StoreOptions {
    /// The defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// The memory for caches and write buffers, which fill only with use. Default 256 MiB, at least 16 MiB; at most 4 GiB are used.
    pub fn memory_bytes(self, memory_bytes: usize) -> Self {
        Self { memory_bytes, ..self }
    }

    /// The free disk space below which appends fail. By default it is 5 % of the file system, at most 5 GiB, but no less than the
    /// write buffers need. A value that is too small to flush and reclaim in is raised.
    pub fn disk_reserve_bytes(self, bytes: u64) -> Self {
        Self { disk_reserve_bytes: Some(bytes), ..self }
    }

    /// Whether writes and large reads bypass the page cache, where the file system allows it. Default true.
    pub fn direct_io(self, direct_io: bool) -> Self {
        Self { direct_io, ..self }
    }

    /// Whether to open a store that has lost synced records, instead of failing with [`Error::Damaged`]. Default false.
    ///
    /// Run `jangbu inspect repair` first, which saves what this would discard. Records that are known to be unreadable become gaps. A log
    /// that may have lost its end continues after a gap of offsets, so that no offset is used twice.
    ///
    /// If changes of options may be lost too, all logs lose their retention and compaction until [`Store::log_with`](super::Store::log_with) sets them again.
    pub fn accept_loss(self, accept_loss: bool) -> Self {
        Self { accept_loss, ..self }
    }

    /// The time after which records that were trimmed, deleted or expired are in no file of the store, provided that it is open
    /// meanwhile. In a compacted log, so are values that a tombstone or a newer record has superseded.
    /// A shorter one rewrites retained data more often. Default 7 days; from 1 s to 3,650 days.
    ///
    /// Once the deadline has passed, [`Store::close`](super::Store::close) waits for the erasure.
    pub fn erase_deadline(self, erase_deadline: Duration) -> Self {
        Self { erase_deadline, ..self }
    }

    /// The longest pause between two passes of the background scrub. A small store is scrubbed more often, down to once a minute.
    /// Default 7 days; zero disables it.
    pub fn scrub_interval(self, interval: Duration) -> Self {
        Self { scrub: scrub::Settings { interval, ..self.scrub }, ..self }
    }

    /// The bytes per second that the background scrub reads at most. Default 16 MiB; zero disables it.
    pub fn scrub_rate(self, rate: u64) -> Self {
        Self { scrub: scrub::Settings { rate, ..self.scrub }, ..self }
    }

    /// See [`StoreOptions::memory_bytes`].
    #[must_use]
    pub fn get_memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// See [`StoreOptions::disk_reserve_bytes`]; `None` for the default.
    #[must_use]
    pub fn get_disk_reserve_bytes(&self) -> Option<u64> {
        self.disk_reserve_bytes
    }

    /// See [`StoreOptions::direct_io`].
    #[must_use]
    pub fn get_direct_io(&self) -> bool {
        self.direct_io
    }

    /// See [`StoreOptions::erase_deadline`].
    #[must_use]
    pub fn get_erase_deadline(&self) -> Duration {
        self.erase_deadline
    }

    /// See [`StoreOptions::scrub_interval`].
    #[must_use]
    pub fn get_scrub_interval(&self) -> Duration {
        self.scrub.interval
    }

    /// See [`StoreOptions::scrub_rate`].
    #[must_use]
    pub fn get_scrub_rate(&self) -> u64 {
        self.scrub.rate
    }

    /// `None` if the background scrub is disabled.
    pub(super) fn scrub(&self) -> Option<scrub::Settings> {
        Some(self.scrub).filter(|it| it.rate > 0 && !it.interval.is_zero())
    }

    /// Validates all options, and returns the sizes that follow from them.
    pub(super) fn sizing(&self) -> Result<Sizing> {
        if !ERASE_DEADLINES.contains(&self.erase_deadline) {
            let given = self.erase_deadline;
            return Err(Error::Invalid(format!(
                "erase_deadline must be between 1 s and 3,650 days, not {given:?}"
            )));
        }
        if self.memory_bytes < MEMORY_BYTES_MIN {
            let given = self.memory_bytes;
            return Err(Error::Invalid(format!(
                "memory_bytes must be at least 16 MiB, not {given}"
            )));
        }
        let sixteenths =
            (self.memory_bytes as u64).min(USED_MEMORY_BYTES_MAX) / MEMORY_BYTES_MIN as u64;
        let scaled = |bytes: usize| bytes / 16 * usize::try_from(sixteenths).unwrap_or(1);
        let defaults = Options::default();
        let engine = Options {
            cache_bytes_max: scaled(defaults.cache_bytes_max),
            queue_bytes_max: scaled(defaults.queue_bytes_max).max(4 << 20),
            memtable_bytes: scaled(defaults.memtable_bytes).min(2 * defaults.memtable_bytes),
            memtables_bytes_max: scaled(defaults.memtables_bytes_max)
                .min(4 * defaults.memtables_bytes_max),
            block_cache_bytes: scaled(defaults.block_cache_bytes),
            key_cache_bytes: scaled(defaults.key_cache_bytes),
            direct_io: self.direct_io,
            accept_loss: self.accept_loss,
            ..defaults
        };
        Ok(Sizing { engine, reserve: self.disk_reserve_bytes })
    }
}

/// What a [`Log`](super::Log) keeps. These options are stored with it. By default it keeps every record until it is trimmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub struct LogOptions {
    pub(super) retention: Retention,
    pub(super) is_compacted: bool,
    pub(super) is_compressed: bool,
    pub(super) compaction_lag_ms: i64,
    tombstone_retention_ms: i64,
    /// False in the options that a log has.
    pub(super) accepts_loss: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            retention: Retention::UNLIMITED,
            is_compacted: false,
            is_compressed: true,
            compaction_lag_ms: 0,
            tombstone_retention_ms: millis(TOMBSTONE_RETENTION),
            accepts_loss: false,
        }
    }
}

impl LogOptions {
    /// The defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Deletes the oldest appends once the timestamps of all their records are this old. At least 1 ms.
    pub fn retention_time(self, time: Duration) -> Self {
        Self { retention: Retention { ms: millis(time), ..self.retention }, ..self }
    }

    /// Deletes the oldest appends, in steps of about 128 KiB, while at least this many bytes would remain. Bytes count before
    /// compression, and superseded records until compaction removes them. So in a compacted log this can delete a key's only record. At least 1.
    pub fn retention_bytes(self, bytes: u64) -> Self {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        Self { retention: Retention { bytes, ..self.retention }, ..self }
    }

    /// Whether records are removed once a newer one has the same key. The others keep their offsets. Compaction runs when over half of
    /// the log is new since the last time, and as the [erase deadline](StoreOptions::erase_deadline) requires.
    /// Every record then needs a key, and earlier ones without a key are removed. Default false.
    pub fn compacted(self, is_compacted: bool) -> Self {
        Self { is_compacted, ..self }
    }

    /// Keeps records from compaction until they are this old, so that a reader who is less behind sees every update. Default 0.
    pub fn compaction_lag(self, time: Duration) -> Self {
        Self { compaction_lag_ms: millis(time), ..self }
    }

    /// How long a tombstone stays after compaction has reached it. Default one day.
    pub fn tombstone_retention(self, time: Duration) -> Self {
        Self { tombstone_retention_ms: millis(time), ..self }
    }

    /// Whether records that shrink are compressed, after their sync. Default true.
    pub fn compressed(self, is_compressed: bool) -> Self {
        Self { is_compressed, ..self }
    }

    /// Whether these options may replace a log's earlier ones although they delete records that it holds. Otherwise
    /// [`Store::log_with`](super::Store::log_with) fails with [`Error::WouldDelete`]. This option is not stored. Default false.
    pub fn accept_loss(self, accepts_loss: bool) -> Self {
        Self { accepts_loss, ..self }
    }

    /// See [`LogOptions::retention_time`]; `None` if there is no limit.
    #[must_use]
    pub fn get_retention_time(&self) -> Option<Duration> {
        u64::try_from(self.retention.ms).ok().map(Duration::from_millis)
    }

    /// See [`LogOptions::retention_bytes`]; `None` if there is no limit.
    #[must_use]
    pub fn get_retention_bytes(&self) -> Option<u64> {
        u64::try_from(self.retention.bytes).ok()
    }

    /// See [`LogOptions::compacted`].
    #[must_use]
    pub fn get_compacted(&self) -> bool {
        self.is_compacted
    }

    /// See [`LogOptions::compaction_lag`].
    #[must_use]
    pub fn get_compaction_lag(&self) -> Duration {
        Duration::from_millis(self.compaction_lag_ms.unsigned_abs())
    }

    /// See [`LogOptions::tombstone_retention`].
    #[must_use]
    pub fn get_tombstone_retention(&self) -> Duration {
        Duration::from_millis(self.tombstone_retention_ms.unsigned_abs())
    }

    /// See [`LogOptions::compressed`].
    #[must_use]
    pub fn get_compressed(&self) -> bool {
        self.is_compressed
    }

    /// Which records a log with these options keeps.
    pub(super) fn kept(&self) -> loss::Policy {
        loss::Policy {
            retention_ms: u64::try_from(self.retention.ms).ok(),
            retention_bytes: u64::try_from(self.retention.bytes).ok(),
            compacts: self.is_compacted,
            tombstone_ms: self.tombstone_retention_ms.unsigned_abs(),
            compaction_lag_ms: self.compaction_lag_ms.unsigned_abs(),
            ..loss::Policy::default()
        }
    }

    pub(super) fn keeping_all(self) -> Self {
        Self { retention: Retention::UNLIMITED, is_compacted: false, ..self }
    }

    pub(super) fn validate(&self) -> Result<()> {
        let problem = match self.retention {
            Retention { ms: 0, .. } => "retention_time must be at least 1 ms",
            Retention { bytes: 0, .. } => "retention_bytes must be at least 1",
            _ => return Ok(()),
        };
        Err(Error::Invalid(format!("{problem}; leave it unset for no limit")))
    }

    pub(super) fn policy(&self) -> Policy {
        Policy {
            min_cleanable_dirty_ratio: DIRTY_RATIO_MIN,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: self.tombstone_retention_ms,
        }
    }

    /// See `engine/FORMAT.md`.
    pub(super) fn encode(&self, name: &str) -> Vec<u8> {
        let Retention { ms, bytes } = self.retention;
        let numbers = [ms, bytes, self.compaction_lag_ms, self.tombstone_retention_ms];
        let start = [VERSION, self.is_compacted.into(), self.is_compressed.into()];
        [&start, numbers.map(i64::to_be_bytes).as_flattened(), name.as_bytes()].concat()
    }

    /// The options and the name of a log.
    pub(super) fn decode(stored: &[u8]) -> Option<(Self, String)> {
        let [VERSION, is_compacted, is_compressed, rest @ ..] = stored else { return None };
        let (numbers, name) = rest.split_at_checked(32)?;
        let [ms, bytes, compaction_lag_ms, tombstone_retention_ms] =
            numbers.as_chunks().0.first_chunk()?.map(i64::from_be_bytes);
        let options = Self {
            retention: Retention { ms, bytes },
            is_compacted: *is_compacted != 0,
            is_compressed: *is_compressed != 0,
            compaction_lag_ms,
            tombstone_retention_ms,
            accepts_loss: false,
        };
        Some((options, str::from_utf8(name).ok()?.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_allowed_memory_size_gives_valid_sizes_on_every_volume() {
        for memory_bytes in [MEMORY_BYTES_MIN, MEMORY_BYTES - 1, MEMORY_BYTES, usize::MAX] {
            let sizing = StoreOptions::new().memory_bytes(memory_bytes).sizing().unwrap();
            for total in [0, 8 << 20, 1 << 30, 1 << 50] {
                assert_eq!(sizing.options(total).validate(), Ok(()), "{memory_bytes} {total}");
            }
        }
    }

    #[test]
    fn stored_options_come_back_and_a_later_version_does_not() {
        let options = LogOptions::new().retention_time(Duration::MAX).retention_bytes(7);
        let options = options.compacted(true).compaction_lag(Duration::from_secs(1));
        let mut stored = options.encode("장부");
        assert_eq!(LogOptions::decode(&stored), Some((options, "장부".to_owned())));
        assert_eq!(LogOptions::decode(&stored[..34]), None);
        stored[0] += 1;
        assert_eq!(LogOptions::decode(&stored), None);
    }
}
