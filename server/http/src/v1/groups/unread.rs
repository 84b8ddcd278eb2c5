//! Finds the groups that have yet to read some records of a topic, before those are deleted.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{may_describe, share};
use crate::relay::Operation;
use crate::v1::context::Context;
use crate::v1::coordinators::{self, Share};
use crate::v1::error::ApiError;
use jangbu_base::security::acl::{self, Resource};
use jangbu_broker::Broker;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_coordinator::groups::Overview;

/// The JSON of an entry without its group id.
const ENTRY_BYTES: usize = 48;

/// Offsets by partition number.
type Ranges = BTreeMap<i32, Range<i64>>;

/// The records that one group would miss.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct UnreadRecords {
    group: String,
    /// Those from its committed offsets on. A share group may have finished some of them.
    records: i64,
}

/// The groups that have not passed the `ranges` of `topic`, by id, and warnings.
pub(in crate::v1) async fn find(
    context: &Context,
    topic: &str,
    ranges: Ranges,
) -> (Vec<UnreadRecords>, Vec<String>) {
    if ranges.is_empty() {
        return (Vec::new(), Vec::new());
    }
    let operation = FindUnread { topic: topic.to_owned(), ranges };
    coordinators::gather(context, OFFSETS_TOPIC, operation, |it: &UnreadRecords| &it.group).await
}

/// Asks a broker about the groups that it coordinates.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FindUnread {
    topic: String,
    ranges: Ranges,
}

impl FindUnread {
    fn count(&self, broker: &Broker, group: Overview) -> Option<UnreadRecords> {
        let offsets = group.topics.iter().find(|it| it.topic.name == self.topic)?;
        let unread = |(index, range): (&i32, &Range<i64>)| {
            let found = offsets.committed.binary_search_by_key(index, |it| it.index);
            let position = found.ok().map(|at| offsets.committed[at].offset);
            let gaps = broker.gaps(offsets.topic.partition(*index)?);
            Some(jangbu_wire::lag::remaining(position, range, &gaps))
        };
        let records = self.ranges.iter().filter_map(unread).fold(0, i64::saturating_add);
        (records > 0).then_some(UnreadRecords { group: group.id, records })
    }
}

impl Operation for FindUnread {
    const NAME: &'static str = "find_unread";
    type Output = Share<UnreadRecords>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        let Context { broker, access, coordinators: local, .. } = &context;
        if !may_describe(access, &self.topic) {
            return Err(ApiError::forbidden("finding a topic's groups needs Describe on it"));
        }
        let scanned = std::sync::Arc::clone(local);
        let scan =
            move || (scanned.groups.overviews(|_| true), scanned.groups.share_groups(|_| true));
        let ((mut groups, coordinated), shared) = coordinators::scan(scan).await?;
        let ids = shared.iter().map(|group| group.id.clone()).collect();
        let mut backlogs = local.shares.store.backlogs(ids).await;
        for group in shared {
            let backlogs = backlogs.remove(&group.id).unwrap_or_default();
            groups.push(share::overview(broker, &group, &backlogs));
        }
        let behind = groups.into_iter().filter_map(|group| self.count(broker, group));
        let (shown, hidden): (Vec<_>, Vec<_>) = behind
            .partition(|it| access.allows(acl::Operation::Describe, Resource::Group(&it.group)));
        let mut part = Share::new(shown, coordinated, |it| ENTRY_BYTES + it.group.len());
        if !hidden.is_empty() {
            part.warn("groups that you may not describe would miss records");
        }
        Ok((part, Bytes::new()))
    }
}
