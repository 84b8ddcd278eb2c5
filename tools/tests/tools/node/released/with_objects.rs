//! The data directory and the object store of each release from 0.3.0 on open whole, together and the object store alone.
//!
//! `scripts/fixtures/node` says what they hold. The tests pass on any date: no record or group offset expires, and
//! the only old restore point that a running node must keep is the newest.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::{
    Fixture, ask, assert_alice_writes_only_to_hourly, assert_is_upgraded, assert_prints_the_same,
    assert_verifies, covers, json_lines,
};
use crate::harness::{Cli, Node, until};
use crate::rows::GAP_END_MIN;

const DATA: &str = "release-0.3.0";
const OBJECTS: &str = "release-0.3.0-objects";

/// The files in a directory of the cluster's prefix.
fn objects(fixture: &Fixture, directory: &str) -> Vec<PathBuf> {
    let children = |dir| std::fs::read_dir(dir).unwrap().map(|child| child.unwrap().path());
    let cluster = children(fixture.path("objects")).find(|child| child.is_dir()).unwrap();
    children(cluster.join(directory)).collect()
}

fn back_up(node: &Node) -> Value {
    until("a restore point", || {
        serde_json::from_slice(&node.run(&["backup", "now", "--json"]).stdout).ok()
    })
}

/// After a restore, the partitions of each group end after a gap. Their positions and their lag stay.
fn assert_prints_the_same_but_for_gaps(node: &Node, expected: &str) {
    let mut lines = json_lines(expected);
    for line in &mut lines {
        if !line["command"].as_str().unwrap().starts_with("group describe") {
            continue;
        }
        for partition in line["output"][0]["partitions"].as_array_mut().unwrap() {
            let describe = format!("topic describe {}", partition["topic"].as_str().unwrap());
            let end = ask(node, &describe)[0]["partitions"][0]["end"].clone();
            assert!(end.as_i64() >= Some(GAP_END_MIN), "{describe}: {end}");
            for field in ["end", "last_stable"] {
                if let Some(offset) = partition.get_mut(field) {
                    offset.clone_from(&end);
                }
            }
        }
    }
    let lines: Vec<_> = lines.iter().map(Value::to_string).collect();
    assert_prints_the_same(node, &lines.join("\n"));
}

/// Each share group receives its unfinished records and no others, with the next delivery count.
fn assert_share_groups_continue(node: &Node) {
    // Offsets and delivery counts. Of the other records, `workers` accepted some and the rest became dead letters.
    let workers = json!([[4, 3], [7, 2], [10, 1], [11, 1]]);
    let readers = json!([[9, 1], [10, 1], [11, 1]]);
    for (group, unfinished) in [("workers", workers), ("readers", readers)] {
        let count = unfinished.as_array().unwrap().len();
        let lag = || ask(node, &format!("group describe {group}"))[0]["lag"].clone();
        assert_eq!(lag(), count, "{group}");
        // Without `--follow`, the command gives up on a slow node.
        let consume = format!("consume jobs --share --group {group} --follow --count {count}");
        let mut jobs = ask(node, &consume);
        jobs.sort_by_key(|job| job["offset"].as_i64());
        let jobs = jobs.iter().map(|job| json!([job["offset"], job["delivery_count"]]));
        assert_eq!(jobs.collect::<Value>(), unfinished, "{group}");
        assert_eq!(lag(), 0, "{group}");
    }
    assert_eq!(ask(node, "consume dlq.jobs --from-beginning").len(), 3, "a letter was repeated");
}

#[test]
fn the_store_of_0_3_0_opens_whole_with_its_remote_tier_users_and_acls() {
    assert_opens_whole(&Fixture::unpack(&[DATA, OBJECTS]));
}

#[test]
fn the_store_of_0_4_0_opens_whole_with_its_remote_tier_users_and_acls() {
    assert_opens_whole(&Fixture::unpack(&["release-0.4.0", "release-0.4.0-objects"]));
}

#[test]
fn the_store_of_0_5_0_opens_whole_with_its_remote_tier_users_and_acls() {
    assert_opens_whole(&Fixture::unpack(&["release-0.5.0", "release-0.5.0-objects"]));
}

fn assert_opens_whole(fixture: &Fixture) {
    let data = fixture.path("data");
    assert!(std::fs::read_dir(data.join("payloads")).unwrap().count() > 0);
    let node = fixture.start(&[]);
    let tiers = json!({"earliest": 0, "local_start": 126, "end": 131});
    let partition = &ask(&node, "topic describe tiered")[0]["partitions"][0];
    assert!(covers(partition, &tiers), "{partition}");
    assert_prints_the_same(&node, &fixture.read("expected.jsonl"));
    assert_is_upgraded(&node, &data);
    drop(node);

    assert_alice_writes_only_to_hourly(&data, &["--object-store", &fixture.url]);
    assert_verifies(&data);
    assert!(!data.join("store/lost").exists(), "a crash sets nothing aside");
}

#[test]
fn the_share_groups_of_0_3_0_continue_with_their_delivery_counts() {
    let fixture = Fixture::unpack(&[DATA, OBJECTS]);
    assert_share_groups_continue(&fixture.start(&[]));
}

#[test]
fn the_restore_points_of_0_3_0_are_listed_and_verify_until_an_object_is_missing() {
    let fixture = Fixture::unpack(&[OBJECTS]);
    let points = json_lines(&fixture.read("points.jsonl"));
    let verified = &fixture.ok(&["backup", "verify"])[0];
    assert!(covers(verified, &json!({"intact": true, "points": points.len()})), "{verified}");
    let listed = Value::from(fixture.ok(&["backup", "list"]));
    assert!(covers(&listed, &points.into()), "{listed}");

    for kind in ["pack", "segment", "page"] {
        let stored = objects(&fixture, "data").into_iter();
        let object = stored.filter(|path| path.extension().unwrap() == kind).min().unwrap();
        std::fs::rename(&object, fixture.path("removed")).unwrap();
        let output = fixture.run(&["backup", "verify"]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let name = object.file_name().unwrap().to_str().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(name), "{output:?}");
        std::fs::rename(fixture.path("removed"), &object).unwrap();
    }
}

#[test]
fn the_backup_of_0_3_0_continues_and_outlives_its_old_points() {
    let fixture = Fixture::unpack(&[DATA, OBJECTS]);
    let expected = fixture.read("expected.jsonl");
    let newest = json_lines(&fixture.read("points.jsonl")).pop().unwrap();
    let node = fixture.start(&["--backup-interval", "1d", "--backup-retention", "3650d"]);
    let new = back_up(&node);
    let listed = ask(&node, "backup list");
    for point in [&newest, &new] {
        assert!(listed.iter().any(|listed| covers(listed, point)), "{point} is not listed");
    }
    drop(node);

    // The collector must see that the new points and the remote tier still need objects of the release.
    let old = objects(&fixture, "points");
    let node = fixture.start(&["--backup-interval", "1s", "--backup-retention", "1s"]);
    let configure = ["backup", "configure", "--retention", "1s", "--skip-delay"];
    until("the shorter window", || node.run(&configure).status.success().then_some(()));
    until("the old points expire", || old.iter().all(|point| !point.exists()).then_some(()));
    assert_prints_the_same(&node, &expected);
    drop(node);
    fixture.ok(&["backup", "verify"]);
    // This includes a record that the release had not uploaded.
    assert_prints_the_same_but_for_gaps(&fixture.restore(&[]), &expected);
}

#[test]
fn the_object_store_of_0_3_0_alone_restores_the_cluster() {
    assert_restores_whole(&Fixture::unpack(&[OBJECTS]));
}

#[test]
fn the_object_store_of_0_4_0_alone_restores_the_cluster() {
    assert_restores_whole(&Fixture::unpack(&["release-0.4.0-objects"]));
}

#[test]
fn the_object_store_of_0_5_0_alone_restores_the_cluster() {
    assert_restores_whole(&Fixture::unpack(&["release-0.5.0-objects"]));
}

fn assert_restores_whole(fixture: &Fixture) {
    let node = fixture.restore(&[]);
    assert_prints_the_same_but_for_gaps(&node, &fixture.read("restored.jsonl"));
    assert_eq!(node.ok(&["consume", "tail", "--from-beginning"]), "backed up\n");
    assert_share_groups_continue(&node);
    assert_is_upgraded(&node, &fixture.path("restored"));
    drop(node);
    assert_alice_writes_only_to_hourly(&fixture.path("restored"), &[]);
    assert_verifies(&fixture.path("restored"));
}

#[test]
fn an_earlier_point_of_0_3_0_restores_the_records_of_its_time() {
    let fixture = Fixture::unpack(&[OBJECTS]);
    let points = json_lines(&fixture.read("points.jsonl"));
    // Written after 20 of the 40 batches of `tiered`.
    let node = fixture.restore(&["--to", points[50]["time"].as_str().unwrap()]);
    let rows = (1..=60).map(|row| format!("value {row}\n"));
    let expected = "remote first\nremote last\n".to_owned() + &rows.collect::<String>();
    let consume = ["consume", "tiered", "--from-beginning", "--isolation", "read-committed"];
    assert_eq!(node.ok(&consume), expected);
}
