//! Share group membership over the wire, and how share groups appear in the other group APIs.

use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
    ShareGroupDescribeRequest, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use tempfile::tempdir;

use super::authorization_admin::text;
use super::consumer_groups::group;
use super::groups::{commit, committed, coordinator};
use super::harness::{Client, start, topic_name};
use super::replication::until;
use super::share_sessions::Queue;

const INVALID_REQUEST: i16 = 42;
const NON_EMPTY_GROUP: i16 = 68;
const NOT_FOUND: i16 = 69;

/// A heartbeat to the group `g`. With epoch 0 it subscribes to `t`.
pub(crate) fn heartbeat(member: &str, epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(group("g"))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names((epoch == 0).then(|| vec![topic_name("t")]))
}

/// Retries until the coordinator is ready.
pub(crate) async fn send(
    client: &mut Client,
    request: &ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    until("a heartbeat", async || {
        Some(client.ask(request, 1).await).filter(|it| !matches!(it.error_code, 14..=16))
    })
    .await
}

#[tokio::test]
async fn a_member_is_assigned_at_once_and_continues_after_a_restart() {
    let data = tempdir().unwrap();
    let node = start(data.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 2).await;
    coordinator(&node, "g").await;
    let joined = send(&mut client, &heartbeat("a", 0).with_rack_id(Some(text("r")))).await;
    assert_eq!(joined.assignment.unwrap().topic_partitions[0].partitions, [0, 1]);
    let describe = ShareGroupDescribeRequest::default().with_group_ids(vec![group("g")]);
    let before = client.ask(&describe, 1).await.groups;
    assert_eq!(before[0].members[0].rack_id, Some(text("r")));
    assert_eq!(before[0].members[0].assignment.topic_partitions[0].topic_name, topic_name("t"));
    node.shutdown().await;

    let node = start(data.path()).await;
    let mut client = Client::connect(&node).await;
    let next = send(&mut client, &heartbeat("a", joined.member_epoch)).await;
    assert_eq!(
        (next.error_code, next.member_epoch, next.assignment),
        (0, joined.member_epoch, None)
    );
    assert_eq!(client.ask(&describe, 1).await.groups, before);
    node.shutdown().await;
}

#[tokio::test]
async fn an_invalid_heartbeat_creates_no_group() {
    let mut queue = Queue::start(1).await;
    coordinator(&queue.node, "g").await;
    let names = |count, bytes| Some(vec![topic_name(&"t".repeat(bytes)); count]);
    for request in [
        heartbeat("", 0),
        heartbeat(&"m".repeat(37), 0),
        heartbeat("a", -2),
        heartbeat("a", 0).with_group_id(group(" ")),
        heartbeat("a", 0).with_rack_id(Some(text(""))),
        heartbeat("a", 0).with_subscribed_topic_names(names(0, 1)),
        heartbeat("a", 0).with_subscribed_topic_names(names(1, 2_000)),
        heartbeat("a", 0).with_subscribed_topic_names(names(2_000, 200)),
    ] {
        assert_eq!(send(&mut queue.admin, &request).await.error_code, INVALID_REQUEST);
    }
    for epoch in [-1, 1] {
        assert_eq!(send(&mut queue.admin, &heartbeat("a", epoch)).await.error_code, NOT_FOUND);
    }
    queue.node.shutdown().await;
}

#[tokio::test]
async fn the_other_group_apis_only_list_and_delete_a_share_group() {
    let queue = Queue::start(1).await;
    let mut client = queue.worker("a").await.client;
    for (kind, state, count) in
        [("Share", "stable", 1), ("share", "Empty", 0), ("consumer", "Stable", 0)]
    {
        let request = ListGroupsRequest::default()
            .with_types_filter(vec![text(kind)])
            .with_states_filter(vec![text(state)]);
        let listed = until("a list", async || {
            Some(client.ask(&request, 5).await).filter(|it| it.error_code == 0)
        })
        .await;
        assert_eq!(listed.groups.len(), count, "{kind} {state}");
    }
    let classic = DescribeGroupsRequest::default().with_groups(vec![group("g")]);
    assert_eq!(client.ask(&classic, 6).await.groups[0].error_code, NOT_FOUND);
    let consumer = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group("g")]);
    assert_eq!(client.ask(&consumer, 1).await.groups[0].error_code, NOT_FOUND);
    assert_eq!(commit(&queue.node, "g", "", -1, 1).await, NOT_FOUND);
    assert_eq!(committed(&queue.node, "g").await.0, -1);

    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group("g")]);
    assert_eq!(client.ask(&delete, 2).await.results[0].error_code, NON_EMPTY_GROUP);
    assert_eq!(send(&mut client, &heartbeat("a", -1)).await.member_epoch, -1);
    assert_eq!(client.ask(&delete, 2).await.results[0].error_code, 0);
    assert_eq!(commit(&queue.node, "g", "", -1, 1).await, 0);
    assert_eq!(send(&mut client, &heartbeat("a", 0)).await.error_code, NOT_FOUND);
    queue.node.shutdown().await;
}
