//! FindCoordinator (10), versions 0 to 6: which node coordinates a group or a transactional id, several at a time from
//! version 4 on.
//!
//! The first request creates the coordinator's topic. Share groups use the group key type; the share key type, which
//! only Kafka's brokers send, is refused.
//! Needs Describe on the group or the transactional id.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use super::groups::text;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::error_codes::denial_message;
use jangbu_coordinator::runtime::partition_of;
use jangbu_coordinator::{groups, transactions};
use jangbu_engine::PartitionId;

/// Several keys at a time.
const VERSION_KEYS: i16 = 4;
/// The type of key that names a group.
const GROUP: i8 = 0;
/// The type of key that is a transactional id.
const TRANSACTION: i8 = 1;
/// The type of key that names a share partition, and the first version that has it.
const SHARE: i8 = 2;
const VERSION_SHARE: i16 = 6;
/// How long a request waits for the first leaders of a topic that another request is creating. librdkafka sends two at
/// once, and pauses for a second after an error.
const FIRST_LEADER_TIMEOUT: Duration = Duration::from_secs(1);
const FIRST_LEADER_POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let deadline = Instant::now() + FIRST_LEADER_TIMEOUT;
    if call.version < VERSION_KEYS {
        return match find(broker, call, request.key_type, &request.key, deadline).await {
            Ok(found) => FindCoordinatorResponse::default()
                .with_error_message(Some(StrBytes::from_static_str("NONE")))
                .with_node_id(found.id.into())
                .with_host(text(found.host))
                .with_port(i32::from(found.port)),
            Err((code, why)) => FindCoordinatorResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(StrBytes::from_static_str(why)))
                .with_node_id((-1).into())
                .with_port(-1),
        };
    }
    let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
    for key in request.coordinator_keys {
        let coordinator = match find(broker, call, request.key_type, &key, deadline).await {
            Ok(found) => Coordinator::default()
                .with_node_id(found.id.into())
                .with_host(text(found.host))
                .with_port(i32::from(found.port)),
            Err((code, why)) => Coordinator::default()
                .with_error_code(code.code())
                .with_error_message(Some(StrBytes::from_static_str(why)))
                .with_node_id((-1).into())
                .with_port(-1),
        };
        coordinators.push(coordinator.with_key(key));
    }
    FindCoordinatorResponse::default().with_coordinators(coordinators)
}

fn authorize(call: &Call, key_type: i8, key: &str) -> Result<(), (ResponseError, &'static str)> {
    let (operation, resource) = match key_type {
        GROUP => (Operation::Describe, Resource::Group(key)),
        TRANSACTION => (Operation::Describe, Resource::TransactionalId(key)),
        SHARE if call.version >= VERSION_SHARE => (Operation::ClusterAction, Resource::Cluster),
        _ => return Ok(()),
    };
    call.access().check(operation, resource).map_err(|code| (code, denial_message(code)))
}

async fn find(
    broker: &Broker,
    call: &Call,
    key_type: i8,
    key: &str,
    deadline: Instant,
) -> Result<jangbu_controller::Broker, (ResponseError, &'static str)> {
    authorize(call, key_type, key)?;
    let not_available = ResponseError::CoordinatorNotAvailable;
    let topic = match key_type {
        GROUP => {
            let why = "the offsets topic cannot be created yet; retry";
            groups::find_or_create(broker).await.map_err(|code| (code, why))?
        }
        TRANSACTION => {
            let why = "the transaction state topic cannot be created yet; retry";
            transactions::find_or_create(broker).await.map_err(|code| (code, why))?
        }
        _ => {
            return Err((
                ResponseError::InvalidRequest,
                "the key type must be 0 (group) or 1 (transaction)",
            ));
        }
    };
    let group = topic.partitions.get(partition_of(key, topic.partitions.len())).map(|it| it.group);
    while group.is_some_and(|group| awaits_first_leader(broker, group)) && Instant::now() < deadline
    {
        tokio::time::sleep(FIRST_LEADER_POLL_INTERVAL).await;
    }
    let leader = group.and_then(|group| broker.leader_of(group));
    let found =
        leader.and_then(|leader| broker.controller.image().brokers.get(&leader.broker).cloned());
    let found = found.ok_or((not_available, "the coordinator's partition has no leader; retry"))?;
    let addressed = broker.on_listener(&call.origin.listener, [found]).pop();
    addressed.ok_or((not_available, "the coordinator's broker does not have this listener"))
}

/// A partition that has lost its leader is not waited for, since the connection's later responses would wait too.
fn awaits_first_leader(broker: &Broker, group: PartitionId) -> bool {
    broker.leader_of(group).is_none() && broker.controller.image().leader(group).is_none()
}
