//! Records that one side has deleted, compacted or lost are kept by the other, or reported.

use std::time::Instant;

use tempfile::{NamedTempFile, TempDir};

use super::side::{Side, find, names, words};
use crate::harness::{Cli, program, stdout, until};

#[test]
fn records_of_a_new_or_empty_topic_that_expire_while_the_standby_is_down_are_reported() {
    let config = NamedTempFile::new().unwrap();
    std::fs::write(&config, "retention_check_ms = 100").unwrap();
    let old = Side::start(&["--config", config.path().to_str().unwrap()]);
    let mut new = Side::start(&[]);
    old.ok("topic create empty -c retention.ms=1");
    old.put("produce earlier", "a\n");
    old.ok("topic trim earlier --all");
    new.link_to(&old);
    new.protects_everything();
    new.0.kill(0);
    old.ok("topic create young -c retention.ms=1");
    for topic in ["empty", "young"] {
        old.put(&format!("produce {topic}"), "a\nb\n");
        old.shows(topic, "");
    }
    new.0.restart(0);
    let lost = ["lost-records:empty", "lost-records:young"];
    lost.into_iter().for_each(|it| drop(new.lists(it)));
    assert_eq!(names(&new.obstacles("link promote old")), lost);
    new.ok("link promote old --waive lost-records:*");
}

#[test]
fn records_that_an_emptied_mirror_never_got_are_reported() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce quiet", "a\n");
    new.link_to(&old);
    new.shows("quiet", "a\n");
    old.ok("topic trim quiet --all");
    new.shows("quiet", "");
    new.protects_everything();
    new.ok("link pause old");
    old.put("produce quiet", "b\nc\n");
    old.ok("topic trim quiet --before-offset 2");
    new.ok("link resume old");
    new.lists("lost-records:quiet");
    new.shows("quiet", "c\n");
}

#[test]
fn the_minimum_retention_holds_for_what_only_a_topic_that_is_set_aside_has() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    let topics = ["trimmed", "witness"];
    topics.into_iter().for_each(|topic| drop(old.put(&format!("produce {topic}"), "a\n")));
    new.ok(&old.link("--min-retention 1h"));
    topics.into_iter().for_each(|topic| new.shows(topic, "a\n"));
    new.ok("link failover old");
    topics.into_iter().for_each(|topic| drop(old.put(&format!("produce {topic}"), "late\n")));
    new.put("produce trimmed", "b\n");
    new.ok("topic trim trimmed --before-offset 1");
    new.ok("link reverse old --set-aside");
    old.shows("trimmed", "b\n");
    // Its round trims both.
    old.check();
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
    new.ok(&old.link("--min-retention 1h"));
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
    old.lists("missing-records:orders");
    new.ok("config set topic orders retention.ms=2 --yes");
    new.shows("orders", "");
}

#[test]
fn a_replaced_link_keeps_its_minimum_retention_unless_it_is_given() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    let create = |flags: &str| new.put(&old.link(flags), "");
    create("--min-retention 24h");
    assert!(!create("--replace --rate 1MiB").contains("falls"));
    assert!(create("--replace --min-retention 0").contains("falls from 1d to 0s"));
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
    new.ok(&old.link("--min-retention 1h"));
    for topic in topics {
        new.shows(topic, "a\nb\n");
        old.ok(&format!("config set topic {topic} retention.ms=1 --yes"));
        old.shows(topic, "");
    }
    new.ok("link promote old");
    new.ok("config set topic rescued retention.ms=1d");
    new.ok("link reverse old");
    assert_eq!(old.lists("missing-records:expired")["severity"], "notice");
    assert_eq!(names(&old.obstacles("link reverse old")), ["missing-records:rescued"]);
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
fn a_reversal_after_the_tombstones_have_expired_is_listed() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    let configs = "-c cleanup.policy=compact -c max.compaction.lag.ms=1 -c delete.retention.ms=1";
    old.ok(&format!("topic create table {configs}"));
    old.put("produce table --key-separator :", "kept:1\n");
    new.link_to(&old);
    new.ok("link promote old");
    let promoted = Instant::now();
    new.ok("config set broker every log.cleaner.backoff.ms=10");
    for record in ["k:2\n", "k:3\n"] {
        new.put("produce table --key-separator :", record);
    }
    new.shows("table", "1\n3\n");
    until("the cut is older than any usual lag", || {
        (promoted.elapsed().as_secs() > 5).then_some(())
    });
    new.ok("link reverse old");
    old.lists("lost-records:table");
}

#[test]
fn records_that_only_the_former_source_has_compacted_are_listed_or_copied_again() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.ok("config set broker every log.cleaner.backoff.ms=10");
    let topics = ["adopted", "diverged"];
    for topic in topics {
        old.put(&format!("produce {topic} --key-separator :"), "k:1\nk:2\n");
    }
    new.ok(&old.link("--min-retention 24h"));
    for topic in topics {
        new.shows(topic, "1\n2\n");
        old.ok(&format!(
            "config set topic {topic} cleanup.policy=compact max.compaction.lag.ms=1 --yes"
        ));
        old.shows(topic, "2\n");
        old.ok(&format!("config set topic {topic} cleanup.policy=delete --yes"));
        until("the policy is copied", || {
            let described = new.ok(&format!("topic describe {topic}"));
            described.contains("cleanup.policy = delete").then_some(())
        });
    }
    new.ok("link failover old");
    old.put("produce diverged", "late\n");
    new.ok("link reverse old --set-aside");
    old.shows("diverged", "1\n2\n");
    old.lists("compacted-mirror:adopted");
    assert_eq!(find(&old.check(), "compacted-mirror:diverged"), None);
    old.ok("topic delete adopted");
    old.shows("adopted", "1\n2\n");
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
    new.lists("unreadable-tier:orders");
    std::fs::rename(&away, stores[1].path()).unwrap();
    stdout(
        program("find")
            .arg(stores[1].path())
            .args(["-name", "*.segment", "-delete"])
            .output()
            .unwrap(),
    );
    assert!(!new.0.run(&words("backup verify")).status.success());
    new.meets("link reverse old", "unreadable-tier:orders");
    new.ok("backup accept-loss");
    new.meets("link reverse old", "failed-mirror:orders");
    new.ok("topic delete orders");
    new.shows("orders", "a\nb\n");
}
