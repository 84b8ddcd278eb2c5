//! What tools ask about a cluster: its metadata group, its producers, what has configs, its features.

use jangbu_server::{Config, Node};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, ApiVersionsRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteTopicsRequest, DescribeLogDirsRequest, DescribeProducersRequest, DescribeQuorumRequest,
    DescribeQuorumResponse, DescribeUserScramCredentialsRequest, ListConfigResourcesRequest,
    ListOffsetsRequest, MetadataRequest, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;

use super::forming::{Plan, stop_all};
use super::harness::{Client, Sequence, batch, config, start, start_node, topic_name};
use super::replication::{create, described, topic, until};

const INVALID_REQUEST: i16 = 42;

async fn quorum(node: &Node, topic: &str, version: i16) -> DescribeQuorumResponse {
    let asked = TopicData::default()
        .with_topic_name(topic_name(topic))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![asked]);
    Client::connect(node).await.ask(&request, version).await
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_request_names_twice_is_refused_and_the_rest_is_done() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    for name in ["a", "b"] {
        client.create_topic(name, 1).await;
    }
    let names = ["a", "b", "a"];

    let more = |name| {
        CreatePartitionsTopic::default()
            .with_name(topic_name(name))
            .with_count(2)
            .with_assignments(None)
    };
    let request = CreatePartitionsRequest::default()
        .with_topics(names.map(more).into())
        .with_timeout_ms(10_000);
    let results = client.ask(&request, 3).await.results;
    let codes: Vec<_> = results.iter().map(|r| (r.name.as_str(), r.error_code)).collect();
    assert_eq!(codes, [("a", INVALID_REQUEST), ("b", 0)]);

    let partitions = |_| ListOffsetsPartition::default().with_timestamp(-1);
    let asked = |name| {
        let count = if name == "a" { 2 } else { 1 };
        ListOffsetsTopic::default()
            .with_name(topic_name(name))
            .with_partitions((0..count).map(partitions).collect())
    };
    let request = ListOffsetsRequest::default().with_topics(vec![asked("a"), asked("b")]);
    let topics = client.ask(&request, 7).await.topics;
    let codes = topics.iter().flat_map(|topic| topic.partitions.iter().map(|p| p.error_code));
    assert_eq!(codes.collect::<Vec<_>>(), [INVALID_REQUEST, 0]);

    let request = DeleteTopicsRequest::default()
        .with_topic_names(names.map(topic_name).into())
        .with_timeout_ms(10_000);
    let results = client.ask(&request, 5).await.responses;
    let codes = results.iter().map(|r| (r.name.as_ref().unwrap().as_str(), r.error_code));
    assert_eq!(codes.collect::<Vec<_>>(), [("a", INVALID_REQUEST), ("b", 0)]);

    let id = client.ask(&MetadataRequest::default().with_topics(None), 12).await.topics[0].topic_id;
    let by_name = DeleteTopicState::default().with_name(Some(topic_name("a")));
    let by_id = DeleteTopicState::default().with_name(None).with_topic_id(id);
    let request = DeleteTopicsRequest::default().with_topics(vec![by_name, by_id]);
    let results = client.ask(&request, 6).await.responses;
    assert_eq!(results.iter().map(|r| r.error_code).collect::<Vec<_>>(), [INVALID_REQUEST]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_tells_the_same_of_the_metadata_group() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    // Leaders change until all is quiet; then whoever is asked must say the same.
    until("three nodes agree on a leader, and its followers are level", async || {
        let mut told = Vec::new();
        for node in &nodes {
            let response = quorum(node, "__cluster_metadata", 2).await;
            assert_eq!(response.error_code, 0, "{:?}", response.error_message);
            assert!(response.nodes.iter().all(|node| &*node.listeners[0].name == "PEER"));
            let group = &response.topics[0].partitions[0];
            let mut voters: Vec<i32> =
                group.current_voters.iter().map(|voter| voter.replica_id.0).collect();
            voters.sort_unstable();
            assert_eq!((voters, group.observers.len()), (vec![1, 2, 3], 0));
            let ends = group.current_voters.iter().map(|voter| voter.log_end_offset);
            let level = ends.clone().min() == ends.max();
            let leader = group.leader_id;
            let own = group.current_voters.iter().find(|voter| voter.replica_id == leader).unwrap();
            assert!(own.last_caught_up_timestamp > 0 && own.log_end_offset > 0);
            assert!(group.high_watermark <= own.log_end_offset);
            told.push((leader, group.leader_epoch, level));
        }
        (told.iter().all(|one| *one == told[0]) && told[0].2).then_some(())
    })
    .await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_of_another_topic_is_unknown() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    for version in 0..=2 {
        let response = quorum(&node, "t", version).await;
        assert_eq!(response.topics[0].partitions[0].error_code, 3);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_producers_of_a_partition_are_told_with_their_last_sequence() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    for first in [0, 2] {
        let sequence = Sequence { producer_id: 7, first };
        assert_eq!(client.produce("t", 0, batch(&["a", "b"], sequence)).await.error_code, 0);
    }
    let asked = ["t", "nothing"].map(|name| {
        TopicRequest::default().with_name(topic_name(name)).with_partition_indexes(vec![0, 1])
    });
    let request = DescribeProducersRequest::default().with_topics(asked.to_vec());
    let response = client.ask(&request, 0).await;
    let codes = |topic: usize| {
        response.topics[topic].partitions.iter().map(|p| p.error_code).collect::<Vec<_>>()
    };
    assert_eq!((codes(0), codes(1)), (vec![0, 3], vec![3, 3]));
    let [producer] = response.topics[0].partitions[0].active_producers.as_slice() else {
        panic!("one producer has written");
    };
    assert_eq!((producer.producer_id.0, producer.producer_epoch), (7, 0));
    assert_eq!((producer.last_sequence, producer.last_timestamp), (3, 1_001));
    assert_eq!((producer.coordinator_epoch, producer.current_txn_start_offset), (-1, -1));
    node.shutdown().await;
}

/// Types and names.
type Named<'a> = &'a [(i8, &'a str)];

#[tokio::test(flavor = "multi_thread")]
async fn whoever_creates_a_topic_may_leave_its_size_to_the_broker() {
    let dir = tempdir().unwrap();
    let node = start_node(Config { num_partitions: 3, ..config(dir.path()) }).await.unwrap();
    let mut client = Client::connect(&node).await;
    for version in 2..=7 {
        let name = topic_name(&format!("t{version}"));
        let topic = CreatableTopic::default()
            .with_name(name.clone())
            .with_num_partitions(-1)
            .with_replication_factor(-1);
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        assert_eq!(client.ask(&request, version).await.topics[0].error_code, 0, "{version}");
        let asked = MetadataRequestTopic::default().with_name(Some(name));
        let request = MetadataRequest::default().with_topics(Some(vec![asked]));
        let partitions = &client.ask(&request, 9).await.topics[0].partitions;
        assert_eq!((partitions.len(), partitions[0].replica_nodes.len()), (3, 1), "{version}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_and_brokers_are_listed_as_what_has_configs() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    let cases: [(&[i8], Named<'_>); 5] = [
        (&[], &[(2, "t"), (4, "1")]),
        (&[2], &[(2, "t")]),
        (&[4], &[(4, "1")]),
        (&[8, 16, 32], &[]),
        (&[4, 2], &[(2, "t"), (4, "1")]),
    ];
    for (types, expected) in cases {
        let request = ListConfigResourcesRequest::default().with_resource_types(types.to_vec());
        let response = client.ask(&request, 1).await;
        let named: Vec<(i8, &str)> = response
            .config_resources
            .iter()
            .map(|resource| (resource.resource_type, &*resource.resource_name))
            .collect();
        assert_eq!((response.error_code, &*named), (0, expected), "{types:?}");
    }
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![2, 77]);
    assert_eq!(client.ask(&request, 1).await.error_code, 35);
    let metrics = client.ask(&ListConfigResourcesRequest::default(), 0).await;
    assert_eq!((metrics.error_code, metrics.config_resources.len()), (0, 0));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn api_versions_reports_kafkas_metadata_version_and_the_clusters_own() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("test"))
        .with_client_software_version(StrBytes::from_static_str("1"));
    for version in [3, 4] {
        let response = client.ask(&request, version).await;
        assert_eq!(response.finalized_features_epoch, 14, "a new cluster has the current version");
        let supported = response.supported_features.iter();
        let supported: Vec<_> =
            supported.map(|f| (&*f.name, f.min_version, f.max_version)).collect();
        assert_eq!(supported[1..3], [("jangbu.version", 13, 14), ("metadata.version", 33, 33)]);
        let min = i16::from(version < 4);
        assert_eq!(
            supported[3..],
            [
                ("share.version", min, 2),
                ("streams.version", min, 1),
                ("transaction.version", min, 2)
            ]
        );
        let finalized = response.finalized_features.iter();
        let finalized: Vec<_> = finalized.map(|f| (&*f.name, f.max_version_level)).collect();
        assert_eq!(finalized[1..3], [("jangbu.version", 14), ("metadata.version", 33)]);
        assert_eq!(
            finalized[3..],
            [("share.version", 2), ("streams.version", 1), ("transaction.version", 2)]
        );
        let same = finalized.iter().map(|(name, level)| {
            let name = StrBytes::from_string((*name).to_owned());
            FeatureUpdateKey::default().with_feature(name).with_max_version_level(*level)
        });
        let update = UpdateFeaturesRequest::default().with_feature_updates(same.collect());
        assert_eq!(client.ask(&update, 2).await.error_code, 0);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_can_be_moved_only_to_the_log_directory_that_it_is_in() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 1)).await, (0, 1));
    let holder = described(&nodes[0], "t").await[0].replica_nodes[0].0;
    for (node, version) in nodes.iter().flat_map(|node| [(node, 1), (node, 2)]) {
        let mut client = Client::connect(node).await;
        let dirs = client.ask(&DescribeLogDirsRequest::default(), 4).await;
        let own = dirs.results[0].log_dir.clone();
        let mut code = async |path: &StrBytes, name: &str, index: i32| {
            let topic = AlterReplicaLogDirTopic::default().with_name(topic_name(name));
            let topics = vec![topic.with_partitions(vec![index])];
            let dir = AlterReplicaLogDir::default().with_path(path.clone()).with_topics(topics);
            let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
            let result = client.ask(&request, version).await.results.remove(0);
            assert_eq!((&**result.topic_name, result.partitions[0].partition_index), (name, index));
            result.partitions[0].error_code
        };
        assert_eq!(code(&own, "t", 0).await, if node.id() == holder { 0 } else { 9 });
        for (name, index) in [("t", 1), ("t", -1), ("missing", 0)] {
            assert_eq!(code(&own, name, index).await, 3);
        }
        assert_eq!(code(&StrBytes::from_static_str("/elsewhere"), "t", 0).await, 57);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_feature_can_be_changed_and_the_response_says_why() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let update = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("metadata.version"))
        .with_max_version_level(1);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let why = "Invalid update version 1 for feature metadata.version.";
    for version in 0..=2 {
        let response = client.ask(&request, version).await;
        assert_eq!((response.error_code, response.results.len()), (95, 0));
        assert!(response.error_message.unwrap().contains(why));
    }
    let same = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("group.version"))
        .with_max_version_level(1);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![same]);
    let response = client.ask(&request, 1).await;
    assert_eq!((response.error_code, response.results[0].error_code), (0, 0), "it has this level");
    assert_eq!(client.ask(&request, 2).await.error_code, 0);
    let empty = client.ask(&UpdateFeaturesRequest::default(), 1).await;
    assert_eq!(empty.error_code, 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_user_has_scram_credentials() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let named = |name: &'static str| UserName::default().with_name(StrBytes::from_static_str(name));
    for everyone in [None, Some(Vec::new())] {
        let request = DescribeUserScramCredentialsRequest::default().with_users(everyone);
        let response = client.ask(&request, 0).await;
        assert_eq!((response.error_code, response.results.len()), (0, 0));
    }
    let users = Some(vec![named("b"), named("a"), named("b"), named("")]);
    let request = DescribeUserScramCredentialsRequest::default().with_users(users);
    let response = client.ask(&request, 0).await;
    let told: Vec<_> = response.results.iter().map(|user| (&*user.user, user.error_code)).collect();
    assert_eq!(told, [("", 91), ("a", 91), ("b", 92)]);
    let text = response.results[1].error_message.as_deref();
    assert_eq!(text, Some("Attempt to describe a user credential that does not exist: a"));
    node.shutdown().await;
}
