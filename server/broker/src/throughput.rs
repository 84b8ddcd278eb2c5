//! The last hour of this node's throughput and produce latency, for the console's charts.
//!
//! Invariants:
//! - Samples are taken at multiples of [`INTERVAL_MS`] on the wall clock, so those of different nodes can be added.
//! - The history is in time order, holds at most [`SAMPLES_MAX`] samples, and is lost on restart.

use std::collections::VecDeque;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use kafka_protocol::messages::ApiKey;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::{Broker, now_ms};
use jangbu_base::protocol::Key;
use jangbu_base::resources::metrics::{Metrics, index};

pub const INTERVAL_MS: i64 = 5_000;
const SAMPLES_MAX: usize = 720;

/// What happened during the interval that ended at `time_ms`. Its JSON is part of the peer protocol.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Interval {
    pub time_ms: i64,
    pub bytes_in_per_second: f64,
    pub bytes_out_per_second: f64,
    pub records_in_per_second: f64,
    /// The non-empty buckets of the produce latency: lower and upper bound in nanoseconds, and count.
    pub produce_latency: Vec<(u64, u64, u64)>,
}

/// The samples of one node, oldest first.
#[derive(Debug, Default)]
pub struct History(Mutex<VecDeque<Interval>>);

impl History {
    /// The samples later than `time_ms`.
    pub fn since(&self, time_ms: i64) -> Vec<Interval> {
        self.0.lock().iter().filter(|sample| sample.time_ms > time_ms).cloned().collect()
    }

    fn push(&self, sample: Interval) {
        let mut samples = self.0.lock();
        // The wall clock may have been set back.
        while samples.back().is_some_and(|last| last.time_ms >= sample.time_ms) {
            samples.pop_back();
        }
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }
}

/// The counters at one instant.
struct Reading {
    at: Instant,
    bytes_in: u64,
    bytes_out: u64,
    records_in: u64,
    latency: jangbu_engine::HistogramSnapshot,
}

impl Reading {
    fn of(metrics: &Metrics, at: Instant) -> Self {
        let latency = metrics.durations.get(index(Key::Kafka(ApiKey::Produce)));
        let latency = latency.and_then(Option::as_ref).map(jangbu_engine::Histogram::snapshot);
        Self {
            at,
            bytes_in: metrics.produced_bytes.get(),
            bytes_out: metrics.fetched_bytes.get(),
            records_in: metrics.produced_records.get(),
            latency: latency.unwrap_or_default(),
        }
    }

    fn since(&self, before: &Self, time_ms: i64) -> Interval {
        let seconds = self.at.duration_since(before.at).as_secs_f64().max(1.0);
        let rate = |now: u64, then: u64| now.saturating_sub(then) as f64 / seconds;
        let (mut produce_latency, mut lower) = (Vec::new(), 0);
        for (at, (now, then)) in self.latency.counts.iter().zip(&before.latency.counts).enumerate()
        {
            // The last bucket has no upper bound.
            let upper = self.latency.bounds.get(at).copied().unwrap_or(lower);
            if now > then {
                produce_latency.push((lower, upper, now - then));
            }
            lower = upper;
        }
        Interval {
            time_ms,
            bytes_in_per_second: rate(self.bytes_in, before.bytes_in),
            bytes_out_per_second: rate(self.bytes_out, before.bytes_out),
            records_in_per_second: rate(self.records_in, before.records_in),
            produce_latency,
        }
    }
}

/// Takes samples until the node drains.
#[boxed]
pub async fn run(broker: &Broker, history: &History) {
    let mut before = Reading::of(&broker.metrics, Instant::now());
    loop {
        let now = now_ms();
        let pause = Duration::from_millis((nearest_tick(now) + INTERVAL_MS).abs_diff(now));
        tokio::select! {
            () = broker.draining.cancelled() => return,
            () = sleep(pause) => {}
        }
        let reading = Reading::of(&broker.metrics, Instant::now());
        history.push(reading.since(&before, nearest_tick(now_ms())));
        before = reading;
    }
}

/// Rounding, unlike truncation, also gives the intended tick when the timer fires slightly early.
fn nearest_tick(time_ms: i64) -> i64 {
    (time_ms + INTERVAL_MS / 2).div_euclid(INTERVAL_MS) * INTERVAL_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_covers_only_its_own_interval() {
        let key = Key::Kafka(ApiKey::Produce);
        let metrics = Metrics::new([key]);
        let latency = metrics.durations[index(key)].as_ref().unwrap();
        metrics.produced_bytes.add(999);
        latency.observe(1);
        let before = Reading::of(&metrics, Instant::now());
        metrics.produced_bytes.add(500);
        metrics.produced_records.add(1);
        metrics.fetched_bytes.add(50);
        latency.observe(2_000_000);
        latency.observe(40_000_000_000);
        let after = Reading::of(&metrics, before.at + Duration::from_secs(5));
        let expected = Interval {
            time_ms: 5_000,
            bytes_in_per_second: 100.0,
            bytes_out_per_second: 10.0,
            records_in_per_second: 0.2,
            produce_latency: vec![(1_000_000, 2_500_000, 1), (30_000_000_000, 30_000_000_000, 1)],
        };
        assert_eq!(after.since(&before, 5_000), expected);
    }

    #[test]
    fn the_history_is_bounded_and_stays_ordered_when_the_clock_goes_back() {
        let history = History::default();
        let push = |time_ms| history.push(Interval { time_ms, ..Interval::default() });
        (1..=1_000).for_each(push);
        assert_eq!(history.since(0).len(), SAMPLES_MAX);
        push(998);
        let times: Vec<i64> = history.since(995).iter().map(|sample| sample.time_ms).collect();
        assert_eq!(times, [996, 997, 998]);
    }

    #[test]
    fn an_early_and_a_late_timer_give_the_same_tick() {
        assert_eq!([9_999, 10_000, 10_400].map(nearest_tick), [10_000; 3]);
    }
}
