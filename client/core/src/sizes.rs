//! How much space topics take, as the brokers that hold them tell (DescribeLogDirs).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::cluster::BrokerId;
use crate::{Client, Error, Result, Topic, TopicPartition};

/// A jangbu broker's own tagged field of a partition: the bytes it takes until its space comes back.
const TAG_STORED_BYTES: i32 = 27_234;
/// Another one: for how many seconds the partition's move makes no headway, as its leader tells.
const TAG_STALLED_SECONDS: i32 = 27_235;
/// Another one: the partition's size and its stored bytes after compression at rest.
const TAG_COMPRESSED_BYTES: i32 = 27_236;

/// The space a topic takes, over all its partitions and copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TopicSize {
    /// Partitions and copies measured.
    pub partitions: usize,
    /// Bytes of batches that can be read.
    pub live_bytes: u64,
    /// Bytes of stored batches, also of those that wait to be freed.
    pub stored_bytes: u64,
}

/// The space a topic takes before and after a jangbu broker's compression at rest. Other brokers report the same for both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct TopicStorage {
    /// Counts batches as consumers receive them.
    pub logical: TopicSize,
    /// Counts batches as they are stored. An estimate once retention has removed some.
    pub compressed: TopicSize,
}

impl TopicStorage {
    /// The logical size of the readable batches divided by their compressed size; 1 for an empty topic.
    #[must_use]
    pub fn compression_ratio(&self) -> f64 {
        self.logical.live_bytes.max(1) as f64 / self.compressed.live_bytes.max(1) as f64
    }

    fn add(&mut self, partition: &DescribeLogDirsPartition) {
        let live = u64::try_from(partition.partition_size).unwrap_or(0);
        let logical = [live, tagged(partition, TAG_STORED_BYTES).map_or(live, |[stored]| stored)];
        let compressed = tagged(partition, TAG_COMPRESSED_BYTES).unwrap_or(logical);
        for (size, [live, stored]) in
            [(&mut self.logical, logical), (&mut self.compressed, compressed)]
        {
            size.partitions += 1;
            size.live_bytes += live;
            size.stored_bytes += stored;
        }
    }
}

/// A directory in which a broker keeps its logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirectory {
    /// Its path on the broker.
    pub path: String,
    /// The size of its file system; `None` from brokers before Kafka 3.3.
    pub total_bytes: Option<u64>,
    /// What is free there; `None` likewise.
    pub free_bytes: Option<u64>,
    /// The bytes of each partition in it that can be read.
    pub partitions: BTreeMap<TopicPartition, u64>,
}

/// A broker's replicas and the file systems that hold them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerStorage {
    /// The size of the file systems of its log directories; `None` from brokers before Kafka 3.3.
    pub total_bytes: Option<u64>,
    /// The free space on them; `None` likewise.
    pub free_bytes: Option<u64>,
    /// Whether all its log directories are cordoned, so that it takes no new replicas; false from brokers before Kafka 4.3.
    pub is_cordoned: bool,
    /// Each replica, before and after compression at rest.
    pub partitions: BTreeMap<TopicPartition, TopicStorage>,
}

/// What a broker has of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReplicaSize {
    /// Bytes of batches that can be read.
    pub bytes: u64,
    /// For how many seconds the partition's move makes no headway, if it leads it and that is long.
    pub stalled_seconds: Option<u64>,
}

impl Client {
    /// The space every topic takes, by name, on the brokers that are there. Of a broker that is not jangbu `stored_bytes` is `live_bytes`.
    ///
    /// # Errors
    /// Those of the connection, and the code of a broker that refuses.
    pub async fn topic_sizes(&self) -> Result<BTreeMap<String, TopicSize>> {
        let topics = self.storage_of_topics().await?.into_iter();
        Ok(topics.map(|(name, storage)| (name, storage.logical)).collect())
    }

    /// As [`Client::topic_sizes`], before and after compression at rest.
    ///
    /// # Errors
    /// Those of the connection, and the code of a broker that refuses.
    pub async fn storage_of_topics(&self) -> Result<BTreeMap<String, TopicStorage>> {
        let topics = self.list_topics().await?;
        let replicas = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|p| &p.replicas);
        let brokers: BTreeSet<_> = replicas.copied().collect();
        let mut sizes: BTreeMap<String, TopicStorage> =
            topics.iter().map(|topic| (topic.name.clone(), TopicStorage::default())).collect();
        for broker in brokers {
            self.add_storage(broker, None, &mut sizes).await?;
        }
        Ok(sizes)
    }

    /// As [`Client::storage_of_topics`] for one topic, asking only the leaders of its partitions: replicas are not counted.
    ///
    /// # Errors
    /// Those of the connection, and the code of a broker that refuses.
    pub async fn storage_of_leaders(&self, topic: &Topic) -> Result<TopicStorage> {
        let mut led: BTreeMap<BrokerId, Vec<i32>> = BTreeMap::new();
        for partition in &topic.partitions {
            if let Some(leader) = partition.leader {
                led.entry(leader).or_default().push(partition.number);
            }
        }
        let mut sizes = BTreeMap::new();
        for (broker, partitions) in led {
            let name = TopicName(StrBytes::from_string(topic.name.clone()));
            let asked = DescribableLogDirTopic::default().with_topic(name);
            self.add_storage(broker, Some(vec![asked.with_partitions(partitions)]), &mut sizes)
                .await?;
        }
        Ok(sizes.remove(&topic.name).unwrap_or_default())
    }

    async fn add_storage(
        &self,
        broker: BrokerId,
        topics: Option<Vec<DescribableLogDirTopic>>,
        sizes: &mut BTreeMap<String, TopicStorage>,
    ) -> Result<()> {
        if !self.cluster().lists(broker) {
            return Ok(());
        }
        let request = DescribeLogDirsRequest::default().with_topics(topics);
        let response = self.cluster().connection(broker).await?.call(&request).await?;
        let place = || format!("log sizes on broker {}", broker.0);
        Error::check(response.error_code, None, place)?;
        for dir in response.results {
            Error::check(dir.error_code, None, place)?;
            for topic in dir.topics {
                let size = sizes.entry(topic.name.to_string()).or_default();
                topic.partitions.iter().for_each(|partition| size.add(partition));
            }
        }
        Ok(())
    }

    /// The directories in which a broker keeps its logs.
    ///
    /// # Errors
    /// Those of the connection, and the code of a directory that cannot be read.
    pub async fn log_directories(&self, broker: BrokerId) -> Result<Vec<LogDirectory>> {
        let dirs = self.describe_log_dirs(broker).await?;
        dirs.into_iter().map(|dir| directory(dir, broker)).collect()
    }

    async fn describe_log_dirs(&self, broker: BrokerId) -> Result<Vec<DescribeLogDirsResult>> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let place = || directories_of(broker);
        let response = self
            .retry(place, async || self.cluster().connection(broker).await?.call(&request).await)
            .await?;
        Error::check(response.error_code, None, place)?;
        Ok(response.results)
    }

    /// The space that each of a broker's replicas takes, and the space that is left (DescribeLogDirs). An offline log directory is left out.
    ///
    /// # Errors
    /// Those of the connection, and the code of a broker that refuses.
    pub async fn storage_of_broker(&self, broker: BrokerId) -> Result<BrokerStorage> {
        let dirs = self.describe_log_dirs(broker).await?;
        let online = || dirs.iter().filter(|dir| dir.error_code == 0);
        let sum = |bytes: fn(&DescribeLogDirsResult) -> i64| {
            online().try_fold(0_u64, |sum, dir| sum.checked_add(bytes(dir).try_into().ok()?))
        };
        let mut partitions = BTreeMap::new();
        for topic in online().flat_map(|dir| &dir.topics) {
            let name: Arc<str> = Arc::from(topic.name.as_str());
            for partition in topic.partitions.iter().filter(|it| !it.is_future_key) {
                let mut storage = TopicStorage::default();
                storage.add(partition);
                partitions.insert(
                    TopicPartition::new(Arc::clone(&name), partition.partition_index),
                    storage,
                );
            }
        }
        let (total_bytes, free_bytes) = (sum(|dir| dir.total_bytes), sum(|dir| dir.usable_bytes));
        let is_cordoned = online().next().is_some() && online().all(|dir| dir.is_cordoned);
        Ok(BrokerStorage { total_bytes, free_bytes, is_cordoned, partitions })
    }

    /// What a broker has of each partition of these topics.
    ///
    /// # Errors
    /// Those of the connection, and the code of a broker that refuses.
    pub async fn replica_sizes(
        &self,
        broker: BrokerId,
        topics: &BTreeSet<String>,
    ) -> Result<BTreeMap<(String, i32), ReplicaSize>> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = self.cluster().connection(broker).await?.call(&request).await?;
        let place = || format!("log sizes on broker {}", broker.0);
        Error::check(response.error_code, None, place)?;
        let mut sizes = BTreeMap::new();
        for topic in response.results.iter().flat_map(|dir| &dir.topics) {
            let name = topic.name.to_string();
            for partition in topic.partitions.iter().filter(|_| topics.contains(&name)) {
                let bytes = u64::try_from(partition.partition_size).unwrap_or(0);
                let stalled_seconds = tagged(partition, TAG_STALLED_SECONDS).map(|[time]| time);
                let size = ReplicaSize { bytes, stalled_seconds };
                sizes.insert((name.clone(), partition.partition_index), size);
            }
        }
        Ok(sizes)
    }
}

fn directories_of(broker: BrokerId) -> String {
    format!("log directories of broker {}", broker.0)
}

fn directory(dir: DescribeLogDirsResult, broker: BrokerId) -> Result<LogDirectory> {
    Error::check(dir.error_code, None, || format!("{}, {}", directories_of(broker), dir.log_dir))?;
    let of_topic = |topic: &DescribeLogDirsTopic| {
        let name: Arc<str> = Arc::from(topic.name.as_str());
        let each = topic.partitions.iter().map(|partition| {
            let bytes = u64::try_from(partition.partition_size).unwrap_or(0);
            (TopicPartition::new(Arc::clone(&name), partition.partition_index), bytes)
        });
        each.collect::<Vec<_>>()
    };
    Ok(LogDirectory {
        path: dir.log_dir.to_string(),
        total_bytes: u64::try_from(dir.total_bytes).ok(),
        free_bytes: u64::try_from(dir.usable_bytes).ok(),
        partitions: dir.topics.iter().flat_map(of_topic).collect(),
    })
}

/// The numbers of a tagged field.
fn tagged<const N: usize>(partition: &DescribeLogDirsPartition, tag: i32) -> Option<[u64; N]> {
    let (words, rest) = partition.unknown_tagged_fields.get(&tag)?.as_chunks::<8>();
    let words: [[u8; 8]; N] = words.try_into().ok()?;
    rest.is_empty().then(|| words.map(u64::from_be_bytes))
}
