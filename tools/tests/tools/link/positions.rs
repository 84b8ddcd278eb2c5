//! A copied position applies only once every mirror has what the job had written by then, so a failover skips no input.

use std::collections::BTreeMap;

use jangbu_client::{GroupMetadata, Record, TopicPartition};

use super::side::{Side, find, lasting, noise};
use crate::harness::Signal;

fn write_invoices(side: &Side) {
    for _ in 0..3 {
        side.put("produce invoices", &noise(900));
    }
}

#[test]
fn a_position_waits_for_the_slowest_mirror_and_is_never_missing() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\n");
    old.ok("topic trim orders --before-offset 1");
    old.ok("topic create invoices");
    new.ok(&old.link("--rate 10KiB"));
    new.shows("orders", "b\nc\n");
    write_invoices(&old);
    old.commit("billing", "orders", 3);
    new.refuses("link promote old --topic orders --timeout 1s", 6, "invoices");
    new.lists("held-positions");
    old.0.kill(0);
    let findings = new.fail_over("");
    assert!(find(&findings, "held-positions").is_some(), "{findings}");
    assert_eq!(new.position("billing", "orders"), Some(1));
}

#[test]
fn a_mirror_that_is_failed_over_does_not_release_the_positions_that_it_held_back() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\n");
    old.ok("topic create invoices");
    new.ok(&old.link("--rate 10KiB"));
    new.shows("orders", "a\nb\n");
    write_invoices(&old);
    old.commit("billing", "orders", 2);
    new.check();
    old.0.node(0).signal(Signal::STOP);
    new.ok("link failover old --topic invoices");
    new.lists("unreachable-source");
    new.ok("link failover old");
    assert_eq!(new.position("billing", "orders"), Some(0));
}

#[test]
fn output_that_is_stranded_by_a_promotion_holds_positions_back_until_it_is_waived() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\n");
    old.put("produce invoices", "a\n");
    new.link_to(&old);
    new.ok("link promote old --topic invoices");
    old.commit("billing", "orders", 1);
    new.reaches("billing", "orders", 1);
    old.put("produce invoices", "b\n");
    old.commit("billing", "orders", 2);
    new.meets("link promote old --topic orders", "stranded-records:invoices");
    assert_eq!(new.position("billing", "orders"), Some(1));
    new.ok("link promote old --topic orders --waive stranded-records:invoices");
    assert_eq!(new.position("billing", "orders"), Some(2));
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
    new.lists("failed-mirror:invoices");
    old.commit("billing", "orders", 2);
    new.meets("link promote old --topic orders --dry-run", "failed-mirror:invoices");
    new.meets("link promote old --topic orders", "failed-mirror:invoices");
    assert_eq!(new.position("billing", "orders"), Some(1));
    new.ok(&old.link("--replace --exclude-topic invoices"));
    new.reaches("billing", "orders", 2);
}

#[test]
fn a_failover_repeats_the_input_while_a_mirror_is_copied_again_unless_that_is_waived() {
    for (flags, position) in [("", 0), ("--waive incomplete-mirror:invoices", 2)] {
        let (mut old, new) = (Side::start(&[]), Side::start(&[]));
        old.put("produce orders", "a\nb\n");
        write_invoices(&old);
        old.commit("billing", "orders", 2);
        new.link_to(&old);
        new.reaches("billing", "orders", 2);
        new.ok(&old.link("--replace --rate 1KiB"));
        new.ok("topic delete invoices");
        let listed = new.lists("incomplete-mirror:invoices");
        assert_eq!(listed["waiver"], "incomplete-mirror:invoices");
        old.0.kill(0);
        let findings = new.fail_over(flags);
        assert_eq!(new.position("billing", "orders"), Some(position), "{flags}");
        assert_eq!(find(&findings, "rewound-group:billing").is_some(), position == 0, "{findings}");
    }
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
    new.meets("link promote old", "open-transaction:clicks");
}
