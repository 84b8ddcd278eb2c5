//! A panic fails one request or ends the process, and never leaves a node half alive. Fail points raise the panics.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use tempfile::TempDir;

use super::Node;
use crate::nodes::until;

const PANICS: &str = "jangbu_request_panics_total";
const SIGABRT: i32 = 6;
const CONSUME_IN_GROUP: [&str; 7] =
    ["consume", "events", "--group", "readers", "--from-beginning", "--count", "1"];

/// A node with fail points, and its log.
struct Faulty {
    node: Node,
    dir: TempDir,
}

impl Faulty {
    fn start(fail_points: &str, more: &[&str]) -> Self {
        let dir = TempDir::new().unwrap();
        // An abort must not leave a core file in the checkout.
        let mut program = Command::new("sh");
        program.args(["-c", "ulimit -c 0 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_jangbu")]);
        program.env("FAILPOINTS", fail_points);
        program.stderr(File::create(dir.path().join("log")).unwrap());
        Self { node: Node::start_as(program, &dir.path().join("data"), "127.0.0.1:0", more), dir }
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    fn assert_contained(&self, reason: &str) {
        assert_eq!(self.node.metric(PANICS), 1);
        let log = self.log();
        let is_reported = |line: &str| line.contains("a request failed") && line.contains(reason);
        assert!(log.lines().any(is_reported), "{log}");
    }

    /// Runs a client until the node aborts, and returns the log.
    fn abort_during(mut self, command: &[&str], input: &str) -> String {
        let mut client = self.node.spawn(command);
        client.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let status = until("the node exits", || self.node.child.try_wait().unwrap());
        client.kill().unwrap();
        client.wait().unwrap();
        assert_eq!(status.signal(), Some(SIGABRT));
        self.log()
    }
}

/// Sends ApiVersions. False if the node closes the connection instead of responding.
fn responds(connection: &mut TcpStream) -> bool {
    connection.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0]).unwrap();
    let mut length = [0; 4];
    connection.read_exact(&mut length).is_ok()
        && connection.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize]).is_ok()
}

#[test]
fn a_panic_in_a_kafka_request_closes_only_its_connection() {
    let faulty = Faulty::start("kafka-request-before=1*off->1*panic(injected)", &[]);
    let node = &faulty.node;
    let [mut bystander, mut victim] = [(); 2].map(|()| TcpStream::connect(&node.kafka).unwrap());
    assert!(responds(&mut bystander));
    assert!(!responds(&mut victim));
    assert!(responds(&mut bystander));
    faulty.assert_contained("injected");
    until("its slot is free", || (node.metric("jangbu_connections_open") == 1).then_some(()));
    node.ok(&["produce", "events"], "one\n");
    assert_eq!(node.ok(&["consume", "events", "--from-beginning"], ""), "one\n");
}

#[test]
fn a_panic_in_an_http_request_closes_only_its_connection() {
    let faulty = Faulty::start("http-request-before=1*panic(injected)", &[]);
    assert_eq!(faulty.node.metrics(), "");
    faulty.assert_contained("injected");
}

#[test]
fn a_coordinator_discards_what_a_panicking_request_has_changed() {
    let faulty = Faulty::start("coordinator-request-after=1*panic(injected)", &[]);
    faulty.node.ok(&["produce", "events"], "one\ntwo\n");
    assert_eq!(faulty.node.ok(&CONSUME_IN_GROUP, ""), "one\n");
    assert_eq!(faulty.node.ok(&CONSUME_IN_GROUP, ""), "two\n");
    faulty.assert_contained("injected");
}

#[test]
fn a_request_that_panics_halfway_through_an_append_ends_the_process() {
    let faulty = Faulty::start("partition-propose-before=panic(injected)", &[]);
    let log = faulty.abort_during(&["produce", "events"], "one\n");
    assert!(log.contains("injected") && log.contains("exiting: a request panicked"), "{log}");
}

#[test]
fn a_panic_in_a_background_task_ends_the_process_with_its_reason() {
    // The reason is printed whatever the log filter.
    let faulty =
        Faulty::start("coordinator-write-before=panic(injected)", &["--log-filter", "off"]);
    faulty.node.ok(&["produce", "events"], "one\n");
    let log = faulty.abort_during(&CONSUME_IN_GROUP, "");
    assert!(log.contains("exiting: thread") && log.contains("injected"), "{log}");
    assert!(log.contains("jangbu_coordinator::runtime::queue::write"), "no backtrace: {log}");
}

#[test]
fn a_panic_in_an_engine_thread_ends_the_process_with_its_reason() {
    let faulty = Faulty::start("engine-frame-before-sync=panic(injected)", &[]);
    // Only a batch that is large after compression goes to a payload file.
    let random = RandomState::new();
    let record: String = (0..20_000).map(|at| random.hash_one(at).to_string()).collect();
    let log = faulty.abort_during(&["produce", "events"], &record);
    assert!(log.contains("exiting: thread engine-log") && log.contains("injected"), "{log}");
}
