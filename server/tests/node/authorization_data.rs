//! ACLs on the data path: produce, fetch, offsets, metadata and key lookups, and what revoking an ACL stops.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{
    DeleteAclsRequest, DescribeTopicPartitionsRequest, DescribeTransactionsRequest, FetchRequest,
    FetchResponse, FindCoordinatorRequest, InitProducerIdRequest, MetadataRequest, ProduceResponse,
};
use uuid::Uuid;

use super::authorization_admin::{On, Op, Secured, TOPIC_DENIED, UNKNOWN_TOPIC, ask_raw, text};
use super::harness::{
    Client, FETCH_VERSION, NO_SEQUENCE, Sequence, batch, fetch_request, produce_request, records,
    topic_name,
};
use super::replication::until;

pub(crate) const TRANSACTION_DENIED: i16 = 53;
pub(crate) const GET_KEYS: i16 = 10_000;
const SESSION_NOT_FOUND: i16 = 70;

/// Initializes a transactional id and returns its producer id.
pub(crate) async fn begin_producer(client: &mut Client, id: &str) -> i64 {
    let find = FindCoordinatorRequest::default().with_key_type(1).with_key(text(id));
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(text(id).into()))
        .with_transaction_timeout_ms(600_000);
    until("a producer id", async || {
        client.ask(&find, 3).await;
        let response = client.ask(&init, 4).await;
        (response.error_code == 0).then_some(response.producer_id.0)
    })
    .await
}

/// The error code of a lookup of one key.
pub(crate) async fn get_keys(client: &mut Client, topic: &str) -> i16 {
    // Field 1 is the topic, field 4 the key; in the response field 1 is the error code.
    let length = u8::try_from(topic.len()).unwrap();
    let request = [&[0x0a, length][..], topic.as_bytes(), &[0x22, 1, b'k']].concat();
    match ask_raw(client, GET_KEYS, 0, &request).await[..] {
        [0x08, code, ..] => code.into(),
        _ => 0,
    }
}

async fn revoke_all(node: &mut Secured) {
    let all = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let deleted = node.admin.ask(&DeleteAclsRequest::default().with_filters(vec![all]), 3).await;
    assert!(!deleted.filter_results[0].matching_acls.is_empty());
}

async fn produce(client: &mut Client, topic: &str) -> i16 {
    client.produce(topic, 0, batch(&["a"], NO_SEQUENCE)).await.error_code
}

fn produce_codes(response: &ProduceResponse) -> Vec<i16> {
    response.responses.iter().map(|topic| topic.partition_responses[0].error_code).collect()
}

/// The error code of each topic's partition, and whether it has records.
fn fetched(response: &FetchResponse) -> Vec<(i16, bool)> {
    let partitions = response.responses.iter().map(|topic| &topic.partitions[0]);
    partitions.map(|p| (p.error_code, p.records.as_ref().is_some_and(|r| !r.is_empty()))).collect()
}

/// The error codes of Produce, Fetch and ListOffsets.
async fn codes(client: &mut Client, topic: &str) -> [i16; 3] {
    [
        produce(client, topic).await,
        fetched(&client.fetch(topic, 0, 1, Duration::ZERO).await)[0].0,
        client.list_offset(topic, 0, -1, 0).await.error_code,
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn each_operation_allows_only_its_own_requests() {
    let mut node = Secured::start(&["t"]).await;
    for topic in ["t", "missing"] {
        assert_eq!(codes(&mut node.alice, topic).await, [TOPIC_DENIED; 3]);
        assert_eq!(get_keys(&mut node.alice, topic).await, TOPIC_DENIED);
    }
    assert_eq!(node.admin.list_offset("t", 0, -1, 0).await.offset, 0);
    for (operation, expected) in [
        (Op::Describe, [TOPIC_DENIED, TOPIC_DENIED, 0]),
        (Op::Write, [0, TOPIC_DENIED, 0]),
        (Op::Read, [TOPIC_DENIED, 0, 0]),
    ] {
        node.allow(operation, On::Topic("t")).await;
        assert_eq!(codes(&mut node.alice, "t").await, expected);
        let may_read = get_keys(&mut node.alice, "t").await != TOPIC_DENIED;
        assert_eq!(may_read, matches!(operation, Op::Read));
        revoke_all(&mut node).await;
    }
    node.allow(Op::Read, On::Topic("*")).await;
    node.allow(Op::Write, On::Topic("*")).await;
    node.deny(Op::Write, On::Topic("t")).await;
    assert_eq!(codes(&mut node.alice, "missing").await, [UNKNOWN_TOPIC; 3]);
    assert_eq!(codes(&mut node.alice, "t").await, [TOPIC_DENIED, 0, 0]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_topic_fails_alone() {
    let mut node = Secured::start(&["t", "u"]).await;
    assert_eq!(produce(&mut node.admin, "u").await, 0);
    node.allow(Op::Read, On::Topic("t")).await;
    node.allow(Op::Write, On::Topic("t")).await;
    let mut request = produce_request("u", 0, batch(&["a"], NO_SEQUENCE));
    request.topic_data.push(request.topic_data[0].clone().with_name(topic_name("t")));
    assert_eq!(produce_codes(&node.alice.ask(&request, 9).await), [TOPIC_DENIED, 0]);
    let mut request = fetch_request("t", 0, 1, Duration::ZERO);
    request.topics.push(request.topics[0].clone().with_topic(topic_name("u")));
    let response = node.alice.ask(&request, FETCH_VERSION).await;
    assert_eq!(fetched(&response), [(0, true), (TOPIC_DENIED, false)]);
    assert_eq!(response.responses[1].partitions[0].high_watermark, -1);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_an_acl_stops_a_fetch_session_that_only_its_owner_can_use() {
    let mut node = Secured::start(&["t"]).await;
    node.allow(Op::Read, On::Topic("t")).await;
    let open = fetch_request("t", 0, 1, Duration::ZERO).with_session_epoch(0);
    let id = node.alice.ask(&open, FETCH_VERSION).await.session_id;
    assert_ne!(id, 0);
    let next =
        |epoch| open.clone().with_topics(vec![]).with_session_id(id).with_session_epoch(epoch);
    assert_eq!(node.admin.ask(&next(1), FETCH_VERSION).await.error_code, SESSION_NOT_FOUND);
    assert_eq!(produce(&mut node.admin, "t").await, 0);
    assert_eq!(fetched(&node.alice.ask(&next(1), FETCH_VERSION).await), [(0, true)]);

    revoke_all(&mut node).await;
    assert_eq!(fetched(&node.alice.ask(&next(2), FETCH_VERSION).await), [(TOPIC_DENIED, false)]);
    node.allow(Op::Read, On::Topic("t")).await;
    assert_eq!(records(&node.alice.ask(&next(3), FETCH_VERSION).await).len(), 1);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_poll_gets_no_record_that_was_written_after_its_acl_was_revoked() {
    let mut node = Secured::start(&["t"]).await;
    node.allow(Op::Read, On::Topic("t")).await;
    node.alice.send(&fetch_request("t", 0, 1, Duration::from_secs(600)), FETCH_VERSION).await;
    revoke_all(&mut node).await;
    assert_eq!(produce(&mut node.admin, "t").await, 0);
    let (_, response) = node.alice.receive::<FetchRequest>(FETCH_VERSION).await;
    assert_eq!(fetched(&response), [(TOPIC_DENIED, false)]);
    node.stop().await;
}

/// The first batch of a transaction.
fn transactional_batch(producer_id: i64) -> Bytes {
    const CRC: usize = 17;
    const ATTRIBUTES: usize = 21;
    let mut bytes = batch(&["a"], Sequence { producer_id, first: 0 }).to_vec();
    bytes[ATTRIBUTES + 1] |= 0x10;
    let crc = crc32c::crc32c(&bytes[ATTRIBUTES..]);
    bytes[CRC..ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transactional_produce_needs_its_id_and_adds_no_denied_topic() {
    let mut node = Secured::start(&["t", "u"]).await;
    let producer = begin_producer(&mut node.admin, "id").await;
    let mut request = produce_request("t", 0, transactional_batch(producer))
        .with_transactional_id(Some(text("id").into()));
    request.topic_data.push(request.topic_data[0].clone().with_name(topic_name("u")));
    node.allow(Op::Write, On::Topic("t")).await;
    assert_eq!(produce_codes(&node.alice.ask(&request, 12).await), [TRANSACTION_DENIED; 2]);

    node.allow(Op::Write, On::TransactionalId("id")).await;
    assert_eq!(produce_codes(&node.alice.ask(&request, 12).await), [0, TOPIC_DENIED]);
    let describe =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![text("id").into()]);
    let added = node.admin.ask(&describe, 0).await.transaction_states.remove(0).topics;
    assert_eq!(added.into_iter().map(|added| added.topic).collect::<Vec<_>>(), [topic_name("t")]);
    node.stop().await;
}

/// Asks for one topic, which may be created.
async fn metadata(client: &mut Client, name: Option<&str>, id: Uuid) -> MetadataResponseTopic {
    let topic = MetadataRequestTopic::default().with_name(name.map(topic_name)).with_topic_id(id);
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(true)
        .with_include_topic_authorized_operations(true);
    client.ask(&request, 12).await.topics.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_reveals_only_topics_that_may_be_described() {
    let mut node = Secured::start(&["s", "t", "u"]).await;
    node.allow(Op::Read, On::Topic("t")).await;
    let (hidden, nil) = (node.topic_id("u").await.unwrap(), Uuid::nil());
    for name in ["u", "missing", "not valid"] {
        let topic = metadata(&mut node.alice, Some(name), nil).await;
        assert_eq!(
            (topic.error_code, topic.topic_id, topic.partitions.len()),
            (TOPIC_DENIED, nil, 0)
        );
    }
    let by_id = metadata(&mut node.alice, None, hidden).await;
    assert_eq!((by_id.error_code, by_id.name, by_id.topic_id), (TOPIC_DENIED, None, hidden));

    let read_and_describe = (1 << 3) | (1 << 8);
    assert_eq!(
        metadata(&mut node.alice, Some("t"), nil).await.topic_authorized_operations,
        read_and_describe
    );
    assert_eq!(metadata(&mut node.admin, Some("t"), nil).await.topic_authorized_operations, 0x0df8);
    let all = MetadataRequest::default()
        .with_topics(None)
        .with_include_cluster_authorized_operations(true);
    assert_eq!(node.admin.ask(&all, 10).await.cluster_authorized_operations, 0x1fa0);
    let all = node.alice.ask(&all, 10).await;
    assert_eq!(all.cluster_authorized_operations, 0);
    assert_eq!(all.topics.into_iter().map(|t| t.name).collect::<Vec<_>>(), [Some(topic_name("t"))]);

    // The cursor of a full page would name the next topic.
    let page = DescribeTopicPartitionsRequest::default().with_response_partition_limit(1);
    let page = node.alice.ask(&page, 0).await;
    assert_eq!((page.topics.len(), page.next_cursor), (1, None));
    assert_eq!(page.topics[0].topic_authorized_operations, read_and_describe);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn automatic_creation_needs_create_on_the_topic_or_on_the_cluster() {
    let mut node = Secured::start(&[]).await;
    node.allow(Op::Describe, On::Topic("*")).await;
    for (name, on) in [("t", On::Topic("t")), ("u", On::Cluster)] {
        assert_eq!(
            metadata(&mut node.alice, Some(name), Uuid::nil()).await.error_code,
            TOPIC_DENIED
        );
        assert_eq!(node.topic_id(name).await, None);
        node.allow(Op::Create, on).await;
        let created = metadata(&mut node.alice, Some(name), Uuid::nil()).await;
        assert_eq!(node.topic_id(name).await, Some(created.topic_id));
    }
    node.stop().await;
}
