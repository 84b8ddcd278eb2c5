//! Notices a load that is larger than `retention.bytes`, so that retention deletes its first records.
//!
//! The size after compression is known only afterwards, so this cannot refuse the load.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_client::{Client, DeliveredRange, Position, Stats};
use jangbu_terminal::incomplete;
use jangbu_terminal::output::human_bytes;

/// The first offset and the number of the records that each partition has acknowledged.
#[derive(Debug, Default)]
pub(super) struct Written(BTreeMap<i32, (Option<i64>, u64)>);

impl Written {
    pub(super) fn add(&mut self, ranges: &[DeliveredRange]) {
        for range in ranges {
            self.0.entry(range.partition).or_insert((range.first_offset, 0)).1 +=
                range.count as u64;
        }
    }

    /// Reports the first partition that got more than `limit` bytes, by the average size of the records.
    pub(super) async fn check(
        &self,
        client: &Client,
        topic: &str,
        limit: u64,
        stats: Stats,
        json: bool,
    ) {
        for (&partition, &(first, records)) in &self.0 {
            let bytes =
                u128::from(stats.bytes) * u128::from(records) / u128::from(stats.records.max(1));
            let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
            if bytes > limit && fits(client, topic, partition, first, limit).await != Some(true) {
                let text = format!(
                    "partition {partition} got about {}, but the retention.bytes of {topic} is {limit}, so retention \
                     deletes the first records; raise it and load them again, or accept that with --yes",
                    human_bytes(bytes)
                );
                return incomplete::report(&text, json);
            }
        }
    }
}

/// Whether the leader has the log from `first` on within `limit`: records differ in size, and it may compress them.
/// `None` if it does not tell.
async fn fits(
    client: &Client,
    topic: &str,
    partition: i32,
    first: Option<i64>,
    limit: u64,
) -> Option<bool> {
    let known = client.topic(topic).await.ok()?;
    let leader = known.partitions.iter().find(|it| it.number == partition)?.leader?;
    let sizes = client.replica_sizes(leader, &BTreeSet::from([topic.to_owned()])).await.ok()?;
    let bytes = sizes.get(&(topic.to_owned(), partition))?.bytes;
    // After the size, which retention may have lowered already.
    let start = client.offset(topic, partition, Position::Earliest).await.ok()?;
    Some(bytes <= limit && start <= first?)
}
