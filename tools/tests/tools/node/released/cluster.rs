//! A killed cluster of three opens whole, at new addresses. One of its nodes that is upgraded alone can go back.
//!
//! `scripts/fixtures/cluster` says what the archives hold.

use super::{
    AUTHORIZE, Fixture, RELEASED_VERSION, assert_is_upgraded, assert_prints_the_same,
    assert_refuses_to_hold, assert_verifies, storage_format,
};
use crate::harness::{Cli, Cluster, Node, until};

/// The cluster is not started, and must be dropped before the fixture.
fn unpack(release: &str) -> (Fixture, Cluster) {
    let fixture = Fixture::unpack(&[&format!("release-{release}-cluster")]);
    let mut cluster = Cluster::stopped(3, ["1", "2", "3"].map(|name| fixture.path(name)).into());
    cluster.flags = AUTHORIZE.iter().map(|flag| (*flag).to_owned()).collect();
    (fixture, cluster)
}

fn await_replication(cluster: &Cluster) {
    cluster.ok(&["cluster", "health", "--can-stop", "1", "--wait", "2m"]);
}

fn assert_opens_whole(fixture: &Fixture, cluster: &mut Cluster) {
    let expected = fixture.read("expected.jsonl");
    cluster.start_all();
    for at in 0..3 {
        assert_is_upgraded(cluster.node(at), cluster.data(at));
    }
    await_replication(cluster);
    assert_prints_the_same(cluster.node(0), &expected);

    // A majority now needs the node that was behind.
    cluster.terminate(0);
    assert_prints_the_same(cluster.node(2), &expected);
    cluster.node(2).ok_with(&["produce", "tail"], "after the upgrade\n");
    assert_eq!(cluster.node(2).ok(&["consume", "tail", "--offset", "2"]), "after the upgrade\n");
    cluster.running.clear();
    for at in 0..3 {
        assert_verifies(cluster.data(at));
        assert!(!cluster.data(at).join("store/lost").exists(), "a crash sets nothing aside");
    }
}

#[test]
fn the_cluster_of_0_5_0_is_held_by_one_node_and_then_opens_whole() {
    let (fixture, mut cluster) = unpack("0.5.0");
    cluster.launch(&[0, 1]);
    cluster.flags.push("--hold-version".to_owned());
    cluster.launch(&[2]);
    cluster.flags.pop();
    cluster.running.values_mut().for_each(Node::await_ready);
    await_replication(&cluster);
    assert_prints_the_same(cluster.node(0), &fixture.read("expected.jsonl"));
    for node in cluster.running.values() {
        assert_eq!(node.metric("jangbu_metadata_version"), RELEASED_VERSION);
    }
    cluster.running.clear();
    assert_opens_whole(&fixture, &mut cluster);
}

#[test]
fn the_cluster_of_0_4_0_opens_whole() {
    let (fixture, mut cluster) = unpack("0.4.0");
    assert_opens_whole(&fixture, &mut cluster);
}

#[test]
fn a_node_of_0_4_0_that_is_upgraded_alone_says_what_to_do_and_keeps_its_format() {
    let (fixture, mut cluster) = unpack("0.4.0");
    assert_eq!(storage_format(cluster.data(0)), 5);
    cluster.launch(&[0]);
    let mut node = cluster.running.remove(&0).unwrap();
    let is_advice = |line: &str| line.contains("metadata version 12") && line.contains("0.5.0");
    until("the node says what to do", || node.log().lines().any(is_advice).then_some(()));
    node.terminate();
    assert_eq!(node.first_line(), None, "the node became ready");
    assert_eq!(storage_format(cluster.data(0)), 5);
    assert_opens_whole(&fixture, &mut cluster);
}

#[test]
fn a_node_of_0_4_0_refuses_to_hold_its_version_and_touches_nothing() {
    let (fixture, mut cluster) = unpack("0.4.0");
    cluster.flags.push("--hold-version".to_owned());
    assert_refuses_to_hold(&fixture.path("1"), 12, || {
        cluster.launch(&[0]);
        cluster.running.remove(&0).unwrap()
    });
}
