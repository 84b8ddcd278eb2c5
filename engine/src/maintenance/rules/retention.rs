//! What retention takes away: a log's settings and a clock in, a new log start out.
//!
//! Kafka deletes whole segments. Here time-based retention is exact to the batch, and size-based retention to a row of the
//! sparse index, about every 128 KiB.

use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;
use crate::options::RetentionClass;

/// Expired batches stay for at most this part of the retention time, ...
const SLACK_PART: i64 = 64;
/// ... and at most this long.
const SLACK_MAX_MS: i64 = 600_000;
/// Busy compacted logs leave their buckets within about this time; the active segments of slow ones are relocated.
const CLEANED_MS: i64 = 3_600_000;

/// How long and how much a log keeps. A negative value is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

/// How much a log may keep at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Batches all of whose timestamps lie before this, in ms, have expired.
    pub expired_before_ms: Option<i64>,
    /// As many bytes as are kept at least.
    pub kept_bytes: Option<u64>,
}

impl Retention {
    pub const UNLIMITED: Self = Self { ms: -1, bytes: -1 };

    /// What may be kept at `now_ms`; `None` when nothing is ever taken away.
    pub fn limits(self, now_ms: i64) -> Option<Limits> {
        let expired_before_ms = (self.ms >= 0).then(|| now_ms.saturating_sub(self.ms));
        let kept_bytes = u64::try_from(self.bytes).ok();
        let limits = Limits { expired_before_ms, kept_bytes };
        (expired_before_ms.is_some() || kept_bytes.is_some()).then_some(limits)
    }

    /// How long a batch may stay after it has expired. Moving a log start costs a read and a write, which a store with thousands of
    /// logs cannot spend on each of them at every pass.
    pub fn slack_ms(self) -> i64 {
        (self.ms / SLACK_PART).clamp(0, SLACK_MAX_MS)
    }

    /// The class of such a log: those share buckets whose space comes back at about the same time.
    pub fn class(self, is_compacted: bool) -> RetentionClass {
        match (is_compacted, self.bytes) {
            (true, _) => RetentionClass::from_retention_ms(CLEANED_MS),
            (false, 0..) => RetentionClass::SIZE_LIMITED,
            (false, _) => RetentionClass::from_retention_ms(self.ms),
        }
    }
}

impl Limits {
    /// Where `log` should start, up to `until`, if that is later than now. May read the disk.
    pub fn start(self, log: &PartitionLog, slack_ms: i64, until: Offset) -> Result<Option<Offset>> {
        let by_time = self.expired_before_ms.map(|before| {
            let overdue = log.start_by_time(before.saturating_sub(slack_ms), until)?;
            overdue.map_or(Ok(None), |_| log.start_by_time(before, until))
        });
        let by_size = self.kept_bytes.map(|kept| log.start_by_size(kept, until));
        Ok(by_time.transpose()?.flatten().max(by_size.transpose()?.flatten()))
    }
}
