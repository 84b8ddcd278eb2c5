//! A group has one owner: it is read-only while it is mirrored, and any other name is this cluster's.
//!
//! Not here: when a copied position applies (`positions.rs`).

use jangbu_client::TopicPartition;

use super::side::{READ_ONLY, Side, block_on, find, lasting, names};
use crate::harness::until;
use crate::requests::{ask, request, text};

/// A source on which each of `groups` has read the first of four orders, and its standby.
fn linked(groups: &[&str]) -> (Side, Side) {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\nd\n");
    groups.iter().for_each(|group| old.commit(group, "orders", 1));
    new.link_to(&old);
    new.shows("orders", "a\nb\nc\nd\n");
    groups.iter().for_each(|group| new.reaches(group, "orders", 1));
    (old, new)
}

fn delete_once(side: &Side, group: &'static str) -> i16 {
    let delete = request!(DeleteGroupsRequest { groups_names = vec![text(group)]; });
    ask(side.0.address(0), &delete, 2).results[0].error_code
}

fn commit_in_transaction(side: &Side, group: &'static str) -> i16 {
    let broker = side.0.address(0);
    // The client waits for the transaction coordinator.
    block_on(async { side.client().await.transactional_producer(lasting("job")).await.map(drop) })
        .unwrap();
    let init = request!(InitProducerIdRequest {
        transactional_id = Some(text("job")); transaction_timeout_ms = 60_000;
    });
    let job = until("the producer has an id", || {
        Some(ask(broker, &init, 4)).filter(|it| it.error_code == 0)
    });
    let add = request!(AddOffsetsToTxnRequest {
        transactional_id = text("job"); group_id = text(group);
        producer_id = job.producer_id; producer_epoch = job.producer_epoch;
    });
    assert_eq!(ask(broker, &add, 3).error_code, 0);
    let commit = request!(TxnOffsetCommitRequest {
        transactional_id = text("job"); group_id = text(group);
        producer_id = job.producer_id; producer_epoch = job.producer_epoch;
        topics { name = text("orders"); partitions { committed_offset = 4; } }
    });
    ask(broker, &commit, 3).topics[0].partitions[0].error_code
}

#[track_caller]
fn assert_refuses_consumers(side: &Side, group: &'static str) {
    let broker = side.0.address(0);
    let join = request!(JoinGroupRequest {
        group_id = text(group); protocol_type = text("consumer");
        session_timeout_ms = 60_000; rebalance_timeout_ms = 100; protocols { name = text("range"); }
    });
    assert_eq!(ask(broker, &join, 5).error_code, READ_ONLY, "JoinGroup");
    let heartbeat = request!(ConsumerGroupHeartbeatRequest {
        group_id = text(group); member_id = text("warm"); rebalance_timeout_ms = 100;
        subscribed_topic_names = Some(vec![text("orders")]); topic_partitions = Some(Vec::new());
    });
    assert_eq!(ask(broker, &heartbeat, 1).error_code, READ_ONLY, "ConsumerGroupHeartbeat");
    assert_eq!(side.commit_once(group, "orders", 4), READ_ONLY, "OffsetCommit");
    assert_eq!(commit_in_transaction(side, group), READ_ONLY, "TxnOffsetCommit");
    let offsets = request!(OffsetDeleteRequest {
        group_id = text(group); topics { name = text("orders"); partitions {} }
    });
    assert_eq!(ask(broker, &offsets, 0).error_code, READ_ONLY, "OffsetDelete");
    assert_eq!(delete_once(side, group), READ_ONLY, "DeleteGroups");
}

#[test]
fn a_mirrored_consumer_group_is_read_only_until_the_failover() {
    let (mut old, mut new) = linked(&["billing"]);
    assert_refuses_consumers(&new, "billing");
    assert_eq!(new.position("billing", "orders"), Some(1));
    assert!(new.ok("group describe billing").contains("link old"));
    for line in ["group reset billing --all-topics --to-latest", "group delete billing"] {
        new.refuses(line, 1, "link old");
    }

    old.0.kill(0);
    new.crash();
    // A coordinator that is still loading responds with the same code.
    new.reaches("billing", "orders", 1);
    assert_refuses_consumers(&new, "billing");
    if find(&new.fail_over(""), "pending-handover").is_none() {
        assert_eq!(new.commit_once("billing", "orders", 1), 0);
    }
    assert_eq!(new.ok("consume orders --group billing --count 3"), "b\nc\nd\n");
    assert!(new.json("group describe billing")["link"].is_null());
}

#[test]
fn a_mirrored_share_group_is_read_only_until_the_failover() {
    let (old, new) = linked(&[]);
    old.ok("group reset workers --share --topic orders --to-offset 1");
    new.share_reaches("workers", 1);
    let (broker, group) = (new.0.address(0), "workers");
    let join = request!(ShareGroupHeartbeatRequest {
        group_id = text(group); member_id = text("warm");
        subscribed_topic_names = Some(vec![text("orders")]);
    });
    assert_eq!(ask(broker, &join, 1).error_code, READ_ONLY, "ShareGroupHeartbeat");
    let reset = request!(AlterShareGroupOffsetsRequest {
        group_id = text(group);
        topics { topic_name = text("orders"); partitions { start_offset = 4; } }
    });
    assert_eq!(ask(broker, &reset, 0).error_code, READ_ONLY, "AlterShareGroupOffsets");
    let offsets = request!(DeleteShareGroupOffsetsRequest {
        group_id = text(group); topics { topic_name = text("orders"); }
    });
    assert_eq!(ask(broker, &offsets, 0).error_code, READ_ONLY, "DeleteShareGroupOffsets");
    assert_eq!(delete_once(&new, group), READ_ONLY, "DeleteGroups");
    assert_eq!(new.json("group describe workers")["link"], "old");

    new.fail_over("");
    assert_eq!(new.ok("consume orders --share --group workers --follow --count 3"), "b\nc\nd\n");
}

#[test]
fn a_trial_under_a_new_name_keeps_its_position_through_a_restart_and_a_failover() {
    let (mut old, mut new) = linked(&["billing"]);
    assert_eq!(new.ok("consume orders --group trial --from-beginning --count 2"), "a\nb\n");
    assert_eq!(names(&new.check()), [""; 0]);
    old.0.kill(0);
    new.crash();
    assert_eq!(new.ok("consume orders --group trial --count 1"), "c\n");
    assert_eq!(find(&new.fail_over(""), "rewound-group"), None);
    assert_eq!(["trial", "billing"].map(|it| new.position(it, "orders")), [3, 1].map(Some));
}

#[test]
fn a_group_that_the_source_deletes_goes_away_and_frees_its_name() {
    let (old, new) = linked(&["billing"]);
    old.ok("group reset workers --share --topic orders --to-offset 1");
    new.share_reaches("workers", 1);
    old.ok("group delete billing workers");
    ["billing", "workers"].into_iter().for_each(|group| new.loses_group(group));

    new.commit("billing", "orders", 3);
    new.ok("group reset workers --share --topic orders --to-offset 3");
    assert_eq!(names(&new.check()), [""; 0]);
    assert_eq!(new.position("billing", "orders"), Some(3));
    new.share_reaches("workers", 3);
}

#[test]
fn a_name_that_both_clusters_use_refuses_the_creation_and_the_promotion() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    for (side, topic) in [(&old, "orders"), (&new, "own")] {
        side.put(&format!("produce {topic}"), "a\nb\n");
        side.commit("billing", topic, 1);
    }
    assert_eq!(names(&new.obstacles(&old.link(""))), ["shared-group:billing"]);
    new.ok("group delete billing");
    new.link_to(&old);
    new.reaches("billing", "orders", 1);

    new.commit("young", "orders", 1);
    old.commit("young", "orders", 2);
    assert_eq!(names(&new.obstacles("link promote old")), ["shared-group:young"]);
    assert_eq!(new.commit_once("young", "orders", 1), 0, "it stays this cluster's");
    new.ok("link promote old --waive shared-group:young");
    assert_eq!(new.position("young", "orders"), Some(1));
}

#[test]
fn a_failover_moves_a_shared_group_to_the_start_unless_that_is_waived() {
    let (mut old, mut new) = linked(&[]);
    let groups = ["moved", "kept"];
    new.put("produce own", "a\n");
    for group in groups {
        new.commit(group, "own", 1);
        new.commit(group, "orders", 3);
        old.commit(group, "orders", 1);
    }
    let previewed =
        ["rewound-group:kept", "rewound-group:moved", "shared-group:kept", "shared-group:moved"];
    assert_eq!(names(&new.check()), previewed);
    old.0.kill(0);
    new.crash();
    new.reaches("moved", "orders", 3);

    let findings = new.fail_over("--waive shared-group:kept");
    assert!(find(&findings, "rewound-group:moved").is_some(), "{findings}");
    assert_eq!(find(&findings, "rewound-group:kept"), None);
    assert_eq!(groups.map(|group| new.position(group, "orders")), [0, 3].map(Some));
    assert_eq!(groups.map(|group| new.position(group, "own")), [Some(1); 2]);
}

#[test]
fn promoting_a_topic_hands_over_the_groups_that_read_no_mirror_or_are_named() {
    let groups = ["only", "both", "named", "kept"];
    let (old, new) = linked(&groups);
    old.put("produce clicks", "a\nb\n");
    for group in ["both", "named"] {
        old.commit(group, "clicks", 1);
        new.reaches(group, "clicks", 1);
    }
    let line = "link promote old --topic orders --group named --keep-group kept";
    let staying = ["mirrored-group:both", "mirrored-group:kept"];
    assert_eq!(names(&new.json(&format!("{line} --dry-run"))["not_protected"]), staying);
    assert_eq!(names(&new.json(line)["findings"]), staying);
    let commit = |offset| groups.map(|group| new.commit_once(group, "orders", offset));
    assert_eq!(commit(3), [0, READ_ONLY, 0, READ_ONLY]);

    old.commit("both", "clicks", 2);
    new.reaches("both", "clicks", 2);
    new.ok("link promote old");
    assert_eq!(groups.map(|group| new.position(group, "orders")), [3, 1, 3, 1].map(Some));
    assert_eq!(commit(4), [0; 4]);
}

#[test]
fn a_failover_gives_a_group_the_start_of_each_partition_in_which_it_has_no_position() {
    let (mut old, new) = linked(&["billing"]);
    old.ok("topic create unread");
    old.ok("topic grow orders --partitions 2");
    old.put("produce orders --partition 1", "e\nf\n");
    until("the new partition is copied", || new.read("orders").contains('f').then_some(()));
    old.ok("topic trim orders --before-offset 1");
    until("the log start follows", || (!new.read("orders").contains('e')).then_some(()));
    new.check();
    old.0.kill(0);
    new.fail_over("");
    let expected = [0, 1].map(|index| (TopicPartition::new("orders", index), 1));
    assert_eq!(new.positions("billing"), expected.into());
}
