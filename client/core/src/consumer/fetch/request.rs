//! One Fetch: sends it, and splits the response into checked batches. Asks for the gaps where one may lie ahead.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use jangbu_wire::gaps::LENGTH_MIN;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use uuid::Uuid;

use crate::api::GET_KEYS;
use crate::batch::{Batch, next_batch};
use crate::client::{gaps_in, list_request, millis, topic_name};
use crate::cluster::{BrokerId, Cluster, Dedicated};
use crate::connection::Connection;
use crate::consumer::NO_EPOCH;
use crate::consumer::isolation::Aborted;
use crate::{ErrorCode, Gaps, Isolation, Position, Result, TopicPartition};

/// The first versions with the epoch of the last fetched record, and with topic ids instead of names.
const VERSION_LAST_EPOCH: i16 = 12;
const VERSION_TOPIC_IDS: i16 = 13;
/// How long fetched records may wait for the gaps.
const GAPS_TIMEOUT: Duration = Duration::from_secs(2);

/// A partition in a request.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) place: TopicPartition,
    /// Nil if the topic is fetched by name.
    pub(super) topic_id: Uuid,
    pub(super) offset: i64,
    pub(super) last_epoch: i32,
    /// The gaps below this offset are known.
    pub(super) gaps_until: i64,
    pub(super) is_follower: bool,
}

impl Asked {
    fn watched(&self) -> (&TopicPartition, bool) {
        (&self.place, self.is_follower)
    }
}

#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) broker: BrokerId,
    pub(super) asked: Vec<Asked>,
    pub(super) wait: Duration,
    pub(super) bytes_min: i32,
    pub(super) bytes_max: i32,
    pub(super) partition_bytes_max: i32,
    pub(super) isolation: Isolation,
    pub(super) rack: String,
}

/// The response for one partition.
#[derive(Debug)]
pub(super) struct Part {
    /// Its place in the request.
    pub(super) index: usize,
    pub(super) code: i16,
    /// The end of what may be read.
    pub(super) readable_end: i64,
    pub(super) follower: i32,
    /// The log has been truncated to here since the record before the offset was fetched.
    pub(super) cut_at: Option<i64>,
    pub(super) batches: Vec<Batch>,
    /// What is wrong with the bytes after the batches.
    pub(super) corrupt: Option<String>,
    /// Set if the leader was asked for them.
    pub(super) gaps: Option<Gaps>,
}

/// The outcome of a Fetch.
#[derive(Debug)]
pub(in crate::consumer) struct Fetched {
    pub(super) broker: BrokerId,
    pub(super) connection: Option<Dedicated>,
    pub(super) sent: Instant,
    pub(super) asked: Vec<Asked>,
    pub(super) result: Result<Vec<Part>>,
}

impl Fetch {
    pub(super) async fn run(mut self, cluster: &Cluster, connection: Option<Dedicated>) -> Fetched {
        let (broker, sent) = (self.broker, Instant::now());
        let fetching = async {
            let dedicated = match connection.filter(Dedicated::is_usable) {
                Some(open) => open,
                None => cluster.dedicated(broker).await?,
            };
            let (version, response) = self.call(&dedicated.connection).await?;
            Ok((version, response, dedicated))
        };
        let moved = cluster.until_moved(broker, self.asked.iter().map(Asked::watched), self.wait);
        let outcome = tokio::select! {
            biased;
            outcome = fetching => outcome,
            error = moved => Err(error),
        };
        let (result, connection) = match outcome {
            Ok((version, response, dedicated)) => {
                if version < VERSION_TOPIC_IDS {
                    self.asked.iter_mut().for_each(|asked| asked.topic_id = Uuid::nil());
                }
                let mut parts = self.read(response);
                self.add_gaps(&dedicated.connection, &mut parts).await;
                (Ok(parts), Some(dedicated))
            }
            Err(error) => (Err(error), None),
        };
        Fetched { broker, connection, sent, asked: self.asked, result }
    }

    async fn call(&self, connection: &Connection) -> Result<(i16, FetchResponse)> {
        let has_ids = self.asked.iter().all(|asked| !asked.topic_id.is_nil());
        let version = match has_ids && connection.supports::<FetchRequest>(VERSION_TOPIC_IDS) {
            true => VERSION_TOPIC_IDS,
            false => connection.version::<FetchRequest>()?,
        };
        let timeout = connection.request_timeout().saturating_add(self.wait);
        let pending = connection.submit_version(&self.request(version), version, timeout)?;
        Ok((version, pending.answer().await?))
    }

    /// Asks a jangbu leader for the gaps of the partitions that are out of range, or far enough from their end to have an unknown one.
    /// After a failure, the next fetch asks again.
    async fn add_gaps(&self, connection: &Connection, parts: &mut [Part]) {
        let mut due = HashMap::new();
        for (at, part) in parts.iter().enumerate() {
            let asked = &self.asked[part.index];
            let unknown = part.readable_end.saturating_sub(asked.gaps_until.max(asked.offset));
            let is_out = part.code == ErrorCode::OffsetOutOfRange.code();
            if !asked.is_follower && (is_out || unknown >= LENGTH_MIN) {
                due.insert(&asked.place, at);
            }
        }
        if due.is_empty() || !connection.lists(GET_KEYS) {
            return;
        }
        let places: Vec<_> = due.keys().copied().collect();
        let request = list_request(&places, Position::Latest.timestamp());
        let Ok(Ok(response)) = tokio::time::timeout(GAPS_TIMEOUT, connection.call(&request)).await
        else {
            return;
        };
        for topic in &response.topics {
            for found in topic.partitions.iter().filter(|found| found.error_code == 0) {
                let place = TopicPartition::new(topic.name.to_string(), found.partition_index);
                if let Some(&at) = due.get(&place) {
                    parts[at].gaps = Some(gaps_in(found));
                }
            }
        }
    }

    fn request(&self, version: i16) -> FetchRequest {
        let mut topics: Vec<FetchTopic> = Vec::new();
        let mut places: HashMap<(&str, Uuid), usize> = HashMap::new();
        for asked in &self.asked {
            let last_epoch = if version < VERSION_LAST_EPOCH { NO_EPOCH } else { asked.last_epoch };
            let partition = FetchPartition::default()
                .with_partition(asked.place.partition)
                .with_current_leader_epoch(NO_EPOCH)
                .with_last_fetched_epoch(last_epoch)
                .with_fetch_offset(asked.offset)
                .with_partition_max_bytes(self.partition_bytes_max);
            let at = *places.entry((&asked.place.topic, asked.topic_id)).or_insert_with(|| {
                let topic = FetchTopic::default().with_topic(topic_name(&asked.place.topic));
                topics.push(topic.with_topic_id(asked.topic_id));
                topics.len() - 1
            });
            topics[at].partitions.push(partition);
        }
        FetchRequest::default()
            .with_replica_id((-1).into())
            .with_max_wait_ms(millis(self.wait))
            .with_min_bytes(self.bytes_min)
            .with_max_bytes(self.bytes_max)
            .with_isolation_level(self.isolation.code())
            .with_session_epoch(-1)
            .with_rack_id(self.rack.clone().into())
            .with_topics(topics)
    }

    fn read(&self, response: FetchResponse) -> Vec<Part> {
        let part =
            |index: usize, data| read_part(index, self.asked[index].offset, data, self.isolation);
        if response.error_code != 0 {
            let refused = PartitionData::default().with_error_code(response.error_code);
            return (0..self.asked.len()).map(|index| part(index, refused.clone())).collect();
        }
        // A response has either the name or the id.
        let mut indexes = HashMap::with_capacity(self.asked.len());
        for (index, Asked { place, topic_id, .. }) in self.asked.iter().enumerate() {
            let name = if topic_id.is_nil() { &*place.topic } else { "" };
            indexes.insert((name, *topic_id, place.partition), index);
        }
        let mut parts = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic.as_str(), topic.topic_id, data.partition_index);
                parts.extend(indexes.get(&key).map(|index| part(*index, data)));
            }
        }
        parts
    }
}

pub(super) fn read_part(
    index: usize,
    offset: i64,
    data: PartitionData,
    isolation: Isolation,
) -> Part {
    let (readable_end, mut aborted) = match isolation {
        Isolation::Uncommitted => (data.high_watermark, Aborted::default()),
        Isolation::Committed => (data.last_stable_offset, Aborted::new(data.aborted_transactions)),
    };
    let mut part = Part {
        index,
        code: data.error_code,
        readable_end,
        follower: data.preferred_read_replica.0,
        cut_at: Some(data.diverging_epoch.end_offset).filter(|end| *end >= 0),
        batches: Vec::new(),
        corrupt: None,
        gaps: None,
    };
    let mut bytes = data.records.unwrap_or_default();
    let mut next = offset;
    loop {
        match next_batch(&mut bytes) {
            Ok(Some(batch)) if batch.end_offset <= next => drop(aborted.has(&batch)),
            Ok(Some(mut batch)) => {
                next = batch.end_offset;
                batch.aborted = aborted.has(&batch);
                part.batches.push(batch);
            }
            Ok(None) => return part,
            Err(reason) => {
                part.corrupt = Some(reason);
                return part;
            }
        }
    }
}
