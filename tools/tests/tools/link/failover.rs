//! What applications find after a failover, a promotion and a reversal: their positions, records and schemas.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_client::{Acknowledgement, GroupMetadata, Record, ShareConfig, TopicPartition};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::{NamedTempFile, TempDir};

use super::{Side, all_text, block_on, lasting, words};
use crate::harness::{Cli, Cluster, Signal, jangbu, program, stdout, until};

/// Lines of 1,000 bytes that hardly compress.
fn noise(lines: usize) -> String {
    let mut random = StdRng::seed_from_u64(1);
    let mut line = || String::from_iter((0..999).map(|_| random.random_range('a'..='z'))) + "\n";
    (0..lines).map(|_| line()).collect()
}

#[test]
fn a_position_waits_for_the_slowest_mirror_and_is_never_missing() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\n");
    old.ok("topic trim orders --before-offset 1");
    old.ok("topic create invoices");
    new.ok(&format!("link create old --rate 10KiB --source {}", old.0.brokers()));
    new.shows("orders", "b\nc\n");
    for _ in 0..3 {
        old.put("produce invoices", &noise(900));
    }
    old.commit("billing", "orders", 3);
    new.reaches("billing", "orders", 1);
    new.refuses("link promote old --topic orders --timeout 1s", 6, "invoices-0 lacks records");
    new.lists("group", "invoices-0 lacks records");
    old.0.kill(0);
    assert!(new.put("link failover old", "").contains("positions are held back"));
    assert_eq!(new.position("billing", "orders"), Some(1));
}

#[test]
fn a_mirror_that_is_failed_over_does_not_release_the_positions_that_it_held_back() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\n");
    old.ok("topic create invoices");
    new.ok(&format!("link create old --rate 10KiB --source {}", old.0.brokers()));
    new.shows("orders", "a\nb\n");
    for _ in 0..3 {
        old.put("produce invoices", &noise(900));
    }
    old.commit("billing", "orders", 2);
    new.reaches("billing", "orders", 0);
    old.0.node(0).signal(Signal::STOP);
    new.ok("link failover old --topic invoices");
    new.lists("source", "");
    new.ok("link failover old");
    assert_eq!(new.position("billing", "orders"), Some(0));
}

#[test]
fn a_group_follows_again_after_a_drill_but_not_after_a_move() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\nd\n");
    new.link_to(&old);
    for group in ["drilled", "moved"] {
        old.commit(group, "orders", 1);
        new.reaches(group, "orders", 1);
        new.commit(group, "orders", 4);
        new.lists("group", group);
    }
    // A commit that follows the drill's within one round may be the last one before a move.
    let mut offsets = [2, 3].into_iter().cycle();
    until("the group follows", || {
        old.commit("drilled", "orders", offsets.next()?);
        (new.position("drilled", "orders") < Some(4)).then_some(())
    });
    assert_eq!(new.position("moved", "orders"), Some(4));
}

#[test]
fn a_failover_and_a_reversal_repeat_what_a_drill_has_read() {
    let (mut old, mut new) = (Side::start(&[]), Side::start(&[]));
    let topics = ["failed", "restarted", "reversed"];
    for topic in topics {
        old.put(&format!("produce {topic}"), "a\nb\nc\nd\n");
        old.commit("billing", topic, 1);
    }
    new.link_to(&old);
    for topic in topics {
        new.reaches("billing", topic, 1);
        ["billing", "local"].into_iter().for_each(|group| new.commit(group, topic, 4));
    }
    // Its round records the group.
    assert!(new.ok("link failover old --dry-run").contains("group billing has members or"));
    old.0.kill(0);
    assert!(new.put("link failover old --topic failed", "").contains("failed-0 from offset 4"));
    assert_eq!(new.position("billing", "failed"), Some(1));
    let promoted = new.put("link promote old --topic failed", "");
    assert!(promoted.contains("topic failed was failed over earlier"), "{promoted}");
    assert!(promoted.contains("promoted 0 topics"), "{promoted}");
    new.commit("billing", "failed", 3);
    new.0.kill(0);
    new.0.restart(0);
    until("the coordinator has loaded", || new.position("local", "restarted"));
    let printed = new.put("link failover old --topic restarted", "");
    assert!(printed.contains("group local has committed here, and keeps"), "{printed}");
    new.reaches("billing", "restarted", 0);
    old.0.restart(0);
    assert!(new.put("link reverse old", "").contains("reversed-0 from offset 4"));
    assert_eq!(topics.map(|topic| new.position("billing", topic)), [3, 0, 1].map(Some));
    assert_eq!(topics.map(|topic| new.position("local", topic)), [Some(4); 3]);
    new.refuses("link reverse old", 5, "if it has been reversed");
}

#[test]
fn a_failback_keeps_the_position_of_a_group_whose_dead_member_has_not_expired() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    let mut member =
        old.0.spawn(&words("consume orders --from-beginning --follow --group billing"));
    new.link_to(&old);
    new.reaches("billing", "orders", 1);
    member.kill().unwrap();
    member.wait().unwrap();
    new.ok("link failover old");
    old.put("produce orders", "stranded\n");
    new.put("produce orders", "b\nc\n");
    new.commit("billing", "orders", 3);
    new.ok("link reverse old --set-aside");
    old.shows("orders", "a\nb\nc\n");
    old.ok("link reverse old");
    assert_eq!(old.position("billing", "orders"), Some(3));
}

#[test]
fn a_reversal_warns_of_defaults_that_become_overrides() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.ok("config set broker every log.retention.ms=3600000");
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.shows("orders", "a\n");
    let said = new.put("link reverse old", "");
    assert!(said.contains("as overrides, such as retention.ms=3600000 of orders"), "{said}");
}

/// A source and its standby, on which a consumer group and a share group have read everything and were killed.
fn after_killed_drills() -> (Side, Side) {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\nd\n");
    old.commit("billing", "orders", 1);
    old.ok("consume orders --share --group workers --from-beginning --follow --count 1");
    new.link_to(&old);
    new.reaches("billing", "orders", 1);
    new.share_reaches("workers", 1);
    let drills = ["--group billing", "--share --group workers"]
        .map(|group| new.0.spawn(&words(&format!("consume orders --follow {group}"))));
    new.reaches("billing", "orders", 4);
    new.share_reaches("workers", 4);
    for mut drill in drills {
        drill.kill().unwrap();
        drill.wait().unwrap();
    }
    (old, new)
}

fn assert_drills_are_undone(new: &Side, command: &str) {
    let printed = new.put(command, "");
    assert_eq!(printed.matches("orders-0 from offset 4").count(), 2, "{printed}");
    assert_eq!(new.position("billing", "orders"), Some(1));
    assert_eq!(new.ok("consume orders --share --group workers --follow --count 3"), "b\nc\nd\n");
}

#[test]
fn a_failover_repeats_what_killed_drills_have_read() {
    let (mut old, new) = after_killed_drills();
    old.0.kill(0);
    assert_drills_are_undone(&new, "link failover old");
}

#[test]
fn a_reversal_repeats_what_killed_drills_have_read() {
    let (_old, new) = after_killed_drills();
    assert_drills_are_undone(&new, "link reverse old");
}

#[test]
fn a_failover_covers_uncommitted_topics_and_groups_that_were_deleted_without_the_source() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    ["orders", "refunds"]
        .into_iter()
        .for_each(|it| drop(old.put(&format!("produce {it}"), "a\nb\n")));
    ["billing", "deleted"].into_iter().for_each(|group| old.commit(group, "orders", 1));
    new.link_to(&old);
    ["billing", "deleted"].into_iter().for_each(|group| new.reaches(group, "orders", 1));
    new.shows("refunds", "a\nb\n");
    new.commit("billing", "refunds", 2);
    // It waits for the round that has copied the positions.
    new.ok("link failover old --dry-run");
    old.0.kill(0);
    new.ok("group delete deleted");
    assert!(new.put("link failover old", "").contains("refunds-0 from offset 2"));
    assert_eq!(new.position("billing", "refunds"), Some(0));
    assert_eq!(new.position("deleted", "orders"), Some(1));
}

#[test]
fn a_failover_undoes_drills_and_deletions_around_a_restart_without_the_source() {
    let (mut old, mut new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\n");
    old.ok("topic trim orders --before-offset 1");
    let groups = ["early", "late", "drill"];
    groups.into_iter().for_each(|group| old.commit(group, "orders", 2));
    new.link_to(&old);
    groups.into_iter().for_each(|group| new.reaches(group, "orders", 2));
    new.ok("link failover old --dry-run");
    old.0.kill(0);
    new.ok("group delete early");
    // Several rounds have passed by then.
    new.lists("group", "were last checked over 15s ago");
    new.0.kill(0);
    new.0.restart(0);
    new.lists("acl", "were last checked over 15s ago");
    new.ok("group delete late");
    new.commit("drill", "orders", 3);
    new.ok("link failover old");
    assert_eq!(groups.map(|group| new.position(group, "orders")), [1, 2, 2].map(Some));
}

#[test]
fn a_topic_without_a_working_mirror_holds_positions_back_until_it_is_excluded() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\n");
    old.put("produce invoices", "a\n");
    old.commit("billing", "orders", 1);
    new.link_to(&old);
    new.reaches("billing", "orders", 1);
    old.ok("topic delete invoices");
    old.put("produce invoices", "b\n");
    new.lists("topic", "the mirror invoices has failed");
    old.commit("billing", "orders", 2);
    new.refuses("link promote old --topic orders --timeout 1s", 6, "invoices-0 has no working");
    assert_eq!(new.position("billing", "orders"), Some(1));
    let source = old.0.brokers();
    new.ok(&format!("link create old --replace --exclude-topic invoices --source {source}"));
    new.reaches("billing", "orders", 2);
}

#[test]
fn a_failover_repeats_the_input_while_a_deleted_mirror_is_copied_again() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\n");
    for _ in 0..3 {
        old.put("produce invoices", &noise(900));
    }
    old.commit("billing", "orders", 2);
    new.link_to(&old);
    new.reaches("billing", "orders", 2);
    new.ok(&format!("link create old --replace --rate 1KiB --source {}", old.0.brokers()));
    new.ok("topic delete invoices");
    new.lists("topic", "invoices is being copied again");
    old.0.kill(0);
    new.ok("link failover old");
    assert_eq!(new.position("billing", "orders"), Some(0));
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
    let mut member = old.0.spawn(&words("consume input --group dead --from-beginning --follow"));
    old.reaches("dead", "input", 2);
    member.kill().unwrap();
    member.wait().unwrap();
    // As after an interrupted reversal, the link is there before any record is removed.
    old.link_to(&new);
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
    old.commit("earlier", "orders", 1);
    new.ok("link reverse old");
    old.ok("backup now");
    old.0.kill(0);
    stdout(jangbu().args(["restore", "--from", &url, "--data"]).arg(&data).output().unwrap());
    let mut restored = Side(Cluster::stopped(0, vec![data]));
    restored.0.start_all();
    ["copied", "earlier"].into_iter().for_each(|group| new.commit(group, "orders", 3));
    restored.ok("link resume old");
    ["copied", "earlier"].into_iter().for_each(|group| restored.reaches(group, "orders", 3));
}

#[test]
fn a_record_is_never_copied_before_its_schema() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    old.ok("topic create orders");
    new.link_to(&old);
    old.put("schema register orders-value - --type avro", r#""long""#);
    old.put("produce orders --schema orders-value", "7\n");
    until("the record arrives", || {
        (new.mirror("orders")["partitions"][0]["end_offset"] == 1).then_some(())
    });
    old.0.kill(0);
    new.ok("link failover old");
    assert_eq!(new.ok("consume orders --from-beginning --decode"), "7\n");
}

#[test]
fn the_settings_of_a_subject_without_versions_are_compared_exported_and_copied() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("schema register orders-value - --type avro", r#""long""#);
    old.ok("schema config later-value --compatibility full");
    let file = "schemas: [{subject: old-name, config: '{\"alias\": \"orders-value\"}'}]";
    old.put("apply -", file);
    assert!(all_text(&old.compare(&new)).contains("later-value"));
    for export in ["schema export", "cluster export"] {
        assert!(old.ok(export).contains("old-name"), "{export}");
    }
    new.link_to(&old);
    until("the clusters agree", || old.compare(&new).status.success().then_some(()));
    new.protects_everything();
    assert!(new.ok("schema get old-name").contains("long"));
    assert!(new.ok("schema config later-value").contains("FULL"));
    new.ok("link pause old");
    old.ok("schema config old-name --reset");
    assert!(!old.compare(&new).status.success(), "only the target has the alias");
    new.ok("link resume old");
    until("the alias is removed", || old.compare(&new).status.success().then_some(()));
}

#[test]
fn a_record_whose_schema_cannot_be_copied_is_listed_until_it_is() {
    let (old, mut new) = (Side::start(&[]), Side::start(&[]));
    old.ok("topic create orders");
    old.put("schema register common - --type avro", r#""int""#);
    old.put("schema register orders-value - --type avro", r#""int""#);
    new.link_to(&old);
    until("the schemas arrive", || old.compare(&new).status.success().then_some(()));
    new.ok("link pause old");
    old.put("schema register orders-value - --type avro", r#""long""#);
    old.put("produce orders --schema orders-value", "7\n");
    old.put("apply -", "schemas: [{subject: orders-value, config: '{\"alias\": \"common\"}'}]");
    new.ok("link resume old");
    new.lists("subject", "records name schema 2");
    until("the record is copied", || (new.status()["lag_records"] == 0).then_some(()));
    new.0.kill(0);
    new.0.restart(0);
    new.lists("subject", "records name schema 2");
    assert!(all_text(&old.compare(&new)).contains("that the alias"));
    old.ok("schema config orders-value --reset");
    new.protects_everything();
    assert_eq!(new.ok("consume orders --from-beginning --decode"), "7\n");
}

#[test]
fn records_that_were_copied_while_the_registry_failed_are_listed_until_it_returns() {
    let (old, mut new, registry) = (Side::start(&[]), Side::start(&[]), Side::start(&[]));
    old.ok("topic create orders");
    let url = format!("http://{}/registry", registry.0.node(0).http());
    new.ok(&format!("link create old --registry {url} --source {}", old.0.brokers()));
    registry.0.node(0).signal(Signal::STOP);
    old.put("produce orders --encoding binary", "\0\0\0\0\x01a\n");
    until("the record is copied", || (!new.read("orders").is_empty()).then_some(()));
    new.0.kill(0);
    new.0.restart(0);
    new.lists("subject", "copied while the source's registry failed");
    registry.0.node(0).signal(Signal::CONT);
    new.protects_everything();
}

#[test]
fn an_unrelated_job_holds_up_neither_positions_nor_a_promotion() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    for topic in ["orders", "clicks"] {
        old.put(&format!("produce {topic}"), "a\nb\n");
    }
    new.link_to(&old);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _open = runtime.block_on(async {
        let mut job = old.client().await.transactional_producer(lasting("job")).await.unwrap();
        job.begin().await.unwrap();
        job.send_batch("clicks", Some(0), &[Record::new(None::<&str>, "c")]).await.unwrap();
        let offsets = BTreeMap::from([(TopicPartition::new("clicks", 0), 2)]);
        job.send_offsets(&offsets, &GroupMetadata::new("sessions")).await.unwrap();
        job.flush().await.unwrap();
        job
    });
    old.commit("sessions", "clicks", 1);
    old.commit("billing", "orders", 2);
    new.reaches("billing", "orders", 2);
    new.ok("link promote old --topic orders --timeout 30s");
    new.refuses("link promote old", 1, "open transaction");
}

#[test]
fn a_transaction_that_aborts_later_does_not_keep_a_drill_from_being_undone() {
    for command in ["link failover old", "link reverse old"] {
        let (old, new) = (Side::start(&[]), Side::start(&[]));
        old.put("produce orders", "a\nb\nc\n");
        old.commit("billing", "orders", 1);
        new.link_to(&old);
        new.reaches("billing", "orders", 1);
        new.commit("billing", "orders", 2);
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let mut job = runtime.block_on(async {
            let mut job = new.client().await.transactional_producer(lasting("job")).await.unwrap();
            job.begin().await.unwrap();
            let offsets = BTreeMap::from([(TopicPartition::new("orders", 0), 3)]);
            job.send_offsets(&offsets, &GroupMetadata::new("billing")).await.unwrap();
            job
        });
        assert!(new.put(command, "").contains("group billing was moved back"), "{command}");
        runtime.block_on(job.abort()).unwrap();
        assert_eq!(new.position("billing", "orders"), Some(1), "{command}");
    }
}

#[test]
fn a_reversal_sets_the_tail_aside_and_fetches_only_the_difference() {
    let store = TempDir::new().unwrap();
    let url = format!("file://{}", store.path().display());
    let (old, new) = (Side::start(&["--object-store", &url]), Side::start(&[]));
    let shared = noise(2000);
    old.put("produce orders", &shared);
    old.put("produce input", "a\nb\n");
    new.link_to(&old);
    new.shows("orders", &shared);
    new.shows("input", "a\nb\n");
    new.ok("link failover old");
    old.put("produce orders", "stranded\n");
    old.ok("topic grow orders --partitions 2");
    old.put("produce orders --partition 1", "added\n");
    old.ok("backup now");
    old.commit("job", "input", 2);
    new.put("produce orders", "later\n");
    new.lists("writes", "orders");
    new.refuses("link reverse old", 1, "--set-aside");

    assert!(new.put("link reverse old --set-aside", "").contains("orders.diverged-1"));
    old.shows("orders", &format!("{shared}later\n"));
    let has_tail = |side: &Side| {
        let is_tail = || {
            matches!(&*side.read("orders.diverged-1"), "stranded\nadded\n" | "added\nstranded\n")
        };
        until("only the tail is set aside", || is_tail().then_some(()));
    };
    has_tail(&old);
    old.ok("backup now");
    old.ok("backup verify");
    let fetched = old.0.node(0).metric(r#"jangbu_link_fetched_bytes_total{link="old"}"#);
    assert!(fetched < shared.len() as u64 / 2, "{fetched} bytes were fetched");
    assert_eq!(old.position("job", "input"), Some(0), "its output was set aside");

    let mut old = old;
    old.0.kill(0);
    old.0.restart(0);
    has_tail(&old);
    old.lists("topic", "orders.diverged-1");
    old.ok("topic delete orders.diverged-1");
    old.protects_everything();
    old.ok("link reverse old");
    old.put("produce orders", "back\n");
    new.shows("orders", &format!("{shared}later\nback\n"));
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
fn the_minimum_retention_holds_for_what_only_a_topic_that_is_set_aside_has() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    let topics = ["trimmed", "witness"];
    topics.into_iter().for_each(|topic| drop(old.put(&format!("produce {topic}"), "a\n")));
    new.ok(&format!("link create old --min-retention 1h --source {}", old.0.brokers()));
    topics.into_iter().for_each(|topic| new.shows(topic, "a\n"));
    new.ok("link failover old");
    topics.into_iter().for_each(|topic| drop(old.put(&format!("produce {topic}"), "late\n")));
    new.put("produce trimmed", "b\n");
    new.ok("topic trim trimmed --before-offset 1");
    new.ok("link reverse old --set-aside");
    old.shows("trimmed", "b\n");
    // Its round trims both.
    old.ok("link failover old --dry-run");
    old.shows("witness.diverged-1", "late\n");
    assert_eq!(old.read("trimmed.diverged-1"), "a\nlate\n");
}

#[test]
fn the_minimum_retention_outlasts_a_mistake_on_the_source_and_the_failover() {
    let config = NamedTempFile::new().unwrap();
    std::fs::write(&config, "retention_check_ms = 100").unwrap();
    let flags = ["--config", config.path().to_str().unwrap()];
    let (old, new) = (Side::start(&flags), Side::start(&flags));
    old.put("produce orders", "a\nb\n");
    new.ok(&format!("link create old --min-retention 1h --source {}", old.0.brokers()));
    new.shows("orders", "a\nb\n");
    old.ok("config set topic orders retention.ms=1 retention.bytes=1 --yes");
    old.shows("orders", "");
    until("the configs are copied", || {
        new.ok("config describe topic orders").contains("retention.bytes").then_some(())
    });
    assert!(new.put("link failover old", "").contains("retention.ms=1 of topic orders"));
    // Retention has passed over every topic once this one is empty.
    new.ok("topic create witness --config retention.ms=1");
    new.put("produce witness", "x\n");
    new.shows("witness", "");
    assert_eq!(new.read("orders"), "a\nb\n");
    new.ok("link reverse old");
    old.lists("records", "orders-0 lacks the source's offsets 0 to 1");
    new.ok("config set topic orders retention.ms=2 --yes");
    new.shows("orders", "");
}

#[test]
fn a_failback_is_refused_while_only_the_standby_has_the_records_that_it_has_rescued() {
    let config = NamedTempFile::new().unwrap();
    std::fs::write(&config, "retention_check_ms = 100").unwrap();
    let old = Side::start(&["--config", config.path().to_str().unwrap()]);
    let new = Side::start(&[]);
    let topics = ["expired", "rescued"];
    for topic in topics {
        old.put(&format!("produce {topic}"), "a\nb\n");
    }
    new.ok(&format!("link create old --min-retention 1h --source {}", old.0.brokers()));
    for topic in topics {
        new.shows(topic, "a\nb\n");
        old.ok(&format!("config set topic {topic} retention.ms=1 --yes"));
        old.shows(topic, "");
    }
    new.ok("link promote old");
    new.ok("config set topic rescued retention.ms=1d");
    new.ok("link reverse old");
    old.lists("records", "expired-0 lacks the source's offsets 0 to 1, which are past");
    old.lists("records", "rescued-0 lacks the source's offsets 0 to 1; before a promotion");
    old.refuses("link reverse old", 1, "rescued-0 lacks");
    old.ok("topic delete rescued");
    old.shows("rescued", "a\nb\n");
    old.ok("link reverse old");
}

#[test]
fn a_promoted_topic_keeps_the_records_that_a_group_has_not_read() {
    let config = NamedTempFile::new().unwrap();
    std::fs::write(&config, "retention_check_ms = 100").unwrap();
    let lazy = NamedTempFile::new().unwrap();
    std::fs::write(&lazy, "retention_check_ms = 3600000").unwrap();
    let [old, new] =
        [&lazy, &config].map(|file| Side::start(&["--config", file.path().to_str().unwrap()]));
    old.put("produce orders", "a\n");
    old.put("produce orders", "b\nc\n");
    old.commit("billing", "orders", 1);
    new.link_to(&old);
    new.shows("orders", "a\nb\nc\n");
    old.ok("config set topic orders retention.ms=1 --yes");
    new.ok("link promote old");
    new.shows("orders", "b\nc\n");
}

#[test]
fn a_failover_repeats_the_jobs_that_a_drill_has_finished_behind_an_unfinished_one() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\nd\n");
    old.ok("consume orders --share --group workers --from-beginning --follow --count 1");
    new.link_to(&old);
    new.share_reaches("workers", 1);
    block_on(async {
        let client = new.client().await;
        let mut drill = client.share_consumer(ShareConfig::new("workers"), ["orders"]).unwrap();
        let mut jobs = Vec::new();
        while jobs.len() < 3 {
            jobs.extend(drill.poll(Duration::from_secs(1)).await.unwrap());
        }
        for job in &jobs[1..] {
            drill.acknowledge(job, Acknowledgement::Accept);
        }
        assert!(drill.close().await.failures.is_empty());
    });
    new.lists("group", "workers");
    old.0.kill(0);
    assert!(new.put("link failover old", "").contains("group workers was moved back"));
    assert_eq!(new.ok("consume orders --share --group workers --follow --count 3"), "b\nc\nd\n");
}

#[test]
fn a_mirror_that_has_lost_tiered_records_is_not_promoted_and_does_not_empty_its_source() {
    let stores = [(); 2].map(|()| TempDir::new().unwrap());
    let start = |store: &TempDir| {
        Side::start(&["--object-store", &format!("file://{}", store.path().display())])
    };
    let [old, new] = stores.each_ref().map(start);
    old.ok("topic create orders -c remote.storage.enable=true -c local.retention.ms=1");
    old.put("produce orders", "a\nb\n");
    new.link_to(&old);
    new.shows("orders", "a\nb\n");
    until("the records are tiered", || {
        new.ok("backup now");
        new.ok("topic describe orders").contains("2 offsets are only in").then_some(())
    });
    let away = stores[1].path().with_extension("away");
    std::fs::rename(stores[1].path(), &away).unwrap();
    assert!(!new.0.run(&words("backup verify")).status.success());
    new.lists("records", "the object store is unavailable");
    std::fs::rename(&away, stores[1].path()).unwrap();
    stdout(
        program("find")
            .arg(stores[1].path())
            .args(["-name", "*.segment", "-delete"])
            .output()
            .unwrap(),
    );
    assert!(!new.0.run(&words("backup verify")).status.success());
    new.lists("records", "has damaged or missing objects");
    new.refuses("link reverse old", 1, "may be unreadable here");
    new.ok("backup accept-loss");
    new.refuses("link reverse old", 1, "lost records of orders-0 were given up");
    new.ok("topic delete orders");
    new.shows("orders", "a\nb\n");
}

#[test]
fn the_end_of_a_chain_lists_that_its_source_is_a_mirror_and_is_not_reversed() {
    let [first, middle, last] = [(); 3].map(|()| Side::start(&[]));
    first.put("produce orders", "a\n");
    middle.ok(&format!("link create first --source {}", first.0.brokers()));
    last.link_to(&middle);
    last.lists("topic", "is a mirror on the source too");
    last.refuses("link reverse old", 1, "is still copied by link first");
}
