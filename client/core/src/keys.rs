//! What is the value of a key? jangbu looks that up in its key index; other brokers do not know the question.
//!
//! Not here: where a key is (`partitioner.rs`), searching all partitions (`keys/search.rs`), the bytes on the
//! wire (`keys/wire.rs`).

mod search;
mod wire;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message;

use crate::api::GET_KEYS;
use crate::cluster::{Partition, Scope};
use crate::error::About;
use crate::partitioner::Partitioner;
use crate::{Client, Error, ErrorCode, Header, Received, Record, Result, logging};
pub use search::KeySearch;
use search::OnUnavailable;
use wire::{GetRequest, KeyRecord, Wanted};

const NAME: &str = "GetKeys";

/// What is asked about a key, or about all keys with the same beginning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyQuery {
    bytes: Bytes,
    is_prefix: bool,
    partition: Option<i32>,
    partitioner: Option<Partitioner>,
    tombstones: bool,
    at_offset: Option<i64>,
    at_time_ms: Option<i64>,
    limit: u32,
    after: Option<Bytes>,
    stale_ok: bool,
}

/// A partition's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyAnswer {
    /// The partition that was asked. After a search of all partitions, that of the first record.
    pub partition: i32,
    /// The offset behind the last record that could have been found.
    pub high_watermark: i64,
    /// Of a key newest first, where a value of `None` says that it was deleted. Of a prefix the newest record of each key that
    /// is there, in the order of their bytes.
    pub records: Vec<Received>,
    /// Of a prefix: there may be more keys behind this one ([`KeyQuery::after`]).
    pub next: Option<Bytes>,
}

/// The response of one partition, and the topic's partition count at its broker.
struct Reply {
    answer: KeyAnswer,
    partition_count: usize,
}

impl KeyQuery {
    /// The newest record of a key.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self::new(key.into(), false)
    }

    /// The newest records of all keys that begin so, a hundred at a time. They are asked for partition by partition.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self::new(prefix.into(), true)
    }

    fn new(bytes: Bytes, is_prefix: bool) -> Self {
        Self {
            bytes,
            is_prefix,
            partition: None,
            partitioner: None,
            tombstones: false,
            at_offset: None,
            at_time_ms: None,
            limit: 0,
            after: None,
            stale_ok: false,
        }
    }

    /// Asks only this partition. Without it or [`KeyQuery::partitioner`], every partition is asked for the key.
    #[must_use]
    pub fn partition(mut self, partition: i32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Asks only the partition that `partitioner` gives the key at the current partition count: one request
    /// instead of one per partition. Records written by another partitioner, or before partitions were added,
    /// are not seen. [`KeyQuery::partition`] takes precedence.
    #[must_use]
    pub fn partitioner(mut self, partitioner: Partitioner) -> Self {
        self.partitioner = Some(partitioner);
        self
    }

    /// With a prefix, also returns the tombstones of deleted keys. They do not count against the limit.
    #[must_use]
    pub fn tombstones(mut self) -> Self {
        self.tombstones = true;
        self
    }

    /// As it was when the record at this offset was the last.
    #[must_use]
    pub fn at_offset(mut self, offset: i64) -> Self {
        self.at_offset = Some(offset);
        self
    }

    /// The newest record of this time (milliseconds since 1970, UTC) or before. Not for a prefix.
    #[must_use]
    pub fn at_time(mut self, ms: i64) -> Self {
        self.at_time_ms = Some(ms);
        self
    }

    /// As many records of the key, newest first, or as many keys; 1,000 at most.
    #[must_use]
    pub fn limit(mut self, count: u32) -> Self {
        self.limit = count;
        self
    }

    /// Of a prefix only keys behind this one.
    #[must_use]
    pub fn after(mut self, key: impl Into<Bytes>) -> Self {
        self.after = Some(key.into());
        self
    }

    /// Any replica may respond, by what it knows to be committed; it may lack the latest records.
    #[must_use]
    pub fn stale_ok(mut self) -> Self {
        self.stale_ok = true;
        self
    }

    fn request(&self, topic: &str, partition: i32) -> GetRequest {
        let bytes = self.bytes.clone();
        GetRequest {
            topic: topic.to_owned(),
            partition,
            stale_ok: self.stale_ok,
            wanted: Some(if self.is_prefix { Wanted::Prefix(bytes) } else { Wanted::Key(bytes) }),
            at_offset: self.at_offset,
            at_time_ms: self.at_time_ms,
            limit: self.limit,
            after: self.after.clone(),
            tombstones: self.tombstones,
        }
    }
}

impl Client {
    /// The newest record of a key, unless it has none or was deleted. The topic must be compacted, or have
    /// `jangbu.key.index=true`.
    ///
    /// Whatever was acknowledged before the call is seen. Every partition is asked, so it does not matter which
    /// partitioner wrote the key; see [`Client::look_up`] for a key that is in several.
    ///
    /// ```no_run
    /// # async fn example() -> jangbu_client::Result<()> {
    /// use jangbu_client::{Client, Config, KeyQuery};
    ///
    /// let client = Client::connect(Config::for_brokers("127.0.0.1:9092")).await?;
    /// match client.get("users", "eu-17").await? {
    ///     Some(found) => println!("{:?}, at offset {}", found.record.value, found.offset),
    ///     None => println!("there is no such key"),
    /// }
    /// let past = KeyQuery::key("eu-17").at_time(1_769_860_800_000).limit(10);
    /// for record in client.look_up("users", &past).await?.records {
    ///     println!("{}: {:?}", record.offset, record.record.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Client::look_up`].
    pub async fn get(&self, topic: &str, key: impl Into<Bytes>) -> Result<Option<Received>> {
        let answer = self.look_up(topic, &KeyQuery::key(key)).await?;
        Ok(answer.records.into_iter().next().filter(|found| found.record.value.is_some()))
    }

    /// Looks up a key, or the keys with a prefix in one partition.
    ///
    /// Unless the query names a partition or a partitioner, every partition must respond. If several hold the key,
    /// the record with the latest timestamp comes first and a warning is logged through `tracing`.
    /// [`Client::search`] returns that warning instead.
    ///
    /// # Errors
    /// [`Error::Unsupported`] of a broker that is not jangbu; [`Error::UnknownTopic`], [`Error::UnknownPartition`];
    /// [`Error::Broker`] with `InvalidConfig` for a topic without a key index, and with `CoordinatorLoadInProgress` when the index
    /// was still being built after the request timeout; [`Error::Invalid`] for a prefix without a partition.
    pub async fn look_up(&self, topic: &str, query: &KeyQuery) -> Result<KeyAnswer> {
        let found = self.find(topic, query, OnUnavailable::Fail).await?;
        if let Some(warning) = found.warning() {
            logging::warn!(topic, "{warning}");
        }
        Ok(found.answer)
    }

    /// Like [`Client::look_up`], and also reports which other partitions hold the key. If a value was found while
    /// some partitions are unavailable, it is returned after about 3 seconds, with those partitions named.
    ///
    /// # Errors
    /// As [`Client::look_up`]. An unavailable partition is an error when the key would otherwise be reported
    /// missing or deleted.
    pub async fn search(&self, topic: &str, query: &KeyQuery) -> Result<KeySearch> {
        self.find(topic, query, OnUnavailable::Report).await
    }

    fn find<'a>(
        &'a self,
        topic: &'a str,
        query: &'a KeyQuery,
        on_unavailable: OnUnavailable,
    ) -> BoxFuture<'a, Result<KeySearch>> {
        Box::pin(async move {
            if query.is_prefix && query.partition.is_none() {
                let text = "a prefix query requires a partition";
                return Err(Error::Invalid(text.into()));
            }
            if query.partition.is_none() && query.partitioner.is_none() {
                return self.search_all(topic, query, on_unavailable).await;
            }
            let lookup =
                self.retry(|| about(topic, query.partition), || self.look_up_once(topic, query));
            lookup.await.map(KeySearch::of_one_partition)
        })
    }

    /// Asks the one partition that the query names, directly or by its partitioner.
    async fn look_up_once(&self, topic: &str, query: &KeyQuery) -> Result<KeyAnswer> {
        let mut known = self.cluster().topic(Scope::Existing(topic)).await?;
        if query
            .partition
            .is_some_and(|named| known.partitions.last().is_some_and(|last| last.number < named))
        {
            // The partition may have been added since the metadata was cached.
            known = self.topic(topic).await?;
        }
        let count = known.partitions.len();
        let partition = query.partition.unwrap_or_else(|| {
            let partitioner = query.partitioner.unwrap_or(Partitioner::Murmur2);
            partitioner.partition(&query.bytes, u32::try_from(count).unwrap_or(u32::MAX))
        });
        let placed = usize::try_from(partition).ok().and_then(|at| known.partitions.get(at));
        let placed = placed.ok_or_else(|| Error::UnknownPartition {
            topic: topic.to_owned(),
            partition,
            count,
        })?;
        let Reply { answer, partition_count } = self.ask_partition(topic, placed, query).await?;
        if query.partition.is_none() && partition_count != count {
            // The key was hashed with an outdated count. A retry refreshes the metadata first.
            return Err(Error::refused(about(topic, None), ErrorCode::LeaderNotAvailable));
        }
        Ok(answer)
    }

    async fn ask_partition(
        &self,
        topic: &str,
        placed: &Partition,
        query: &KeyQuery,
    ) -> Result<Reply> {
        let partition = placed.number;
        let request = query.request(topic, partition).encode_to_vec();
        let what = || about(topic, Some(partition));
        let response = self.ask(placed, query.stale_ok, &request, what).await;
        let response = response.and_then(wire::decode).map_err(|error| error.asking(what))?;
        let code = i16::try_from(response.error).unwrap_or(-1);
        Error::check(code, Some(&response.message), what)?;
        let topic: Arc<str> = Arc::from(topic);
        let received = |found| received(Arc::clone(&topic), partition, found);
        Ok(Reply {
            partition_count: response.partition_count as usize,
            answer: KeyAnswer {
                partition,
                high_watermark: response.high_watermark,
                records: response.records.into_iter().map(received).collect(),
                next: response.next,
            },
        })
    }

    /// Asks the leader; when any replica will do, the first that responds.
    async fn ask(
        &self,
        placed: &Partition,
        stale_ok: bool,
        request: &[u8],
        what: impl Fn() -> About,
    ) -> Result<Bytes> {
        let others = placed.replicas.iter().filter(|id| stale_ok && Some(**id) != placed.leader);
        let mut last = Error::refused(what(), ErrorCode::LeaderNotAvailable);
        for broker in placed.leader.iter().chain(others) {
            let connection = match self.cluster().connection(*broker).await {
                Ok(connection) => connection,
                Err(error) => {
                    last = error;
                    continue;
                }
            };
            match connection.call_own(GET_KEYS, NAME, request).await {
                Err(error) if error.is_retriable() => last = error,
                result => return result,
            }
        }
        Err(last)
    }
}

fn about(topic: &str, partition: Option<i32>) -> About {
    About::of("key lookup in", topic, partition)
}

fn received(topic: Arc<str>, partition: i32, found: KeyRecord) -> Received {
    let header = |header: wire::Header| Header {
        name: String::from_utf8_lossy(&header.name).into_owned(),
        value: header.value,
    };
    let record = Record {
        key: Some(found.key),
        value: found.value,
        headers: found.headers.into_iter().map(header).collect(),
        timestamp_ms: Some(found.timestamp),
    };
    Received { topic, partition, offset: found.offset, record }
}
