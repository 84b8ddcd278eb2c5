//! Looks for a key in every partition of a topic, and merges what they hold.
//!
//! Invariants:
//! - A key is reported missing or deleted only after every partition has responded.
//! - At most [`IN_FLIGHT_MAX`] requests are in flight to each broker, and one merged response is kept.
//!
//! Not here: a request to one partition (`keys.rs`), the merge order ([`key_search`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use jangbu_wire::key_search::{self, PATIENCE, Summary};

use super::{KeyAnswer, KeyQuery, Reply, about};
use crate::cluster::{BrokerId, Scope, Topic};
use crate::deadline::after;
use crate::partitioner::Partitioner;
use crate::{Client, Error, ErrorCode, Received, Result};

/// Requests in flight to one broker.
const IN_FLIGHT_MAX: usize = 16;

/// The result of [`Client::search`]: an answer, and the reasons to doubt that it is the newest.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct KeySearch {
    /// The records of the key, newest first. `partition` and `high_watermark` are those of the first record's
    /// partition; without records, those of the named partition or else of the key's murmur2 partition.
    pub answer: KeyAnswer,
    /// How many partitions responded.
    pub searched: usize,
    /// Other partitions that hold a record or tombstone of the key, in ascending order. Kafka does not order
    /// records across partitions, so the newest was chosen by timestamp.
    pub other_partitions: Vec<i32>,
    /// Partitions that did not respond, in ascending order, and why. They may hold a newer record.
    pub unavailable: Vec<(i32, Error)>,
}

impl KeySearch {
    pub(super) fn of_one_partition(answer: KeyAnswer) -> Self {
        Self { answer, searched: 1, other_partitions: Vec::new(), unavailable: Vec::new() }
    }

    /// Why the first record may not be the newest of its key, for a user to read; `None` if it is certain.
    pub fn warning(&self) -> Option<String> {
        let unavailable: Vec<i32> = self.unavailable.iter().map(|(number, _)| *number).collect();
        key_search::warning(self.answer.partition, &self.other_partitions, &unavailable)
    }
}

/// What a search does when a value was found and some partitions do not respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OnUnavailable {
    /// Retry until the request timeout, then fail.
    Fail,
    /// Retry for [`PATIENCE`], then return the value and name the partitions.
    Report,
}

/// The state of a search, kept across retries.
struct Search {
    query: KeyQuery,
    on_unavailable: OnUnavailable,
    deadline: Instant,
    /// The topic as last heard of.
    topic: Arc<Topic>,
    /// The largest partition count that a broker has reported. The cached metadata may be older.
    partition_count: usize,
    /// The high watermark of each partition that has responded.
    responded: BTreeMap<i32, i64>,
    holders: BTreeSet<i32>,
    /// The last error of each partition that has had one.
    errors: BTreeMap<i32, Error>,
    records: Vec<Received>,
}

impl Search {
    fn new(
        topic: Arc<Topic>,
        query: &KeyQuery,
        on_unavailable: OnUnavailable,
        deadline: Instant,
    ) -> Self {
        Self {
            query: query.clone(),
            on_unavailable,
            deadline,
            topic,
            partition_count: 0,
            responded: BTreeMap::new(),
            holders: BTreeSet::new(),
            errors: BTreeMap::new(),
            records: Vec::new(),
        }
    }

    fn add(&mut self, Reply { answer, partition_count }: Reply) {
        self.partition_count = self.partition_count.max(partition_count);
        self.responded.insert(answer.partition, answer.high_watermark);
        if !answer.records.is_empty() {
            self.holders.insert(answer.partition);
            let known = std::mem::take(&mut self.records);
            self.records = key_search::merge(known, answer.records, self.query.limit, summary);
        }
    }

    /// The partitions that have not responded.
    fn pending(&self) -> impl Iterator<Item = i32> {
        // Of those that only a broker knows of, one stands for all: its count is not a bound.
        let known = self.topic.partitions.len();
        let count = known + usize::from(self.partition_count > known);
        (0..).take(count).filter(|number| !self.responded.contains_key(number))
    }

    fn may_end_early(&self) -> bool {
        self.on_unavailable == OnUnavailable::Report
            && self.records.first().is_some_and(|newest| newest.record.value.is_some())
    }

    /// Waits for `work`; `None` if that takes longer than [`PATIENCE`] and the search may end early.
    async fn wait<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        match self.may_end_early() {
            true => tokio::time::timeout(PATIENCE, work).await.ok(),
            false => Some(work.await),
        }
    }

    /// The result so far.
    ///
    /// # Errors
    /// That of the first partition that has not responded, unless the search may end early.
    fn finish(self) -> Result<KeySearch> {
        let why = |number| {
            let about = about(&self.topic.name, Some(number));
            let error = self.errors.get(&number).cloned();
            (number, error.unwrap_or_else(|| Error::refused(about, ErrorCode::RequestTimedOut)))
        };
        let unavailable: Vec<_> = self.pending().map(why).collect();
        if let Some((_, error)) = unavailable.first().filter(|_| !self.may_end_early()) {
            return Err(error.clone());
        }
        let count = u32::try_from(self.topic.partitions.len()).unwrap_or(u32::MAX);
        let partition = match self.records.first() {
            Some(newest) => newest.partition,
            None => Partitioner::Murmur2.partition(&self.query.bytes, count),
        };
        let high_watermark = self.responded.get(&partition).copied().unwrap_or(0);
        Ok(KeySearch {
            answer: KeyAnswer { partition, high_watermark, records: self.records, next: None },
            searched: self.responded.len(),
            other_partitions: self
                .holders
                .into_iter()
                .filter(|other| *other != partition)
                .collect(),
            unavailable,
        })
    }
}

fn summary(Received { record, partition, .. }: &Received) -> Summary {
    Summary {
        timestamp: record.timestamp_ms.unwrap_or(i64::MIN),
        value_bytes: record.value.as_ref().map(Bytes::len),
        partition: *partition,
    }
}

impl Client {
    /// Asks every partition for a key, and retries those that fail.
    pub(super) async fn search_all(
        &self,
        topic: &str,
        query: &KeyQuery,
        on_unavailable: OnUnavailable,
    ) -> Result<KeySearch> {
        let (cluster, begun) = (self.cluster(), Instant::now());
        let deadline = after(begun, cluster.config.request_timeout);
        let known = self.retry(|| about(topic, None), || cluster.topic(Scope::Existing(topic)));
        let mut search = Search::new(known.await?, query, on_unavailable, deadline);
        for failures in 1.. {
            self.ask_pending(&mut search).await?;
            let pause = cluster.config.backoff(failures);
            let is_late = after(Instant::now(), pause) >= deadline
                || (search.may_end_early() && begun.elapsed() >= PATIENCE);
            if is_late || search.pending().next().is_none() {
                break;
            }
            tokio::time::sleep(pause).await;
            match search.wait(cluster.refresh(Scope::Existing(topic))).await {
                None | Some(Err(Error::Unreachable { .. })) => break,
                Some(Err(error @ Error::UnknownTopic { .. })) => return Err(error),
                Some(_) => {}
            }
            match cluster.cached(topic) {
                Some(known) if known.id == search.topic.id => search.topic = known,
                Some(recreated) => search = Search::new(recreated, query, on_unavailable, deadline),
                None => {}
            }
        }
        search.finish()
    }

    /// Asks each partition that has not responded, once. Brokers are asked independently of each other.
    ///
    /// # Errors
    /// The first one that is not retriable.
    async fn ask_pending(&self, search: &mut Search) -> Result<()> {
        let mut by_leader: BTreeMap<Option<BrokerId>, Vec<usize>> = BTreeMap::new();
        for (index, placed) in search.topic.partitions.iter().enumerate() {
            if !search.responded.contains_key(&placed.number) {
                by_leader.entry(placed.leader).or_default().push(index);
            }
        }
        let mut replies = stream::SelectAll::new();
        for (leader, indexes) in by_leader {
            replies.push(self.ask_leader(leader, indexes, search));
        }
        while let Some(Some((number, reply))) = search.wait(replies.next()).await {
            match reply {
                Ok(reply) => search.add(reply),
                Err(error) if !error.is_retriable() => return Err(error),
                Err(error) => {
                    search.errors.insert(number, error);
                    if Instant::now() >= search.deadline {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// The replies of the partitions at `indexes`, which have the same leader. An unreachable leader costs one
    /// connection attempt, not one per partition.
    fn ask_leader(
        &self,
        leader: Option<BrokerId>,
        indexes: Vec<usize>,
        search: &Search,
    ) -> BoxStream<'static, (i32, Result<Reply>)> {
        let (client, topic, query) =
            (self.clone(), Arc::clone(&search.topic), search.query.clone());
        let replies = async move {
            let unreachable = match leader {
                Some(leader) => client.cluster().connection(leader).await.err(),
                None => None,
            };
            let shared = Arc::new((client, topic, query, unreachable));
            let ask = move |index: usize| {
                let shared = Arc::clone(&shared);
                async move {
                    let (client, topic, query, unreachable) = &*shared;
                    let mut placed = topic.partitions[index].clone();
                    if let Some(error) = unreachable {
                        if !query.stale_ok {
                            let what = || about(&topic.name, Some(placed.number));
                            return (placed.number, Err(error.clone().asking(what)));
                        }
                        placed.leader = None;
                        placed.replicas.retain(|replica| Some(*replica) != leader);
                    }
                    (placed.number, client.ask_partition(&topic.name, &placed, query).await)
                }
            };
            stream::iter(indexes).map(ask).buffer_unordered(IN_FLIGHT_MAX)
        };
        replies.flatten_stream().boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;

    fn reply(partition: i32, records: &[(i64, Option<&'static str>)]) -> Reply {
        let received = |&(timestamp, value): &(i64, Option<&'static str>)| {
            let (value, timestamp_ms) = (value.map(Bytes::from), Some(timestamp));
            let record = Record { key: None, value, headers: Vec::new(), timestamp_ms };
            Received { topic: "t".into(), partition, offset: 0, record }
        };
        let records = records.iter().map(received).collect();
        let answer = KeyAnswer { partition, high_watermark: 9, records, next: None };
        Reply { answer, partition_count: 2 }
    }

    fn finished(on_unavailable: OnUnavailable, replies: Vec<Reply>) -> Result<KeySearch> {
        let (topic, query) = (Arc::new(Topic::of("t", &[None; 2])), KeyQuery::key("k").limit(9));
        let mut search = Search::new(topic, &query, on_unavailable, Instant::now());
        replies.into_iter().for_each(|reply| search.add(reply));
        search.finish()
    }

    #[test]
    fn histories_merge_by_timestamp_and_keep_the_order_of_their_partition() {
        let replies = vec![reply(0, &[(5, Some("a")), (8, Some("b"))]), reply(1, &[(5, None)])];
        let found = finished(OnUnavailable::Fail, replies).unwrap();
        let order = found.answer.records.iter().map(|one| (one.partition, one.record.timestamp_ms));
        assert_eq!(order.collect::<Vec<_>>(), [(0, Some(5)), (0, Some(8)), (1, Some(5))]);
        let text = "the key also exists in partition 1; the record from partition 0 was chosen by timestamp";
        assert_eq!(found.warning().as_deref(), Some(text));
    }

    #[test]
    fn without_every_response_only_a_value_is_reported_and_only_with_a_warning() {
        let value = || vec![reply(0, &[(5, Some("a"))])];
        let warning = finished(OnUnavailable::Report, value()).unwrap().warning().unwrap();
        assert_eq!(warning, "partition 1 did not respond and may hold a newer record");
        assert!(finished(OnUnavailable::Fail, value()).is_err());
        assert!(finished(OnUnavailable::Report, vec![reply(0, &[])]).is_err());
        assert!(finished(OnUnavailable::Report, vec![reply(0, &[(5, None)])]).is_err());
        let grown = vec![reply(0, &[]), Reply { partition_count: usize::MAX, ..reply(1, &[]) }];
        assert!(finished(OnUnavailable::Report, grown).is_err());
    }

    #[test]
    fn lookups_can_be_spawned() {
        fn is_send(_: impl Send) {}
        let (client, query) = (Client::alone(), KeyQuery::key("k"));
        is_send(client.get("t", "k"));
        is_send(client.search("t", &query));
    }
}
