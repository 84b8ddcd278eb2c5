//! A reversal makes the former source a mirror: what becomes of its topics, groups and configs.
//!
//! Not here: its ACLs (`ownership.rs`), and records that only one side has retained (`retention.rs`).

use std::net::TcpListener;
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;

use super::side::{READ_ONLY, Side, all_text, block_on, words};
use crate::harness::{Cli, Cluster, Signal, jangbu, program, signal, stdout, until, until_within};
use crate::member::Member;

#[test]
fn an_interrupted_reversal_says_that_it_must_be_repeated() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("link reverse old --brokers {}", silent.local_addr().unwrap());
    let child = jangbu().args(words(&line)).stderr(Stdio::piped()).spawn().unwrap();
    let _connection = silent.accept().unwrap();
    signal(&child, Signal::INT);
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(all_text(&output).contains("run the command again"), "{output:?}");
}

#[test]
fn a_repeated_reversal_succeeds_and_changes_nothing() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    for _ in 0..2 {
        new.ok("link reverse old");
    }
    assert_eq!(new.ok("link status --json"), "");
    new.put("produce orders", "b\n");
    old.shows("orders", "a\nb\n");
    new.refuses("link reverse other", 5, "does not exist");
}

#[test]
fn a_member_on_the_former_source_loses_its_membership_and_its_group_follows() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    old.commit("billing", "orders", 1);
    new.link_to(&old);
    new.reaches("billing", "orders", 1);
    new.fail_over("");
    old.put("produce orders", "stranded\n");
    new.put("produce orders", "b\nc\n");
    new.commit("billing", "orders", 3);
    let _member = Member::join(old.0.address(0), "billing", "orders", &[0]);
    new.ok("link reverse old --set-aside");
    // Half of its session timeout.
    until_within(Duration::from_secs(30), "the member is removed", || {
        let group = block_on(async { old.client().await.describe_group("billing").await });
        group.unwrap().members.is_empty().then_some(())
    });
    old.reaches("billing", "orders", 3);
    assert_eq!(old.commit_once("billing", "orders", 1), READ_ONLY);
    old.ok("link reverse old");
    assert_eq!(old.position("billing", "orders"), Some(3));
}

#[test]
fn a_group_that_was_deleted_before_a_reversal_is_deleted_on_the_former_source() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce jobs", "a\nb\n");
    old.commit("replay", "jobs", 2);
    new.link_to(&old);
    new.ok("link promote old");
    new.ok("group delete replay");
    old.commit("own", "jobs", 1);
    new.ok("link reverse old");
    old.loses_group("replay");
    old.protects_everything();
    assert_eq!(old.position("own", "jobs"), Some(1));
}

#[test]
fn a_reversal_does_not_turn_the_defaults_of_the_former_source_into_overrides() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    let retention =
        |side: &Side| side.json("topic describe orders")["configs"]["retention.ms"].clone();
    old.ok("config set broker every log.retention.ms=3600000");
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.ok("link reverse old");
    assert_eq!(retention(&new), "3600000");
    old.ok("link reverse old");
    assert!(retention(&old).is_null(), "{}", retention(&old));
}

#[test]
fn a_reversal_that_removes_records_moves_the_groups_of_the_former_source_to_the_start() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    for topic in ["input", "output"] {
        old.put(&format!("produce {topic}"), "a\nb\n");
    }
    new.link_to(&old);
    new.ok("link promote old");
    old.put("produce output", "stranded\n");
    ["input", "output"].into_iter().for_each(|topic| old.commit("job", topic, 2));
    let mut member = old.0.command(&words("consume input --group dead --from-beginning --follow"));
    let mut member = member.stdout(Stdio::null()).spawn().unwrap();
    old.reaches("dead", "input", 2);
    member.kill().unwrap();
    member.wait().unwrap();
    // As after an interrupted reversal, the link is there before any record is removed.
    old.ok(&new.link("--waive unmirrored-topic:*"));
    new.ok("link reverse old --discard-diverged");
    old.shows("output", "a\nb\n");
    old.protects_everything();
    old.ok("link failover old");
    for (group, topic) in [("job", "input"), ("job", "output"), ("dead", "input")] {
        assert_eq!(old.position(group, topic), Some(0), "{group} in {topic}");
    }
    assert!(!old.ok("topic list").contains("diverged"));
}

#[test]
fn positions_follow_on_a_former_source_that_was_restored() {
    let dir = TempDir::new().unwrap();
    let (url, data) = (format!("file://{}/store", dir.path().display()), dir.path().join("data"));
    let (mut old, new) = (Side::start(&["--object-store", &url]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\n");
    old.commit("copied", "orders", 1);
    new.link_to(&old);
    new.ok("link promote old");
    new.ok("link reverse old");
    old.ok("backup now");
    old.0.kill(0);
    stdout(jangbu().args(["restore", "--from", &url, "--data"]).arg(&data).output().unwrap());
    let mut restored = Side(Cluster::stopped(0, vec![data]));
    restored.0.start_all();
    new.commit("copied", "orders", 3);
    restored.ok("link resume old");
    restored.reaches("copied", "orders", 3);
}

#[test]
fn a_reversal_sets_the_tail_aside_and_copies_the_topic_again() {
    let store = TempDir::new().unwrap();
    let url = format!("file://{}", store.path().display());
    let (mut old, new) = (Side::start(&["--object-store", &url]), Side::start(&[]));
    old.put("produce orders", "shared\n");
    old.put("produce input", "a\nb\n");
    new.link_to(&old);
    new.shows("orders", "shared\n");
    new.shows("input", "a\nb\n");
    new.ok("link failover old");
    old.put("produce orders", "stranded\n");
    old.ok("topic grow orders --partitions 2");
    old.put("produce orders --partition 1", "added\n");
    old.ok("backup now");
    old.commit("job", "input", 2);
    new.put("produce orders", "later\n");
    new.lists("stranded-records:orders");
    new.refuses("link reverse old", 1, "--set-aside");

    assert!(new.put("link reverse old --set-aside", "").contains("orders.diverged-1"));
    old.shows("orders", "shared\nlater\n");
    let has_tail = |side: &Side| {
        let is_tail = || {
            matches!(&*side.read("orders.diverged-1"), "stranded\nadded\n" | "added\nstranded\n")
        };
        until("only the tail is set aside", || is_tail().then_some(()));
    };
    has_tail(&old);
    old.ok("backup now");
    old.ok("backup verify");
    assert_eq!(old.position("job", "input"), Some(0), "its output was set aside");

    old.crash();
    has_tail(&old);
    old.lists("local-topic:orders.diverged-1");
    old.ok("topic delete orders.diverged-1");
    old.protects_everything();
    old.ok("link reverse old");
    old.put("produce orders", "back\n");
    new.shows("orders", "shared\nlater\nback\n");
}

#[test]
fn a_reversal_sets_aside_a_topic_that_was_rolled_back_and_written_up_to_its_cut() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    let (dir, data) = (TempDir::new().unwrap(), old.0.data(0).to_owned());
    old.put("produce orders", "a\n");
    old.0.terminate(0);
    stdout(program("cp").arg("-a").arg(&data).arg(dir.path().join("copy")).output().unwrap());
    old.0.restart(0);
    old.put("produce orders", "mirrored\n");
    new.link_to(&old);
    new.shows("orders", "a\nmirrored\n");
    old.0.kill(0);
    new.ok("link failover old");
    std::fs::remove_dir_all(&data).unwrap();
    stdout(program("cp").arg("-a").arg(dir.path().join("copy")).arg(&data).output().unwrap());
    old.0.restart(0);
    old.put("produce orders", "other\n");
    new.refuses("link reverse old", 1, "orders was truncated or rolled back");
    new.ok("link reverse old --set-aside");
    old.shows("orders", "a\nmirrored\n");
    old.shows("orders.diverged-1", "a\nother\n");
}

#[test]
fn records_are_not_set_aside_under_a_name_that_the_other_cluster_has() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.put("produce orders.diverged-1", "earlier\n");
    new.link_to(&old);
    new.shows("orders", "a\n");
    new.ok("link failover old");
    old.put("produce orders", "late\n");
    new.ok("link reverse old --set-aside");
    old.shows("orders.diverged-2", "late\n");
    old.shows("orders.diverged-1", "earlier\n");
}

#[test]
fn a_topic_that_was_deleted_after_its_failover_does_not_return_unannounced() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    for topic in ["early", "late", "kept"] {
        old.put(&format!("produce {topic}"), "a\n");
    }
    new.link_to(&old);
    new.ok("link failover old --topic early");
    new.ok("topic delete early");
    new.lists("deleted-topic:early");
    assert!(!new.ok("topic list").contains("early"));
    new.ok("link resume old --topic early");
    new.shows("early", "a\n");

    new.ok("link failover old");
    new.ok("topic delete late");
    new.ok("link reverse old --discard-diverged");
    old.lists("local-topic:late");
    assert_eq!(old.read("late"), "a\n");
    assert!(
        old.put("link reverse old", "")
            .contains("copies them; delete any that was deleted there on purpose: late")
    );
}

#[test]
fn a_reversal_refuses_the_address_of_a_third_cluster() {
    let (old, new, third) = (Side::start(&[]), Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    let command = format!("link reverse old --address {}", third.0.brokers());
    new.refuses(&command, 1, "is not the cluster whose link is reversed");
    old.put("produce orders", "b\n");
    new.shows("orders", "a\nb\n");
}

#[test]
fn the_end_of_a_chain_lists_that_its_source_is_a_mirror_and_is_not_reversed() {
    let [first, middle, last] = [(); 3].map(|()| Side::start(&[]));
    first.put("produce orders", "a\n");
    middle.ok(&format!("link create first --source {}", first.0.brokers()));
    last.link_to(&middle);
    last.lists("chained-mirror:orders");
    last.refuses("link reverse old", 1, "is still copied by link first");
}
