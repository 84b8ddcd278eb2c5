//! What Strimzi and Cruise Control rely on: a cordoned broker gets no new replicas, and a removed throttle is not listed.

use jangbu_server::Node;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, DescribeLogDirsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;

use super::configs::{BROKER, SET, TOPIC, described as config, edit, set};
use super::forming::{Plan, stop_all, tells};
use super::harness::{Client, start};
use super::replication::{catch_up, create, described, reassign, topic};

const CORDONED: &str = "cordoned.log.dirs";
const DELETE: i8 = 1;

/// The broker's directory, and whether it is cordoned.
async fn log_dir(client: &mut Client) -> (String, bool) {
    let dir = client.ask(&DescribeLogDirsRequest::default(), 5).await.results.remove(0);
    (dir.log_dir.to_string(), dir.is_cordoned)
}

async fn create_on(node: &Node, name: &str, brokers: &[i32]) -> i16 {
    let ids = brokers.iter().copied().map(BrokerId).collect();
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(ids);
    create(node, topic(name, -1, -1).with_assignments(vec![assignment])).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cordoned_or_draining_broker_keeps_its_replicas_and_gets_no_others() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    let (node, mut client) = (&nodes[1], Client::connect(&nodes[1]).await);
    let refused = ResponseError::InvalidReplicaAssignment.code();
    for (name, value) in [(CORDONED, "*"), ("jangbu.draining", "true")] {
        let [old, new] = ["old", "new"].map(|age| format!("{age}-{name}"));
        assert_eq!(create_on(node, &old, &[1, 2]).await, 0);
        set(&mut client, BROKER, "2", name, value).await;
        let too_many = ResponseError::InvalidReplicationFactor.code();
        if name == CORDONED {
            assert_eq!(create(node, topic(&new, 2, -1)).await.0, too_many, "the default stays 3");
        }
        let factor = if name == CORDONED { 2 } else { -1 };
        assert_eq!(create(node, topic(&new, 2, factor)).await, (0, 2));
        let more = CreatePartitionsTopic::default()
            .with_name(TopicName(StrBytes::from_string(new.clone())))
            .with_assignments(None)
            .with_count(6);
        let request = CreatePartitionsRequest::default().with_topics(vec![more]);
        assert_eq!(client.ask(&request, 3).await.results[0].error_code, 0);
        catch_up(node).await;
        let partitions = described(node, &new).await;
        assert_eq!(partitions.len(), 6);
        assert!(partitions.iter().all(|it| !it.replica_nodes.contains(&BrokerId(2))), "{name}");
        assert_eq!(create(node, topic("wide", 1, 3)).await.0, too_many);
        assert_eq!(create_on(node, "chosen", &[1, 2, 3]).await, refused);
        assert_eq!(reassign(node, &new, Some(&[1, 2, 3])).await, refused);
        assert_eq!(reassign(node, &old, Some(&[3, 2])).await, 0);
        assert_eq!(edit(&mut client, BROKER, "2", &[(name, DELETE, "")]).await.0, 0);
    }
    assert_eq!(create(node, topic("wide", 1, 3)).await, (0, 3));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_during_a_drain_gives_no_topic_a_sole_replica() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    set(&mut Client::connect(&nodes[1]).await, BROKER, "2", "jangbu.draining", "true").await;
    stop_all(nodes.split_off(2)).await;
    tells(&nodes[0], &[1, 2]).await;
    catch_up(&nodes[0]).await;
    let refused = ResponseError::InvalidReplicationFactor.code();
    assert_eq!(create(&nodes[0], topic("t", 1, -1)).await.0, refused);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cordon_names_the_directory_of_one_broker_and_describe_log_dirs_shows_it() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let (own, _) = log_dir(&mut client).await;
    for (broker, value, why) in [
        ("", "*", "broker id must be specified"),
        ("1", "/elsewhere", "Invalid entry"),
        ("1", &format!("*,{own}"), "must not contain other values"),
    ] {
        let (code, message) = edit(&mut client, BROKER, broker, &[(CORDONED, SET, value)]).await;
        assert!(code == ResponseError::InvalidRequest.code() && message.contains(why), "{message}");
    }
    for (value, is_cordoned) in [("*", true), ("", false), (&own, true)] {
        set(&mut client, BROKER, "1", CORDONED, value).await;
        assert_eq!(log_dir(&mut client).await.1, is_cordoned, "{value}");
    }
    drop(client);
    node.shutdown().await;
    let node = start(dir.path()).await;
    assert!(log_dir(&mut Client::connect(&node).await).await.1, "it survives a restart");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_throttle_is_not_listed_or_is_empty_or_static() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    for (kind, of, name, value, afterwards) in [
        (BROKER, "1", "follower.replication.throttled.rate", "5", "none"),
        (BROKER, "", "follower.replication.throttled.rate", "5", "none"),
        (BROKER, "1", "leader.replication.throttled.rate", "5", "/4"),
        (TOPIC, "t", "follower.replication.throttled.replicas", "0:1", "/5"),
        (TOPIC, "t", "leader.replication.throttled.replicas", "0:1", "/5"),
    ] {
        let before = config(&mut client, kind, of, name).await;
        assert!(before.ends_with(afterwards) && (kind == BROKER || before == "/5"), "{before}");
        set(&mut client, kind, of, name, value).await;
        assert!(config(&mut client, kind, of, name).await.starts_with(&format!("{value}/")));
        assert_eq!(edit(&mut client, kind, of, &[(name, DELETE, "")]).await.0, 0);
        assert_eq!(config(&mut client, kind, of, name).await, before, "{name}");
    }
    node.shutdown().await;
}
