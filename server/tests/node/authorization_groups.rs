//! ACLs on the group, offset and transaction APIs: the order of the checks, and what lists leave out.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, DeleteGroupsRequest, DescribeGroupsRequest,
    DescribeTransactionsRequest, FindCoordinatorRequest, InitProducerIdRequest,
    InitProducerIdResponse, ListGroupsRequest, ListTransactionsRequest, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, ShareGroupDescribeRequest, TransactionalId,
    TxnOffsetCommitRequest,
};
use uuid::Uuid;

use super::authorization_admin::{
    CLUSTER_DENIED, GROUP_DENIED, On, Op, Secured, TOPIC_DENIED, UNKNOWN_TOPIC, ask_raw, text,
};
use super::consumer_groups::{beats, group, joins};
use super::harness::{Client, topic_name};
use super::replication::until;
use super::share_members;

const TRANSACTIONAL_ID_DENIED: i16 = 53;
const NOT_ATTEMPTED: i16 = 55;
const KEY_GROUP: i8 = 0;
const KEY_TRANSACTION: i8 = 1;

/// Whether the coordinator is not ready yet.
fn is_loading(code: i16) -> bool {
    matches!(code, 14..=16)
}

async fn find(client: &mut Client, key_type: i8, key: &str) -> i16 {
    let request = FindCoordinatorRequest::default()
        .with_key_type(key_type)
        .with_coordinator_keys(vec![text(key)]);
    until("a coordinator", async || {
        Some(client.ask(&request, 4).await.coordinators[0].error_code)
            .filter(|code| !is_loading(*code))
    })
    .await
}

/// A node with the topics `t` and `u` and a group coordinator.
async fn start() -> Secured {
    let mut node = Secured::start(&["t", "u"]).await;
    assert_eq!(find(&mut node.admin, KEY_GROUP, "g").await, 0);
    node
}

/// Commits `offset` for partition 0 of each topic; their error codes.
async fn commit(client: &mut Client, name: &str, topics: &[&str], offset: i64) -> Vec<i16> {
    let topic = |name: &&str| {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        OffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![partition])
    };
    let request = OffsetCommitRequest::default()
        .with_group_id(group(name))
        .with_topics(topics.iter().map(topic).collect());
    until("a commit", async || {
        let topics = client.ask(&request, 8).await.topics;
        let codes: Vec<i16> = topics.iter().map(|topic| topic.partitions[0].error_code).collect();
        (!codes.iter().copied().any(is_loading)).then_some(codes)
    })
    .await
}

/// The offsets of group `g` as `topic offset code`, or the group's error.
async fn fetch(client: &mut Client, topics: Option<&[&str]>) -> Result<Vec<String>, i16> {
    let topic = |name: &&str| {
        OffsetFetchRequestTopic::default()
            .with_name(topic_name(name))
            .with_partition_indexes(vec![0])
    };
    let topics = topics.map(|topics| topics.iter().map(topic).collect());
    let request = OffsetFetchRequest::default().with_group_id(group("g")).with_topics(topics);
    let response = client.ask(&request, 7).await;
    let rows = response.topics.iter().map(|topic| {
        let found = &topic.partitions[0];
        format!("{} {} {}", topic.name.as_str(), found.committed_offset, found.error_code)
    });
    if response.error_code == 0 { Ok(rows.collect()) } else { Err(response.error_code) }
}

async fn list(client: &mut Client) -> Vec<String> {
    let listed = until("a list of groups", async || {
        Some(client.ask(&ListGroupsRequest::default(), 4).await).filter(|r| r.error_code == 0)
    })
    .await;
    let mut names: Vec<String> = listed.groups.iter().map(|g| g.group_id.to_string()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn finding_a_coordinator_needs_describe_and_a_denial_creates_no_topic() {
    let mut node = Secured::start(&[]).await;
    assert_eq!(find(&mut node.alice, KEY_GROUP, "x").await, GROUP_DENIED);
    assert_eq!(find(&mut node.alice, KEY_TRANSACTION, "x").await, TRANSACTIONAL_ID_DENIED);
    assert_eq!(node.topic_id("__consumer_offsets").await, None);
    node.allow(Op::Describe, On::Group("x")).await;
    assert_eq!(find(&mut node.alice, KEY_GROUP, "x").await, 0);
    assert_eq!(find(&mut node.alice, KEY_TRANSACTION, "x").await, TRANSACTIONAL_ID_DENIED);
    node.stop().await;
}

#[tokio::test]
async fn offsets_are_authorized_by_group_and_then_by_topic() {
    let mut node = start().await;
    let topics = ["t", "u", "missing"];
    assert_eq!(commit(&mut node.alice, "g", &topics, 1).await, [GROUP_DENIED; 3]);
    assert_eq!(fetch(&mut node.alice, None).await, Err(GROUP_DENIED));
    node.allow(Op::Read, On::Group("g")).await;
    assert_eq!(commit(&mut node.alice, "g", &topics, 1).await, [TOPIC_DENIED; 3]);
    assert!(list(&mut node.admin).await.is_empty(), "a denied commit creates no group");

    assert_eq!(commit(&mut node.admin, "g", &topics, 2).await, [0, 0, UNKNOWN_TOPIC]);
    node.allow(Op::Read, On::Topic("t")).await;
    assert_eq!(commit(&mut node.alice, "g", &topics, 3).await, [0, TOPIC_DENIED, TOPIC_DENIED]);
    assert_eq!(
        fetch(&mut node.alice, Some(&topics)).await.unwrap(),
        ["t 3 0", "u -1 29", "missing -1 29"]
    );
    assert_eq!(fetch(&mut node.alice, None).await.unwrap(), ["t 3 0"]);
    assert_eq!(fetch(&mut node.admin, None).await.unwrap(), ["t 3 0", "u 2 0"]);

    node.allow(Op::Delete, On::Group("g")).await;
    let topic = |name| {
        OffsetDeleteRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![OffsetDeleteRequestPartition::default()])
    };
    let request = OffsetDeleteRequest::default()
        .with_group_id(group("g"))
        .with_topics(topics.map(topic).into());
    let deleted = node.alice.ask(&request, 0).await.topics;
    let codes: Vec<i16> = deleted.iter().map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(codes, [0, TOPIC_DENIED, TOPIC_DENIED]);
    assert_eq!(fetch(&mut node.admin, None).await.unwrap(), ["u 2 0"]);
    node.stop().await;
}

/// The partition's error codes of OffsetCommit and OffsetFetch version 10, for group `g` and partition 0 of a topic id.
async fn commit_and_fetch_by_id(client: &mut Client, id: Uuid) -> [i16; 2] {
    let code = |body: Vec<u8>, from_end: usize| {
        i16::from_be_bytes([body[body.len() - from_end], body[body.len() - from_end + 1]])
    };
    let commit =
        [&b"\x02g\xff\xff\xff\xff\x01\x00\x02"[..], id.as_bytes(), &[2], &[0; 16], &[1, 0, 0, 0]]
            .concat();
    let fetch = [&b"\x02\x02g\x00\xff\xff\xff\xff\x02"[..], id.as_bytes(), &[2], &[0; 8]].concat();
    [code(ask_raw(client, 8, 10, &commit).await, 5), code(ask_raw(client, 9, 10, &fetch).await, 8)]
}

#[tokio::test]
async fn a_topic_id_does_not_bypass_the_acls_of_its_name() {
    let mut node = start().await;
    assert_eq!(commit(&mut node.admin, "g", &["t"], 2).await, [0]);
    let id = node.topic_id("t").await.unwrap();
    node.allow(Op::Read, On::Group("g")).await;
    assert_eq!(commit_and_fetch_by_id(&mut node.alice, id).await, [TOPIC_DENIED; 2]);
    node.allow(Op::Describe, On::Topic("t")).await;
    assert_eq!(commit_and_fetch_by_id(&mut node.alice, id).await, [TOPIC_DENIED, 0]);
    node.allow(Op::Read, On::Topic("t")).await;
    assert_eq!(commit_and_fetch_by_id(&mut node.alice, id).await, [0, 0]);
    node.stop().await;
}

#[tokio::test]
async fn groups_are_listed_described_and_deleted_by_their_own_acls() {
    let mut node = start().await;
    for name in ["g", "h"] {
        assert_eq!(commit(&mut node.admin, name, &["t"], 1).await, [0]);
    }
    assert!(list(&mut node.alice).await.is_empty());
    node.allow(Op::Delete, On::Group("g")).await;
    assert_eq!(list(&mut node.alice).await, ["g"]);
    node.allow(Op::Describe, On::Cluster).await;
    assert_eq!(list(&mut node.alice).await, ["g", "h"]);

    let groups = ["g", "h", "missing"].map(group).to_vec();
    let request = DescribeGroupsRequest::default()
        .with_groups(groups.clone())
        .with_include_authorized_operations(true);
    let described = node.alice.ask(&request, 5).await.groups;
    let rows: Vec<_> = described.iter().map(|g| (g.error_code, g.authorized_operations)).collect();
    let operations = (1 << Op::Delete as i32) | (1 << Op::Describe as i32);
    assert_eq!(rows, [(0, operations), (GROUP_DENIED, i32::MIN), (GROUP_DENIED, i32::MIN)]);

    let deleted =
        node.alice.ask(&DeleteGroupsRequest::default().with_groups_names(groups), 2).await;
    let codes: Vec<i16> = deleted.results.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [0, GROUP_DENIED, GROUP_DENIED]);
    assert_eq!(list(&mut node.admin).await, ["h"]);
    node.stop().await;
}

async fn beat(
    client: &mut Client,
    request: &ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    until("a heartbeat", async || {
        Some(client.ask(request, 1).await).filter(|r| !is_loading(r.error_code))
    })
    .await
}

#[tokio::test]
async fn subscribing_and_describing_a_consumer_group_need_describe_on_its_topics() {
    let mut node = start().await;
    assert_eq!(beat(&mut node.admin, &joins("g", "admin")).await.error_code, 0);
    let describe = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group("g")]);
    let codes = async |alice: &mut Client| {
        let described = alice.ask(&describe, 1).await.groups.remove(0);
        let joined = beat(alice, &joins("g", "alice")).await;
        (described.error_code, described.members.len(), joined.error_code)
    };
    assert_eq!(codes(&mut node.alice).await, (GROUP_DENIED, 0, GROUP_DENIED));
    node.allow(Op::Read, On::Group("g")).await;
    assert_eq!(codes(&mut node.alice).await, (TOPIC_DENIED, 0, TOPIC_DENIED));
    node.allow(Op::Describe, On::Topic("t")).await;
    assert_eq!(codes(&mut node.alice).await, (0, 1, 0));
    node.stop().await;
}

#[tokio::test]
async fn share_members_and_their_description_need_describe_on_the_topics() {
    let mut node = start().await;
    let join = share_members::heartbeat("a", 0);
    assert_eq!(share_members::send(&mut node.admin, &join).await.error_code, 0);
    let describe = ShareGroupDescribeRequest::default().with_group_ids(vec![group("g")]);
    let codes = async |alice: &mut Client| {
        let described = alice.ask(&describe, 1).await.groups.remove(0);
        let joined = share_members::send(alice, &join).await;
        (described.error_code, described.members.len(), joined.error_code)
    };
    assert_eq!(codes(&mut node.alice).await, (GROUP_DENIED, 0, GROUP_DENIED));
    node.allow(Op::Read, On::Group("g")).await;
    assert_eq!(codes(&mut node.alice).await, (TOPIC_DENIED, 0, TOPIC_DENIED));
    node.allow(Op::Describe, On::Topic("t")).await;
    assert_eq!(codes(&mut node.alice).await, (0, 1, 0));
    node.stop().await;
}

/// The ids of the assigned topics in order, if the response has an assignment.
fn assigned(response: &ConsumerGroupHeartbeatResponse) -> Option<Vec<Uuid>> {
    assert_eq!(response.error_code, 0);
    let topics = &response.assignment.as_ref()?.topic_partitions;
    Some(topics.iter().map(|topic| topic.topic_id).collect())
}

#[tokio::test]
async fn a_regular_expression_follows_the_acls() {
    let mut node = start().await;
    let (t, u) = (node.topic_id("t").await.unwrap(), node.topic_id("u").await.unwrap());
    node.allow(Op::Read, On::Group("g")).await;
    node.allow(Op::Read, On::Topic("t")).await;
    let join = joins("g", "a")
        .with_subscribed_topic_names(None)
        .with_subscribed_topic_regex(Some(text(".*")));
    let joined = beat(&mut node.alice, &join).await;
    assert_eq!(assigned(&joined), Some(vec![t]));

    node.allow(Op::Read, On::Topic("u")).await;
    let granted = beat(&mut node.alice, &beats("g", "a", joined.member_epoch)).await;
    assert_eq!(assigned(&granted), Some(vec![t.min(u), t.max(u)]));

    node.deny(Op::Describe, On::Topic("t")).await;
    let revoked = beat(&mut node.alice, &beats("g", "a", granted.member_epoch)).await;
    assert_eq!(assigned(&revoked), Some(vec![u]));
    node.stop().await;
}

fn transactional(id: &str) -> TransactionalId {
    TransactionalId(text(id))
}

async fn init(client: &mut Client, id: Option<&str>) -> InitProducerIdResponse {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(id.map(transactional))
        .with_transaction_timeout_ms(60_000);
    until("a producer id", async || {
        Some(client.ask(&request, 4).await).filter(|r| !is_loading(r.error_code))
    })
    .await
}

#[tokio::test]
async fn an_idempotent_producer_needs_write_on_any_topic_or_idempotent_write() {
    let mut node = Secured::start(&[]).await;
    let denied = init(&mut node.alice, None).await;
    assert_eq!((denied.error_code, denied.producer_id.0), (CLUSTER_DENIED, -1));
    node.allow(Op::Write, On::Topic("t")).await;
    assert_eq!(init(&mut node.alice, None).await.error_code, 0);
    node.deny(Op::Write, On::Topic("*")).await;
    assert_eq!(init(&mut node.alice, None).await.error_code, CLUSTER_DENIED);
    node.allow(Op::IdempotentWrite, On::Cluster).await;
    assert_eq!(init(&mut node.alice, None).await.error_code, 0);
    assert_eq!(init(&mut node.alice, Some("x")).await.error_code, TRANSACTIONAL_ID_DENIED);
    node.stop().await;
}

/// Adds partition 0 of each topic to the transaction of `x`; their error codes.
async fn add(client: &mut Client, producer: &InitProducerIdResponse, topics: &[&str]) -> Vec<i16> {
    let topic = |name: &&str| {
        AddPartitionsToTxnTopic::default().with_name(topic_name(name)).with_partitions(vec![0])
    };
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(transactional("x"))
        .with_v3_and_below_producer_id(producer.producer_id)
        .with_v3_and_below_producer_epoch(producer.producer_epoch)
        .with_v3_and_below_topics(topics.iter().map(topic).collect());
    let results = client.ask(&request, 3).await.results_by_topic_v3_and_below;
    results.iter().map(|topic| topic.results_by_partition[0].partition_error_code).collect()
}

/// The transactional ids that are listed, once the coordinator has loaded.
async fn list_transactions(client: &mut Client) -> Vec<String> {
    let listed = until("a list of transactions", async || {
        Some(client.ask(&ListTransactionsRequest::default(), 0).await).filter(|r| r.error_code == 0)
    })
    .await;
    listed.transaction_states.iter().map(|state| state.transactional_id.to_string()).collect()
}

#[tokio::test]
async fn transactions_are_authorized_by_id_and_then_by_topic() {
    let mut node = start().await;
    assert_eq!(find(&mut node.admin, KEY_TRANSACTION, "x").await, 0);
    assert_eq!(init(&mut node.admin, Some("other")).await.error_code, 0);
    let producer = init(&mut node.admin, Some("x")).await;
    assert_eq!(add(&mut node.alice, &producer, &["t", "u"]).await, [TRANSACTIONAL_ID_DENIED; 2]);
    assert!(list_transactions(&mut node.alice).await.is_empty());

    node.allow(Op::Write, On::TransactionalId("x")).await;
    node.allow(Op::Write, On::Topic("t")).await;
    assert_eq!(
        add(&mut node.alice, &producer, &["t", "u", "missing"]).await,
        [NOT_ATTEMPTED, TOPIC_DENIED, TOPIC_DENIED]
    );
    assert_eq!(add(&mut node.alice, &producer, &["t"]).await, [0]);
    assert_eq!(add(&mut node.admin, &producer, &["u"]).await, [0]);
    assert_eq!(list_transactions(&mut node.alice).await, ["x"]);
    let request = DescribeTransactionsRequest::default()
        .with_transactional_ids(["other", "x"].map(transactional).into());
    let states = node.alice.ask(&request, 0).await.transaction_states;
    assert_eq!((states[0].error_code, states[1].error_code), (TRANSACTIONAL_ID_DENIED, 0));
    assert_eq!(
        states[1].topics.iter().map(|topic| topic.topic.as_str()).collect::<Vec<_>>(),
        ["t"]
    );

    let of_brokers = AddPartitionsToTxnRequest::default();
    assert_eq!(node.alice.ask(&of_brokers, 4).await.error_code, CLUSTER_DENIED);
    node.allow(Op::ClusterAction, On::Cluster).await;
    assert_eq!(node.alice.ask(&of_brokers, 4).await.error_code, 0);
    node.stop().await;
}

#[tokio::test]
async fn a_transactional_commit_needs_the_id_the_group_and_each_topic() {
    let mut node = start().await;
    assert_eq!(find(&mut node.admin, KEY_TRANSACTION, "x").await, 0);
    let producer = init(&mut node.admin, Some("x")).await;
    let topic = |name| {
        TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![TxnOffsetCommitRequestPartition::default()])
    };
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(transactional("x"))
        .with_group_id(group("g"))
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_topics(["t", "u"].map(topic).into());
    let steps = [
        (Op::Describe, On::Cluster, [TRANSACTIONAL_ID_DENIED; 2]),
        (Op::Write, On::TransactionalId("x"), [GROUP_DENIED; 2]),
        (Op::Read, On::Group("g"), [TOPIC_DENIED; 2]),
        (Op::Read, On::Topic("t"), [0, TOPIC_DENIED]),
    ];
    for (operation, on, expected) in steps {
        node.allow(operation, on).await;
        let codes = until("a transactional commit", async || {
            let topics = node.alice.ask(&request, 5).await.topics;
            Some([0, 1].map(|at| topics[at].partitions[0].error_code))
                .filter(|codes| !is_loading(codes[0]))
        })
        .await;
        assert_eq!(codes, expected);
    }
    node.stop().await;
}
