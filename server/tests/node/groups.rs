//! Consumer groups: what a coordinator still knows after a restart, and what the next one knows when it stops.

use std::time::Duration;

use bytes::Bytes;
use jangbu_server::Node;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    CreatePartitionsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId,
    HeartbeatRequest, JoinGroupRequest, MetadataRequest, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::RecordBatchDecoder;
use tempfile::tempdir;

use super::configs::{BROKER, TOPIC, described, set};
use super::consumer_groups::{beats, heard, joins};
use super::forming::{Plan, stop_all};
use super::harness::{Client, config, record_bytes, start, start_node, topic_name};
use super::replication::until;

const UNKNOWN: i16 = -1;
const LOADING: i16 = 14;
pub(super) const NOT_AVAILABLE: i16 = 15;
const NOT_COORDINATOR: i16 = 16;
const ILLEGAL_GENERATION: i16 = 22;
const INVALID_GROUP_ID: i16 = 24;
const REBALANCE_IN_PROGRESS: i16 = 27;
const INVALID_PARTITIONS: i16 = 37;
const MEMBER_ID_REQUIRED: i16 = 79;

pub(super) fn group(name: &str) -> GroupId {
    GroupId(StrBytes::from_string(name.to_owned()))
}

/// The broker that coordinates a group.
pub(super) async fn coordinator(node: &Node, name: &str) -> i32 {
    until("a coordinator", async || {
        let mut client = Client::connect(node).await;
        let key = StrBytes::from_string(name.to_owned());
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![key]);
        let found = client.ask(&request, 4).await.coordinators.remove(0);
        (found.error_code == 0).then_some(found.node_id.0)
    })
    .await
}

/// Whether a client would look for the coordinator again, or wait for it.
fn is_passing(code: i16) -> bool {
    matches!(code, LOADING | NOT_AVAILABLE | NOT_COORDINATOR)
}

fn committing(name: &str, member: &str, generation: i32, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(StrBytes::from_static_str("note")));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(group(name))
        .with_member_id(StrBytes::from_string(member.to_owned()))
        .with_generation_id_or_member_epoch(generation)
        .with_topics(vec![topic])
}

pub(super) async fn commit(
    node: &Node,
    name: &str,
    member: &str,
    generation: i32,
    offset: i64,
) -> i16 {
    until("a commit gets a response", async || {
        let mut client = Client::connect(node).await;
        let request = committing(name, member, generation, offset);
        let code = client.ask(&request, 8).await.topics[0].partitions[0].error_code;
        (!is_passing(code)).then_some(code)
    })
    .await
}

fn fetching(name: &str) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0]);
    OffsetFetchRequest::default().with_group_id(group(name)).with_topics(Some(vec![topic]))
}

pub(super) async fn committed(node: &Node, name: &str) -> (i64, String) {
    until("a committed offset", async || {
        let mut client = Client::connect(node).await;
        let response = client.ask(&fetching(name), 7).await;
        assert!(response.error_code == 0 || is_passing(response.error_code));
        let found = response.topics.first()?.partitions[0].clone();
        Some((found.committed_offset, found.metadata.unwrap_or_default().to_string()))
    })
    .await
}

/// A group of one member that has settled; the member's id.
async fn settled(node: &Node, name: &str) -> String {
    let (member, code) = shares_out(node, name, 0, 0).await;
    assert_eq!(code, 0);
    member
}

/// A request to join a group of consumers, with what is said for each protocol.
pub(crate) fn joining(name: &str, protocols: &[(&'static str, Bytes)]) -> JoinGroupRequest {
    let protocol = |(name, said): &(&'static str, Bytes)| {
        JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str(name))
            .with_metadata(said.clone())
    };
    JoinGroupRequest::default()
        .with_group_id(group(name))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(protocols.iter().map(protocol).collect())
}

/// Somebody joins as the only member, says so many bytes for each of two protocols, and gives itself an assignment of so many: its id,
/// and the response to the assignment.
async fn shares_out(node: &Node, name: &str, said: usize, given: usize) -> (String, i16) {
    let mut client = Client::connect(node).await;
    let metadata = Bytes::from(vec![0; said]);
    let mut join = joining(name, &[("range", metadata.clone()), ("sticky", metadata)]);
    let first = until("the coordinator takes members", async || {
        let response = client.ask(&join, 5).await;
        (!is_passing(response.error_code)).then_some(response)
    })
    .await;
    assert_eq!(first.error_code, MEMBER_ID_REQUIRED);
    join.member_id = first.member_id.clone();
    let joined = client.ask(&join, 5).await;
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    assert_eq!(joined.members[0].metadata.len(), said);
    let given = SyncGroupRequestAssignment::default()
        .with_member_id(first.member_id.clone())
        .with_assignment(Bytes::from(vec![0; given]));
    let sync = SyncGroupRequest::default()
        .with_group_id(group(name))
        .with_generation_id(1)
        .with_member_id(first.member_id.clone())
        .with_assignments(vec![given.clone()]);
    let synced = client.ask(&sync, 3).await;
    assert!(synced.error_code != 0 || synced.assignment == given.assignment);
    (first.member_id.to_string(), synced.error_code)
}

pub(super) async fn heartbeat(node: &Node, name: &str, member: &str, generation: i32) -> i16 {
    until("a heartbeat gets a response", async || {
        let mut client = Client::connect(node).await;
        let request = HeartbeatRequest::default()
            .with_group_id(group(name))
            .with_generation_id(generation)
            .with_member_id(StrBytes::from_string(member.to_owned()));
        let code = client.ask(&request, 3).await.error_code;
        (!is_passing(code)).then_some(code)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_and_offsets_survive_a_restart() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    Client::connect(&node).await.create_topic("t", 1).await;
    assert_eq!(coordinator(&node, "g").await, node.id());
    let member = settled(&node, "g").await;
    assert_eq!(commit(&node, "g", &member, 1, 41).await, 0);
    assert_eq!(commit(&node, "g", &member, 1, 42).await, 0);
    assert_eq!(commit(&node, "alone", "", -1, 7).await, 0);
    node.shutdown().await;

    let node = start_node(config(dir.path())).await.unwrap();
    assert_eq!(committed(&node, "g").await, (42, "note".to_owned()));
    assert_eq!(committed(&node, "alone").await, (7, "note".to_owned()));
    assert_eq!(heartbeat(&node, "g", &member, 1).await, 0, "a member goes on");
    assert_eq!(commit(&node, "g", &member, 2, 43).await, ILLEGAL_GENERATION);
    assert_eq!(commit(&node, "g", &member, 1, 43).await, 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_described_with_what_they_have_while_the_group_rebalances() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    coordinator(&node, "g").await;
    assert_eq!(shares_out(&node, "g", 10, 20).await.1, 0);
    let join = joining("g", &[("range", Bytes::new())]);
    // Version 3 needs no id; it waits for the first member.
    let mut second = Client::connect(&node).await;
    second.send(&join, 3).await;
    let request = DescribeGroupsRequest::default().with_groups(vec![group("g")]);
    let described = until("the group rebalances", async || {
        let described = Client::connect(&node).await.ask(&request, 5).await.groups.remove(0);
        (&*described.group_state == "PreparingRebalance").then_some(described)
    })
    .await;
    let mut given: Vec<_> = described.members.iter().map(|m| m.member_assignment.len()).collect();
    given.sort_unstable();
    assert_eq!(given, [0, 20]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_commits_survive_their_coordinator() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    Client::connect(&nodes[0]).await.create_topic("t", 1).await;
    let first = coordinator(&nodes[0], "g").await;
    let at = nodes.iter().position(|node| node.id() == first).unwrap();
    let member = settled(&nodes[at], "g").await;
    assert_eq!(commit(&nodes[at], "g", &member, 1, 42).await, 0);
    nodes.remove(at).shutdown().await;

    let next = until("another coordinator", async || {
        Some(coordinator(&nodes[0], "g").await).filter(|next| *next != first)
    })
    .await;
    let node = nodes.iter().find(|node| node.id() == next).unwrap();
    assert_eq!(committed(node, "g").await, (42, "note".to_owned()));
    assert_eq!(heartbeat(node, "g", &member, 1).await, 0, "the member goes on");
    assert_eq!(commit(node, "g", &member, 1, 43).await, 0);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_created_again_has_no_offsets_of_the_one_before() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    coordinator(&node, "g").await;
    // Sooner or later the clean-up is slower than whoever asks.
    for _ in 0..5 {
        assert_eq!(commit(&node, "g", "", -1, 42).await, 0);
        client.delete_topic("t").await;
        client.create_topic("t", 1).await;
        assert_eq!(committed(&node, "g").await, (-1, String::new()));
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_may_say_a_megabyte_for_each_protocol_or_get_one() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    coordinator(&node, "g").await;
    let (says, gets, both) = tokio::join!(
        shares_out(&node, "says", 1_000_000, 10),
        shares_out(&node, "gets", 10, 1_000_000),
        shares_out(&node, "both", 1_000_000, 1_000_000),
    );
    assert_eq!((says.1, gets.1, both.1), (0, 0, UNKNOWN), "a record may have one megabyte");
    assert_eq!(heartbeat(&node, "both", &both.0, 1).await, REBALANCE_IN_PROGRESS, "it goes on");
    node.shutdown().await;

    let node = start_node(config(dir.path())).await.unwrap();
    assert_eq!(heartbeat(&node, "says", &says.0, 1).await, 0);
    assert_eq!(heartbeat(&node, "gets", &gets.0, 1).await, 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_groups_of_both_protocols_form_once_max_message_bytes_is_raised() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut admin = Client::connect(&node).await;
    set(&mut admin, BROKER, "", "offsets.topic.num.partitions", "1").await;
    coordinator(&node, "g").await;
    let names = (0..6_000).map(|number| topic_name(&format!("{number:0>200}")));
    let join = joins("consumer", "m").with_subscribed_topic_names(Some(names.collect()));
    assert!(heard(&node, &join).await.error_message.unwrap().contains("max.message.bytes"));

    set(&mut admin, TOPIC, "__consumer_offsets", "max.message.bytes", "8000000").await;
    let (member, code) = shares_out(&node, "classic", 2_500_000, 1_500_000).await;
    let joined = heard(&node, &join).await;
    assert_eq!((code, joined.error_code), (0, 0));
    node.shutdown().await;

    let node = start(dir.path()).await;
    assert_eq!(heartbeat(&node, "classic", &member, 1).await, 0);
    assert_eq!(heard(&node, &beats("consumer", "m", joined.member_epoch)).await.error_code, 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_has_no_name_that_cannot_be_stored() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    Client::connect(&node).await.create_topic("t", 1).await;
    coordinator(&node, "g").await;
    for (bytes, code) in [(32_767, 0), (32_768, INVALID_GROUP_ID)] {
        assert_eq!(commit(&node, &"g".repeat(bytes), "", -1, 7).await, code);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topic_of_the_groups_is_what_it_must_be_whoever_asks_for_it_first() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("__consumer_offsets")));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let found = until("the topic", async || {
        let found = client.ask(&request, 9).await.topics.remove(0);
        (found.error_code == 0).then_some(found)
    })
    .await;
    assert_eq!(found.partitions.len(), 50);
    let policy = described(&mut client, TOPIC, "__consumer_offsets", "cleanup.policy").await;
    assert!(policy.starts_with("compact/"), "{policy}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topic_of_the_groups_gets_no_more_partitions() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    coordinator(&node, "g").await;
    let more = CreatePartitionsTopic::default()
        .with_name(topic_name("__consumer_offsets"))
        .with_count(60)
        .with_assignments(None);
    let request =
        CreatePartitionsRequest::default().with_topics(vec![more]).with_timeout_ms(10_000);
    let response = Client::connect(&node).await.ask(&request, 3).await.results.remove(0);
    assert_eq!(response.error_code, INVALID_PARTITIONS, "{:?}", response.error_message);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_that_are_sent_together_share_batches_and_keep_their_order() {
    // Its hash is 100, so it belongs to partition 0.
    const NAME: &str = "d";
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    coordinator(&node, NAME).await;
    assert_eq!(commit(&node, NAME, "", -1, 0).await, 0);
    let is_refused = |offset: i64| offset % 50 == 0;
    let request = |offset| committing(NAME, "", if is_refused(offset) { 7 } else { -1 }, offset);
    let (ids, mut frames): (Vec<_>, Vec<_>) =
        (1..=200).map(|offset| client.frame(&request(offset), 8)).unzip();
    frames.push(client.frame(&fetching(NAME), 7).1);
    client.send_bytes(&frames.concat()).await;
    for (offset, asked) in (1..).zip(ids) {
        let (id, response) = client.receive::<OffsetCommitRequest>(8).await;
        assert_eq!(
            (id, response.topics[0].partitions[0].error_code != 0),
            (asked, is_refused(offset))
        );
    }
    let (_, fetched) = client.receive::<OffsetFetchRequest>(7).await;
    assert_eq!(fetched.topics[0].partitions[0].committed_offset, 199, "it has waited for them");
    let log = client.fetch("__consumer_offsets", 0, 1, Duration::ZERO).await;
    let batches = RecordBatchDecoder::decode_all(&mut record_bytes(&log)).unwrap().len();
    assert!((1..150).contains(&batches), "197 commits in {batches} batches");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_commits_that_are_sent_together_wait_instead_of_being_refused() {
    // Each record has the name: a commit is 960 KB in the log, and 64 are more than may wait.
    let name = "g".repeat(12_000);
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    coordinator(&node, &name).await;
    assert_eq!(commit(&node, &name, "", -1, 0).await, 0);
    let mut request = committing(&name, "", -1, 1);
    request.topics[0].partitions.resize_with(80, Default::default);
    for _ in client.send_burst(&request, 8, 64).await {
        let (_, response) = client.receive::<OffsetCommitRequest>(8).await;
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }
    node.shutdown().await;
}
