//! When a compacted log is cleaned, and in which steps.
//!
//! As in Kafka's `LogCleanerManager`, it is due when its share of dirty bytes is above `min.cleanable.dirty.ratio`, or it holds a dirty
//! record older than `max.compaction.lag.ms`. It is also due when its tombstones may go, and after an interrupted pass.

use std::time::Duration;

use crate::clock::is_future;
use crate::encoding::compaction::Cleanliness;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;

/// A log is gone through for its tombstones alone at most this often, ...
const HORIZON_PAUSE_MS: i64 = 60_000;
/// ... or this often in the time that they stay, when that is more.
const HORIZON_PARTS: i64 = 16;
/// On a full disk a log is cleaned from this many dirty bytes on, if they are also this part of its clean bytes.
const URGENT_BYTES_MIN: u64 = 4 << 10;
const URGENT_PARTS: u64 = 16;
/// What one step reads of a log, about, when nothing is appended meanwhile: the more, the fewer syncs are waited for, ...
const STEP_BYTES: u64 = 16 << 20;
/// ... and otherwise: appends wait behind what it writes, which is an eighth at most, and for the processor.
pub const SMALL_STEP_BYTES: u64 = 4 << 20;
/// Where a key index is built, a step reads one part in so many of that: a row is written for each record.
pub const BUILD_PARTS: u64 = 4;
/// While nothing is appended it rests for one part in this many of the time that it works.
const ALONE_PARTS: u32 = 16;
/// The longest rest, unless the configured rate requires more.
const REST_MAX: Duration = Duration::from_secs(10);

/// The settings of a compacted log, with the names of Kafka's topic configs.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    pub min_cleanable_dirty_ratio: f64,
    pub max_compaction_lag_ms: i64,
    pub delete_retention_ms: i64,
}

/// The start of a cleaning pass.
#[derive(Debug, Clone, Copy)]
pub struct Pass {
    pub now_ms: i64,
    pub high_watermark: Offset,
}

/// The share of bytes that are not compacted, 0 to 1.
#[expect(clippy::cast_precision_loss, reason = "53 bits are enough for a share")]
pub fn ratio(cleanliness: &Cleanliness) -> f64 {
    let all = cleanliness.settled_bytes.saturating_add(cleanliness.dirty_bytes);
    if all == 0 { 0.0 } else { cleanliness.dirty_bytes as f64 / all as f64 }
}

/// Whether a pass, which reads the whole key index, is worth its cost on a full disk.
pub fn may_free_space(cleanliness: &Cleanliness) -> bool {
    cleanliness.dirty_bytes >= URGENT_BYTES_MIN.max(cleanliness.settled_bytes / URGENT_PARTS)
}

/// Whether a log is to be cleaned now.
pub fn is_due(
    cleanliness: &Cleanliness,
    settings: &Policy,
    now_ms: i64,
    last_ms: Option<i64>,
) -> bool {
    let Cleanliness { dirty_bytes, oldest_dirty_ms, next_horizon_ms, .. } = *cleanliness;
    let is_dirty = dirty_bytes > 0 && ratio(cleanliness) > settings.min_cleanable_dirty_ratio;
    let age_ms = now_ms.saturating_sub(oldest_dirty_ms);
    // A time in the future hides the true age. Cleaning early is harmless.
    let is_unknown =
        settings.max_compaction_lag_ms < i64::MAX && is_future(oldest_dirty_ms, now_ms);
    let is_overdue = dirty_bytes > 0
        && oldest_dirty_ms >= 0
        && (age_ms > settings.max_compaction_lag_ms || is_unknown);
    let pause_ms = (settings.delete_retention_ms / HORIZON_PARTS).min(HORIZON_PAUSE_MS);
    let has_rested =
        last_ms.is_none_or(|last| now_ms.saturating_sub(last).saturating_abs() >= pause_ms);
    // No tombstone has that long to stay, unless the clock or the config has changed. A pass dates them again.
    let is_misdated = next_horizon_ms < i64::MAX
        && is_future(next_horizon_ms, now_ms.saturating_add(settings.delete_retention_ms));
    is_dirty || is_overdue || ((next_horizon_ms <= now_ms || is_misdated) && has_rested)
}

/// Up to where `log` may be cleaned, and how dirty it is there: to `end`, or to the first record that is younger than `lag_ms`, of those
/// that are not compacted. May read the disk.
pub fn dirt(
    log: &PartitionLog,
    end: Offset,
    lag_ms: i64,
    now_ms: i64,
) -> Result<(Offset, Cleanliness)> {
    let compacted_end = log.settled().map_or(Offset(0), |compacted| compacted.next_offset);
    let mut until = end;
    if lag_ms > 0 {
        let since_ms = now_ms.saturating_sub(lag_ms);
        let young = log.find_timestamp(since_ms, compacted_end, end)?;
        let young = young.map_or(end, |young| young.base_offset);
        until = log.first_appended_since(since_ms, young)?.max(compacted_end).min(end);
    }
    Ok((until, log.cleanliness(until)?))
}

/// What the step after one reads that was alone, or not.
pub fn next_bytes(is_alone: bool) -> u64 {
    if is_alone { STEP_BYTES } else { SMALL_STEP_BYTES }
}

/// The pause after a step that has `worked` for so long, which leaves half a core to appends.
pub fn rest(worked: Duration, is_alone: bool) -> Duration {
    if is_alone { worked / ALONE_PARTS } else { worked }.min(REST_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> Policy {
        Policy {
            min_cleanable_dirty_ratio: 0.5,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 160_000,
        }
    }

    fn dirty(settled_bytes: u64, dirty_bytes: u64) -> Cleanliness {
        let (next_horizon_ms, oldest_dirty_ms) = (i64::MAX, 1_000);
        Cleanliness { settled_bytes, dirty_bytes, marked: 0, next_horizon_ms, oldest_dirty_ms }
    }

    #[test]
    fn a_log_is_due_when_its_share_of_dirt_is_above_the_topics() {
        let due = |cleanliness| is_due(&cleanliness, &settings(), 5_000, None);
        assert!(due(dirty(49, 51)));
        assert!(!due(dirty(50, 50)));
        assert!(due(dirty(0, 1)), "nothing of it was ever cleaned");
        assert!(!due(dirty(0, 0)));
        let any = Policy { min_cleanable_dirty_ratio: 0.0, ..settings() };
        assert!(!is_due(&dirty(100, 0), &any, 5_000, None), "nothing is dirty");
    }

    #[test]
    fn dirt_that_is_too_old_is_due_however_little_it_is() {
        let at_most = Policy { max_compaction_lag_ms: 4_000, ..settings() };
        assert!(!is_due(&dirty(100, 1), &at_most, 5_000, None));
        assert!(is_due(&dirty(100, 1), &at_most, 5_001, None));
        assert!(!is_due(&dirty(100, 0), &at_most, 5_001, None));
        let ahead = Cleanliness { oldest_dirty_ms: 1 << 40, ..dirty(100, 1) };
        assert!(is_due(&ahead, &at_most, 5_000, None) && !is_due(&ahead, &settings(), 5_000, None));
        let no_time = Cleanliness { oldest_dirty_ms: -1, ..dirty(100, 1) };
        assert!(!is_due(&no_time, &at_most, 5_001, None), "a record without a time is not old");
    }

    #[test]
    fn tombstones_go_in_their_time_and_not_one_by_one() {
        let cleanliness = Cleanliness { next_horizon_ms: 5_000, ..dirty(100, 0) };
        let due = |now_ms, last_ms| is_due(&cleanliness, &settings(), now_ms, last_ms);
        assert!(!due(4_999, None));
        assert!(due(5_000, None));
        assert!(!due(5_000, Some(-4_999)));
        assert!(due(5_001, Some(-4_999)));
    }

    #[test]
    fn a_pass_or_a_tombstone_in_the_future_delays_no_pass() {
        let due = |next_horizon_ms, last_ms| {
            is_due(&Cleanliness { next_horizon_ms, ..dirty(100, 0) }, &settings(), 5_000, last_ms)
        };
        assert!(due(5_000, Some(3_600_000)));
        assert!(due(3_600_000, None));
        assert!(!due(165_000, None) && !due(i64::MAX, None));
    }
}
