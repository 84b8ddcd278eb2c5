//! Membership in a share group: ShareGroupHeartbeat joins, receives assignments and leaves.
//!
//! Assignments are not exclusive, so fetching continues while the coordinator is unavailable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use tokio::time::sleep;
use uuid::Uuid;

use super::Shared;
use crate::client::topic_name;
use crate::metrics::Subject;
use crate::{Count, ErrorCode, Result, logging};

/// The epochs with which a member joins and leaves.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// The shortest time between heartbeats, whatever the broker says.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The most attempts to leave while the coordinator moves or loads.
const LEAVE_ATTEMPTS_MAX: u32 = 4;

/// Stays a member, and rejoins when necessary, until the task is aborted.
pub(super) async fn run(shared: Arc<Shared>, topics: BTreeSet<String>) {
    let config = &shared.cluster.config;
    let (mut epoch, mut failures, mut unassigned_pause) = (JOIN, 0_u32, INTERVAL_MIN);
    loop {
        // The subscription makes it a full heartbeat, whose response repeats an assignment that may have been lost.
        let subscription = (epoch == JOIN || failures > 0).then_some(&topics);
        let pause = match heartbeat(&shared, epoch, subscription).await {
            Ok(response) => {
                (epoch, failures) = (response.member_epoch, 0);
                if let Some(assignment) = response.assignment {
                    let all = assignment
                        .topic_partitions
                        .into_iter()
                        .filter(|it| !it.partitions.is_empty());
                    assign(&shared, all.map(|it| (it.topic_id, it.partitions)).collect());
                }
                let ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
                let interval = Duration::from_millis(ms).max(INTERVAL_MIN);
                // Kafka's first assignment for a new group is empty.
                unassigned_pause = (unassigned_pause * 3 / 2).min(interval);
                if shared.state().assignment.is_empty() { unassigned_pause } else { interval }
            }
            Err(error) => {
                logging::debug!(group = shared.config.group, %error, "share heartbeat failed");
                if !error.is_retriable() {
                    let is_lost = matches!(
                        error.code(),
                        Some(
                            ErrorCode::FencedMemberEpoch
                                | ErrorCode::UnknownMemberId
                                | ErrorCode::GroupIdNotFound
                        )
                    );
                    if is_lost && epoch != JOIN {
                        config.metrics.add(
                            Subject::Group(&shared.config.group),
                            Count::MembershipsLost,
                            1,
                        );
                    } else {
                        shared.update(|state| state.error = Some(error));
                    }
                    (epoch, unassigned_pause) = (JOIN, INTERVAL_MIN);
                    assign(&shared, BTreeMap::new());
                }
                failures = failures.saturating_add(1);
                config.backoff(failures)
            }
        };
        sleep(pause).await;
    }
}

/// Leaves the group. If that fails, the membership expires.
pub(super) fn leave(shared: &Shared) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        for attempt in 1..=LEAVE_ATTEMPTS_MAX {
            if !heartbeat(shared, LEAVE, None).await.is_err_and(|error| error.is_retriable()) {
                return;
            }
            sleep(shared.cluster.config.backoff(attempt)).await;
        }
    })
}

fn assign(shared: &Shared, assignment: BTreeMap<Uuid, Vec<i32>>) {
    if shared.state().assignment != assignment {
        shared.state().assignment = assignment;
        shared.cluster.config.metrics.add(
            Subject::Group(&shared.config.group),
            Count::Rebalances,
            1,
        );
        shared.reroute.notify_one();
    }
}

async fn heartbeat(
    shared: &Shared,
    epoch: i32,
    topics: Option<&BTreeSet<String>>,
) -> Result<ShareGroupHeartbeatResponse> {
    let coordinator = &shared.coordinator;
    let names = topics.map(|all| all.iter().map(|name| topic_name(name)).collect());
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(coordinator.group_id())
        .with_member_id(shared.member_id.clone())
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(names);
    let response = coordinator.call(&request, Duration::ZERO).await.and_then(|response| {
        let message = response.error_message.as_deref();
        coordinator.check_told(response.error_code, message, "share heartbeat")?;
        Ok(response)
    });
    response.inspect_err(|error| coordinator.doubt(error))
}
