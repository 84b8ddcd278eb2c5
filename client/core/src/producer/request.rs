//! One Produce request: what goes into it, and what its response means for each batch.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use jangbu_wire::varint::put_varint;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};

use super::Acks;
use super::gate::Session;
use super::outgoing::Taken;
use super::queue::BatchResponse;
use crate::batch::Stamped;
use crate::cluster::{BrokerId, Hint};
use crate::connection::{Connection, Pending};
use crate::error::About;
use crate::{Error, ErrorCode, Result, TopicPartition};

/// A batch in a request: its queue and its id.
pub(super) type Sent = (usize, u64);

/// What goes to one broker with the next request.
pub(super) struct Load {
    connection: Arc<Connection>,
    pub(super) batches: Vec<Sent>,
    topics: HashMap<Arc<str>, Vec<(i32, Stamped)>>,
    pub(super) bytes: usize,
    /// Whether its batch needs a request of its own.
    pub(super) is_exclusive: bool,
}

impl Load {
    pub(super) fn new(connection: Arc<Connection>) -> Self {
        Self {
            connection,
            batches: Vec::new(),
            topics: HashMap::new(),
            bytes: 0,
            is_exclusive: false,
        }
    }

    pub(super) fn add(&mut self, topic: Arc<str>, partition: i32, index: usize, taken: Taken) {
        self.bytes += taken.batch.len();
        self.batches.push((index, taken.id));
        self.topics.entry(topic).or_default().push((partition, taken.batch));
    }

    /// Puts the request on its way, and returns how it ends and what is in it.
    pub(super) fn submit(
        self,
        acks: Acks,
        timeout_ms: i32,
        extra: Duration,
        session: Option<&Session>,
    ) -> (Result<End>, Vec<Sent>) {
        let connection = self.connection;
        let version_max =
            session.map_or(i16::MAX, |session| session.protocol.produce_version_max());
        let id = session.map(|session| session.coordinator.key.as_str());
        let end = connection.version::<ProduceRequest>().and_then(|version| {
            let version = version.min(version_max);
            let body = body(version, id, acks, timeout_ms, self.topics.into_iter().collect());
            match acks {
                Acks::None => connection.submit_without_response(body).map(End::Written),
                _ => connection.submit_pieces(body, version, extra).map(End::Responded),
            }
        });
        (end, self.batches)
    }
}

/// What a request waits for.
pub(super) enum End {
    Responded(Pending<ProduceRequest>),
    /// Until it is written: it gets no response.
    Written(Pending<ProduceRequest>),
}

impl End {
    /// The response, or none if nobody gives one.
    pub(super) async fn come(self) -> Result<Option<ProduceResponse>> {
        match self {
            Self::Responded(pending) => pending.response().await.map(Some),
            Self::Written(pending) => pending.written().await.map(|()| None),
        }
    }
}

/// A topic with the batches of its partitions.
type Topic = (Arc<str>, Vec<(i32, Stamped)>);

/// The body of a Produce request in pieces, so that records are not copied. Same bytes as kafka-protocol's.
fn body(
    version: i16,
    transactional_id: Option<&str>,
    acks: Acks,
    timeout_ms: i32,
    topics: Vec<Topic>,
) -> Vec<Bytes> {
    let mut body =
        Body { flexible: version >= FLEXIBLE, head: BytesMut::new(), pieces: Vec::new() };
    match transactional_id {
        Some(id) => body.text(id),
        None if body.flexible => body.head.put_u8(0),
        None => body.head.put_i16(-1),
    }
    body.head.put_i16(acks.code());
    body.head.put_i32(timeout_ms);
    body.count(topics.len());
    for (topic, partitions) in topics {
        body.text(&topic);
        body.count(partitions.len());
        for (partition, mut batch) in partitions {
            if transactional_id.is_some() {
                batch.set_transactional();
            }
            body.head.put_i32(partition);
            body.count(batch.len());
            let (header, records) = batch.finish();
            body.head.put_slice(&header);
            let head = std::mem::take(&mut body.head).freeze();
            body.pieces.extend([head, records]);
            body.no_tags();
        }
        body.no_tags();
    }
    body.no_tags();
    body.pieces.push(body.head.freeze());
    body.pieces
}

/// The first version with variable-length lengths.
const FLEXIBLE: i16 = 9;

/// A body that is being put together.
struct Body {
    flexible: bool,
    /// Bytes behind the last piece.
    head: BytesMut,
    pieces: Vec<Bytes>,
}

impl Body {
    fn varint(&mut self, value: usize) {
        put_varint(&mut self.head, value as u64);
    }

    fn text(&mut self, text: &str) {
        if self.flexible {
            self.varint(text.len() + 1);
        } else {
            self.head.put_i16(i16::try_from(text.len()).unwrap_or(i16::MAX));
        }
        self.head.put_slice(text.as_bytes());
    }

    /// The length of an array or of bytes.
    fn count(&mut self, count: usize) {
        if self.flexible {
            self.varint(count + 1);
        } else {
            self.head.put_i32(i32::try_from(count).unwrap_or(i32::MAX));
        }
    }

    fn no_tags(&mut self) {
        if self.flexible {
            self.head.put_u8(0);
        }
    }
}

/// What a whole request's failure means for each of its batches.
pub(super) fn failed(error: Error, topic: &str, partition: i32) -> BatchResponse {
    let error = error.asking(|| About::of("produce to", topic, Some(partition)));
    match error {
        Error::Disconnected { .. } | Error::Timeout { .. } | Error::Malformed { .. } => {
            BatchResponse::TryAgain { error, in_doubt: true }
        }
        error if error.is_retriable() => BatchResponse::TryAgain { error, in_doubt: false },
        error => BatchResponse::Refused(error),
    }
}

/// Whether a request of several batches may have been refused as a whole for its size. If one of them has another result,
/// the broker has judged each by itself.
pub(super) fn is_too_large(response: &ProduceResponse) -> bool {
    let partitions = || response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions().count() > 1
        && partitions().all(|it| matches!(judge(it, ""), BatchResponse::TooLarge(_)))
}

/// The leaders that a response names for the partitions that it refuses.
pub(super) fn hints(response: &ProduceResponse) -> Vec<Hint> {
    let mut hints = Vec::new();
    for topic in &response.responses {
        let refused = topic.partition_responses.iter().filter(|it| Hint::comes_with(it.error_code));
        hints.extend(refused.map(|refused| Hint {
            place: TopicPartition::new(topic.name.as_str(), refused.index),
            topic_id: topic.topic_id,
            leader: BrokerId(refused.current_leader.leader_id.0),
            epoch: refused.current_leader.leader_epoch,
        }));
    }
    hints
}

/// What the response says of one partition's batch.
pub(super) fn read_response(
    response: &ProduceResponse,
    topic: &str,
    partition: i32,
) -> BatchResponse {
    let found = response
        .responses
        .iter()
        .filter(|it| it.name.as_str() == topic)
        .flat_map(|it| &it.partition_responses)
        .find(|it| it.index == partition);
    match found {
        Some(found) => judge(found, topic),
        None => failed(
            Error::malformed("a response", "the partition is missing from the response"),
            topic,
            partition,
        ),
    }
}

/// What a partition's response means for its batch.
fn judge(response: &PartitionProduceResponse, topic: &str) -> BatchResponse {
    let Some(code) = ErrorCode::try_from_code(response.error_code) else {
        return BatchResponse::Acknowledged(
            Some(response.base_offset).filter(|offset| *offset >= 0),
        );
    };
    let about = Box::new(About::of("produce to", topic, Some(response.index)));
    let error = Error::Broker { about, code, message: message(response) };
    match code {
        ErrorCode::DuplicateSequenceNumber => {
            BatchResponse::Acknowledged(Some(response.base_offset).filter(|offset| *offset >= 0))
        }
        ErrorCode::OutOfOrderSequenceNumber
        | ErrorCode::UnknownProducerId
        | ErrorCode::InvalidProducerEpoch => BatchResponse::OutOfOrder(error),
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
            BatchResponse::TooLarge(error)
        }
        // Returned only before an append, or when the log itself has been deleted.
        ErrorCode::NotEnoughReplicas
        | ErrorCode::CorruptMessage
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::ThrottlingQuotaExceeded
        | ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => BatchResponse::TryAgain { error, in_doubt: false },
        // Any other may follow an append. A leader that is deposed while it waits for replication returns
        // NOT_LEADER_OR_FOLLOWER, and its successor may have the batch.
        code if code.is_retriable() || code == ErrorCode::UnknownServerError => {
            BatchResponse::TryAgain { error, in_doubt: true }
        }
        _ => BatchResponse::Refused(error),
    }
}

/// Errors of single records that a message quotes.
const RECORD_ERRORS_MAX: usize = 3;

/// The broker's message, followed by those of the first records that it names (KIP-467) unless it repeats them.
fn message(response: &PartitionProduceResponse) -> Option<String> {
    let summary = response.error_message.as_deref().unwrap_or_default();
    let mut parts: Vec<_> = [summary.to_owned()].into_iter().filter(|s| !s.is_empty()).collect();
    for record in response.record_errors.iter().take(RECORD_ERRORS_MAX) {
        let reason = record.batch_index_error_message.as_deref().unwrap_or_default();
        if !summary.contains(reason) {
            parts.push(format!("record {} of the batch: {reason}", record.batch_index));
        }
    }
    if response.record_errors.len() > RECORD_ERRORS_MAX {
        parts.push(format!("{} records are reported as invalid", response.record_errors.len()));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages::ProduceRequest;
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use kafka_protocol::messages::produce_response::{
        BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
    };
    use kafka_protocol::protocol::Encodable;

    use super::{Acks, ErrorCode, ProduceResponse, body, is_too_large, message};
    use crate::batch::{Builder, Identity, Stamped};
    use crate::client::topic_name;
    use crate::{Compression, Record};

    fn batch(value: &str) -> Stamped {
        let mut builder = Builder::new();
        builder.push(&Record::new(None::<Bytes>, value.repeat(200)), 7);
        builder.seal(Compression::None, None).unwrap().stamp(Identity::NONE, -1)
    }

    #[test]
    fn a_refusal_is_that_of_the_request_only_if_all_of_several_batches_get_it() {
        let is_whole = |codes: &[i16]| {
            let topic = |code: &i16| {
                let partition = PartitionProduceResponse::default().with_error_code(*code);
                TopicProduceResponse::default().with_partition_responses(vec![partition])
            };
            let topics = codes.iter().map(topic).collect();
            is_too_large(&ProduceResponse::default().with_responses(topics))
        };
        let large = ErrorCode::MessageTooLarge.code();
        assert!(is_whole(&[large, large]));
        assert!(!is_whole(&[large]) && !is_whole(&[large, 0]));
    }

    #[test]
    fn a_refusal_quotes_each_record_error_once() {
        let record = |index, reason: &'static str| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(index)
                .with_batch_index_error_message(Some(reason.into()))
        };
        let refusal = PartitionProduceResponse::default()
            .with_error_message(Some("record 1: no id".into()))
            .with_record_errors(vec![record(1, "no id"), record(4, "$.a: too long")]);
        let expected = "record 1: no id; record 4 of the batch: $.a: too long";
        assert_eq!(message(&refusal).as_deref(), Some(expected));
        assert_eq!(message(&PartitionProduceResponse::default()), None);
    }

    #[test]
    fn the_pieces_are_what_kafka_protocol_writes_in_every_version() {
        let topics = |version, acks| {
            let two = vec![(0, batch("a")), (300, batch("bcd"))];
            body(
                version,
                None,
                acks,
                1234,
                vec![(Arc::from("one"), two), (Arc::from("two"), vec![])],
            )
            .concat()
        };
        let data = |index, value: &str| {
            let records = Some(batch(value).into_bytes());
            PartitionProduceData::default().with_index(index).with_records(records)
        };
        let topic = |name: &str, data| {
            TopicProduceData::default().with_name(topic_name(name)).with_partition_data(data)
        };
        let request = |acks| {
            ProduceRequest::default().with_acks(acks).with_timeout_ms(1234).with_topic_data(vec![
                topic("one", vec![data(0, "a"), data(300, "bcd")]),
                topic("two", vec![]),
            ])
        };
        for (acks, code) in [(Acks::All, -1), (Acks::Leader, 1), (Acks::None, 0)] {
            for version in 3..=12 {
                let mut expected = BytesMut::new();
                request(code).encode(&mut expected, version).unwrap();
                assert_eq!(topics(version, acks), expected, "version {version}, acks {acks}");
            }
        }
    }
}
