//! What ShareFetch and ShareAcknowledge have in common: the checks of a whole request, and the response.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::share_fetch_response::NodeEndpoint;
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, sleep};

use super::leaders::Leaders;
use super::metadata::rack;
use crate::call::{Call, Refused, Responding, Response};
use crate::share_sessions::{Member, SESSION_PARTITIONS_MAX};
use jangbu_base::protocol::extra_versions::share::{self, Failure, Request, Row, TopicPartition};
use jangbu_base::protocol::{Key, STRING_BYTES_MAX};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::error_codes::denial_message;

/// Kafka's limit, the length of a UUID.
pub(super) const MEMBER_ID_CHARS_MAX: usize = 36;
/// How long a response without records waits for an election, so that it can name the new leader.
const ELECTION_WAIT: Duration = Duration::from_millis(100);
const ELECTION_POLL: Duration = Duration::from_millis(5);
const NO_LEADER: (i32, i32) = (-1, -1);

/// The partitions of a response.
pub(super) type Rows = BTreeMap<TopicPartition, Row>;

/// Validates and authorizes a request as a whole, in Kafka's order.
pub(super) fn admit(call: &Call, request: &Request) -> Result<Member, Failure> {
    let group = request.group.as_deref().filter(|group| group.len() <= STRING_BYTES_MAX);
    let group = group.ok_or_else(|| invalid("the group id is null or too long"))?;
    let allowed = call.access().check(Operation::Read, Resource::Group(group));
    allowed.map_err(|code| Failure::new(code, denial_message(code)))?;
    let id = request.member.as_deref().unwrap_or_default();
    if id.is_empty() || id.chars().nth(MEMBER_ID_CHARS_MAX).is_some() {
        return Err(invalid(format!(
            "the member id must have 1 to {MEMBER_ID_CHARS_MAX} characters"
        )));
    }
    if request.partitions.len().max(request.forgotten.len()) > SESSION_PARTITIONS_MAX {
        return Err(invalid(format!(
            "the request has more than {SESSION_PARTITIONS_MAX} partitions"
        )));
    }
    Ok(Member { id: id.into(), group: group.into() })
}

pub(super) fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(ResponseError::InvalidRequest, message)
}

/// Fails a request as a whole.
pub(super) fn refuse(call: &Call, failure: Failure) -> Result<Responding, Refused> {
    let body = share::Response { error: Some(failure), ..share::Response::default() };
    Ok(Responding::Now(Some(encode(call, &body)?)))
}

/// The response with these rows. It names the leaders of partitions that have moved (KIP-951). Does not wait if it has records.
pub(super) async fn respond(
    broker: &Broker,
    call: &Call,
    member: &Member,
    rows: Rows,
) -> Result<Response, Refused> {
    let mut rows: Vec<Row> = rows.into_values().collect();
    let (mut leaders, deadline) = (Leaders::default(), Instant::now() + ELECTION_WAIT);
    while !name_leaders(broker, &mut leaders, &mut rows)
        && rows.iter().all(|row| row.acquired.is_empty())
        && Instant::now() < deadline
    {
        sleep(ELECTION_POLL).await;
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
    let lock_ms = broker.controller.image().share_settings(&member.group).lock_ms;
    let lock_timeout_ms = i32::try_from(lock_ms).unwrap_or(i32::MAX);
    encode(call, &share::Response { error: None, lock_timeout_ms, rows, endpoints })
}

/// Returns whether another broker is known to lead each partition that this one does not.
fn name_leaders(broker: &Broker, leaders: &mut Leaders, rows: &mut [Row]) -> bool {
    let mut are_known = true;
    for row in
        rows.iter_mut().filter(|row| row.fetch_error.is_some() || row.acknowledge_error.is_some())
    {
        let mut codes =
            row.fetch_error.iter().chain(&row.acknowledge_error).map(|error| error.code);
        let (topic, index) = (broker.topic_by_id(row.partition.0), row.partition.1);
        let leader = codes
            .clone()
            .find_map(|code| leaders.find(broker, topic.as_deref(), index, code.code()));
        are_known &= leader.is_some_and(|leader| leader.broker != broker.id())
            || codes.all(|code| code != ResponseError::NotLeaderOrFollower);
        row.leader = leader.map_or(NO_LEADER, |leader| (leader.broker, leader.epoch));
    }
    are_known
}

fn encode(call: &Call, body: &share::Response) -> Result<Response, Refused> {
    let chunks = body.encode(call.key == Key::Kafka(ApiKey::ShareFetch), call.version);
    let chunks = chunks.map_err(|error| call.unencodable(error))?;
    Ok(call.respond_raw(chunks, call.version)?.with_errors_of(body))
}
