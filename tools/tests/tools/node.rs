//! The binary against a node that it started itself, on free ports read from the banner.

mod audit;
mod check;
mod hidden_characters;
mod ignored_configs;
mod panics;
mod released;
mod repair;
mod variables;

use std::io::Write;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{
    Cli, JANGBU, Node, PATIENCE, Serve, Signal, program, signal, until, until_within,
};
use crate::rows;

/// Starts a node on a data directory that outlives it.
fn start(data: &Path, flags: &[&str]) -> Node {
    Serve::new().data(data).flags(flags).start()
}

fn node() -> Node {
    Serve::new().start()
}

#[test]
fn the_banner_names_the_bound_ports() {
    let node = node();
    for address in [node.kafka(), node.http()] {
        assert!(!address.ends_with(":0"), "{address}");
        std::net::TcpStream::connect(address).unwrap();
    }
}

#[test]
fn sigterm_ends_a_node_with_0() {
    node().terminate();
}

#[test]
fn a_node_exits_when_its_data_directory_is_gone() {
    let home = TempDir::new().unwrap();
    let data = home.path().join("data");
    let mut node = start(&data, &[]);
    node.ok(&["cluster", "health", "--wait", "1m"]);
    // An idle node creates no file, which would also fail.
    std::fs::rename(data.join("store"), home.path().join("moved")).unwrap();
    assert_eq!(node.await_exit().code(), Some(1));
    node.await_log("disk failure");
}

#[test]
fn topic_describe_and_sizes_show_what_compression_at_rest_saves() {
    let node = node();
    let lines: String =
        (0..5_000).map(|n| format!("{{\"flight\":{n},\"to\":\"EWR\"}}\n")).collect();
    // At the default level, the batches would shrink only when they are flushed.
    node.ok(&["topic", "create", "t", "--config", "jangbu.storage.compression.level=3"]);
    node.ok_with(&["produce", "t", "--compression", "none"], &lines);
    let described: Value = node.ok(&["topic", "describe", "t", "--json"]).parse().unwrap();
    assert!(described["compression_ratio"].as_f64().unwrap() > 2.5, "{described}");
    assert!(node.ok(&["topic", "describe", "t"]).contains("compression ratio"));
    let sizes = node.ok(&["topic", "sizes", "--json"]);
    let mut sizes = sizes.lines().map(|line| line.parse::<Value>().unwrap());
    let size = sizes.find(|size| size["topic"] == "t").unwrap();
    assert_eq!(size["logical_bytes"], described["logical_bytes"]);
    assert_eq!(size["disk_bytes"], described["compressed_bytes"]);
}

#[test]
fn a_measurement_that_is_stopped_deletes_its_topic_and_ends_at_once_when_it_is_stopped_again() {
    let node = node();
    let topics = || node.ok(&["topic", "list"]);
    let measure = || {
        let bench = node.spawn(&["bench", "produce", "--seconds", "600"]);
        while !topics().contains("jangbu-bench-") {}
        let topic = topics().lines().nth(1).unwrap().split(' ').next().unwrap().to_owned();
        while node.ok(&["topic", "describe", &topic]).contains(" 0 offsets") {}
        bench
    };
    let mut bench = measure();
    signal(&bench, Signal::TERM);
    assert_eq!((bench.wait().unwrap().code(), &*topics()), (Some(1), ""));

    let mut bench = measure();
    // The node sleeps, so the topic cannot be deleted.
    node.signal(Signal::STOP);
    let status = until("the measurement ends", || {
        signal(&bench, Signal::TERM);
        bench.try_wait().unwrap()
    });
    assert_eq!(status.code(), Some(143));
}

#[test]
fn get_prints_a_value_as_it_is_its_past_and_all_keys_that_begin_so() {
    let node = node();
    let compact = ["--partitions", "3", "--config", "cleanup.policy=compact"];
    // Never cleaned, so that the past can be asked for however long this takes.
    let whole = ["--config", "min.cleanable.dirty.ratio=1"];
    node.ok(&[&["topic", "create", "t"][..], &compact, &whole].concat());
    let input = "eu-1:old\neu-2:two\nus-1:three\neu-1:new\n";
    node.ok_with(&["produce", "t", "--key-separator", ":"], input);
    assert_eq!(node.ok(&["get", "t", "eu-1"]), "new");
    let record: Value = serde_json::from_str(&node.ok(&["get", "t", "eu-1", "--json"])).unwrap();
    assert_eq!((&record["key"], &record["value"]), (&"eu-1".into(), &"new".into()));
    let offset = record["offset"].as_i64().unwrap();
    let before = (offset - 1).to_string();
    assert_eq!(node.ok(&["get", "t", "eu-1", "--at-offset", &before]), "old");
    let far = node.ok(&["get", "t", "eu-1", "--at-time", "2100-01-01T00:00:00Z"]);
    assert_eq!(far, "new");
    let history = node.ok(&["get", "t", "eu-1", "--history"]);
    let values: Vec<&str> = history.lines().map(|line| line.rsplit('\t').next().unwrap()).collect();
    assert_eq!(values, ["new", "old"]);
    assert_eq!(node.ok(&["get", "t", "eu-1", "--history", "1"]).lines().count(), 1);
    let listed = node.ok(&["get", "t", "eu-", "--prefix", "--stale-ok"]);
    let mut keys: Vec<&str> = listed.lines().collect();
    keys.sort_unstable();
    assert_eq!(keys, ["eu-1\tnew", "eu-2\ttwo"]);
    assert_eq!(node.ok(&["get", "t", "", "--prefix", "--count", "2"]).lines().count(), 2);
}

#[test]
fn get_searches_every_partition_and_warns_of_a_key_that_is_in_several() {
    let node = node();
    node.ok(&["topic", "create", "t", "--partitions", "5", "--config", "cleanup.policy=compact"]);
    let put = |partition: &str, line: &str| {
        let flags = ["--key-separator", ":", "--tombstones", "--partition", partition];
        node.ok_with(&[&["produce", "t"][..], &flags].concat(), line);
    };
    let get = |args: &[&str]| {
        let output = node.run(&[&["get", "t"][..], args].concat());
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
    };
    // Of five partitions, CRC-32 puts this key in partition 2.
    let key = "123456789";
    put("2", "123456789:old\n");
    for args in [&[key][..], &[key, "--partitioner", "crc32"]] {
        assert_eq!(get(args), (0, "old".into(), String::new()));
    }
    assert_eq!(get(&[key, "--partitioner", "md5"]).0, 2);
    let (code, _, error) = get(&["none", "--partitioner", "crc32", "--timeout", "1m"]);
    assert!(code == 5 && error.contains("omit --partitioner"), "{error}");
    let (code, _, error) = get(&["none"]);
    assert!(code == 5 && error.contains("not found in any of the 5 partitions of t"), "{error}");

    put("3", "123456789:new\n");
    let (code, value, warning) = get(&[key]);
    assert_eq!((code, &*value), (0, "new"));
    assert!(warning.starts_with("warning: the key also exists in partition 2"), "{warning}");
    let warning: Value = serde_json::from_str(&get(&[key, "--json"]).2).unwrap();
    assert!(warning["warning"].is_string());

    put("3", "123456789:\n");
    let (code, listed, warning) = get(&["1", "--prefix"]);
    assert_eq!((code, &*listed), (0, "123456789\told\n"));
    assert!(warning.contains("exists in partitions 2 and 3"), "{warning}");
}

#[test]
fn get_ends_with_5_and_says_why_when_there_is_no_value() {
    let node = node();
    node.ok(&["topic", "create", "t", "--config", "cleanup.policy=compact"]);
    node.ok(&["topic", "create", "plain"]);
    let partition = ["--partition", "0"];
    let cases: [(&[&str], i32, &str); 5] = [
        (&["get", "t", "k"], 5, "key k not found in t-"),
        (&["get", "t", "k", "--history"], 5, "key k not found in t-"),
        (&["get", "t", "k", "--prefix"], 5, "no key in t starts with k"),
        (&["get", "plain", "k"], 1, "set jangbu.key.index=true or cleanup.policy=compact"),
        (&["get", "nothing", "k"], 5, "topic nothing does not exist"),
    ];
    for (command, code, expected) in cases {
        let output = node.run(&[command, &partition].concat());
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), &*output.stdout), (Some(code), &b""[..]), "{error}");
        assert!(error.contains(expected), "{command:?}: {error}");
    }
}

const ROWS: u64 = 40_000;

/// The producer's promise: a node that is killed in the middle costs nothing but time.
#[test]
fn a_node_killed_while_records_stream_in_loses_repeats_and_reorders_nothing() {
    let data = TempDir::new().unwrap();
    let mut node = start(data.path(), &[]);
    node.ok(&["topic", "create", "t", "--partitions", "4"]);
    let args = ["produce", "t", "--key-separator", ":", "--rate", "20000", "--json"];
    let mut producer = node.spawn(&args);
    let input = producer.stdin.take().unwrap();
    let (half, reached) = mpsc::channel();
    let writing = std::thread::spawn(move || {
        rows::write(input, 0..ROWS, |row| {
            if row == ROWS / 2 {
                half.send(()).unwrap();
            }
        });
    });
    reached.recv().unwrap();
    node.kill();
    let node = start(data.path(), &["--listen", node.kafka()]);
    writing.join().unwrap();
    let output = producer.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&summary["records"], &summary["failed"]), (&ROWS.into(), &0.into()));
    rows::check(&node.ok(&["consume", "t", "--from-beginning", "--format", "key-value"]), ROWS);
}

#[test]
fn a_node_killed_while_its_partitions_sleep_loses_nothing() {
    let data = TempDir::new().unwrap();
    let config = data.path().join("node.toml");
    std::fs::write(&config, "idle_ms = 20\n").unwrap();
    let store = data.path().join("store");
    let arguments = ["--config", config.to_str().unwrap(), "--memory", "32MiB"];
    let mut expected = Vec::new();
    for round in 0..3 {
        let mut node = start(&store, &arguments);
        if round == 0 {
            node.ok(&["topic", "create", "t", "--partitions", "3"]);
        }
        for part in ["a", "b"] {
            let rows: Vec<String> = (0..30).map(|row| format!("{round}{part}{row}")).collect();
            node.ok_with(&["produce", "t"], &(rows.join("\n") + "\n"));
            expected.extend(rows);
            until_within(Duration::from_secs(30), "all partitions are quiesced", || {
                node.get("/metrics").contains("jangbu_groups{state=\"awake\"} 0\n").then_some(())
            });
        }
        node.kill();
    }
    let node = start(&store, &arguments);
    let text = node.ok(&["consume", "t", "--from-beginning"]);
    let mut found: Vec<String> = text.lines().map(str::to_owned).collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
}

#[test]
#[cfg(target_os = "linux")]
fn an_idle_broker_has_a_small_heap() {
    // So that the size does not follow the machine's huge pages and cores.
    let node = Serve::new().small().env("MALLOC_CONF", "thp:never,narenas:1").start();
    node.ok(&["topic", "create", "t"]);
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    let kib: usize = line.trim().trim_end_matches(" kB").parse().unwrap();
    assert!(kib < 32 << 10, "{kib} KiB of anonymous memory");
}

#[test]
fn surplus_clients_are_refused_and_storage_keeps_its_descriptors() {
    let mut limited = program("bash");
    // 80 of the descriptors are inherited.
    let script =
        r#"ulimit -n 288 && for _ in {1..80}; do exec {fd}</dev/null; done; exec "$0" "$@""#;
    limited.args(["-c", script, JANGBU]);
    let mut node = Serve::through(limited).line("--memory 32MiB").start();
    let wait_for = |node: &Node, name: &str, least: u64| {
        until_within(PATIENCE, &format!("{name} reaches {least}"), || {
            (node.metric(name) >= least).then_some(())
        });
    };
    let mut producer = node.spawn(&["produce", "t"]);
    let mut input = producer.stdin.take().unwrap();
    let megabyte = format!("{}\n", "x".repeat(9_999)).repeat(100);
    input.write_all(megabyte.as_bytes()).unwrap();
    wait_for(&node, "jangbu_engine_appended_bytes_total", 2_000);

    let flood: Vec<_> = (0..200).map(|_| std::net::TcpStream::connect(node.kafka())).collect();
    wait_for(&node, "jangbu_connections_refused_total", 100);
    // Each flush of a memtable opens a log file and a table.
    (0..40).for_each(|_| input.write_all(megabyte.as_bytes()).unwrap());
    drop(input);
    let produced = producer.wait_with_output().unwrap();
    assert!(produced.status.success(), "{}", String::from_utf8_lossy(&produced.stderr));
    assert!(node.is_running());
    assert_eq!(node.metric("process_max_fds"), 288);
    assert!(node.metric("jangbu_connections_limit") < 100);
    drop(flood);
    until("the node has closed the surplus connections", || {
        (node.metric("jangbu_connections_open") == 0).then_some(())
    });
    assert_eq!(node.ok(&["consume", "t", "--from-beginning"]).lines().count(), 4_100);
}
