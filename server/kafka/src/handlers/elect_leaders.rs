//! ElectLeaders (43), versions 0 to 2: lets preferred replicas lead (KIP-183, KIP-460).
//!
//! An election that may lose records (type 1) never happens: a Raft group without a leader has no majority, and
//! elects one by itself as soon as it has.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use crate::call::Call;
use jangbu_base::protocol::proto::peer::Prefer;
use jangbu_broker::Broker;
use jangbu_broker::leadership::{self, Preference};
use jangbu_broker::topics::Refusal;
use jangbu_controller::{Topic, TopicPartition};
use jangbu_replication::peer::{Request, Response};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// The first version that tells which kind of election.
const VERSION_TYPES: i16 = 1;
/// Partitions worked on at the same time.
const PARALLEL_MAX: usize = 64;
/// How long all elections of a request may take together at most; one that a leader is asked for last may take as long again.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Between two tries to let a preferred replica lead that is alive.
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let kind = if call.version >= VERSION_TYPES { request.election_type } else { PREFERRED };
    if !matches!(kind, PREFERRED | UNCLEAN) {
        return unknown_type(request);
    }
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = Instant::now() + timeout.min(TIMEOUT);
    // Of all partitions, only those with something to tell are told.
    let all = request.topic_partitions.is_none();
    let asked: Vec<(String, Vec<i32>)> = match request.topic_partitions {
        Some(topics) => topics.into_iter().map(|t| (t.topic.to_string(), t.partitions)).collect(),
        None => broker.controller.image().topics().map(|t| (t.name.clone(), indexes(t))).collect(),
    };
    let mut results = Vec::with_capacity(asked.len());
    for (name, partitions) in asked {
        let topic = broker.topic(&name);
        let electing = partitions.into_iter().map(|index| {
            let topic = topic.clone();
            let name = &name;
            async move {
                let elected = elect(broker, name, topic, index, kind, deadline).await;
                if elected.is_ok() {
                    call.access().changed("elect_leader", name, &format!("partition={index}"));
                }
                (index, elected)
            }
        });
        let elected: Vec<_> = stream::iter(electing).buffered(PARALLEL_MAX).collect().await;
        let needed = |result: &Result<(), Refusal>| {
            !all || !matches!(result, Err(refusal) if refusal.code == ResponseError::ElectionNotNeeded)
        };
        let told = elected.into_iter().filter(|(_, result)| needed(result)).map(result);
        let name = TopicName(StrBytes::from_string(name));
        let entry = ReplicaElectionResult::default().with_topic(name);
        results.push(entry.with_partition_result(told.collect()));
    }
    ElectLeadersResponse::default().with_replica_election_results(results)
}

fn unknown_type(request: ElectLeadersRequest) -> ElectLeadersResponse {
    let message = format!("Unknown election type {}", request.election_type);
    let refusal = Refusal::new(ResponseError::InvalidRequest, message);
    let topics = request.topic_partitions.into_iter().flatten().map(|asked| {
        let refused = asked.partitions.iter().map(|index| result((*index, Err(refusal.clone()))));
        let entry = ReplicaElectionResult::default().with_partition_result(refused.collect());
        entry.with_topic(asked.topic)
    });
    ElectLeadersResponse::default()
        .with_error_code(refusal.code.code())
        .with_replica_election_results(topics.collect())
}

fn indexes(topic: &Arc<Topic>) -> Vec<i32> {
    (0..topic.partitions.len()).filter_map(|index| i32::try_from(index).ok()).collect()
}

fn result((index, elected): (i32, Result<(), Refusal>)) -> PartitionResult {
    let entry = PartitionResult::default().with_partition_id(index);
    match elected {
        Ok(()) => entry.with_error_message(None),
        Err(refusal) => entry
            .with_error_code(refusal.code.code())
            .with_error_message(Some(StrBytes::from_string(refusal.message))),
    }
}

async fn elect(
    broker: &Broker,
    name: &str,
    topic: Option<Arc<Topic>>,
    index: i32,
    kind: i8,
    deadline: Instant,
) -> Result<(), Refusal> {
    let missing = |what: String| Refusal::new(ResponseError::UnknownTopicOrPartition, what);
    let topic = topic.ok_or_else(|| missing(format!("No such topic as {name}")))?;
    let placed = topic.partition(index);
    let placed = placed.ok_or_else(|| missing(format!("No such partition as {name}-{index}")))?;
    if kind == PREFERRED {
        return elect_preferred(broker, placed, deadline).await;
    }
    if broker.leader_of(placed.group).is_some() {
        return Err(not_needed());
    }
    let text = "a majority of the replicas must be alive; the partition then elects a leader automatically";
    Err(Refusal::new(ResponseError::EligibleLeadersNotAvailable, text))
}

fn not_needed() -> Refusal {
    let text = "Leader election not needed for topic partition.";
    Refusal::new(ResponseError::ElectionNotNeeded, text)
}

/// Lets the preferred replica lead. While its broker is alive, a refusal is not the last word: leadership may be on its way
/// already, the leader may not have heard of the placement yet, or the replica may be a few entries behind.
async fn elect_preferred(
    broker: &Broker,
    placed: &TopicPartition,
    deadline: Instant,
) -> Result<(), Refusal> {
    let Some(&preferred) = placed.brokers.first() else { return Err(not_needed()) };
    let leader = || broker.leader_of(placed.group).map(|leader| leader.broker);
    if leader() == Some(preferred) {
        return Err(not_needed());
    }
    loop {
        let preference = prefer(broker, placed, leader()).await;
        if preference == Preference::Given || leader() == Some(preferred) {
            return Ok(());
        }
        if Instant::now() + PAUSE >= deadline || !broker.controller.image().lives(preferred) {
            let text = "The preferred leader was not available.";
            return Err(Refusal::new(ResponseError::PreferredLeaderNotAvailable, text));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Asks whoever leads a partition to let the preferred replica lead.
async fn prefer(broker: &Broker, placed: &TopicPartition, leader: Option<i32>) -> Preference {
    let Some(leader) = leader else { return Preference::NotLeader };
    if leader == broker.id() {
        return leadership::prefer(broker, placed.group).await;
    }
    let request = Request::Prefer(Prefer { group: placed.group.0 });
    let response = broker.peers.forward(leader, request, TIMEOUT).await;
    match response {
        Ok(Response::Preferred(preferred)) => preferred.result(),
        Ok(_) => Preference::NotLeader,
        Err(error) => {
            jangbu_log::debug!(%error, partition = %placed.group, "failed to request a leadership transfer");
            Preference::NotLeader
        }
    }
}
