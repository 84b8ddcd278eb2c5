//! One Fetch: sends it, and splits the response into checked batches. Asks for the gaps where one may lie ahead.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jangbu_wire::gaps::LENGTH_MIN;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use uuid::Uuid;

use super::session::{Format, Session, VERSION_TOPIC_IDS};
use super::sources::Channel;
use crate::api::GET_KEYS;
use crate::batch::{Batch, next_batch};
use crate::client::{gaps_in, list_request, millis};
use crate::cluster::{BrokerId, Cluster, Dedicated, Hint};
use crate::connection::{Connection, Pending};
use crate::consumer::isolation::Aborted;
use crate::{Error, ErrorCode, Gaps, Isolation, Position, Result, TopicPartition};

/// The newest version that is used. It is the first with the addresses of hinted leaders (KIP-951).
const VERSION_MAX: i16 = 16;
/// How long fetched records may wait for the gaps.
const GAPS_TIMEOUT: Duration = Duration::from_secs(2);

/// A partition in a request, or in its session.
#[derive(Debug, Clone)]
pub(super) struct Asked {
    pub(super) place: TopicPartition,
    /// Nil if the topic is fetched by name.
    pub(super) topic_id: Uuid,
    pub(super) offset: i64,
    pub(super) last_epoch: i32,
    /// A broker that is in another epoch refuses the fetch.
    pub(super) leader_epoch: i32,
    /// The gaps below this offset are known.
    pub(super) gaps_until: i64,
    pub(super) is_follower: bool,
    /// No fetch has succeeded since the partition was assigned.
    pub(super) is_new: bool,
}

impl Asked {
    fn watched(&self) -> (&TopicPartition, bool) {
        (&self.place, self.is_follower)
    }

    /// What a session remembers of it.
    pub(super) fn position(&self) -> (i64, i32, i32) {
        (self.offset, self.last_epoch, self.leader_epoch)
    }
}

#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) broker: BrokerId,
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
    /// Its place in [`Fetched::asked`].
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
    pub(super) channel: Box<Channel>,
    pub(super) sent: Instant,
    /// The partitions in the response, or all of them after a failure.
    pub(super) asked: Vec<Asked>,
    pub(super) result: Result<Vec<Part>>,
}

impl Fetch {
    pub(super) async fn run(mut self, cluster: &Cluster, mut channel: Box<Channel>) -> Fetched {
        self.bytes_max = channel.limit(self.bytes_max);
        let sent = Instant::now();
        let (asked, result) = match self.exchange(cluster, &mut channel).await {
            Ok((response, dedicated)) => {
                let is_quick = sent.elapsed() < cluster.config.request_timeout / 4;
                let (asked, mut parts) = self.read(response, &mut channel.session, cluster);
                if is_quick && parts.iter().any(|part| !part.batches.is_empty()) {
                    channel.was_quick();
                }
                add_gaps(&dedicated.connection, &asked, &mut parts).await;
                channel.connection = Some(dedicated);
                (asked, Ok(parts))
            }
            Err(error) => {
                if matches!(error, Error::Timeout { .. }) {
                    channel.timed_out();
                }
                channel.session.reset();
                (channel.session.partitions().cloned().collect(), Err(error))
            }
        };
        Fetched { broker: self.broker, channel, sent, asked, result }
    }

    async fn exchange(
        &self,
        cluster: &Cluster,
        Channel { session, connection, .. }: &mut Channel,
    ) -> Result<(FetchResponse, Dedicated)> {
        let dedicated = match connection.take().filter(Dedicated::is_usable) {
            Some(open) => open,
            None => self.unless_moved(cluster, session, cluster.dedicated(self.broker)).await?,
        };
        let pending = self.submit(&dedicated.connection, session)?;
        Ok((self.unless_moved(cluster, session, pending.response()).await?, dedicated))
    }

    /// Waits for `work`, unless the broker is overdue and has been replaced.
    async fn unless_moved<T>(
        &self,
        cluster: &Cluster,
        session: &Session,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let moved =
            cluster.until_moved(self.broker, session.partitions().map(Asked::watched), self.wait);
        tokio::select! {
            biased;
            outcome = work => outcome,
            error = moved => Err(error),
        }
    }

    fn submit(
        &self,
        connection: &Connection,
        session: &mut Session,
    ) -> Result<Pending<FetchRequest>> {
        let is_usable =
            |at: &i16| session.has_topic_ids() && connection.supports::<FetchRequest>(*at);
        let version = match (VERSION_TOPIC_IDS..=VERSION_MAX).rfind(is_usable) {
            Some(version) => version,
            None => connection.version::<FetchRequest>()?,
        };
        let has_leader_epochs = connection.has_reliable_epochs();
        let partition_bytes_max = self.partition_bytes_max;
        let request = session
            .request(Format { version, has_leader_epochs, partition_bytes_max })
            .with_max_wait_ms(millis(self.wait))
            .with_min_bytes(self.bytes_min)
            .with_max_bytes(self.bytes_max)
            .with_isolation_level(self.isolation.code())
            .with_rack_id(self.rack.clone().into());
        let timeout = connection.request_timeout().saturating_add(self.wait);
        connection.submit_version(&request, version, timeout)
    }

    /// Splits a response, and applies it to the session and its leader hints to the metadata.
    fn read(
        &self,
        response: FetchResponse,
        session: &mut Session,
        cluster: &Cluster,
    ) -> (Vec<Asked>, Vec<Part>) {
        if response.error_code != 0 {
            return self.refused(response.error_code, session);
        }
        let (mut all, mut parts, mut hints) = (Vec::new(), Vec::new(), Vec::new());
        for topic in response.responses {
            let Some(name) = session.name(&topic.topic, topic.topic_id) else { continue };
            for data in topic.partitions {
                let place = TopicPartition::new(Arc::clone(&name), data.partition_index);
                let Some(asked) = session.sent(&place) else { continue };
                if Hint::comes_with(data.error_code) {
                    let (topic_id, named) = (asked.topic_id, &data.current_leader);
                    let (leader, epoch) = (BrokerId(named.leader_id.0), named.leader_epoch);
                    hints.push(Hint { place, topic_id, leader, epoch });
                }
                parts.push(read_part(all.len(), asked.offset, data, self.isolation));
                all.push(asked);
            }
        }
        let endpoints = response.node_endpoints.iter();
        cluster.follow_hints(&hints, endpoints.map(|it| (it.node_id.0, &*it.host, it.port)));
        // The limit never leaves out the first partition, so one that has no records for another reason cannot keep that place.
        let is_left_out = |(asked, part): &(&Asked, &Part)| {
            part.batches.is_empty() && part.readable_end > asked.offset
        };
        if let Some((asked, _)) = all.iter().zip(&parts).skip(1).find(is_left_out) {
            session.begin_with(&asked.place);
        }
        session.accepted(response.session_id);
        (all, parts)
    }

    /// A refused incremental request, usually of an evicted session, is repeated at once as a full one. The refusal of a full
    /// one applies to each partition.
    fn refused(&self, code: i16, session: &mut Session) -> (Vec<Asked>, Vec<Part>) {
        let affected = session.partitions().filter(|_| !session.is_incremental());
        let all: Vec<_> = affected.filter_map(|asked| session.sent(&asked.place)).collect();
        session.reset();
        let refusal = PartitionData::default().with_error_code(code);
        let part = |(index, asked): (usize, &Asked)| {
            read_part(index, asked.offset, refusal.clone(), self.isolation)
        };
        let parts = all.iter().enumerate().map(part).collect();
        (all, parts)
    }
}

/// Asks a jangbu leader for the gaps of the partitions that are out of range, or far enough from their end to have an unknown one.
/// After a failure, the next fetch asks again.
async fn add_gaps(connection: &Connection, all: &[Asked], parts: &mut [Part]) {
    let mut due = HashMap::new();
    for (at, part) in parts.iter().enumerate() {
        let asked = &all[part.index];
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
