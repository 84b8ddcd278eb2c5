//! `consume --where` against three nodes: the brokers filter, and the output is that of a plain `consume`.

use std::io::{BufRead, BufReader};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Cli, Cluster};

fn cluster(count: usize) -> Cluster {
    let cluster = Cluster::start(count, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "3"]);
    cluster
}

/// Records with the value `{"n": N}`, a binary key and a header.
fn produce(cluster: &Cluster, numbers: std::ops::Range<u8>) {
    let line = |n: u8| {
        let key = json!({"base64": jangbu_server::bytes_in_json::base64(&[0xff, n])});
        json!({"key": key, "value": format!("{{\"n\": {n}}}"), "headers": [["h", null]]})
            .to_string()
    };
    let lines: Vec<_> = numbers.map(line).collect();
    cluster.ok_with(&["produce", "t", "--format", "json"], &lines.join("\n"));
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

fn failure(cluster: &Cluster, args: &[&str]) -> String {
    let output = cluster.run(args);
    assert!(!output.status.success() && output.stdout.is_empty(), "{args:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn registry_url(cluster: &Cluster) -> String {
    let configs = cluster.ok(&["config", "describe", "broker", "1", "--all"]);
    let url = configs.split_whitespace().find(|word| word.starts_with("http://"));
    url.unwrap_or_else(|| panic!("{configs}")).to_owned()
}

#[test]
fn matches_are_printed_as_a_plain_consume_prints_them() {
    let cluster = cluster(3);
    produce(&cluster, 0..30);
    let consume = |more: &[&str]| cluster.ok(&[&["consume", "t"][..], more].concat());
    for flags in [
        &["--from-beginning", "--json"][..],
        &["--offset", "2", "--partition", "1", "--format", "hex"],
        &["--timestamp", "0", "--isolation", "read-committed", "-f", "%p %o %h\\n"],
    ] {
        let all = consume(flags);
        assert!(!all.is_empty());
        assert_eq!(sorted(&consume(&[flags, &["--where", "true"]].concat())), sorted(&all));
    }
    let some = consume(&["--from-beginning", "--where", "value.n % 20 == 7 && 'a&b' != '+'"]);
    assert_eq!(sorted(&some), [r#"{"n": 27}"#, r#"{"n": 7}"#]);
    assert_eq!(
        consume(&["--from-beginning", "--where", "true", "--count", "4"]).lines().count(),
        4
    );
    assert_eq!(consume(&["--where", "true"]), "");
    let misspelt = cluster.run(&["consume", "t", "--from-beginning", "--where", "value.m == 7"]);
    assert!(
        String::from_utf8_lossy(&misspelt.stderr).contains("the field value.m"),
        "{misspelt:?}"
    );
}

#[test]
fn a_follower_resumes_on_another_node_without_gaps_or_duplicates() {
    let mut cluster = cluster(3);
    produce(&cluster, 0..2);
    let flags = ["--from-beginning", "--follow", "--count", "4", "--where", "value.n % 2 == 1"];
    let mut child = cluster.spawn(&[&["consume", "t"][..], &flags].concat());
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut next = || serde_json::from_str::<Value>(&lines.next().unwrap().unwrap()).unwrap();
    assert_eq!(next()["n"], 1);
    // The ports are ephemeral, so a restarted node is lost to the command.
    for (at, n) in [(0, 3), (1, 5)] {
        cluster.kill(at);
        produce(&cluster, n - 1..n + 1);
        assert_eq!(next()["n"], n);
        cluster.restart(at);
    }
    produce(&cluster, 6..8);
    assert_eq!(next()["n"], 7);
    assert!(child.wait().unwrap().success());
}

#[test]
fn decoded_matches_are_exported_and_the_export_cannot_be_resumed() {
    let (cluster, files) = (cluster(1), TempDir::new().unwrap());
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}"#;
    cluster.ok_with(&["schema", "register", "t-value", "--type", "avro"], schema);
    cluster.ok_with(
        &["produce", "t", "--schema", "t-value", "--format", "json"],
        "{\"n\": 1}\n{\"n\": 2}\n",
    );
    let file = files.path().join("out.jsonl");
    let export = ["consume", "t", "--from-beginning", "--decode", "--to", file.to_str().unwrap()];
    let error = failure(&cluster, &[&export[..], &["--where", "n == 2"]].concat());
    assert!(
        error.contains("unknown variable 'n' at line 1, column 1") && !file.exists(),
        "{error}"
    );
    cluster.ok(&[&export[..], &["--where", "value.n == 2"]].concat());
    let record: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    assert_eq!(record["value"], json!({"n": 2}));
    let error = failure(&cluster, &[&export[..], &["--resume"]].concat());
    assert!(error.contains("was exported with --where"), "{error}");
}

#[test]
fn failures_are_reported() {
    let (other, cluster) = (Cluster::start(1, &["--no-http-api"]), cluster(1));
    other.ok(&["topic", "create", "t"]);
    produce(&cluster, 0..2);
    let consume = ["consume", "t", "--from-beginning", "--where"];
    for (cluster, more, code, expected) in [
        (&cluster, &["value.n > 'a'"][..], 1, "the filter failed on 2 of the records"),
        (&cluster, &["true", "--group", "g"], 2, "cannot be used with"),
        (&cluster, &["true", "--partition", "9"], 5, "partition 9"),
        (&cluster, &[" "], 2, "--where needs an expression"),
        (&cluster, &["value.n = 1"], 2, "compare with =="),
        (&other, &["true"], 1, "--no-http-api"),
    ] {
        let output = cluster.run(&[&consume[..], more].concat());
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(expected) && output.status.code() == Some(code), "{output:?}");
    }
    let urls = [&other, &cluster].map(registry_url).join(",");
    let found = cluster.ok(&[&consume[..], &["true", "--registry", &urls]].concat());
    assert_eq!(found.lines().count(), 2, "a node without the API is passed over");
}
