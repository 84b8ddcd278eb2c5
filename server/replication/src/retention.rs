//! Applies the engine's rules of retention to a topic's settings.
//!
//! Not here: moving the log start (`partition.rs`), and doing it from time to time (`housekeeping.rs`).

use jangbu_engine::RetentionClass;
pub use jangbu_engine::rules::retention::Limits;
use jangbu_engine::rules::retention::Retention;

use crate::mutation::{self, Mutation};
use jangbu_base::config::kafka::{ExtraSettings, TopicSettings};

fn configured(settings: &TopicSettings) -> Retention {
    Retention { ms: settings.retention_ms, bytes: settings.retention_bytes }
}

fn effective(settings: &TopicSettings) -> Retention {
    if settings.deletes_old_records { configured(settings) } else { Retention::UNLIMITED }
}

/// What a partition of a topic may keep at `now_ms`; `None` when nothing is ever taken away.
pub fn limits(settings: &TopicSettings, now_ms: i64) -> Option<Limits> {
    let mut retention = effective(settings);
    retention.ms >>= u32::from(mutation::is_on(Mutation::EarlyRetention));
    retention.limits(now_ms)
}

/// The settings with the retention that applies to the disk.
pub fn local(settings: &TopicSettings, extra: &ExtraSettings) -> TopicSettings {
    if !extra.tiering.copies() {
        return *settings;
    }
    TopicSettings {
        deletes_old_records: true,
        retention_ms: extra.tiering.local_retention_ms,
        retention_bytes: extra.tiering.local_retention_bytes,
        ..*settings
    }
}

/// What a partition may keep on disk of the records that are tiered; `None` if none of them leave it.
pub fn local_limits(
    settings: &TopicSettings,
    extra: &ExtraSettings,
    now_ms: i64,
) -> Option<Limits> {
    limits(&local(settings, extra), now_ms).filter(|_| extra.tiering.copies())
}

/// How long a batch may stay after it has expired. Half of `segment.ms` is left for the check interval.
pub fn slack_ms(settings: &TopicSettings, extra: &ExtraSettings) -> i64 {
    configured(settings).slack_ms().min(extra.segment_ms / 2).max(0)
}

/// The class of a topic's partitions.
pub fn class(settings: &TopicSettings) -> RetentionClass {
    effective(settings).class(settings.compact)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(
        deletes_old_records: bool,
        retention_ms: i64,
        retention_bytes: i64,
    ) -> TopicSettings {
        let defaults = TopicSettings::defaults();
        TopicSettings { deletes_old_records, retention_ms, retention_bytes, ..defaults }
    }

    #[test]
    fn a_topic_that_keeps_everything_has_no_limits() {
        assert_eq!(limits(&settings(true, -1, -1), 5_000), None);
        assert_eq!(limits(&settings(false, 1, 1), 5_000), None);
        assert_eq!(class(&settings(false, 1, 1)), RetentionClass::from_retention_ms(-1));
    }

    #[test]
    fn records_expire_when_they_are_older_than_the_topic_keeps_them() {
        let limits = limits(&settings(true, 1_000, -1), 5_000).unwrap();
        assert_eq!(limits, Limits { expired_before_ms: Some(4_000), kept_bytes: None });
        assert_eq!(class(&settings(true, 1_000, -1)), RetentionClass::from_retention_ms(1_000));
    }

    #[test]
    fn what_is_compacted_lies_with_what_goes_soon_and_its_log_start_stays() {
        let compacted = TopicSettings { compact: true, ..settings(false, 1, 1) };
        assert_eq!(limits(&compacted, 5_000), None);
        assert_ne!(class(&compacted), class(&settings(false, 1, 1)));
        let both = TopicSettings { compact: true, ..settings(true, 1_000, -1) };
        assert!(limits(&both, 5_000).is_some(), "with delete as well it moves");
    }

    #[test]
    fn expired_batches_stay_for_less_than_segment_ms_and_ten_minutes() {
        let slack = |retention_ms, segment_ms| {
            let extra = ExtraSettings { segment_ms, ..ExtraSettings::defaults() };
            slack_ms(&settings(true, retention_ms, -1), &extra)
        };
        assert_eq!(slack(604_800_000, 604_800_000), 600_000);
        assert_eq!(slack(604_800_000, 1_000), 500);
        assert_eq!(slack(6_400, 604_800_000), 100);
        assert_eq!(slack(-1, 1_000), 0);
    }

    #[test]
    fn time_and_size_hold_together_and_zero_keeps_nothing() {
        let limits = limits(&settings(true, i64::MAX, 0), 5_000).unwrap();
        assert_eq!(limits.kept_bytes, Some(0));
        assert!(limits.expired_before_ms.is_some_and(|before| before < 0), "nothing is that old");
    }
}
