//! `/cluster/metrics`: recent throughput and produce latency, added up over the brokers.
//!
//! Percentiles are interpolated within the buckets of the merged histograms, never averaged over brokers.
//!
//! Not here: taking the samples (`server/broker/src/throughput.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::relay::Operation;
use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Query};
use jangbu_base::security::acl::Operation::Describe;
use jangbu_base::security::acl::Resource;
use jangbu_broker::now_ms;
use jangbu_broker::throughput::{INTERVAL_MS, Interval};

const TIMEOUT: Duration = Duration::from_secs(2);
const WINDOW_MS_DEFAULT: i64 = 900_000;
const WINDOW_MS_MAX: i64 = 3_600_000;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct SeriesQuery {
    /// How far back the samples go.
    #[param(minimum = 1, maximum = 3600000, default = 900000)]
    window_ms: Option<i64>,
}

/// Samples at a fixed interval, oldest first.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Series {
    interval_ms: i64,
    samples: Vec<Sample>,
    /// Brokers whose share is missing.
    warnings: Vec<String>,
}

/// The client traffic of the interval that ended at `time_ms`. Latencies are null if nothing was produced.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
struct Sample {
    time_ms: i64,
    bytes_in_per_second: f64,
    bytes_out_per_second: f64,
    records_in_per_second: f64,
    #[schema(required)]
    produce_p50_ms: Option<f64>,
    #[schema(required)]
    produce_p99_ms: Option<f64>,
}

/// Returns the recent throughput and produce latency of the cluster.
///
/// Needs Describe on the cluster.
#[utoipa::path(get, path = "/cluster/metrics", operation_id = "get_metrics", tag = "cluster",
    params(SeriesQuery),
    responses((status = 200, description = "The samples", body = Series)))]
pub(super) async fn get_metrics(
    context: Context,
    Query(query): Query<SeriesQuery>,
) -> Result<Json<Series>, ApiError> {
    require(&context.access, Describe, Resource::Cluster)?;
    let window_ms = query.window_ms.unwrap_or(WINDOW_MS_DEFAULT);
    if !(1..=WINDOW_MS_MAX).contains(&window_ms) {
        return Err(ApiError::invalid(format!("window_ms must be from 1 to {WINDOW_MS_MAX}")));
    }
    let operation = ReadSamples { since_ms: now_ms() - window_ms };
    let (responses, warnings) = context.call_all(operation, TIMEOUT).await;
    let samples = merge(responses.into_iter().map(|(_, history)| history).collect());
    Ok(Json(Series { interval_ms: INTERVAL_MS, samples, warnings }))
}

fn merge(histories: Vec<Vec<Interval>>) -> Vec<Sample> {
    let latest = || histories.iter().filter_map(|history| Some(history.last()?.time_ms));
    // The newest sample would show a dip while some broker has yet to take it.
    let incomplete = latest().max().filter(|newest| latest().any(|time| time < *newest));
    let mut sums: BTreeMap<i64, Interval> = BTreeMap::new();
    for one in histories.into_iter().flatten().filter(|one| Some(one.time_ms) != incomplete) {
        let sum = sums.entry(one.time_ms).or_default();
        sum.bytes_in_per_second += one.bytes_in_per_second;
        sum.bytes_out_per_second += one.bytes_out_per_second;
        sum.records_in_per_second += one.records_in_per_second;
        sum.produce_latency.extend(one.produce_latency);
    }
    let sample = |(time_ms, sum): (i64, Interval)| {
        let mut buckets = BTreeMap::new();
        for (lower, upper, count) in sum.produce_latency {
            *buckets.entry((lower, upper)).or_insert(0.0) += count as f64;
        }
        Sample {
            time_ms,
            bytes_in_per_second: sum.bytes_in_per_second,
            bytes_out_per_second: sum.bytes_out_per_second,
            records_in_per_second: sum.records_in_per_second,
            produce_p50_ms: quantile_ms(&buckets, 0.5),
            produce_p99_ms: quantile_ms(&buckets, 0.99),
        }
    };
    sums.into_iter().map(sample).collect()
}

/// `buckets` has the counts by lower and upper bound in nanoseconds.
fn quantile_ms(buckets: &BTreeMap<(u64, u64), f64>, quantile: f64) -> Option<f64> {
    let mut rank = quantile * buckets.values().sum::<f64>();
    for (&(lower, upper), &count) in buckets {
        if rank <= count {
            return Some((lower as f64 + upper.abs_diff(lower) as f64 * rank / count) / 1e6);
        }
        rank -= count;
    }
    None
}

/// Asks a broker for its samples.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReadSamples {
    since_ms: i64,
}

impl Operation for ReadSamples {
    const NAME: &'static str = "read_samples";
    type Output = Vec<Interval>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        require(&context.access, Describe, Resource::Cluster)?;
        Ok((context.services.throughput.since(self.since_ms), Bytes::new()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(time_ms: i64, produce_latency: Vec<(u64, u64, u64)>) -> Interval {
        Interval { time_ms, bytes_in_per_second: 10.0, produce_latency, ..Interval::default() }
    }

    #[test]
    fn rates_add_up_and_percentiles_weigh_brokers_by_their_requests() {
        let busy = vec![interval(5_000, vec![(0, 1_000_000, 90)])];
        let slow = vec![interval(5_000, vec![(0, 1_000_000, 10), (10_000_000, 20_000_000, 100)])];
        let expected = Sample {
            time_ms: 5_000,
            bytes_in_per_second: 20.0,
            bytes_out_per_second: 0.0,
            records_in_per_second: 0.0,
            produce_p50_ms: Some(1.0),
            produce_p99_ms: Some(19.8),
        };
        assert_eq!(merge(vec![busy, slow]), [expected]);
    }

    #[test]
    fn the_newest_sample_waits_for_every_broker_that_has_a_history() {
        let history = |times: &[i64]| -> Vec<Interval> {
            times.iter().map(|time| interval(*time, Vec::new())).collect()
        };
        let merged = merge(vec![history(&[5_000, 10_000]), history(&[5_000]), history(&[])]);
        assert_eq!(merged.len(), 1);
        assert_eq!((merged[0].time_ms, merged[0].produce_p99_ms), (5_000, None));
    }
}
