//! The binary against a node that it started itself, on free ports read from the banner.

mod audit;
mod hidden_characters;
mod ignored_configs;
mod panics;
mod released;
mod repair;

use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::nodes::{first_line, until};
use crate::rows;

/// A running node, killed when dropped.
struct Node {
    child: Child,
    kafka: String,
    http: String,
}

impl Node {
    /// Starts a node on `data` and waits for its banner. `listen` may have port 0.
    fn start(data: &Path, listen: &str) -> Self {
        Self::start_with(data, listen, &[])
    }

    /// The same with more arguments.
    fn start_with(data: &Path, listen: &str, more: &[&str]) -> Self {
        Self::start_as(Command::new(env!("CARGO_BIN_EXE_jangbu")), data, listen, more)
    }

    /// The same, where `program` is the binary or a command that executes it.
    fn start_as(mut program: Command, data: &Path, listen: &str, more: &[&str]) -> Self {
        let mut child = program
            .args(["serve", "--json", "--http", "127.0.0.1:0", "--listen", listen, "--data"])
            .arg(data)
            .args(more)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let banner = first_line(&mut child);
        let banner: Value = serde_json::from_str(&banner).expect("the banner is one JSON object");
        assert_eq!(banner["event"], "ready");
        let address = |name: &str| banner[name].as_str().unwrap().to_owned();
        Self { kafka: address("kafka"), http: address("http"), child }
    }

    /// What `/metrics` shows.
    fn metrics(&self) -> String {
        let mut stream = std::net::TcpStream::connect(&self.http).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();
        page
    }

    /// The value of a metric without labels.
    fn metric(&self, name: &str) -> u64 {
        let page = self.metrics();
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap().parse().unwrap()
    }

    /// Waits until all of its partitions sleep.
    fn wait_until_asleep(&self) {
        let begun = Instant::now();
        while !self.metrics().contains("jangbu_groups{state=\"awake\"} 0\n") {
            assert!(begun.elapsed() < Duration::from_secs(30), "they do not go to sleep");
        }
    }

    fn spawn(&self, args: &[&str]) -> Child {
        Command::new(env!("CARGO_BIN_EXE_jangbu"))
            .args(args)
            .args(["--brokers", &self.kafka])
            .env("JANGBU_REGISTRY", format!("http://{}/registry", self.http))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    fn run(&self, args: &[&str], input: &str) -> Output {
        let mut child = self.spawn(args);
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    }

    /// Runs a command that must succeed and returns what it printed.
    fn ok(&self, args: &[&str], input: &str) -> String {
        let output = self.run(args, input);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{args:?}: {error}");
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn node() -> (TempDir, Node) {
    let data = TempDir::new().unwrap();
    let node = Node::start(data.path(), "127.0.0.1:0");
    (data, node)
}

#[test]
fn the_banner_names_the_bound_ports() {
    let (_data, node) = node();
    for address in [&node.kafka, &node.http] {
        assert!(!address.ends_with(":0"), "{address}");
        std::net::TcpStream::connect(address).unwrap();
    }
}

fn signal(process: &Child, signal: &str) {
    let pid = process.id().to_string();
    assert!(Command::new("kill").args([signal, &pid]).status().unwrap().success());
}

#[test]
fn sigterm_ends_a_node_with_0() {
    let (_data, mut node) = node();
    signal(&node.child, "-TERM");
    assert_eq!(node.child.wait().unwrap().code(), Some(0));
}

#[test]
fn topic_describe_and_sizes_show_what_compression_at_rest_saves() {
    let (_data, node) = node();
    let lines: String =
        (0..5_000).map(|n| format!("{{\"flight\":{n},\"to\":\"EWR\"}}\n")).collect();
    // At the default level, the batches would shrink only when they are flushed.
    node.ok(&["topic", "create", "t", "--config", "jangbu.storage.compression.level=3"], "");
    node.ok(&["produce", "t", "--compression", "none"], &lines);
    let described: Value = node.ok(&["topic", "describe", "t", "--json"], "").parse().unwrap();
    assert!(described["compression_ratio"].as_f64().unwrap() > 2.5, "{described}");
    assert!(node.ok(&["topic", "describe", "t"], "").contains("compression ratio"));
    let sizes = node.ok(&["topic", "sizes", "--json"], "");
    let mut sizes = sizes.lines().map(|line| line.parse::<Value>().unwrap());
    let size = sizes.find(|size| size["topic"] == "t").unwrap();
    assert_eq!(size["logical_bytes"], described["logical_bytes"]);
    assert_eq!(size["disk_bytes"], described["compressed_bytes"]);
}

#[test]
fn a_measurement_that_is_stopped_deletes_its_topic_and_ends_at_once_when_it_is_stopped_again() {
    let (_data, node) = node();
    let topics = || node.ok(&["topic", "list"], "");
    let measure = || {
        let bench = node.spawn(&["bench", "produce", "--seconds", "600"]);
        while !topics().contains("jangbu-bench-") {}
        let topic = topics().lines().nth(1).unwrap().split(' ').next().unwrap().to_owned();
        while node.ok(&["topic", "describe", &topic], "").contains(" 0 offsets") {}
        bench
    };
    let mut bench = measure();
    signal(&bench, "-TERM");
    assert_eq!((bench.wait().unwrap().code(), &*topics()), (Some(1), ""));

    let mut bench = measure();
    // The node sleeps, so the topic cannot be deleted.
    signal(&node.child, "-STOP");
    while bench.try_wait().unwrap().is_none() {
        signal(&bench, "-TERM");
    }
    assert_eq!(bench.wait().unwrap().code(), Some(143));
}

#[test]
fn get_prints_a_value_as_it_is_its_past_and_all_keys_that_begin_so() {
    let (_data, node) = node();
    let compact = ["--partitions", "3", "--config", "cleanup.policy=compact"];
    // Never cleaned, so that the past can be asked for however long this takes.
    let whole = ["--config", "min.cleanable.dirty.ratio=1"];
    node.ok(&[&["topic", "create", "t"][..], &compact, &whole].concat(), "");
    let input = "eu-1:old\neu-2:two\nus-1:three\neu-1:new\n";
    node.ok(&["produce", "t", "--key-separator", ":"], input);
    assert_eq!(node.ok(&["get", "t", "eu-1"], ""), "new");
    let record: Value =
        serde_json::from_str(&node.ok(&["get", "t", "eu-1", "--json"], "")).unwrap();
    assert_eq!((&record["key"], &record["value"]), (&"eu-1".into(), &"new".into()));
    let offset = record["offset"].as_i64().unwrap();
    let before = (offset - 1).to_string();
    assert_eq!(node.ok(&["get", "t", "eu-1", "--at-offset", &before], ""), "old");
    let far = node.ok(&["get", "t", "eu-1", "--at-time", "2100-01-01T00:00:00Z"], "");
    assert_eq!(far, "new");
    let history = node.ok(&["get", "t", "eu-1", "--history"], "");
    let values: Vec<&str> = history.lines().map(|line| line.rsplit('\t').next().unwrap()).collect();
    assert_eq!(values, ["new", "old"]);
    assert_eq!(node.ok(&["get", "t", "eu-1", "--history", "1"], "").lines().count(), 1);
    let listed = node.ok(&["get", "t", "eu-", "--prefix", "--stale-ok"], "");
    let mut keys: Vec<&str> = listed.lines().collect();
    keys.sort_unstable();
    assert_eq!(keys, ["eu-1\tnew", "eu-2\ttwo"]);
    assert_eq!(node.ok(&["get", "t", "", "--prefix", "--count", "2"], "").lines().count(), 2);
}

#[test]
fn get_searches_every_partition_and_warns_of_a_key_that_is_in_several() {
    let (_data, node) = node();
    node.ok(
        &["topic", "create", "t", "--partitions", "5", "--config", "cleanup.policy=compact"],
        "",
    );
    let put = |partition: &str, line: &str| {
        let flags = ["--key-separator", ":", "--tombstones", "--partition", partition];
        node.ok(&[&["produce", "t"][..], &flags].concat(), line);
    };
    let get = |args: &[&str]| {
        let output = node.run(&[&["get", "t"][..], args].concat(), "");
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
    let (_data, node) = node();
    node.ok(&["topic", "create", "t", "--config", "cleanup.policy=compact"], "");
    node.ok(&["topic", "create", "plain"], "");
    let partition = ["--partition", "0"];
    let cases: [(&[&str], i32, &str); 5] = [
        (&["get", "t", "k"], 5, "key k not found in t-"),
        (&["get", "t", "k", "--history"], 5, "key k not found in t-"),
        (&["get", "t", "k", "--prefix"], 5, "no key in t starts with k"),
        (&["get", "plain", "k"], 1, "set jangbu.key.index=true or cleanup.policy=compact"),
        (&["get", "nothing", "k"], 5, "topic nothing does not exist"),
    ];
    for (command, code, expected) in cases {
        let output = node.run(&[command, &partition].concat(), "");
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), &*output.stdout), (Some(code), &b""[..]), "{error}");
        assert!(error.contains(expected), "{command:?}: {error}");
    }
}

const ROWS: u64 = 40_000;

/// The producer's promise: a node that is killed in the middle costs nothing but time.
#[test]
fn a_node_killed_while_records_stream_in_loses_repeats_and_reorders_nothing() {
    let (data, mut node) = node();
    node.ok(&["topic", "create", "t", "--partitions", "4"], "");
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
    node.child.kill().unwrap();
    node.child.wait().unwrap();
    let node = Node::start(data.path(), &node.kafka);
    writing.join().unwrap();
    let output = producer.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&summary["records"], &summary["failed"]), (&ROWS.into(), &0.into()));
    rows::check(&node.ok(&["consume", "t", "--from-beginning", "--format", "key-value"], ""), ROWS);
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
        let mut node = Node::start_with(&store, "127.0.0.1:0", &arguments);
        if round == 0 {
            node.ok(&["topic", "create", "t", "--partitions", "3"], "");
        }
        for part in ["a", "b"] {
            let rows: Vec<String> = (0..30).map(|row| format!("{round}{part}{row}")).collect();
            node.ok(&["produce", "t"], &(rows.join("\n") + "\n"));
            expected.extend(rows);
            node.wait_until_asleep();
        }
        node.child.kill().unwrap();
        node.child.wait().unwrap();
    }
    let node = Node::start_with(&store, "127.0.0.1:0", &arguments);
    let text = node.ok(&["consume", "t", "--from-beginning"], "");
    let mut found: Vec<String> = text.lines().map(str::to_owned).collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
}

#[test]
#[cfg(target_os = "linux")]
fn an_idle_broker_has_a_small_heap() {
    let data = TempDir::new().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_jangbu"));
    // So that the size does not follow the machine's huge pages and cores.
    command.env("MALLOC_CONF", "thp:never,narenas:1");
    let node = Node::start_as(command, data.path(), "127.0.0.1:0", &["--memory", "64MiB"]);
    node.ok(&["topic", "create", "t"], "");
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.child.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    let kib: usize = line.trim().trim_end_matches(" kB").parse().unwrap();
    assert!(kib < 32 << 10, "{kib} KiB of anonymous memory");
}

#[test]
fn surplus_clients_are_refused_and_storage_keeps_its_descriptors() {
    let data = TempDir::new().unwrap();
    let mut limited = Command::new("bash");
    // 80 of the descriptors are inherited.
    let script =
        r#"ulimit -n 288 && for _ in {1..80}; do exec {fd}</dev/null; done; exec "$0" "$@""#;
    limited.args(["-c", script, env!("CARGO_BIN_EXE_jangbu")]);
    let mut node = Node::start_as(limited, data.path(), "127.0.0.1:0", &["--memory", "32MiB"]);
    let wait_for = |node: &Node, name: &str, least: u64| {
        let begun = Instant::now();
        while node.metric(name) < least {
            assert!(begun.elapsed() < Duration::from_secs(60), "{name} stays below {least}");
        }
    };
    let mut producer = node.spawn(&["produce", "t"]);
    let mut input = producer.stdin.take().unwrap();
    let megabyte = format!("{}\n", "x".repeat(9_999)).repeat(100);
    input.write_all(megabyte.as_bytes()).unwrap();
    wait_for(&node, "jangbu_engine_appended_bytes_total", 2_000);

    let flood: Vec<_> = (0..200).map(|_| std::net::TcpStream::connect(&node.kafka)).collect();
    wait_for(&node, "jangbu_connections_refused_total", 100);
    // Each flush of a memtable opens a log file and a table.
    (0..40).for_each(|_| input.write_all(megabyte.as_bytes()).unwrap());
    drop(input);
    let produced = producer.wait_with_output().unwrap();
    assert!(produced.status.success(), "{}", String::from_utf8_lossy(&produced.stderr));
    assert_eq!(node.child.try_wait().unwrap(), None);
    assert_eq!(node.metric("process_max_fds"), 288);
    assert!(node.metric("jangbu_connections_limit") < 100);
    drop(flood);
    until("the node has closed the surplus connections", || {
        (node.metric("jangbu_connections_open") == 0).then_some(())
    });
    assert_eq!(node.ok(&["consume", "t", "--from-beginning"], "").lines().count(), 4_100);
}
