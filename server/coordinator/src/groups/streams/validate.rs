//! Checks what a heartbeat says by itself, in Kafka's order and with its error codes.

use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::access::Access;
use jangbu_broker::error_codes::denial_message;
use jangbu_wire::messages::{Field, StreamsGroupHeartbeatRequest as Request, Topology};
use kafka_protocol::ResponseError;

use super::topology;
use crate::groups::consumer::Refusal;

const ID_BYTES_MAX: usize = 1 << 10;
/// A member's endpoint and client tags.
const DETAILS_BYTES_MAX: usize = 8 << 10;
/// Reserved beside a topology in its write, for keys and the tombstones of a classic group.
const KEYS_BYTES: usize = 8 << 10;

fn invalid(text: &str) -> Result<(), Refusal> {
    Err(Refusal::new(ResponseError::InvalidRequest, text))
}

fn invalid_topology(text: String) -> Refusal {
    Refusal::new(ResponseError::StreamsInvalidTopology, text)
}

/// Also normalizes the topology. `record_bytes_max` is the write limit of the group's partition.
pub(super) fn check(
    request: &mut Request,
    access: &Access,
    record_bytes_max: impl FnOnce() -> usize,
) -> Result<(), Refusal> {
    if let Some(topology) = &request.topology {
        check_topics(topology, access)?;
    }
    check_ids(request)?;
    check_epoch(request)?;
    let Some(topology) = &mut request.topology else { return Ok(()) };
    let (bytes, bytes_max) = (topology.encode(0).len(), record_bytes_max() - KEYS_BYTES);
    if bytes > bytes_max {
        let text = format!(
            "the topology has {bytes} bytes, and the limit is {bytes_max}; raise max.message.bytes of __consumer_offsets"
        );
        return Err(Refusal::new(ResponseError::UnknownServerError, text));
    }
    topology::normalize(topology);
    topology::check(topology).map_err(invalid_topology)
}

fn check_topics(topology: &Topology, access: &Access) -> Result<(), Refusal> {
    let names = topology::topics(topology);
    topology::check_names(&names).map_err(invalid_topology)?;
    for name in names {
        let allowed = access.check(Operation::Describe, Resource::Topic(name));
        allowed.map_err(|code| Refusal::new(code, denial_message(code)))?;
    }
    if topology.subtopologies.iter().any(|it| !it.source_topic_regex.is_empty()) {
        return invalid("streams groups do not support regular expressions as sources");
    }
    Ok(())
}

fn check_ids(request: &Request) -> Result<(), Refusal> {
    let ids = [
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ];
    if let Some((name, _)) = ids.iter().find(|(_, id)| id.is_some_and(|id| id.trim().is_empty())) {
        return invalid(&format!("{name} must not be empty"));
    }
    let mut all = ids.iter().filter_map(|(_, id)| *id).chain(&request.process_id);
    if all.any(|id| id.len() > ID_BYTES_MAX) {
        return invalid(&format!("ids must have at most {ID_BYTES_MAX} bytes"));
    }
    let tags = request.client_tags.iter().flatten().map(|tag| tag.key.len() + tag.value.len() + 8);
    let host = request.user_endpoint.iter().map(|endpoint| endpoint.host.len());
    if tags.chain(host).sum::<usize>() > DETAILS_BYTES_MAX {
        return invalid(&format!(
            "the endpoint and tags must total at most {DETAILS_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

fn check_epoch(request: &Request) -> Result<(), Refusal> {
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    match request.member_epoch {
        0 if request.rebalance_timeout_ms == -1 => invalid("a join needs RebalanceTimeoutMs"),
        0 if !lists.iter().all(|list| list.as_ref().is_some_and(Vec::is_empty)) => {
            invalid("a join needs empty task lists")
        }
        0 if request.topology.is_none() => invalid("a join needs a topology"),
        0 => Ok(()),
        -2 if request.instance_id.is_none() => invalid("member epoch -2 needs an InstanceId"),
        ..-2 => invalid("MemberEpoch must be at least -2"),
        _ if lists.iter().any(|list| list.is_some() != lists[0].is_some()) => {
            invalid("the task lists must all be null or all be present")
        }
        _ if request.topology.is_some() => invalid("only a join can have a topology"),
        _ => Ok(()),
    }
}
