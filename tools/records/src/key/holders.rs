//! Finds the partitions that have a value of a key: by the search of `jangbu get`, or by reading a topic without a key index.
//!
//! Invariants:
//! - A partition that cannot be searched is an error.
//! - A value behind an open transaction counts, although no lookup sees it yet. A tombstone there does not, as it may be aborted.
//! - A hash of each key that was read is kept, for at most [`KEYS_MAX`] keys.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use jangbu_client::{
    Client, ConsumerConfig, Error, ErrorCode, Isolation, KeyQuery, OffsetReset, Position, Received,
};
use jangbu_terminal::progress::{Progress, Unit};

/// Keys that are remembered, in about 130 MB.
const KEYS_MAX: usize = 4_000_000;
const POLL: Duration = Duration::from_millis(200);
/// Polls without progress after which a partition counts as unreadable.
const IDLE_POLLS_MAX: u32 = 150;

/// Whether the caller may ask about this key in this partition.
type Filter<'a> = dyn Fn(&[u8], i32) -> bool + Sync + 'a;

pub(crate) struct Holders<'a> {
    client: &'a Client,
    topic: &'a str,
    is_indexed: bool,
    hasher: RandomState,
    /// The hash and the partition of each key that was read with a value.
    values: BTreeSet<(u64, i32)>,
    /// The records that were read.
    count: u64,
}

impl<'a> Holders<'a> {
    /// Reads what no index covers of a topic with so many partitions, and remembers the keys that are `wanted`.
    /// With `is_shown`, it shows its progress.
    pub(crate) async fn open(
        client: &'a Client,
        topic: &'a str,
        partitions: usize,
        wanted: &Filter<'_>,
        is_shown: bool,
    ) -> anyhow::Result<Self> {
        let is_indexed = match client.look_up(topic, &KeyQuery::key("any").partition(0)).await {
            Ok(_) => true,
            Err(Error::Unsupported { .. }) => false,
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => false,
            Err(error) => return Err(error.into()),
        };
        Self::read_all(client, topic, partitions, wanted, (is_indexed, is_shown)).await
    }

    /// As [`Self::open`], but reads the whole topic even if it has a key index, so that `wanted` sees every key.
    pub(crate) async fn scan(
        client: &'a Client,
        topic: &'a str,
        partitions: usize,
        wanted: &Filter<'_>,
    ) -> anyhow::Result<Self> {
        Self::read_all(client, topic, partitions, wanted, (false, false)).await
    }

    async fn read_all(
        client: &'a Client,
        topic: &'a str,
        partitions: usize,
        wanted: &Filter<'_>,
        (is_indexed, is_shown): (bool, bool),
    ) -> anyhow::Result<Self> {
        let (hasher, values) = (RandomState::new(), BTreeSet::new());
        let mut this = Self { client, topic, is_indexed, hasher, values, count: 0 };
        let mut progress = is_shown.then(|| Progress::new(0, Unit::Records));
        for partition in (0..).take(partitions) {
            let read = this.read_partition(partition, wanted, &mut progress).await;
            read.inspect_err(|_| progress.iter().for_each(Progress::finish))
                .with_context(|| format!("cannot search {topic}-{partition}"))?;
        }
        progress.inspect(Progress::finish);
        Ok(this)
    }

    /// Whether it relies on a key index, and so has not seen every key.
    pub(super) fn is_indexed(&self) -> bool {
        self.is_indexed
    }

    /// The partitions whose latest record of `key` is a value.
    pub(crate) async fn of(&self, key: &Bytes) -> anyhow::Result<BTreeSet<i32>> {
        let hash = self.hasher.hash_one(&key[..]);
        let read = self.values.range((hash, 0)..=(hash, i32::MAX));
        let mut holders: BTreeSet<i32> = read.map(|(_, partition)| *partition).collect();
        if !self.is_indexed {
            return Ok(holders);
        }
        let query = KeyQuery::key(key.clone());
        let search = self.client.search(self.topic, &query).await?;
        if let Some((partition, error)) = search.unavailable.first() {
            return Err(error.clone()).context(format!("cannot search {}-{partition}", self.topic));
        }
        let mut latest = search.answer.records;
        for partition in search.other_partitions {
            let query = query.clone().partition(partition);
            latest.extend(self.client.look_up(self.topic, &query).await?.records);
        }
        holders.extend(latest.iter().filter(|it| it.record.value.is_some()).map(|it| it.partition));
        Ok(holders)
    }

    async fn read_partition(
        &mut self,
        partition: i32,
        wanted: &Filter<'_>,
        progress: &mut Option<Progress>,
    ) -> anyhow::Result<()> {
        let (client, topic) = (self.client, self.topic);
        // In this order, only a transaction leaves the stable offset below the end.
        let end = client.offset(topic, partition, Position::Latest).await?;
        let stable = client.stable_offset(topic, partition).await?;
        if !self.is_indexed {
            let start = client.offset(topic, partition, Position::Earliest).await?;
            self.read(partition, start..stable, Isolation::Committed, wanted, progress).await?;
        }
        self.read(partition, stable..end, Isolation::Uncommitted, wanted, progress).await
    }

    async fn read(
        &mut self,
        partition: i32,
        offsets: Range<i64>,
        isolation: Isolation,
        wanted: &Filter<'_>,
        progress: &mut Option<Progress>,
    ) -> anyhow::Result<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let config = ConsumerConfig::default()
            .with_wait_max(Duration::ZERO)
            .with_offset_reset(OffsetReset::Earliest)
            .with_isolation(isolation);
        let mut consumer = self.client.consumer(config);
        consumer.assign(self.topic, partition, offsets.start);
        let (mut position, mut idle_polls) = (offsets.start, 0);
        while position < offsets.end {
            if let Some(batch) = consumer.poll_batch(POLL).await? {
                for found in batch.records()? {
                    self.note(&found, isolation, wanted);
                }
            }
            ensure!(
                self.values.len() <= KEYS_MAX,
                "the topic has no key index, and over {KEYS_MAX} keys would have to be remembered"
            );
            let reached = consumer.position(self.topic, partition).unwrap_or(position);
            idle_polls = if reached > position { 0 } else { idle_polls + 1 };
            ensure!(idle_polls < IDLE_POLLS_MAX, "timed out reading offset {position}");
            position = reached;
            if let Some(progress) = progress.as_mut().filter(|progress| progress.is_due()) {
                progress.show(self.count, self.count);
            }
        }
        Ok(())
    }

    fn note(&mut self, found: &Received, isolation: Isolation, wanted: &Filter<'_>) {
        self.count += 1;
        let key = found.record.key.as_deref().filter(|key| wanted(key, found.partition));
        let Some(key) = key else { return };
        let entry = (self.hasher.hash_one(key), found.partition);
        if found.record.value.is_some() {
            self.values.insert(entry);
        } else if isolation == Isolation::Committed {
            self.values.remove(&entry);
        }
    }
}

/// "partition 2" or "partitions 0, 2".
pub(crate) fn listed(partitions: &BTreeSet<i32>) -> String {
    let numbers: Vec<_> = partitions.iter().map(ToString::to_string).collect();
    format!("partition{} {}", if numbers.len() == 1 { "" } else { "s" }, numbers.join(", "))
}
