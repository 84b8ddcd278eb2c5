//! The rule column of the dispatch table holds: a user without ACLs is denied every API that is not open.
//!
//! The list of APIs comes from ApiVersions, so a new API fails this test until it has a request here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::RangeInclusive;

use jangbu_wire::messages::Field;
use kafka_protocol::messages::{self as kafka, ApiVersionsRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use uuid::Uuid;

use super::authorization_admin::{
    CLUSTER_DENIED, GROUP_DENIED, Secured, TOPIC_DENIED, ask_raw, text,
};
use super::authorization_data::{GET_KEYS, TRANSACTION_DENIED, begin_producer, get_keys};
use super::harness::Client;
use super::replication::until;

/// SaslHandshake, ApiVersions, SaslAuthenticate, DescribeCluster and the telemetry APIs. A test in `dispatch.rs` has the same list.
const OPEN: [i16; 6] = [17, 18, 36, 60, 71, 72];
const DESCRIBE_HEALTH: i16 = 10_001;
const DISCARD_LOST: i16 = 10_002;
const MANAGE_CONFLICT: i16 = 10_004;
const MANAGE_LINKS: i16 = 10_005;
const MANAGE_BACKUP: i16 = 10_003;
const REQUEUE_RECORDS: i16 = 10_006;
const DIAGNOSE: i16 = 10_007;
const ALL: RangeInclusive<i16> = 0..=i16::MAX;

/// A default request, but for `field = value;` and `list { .. }`, which adds one item to a list.
macro_rules! request {
    ($request:ident { $($fields:tt)+ }) => {{
        let mut request = kafka::$request::default();
        request!(@fill request, $($fields)+);
        request
    }};
    ($request:ident) => { kafka::$request::default() };
    (@fill $part:expr,) => {};
    (@fill $part:expr, $field:ident = $value:expr; $($rest:tt)*) => {
        $part.$field = $value;
        request!(@fill $part, $($rest)*);
    };
    (@fill $part:expr, $list:ident { $($fields:tt)* } $($rest:tt)*) => {
        $part.$list.push(Default::default());
        request!(@fill $part.$list[0], $($fields)*);
        request!(@fill $part, $($rest)*);
    };
}

/// Sends requests in the given versions and expects one error code.
macro_rules! denied {
    ($probe:ident, $code:ident: $($versions:expr => $request:ident $({ $($fields:tt)+ })?,)+) => {
        $($probe.denied(&request!($request $({ $($fields)+ })?), $versions, $code).await;)+
    };
}

/// The name of the topic, the group and the transactional id, all of which exist.
fn t<Name: From<StrBytes>>() -> Name {
    text("t").into()
}

struct Probe<'a> {
    client: &'a mut Client,
    advertised: BTreeMap<i16, RangeInclusive<i16>>,
    covered: BTreeSet<i16>,
}

impl Probe<'_> {
    async fn denied<R: Request<Response: Debug>>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
        code: i16,
    ) {
        let advertised = self.advertised[&R::KEY].clone();
        for version in (R::VERSIONS.min..=R::VERSIONS.max)
            .filter(|v| versions.contains(v) && advertised.contains(v))
        {
            let response = format!("{:?}", self.client.ask(request, version).await);
            let fields = response.split("error_code: ").skip(1);
            let codes = fields.map(|rest| rest.split([',', ' ']).next().unwrap().parse().unwrap());
            let codes: BTreeSet<i16> = codes.filter(|code| *code != 0).collect();
            assert_eq!(codes, [code].into(), "version {version}: {response}");
            self.covered.insert(R::KEY);
        }
    }
}

async fn topics(probe: &mut Probe<'_>, id: Uuid) {
    denied! { probe, TOPIC_DENIED:
        0..=12 => ProduceRequest { acks = -1; topic_data { name = t(); partition_data {} } },
        13..=13 => ProduceRequest { acks = -1; topic_data { topic_id = id; partition_data {} } },
        0..=12 => FetchRequest { topics { topic = t(); partitions {} } },
        13..=18 => FetchRequest { topics { topic_id = id; partitions {} } },
        ALL => ListOffsetsRequest { topics { name = t(); partitions {} } },
        ALL => MetadataRequest { topics = Some(vec![
            kafka::metadata_request::MetadataRequestTopic::default().with_name(Some(t()))
        ]); },
        ALL => CreateTopicsRequest { topics { name = t(); } },
        0..=5 => DeleteTopicsRequest { topic_names = vec![t()]; },
        6..=6 => DeleteTopicsRequest { topics { name = None; topic_id = id; } },
        ALL => DeleteRecordsRequest { topics { name = t(); partitions {} } },
        ALL => OffsetForLeaderEpochRequest { topics { topic = t(); partitions {} } },
        ALL => DescribeConfigsRequest { resources { resource_type = 2; resource_name = t(); } },
        ALL => AlterConfigsRequest { resources { resource_type = 2; resource_name = t(); } },
        ALL => IncrementalAlterConfigsRequest { resources { resource_type = 2; resource_name = t(); } },
        ALL => CreatePartitionsRequest { topics { name = t(); count = 2; assignments = None; } },
        ALL => DescribeProducersRequest { topics { name = t(); partition_indexes {} } },
        ALL => DescribeTopicPartitionsRequest { topics { name = t(); } },
    }
}

async fn groups_and_transactions(probe: &mut Probe<'_>) {
    denied! { probe, GROUP_DENIED:
        0..=9 => OffsetCommitRequest { group_id = t(); topics { name = t(); partitions {} } },
        0..=7 => OffsetFetchRequest { group_id = t(); topics = Some(vec![
            kafka::offset_fetch_request::OffsetFetchRequestTopic::default()
                .with_name(t()).with_partition_indexes(vec![0])
        ]); },
        8..=10 => OffsetFetchRequest { groups { group_id = t(); topics = None; } },
        0..=3 => FindCoordinatorRequest { key = t(); },
        4..=6 => FindCoordinatorRequest { coordinator_keys = vec![t()]; },
        ALL => JoinGroupRequest { group_id = t(); },
        ALL => HeartbeatRequest { group_id = t(); },
        ALL => LeaveGroupRequest { group_id = t(); },
        0..=4 => SyncGroupRequest { group_id = t(); },
        5..=5 => SyncGroupRequest {
            group_id = t(); protocol_type = Some(t()); protocol_name = Some(t());
        },
        ALL => DescribeGroupsRequest { groups = vec![t()]; },
        ALL => DeleteGroupsRequest { groups_names = vec![t()]; },
        ALL => OffsetDeleteRequest { group_id = t(); topics { name = t(); partitions {} } },
        ALL => ConsumerGroupHeartbeatRequest { group_id = t(); },
        ALL => ConsumerGroupDescribeRequest { group_ids = vec![t()]; },
        ALL => ShareGroupHeartbeatRequest { group_id = t(); },
        ALL => ShareGroupDescribeRequest { group_ids = vec![t()]; },
        ALL => ShareFetchRequest { group_id = Some(t()); },
        ALL => ShareAcknowledgeRequest { group_id = Some(t()); },
        ALL => DescribeShareGroupOffsetsRequest { groups { group_id = t(); } },
        ALL => AlterShareGroupOffsetsRequest { group_id = t(); },
        ALL => DeleteShareGroupOffsetsRequest { group_id = t(); },
    }
    denied! { probe, TRANSACTION_DENIED:
        ALL => InitProducerIdRequest { transactional_id = Some(t()); transaction_timeout_ms = 1000; },
        0..=3 => AddPartitionsToTxnRequest {
            v3_and_below_transactional_id = t(); v3_and_below_topics { name = t(); partitions {} }
        },
        ALL => AddOffsetsToTxnRequest { transactional_id = t(); group_id = t(); },
        ALL => EndTxnRequest { transactional_id = t(); },
        ALL => TxnOffsetCommitRequest {
            transactional_id = t(); group_id = t(); topics { name = t(); partitions {} }
        },
        ALL => DescribeTransactionsRequest { transactional_ids = vec![t()]; },
    }
}

async fn cluster(probe: &mut Probe<'_>) {
    denied! { probe, CLUSTER_DENIED:
        ALL => InitProducerIdRequest { transactional_id = None; },
        4..=5 => AddPartitionsToTxnRequest { transactions { transactional_id = t(); } },
        ALL => WriteTxnMarkersRequest { markers { topics { name = t(); partition_indexes {} } } },
        ALL => DescribeAclsRequest,
        ALL => CreateAclsRequest { creations {} },
        ALL => DeleteAclsRequest { filters {} },
        ALL => AlterReplicaLogDirsRequest { dirs { topics { name = t(); partitions {} } } },
        3..=5 => DescribeLogDirsRequest,
        ALL => ElectLeadersRequest { topic_partitions = Some(vec![
            kafka::elect_leaders_request::TopicPartitions::default()
                .with_topic(t()).with_partitions(vec![0])
        ]); },
        ALL => AlterPartitionReassignmentsRequest { topics { name = t(); partitions {} } },
        ALL => ListPartitionReassignmentsRequest,
        ALL => DescribeClientQuotasRequest,
        ALL => AlterClientQuotasRequest { entries { entity {} } },
        ALL => DescribeUserScramCredentialsRequest,
        ALL => AlterUserScramCredentialsRequest { deletions { name = text("admin"); mechanism = 2; } },
        ALL => DescribeQuorumRequest,
        ALL => UpdateFeaturesRequest,
        ALL => ListConfigResourcesRequest,
        ALL => UnregisterBrokerRequest,
    }
}

/// The number of groups and of transactions that a client is shown.
async fn listed(client: &mut Client) -> Option<(usize, usize)> {
    let groups = client.ask(&request!(ListGroupsRequest), 5).await;
    let transactions = client.ask(&request!(ListTransactionsRequest), 1).await;
    (groups.error_code == 0 && transactions.error_code == 0)
        .then_some((groups.groups.len(), transactions.transaction_states.len()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_without_acls_is_denied_every_api_that_is_not_open() {
    let mut node = Secured::start(&["t"]).await;
    let id = node.topic_id("t").await.unwrap();
    begin_producer(&mut node.admin, "t").await;
    until("a committed offset", async || {
        node.admin.ask(&request!(FindCoordinatorRequest { key = t(); }), 3).await;
        let commit =
            request!(OffsetCommitRequest { group_id = t(); topics { name = t(); partitions {} } });
        (node.admin.ask(&commit, 8).await.topics[0].partitions[0].error_code == 0).then_some(())
    })
    .await;

    let apis = node.alice.ask(&ApiVersionsRequest::default(), 0).await.api_keys;
    let advertised = apis.iter().map(|api| (api.api_key, api.min_version..=api.max_version));
    let mut probe =
        Probe { client: &mut node.alice, advertised: advertised.collect(), covered: OPEN.into() };
    topics(&mut probe, id).await;
    groups_and_transactions(&mut probe).await;
    cluster(&mut probe).await;
    let Probe { advertised, mut covered, .. } = probe;

    assert_eq!(until("the lists", async || listed(&mut node.admin).await).await, (1, 1));
    assert_eq!(listed(&mut node.alice).await, Some((0, 0)));
    covered.extend([kafka::ListGroupsRequest::KEY, kafka::ListTransactionsRequest::KEY]);
    assert_eq!(get_keys(&mut node.alice, "t").await, TOPIC_DENIED);
    // Only field 9, the error code.
    assert_eq!(ask_raw(&mut node.alice, DESCRIBE_HEALTH, 0, &[]).await, [9 << 3, 31]);
    assert_eq!(ask_raw(&mut node.alice, DISCARD_LOST, 0, &[]).await, [1 << 3, 31]);
    assert_eq!(ask_raw(&mut node.alice, MANAGE_BACKUP, 0, &[]).await, [1 << 3, 31]);
    assert_eq!(ask_raw(&mut node.alice, MANAGE_CONFLICT, 0, &[]).await, [1 << 3, 31]);
    for action in 0..8 {
        assert_eq!(
            ask_raw(&mut node.alice, MANAGE_LINKS, 0, &[1 << 3, action]).await[..2],
            [1 << 3, 31]
        );
    }
    // After the throttle time, if there is one: the error code, in the response or in its only group.
    let heartbeat = super::streams_groups::join("t").encode(0);
    assert_eq!(ask_raw(&mut node.alice, 88, 0, &heartbeat).await[4..6], [0, 30]);
    assert_eq!(ask_raw(&mut node.alice, 89, 0, b"\x02\x02t\0\0").await[5..7], [0, 30]);
    assert_eq!(
        ask_raw(&mut node.alice, REQUEUE_RECORDS, 0, b"\x02t\x02t\0\0\0\0\x01\0").await[..2],
        [0, 30]
    );
    let load = r#"{"load":{"subject":{"connections":{}},"duration_ms":100,"limit":1}}"#;
    for (request, code) in [(r#"{"group":"t"}"#, 30), (load, 31)] {
        let response = ask_raw(&mut node.alice, DIAGNOSE, 0, request.as_bytes()).await;
        assert!(response.starts_with(format!(r#"{{"Err":{{"code":{code},"#).as_bytes()));
    }
    covered.extend([88, 89, REQUEUE_RECORDS, DIAGNOSE]);
    covered.extend([
        GET_KEYS,
        DESCRIBE_HEALTH,
        DISCARD_LOST,
        MANAGE_BACKUP,
        MANAGE_CONFLICT,
        MANAGE_LINKS,
    ]);
    assert_eq!(covered, advertised.into_keys().chain(OPEN).collect::<BTreeSet<_>>());
    assert_eq!(node.topic_id("t").await, Some(id));
    node.stop().await;
}
