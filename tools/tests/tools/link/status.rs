//! Every view of a link shows what it does not protect, and a lag that a restart does not reset.

use serde_json::Value;

use super::side::{Side, all_text, find};
use crate::harness::{Cli, Cluster, Signal, until};

#[test]
fn status_health_metrics_and_dry_runs_share_one_list() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    old.commit("billing", "orders", 1);
    new.link_to(&old);
    new.protects_everything();
    new.ok("link promote old --dry-run");

    [&new, &old].into_iter().for_each(|side| drop(side.ok("topic create taken")));
    let name = "unmirrored-topic:taken";
    let entry = new.lists(name);
    assert!(entry["kind"] == "topic" && entry["severity"] == "warning", "{entry}");
    assert!(entry["waiver"] == name && entry["remedy"] != "", "{entry}");
    let response = new.0.node(0).get("/api/v1/cluster/links");
    let body: Value = response.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
    let refused = new.obstacles("link promote old --dry-run");
    for list in [&body["links"][0]["not_protected"], &new.check(), &refused] {
        assert_eq!(find(list, name), Some(&entry), "{list}");
    }
    let detail = entry["detail"].as_str().unwrap();
    assert!(new.ok("link status").contains(detail));
    assert!(all_text(&new.0.run(&["cluster", "health"])).contains(detail));
    assert_eq!(new.0.node(0).metric(r#"jangbu_link_unprotected{link="old",kind="topic"}"#), 1);
}

#[test]
fn the_list_is_not_empty_right_after_a_restart_without_the_source() {
    let (old, mut new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.protects_everything();
    // Unlike a dead source, a silent one takes seconds to be noticed.
    old.0.node(0).signal(Signal::STOP);
    new.crash();
    let list = &new.status()["not_protected"];
    for part in ["topics", "acls", "groups"] {
        assert!(find(list, &format!("stale-check:{part}")).is_some(), "{part}: {list}");
    }
}

#[test]
fn the_lag_and_the_list_survive_a_restart_without_the_source() {
    let (mut old, mut new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    old.put("produce taken", "a\n");
    new.ok("topic create taken");
    new.ok(&old.link("--waive unmirrored-topic:taken"));
    new.shows("orders", "a\n");
    old.0.kill(0);
    let lag = |side: &Side| side.status()["lag_seconds"].as_f64().unwrap();
    until("the lag grows", || (lag(&new) >= 12.0).then_some(()));
    new.crash();
    assert!(lag(&new) >= 11.0 && new.status()["lag_records"].is_null(), "{}", new.status());
    new.lists("unmirrored-topic:taken");
    assert!(new.ok("link failover old").contains("unknown"));
}

#[test]
fn without_a_metadata_quorum_the_lag_keeps_growing_and_a_dry_run_fails() {
    let (old, mut new) = (Side::start(&[]), Side(Cluster::start(3, &[])));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.shows("orders", "a\n");
    new.protects_everything();
    new.0.kill(1);
    new.0.kill(2);
    // Beyond the age at which a node trusts the stored checkpoint.
    until("the lag grows", || (new.status()["lag_seconds"].as_f64()? >= 16.0).then_some(()));
    for action in ["promote", "failover"] {
        let output = new.feed(&format!("link {action} old --dry-run --timeout 1ms"), "");
        assert!(!output.status.success() && all_text(&output).contains("no quorum"), "{output:?}");
    }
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
    new.lists("unchecked:schemas");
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
    new.lists("failed-mirror:orders");
    let resumed = new.json("link resume old");
    assert!(find(&resumed["not_protected"], "failed-mirror:orders").is_some(), "{resumed}");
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
    new.refuses("link resume old", 1, "link old");
}

#[test]
fn the_failover_of_a_paused_link_records_the_end_that_the_source_has_then() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.shows("orders", "a\n");
    new.ok("link pause old");
    old.put("produce orders", "b\nc\n");
    new.fail_over("");
    new.lists("uncopied-records:orders");
    assert!(find(&new.check(), "stranded-records").is_none());
}

#[test]
fn the_dry_run_of_a_failover_lists_the_users_that_the_standby_lacks() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    new.link_to(&old);
    old.put("user create ada --new-password-file -", "open-sesame");
    assert!(new.put("link failover old --dry-run", "").contains("`jangbu user create`: ada"));
}

#[test]
fn a_silent_source_makes_its_parts_stale() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    new.protects_everything();
    old.0.node(0).signal(Signal::STOP);
    new.lists("unreachable-source");
    for part in ["topics", "acls", "groups"] {
        new.lists(&format!("stale-check:{part}"));
    }
}

#[test]
fn health_lists_every_write_to_a_former_source() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    old.ok("topic create orders");
    new.link_to(&old);
    new.ok("link failover old");
    for topic in ["orders", "late"] {
        old.put(&format!("produce {topic}"), "a\n");
    }
    let [records, topic] = ["stranded-records:orders", "stranded-topic:late"]
        .map(|name| new.lists(name)["detail"].as_str().unwrap().to_owned());
    let health = until("health lists both", || {
        let health = all_text(&new.0.run(&["cluster", "health"]));
        (health.contains("1 more record") && health.contains(&topic)).then_some(health)
    });
    assert!(!health.contains(&records), "the records are listed once: {health}");
    old.0.kill(0);
    new.lists("unwatched-source");
}
