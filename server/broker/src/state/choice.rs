//! Which partitions are cleaned next: how dirty they are, a topic's settings and a clock in, a choice out.
//!
//! As Kafka's `LogCleanerManager` does: one whose share of dirty bytes is above `min.cleanable.dirty.ratio`, or that
//! holds a dirty record older than `max.compaction.lag.ms`; the dirtiest first. Beside these one whose tombstones may go,
//! which Kafka leaves until the next time.

use std::sync::Arc;

use jangbu_engine::clock::is_future;
use jangbu_engine::{Cleanliness, Offset, PartitionId};

use jangbu_base::config::kafka::TopicSettings;
use jangbu_replication::partition::Partition;

/// A log is gone through for its tombstones alone at most this often, ...
const HORIZON_PAUSE_MS: i64 = 60_000;
/// ... or this often in the time that they stay, when that is more.
const HORIZON_PARTS: i64 = 16;
/// On a full disk a log is cleaned from this many dirty bytes on, if they are also this part of its clean bytes.
const URGENT_BYTES_MIN: u64 = 4 << 10;
const URGENT_PARTS: u64 = 16;

/// How dirty a replica is.
#[derive(Debug)]
pub(crate) struct Dirt {
    pub(crate) name: String,
    pub(crate) partition: Arc<Partition>,
    pub(crate) settings: TopicSettings,
    /// Up to where it may be cleaned.
    pub(crate) until: Offset,
    pub(crate) cleanliness: Cleanliness,
    /// When that was, and where the log ended.
    pub(crate) seen: Pass,
    /// When it was cleaned last, if it was since the node's start.
    pub(crate) last_ms: Option<i64>,
    /// It is due whatever its dirty ratio: the disk is full, or its last pass paused for lack of space.
    pub(crate) is_urgent: bool,
}

/// The start of a cleaning pass.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pass {
    pub(crate) now_ms: i64,
    pub(crate) high_watermark: Offset,
}

/// Ignores an expired tombstone that survived the last pass: it is the log's last record, and another pass cannot remove it until
/// more is committed.
pub(crate) fn without_held_tombstone(
    cleanliness: Cleanliness,
    last: Option<Pass>,
    high_watermark: Offset,
) -> Cleanliness {
    let is_held = last.is_some_and(|last| {
        last.high_watermark == high_watermark && cleanliness.next_horizon_ms < last.now_ms
    });
    if is_held { Cleanliness { next_horizon_ms: i64::MAX, ..cleanliness } } else { cleanliness }
}

/// The share of bytes that are not settled, 0 to 1.
#[expect(clippy::cast_precision_loss, reason = "53 bits are enough for a share")]
pub(crate) fn ratio(cleanliness: &Cleanliness) -> f64 {
    let all = cleanliness.settled_bytes.saturating_add(cleanliness.dirty_bytes);
    if all == 0 { 0.0 } else { cleanliness.dirty_bytes as f64 / all as f64 }
}

/// Whether a pass, which reads the whole key index, is worth its cost on a full disk.
pub(crate) fn may_free_space(cleanliness: &Cleanliness) -> bool {
    cleanliness.dirty_bytes >= URGENT_BYTES_MIN.max(cleanliness.settled_bytes / URGENT_PARTS)
}

/// Whether a log is to be cleaned now.
fn is_due(
    cleanliness: &Cleanliness,
    settings: &TopicSettings,
    now_ms: i64,
    last_ms: Option<i64>,
) -> bool {
    let Cleanliness { dirty_bytes, oldest_dirty_ms, next_horizon_ms, .. } = *cleanliness;
    let is_dirty = dirty_bytes > 0 && ratio(cleanliness) > settings.min_cleanable_dirty_ratio;
    let age_ms = now_ms.saturating_sub(oldest_dirty_ms);
    let is_overdue =
        dirty_bytes > 0 && oldest_dirty_ms >= 0 && age_ms > settings.max_compaction_lag_ms;
    let pause_ms = (settings.delete_retention_ms / HORIZON_PARTS).min(HORIZON_PAUSE_MS);
    let has_rested =
        last_ms.is_none_or(|last| now_ms.saturating_sub(last).saturating_abs() >= pause_ms);
    // No tombstone has that long to stay, unless the clock or the config has changed. A pass dates them again.
    let is_misdated = next_horizon_ms < i64::MAX
        && is_future(next_horizon_ms, now_ms.saturating_add(settings.delete_retention_ms));
    is_dirty || is_overdue || ((next_horizon_ms <= now_ms || is_misdated) && has_rested)
}

/// Those that are due, the dirtiest first, without those that are not to be touched now.
pub(crate) fn due(mut all: Vec<Dirt>, is_left_out: impl Fn(PartitionId) -> bool) -> Vec<Dirt> {
    all.retain(|dirt| {
        !is_left_out(dirt.partition.id())
            && (dirt.is_urgent
                || is_due(&dirt.cleanliness, &dirt.settings, dirt.seen.now_ms, dirt.last_ms))
    });
    all.sort_by(|a, b| ratio(&b.cleanliness).total_cmp(&ratio(&a.cleanliness)));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> TopicSettings {
        TopicSettings {
            min_cleanable_dirty_ratio: 0.5,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 160_000,
            ..TopicSettings::defaults()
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
        let any = TopicSettings { min_cleanable_dirty_ratio: 0.0, ..settings() };
        assert!(!is_due(&dirty(100, 0), &any, 5_000, None), "nothing is dirty");
    }

    #[test]
    fn dirt_that_is_too_old_is_due_however_little_it_is() {
        let at_most = TopicSettings { max_compaction_lag_ms: 4_000, ..settings() };
        assert!(!is_due(&dirty(100, 1), &at_most, 5_000, None));
        assert!(is_due(&dirty(100, 1), &at_most, 5_001, None));
        assert!(!is_due(&dirty(100, 0), &at_most, 5_001, None));
        let no_time = Cleanliness { oldest_dirty_ms: -1, ..dirty(100, 1) };
        assert!(!is_due(&no_time, &at_most, 5_001, None), "a record without a time is not old");
    }

    #[test]
    fn a_tombstone_at_the_end_causes_no_passes_until_more_is_committed() {
        let horizon = |passed_ms, end| {
            let last = Pass { now_ms: passed_ms, high_watermark: Offset(3) };
            let cleanliness = Cleanliness { next_horizon_ms: 5_000, ..dirty(100, 0) };
            without_held_tombstone(cleanliness, Some(last), Offset(end)).next_horizon_ms
        };
        assert_eq!(horizon(5_001, 3), i64::MAX);
        assert_eq!(horizon(5_001, 4), 5_000);
        assert_eq!(horizon(4_999, 3), 5_000, "it had not expired during the last pass");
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
