//! Describes a streams group (KIP-1071) like a consumer group: a member has the input partitions of its active tasks.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use jangbu_wire::messages::{
    DescribedSubtopology, Field, Member, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};

use super::groups::{GroupDescription, GroupMember, about_group, by_name, is_absent};
use crate::cluster::BrokerId;
use crate::connection::Connection;
use crate::{Client, Error, Result, TopicPartition};

const KEY: i16 = 89;
const NAME: &str = "StreamsGroupDescribe";
/// Version 0 does not name the assignor, and Kafka has no other.
const ASSIGNOR: &str = "sticky";

impl Client {
    /// The group if the coordinator knows it as a streams group.
    pub(super) fn describe_streams<'a>(
        &'a self,
        connection: &'a Connection,
        broker: BrokerId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<Option<GroupDescription>>> {
        Box::pin(async move {
            let request = StreamsGroupDescribeRequest {
                group_ids: vec![group.to_owned()],
                ..Default::default()
            };
            let body = match connection.call_own(KEY, NAME, &request.encode(0)).await {
                Err(Error::Unsupported { .. }) => return Ok(None),
                other => other?,
            };
            let response = StreamsGroupDescribeResponse::take(&mut &body[..], 0)
                .ok_or_else(|| Error::malformed("a response", NAME))?;
            let found = response.groups.into_iter().find(|found| !is_absent(found.error_code));
            let Some(found) = found else { return Ok(None) };
            Error::check(found.error_code, found.error_message.as_deref(), || about_group(group))?;
            let all = found.topology.and_then(|it| it.subtopologies).unwrap_or_default();
            let mut counts = BTreeMap::new();
            // Only beside other inputs can a topic have fewer partitions than there are tasks.
            let shared =
                all.iter().filter(|it| inputs(it).count() > 1 && !found.members.is_empty());
            for name in Vec::from_iter(shared.flat_map(inputs)) {
                let count = match self.topic(name).await {
                    Err(Error::UnknownTopic { .. }) => 0,
                    other => other?.partitions.len(),
                };
                counts.insert(name, i32::try_from(count).unwrap_or(i32::MAX));
            }
            Ok(Some(GroupDescription {
                id: group.to_owned(),
                kind: "streams",
                state: found.group_state,
                assignor: ASSIGNOR.to_owned(),
                epoch: Some(found.group_epoch),
                coordinator: broker,
                members: by_name(found.members.into_iter().map(|it| member(it, &all, &counts))),
            }))
        })
    }
}

fn inputs(subtopology: &DescribedSubtopology) -> impl Iterator<Item = &str> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartition).map(String::as_str)
}

fn member(
    member: Member,
    all: &[DescribedSubtopology],
    counts: &BTreeMap<&str, i32>,
) -> GroupMember {
    let mut assigned = Vec::new();
    for tasks in &member.assignment.active_tasks {
        let subtopology = all.iter().find(|it| it.subtopology_id == tasks.subtopology_id);
        for name in subtopology.into_iter().flat_map(inputs) {
            let exists = |number: &&i32| counts.get(name).is_none_or(|count| *number < count);
            let existing = tasks.partitions.iter().filter(exists);
            assigned.extend(existing.map(|number| TopicPartition::new(name, *number)));
        }
    }
    assigned.sort_unstable();
    GroupMember {
        id: member.member_id,
        instance: member.instance_id,
        client_id: member.client_id,
        host: member.client_host.trim_start_matches('/').to_owned(),
        assigned,
    }
}
