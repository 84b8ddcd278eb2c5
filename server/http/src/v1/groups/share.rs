//! Share groups on their coordinator, in the form of other groups: a start offset takes the place of the committed offset.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;

use super::{authorize, failure};
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use jangbu_base::security::acl::Operation;
use jangbu_broker::Broker;
use jangbu_coordinator::groups::{
    DEAD_LETTERS_WAIT, Description, GroupType, Overview, PartitionOffset, SHARE_ASSIGNOR,
    ShareDescription, TopicOffsets,
};
use jangbu_coordinator::share::backlog::{Backlog, by_topic};

/// A share group with the existing topics that it subscribes to or has state for.
pub(super) fn overview(
    broker: &Broker,
    group: &ShareDescription,
    backlogs: &[Backlog],
) -> Overview {
    let mut subscribed: BTreeSet<&String> =
        group.members.iter().flat_map(|it| &it.topics).collect();
    let mut topics = Vec::new();
    for (topic, backlogs) in by_topic(backlogs) {
        subscribed.remove(&topic.name);
        let start = |one: &Backlog| PartitionOffset {
            index: one.index,
            id: one.id,
            offset: one.start,
            committed_ms: None,
        };
        let committed = backlogs.iter().filter(|one| one.start >= 0).map(start).collect();
        topics.push(TopicOffsets { topic: topic.clone(), committed });
    }
    let unstarted = subscribed.into_iter().filter_map(|name| broker.topic(name));
    topics.extend(unstarted.map(|topic| TopicOffsets { topic, committed: Vec::new() }));
    topics.sort_by(|a, b| a.topic.name.cmp(&b.topic.name));
    let (id, members) = (group.id.clone(), group.members.len());
    Overview { id, state: group.state, kind: GroupType::Share, members, topics }
}

pub(super) async fn describe(
    context: &Context,
    id: &str,
) -> Result<(Description, Vec<Backlog>), ResponseError> {
    let group = context.coordinators.groups.describe_share(id)?;
    let backlogs = context.coordinators.shares.store.backlogs_of(id).await?;
    let description = Description {
        overview: overview(&context.broker, &group, &backlogs),
        assignor: Some(SHARE_ASSIGNOR.to_owned()),
        members: group.members.into_iter().map(|it| it.member).collect(),
    };
    Ok((description, backlogs))
}

/// Sets all of the start `offsets` or none.
pub(super) async fn reset(
    context: &Context,
    group: &str,
    offsets: Vec<(String, i32, i64)>,
) -> Result<(), ApiError> {
    authorize(&context.access, Operation::Read, group)?;
    let mut by_id = Vec::with_capacity(offsets.len());
    for (name, index, offset) in offsets {
        let topic = context.broker.authorized_topic(&context.access, Operation::Read, &name)?;
        by_id.push((topic.id, index, offset));
    }
    let detail = format!("{} partitions", by_id.len());
    context.coordinators.groups.clamp_to_logs(&mut by_id).await;
    let reset = context.coordinators.groups.reset_share_offsets(group, by_id).await;
    reset.map_err(|(code, message)| ApiError::kafka(code, message))?;
    context.access.changed("reset_offsets", group, &detail);
    Ok(())
}

/// Why a group of any type is not deleted.
pub(super) fn deletion_failure(context: &Context, code: ResponseError, group: &str) -> ApiError {
    if !context.coordinators.groups.waits_for_dead_letters(group, code) {
        return failure(code, group);
    }
    ApiError::kafka(code, DEAD_LETTERS_WAIT)
}
