//! A cluster link that a release stored continues, and its mirrors can be restored from the backup.
//!
//! `scripts/fixtures/link` says what the archive holds. The recorded source is on 127.0.74.1, a loopback address that no test uses.

use super::{
    AUTHORIZE, Fixture, ask, assert_is_upgraded, assert_prints_the_same, assert_verifies, start,
    storage_format,
};
use crate::harness::{Cli, Node, until};

const LINK: &str = "release-0.5.0-link";

fn assert_mirrors_are_whole(fixture: &Fixture, node: &Node) {
    assert_prints_the_same(node, &fixture.read("expected.jsonl"));
    let link = &ask(node, "link status main")[0];
    assert_eq!(link["topics"].as_array().unwrap().len(), 6, "{link}");
    let refused = node.feed(&["produce", "hourly"], "to a mirror\n");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("mirror"), "{refused:?}");
    assert!(!refused.status.success());
}

#[test]
fn the_link_of_0_5_0_continues_at_the_new_address_of_its_source() {
    let fixture = Fixture::unpack(&[LINK]);
    let data = fixture.path("data");
    assert_eq!(storage_format(&data), 6, "it has mirrored a compacted batch");
    let node = fixture.start(&[]);
    assert_mirrors_are_whole(&fixture, &node);
    assert_is_upgraded(&node, &data);

    let source = start(&fixture.path("source"), AUTHORIZE);
    node.ok(&["link", "create", "main", "--replace", "--source", source.kafka()]);
    source.ok_with(&["produce", "hourly"], "after the upgrade\n");
    source.ok(&["consume", "hourly", "--group", "classic", "--count", "9"]);
    // The link must still know this grant as one that it has copied.
    source.ok(&["acl", "remove", "--allow-principal", "alice", "--producer", "--topic", "hourly"]);
    until("the link follows the source", || {
        let has_record = node.ok(&["consume", "hourly", "--offset", "10"]) == "after the upgrade\n";
        let has_position = ask(&node, "group describe classic")[0]["lag"] == 0;
        (has_record && has_position && ask(&node, "acl list").is_empty()).then_some(())
    });
    assert_eq!(ask(&node, "group describe classic")[0]["link"], "main");
    drop(node);
    assert_verifies(&data);
}

#[test]
fn the_backup_of_0_5_0_restores_mirrors_that_can_fail_over() {
    let fixture = Fixture::unpack(&[LINK]);
    fixture.ok(&["backup", "verify"]);
    let node = fixture.restore(&[]);
    assert_mirrors_are_whole(&fixture, &node);
    node.ok(&["link", "failover", "main"]);
    node.ok_with(&["produce", "hourly"], "after the failover\n");
    assert_eq!(node.ok(&["consume", "hourly", "--offset", "10"]), "after the failover\n");
    let rest = node.ok(&["consume", "hourly", "--group", "classic", "--count", "9"]);
    assert!(rest.ends_with("after the failover\n"), "{rest}");
    drop(node);
    assert_verifies(&fixture.path("restored"));
}
