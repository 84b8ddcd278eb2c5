//! The recent end of a compacted log, which is not cleaned so that consumers that keep up see every update.
//!
//! It is Kafka's active segment (the engine's `active_segment.rs`), with one addition: Kafka rolls a segment only when a batch is
//! appended, whereas here a record also becomes cleanable once it has been committed for the segment time. So idle partitions, and
//! records without usable timestamps, are compacted too.
//!
//! Invariant: only the samples are stored (`ages.rs`). Losing them never makes a young record cleanable by the clock.

use std::collections::VecDeque;

use jangbu_engine::clock::History;
use jangbu_engine::{ActiveSegment, Error as EngineError, Offset};

use super::ages::{SAVE_INTERVAL_MS, Samples};
use crate::topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use jangbu_controller::Topic;
use jangbu_replication::partition::{Error, Partition};

/// The high watermark is sampled this many times per segment time, ...
const SAMPLES: i64 = 8;
/// ... and at most this many samples are kept.
const SAMPLES_MAX: usize = 16;
/// Every replica reads `__consumer_offsets` and `__transaction_state` when it starts, so their uncleaned end is limited to this time ...
const OFFSETS_MS: i64 = 60_000;
/// ... and this size.
const OFFSETS_BYTES: u64 = 1 << 20;

/// The limits of the uncleaned end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Roll {
    ms: i64,
    bytes: u64,
}

impl Roll {
    /// As Kafka's `LogConfig.maxSegmentMs` and `segmentSize`. The coordinators' topics have tighter limits unless `segment.ms` is set on them.
    pub(super) fn of(topic: &Topic) -> Self {
        let ms = topic.extra.segment_ms.min(topic.settings.max_compaction_lag_ms);
        let bytes = u64::try_from(topic.extra.segment_bytes).unwrap_or(0);
        let is_replayed = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic.name.as_str());
        if is_replayed && !topic.configs.contains_key("segment.ms") {
            return Self { ms: ms.min(OFFSETS_MS), bytes: bytes.min(OFFSETS_BYTES) };
        }
        Self { ms, bytes }
    }
}

/// Tracks where the uncleaned end of one replica begins.
#[derive(Debug, Default)]
pub(super) struct UncleanedEnd {
    segment: ActiveSegment,
    /// Wall-clock times with the high watermark at each, oldest first.
    samples: VecDeque<(i64, Offset)>,
    /// Everything below this offset has been committed for the segment time.
    aged: Offset,
    /// The segment time is too short for the samples to be worth storing.
    is_brief: bool,
}

impl UncleanedEnd {
    /// Continues from [`UncleanedEnd::to_store`]. A log that has lost its end reuses the offsets from `log_end` on.
    pub(super) fn restored(stored: &[(i64, i64)], log_end: Offset) -> Self {
        let samples = stored.iter().map(|&(at_ms, end)| (at_ms, Offset(end).min(log_end)));
        Self { samples: samples.take(SAMPLES_MAX).collect(), ..Self::default() }
    }

    /// The samples that should outlast a restart.
    pub(super) fn to_store(&self) -> Samples {
        if self.is_brief {
            return Samples::new();
        }
        let aged = (self.aged > Offset(0)).then_some((i64::MIN, self.aged));
        aged.iter().chain(&self.samples).map(|(at_ms, end)| (*at_ms, end.0)).collect()
    }

    /// The first offset that must not be cleaned; at most `high_watermark`. May read the disk.
    pub(super) async fn start(
        &mut self,
        partition: &Partition,
        roll: Roll,
        high_watermark: Offset,
        (history, now_ms): (&History, i64),
    ) -> Result<Offset, Error> {
        match partition.roll_segments(&mut self.segment, high_watermark, roll.ms, roll.bytes).await
        {
            // The engine reports the damage. The clock still moves past it, and cleaning may not need the damaged batch.
            Ok(()) | Err(Error::Log(EngineError::Corrupt { .. })) => {}
            Err(error) => return Err(error),
        }
        let aged = self.age(high_watermark, roll.ms, (history, now_ms));
        Ok(self.segment.start().max(aged).min(high_watermark))
    }

    /// Makes everything below `high_watermark` cleanable. The active segment can be larger than a small disk.
    pub(super) fn roll_now(&mut self, high_watermark: Offset) {
        self.samples.clear();
        self.aged = high_watermark;
    }

    /// Samples the high watermark; returns the offset below which everything was committed at least `roll_ms` ago.
    fn age(
        &mut self,
        high_watermark: Offset,
        roll_ms: i64,
        (history, now_ms): (&History, i64),
    ) -> Offset {
        self.is_brief = roll_ms <= i64::from(SAVE_INTERVAL_MS);
        let age_ms = |at_ms: i64| history.age_ms(at_ms, now_ms);
        while let Some(&(_, end)) = self.samples.front().filter(|(at, _)| age_ms(*at) >= roll_ms) {
            self.aged = end;
            self.samples.pop_front();
        }
        let is_new = match self.samples.back() {
            Some(&(at, end)) => high_watermark > end && age_ms(at) >= roll_ms / SAMPLES,
            None => high_watermark > self.aged,
        };
        if is_new && self.samples.len() < SAMPLES_MAX {
            self.samples.push_back((now_ms, high_watermark));
        }
        self.aged
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use jangbu_base::config::kafka::{BrokerConfigs, ExtraSettings, TopicSettings};

    /// A time of a clock that has never been set.
    fn at(now_ms: i64) -> (&'static History, i64) {
        static STEADY: std::sync::LazyLock<History> = std::sync::LazyLock::new(History::default);
        (&STEADY, now_ms)
    }

    fn roll(name: &str, configs: &[(&str, &str)]) -> (i64, u64) {
        let configs: BTreeMap<_, _> =
            configs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let broker = BrokerConfigs::default();
        let Roll { ms, bytes } = Roll::of(&Topic {
            name: name.to_owned(),
            id: uuid::Uuid::nil(),
            partitions: Vec::new(),
            settings: TopicSettings::new(&configs, &broker).unwrap(),
            extra: ExtraSettings::new(&configs, &broker).unwrap(),
            configs,
            retention_paused_until_ms: 0,
            mirror: None,
            traffic: Default::default(),
        });
        (ms, bytes)
    }

    #[test]
    fn the_limits_are_kafkas_and_those_of_the_offsets_topic_are_small() {
        assert_eq!(roll("t", &[]), (604_800_000, 1 << 30));
        assert_eq!(roll("t", &[("segment.ms", "9"), ("max.compaction.lag.ms", "5")]).0, 5);
        let created = ("segment.bytes", "104857600");
        assert_eq!(roll(OFFSETS_TOPIC, &[created]), (60_000, 1 << 20));
        assert_eq!(roll(TRANSACTIONS_TOPIC, &[created]), (60_000, 1 << 20));
        let overridden = roll(OFFSETS_TOPIC, &[created, ("segment.ms", "90000")]);
        assert_eq!(overridden, (90_000, 104_857_600));
    }

    #[test]
    fn records_become_cleanable_after_the_segment_time_and_never_before() {
        let mut end = UncleanedEnd::default();
        // One record per millisecond, then none.
        for now_ms in 0..5_000 {
            let aged = end.age(Offset(now_ms.min(3_000)), 800, at(now_ms)).0;
            assert!(aged <= (now_ms - 800).max(0), "{aged} at {now_ms}");
            assert!(aged >= (now_ms - 901).min(3_000), "{aged} at {now_ms}");
            assert!(end.samples.len() <= 9);
        }
        assert!(end.samples.is_empty(), "an idle partition keeps no samples");
    }

    #[test]
    fn a_restart_keeps_the_age_of_the_records_that_the_log_still_has() {
        const HOUR: i64 = 3_600_000;
        let mut end = UncleanedEnd::default();
        for (hours, high_watermark, aged) in
            [(0, 5, 0), (4, 9, 0), (8, 9, 5), (11, 9, 5), (12, 9, 9)]
        {
            end = UncleanedEnd::restored(&end.to_store(), Offset(high_watermark));
            assert_eq!(end.age(Offset(high_watermark), 8 * HOUR, at(hours * HOUR)), Offset(aged));
        }
        let mut shortened = UncleanedEnd::restored(&end.to_store(), Offset(3));
        assert_eq!(shortened.age(Offset(9), 8 * HOUR, at(13 * HOUR)), Offset(3));
        end.age(Offset(9), OFFSETS_MS, at(13 * HOUR));
        assert!(end.to_store().is_empty(), "the coordinators' topics cause no writes");
    }

    #[test]
    fn a_clock_that_goes_back_makes_nothing_cleanable() {
        let mut end = UncleanedEnd::default();
        assert_eq!(end.age(Offset(5), 100, at(10_000)), Offset(0));
        assert_eq!(end.age(Offset(9), 100, at(0)), Offset(0));
        assert_eq!(end.age(Offset(9), 100, at(10_100)), Offset(5));
    }

    #[test]
    fn a_sample_of_a_wrong_clock_ages_in_real_time_after_the_correction() {
        const START: i64 = 1 << 40;
        for error_ms in [3_600_000, -3_600_000] {
            let (mut end, mut history) = (UncleanedEnd::default(), History::default());
            for (ms, error_ms, high_watermark, aged) in [
                (0, error_ms, 5, 0),
                (1_000, 0, 9, 0),
                (2_999, 0, 9, 0),
                (3_000, 0, 9, 5),
                (4_000, 0, 9, 9),
            ] {
                let now_ms = START + ms + error_ms;
                history.observe(ms, now_ms);
                assert_eq!(
                    end.age(Offset(high_watermark), 3_000, (&history, now_ms)),
                    Offset(aged)
                );
            }
        }
    }
}
