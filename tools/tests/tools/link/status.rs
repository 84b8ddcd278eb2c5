//! Every view of a link shows what it does not protect, and a lag that a restart does not reset.

use std::collections::BTreeMap;
use std::time::Instant;

use jangbu_client::TopicPartition;

use super::{Side, all_text, block_on};
use crate::harness::{Cli, Cluster, Signal, until};

#[test]
fn status_health_metrics_and_dry_runs_share_one_list() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    old.commit("billing", "orders", 1);
    new.link_to(&old);
    new.protects_everything();
    assert!(new.ok("link promote old --dry-run").contains("everything is protected"));

    let entry = "no group that the link's user may describe matches .*";
    let create = format!("link create old --replace --group .* --source {}", old.0.brokers());
    assert!(new.put(&create, "").contains(entry));
    new.lists("filter", entry);
    for command in ["link status", "link promote old --dry-run", "link failover old --dry-run"] {
        assert!(new.ok(command).contains(entry), "{command}");
    }
    assert!(all_text(&new.0.run(&["cluster", "health"])).contains(entry));
    assert!(new.0.node(0).get("/api/v1/cluster/links").contains(entry));
    assert_eq!(new.0.node(0).metric(r#"jangbu_link_unprotected{link="old",kind="filter"}"#), 1);
    assert_eq!(new.mirror("orders")["state"], "mirroring", "a dry run changes nothing");
}

#[test]
fn the_lag_and_the_list_survive_a_restart_without_the_source() {
    let (mut old, mut new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    old.put("produce taken", "a\n");
    new.ok("topic create taken");
    new.link_to(&old);
    new.shows("orders", "a\n");
    old.0.kill(0);
    let lag = |side: &Side| side.status()["lag_seconds"].as_f64().unwrap();
    until("the lag grows", || (lag(&new) >= 12.0).then_some(()));
    new.0.kill(0);
    new.0.restart(0);
    assert!(lag(&new) >= 11.0 && new.status()["lag_records"].is_null(), "{}", new.status());
    new.lists("topic", "taken is not mirrored");
    assert!(new.ok("link failover old").contains("unknown"));
}

#[test]
fn the_lag_keeps_growing_without_a_metadata_quorum() {
    let (old, mut new) = (Side::start(&[]), Side(Cluster::start(3, &[])));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.shows("orders", "a\n");
    new.protects_everything();
    new.0.kill(1);
    new.0.kill(2);
    // Beyond the age at which a node trusts the stored checkpoint.
    until("the lag grows", || (new.status()["lag_seconds"].as_f64()? >= 16.0).then_some(()));
}

#[test]
fn changed_credentials_are_read_when_the_registry_refuses_the_old_ones() {
    let dir = tempfile::tempdir().unwrap();
    let old = Side::start(&["--http-auth", "required"]);
    let new = Side::start(&["--link-credentials-dir", dir.path().to_str().unwrap()]);
    let url = format!("http://{}/registry", old.0.node(0).http());
    let store = |password: &str| {
        let text = format!(
            "schema.registry.url={url}\nbasic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=ada:{password}"
        );
        std::fs::write(dir.path().join("old"), text).unwrap();
    };
    old.put("user create ada --new-password-file -", "open-sesame");
    store("open-sesame");
    old.put("produce orders", "a\n");
    let source = old.0.brokers();
    new.ok(&format!("link create old --credentials old --registry {url} --source {source}"));
    new.protects_everything();
    old.put("user password ada --new-password-file -", "open-barley");
    new.lists("source", "cannot copy schemas");
    store("open-barley");
    new.protects_everything();
}

#[test]
fn a_resumed_mirror_whose_source_is_still_deleted_stays_listed() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.shows("orders", "a\n");
    old.ok("topic delete orders");
    new.lists("topic", "has failed");
    let resumed = new.ok("link resume old --json");
    assert!(resumed.contains("the topic was deleted on the source"), "{resumed}");
}

#[test]
fn a_failover_does_not_vouch_for_the_end_of_a_source_that_has_just_frozen() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.shows("orders", "a\n");
    until("the end is confirmed", || (new.status()["lag_records"] == 0).then_some(()));
    old.0.node(0).signal(Signal::STOP);
    let cuts = new.ok("link failover old");
    let row = cuts.lines().find(|line| line.starts_with("orders")).unwrap();
    assert!(row.trim_end().ends_with("unknown"), "{cuts}");
}

#[test]
fn a_silent_source_makes_its_parts_stale_and_does_not_hide_a_drill() {
    let (old, mut new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\nb\nc\n");
    old.commit("billing", "orders", 1);
    new.link_to(&old);
    new.reaches("billing", "orders", 1);
    old.0.node(0).signal(Signal::STOP);
    new.lists("source", "");
    new.commit("billing", "orders", 3);
    let lag = |side: &Side| side.status()["lag_seconds"].as_f64().unwrap();
    let drilled = lag(&new);
    for kind in ["topic", "acl", "group"] {
        new.lists(kind, "were last checked over 15s ago");
    }
    until("the drill is some rounds old", || (lag(&new) >= drilled + 10.0).then_some(()));
    new.0.kill(0);
    new.0.restart(0);
    new.ok("link failover old");
    new.reaches("billing", "orders", 0);
}

#[test]
fn records_that_an_empty_mirror_never_got_and_a_recreated_topic_are_listed() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce quiet", "a\n");
    old.put("produce again", "a\n");
    new.link_to(&old);
    new.shows("quiet", "a\n");
    old.ok("topic trim quiet --all");
    new.shows("quiet", "");
    new.ok("link pause old");
    old.put("produce quiet", "b\nc\n");
    old.ok("topic trim quiet --before-offset 2");
    new.ok("link resume old");
    new.lists("records", "offsets 1 to 1 of quiet-0");

    new.ok("link failover old --topic again");
    old.ok("topic delete again");
    old.put("produce again", "b\n");
    new.lists("topic", "the source has a new topic of that name");
    new.refuses("link promote old", 1, "again is not mirrored");
}

#[test]
fn health_lists_every_write_to_a_former_source() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    old.ok("topic create orders");
    new.link_to(&old);
    new.ok("link failover old");
    for topic in ["orders", "late"] {
        old.put(&format!("produce {topic}"), "a\n");
        new.lists("writes", topic);
    }
    let health = until("health lists both", || {
        let health = all_text(&new.0.run(&["cluster", "health"]));
        (health.contains("1 more records") && health.contains("late was never")).then_some(health)
    });
    assert!(!health.contains("both sides"), "the records are listed once: {health}");
    old.0.kill(0);
    new.lists("source", "cannot be checked for later writes");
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
    old.lists("records", "may keep keys that the source has deleted");
}

#[test]
fn records_that_only_the_former_source_has_compacted_are_listed_or_copied_again() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.ok("config set broker every log.cleaner.backoff.ms=10");
    let topics = ["adopted", "diverged"];
    for topic in topics {
        old.put(&format!("produce {topic} --key-separator :"), "k:1\nk:2\n");
    }
    new.ok(&format!("link create old --min-retention 24h --source {}", old.0.brokers()));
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
    old.lists("records", "adopted-0 was compacted here");
    old.ok("topic delete adopted");
    old.shows("adopted", "1\n2\n");
}

#[test]
fn rights_that_hide_topics_are_listed() {
    let old =
        Side::start(&["--authorize", "--super-users", "User:admin", "--allow-everyone-if-no-acl"]);
    let new = Side::start(&["--disable-acls"]);
    for topic in ["orders", "payments"] {
        old.put(&format!("produce {topic}"), "a\n");
    }
    new.link_to(&old);
    new.protects_everything();
    old.ok("acl add --allow-principal bank --producer --topic secrets");
    assert!(new.put("link promote old --dry-run", "").contains("may hide topic secrets"));
}

#[test]
fn a_denial_that_hides_a_topic_is_listed_even_if_acls_are_skipped() {
    let old =
        Side::start(&["--authorize", "--super-users", "User:admin", "--allow-everyone-if-no-acl"]);
    let new = Side::start(&["--disable-acls"]);
    old.put("produce orders", "a\n");
    old.ok("acl add --deny-principal ANONYMOUS --operation all --topic secrets");
    new.ok(&format!("link create old --source {} --skip acls", old.0.brokers()));
    new.lists("rights", "may hide topic secrets");
}

#[test]
fn a_dry_run_refuses_a_stalled_mirror() {
    let old =
        Side::start(&["--authorize", "--super-users", "User:admin", "--allow-everyone-if-no-acl"]);
    let new = Side::start(&["--disable-acls"]);
    old.put("produce orders", "a\n");
    old.ok("acl add --allow-principal ANONYMOUS --operation describe-configs --operation write --topic orders");
    new.link_to(&old);
    new.lists("topic", "orders-0 is not being copied");
    new.refuses("link promote old --dry-run", 1, "would be refused");
}

#[test]
fn a_standby_that_opens_more_resources_than_its_source_is_refused() {
    let closed = ["--authorize", "--super-users", "User:ANONYMOUS"];
    let open = [&closed[..], &["--allow-everyone-if-no-acl"]].concat();
    let (closed, open, new) = (Side::start(&closed), Side::start(&open), Side::start(&open));
    new.link_to(&open);
    assert!(new.ok("link failover old --dry-run").contains("everything is protected"));
    new.ok("link delete old");
    let create = format!("link create old --source {}", closed.0.brokers());
    new.refuses(&create, 1, "without --allow-everyone-if-no-acl");
}

#[test]
fn a_share_group_that_the_source_has_deleted_is_listed() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce jobs", "a\nb\n");
    let offsets = BTreeMap::from([(TopicPartition::new("jobs", 0), 2)]);
    block_on(async { old.client().await.reset_share_offsets("workers", &offsets).await.unwrap() });
    new.link_to(&old);
    new.share_reaches("workers", 2);
    new.protects_everything();
    old.ok("group delete workers");
    new.lists("group", "share group workers has a position in topic jobs only here");
    new.ok("group delete workers");
    new.protects_everything();
    block_on(async { old.client().await.reset_share_offsets("workers", &offsets).await.unwrap() });
    new.share_reaches("workers", 2);
    old.ok("group delete workers");
    new.lists("group", "only here");
    assert!(new.put("link promote old", "").contains("share group workers has a position"));
}

#[test]
fn a_drill_of_a_group_that_the_source_lacks_is_listed() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce jobs", "a\nb\n");
    new.link_to(&old);
    new.shows("jobs", "a\nb\n");
    new.commit("young", "jobs", 1);
    new.lists("group", "group young has a position in topic jobs only here");
    assert!(new.put("link reverse old", "").contains("it skips what the drill has read"));
}

#[test]
fn a_drill_in_a_topic_that_the_group_does_not_read_on_the_source_is_listed() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    for topic in ["jobs", "refunds"] {
        old.put(&format!("produce {topic}"), "a\nb\n");
    }
    old.commit("billing", "jobs", 1);
    new.link_to(&old);
    new.reaches("billing", "jobs", 1);
    new.shows("refunds", "a\nb\n");
    new.commit("billing", "refunds", 2);
    new.lists("group", "group billing has a position in topic refunds only here");
    assert!(new.put("link promote old", "").contains("it skips what the drill has read"));
}

#[test]
fn a_replaced_link_keeps_its_minimum_retention_unless_it_is_given() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    let create =
        |flags: &str| new.put(&format!("link create old {flags} --source {}", old.0.brokers()), "");
    create("--min-retention 24h");
    assert!(!create("--replace --rate 1MiB").contains("falls"));
    assert!(create("--replace --min-retention 0").contains("falls from 1d to 0s"));
}

#[test]
fn a_group_that_was_deleted_before_a_reversal_is_listed() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce jobs", "a\nb\n");
    old.commit("replay", "jobs", 2);
    new.link_to(&old);
    new.reaches("replay", "jobs", 2);
    new.ok("link promote old");
    new.ok("group delete replay");
    new.ok("link reverse old");
    old.lists("group", "group replay has a position in topic jobs only here");
    old.ok("group delete replay");
    old.protects_everything();
}
