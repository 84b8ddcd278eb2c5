//! A creation and a promotion refuse on every warning but lag, until the operator waives it by its name.
//!
//! Not here: the obstacles of groups, ACLs, schemas and lost records, which are with those subjects.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use jangbu_client::{Acknowledgement, Record, ShareConfig};
use serde_json::{Value, json};

use super::side::{AUTHORIZE, Side, block_on, lasting, names};
use crate::harness::until;

/// The status and the body of the response to a change of the link.
fn patch(side: &Side, body: &Value) -> (u16, Value) {
    let (mut stream, body) = (TcpStream::connect(side.0.node(0).http()).unwrap(), body.to_string());
    let head = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
    write!(stream, "PATCH /api/v1/cluster/links/old HTTP/1.0\r\n{head}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.parse().unwrap())
}

/// A source that enforces ACLs against the link, and a cluster that may mirror it.
fn guarded() -> (Side, Side) {
    let old =
        Side::start(&["--authorize", "--super-users", "User:admin", "--allow-everyone-if-no-acl"]);
    old.put("produce orders", "a\n");
    (old, Side::start(&["--disable-acls"]))
}

#[test]
fn a_group_that_the_link_cannot_read_refuses_the_creation() {
    let (old, new) = guarded();
    old.commit("billing", "orders", 1);
    old.ok("acl add --deny-principal * --operation describe --group billing");
    new.meets(&old.link(""), "uncopied-group:billing");
}

#[test]
fn a_dry_run_and_the_promotion_meet_the_same_obstacles_in_the_cli_and_over_http() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    [&new, &old].into_iter().for_each(|side| drop(side.ok("topic create taken")));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut job = runtime.block_on(async {
        let mut job = old.client().await.transactional_producer(lasting("job")).await.unwrap();
        job.begin().await.unwrap();
        job.send_batch("orders", Some(0), &[Record::new(None::<&str>, "b")]).await.unwrap();
        job.flush().await.unwrap();
        job
    });
    let expected = ["open-transaction:orders", "unmirrored-topic:taken"];
    for (dry_run, line) in [(true, "link promote old --dry-run"), (false, "link promote old")] {
        assert_eq!(names(&new.obstacles(line)), expected, "{line}");
        let (status, body) = patch(&new, &json!({ "action": "promote", "dry_run": dry_run }));
        assert!((400..500).contains(&status), "{status} {body}");
        assert_eq!(names(&body["obstacles"]), expected, "{body}");
    }
    new.refuses("link promote old", 1, "--waive 'unmirrored-topic:taken'");
    new.refuses("link promote old --waive open-transaction:orders", 4, "cannot be waived");
    let promote = "link promote old --waive unmirrored-topic:taken";
    assert_eq!(names(&new.obstacles(promote)), expected[..1]);

    runtime.block_on(job.commit()).unwrap();
    new.ok(&format!("{promote} --dry-run"));
    assert_eq!(new.mirror("orders")["state"], "mirroring", "a dry run changes nothing");
    new.ok(promote);
    assert_eq!(new.read("orders"), "a\nb\n");
}

#[test]
fn a_waiver_of_the_definition_accepts_only_its_obstacle_and_leaves_a_notice() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    let create = |flags: &str| old.link(&format!("--topic orders --topic typo --group .* {flags}"));
    assert_eq!(
        names(&new.obstacles(&create(""))),
        ["unmatched-filter:.*", "unmatched-filter:typo"]
    );
    let obstacles = new.obstacles(&create("--waive unmatched-filter:typo"));
    assert_eq!(names(&obstacles), ["unmatched-filter:.*"]);
    assert_eq!(new.ok("link status --json"), "");
    assert!(!new.ok("topic list").contains("orders"));

    new.ok(&create("--waive unmatched-filter:*"));
    let listed = new.lists("unmatched-filter:typo");
    assert!(listed["severity"] == "notice" && listed["waived"] == true, "{listed}");
    assert_eq!(new.0.node(0).metric(r#"jangbu_link_unprotected{link="old",kind="filter"}"#), 0);
    new.ok("link promote old");
}

#[test]
fn a_topic_that_acls_may_hide_refuses_the_promotion() {
    let (old, new) = guarded();
    new.link_to(&old);
    new.protects_everything();
    old.ok("acl add --allow-principal bank --producer --topic secrets");
    new.meets("link promote old", "hidden-topic:secrets");
    new.ok("link promote old --waive hidden-topic:secrets");
}

#[test]
fn a_denial_that_hides_a_topic_refuses_the_creation_even_if_acls_are_skipped() {
    let (old, new) = guarded();
    old.ok("acl add --deny-principal ANONYMOUS --operation all --topic secrets");
    new.meets(&old.link("--skip acls"), "hidden-topic:secrets");
    new.ok(&old.link("--skip acls --waive hidden-topic:secrets"));
    new.lists("hidden-topic:secrets");
}

#[test]
fn a_stalled_mirror_refuses_the_promotion_and_cannot_be_waived() {
    let (old, new) = guarded();
    old.ok("acl add --allow-principal ANONYMOUS --operation describe-configs --operation write --topic orders");
    new.link_to(&old);
    assert!(new.lists("stalled-mirror:orders")["waiver"].is_null());
    new.meets("link promote old --dry-run", "stalled-mirror:orders");
}

#[test]
fn a_standby_that_opens_more_resources_than_its_source_is_refused() {
    let open = [&AUTHORIZE[..], &["--allow-everyone-if-no-acl"]].concat();
    let (closed, open, new) = (Side::start(&AUTHORIZE), Side::start(&open), Side::start(&open));
    new.meets(&closed.link(""), "weaker-enforcement");
    new.refuses(&closed.link(""), 1, "without --allow-everyone-if-no-acl");
    new.link_to(&open);
    assert_eq!(names(&new.check()), [""; 0]);
}

#[test]
fn an_open_standby_never_serves_what_its_source_accepted_after_it_was_secured() {
    let secure = |side: &mut Side| {
        side.0.flags = AUTHORIZE.map(str::to_owned).into();
        side.crash();
    };
    let (mut old, mut new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "open\n");
    new.link_to(&old);
    new.shows("orders", "open\n");
    new.ok("link pause old");
    secure(&mut old);
    old.put("produce orders", "secret\n");
    old.put("schema register secret-value - --type avro", r#""long""#);
    // The standby may refuse this client before it responds.
    new.feed("link resume old", "");
    until("the standby enforces ACLs", || {
        let paths = ["/registry/subjects", "/api/v1/topics/orders/records?last=2"];
        let served = paths.map(|path| new.0.node(0).get(path)).concat();
        assert!(!served.contains("secret"), "{served}");
        served.contains(" 401 ").then_some(())
    });
    secure(&mut new);
    new.shows("orders", "open\nsecret\n");
}

#[test]
fn a_link_without_credentials_names_the_flag_if_its_source_refuses_it() {
    let old = Side::start(&["--http-auth", "required"]);
    Side::start(&[]).refuses(&old.link(""), 1, "(--credentials)");
}

#[test]
fn parked_records_refuse_the_promotion() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce jobs", "a\n");
    old.ok("group reset workers --share --topic jobs --to-earliest");
    new.link_to(&old);
    block_on(async {
        let client = old.client().await;
        let mut worker = client.share_consumer(ShareConfig::new("workers"), ["jobs"]).unwrap();
        let jobs = worker.poll(Duration::from_secs(60)).await.unwrap();
        worker.acknowledge(&jobs[0], Acknowledgement::Reject);
        worker.close().await.into_result().unwrap();
    });
    assert_eq!(names(&new.obstacles("link promote old")), ["parked-records:workers"]);
    new.ok("link promote old --waive parked-records:workers");
}

#[test]
fn a_failed_mirror_refuses_the_promotion_unless_it_is_excluded_or_waived() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    let failed = ["canary", "gone"];
    old.put("produce orders", "a\n");
    failed.into_iter().for_each(|topic| drop(old.put(&format!("produce {topic}"), "a\n")));
    new.link_to(&old);
    failed.into_iter().for_each(|topic| new.shows(topic, "a\n"));
    old.ok("topic delete canary");
    new.lists("failed-mirror:canary");
    new.meets("link promote old --dry-run", "failed-mirror:canary");
    new.ok(&old.link("--replace --exclude-topic canary"));
    old.ok("topic delete gone");
    new.lists("failed-mirror:gone");
    assert_eq!(names(&new.obstacles("link promote old")), ["failed-mirror:gone"]);
    let said = new.put("link promote old --waive failed-mirror:gone", "");
    assert_eq!(said.matches("although it may lack records").count(), 2, "{said}");
    for topic in failed {
        new.put(&format!("produce {topic}"), "b\n");
        assert_eq!(new.read(topic), "a\nb\n");
    }
}

#[test]
fn a_topic_that_the_source_has_recreated_after_its_failover_refuses_the_promotion() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    old.put("produce again", "a\n");
    new.link_to(&old);
    new.fail_over("--topic again");
    old.ok("topic delete again");
    old.put("produce again", "b\n");
    new.meets("link promote old", "unmirrored-topic:again");
}
