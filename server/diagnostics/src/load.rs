//! Who causes the load: connections, partitions, and the producers and keys of one partition.
//!
//! Each broker observes its own clients for the same few seconds, and [`Load::merge`] ranks their reports together.
//!
//! Invariant: every list of a report has at most [`Sampling::limit`] rows.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub const DURATION_MS_DEFAULT: u64 = 2_000;
/// Well below the request timeout of clients.
pub const DURATION_MS_RANGE: RangeInclusive<u64> = 100..=20_000;
pub const LIMIT_DEFAULT: usize = 20;
pub const LIMIT_MAX: usize = 10_000;

/// What to observe, and for how long.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Sampling {
    pub subject: Subject,
    pub duration_ms: u64,
    pub limit: usize,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// Those whose principal, client id, software or address contains `filter`, ignoring case.
    Connections { filter: Option<String> },
    /// Of one topic, or of all.
    Partitions { topic: Option<String> },
    /// Its traffic, producers and keys.
    Partition { topic: String, partition: i32 },
}

pub fn duration_out_of_range() -> String {
    let (least, most) = DURATION_MS_RANGE.into_inner();
    format!("a sample takes from {least}ms to {}s", most / 1000)
}

impl Sampling {
    pub fn duration(&self) -> Duration {
        Duration::from_millis(self.duration_ms)
    }

    /// # Errors
    /// Which value is out of its range.
    pub fn check(&self) -> Result<(), String> {
        if !DURATION_MS_RANGE.contains(&self.duration_ms) {
            return Err(duration_out_of_range());
        }
        if !(1..=LIMIT_MAX).contains(&self.limit) {
            return Err(format!("the limit must be from 1 to {LIMIT_MAX}"));
        }
        Ok(())
    }
}

/// The report of one broker or of several. Only the fields of the [`Subject`] are filled.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Load {
    pub connections: Vec<ConnectionLoad>,
    /// The matching connections that were open during the sample, listed or not.
    pub connection_count: usize,
    /// Those of them that were opened during the sample.
    pub opened_count: usize,
    pub partitions: Vec<PartitionLoad>,
    pub producers: Vec<ProducerLoad>,
    /// From the partition's leader.
    pub keys: Option<KeySample>,
    /// Why a part is missing.
    pub warnings: Vec<String>,
}

/// A client's connection to a Kafka port. Rates are those of the sample, and the other numbers count from the start of the connection.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ConnectionLoad {
    pub broker: i32,
    pub listener: String,
    /// The client's IP address and port.
    pub address: String,
    pub principal: String,
    pub client_id: String,
    /// The name and version of the client library, if it has sent them.
    #[schema(required)]
    pub software: Option<String>,
    /// False if it was closed during the sample.
    pub open: bool,
    pub age_seconds: f64,
    /// The API of its last request.
    #[schema(required)]
    pub last_api: Option<String>,
    pub requests_per_second: f64,
    pub bytes_in_per_second: f64,
    pub bytes_out_per_second: f64,
    pub requests: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Responses with an error code.
    pub errors: u64,
    #[schema(required)]
    pub last_error: Option<String>,
    /// The delays that quotas have imposed on it, including one that is not over.
    pub throttled_seconds: f64,
}

/// The client traffic of a partition during the sample. Bytes are those of batches, which may be compressed.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PartitionLoad {
    pub topic: String,
    pub partition: i32,
    #[schema(required)]
    pub leader: Option<i32>,
    pub records_in_per_second: f64,
    pub bytes_in_per_second: f64,
    pub bytes_out_per_second: f64,
}

/// What one client wrote to a partition during the sample.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ProducerLoad {
    pub principal: String,
    pub client_id: String,
    pub host: String,
    pub records_per_second: f64,
    pub bytes_per_second: f64,
}

/// The most frequent keys among the records that were written during the sample, or else among the newest records.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KeySample {
    pub start_offset: i64,
    /// Exclusive.
    pub end_offset: i64,
    /// How many records between these offsets were read.
    pub records: u64,
    pub keys: Vec<KeyLoad>,
}

/// The sampled records of one key.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct KeyLoad {
    /// Its first 256 bytes. Null for records without a key.
    #[schema(required)]
    pub key: Option<String>,
    /// Whether `key` is in base64, because it is not UTF-8.
    pub base64: bool,
    pub records: u64,
    /// Of the records, uncompressed.
    pub bytes: u64,
}

impl Load {
    /// Adds up reports, and keeps the `limit` busiest rows of each list.
    pub fn merge(reports: impl IntoIterator<Item = Self>, limit: usize) -> Self {
        let mut all = Self::default();
        for report in reports {
            all.connections.extend(report.connections);
            all.connection_count += report.connection_count;
            all.opened_count += report.opened_count;
            all.partitions.extend(report.partitions);
            all.producers.extend(report.producers);
            all.keys = all.keys.or(report.keys);
            all.warnings.extend(report.warnings);
        }
        all.add_up();
        rank(&mut all.connections, limit, |it| {
            let rate = it.bytes_in_per_second + it.bytes_out_per_second;
            (rate, it.bytes_in.saturating_add(it.bytes_out))
        });
        rank(&mut all.partitions, limit, |it| {
            (it.bytes_in_per_second + it.bytes_out_per_second, 0)
        });
        rank(&mut all.producers, limit, |it| (it.bytes_per_second, 0));
        all
    }

    /// Several brokers report a partition if followers serve fetches, or if its leader changes.
    fn add_up(&mut self) {
        self.partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        self.partitions.dedup_by(|next, sum| {
            let is_same = (&next.topic, next.partition) == (&sum.topic, sum.partition);
            if is_same {
                sum.records_in_per_second += next.records_in_per_second;
                sum.bytes_in_per_second += next.bytes_in_per_second;
                sum.bytes_out_per_second += next.bytes_out_per_second;
            }
            is_same
        });
        self.producers.sort_by(|a, b| a.identity().cmp(&b.identity()));
        self.producers.dedup_by(|next, sum| {
            let is_same = next.identity() == sum.identity();
            if is_same {
                sum.records_per_second += next.records_per_second;
                sum.bytes_per_second += next.bytes_per_second;
            }
            is_same
        });
    }
}

impl ProducerLoad {
    fn identity(&self) -> [&str; 3] {
        [&self.principal, &self.client_id, &self.host]
    }
}

/// Keeps the `limit` rows with the largest rate, and among equals those with the largest total.
fn rank<T>(rows: &mut Vec<T>, limit: usize, traffic: impl Fn(&T) -> (f64, u64)) {
    rows.sort_by(|a, b| {
        let (a, b) = (traffic(a), traffic(b));
        b.0.total_cmp(&a.0).then(b.1.cmp(&a.1))
    });
    rows.truncate(limit);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_two_brokers_serve_is_ranked_by_its_sum() {
        let report = |rows: &[(i32, f64)]| {
            let row = |&(partition, bytes_out_per_second)| PartitionLoad {
                partition,
                bytes_out_per_second,
                ..PartitionLoad::default()
            };
            Load { partitions: rows.iter().map(row).collect(), ..Load::default() }
        };
        let all = Load::merge([report(&[(0, 5.0), (1, 3.0)]), report(&[(2, 1.0), (1, 3.0)])], 2);
        let ranked = all.partitions.iter().map(|it| (it.partition, it.bytes_out_per_second));
        assert_eq!(Vec::from_iter(ranked), [(1, 6.0), (0, 5.0)]);
    }

    #[test]
    fn connections_that_are_idle_now_are_ranked_by_their_total() {
        let row = |broker, bytes_in_per_second, bytes_out| ConnectionLoad {
            broker,
            bytes_in_per_second,
            bytes_out,
            ..ConnectionLoad::default()
        };
        let connections = vec![row(1, 0.0, 5), row(2, 0.0, 900), row(3, 1.0, 0)];
        let all = Load::merge([Load { connections, ..Load::default() }], 9);
        assert_eq!(Vec::from_iter(all.connections.iter().map(|it| it.broker)), [3, 2, 1]);
    }
}
