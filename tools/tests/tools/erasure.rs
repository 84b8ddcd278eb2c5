//! What `jangbu key delete` and the HTTP API say about a key's values: their deadlines and their copies.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};

use crate::harness::{Cli, Serve, until};
use crate::replay::Site;

const HOUR_MS: i64 = 3_600_000;
const COMPACTED: &str =
    "--partitions 1 --config cleanup.policy=compact --config max.compaction.lag.ms=8h";

fn request(site: &Site, line: &str) -> (u16, Value) {
    let mut stream = TcpStream::connect(site.node.http()).unwrap();
    write!(stream, "{} HTTP/1.0\r\n\r\n", line.replace(" /", " /api/v1/")).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.parse().unwrap())
}

fn erasure(node: &impl Cli) -> Value {
    let output = node.ok(&["key", "delete", "t", "ada", "--dry-run", "--json"]);
    output.parse::<Value>().unwrap()["erasure"].take()
}

/// The whole hours, give or take half of one, until the log, the disks and the backups are clean.
fn hours(erasure: &Value) -> [Option<i64>; 3] {
    let now_ms = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    ["log", "disks", "backups"]
        .map(|place| Some((erasure[place]["by_ms"].as_i64()? - now_ms + HOUR_MS / 2) / HOUR_MS))
}

#[test]
fn the_deadlines_follow_the_configs_and_a_restores_pause() {
    let site = Site::start("--erase-deadline 10h --backup-retention 100h");
    site.ok(&format!("topic create t {COMPACTED}"));
    site.node.ok_with(&["produce", "t", "-K:"], "ada:v\n");
    let (status, shown) = request(&site, "GET /topics/t/erasure?key=ada");
    assert_eq!((status, &shown["partitions"]), (200, &json!([0])), "{shown}");
    let expected = [Some(9), Some(19), Some(121)];
    assert_eq!([hours(&erasure(&site.node)), hours(&shown["erasure"])], [expected; 2], "{shown}");

    site.restore("t", || {});
    assert_eq!(hours(&erasure(&site.node))[0], Some(24 + 9));
    let delete = |id: &Value| {
        request(&site, &format!("DELETE /topics/t/key?key=ada&topic_id={}", id.as_str().unwrap())).0
    };
    assert_eq!(delete(&shown["topic_id"]), 409);
    site.ok("config delete topic t max.compaction.lag.ms --yes");
    let text = site.ok("key delete t ada --dry-run");
    assert!(text.contains("the log  unknown: compaction has no deadline"), "{text}");
    let id = request(&site, "GET /topics/t").1["id"].take();
    assert_eq!([delete(&id), delete(&id)], [200, 404]);
}

#[test]
fn dead_letters_and_mirrors_are_named() {
    let (site, mirror) = (Site::start("--erase-deadline 10h"), Serve::new().small().start());
    site.ok(&format!("topic create t {COMPACTED}"));
    site.node.ok_with(&["produce", "t", "-K:"], "ada:v\n");
    assert_eq!(erasure(&site.node)["copies"], json!([]));

    site.ok("topic create failed --config errors.deadletterqueue.group.enable=true --config retention.ms=-1");
    for (source, letters) in [("t", "ada:1\nbob:1\nada:2\n"), ("other", "ada:3\n")] {
        let header = format!("__dlq.errors.topic={source}");
        site.node.ok_with(&["produce", "failed", "-K:", "-H", &header], letters);
    }
    mirror.ok(&["link", "create", "l", "--source", site.node.kafka(), "--topic", "t"]);
    let copies = until("the mirror", || {
        Some(erasure(&site.node)["copies"].take()).filter(|it| it[1].is_object())
    });
    let letters = [&copies[0]["name"], &copies[0]["records"], &copies[0]["disks"]["state"]];
    assert_eq!(json!(letters), json!(["failed", 2, "never"]));
    assert_eq!(json!([&copies[1]["kind"], &copies[1]["name"]]), json!(["mirror", "127.0.0.1"]));

    until("the copy", || mirror.run(&["get", "t", "ada"]).status.success().then_some(()));
    let there = erasure(&mirror);
    let found = [&there["log"]["state"], &there["backups"]["state"], &there["copies"][0]["kind"]];
    assert_eq!(json!(found), json!(["unknown", "none", "link_source"]), "{there}");
}

#[test]
fn a_json_key_is_deleted_in_every_spacing() {
    let site = Site::start("--backup-interval 1h");
    site.ok(&format!("topic create t {COMPACTED}"));
    let keys = [r#"{"a":1,"b":2}"#, r#"{"a":1,  "b":2}"#];
    site.node.ok_with(&["produce", "t", "-K|"], &keys.map(|key| format!("{key}|v\n")).concat());
    let typed = "%7B%22a%22:%201,%20%22b%22:%202%7D";
    assert_eq!(request(&site, &format!("DELETE /topics/t/key?key={typed}")).0, 200);
    for key in keys {
        assert_eq!(site.node.run(&["key", "delete", "t", key]).status.code(), Some(5), "{key}");
    }
}

#[test]
fn a_scan_for_spacings_that_does_not_end_in_time_is_listed_as_unchecked() {
    let site = Site::start("--backup-interval 1h");
    site.ok(&format!("topic create t {COMPACTED}"));
    let rows: String = (0..3000).map(|key| format!("{key}|{}\n", "x".repeat(3000))).collect();
    site.node.ok_with(&["produce", "t", "-K|", "--compression", "none"], &rows);
    site.ok("quota set --name client-id=jangbu-http consumer_byte_rate=1000");
    let (status, shown) = request(&site, "GET /topics/t/erasure?key=%7B%22a%22:1%7D");
    assert_eq!(status, 200, "{shown}");
    assert!(shown["erasure"]["unchecked"].to_string().contains("too large to scan"), "{shown}");
}
