//! Produce (0), versions 3 to 13: one batch per partition, each judged by itself.
//!
//! Two steps: [`begin`] checks the batches and proposes them, in the order of the connection's requests;
//! the response comes once all of them are durable on a majority. acks=1 waits as long as acks=all: nothing
//! is acknowledged that a power cut could take back. As in Kafka, `timeout_ms` is for acks=all only.
//!
//! Validation and appending are in `server/produce/src/lib.rs`, transactions in `produce/verify.rs`.
//!
//! ApiVersions says 0 as the smallest version, though requests below 3 are refused: librdkafka before
//! 2.11.1 turns compression off when it sees 3 (KAFKA-18659).

mod verify;

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;

use super::leaders::Leaders;
use super::metadata::rack;
use verify::{Producer, Verdicts};

use crate::call::{Call, Refused, Responding, Response};
use jangbu_base::resources::quotas::{Kind, as_number};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::load::{Tap, Writer};
use jangbu_broker::topics::Refusal;
use jangbu_controller::Topic;
use jangbu_produce::append::Context;
use jangbu_produce::check::Rejection;
use jangbu_produce::order::Target;
use jangbu_produce::{Destination, Proposed, Request};

/// A topic is named by id from this version on (KIP-516).
pub(crate) const VERSION_TOPIC_IDS: i16 = 13;

/// How long a response waits for its batches where the request sets no limit.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// What the response says about a committed batch.
struct Stored {
    offset: i64,
    append_time: i64,
    log_start: i64,
}

/// A request whose batches are proposed or refused.
struct Begun {
    topics: Vec<(Result<Arc<Topic>, ResponseError>, TopicProduceData)>,
    /// For the partitions of all topics, in order.
    outcomes: Vec<Result<Proposed, Rejection>>,
}

/// Checks and proposes every batch; the response follows when they are durable.
///
/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn begin(broker: Arc<Broker>, mut call: Call) -> Result<Responding, Refused> {
    let request: ProduceRequest = call.decode()?;
    let acks = request.acks;
    let timeout = match u64::try_from(request.timeout_ms) {
        Ok(limit @ 1..) if acks == -1 => Duration::from_millis(limit),
        _ => WAIT_MAX,
    };
    let deadline = tokio::time::Instant::now() + timeout;
    let order = call.order.take().unwrap_or_default();
    let context = Context { broker: &broker, order: &order, acks, deadline };
    let verdicts = match check_request(&request, call.access()) {
        // Boxed, so that plain requests do not pay for the size of this future.
        Ok(Some(producer)) => {
            Ok(Box::pin(verify::verify(context, &call, &request, producer)).await)
        }
        checked => checked.map(|_| Verdicts::default()),
    };
    let quotas = broker.quotas_set();
    let bytes = as_number(call.body.len());
    let begun = propose(context, &call, request.topic_data, verdicts.as_ref()).await;
    // Batches that had to wait before they were proposed still get time to commit.
    let deadline = tokio::time::Instant::now() + timeout;
    Ok(Responding::Later(Box::pin(async move {
        let context = Context { broker: &broker, order: &order, acks, deadline };
        let response = finish(context, &call, begun).await;
        let pause = quotas.map_or(Duration::ZERO, |table| {
            broker.quotas.charge(&table, Kind::Produce, call.quota_client(), bytes)
        });
        if acks == 0 {
            let mut partition_responses =
                response.responses.iter().flat_map(|t| &t.partition_responses);
            if partition_responses.any(|partition| partition.error_code != 0) {
                // So that the client looks for the leader.
                return Some(Response::hang_up().with_errors_of(&response));
            }
            return (!pause.is_zero()).then(|| Response::silent(pause));
        }
        // Encoding our own response fails only on lengths that no request of bounded size leads to.
        let encoded = call.respond(&response).inspect_err(|error| jangbu_log::error!(%error)).ok();
        encoded.map(|response| response.resting(pause))
    })))
}

/// The request's transactional producer, if any. An error applies to every partition.
fn check_request(request: &ProduceRequest, access: &Access) -> Result<Option<Producer>, Refusal> {
    if !matches!(request.acks, -1..=1) {
        return Err(Refusal::new(ResponseError::InvalidRequiredAcks, "acks must be 0, 1 or -1"));
    }
    let producer = verify::producer_of(request)?;
    if producer.is_some() {
        let id = request.transactional_id.as_ref().map_or("", |id| id.as_str());
        let allowed = access.check(Operation::Write, Resource::TransactionalId(id));
        allowed.map_err(|code| Refusal::new(code, ""))?;
    }
    Ok(producer)
}

/// The topic that `data` is for, if the caller may write to it.
fn find_topic(
    broker: &Broker,
    call: &Call,
    data: &TopicProduceData,
) -> Result<Arc<Topic>, ResponseError> {
    if call.version >= VERSION_TOPIC_IDS {
        broker.authorized_topic_by_id(call.access(), Operation::Write, data.topic_id)
    } else {
        broker.authorized_topic(call.access(), Operation::Write, &data.name)
    }
}

async fn propose(
    context: Context<'_>,
    call: &Call,
    data: Vec<TopicProduceData>,
    verdicts: Result<&Verdicts, &Refusal>,
) -> Begun {
    let (broker, count) = (context.broker, data.iter().map(|it| it.partition_data.len()).sum());
    let repeated = repeated_targets(&data, count);
    let mut topics: Vec<_> =
        data.into_iter().map(|data| (find_topic(broker, call, &data), data)).collect();
    let mut request = Request::new(context, call.schemas(), call.version, count);
    for (topic, TopicProduceData { name, topic_id, partition_data, .. }) in &mut topics {
        let topic = &*topic;
        for part in partition_data {
            let (index, target) = (part.index, Target::new(name, *topic_id, part.index));
            let to = if repeated.binary_search(&target).is_ok() {
                let text = "the request names this partition more than once";
                Err(Rejection::new(ResponseError::InvalidRequest, text))
            } else {
                destination(broker, topic, (index, target), verdicts)
            };
            request.add(to, part.records.take().unwrap_or_default());
            // A request with many partitions must not keep other connections off this thread.
            tokio::task::consume_budget().await;
        }
    }
    let outcomes = request.propose().await;
    let parts =
        topics.iter().flat_map(|(_, data)| data.partition_data.iter().map(move |it| (data, it)));
    for ((data, part), outcome) in parts.zip(&outcomes) {
        if let Err(rejection) = outcome {
            context.rejected(Target::new(&data.name, data.topic_id, part.index), rejection);
        }
    }
    Begun { topics, outcomes }
}

/// The partitions that have more than one of the `count` batches, sorted. They are refused, because a batch could overtake one that
/// waits. Kafka stores only the last batch, and acknowledges the partition.
fn repeated_targets(data: &[TopicProduceData], count: usize) -> Vec<Target> {
    if count < 2 {
        return Vec::new();
    }
    let mut targets = Vec::with_capacity(count);
    for TopicProduceData { name, topic_id, partition_data, .. } in data {
        targets.extend(partition_data.iter().map(|it| Target::new(name, *topic_id, it.index)));
    }
    targets.sort_unstable();
    targets.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect()
}

fn destination<'a>(
    broker: &Broker,
    topic: &'a Result<Arc<Topic>, ResponseError>,
    (index, target): (i32, Target),
    verdicts: Result<&Verdicts, &Refusal>,
) -> Result<Destination<'a>, Rejection> {
    let verdicts = verdicts.map_err(Refusal::clone)?;
    let topic = topic.as_ref().map_err(|missing| Rejection::new(*missing, ""))?;
    jangbu_produce::check_topic(topic)?;
    let partition = jangbu_produce::find_partition(broker, topic, index)?;
    let guard = verdicts.of(&partition)?;
    Ok(Destination { topic, index, partition, target, guard })
}

async fn finish(context: Context<'_>, call: &Call, begun: Begun) -> ProduceResponse {
    let (broker, mut outcomes) = (context.broker, begun.outcomes.into_iter());
    let mut responses = Vec::with_capacity(begun.topics.len());
    let mut leaders = Leaders::default();
    let tap = broker.load.tap().map(|tap| (tap, Writer::Client(call.caller(), call.client())));
    for (topic, data) in begun.topics {
        let topic = topic.as_deref().ok();
        let mut partitions = Vec::with_capacity(data.partition_data.len());
        for (part, outcome) in data.partition_data.iter().zip(&mut outcomes) {
            let result = finish_partition(context, topic, outcome, tap).await;
            let mut response = partition_response(part.index, result);
            if let Some(leader) = leaders.find(broker, topic, part.index, response.error_code) {
                response.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(leader.broker.into())
                    .with_leader_epoch(leader.epoch);
            }
            partitions.push(response);
        }
        let response = TopicProduceResponse::default().with_name(data.name);
        responses.push(response.with_topic_id(data.topic_id).with_partition_responses(partitions));
    }
    let endpoint = |broker: jangbu_controller::Broker| {
        NodeEndpoint::default()
            .with_node_id(broker.id.into())
            .with_rack(rack(&broker))
            .with_port(i32::from(broker.port))
            .with_host(StrBytes::from_string(broker.host))
    };
    let endpoints =
        leaders.brokers(broker, &call.origin.listener).into_iter().map(endpoint).collect();
    ProduceResponse::default().with_responses(responses).with_node_endpoints(endpoints)
}

async fn finish_partition(
    context: Context<'_>,
    topic: Option<&Topic>,
    outcome: Result<Proposed, Rejection>,
    tap: Option<(&Tap, Writer<'_>)>,
) -> Result<Stored, Rejection> {
    let proposed = outcome?;
    let appended = context.commit(&proposed.batch, proposed.proposal).await?;
    context.broker.metrics.produced(&proposed.batch.header, topic.map(|topic| &*topic.traffic));
    if let Some((tap, writer)) = tap {
        tap.produced(proposed.batch.partition.id(), &proposed.batch.header, writer);
    }
    Ok(Stored {
        offset: appended.offset.0,
        // A batch sent again has the time it was first stamped with.
        append_time: proposed.append_time.map_or(-1, |now| appended.known_timestamp.unwrap_or(now)),
        log_start: proposed.batch.partition.bounds().log_start.0,
    })
}

fn partition_response(index: i32, result: Result<Stored, Rejection>) -> PartitionProduceResponse {
    let stored = result.as_ref().unwrap_or(&Stored { offset: -1, append_time: -1, log_start: -1 });
    let mut response = PartitionProduceResponse::default();
    (response.index, response.base_offset) = (index, stored.offset);
    (response.log_append_time_ms, response.log_start_offset) =
        (stored.append_time, stored.log_start);
    match result {
        Ok(_) => response,
        Err(rejection) => refuse(response, rejection),
    }
}

fn refuse(response: PartitionProduceResponse, rejection: Rejection) -> PartitionProduceResponse {
    let Rejection { refusal, records, .. } = rejection;
    let message = (!refusal.message.is_empty()).then(|| StrBytes::from_string(refusal.message));
    let record = |(index, text): (i32, String)| {
        BatchIndexAndErrorMessage::default()
            .with_batch_index(index)
            .with_batch_index_error_message(Some(StrBytes::from_string(text)))
    };
    response
        .with_error_code(refusal.code.code())
        .with_error_message(message)
        .with_record_errors(records.into_iter().map(record).collect())
}
