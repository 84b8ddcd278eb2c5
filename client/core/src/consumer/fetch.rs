//! Fetches what is assigned ahead of the application, from all leaders at once, until enough is buffered.
//!
//! Invariants:
//! - At most one Fetch per broker is under way, and at most one per partition whose answer counts.
//! - Batches of a partition enter the buffer in the order of their offsets, each once: an answer counts only
//!   for the offset that is to be fetched next.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::protocol::StrBytes;
use tracing::Instrument;

use super::batch::{RecordBatch, TopicPartition};
use super::isolation::{Aborted, Isolation};
use super::{Assigned, Consumer, Event, NO_EPOCH, OffsetReset, Start};
use crate::batch::{Batch, next_batch};
use crate::client::{millis, topic_name};
use crate::cluster::{BrokerId, Cluster, Lane, Scope};
use crate::error::About;
use crate::metrics::Count;
use crate::{Error, ErrorCode, Position, Result, logging};

/// How long a follower is read that the leader named (KIP-392).
const FOLLOWER_TIME: Duration = Duration::from_secs(300);

/// The epoch of the last record fetched is told from this version on.
const VERSION_LAST_EPOCH: i16 = 12;

/// A broker's answer for one partition.
#[derive(Debug)]
pub(super) struct Part {
    place: TopicPartition,
    code: i16,
    /// The end of what may be read.
    readable_end: i64,
    follower: i32,
    /// The log has been cut here since the record before the offset was fetched.
    cut_at: Option<i64>,
    batches: Vec<Batch>,
    /// What is wrong with the bytes behind the batches.
    corrupt: Option<String>,
}

/// A broker's answer to a Fetch.
#[derive(Debug)]
pub(super) struct Fetched {
    broker: BrokerId,
    asked: Vec<(TopicPartition, i64)>,
    result: Result<Vec<Part>>,
}

impl Consumer {
    /// Starts whatever can be started. Returns when to come back if nothing happens before.
    pub(super) fn drive(&mut self, now: Instant) -> Option<Instant> {
        let mut wake = None::<Instant>;
        let mut asks: HashMap<BrokerId, Vec<(TopicPartition, i64)>> = HashMap::new();
        let cluster = Arc::clone(self.client.cluster());
        let is_full = self.buffered_bytes >= self.config.prefetch_bytes_max;
        for (place, assigned) in &mut self.assigned {
            if let Some(at) = assigned.not_before.filter(|at| *at > now) {
                wake = Some(wake.map_or(at, |wake| wake.min(at)));
                continue;
            }
            match assigned.start {
                Start::LookUp(at) => {
                    assigned.start = Start::LookingUp(at);
                    let (client, place) = (self.client.clone(), place.clone());
                    let (isolation, wants_new) = (self.config.isolation, assigned.wants_new);
                    self.tasks.spawn(async move {
                        let result = match at {
                            Position::Timestamp(_) if wants_new => {
                                new_since(&client, &place, at, isolation).await
                            }
                            _ => client.offset_for(&place, at, isolation).await,
                        };
                        Event::Found { place, at, result }
                    });
                }
                Start::At if !is_full && !assigned.paused && assigned.in_flight.is_none() => {
                    match assigned.source(&cluster, place, now) {
                        Some(broker) if self.busy.contains(&broker) => {}
                        Some(broker) => {
                            asks.entry(broker).or_default().push((place.clone(), assigned.next));
                        }
                        None => {
                            self.stale.insert(Arc::clone(&place.topic));
                            assigned.not_before = Some(now + cluster.config.backoff_min);
                            wake = Some(now + cluster.config.backoff_min);
                        }
                    }
                }
                _ => {}
            }
        }
        for (broker, asked) in asks {
            self.ask(broker, asked);
        }
        self.refresh_stale(&cluster);
        wake
    }

    fn ask(&mut self, broker: BrokerId, mut asked: Vec<(TopicPartition, i64)>) {
        // Brokers fill their answer in the order asked, so the order must not be always the same.
        self.turn = self.turn.wrapping_add(1);
        let turns = self.turn % asked.len();
        asked.rotate_left(turns);
        for (place, offset) in &asked {
            if let Some(assigned) = self.assigned.get_mut(place) {
                assigned.in_flight = Some(*offset);
            }
        }
        let request = self.request(&asked);
        let (cluster, extra) = (Arc::clone(self.client.cluster()), self.config.wait_max);
        let isolation = self.config.isolation;
        self.busy.insert(broker);
        let span = logging::debug_span!("fetch", broker = broker.0, partitions = asked.len());
        let fetching = async move {
            let answer = fetch(&cluster, broker, &request, extra).await;
            let result = answer.map(|answer| read(answer, &asked, isolation));
            Event::Fetched(Fetched { broker, asked, result })
        };
        self.tasks.spawn(fetching.instrument(span));
    }

    fn request(&self, asked: &[(TopicPartition, i64)]) -> FetchRequest {
        let mut topics: BTreeMap<&str, Vec<FetchPartition>> = BTreeMap::new();
        let mut order: Vec<&str> = Vec::new();
        for (place, offset) in asked {
            let last_epoch = self.assigned.get(place).map_or(NO_EPOCH, |known| known.last_epoch);
            let data = FetchPartition::default()
                .with_partition(place.partition)
                .with_current_leader_epoch(NO_EPOCH)
                .with_last_fetched_epoch(last_epoch)
                .with_fetch_offset(*offset)
                .with_partition_max_bytes(self.config.partition_bytes_max);
            let partitions = topics.entry(&place.topic).or_insert_with(|| {
                order.push(&place.topic);
                Vec::new()
            });
            partitions.push(data);
        }
        let in_order = order.into_iter().map(|topic| {
            let partitions = topics.remove(topic).unwrap_or_default();
            FetchTopic::default().with_topic(topic_name(topic)).with_partitions(partitions)
        });
        let room = self.config.prefetch_bytes_max.saturating_sub(self.buffered_bytes).max(1);
        let bytes_max = self.config.bytes_max.min(i32::try_from(room).unwrap_or(i32::MAX));
        FetchRequest::default()
            .with_replica_id((-1).into())
            .with_max_wait_ms(millis(self.config.wait_max))
            .with_min_bytes(self.config.bytes_min)
            .with_max_bytes(bytes_max)
            .with_isolation_level(self.config.isolation.code())
            .with_session_epoch(-1)
            .with_rack_id(StrBytes::from_string(self.config.rack.clone().unwrap_or_default()))
            .with_topics(in_order.collect())
    }

    /// Asks where the leaders of troubled topics are.
    fn refresh_stale(&mut self, cluster: &Arc<Cluster>) {
        for topic in std::mem::take(&mut self.stale) {
            if self.refreshing.insert(Arc::clone(&topic)) {
                let cluster = Arc::clone(cluster);
                self.tasks.spawn(async move {
                    let result = cluster.refresh(Scope::Existing(&topic)).await;
                    Event::Refreshed { topic, result }
                });
            }
        }
    }

    /// Files what is known of a topic now. Nobody to ask is no error: it is tried again.
    pub(super) fn refreshed(&mut self, topic: &Arc<str>, result: Result<()>) {
        self.refreshing.remove(topic);
        let Err(error) = result else {
            self.refresh_failures = 0;
            return;
        };
        // Of a group's topics one may be gone; the group goes on with the others.
        if !error.is_retriable() && self.group.is_none() {
            if let Some(place) = self.assigned.keys().find(|place| place.topic == *topic) {
                self.errors.insert(place.clone(), error.asking(|| fetch_from(place)));
            }
            return;
        }
        self.refresh_failures += 1;
        let pause = self.client.cluster().config.backoff(self.refresh_failures);
        logging::debug!(%topic, %error, ?pause, "metadata refresh failed; retrying");
        for (_, assigned) in self.assigned.iter_mut().filter(|(place, _)| place.topic == *topic) {
            assigned.not_before = Some(Instant::now() + pause);
        }
    }

    /// Buffers what a broker answered.
    pub(super) fn fetched(&mut self, answer: Fetched) {
        self.busy.remove(&answer.broker);
        for (place, offset) in &answer.asked {
            if let Some(assigned) = self.assigned.get_mut(place) {
                assigned.in_flight = assigned.in_flight.filter(|asked| asked != offset);
            }
        }
        let parts = match answer.result {
            Ok(parts) => parts,
            Err(error) => {
                logging::warn!(broker = answer.broker.0, %error, "fetch failed; retrying");
                answer.asked.iter().for_each(|(place, _)| self.try_later(place));
                let first = answer.asked.iter().find(|(place, offset)| self.wants(place, *offset));
                if let Some((place, offset)) = first.filter(|_| !error.is_retriable()) {
                    let error = error.asking(|| fetch_from(place).offset(*offset));
                    self.errors.insert(place.clone(), error);
                }
                return;
            }
        };
        for part in parts {
            let asked = answer.asked.iter().find(|(place, _)| *place == part.place);
            if asked.is_some_and(|(place, offset)| self.wants(place, *offset)) {
                self.file(part, answer.broker);
            }
        }
    }

    /// Whether what lies at an offset is to be handed out next. What was asked for before a seek or a pause is not.
    fn wants(&self, place: &TopicPartition, offset: i64) -> bool {
        self.assigned.get(place).is_some_and(|assigned| {
            assigned.start == Start::At && !assigned.paused && assigned.next == offset
        })
    }

    fn file(&mut self, part: Part, broker: BrokerId) {
        let place = part.place;
        if let Some(code) = ErrorCode::try_from_code(part.code) {
            return self.refused(&place, code);
        }
        if let Some(end) = part.cut_at {
            let followed = self.assigned.get_mut(&place).and_then(|known| known.follower.take());
            // A follower may lag behind what the leader has handed out; the leader decides.
            return if followed.is_some() { self.try_later(&place) } else { self.cut(&place, end) };
        }
        let Some(assigned) = self.assigned.get_mut(&place) else { return };
        assigned.failures = 0;
        assigned.not_before = None;
        assigned.readable_end = Some(part.readable_end);
        if part.follower >= 0 && part.follower != broker.0 {
            logging::debug!(%place, broker = part.follower, "switching to the preferred read replica");
            assigned.follower = Some((BrokerId(part.follower), Instant::now() + FOLLOWER_TIME));
        }
        let metrics = &self.client.cluster().config.metrics;
        if !part.batches.is_empty() {
            let records =
                part.batches.iter().map(|batch| u64::try_from(batch.count()).unwrap_or(0));
            metrics.count(Count::RecordsFetched, records.sum());
            metrics.count(Count::BatchesFetched, part.batches.len() as u64);
            let bytes = part.batches.iter().map(|batch| batch.bytes.len() as u64);
            metrics.count(Count::BytesFetched, bytes.sum());
        }
        for batch in part.batches {
            let from = assigned.next;
            (assigned.next, assigned.last_epoch) = (batch.end_offset, batch.header.leader_epoch);
            let batch = RecordBatch { place: place.clone(), from, batch };
            self.buffered_bytes += batch.bytes().len();
            self.buffer.push_back(batch);
        }
        if let Some(reason) = part.corrupt {
            let offset = assigned.next;
            self.try_later(&place);
            let (topic, partition) = (place.topic.to_string(), place.partition);
            self.errors.insert(place, Error::Corrupt { topic, partition, offset, reason });
        }
    }

    /// Goes on where the log has been cut, if records behind that were handed out; others are fetched again.
    fn cut(&mut self, place: &TopicPartition, end: i64) {
        let Some(assigned) = self.assigned.get(place) else { return };
        let offset = self.position_of(place, assigned);
        if offset > end && self.config.offset_reset == OffsetReset::Error {
            self.try_later(place);
            let (topic, partition) = (place.topic.to_string(), place.partition);
            let error = Error::OffsetOutOfRange { topic, partition, offset };
            self.errors.insert(place.clone(), error);
            return;
        }
        if offset > end {
            logging::warn!(%place, offset, end, "log truncation detected: records already consumed are no longer in the log");
        }
        self.forget(place);
        if let Some(assigned) = self.assigned.get_mut(place) {
            assigned.seek(offset.min(end));
        }
    }

    fn refused(&mut self, place: &TopicPartition, code: ErrorCode) {
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        let (topic, partition) = (place.topic.to_string(), place.partition);
        let assigned_next = assigned.next;
        let was_follower = assigned.follower.take().is_some();
        match code {
            // A follower may lag behind what the leader has handed out; the leader decides.
            _ if was_follower => self.try_later(place),
            ErrorCode::OffsetOutOfRange => {
                let offset = assigned.next;
                match self.config.offset_reset {
                    OffsetReset::Error => {
                        self.try_later(place);
                        let error = Error::OffsetOutOfRange { topic, partition, offset };
                        self.errors.insert(place.clone(), error);
                    }
                    OffsetReset::Earliest => assigned.start = Start::LookUp(Position::Earliest),
                    OffsetReset::Latest => assigned.start = Start::LookUp(Position::Latest),
                }
            }
            code if code.is_retriable() => {
                logging::debug!(%place, %code, "fetch failed; retrying");
                self.try_later(place);
            }
            code => {
                self.try_later(place);
                let about = fetch_from(place).offset(assigned_next);
                self.errors.insert(place.clone(), Error::refused(about, code));
            }
        }
    }

    pub(super) fn try_later(&mut self, place: &TopicPartition) {
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        assigned.failures += 1;
        assigned.follower = None;
        let pause = self.client.cluster().config.backoff(assigned.failures);
        assigned.not_before = Some(Instant::now() + pause);
        self.stale.insert(Arc::clone(&place.topic));
    }

    /// Goes on at an offset that was looked up.
    pub(super) fn found(&mut self, place: &TopicPartition, at: Position, result: Result<i64>) {
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        if assigned.start != Start::LookingUp(at) {
            return;
        }
        match result {
            Ok(offset) => assigned.seek(offset),
            Err(error) => {
                assigned.start = Start::LookUp(at);
                self.try_later(place);
                if !error.is_retriable() {
                    self.errors.insert(place.clone(), error);
                }
            }
        }
    }
}

/// The first record since a subscription at the time `at`, or the end if timestamps from the future hide which records are new.
async fn new_since(
    client: &crate::Client,
    place: &TopicPartition,
    at: Position,
    isolation: crate::Isolation,
) -> crate::Result<i64> {
    /// How far the clock of a producer may be ahead.
    const SKEW_MS: i64 = 1000;
    let end = client.offset_for(place, Position::Latest, isolation).await?;
    let future = Position::Timestamp(crate::record::now_ms() + SKEW_MS);
    if client.offset_for(place, future, isolation).await? < end {
        return Ok(end);
    }
    Ok(client.offset_for(place, at, isolation).await?.min(end))
}

impl Assigned {
    /// The broker to be read: a follower that the leader named, or the leader.
    fn source(
        &mut self,
        cluster: &Cluster,
        place: &TopicPartition,
        now: Instant,
    ) -> Option<BrokerId> {
        self.follower =
            self.follower.filter(|(broker, until)| *until > now && cluster.lists(*broker));
        let follower = self.follower.map(|(broker, _)| broker);
        follower.or_else(|| cluster.leader(&place.topic, place.partition))
    }
}

fn fetch_from(place: &TopicPartition) -> About {
    About::of("fetch from", &place.topic, Some(place.partition))
}

async fn fetch(
    cluster: &Cluster,
    broker: BrokerId,
    request: &FetchRequest,
    extra: Duration,
) -> Result<FetchResponse> {
    let connection = cluster.connection_for(broker, Lane::Fetch).await?;
    if connection.version::<FetchRequest>()? >= VERSION_LAST_EPOCH {
        return connection.submit(request, extra)?.answer().await;
    }
    let mut request = request.clone();
    for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.last_fetched_epoch = NO_EPOCH;
    }
    connection.submit(&request, extra)?.answer().await
}

/// Takes an answer apart into batches, and checks each one.
fn read(answer: FetchResponse, asked: &[(TopicPartition, i64)], isolation: Isolation) -> Vec<Part> {
    if answer.error_code != 0 {
        let refused = PartitionData::default().with_error_code(answer.error_code);
        let part = |(place, offset): &(TopicPartition, i64)| {
            read_part(place.clone(), *offset, refused.clone(), isolation)
        };
        return asked.iter().map(part).collect();
    }
    let mut parts = Vec::new();
    for topic in answer.responses {
        for data in topic.partitions {
            let wanted = asked.iter().find(|(place, _)| {
                place.partition == data.partition_index && *place.topic == *topic.topic.as_str()
            });
            if let Some((place, offset)) = wanted {
                parts.push(read_part(place.clone(), *offset, data, isolation));
            }
        }
    }
    parts
}

fn read_part(
    place: TopicPartition,
    offset: i64,
    data: PartitionData,
    isolation: Isolation,
) -> Part {
    let (readable_end, mut aborted) = match isolation {
        Isolation::Uncommitted => (data.high_watermark, Aborted::default()),
        Isolation::Committed => (data.last_stable_offset, Aborted::new(data.aborted_transactions)),
    };
    let mut part = Part {
        place,
        code: data.error_code,
        readable_end,
        follower: data.preferred_read_replica.0,
        cut_at: Some(data.diverging_epoch.end_offset).filter(|end| *end >= 0),
        batches: Vec::new(),
        corrupt: None,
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

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages::fetch_response::{EpochEndOffset, PartitionData};

    use super::{Fetched, Isolation, OffsetReset, read_part};
    use crate::batch::{Builder, Identity};
    use crate::cluster::BrokerId;
    use crate::{
        Client, Compression, Consumer, ConsumerConfig, Error, ErrorCode, Record, TopicPartition,
    };

    fn batch(base: i64, count: u8) -> BytesMut {
        let mut builder = Builder::new();
        for number in 0..count {
            builder.push(&Record::new(None::<Bytes>, vec![number]), 0);
        }
        let sealed = builder.seal(Compression::None, None).unwrap().stamp(Identity::NONE, -1);
        let mut bytes = BytesMut::from(&sealed.into_bytes()[..]);
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes
    }

    fn ends(from: i64, bytes: BytesMut) -> (Vec<i64>, bool) {
        let data = PartitionData::default().with_records(Some(bytes.freeze()));
        let part = read_part(TopicPartition::new("t", 0), from, data, Isolation::Uncommitted);
        (part.batches.iter().map(|batch| batch.end_offset).collect(), part.corrupt.is_some())
    }

    /// A broker's answer to a consumer that asked for this offset.
    fn answer(partition: i32, offset: i64, data: PartitionData) -> Fetched {
        let place = TopicPartition::new("t", partition);
        let part = read_part(place.clone(), offset, data, Isolation::Uncommitted);
        Fetched { broker: BrokerId(1), asked: vec![(place, offset)], result: Ok(vec![part]) }
    }

    fn records(base: i64) -> PartitionData {
        PartitionData::default().with_records(Some(batch(base, 3).freeze()))
    }

    fn out_of_range() -> PartitionData {
        PartitionData::default().with_error_code(ErrorCode::OffsetOutOfRange.code())
    }

    fn consumer() -> Consumer {
        let mut consumer = Client::alone().consumer(ConsumerConfig::default());
        (0..2).for_each(|partition| consumer.assign("t", partition, 5));
        consumer
    }

    #[tokio::test]
    async fn an_error_comes_once_and_before_what_other_partitions_have() {
        let mut consumer = consumer();
        for _ in 0..3 {
            consumer.fetched(answer(0, 5, out_of_range()));
        }
        consumer.fetched(answer(1, 5, records(5)));
        let error = consumer.next_record().await.unwrap_err();
        assert!(matches!(error, Error::OffsetOutOfRange { partition: 0, .. }), "{error}");
        let next = consumer.next_record().await.unwrap();
        assert_eq!((next.partition, next.offset), (1, 5));
    }

    #[tokio::test]
    async fn a_fetch_that_fails_as_a_whole_names_what_was_to_be_read() {
        let mut consumer = consumer();
        let (broker, asked) = (BrokerId(1), vec![(TopicPartition::new("t", 1), 5)]);
        let result = Err(Error::malformed("a response", "it is no Kafka broker"));
        consumer.fetched(Fetched { broker, asked, result });
        let error = consumer.next_record().await.unwrap_err();
        assert_eq!(
            (error.topic(), error.partition(), error.offset()),
            (Some("t"), Some(1), Some(5))
        );
    }

    #[tokio::test]
    async fn an_error_comes_behind_what_lies_before_it_and_not_after_a_seek() {
        let mut consumer = consumer();
        consumer.fetched(answer(0, 5, records(5)));
        consumer.fetched(answer(0, 8, out_of_range()));
        for offset in 5..8 {
            assert_eq!(consumer.next_record().await.unwrap().offset, offset);
        }
        consumer.seek("t", 0, 5);
        consumer.fetched(answer(0, 8, out_of_range()));
        consumer.fetched(answer(0, 5, records(5)));
        assert_eq!(consumer.next_record().await.unwrap().offset, 5);
    }

    #[tokio::test]
    async fn a_reader_goes_on_where_the_log_was_cut_or_is_told_of_it() {
        let cut_at = |end| {
            let end = EpochEndOffset::default().with_epoch(1).with_end_offset(end);
            PartitionData::default().with_diverging_epoch(end)
        };
        let place = TopicPartition::new("t", 0);
        for (reset, next) in [(OffsetReset::Error, None), (OffsetReset::Latest, Some(6))] {
            let mut consumer = consumer();
            consumer.config.offset_reset = reset;
            consumer.fetched(answer(0, 5, records(5)));
            assert_eq!(consumer.next_record().await.unwrap().offset, 5);
            consumer.fetched(answer(0, 8, cut_at(7)));
            assert!(consumer.buffer.is_empty(), "what lies behind is read again");
            consumer.fetched(answer(0, 6, records(6)));
            for offset in 6..9 {
                assert_eq!(consumer.next_record().await.unwrap().offset, offset);
            }
            consumer.fetched(answer(0, 9, cut_at(6)));
            match next {
                Some(next) => assert_eq!(consumer.assigned[&place].next, next),
                None => {
                    let error = consumer.next_record().await.unwrap_err();
                    assert!(matches!(error, Error::OffsetOutOfRange { offset: 9, .. }), "{error}");
                }
            }
        }
    }

    #[tokio::test]
    async fn what_comes_for_a_partition_that_was_paused_is_fetched_again_later() {
        let mut consumer = consumer();
        consumer.pause("t", 0);
        consumer.fetched(answer(0, 5, records(5)));
        assert!(consumer.buffer.is_empty());
        consumer.resume("t", 0);
        consumer.fetched(answer(0, 5, records(5)));
        assert_eq!(consumer.next_record().await.unwrap().offset, 5);
    }

    #[test]
    fn whole_batches_below_the_offset_are_skipped_and_one_around_it_is_kept() {
        let both = || BytesMut::from(&[batch(10, 5), batch(15, 5)].concat()[..]);
        assert_eq!(ends(12, both()), (vec![15, 20], false));
        assert_eq!(ends(15, both()), (vec![20], false));
    }

    #[test]
    fn a_batch_cut_off_at_the_end_is_left_for_the_next_fetch() {
        let mut bytes = BytesMut::from(&[batch(0, 3), batch(3, 3)].concat()[..]);
        bytes.truncate(bytes.len() - 1);
        assert_eq!(ends(0, bytes), (vec![3], false));
    }

    #[test]
    fn what_stands_before_a_corrupt_batch_is_kept() {
        let mut bytes = BytesMut::from(&[batch(0, 3), batch(3, 3)].concat()[..]);
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        assert_eq!(ends(0, bytes), (vec![3], true));
    }
}
