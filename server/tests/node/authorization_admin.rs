//! ACLs on the topic, config and cluster APIs: which operation each needs, and what a denial reveals.
//!
//! Each test starts a node with a super user and the user `alice`, and grants her one ACL after another.

use jangbu_server::Node;
use jangbu_server::config::security::Secret;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    AlterConfigsRequest, CreateAclsRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteRecordsRequest, DeleteTopicsRequest, DescribeClusterRequest, DescribeConfigsRequest,
    DescribeLogDirsRequest, MetadataRequest,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::{TempDir, tempdir};
use uuid::Uuid;

use super::configs::{self, SET, edit};
use super::harness::{Client, security, start_with, topic_name};
use super::sasl_client::{login, set_password};

pub(crate) const TOPIC_DENIED: i16 = 29;
pub(crate) const GROUP_DENIED: i16 = 30;
pub(crate) const CLUSTER_DENIED: i16 = 31;
pub(crate) const UNKNOWN_TOPIC: i16 = 3;

/// Kafka's codes of the ACL operations.
#[derive(Clone, Copy)]
pub(crate) enum Op {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
}

#[derive(Clone, Copy)]
pub(crate) enum On {
    Topic(&'static str),
    Group(&'static str),
    Cluster,
    TransactionalId(&'static str),
}

/// A node that enforces ACLs, with a connection of each user.
pub(crate) struct Secured {
    pub(crate) admin: Client,
    pub(crate) alice: Client,
    node: Node,
    _data: TempDir,
}

impl Secured {
    pub(crate) async fn start(topics: &[&str]) -> Self {
        let data = tempdir().unwrap();
        let mut settings = security(&["SASL_PLAINTEXT"]);
        settings.authorize = true;
        settings.bootstrap_user = Some(Secret::new("admin:admin-password"));
        let node = start_with(data.path(), settings).await;
        let mut admin = login(node.kafka_addr(), "admin", "admin-password").await;
        set_password(&mut admin, "alice", "alice-password").await;
        for topic in topics {
            admin.create_topic(topic, 1).await;
        }
        let alice = login(node.kafka_addr(), "alice", "alice-password").await;
        Self { admin, alice, node, _data: data }
    }

    pub(crate) async fn stop(self) {
        drop((self.admin, self.alice));
        self.node.shutdown().await;
    }

    pub(crate) async fn allow(&mut self, operation: Op, on: On) {
        self.add_acl(3, operation, on).await;
    }

    pub(crate) async fn deny(&mut self, operation: Op, on: On) {
        self.add_acl(2, operation, on).await;
    }

    async fn add_acl(&mut self, permission: i8, operation: Op, on: On) {
        let (kind, name) = match on {
            On::Topic(name) => (2, name),
            On::Group(name) => (3, name),
            On::Cluster => (4, "kafka-cluster"),
            On::TransactionalId(name) => (5, name),
        };
        let literal = AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_resource_pattern_type(3)
            .with_principal(text("User:alice"))
            .with_host(text("*"))
            .with_operation(operation as i8)
            .with_permission_type(permission);
        let request = CreateAclsRequest::default().with_creations(vec![literal]);
        assert_eq!(self.admin.ask(&request, 3).await.results[0].error_code, 0);
    }

    /// The id of a topic, if it exists.
    pub(crate) async fn topic_id(&mut self, name: &str) -> Option<Uuid> {
        let all = self.admin.ask(&MetadataRequest::default().with_topics(None), 12).await;
        all.topics.iter().find(|topic| topic.name == Some(topic_name(name))).map(|t| t.topic_id)
    }
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

async fn create(client: &mut Client, name: &str) -> CreatableTopicResult {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(1)
        .with_replication_factor(1);
    client.ask(&CreateTopicsRequest::default().with_topics(vec![topic]), 7).await.topics.remove(0)
}

#[tokio::test]
async fn creating_a_topic_needs_create_on_it_or_on_the_cluster() {
    let mut node = Secured::start(&["taken"]).await;
    for name in ["taken", "new", "not valid"] {
        assert_eq!(create(&mut node.alice, name).await.error_code, TOPIC_DENIED, "{name}");
    }
    assert_eq!(node.topic_id("new").await, None);

    node.allow(Op::Create, On::Topic("new")).await;
    let created = create(&mut node.alice, "new").await;
    assert_eq!((created.error_code, created.topic_config_error_code), (0, TOPIC_DENIED));
    assert_eq!((created.num_partitions, created.configs), (-1, Some(Vec::new())));
    assert_eq!(node.topic_id("new").await, Some(created.topic_id));

    node.allow(Op::Create, On::Cluster).await;
    node.allow(Op::DescribeConfigs, On::Topic("other")).await;
    let created = create(&mut node.alice, "other").await;
    assert_eq!(
        (created.error_code, created.topic_config_error_code, created.num_partitions),
        (0, 0, 1)
    );
    assert!(!created.configs.unwrap().is_empty());
    node.stop().await;
}

/// The error code, name and id of each result.
async fn delete(
    client: &mut Client,
    topics: &[(Option<&str>, Uuid)],
) -> Vec<(i16, Option<String>, Uuid)> {
    let topic = |(name, id): &(Option<&str>, Uuid)| {
        DeleteTopicState::default().with_name(name.map(topic_name)).with_topic_id(*id)
    };
    let request = DeleteTopicsRequest::default().with_topics(topics.iter().map(topic).collect());
    let results = client.ask(&request, 6).await.responses.into_iter();
    results.map(|r| (r.error_code, r.name.map(|name| name.to_string()), r.topic_id)).collect()
}

#[tokio::test]
async fn a_denied_deletion_reveals_only_what_may_be_described() {
    let mut node = Secured::start(&["t", "u"]).await;
    let (id, nil) = (node.topic_id("t").await.unwrap(), Uuid::nil());
    let named = |code, name: &str, id| (code, Some(name.to_owned()), id);
    assert_eq!(
        delete(&mut node.alice, &[(Some("t"), nil), (None, id), (Some("missing"), nil)]).await,
        [
            named(TOPIC_DENIED, "t", nil),
            (TOPIC_DENIED, None, id),
            named(TOPIC_DENIED, "missing", nil)
        ]
    );

    node.allow(Op::Describe, On::Topic("*")).await;
    assert_eq!(
        delete(&mut node.alice, &[(Some("u"), nil), (None, id), (Some("missing"), nil)]).await,
        [
            named(TOPIC_DENIED, "u", nil),
            named(TOPIC_DENIED, "t", id),
            named(UNKNOWN_TOPIC, "missing", nil)
        ]
    );

    node.allow(Op::Delete, On::Topic("t")).await;
    assert_eq!(delete(&mut node.alice, &[(None, id)]).await, [named(0, "t", id)]);
    node.allow(Op::Delete, On::Cluster).await;
    assert_eq!(delete(&mut node.alice, &[(Some("u"), nil)]).await[0].0, 0);
    assert_eq!((node.topic_id("t").await, node.topic_id("u").await), (None, None));
    node.stop().await;
}

/// The error codes of CreatePartitions and DeleteRecords.
async fn grow_and_trim(client: &mut Client, name: &str) -> (i16, i16) {
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(2)
        .with_assignments(None);
    let grow = CreatePartitionsRequest::default().with_topics(vec![topic]).with_validate_only(true);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(name))
        .with_partitions(vec![DeleteRecordsPartition::default()]);
    let trim = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let grown = client.ask(&grow, 3).await.results[0].error_code;
    (grown, client.ask(&trim, 2).await.topics[0].partitions[0].error_code)
}

#[tokio::test]
async fn adding_partitions_needs_alter_and_deleting_records_needs_delete() {
    let mut node = Secured::start(&["t"]).await;
    assert_eq!(grow_and_trim(&mut node.alice, "t").await, (TOPIC_DENIED, TOPIC_DENIED));
    assert_eq!(grow_and_trim(&mut node.alice, "missing").await, (TOPIC_DENIED, TOPIC_DENIED));
    node.allow(Op::Alter, On::Topic("*")).await;
    assert_eq!(grow_and_trim(&mut node.alice, "t").await, (0, TOPIC_DENIED));
    node.allow(Op::Delete, On::Topic("*")).await;
    assert_eq!(grow_and_trim(&mut node.alice, "t").await, (0, 0));
    assert_eq!(grow_and_trim(&mut node.alice, "missing").await, (UNKNOWN_TOPIC, UNKNOWN_TOPIC));
    node.stop().await;
}

/// The error codes of DescribeConfigs, IncrementalAlterConfigs and AlterConfigs.
async fn config_codes(client: &mut Client, kind: i8, name: &str, config: &str) -> [i16; 3] {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let described = client.ask(&request, 4).await.results.remove(0);
    assert!(described.error_code == 0 || described.configs.is_empty());
    let (edited, _) = edit(client, kind, name, &[(config, SET, "50000")]).await;
    let resource =
        AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    [described.error_code, edited, client.ask(&request, 2).await.responses[0].error_code]
}

#[tokio::test]
async fn configs_belong_to_their_topic_or_group_or_to_the_cluster() {
    let cases = [
        (configs::TOPIC, "t", "retention.ms", On::Topic("t"), TOPIC_DENIED),
        (32, "g", "consumer.session.timeout.ms", On::Group("g"), GROUP_DENIED),
        (configs::BROKER, "", "log.retention.ms", On::Cluster, CLUSTER_DENIED),
    ];
    let mut node = Secured::start(&["t"]).await;
    let alice = &mut node.alice;
    assert_eq!(
        config_codes(alice, configs::TOPIC, "missing", "retention.ms").await,
        [TOPIC_DENIED; 3]
    );
    assert_eq!(config_codes(alice, 16, "metrics", "interval.ms").await, [CLUSTER_DENIED; 3]);
    for (kind, name, config, on, denied) in cases {
        assert_eq!(config_codes(&mut node.alice, kind, name, config).await, [denied; 3]);
        node.allow(Op::DescribeConfigs, on).await;
        assert_eq!(config_codes(&mut node.alice, kind, name, config).await, [0, denied, denied]);
        node.allow(Op::AlterConfigs, on).await;
        assert_eq!(config_codes(&mut node.alice, kind, name, config).await, [0; 3]);
    }
    assert_eq!(config_codes(&mut node.alice, 16, "metrics", "interval.ms").await, [0; 3]);
    node.stop().await;
}

/// The body of the response to a request that kafka-protocol cannot encode. Both headers are flexible.
pub(crate) async fn ask_raw(client: &mut Client, key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let header =
        [&key.to_be_bytes()[..], &version.to_be_bytes(), &[0, 0, 0, 9, 0xff, 0xff, 0]].concat();
    client.send_frame(&[&header[..], body].concat()).await;
    client.receive_frame().await.unwrap()[5..].to_vec()
}

#[tokio::test]
async fn log_dirs_health_and_cluster_operations_need_describe_on_the_cluster() {
    let mut node = Secured::start(&["t"]).await;
    let dirs = DescribeLogDirsRequest::default().with_topics(None);
    let cluster =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    node.allow(Op::Create, On::Cluster).await;
    for (version, code) in [(1, 0), (4, CLUSTER_DENIED)] {
        let denied = node.alice.ask(&dirs, version).await;
        assert_eq!((denied.error_code, denied.results.len()), (code, 0));
    }
    // Version 5: throttle time, error code, no results, no tags.
    assert_eq!(ask_raw(&mut node.alice, 35, 5, &[0, 0]).await, [0, 0, 0, 0, 0, 31, 1, 0]);
    // DescribeHealth: only field 9, the error code.
    let health_denied = [9 << 3, 31];
    assert_eq!(ask_raw(&mut node.alice, 10_001, 0, &[]).await, health_denied);
    let described = node.alice.ask(&cluster, 1).await;
    assert_eq!((described.brokers.len(), described.cluster_authorized_operations), (1, 0));

    node.allow(Op::Describe, On::Cluster).await;
    assert_eq!(node.alice.ask(&dirs, 4).await.results[0].topics.len(), 1);
    assert!(ask_raw(&mut node.alice, 10_001, 0, &[]).await.len() > health_denied.len());
    let operations = node.alice.ask(&cluster, 1).await.cluster_authorized_operations;
    assert_eq!(operations, (1 << Op::Create as i32) | (1 << Op::Describe as i32));
    node.stop().await;
}
