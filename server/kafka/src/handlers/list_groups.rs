//! ListGroups (16), versions 0 to 5: the groups that this node coordinates, by state (KIP-518) and type (KIP-848) if asked.
//!
//! Without Describe on the cluster, only the groups that the caller may describe are listed.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;

use super::groups::text;
use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_coordinator::groups::group::CONSUMER;
use jangbu_coordinator::groups::listable;

/// The types of groups.
const CLASSIC_TYPE: &str = "classic";
const CONSUMER_TYPE: &str = "consumer";
const SHARE_TYPE: &str = "share";
const STREAMS_TYPE: &str = "streams";

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    let (types, states) =
        (in_lower_case(&request.types_filter), in_lower_case(&request.states_filter));
    let is_asked = |filter: &BTreeSet<String>, value: &str| {
        filter.is_empty() || filter.contains(&value.to_ascii_lowercase())
    };
    let mut groups = Vec::new();
    for shard in call.groups().shards() {
        let listed = shard.act(|ask| {
            let classic = ask.machine.iter().map(|group| Entry {
                id: &group.id,
                protocol_type: group.protocol_type.as_deref().unwrap_or_default(),
                state: group.state.name(),
                kind: CLASSIC_TYPE,
            });
            let consumer = ask.machine.consumers().map(|group| Entry {
                id: &group.id,
                protocol_type: CONSUMER,
                state: group.state().name(),
                kind: CONSUMER_TYPE,
            });
            let share = ask.machine.shares().map(|group| Entry {
                id: &group.id,
                protocol_type: SHARE_TYPE,
                state: group.state(),
                kind: SHARE_TYPE,
            });
            let streams = ask.machine.streams().map(|group| Entry {
                id: &group.id,
                protocol_type: STREAMS_TYPE,
                state: group.state_name(),
                kind: STREAMS_TYPE,
            });
            let chosen =
                |entry: &Entry<'_>| is_asked(&types, entry.kind) && is_asked(&states, entry.state);
            let groups = classic.chain(consumer).chain(share).chain(streams).filter(chosen);
            groups.map(|entry| entry.told(call.version)).collect::<Vec<_>>()
        });
        match listed {
            Ok(listed) => groups.extend(listed),
            // Another node tells them.
            Err(ResponseError::NotCoordinator) => {}
            Err(refused) => return ListGroupsResponse::default().with_error_code(refused.code()),
        }
    }
    let is_listable = listable(call.access());
    groups.retain(|group| is_listable(group.group_id.as_str()));
    ListGroupsResponse::default().with_groups(groups)
}

/// What is asked for, each once.
fn in_lower_case(filter: &[StrBytes]) -> BTreeSet<String> {
    filter.iter().map(|asked| asked.to_ascii_lowercase()).collect()
}

/// A group as it is listed.
struct Entry<'a> {
    id: &'a str,
    protocol_type: &'a str,
    state: &'static str,
    kind: &'static str,
}

impl Entry<'_> {
    fn told(&self, version: i16) -> ListedGroup {
        let entry = ListedGroup::default()
            .with_group_id(GroupId(text(self.id)))
            .with_protocol_type(text(self.protocol_type));
        let entry = if version >= 4 { entry.with_group_state(text(self.state)) } else { entry };
        if version >= 5 { entry.with_group_type(text(self.kind)) } else { entry }
    }
}
