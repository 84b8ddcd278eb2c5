//! The gap after a restore is no lag, no loss and no record in any count of the commands or the HTTP API.
//!
//! One node restores five of seven records, and then gets three more after the gap.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cli, Cluster, until};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[track_caller]
fn ok(cluster: &Cluster, line: &str) -> String {
    cluster.ok(&words(line))
}

#[track_caller]
fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&ok(cluster, &format!("{line} --json"))).unwrap()
}

#[track_caller]
fn get(cluster: &Cluster, path: &str) -> Value {
    let response = cluster.node(0).get(&format!("/api/v1/{path}"));
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn offsets(page: &Value) -> Vec<i64> {
    page["records"].as_array().unwrap().iter().map(|it| it["offset"].as_i64().unwrap()).collect()
}

/// The lag of group `g`, on which the command and the HTTP API agree.
#[track_caller]
fn lag(cluster: &Cluster) -> Value {
    let lag = json(cluster, "group describe g")["lag"].clone();
    assert_eq!(get(cluster, "groups/g")["lag"], lag);
    lag
}

#[test]
fn a_gap_counts_nowhere() {
    let (store, files) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let url = format!("file://{}", store.path().display());
    let cluster = Cluster::start(1, &["--object-store", &url, "--backup-interval", "1h"]);
    let file = files.path().join("t.jsonl");
    let export = || {
        cluster.ok(&["consume", "t", "--resume", "--to", file.to_str().unwrap()]);
        fs::read_to_string(&file).unwrap().lines().count()
    };
    ok(&cluster, "topic create t --partitions 1");
    cluster.ok_with(&words("produce t"), "a\nb\nc\nd\ne\n");
    ok(&cluster, "group reset g --topic t --to-offset 3");
    until("a restore point", || cluster.run(&words("backup now")).status.success().then_some(()));
    cluster.ok_with(&words("produce t"), "lost\nlost\n");
    assert_eq!(export(), 7);
    ok(&cluster, "topic delete t");
    ok(&cluster, "topic restore t");

    assert_eq!((lag(&cluster), export()), (2.into(), 7));
    assert_eq!(ok(&cluster, "consume t --last 1"), "e\n");
    let after = json(&cluster, "topic describe t")["partitions"][0]["gaps"][0]["end"].clone();
    let after = after.as_i64().unwrap();
    cluster.ok_with(&words("produce t"), "f\ng\nh\n");

    assert_eq!((lag(&cluster), export()), (5.into(), 10));
    assert!(ok(&cluster, "topic describe t").contains("8 offsets retained"));
    assert_eq!(
        get(&cluster, "topics")["items"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["name"] == "t")
            .unwrap()["records"],
        8
    );
    assert_eq!(ok(&cluster, "consume t --last 4"), "e\nf\ng\nh\n");
    assert_eq!(ok(&cluster, "consume t --last 5000").lines().count(), 8);
    assert_eq!(ok(&cluster, "consume t --offset 7"), "f\ng\nh\n");

    assert_eq!(
        offsets(&get(&cluster, "topics/t/records?last=5")),
        [3, 4, after, after + 1, after + 2]
    );
    let newest = get(&cluster, "topics/t/records?last=3");
    let cursor = newest["previous_cursor"].as_str().unwrap();
    let older = get(&cluster, &format!("topics/t/records?limit=2&cursor={cursor}"));
    assert_eq!(offsets(&older), [3, 4]);
    let cursor = older["next_cursor"].as_str().unwrap();
    assert_eq!(
        offsets(&get(&cluster, &format!("topics/t/records?limit=1&cursor={cursor}"))),
        [after]
    );

    assert_eq!(json(&cluster, "group reset g --topic t --shift-by 3")["after"], after + 1);
    assert_eq!(lag(&cluster), 2);
    assert_eq!(json(&cluster, "group reset g --topic t --shift-by=-2")["after"], 4);

    let refused = cluster.run(&words("config set topic t retention.ms=1"));
    let text = String::from_utf8([refused.stdout, refused.stderr].concat()).unwrap();
    assert!(!refused.status.success() && text.contains("8 records"), "{text}");

    ok(&cluster, &format!("topic trim t --before-offset {after}"));
    assert_eq!(ok(&cluster, "consume t --offset 7"), "f\ng\nh\n");
}
