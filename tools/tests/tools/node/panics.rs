//! A panic fails one request or ends the process, and never leaves a node half alive. Fail points raise the panics.

use std::hash::{BuildHasher, RandomState};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;

use crate::harness::{Cli, JANGBU, Node, Serve, program, until};

const PANICS: &str = "jangbu_request_panics_total";
const SIGABRT: i32 = 6;
const CONSUME_IN_GROUP: [&str; 7] =
    ["consume", "events", "--group", "readers", "--from-beginning", "--count", "1"];

fn faulty(fail_points: &str) -> Serve {
    // An abort must not leave a core file in the checkout.
    let mut shell = program("sh");
    shell.args(["-c", "ulimit -c 0 && exec \"$0\" \"$@\"", JANGBU]);
    Serve::through(shell).env("FAILPOINTS", fail_points)
}

fn assert_contained(node: &Node, reason: &str) {
    assert_eq!(node.metric(PANICS), 1);
    let log = node.log();
    let is_reported = |line: &str| line.contains("a request failed") && line.contains(reason);
    assert!(log.lines().any(is_reported), "{log}");
}

/// Runs a client until the node aborts, and returns the log.
fn abort_during(mut node: Node, command: &[&str], input: &str) -> String {
    let mut client = node.spawn(command);
    client.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let status = node.await_exit();
    client.kill().unwrap();
    client.wait().unwrap();
    assert_eq!(status.signal(), Some(SIGABRT));
    node.log()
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
    let node = faulty("kafka-request-before=1*off->1*panic(injected)").start();
    let [mut bystander, mut victim] = [(); 2].map(|()| TcpStream::connect(node.kafka()).unwrap());
    assert!(responds(&mut bystander));
    assert!(!responds(&mut victim));
    assert!(responds(&mut bystander));
    assert_contained(&node, "injected");
    until("its slot is free", || (node.metric("jangbu_connections_open") == 1).then_some(()));
    node.ok_with(&["produce", "events"], "one\n");
    assert_eq!(node.ok(&["consume", "events", "--from-beginning"]), "one\n");
}

#[test]
fn a_panic_in_an_http_request_closes_only_its_connection() {
    let node = faulty("http-request-before=1*panic(injected)").start();
    assert_eq!(node.get("/metrics"), "");
    assert_contained(&node, "injected");
}

#[test]
fn a_coordinator_discards_what_a_panicking_request_has_changed() {
    let node = faulty("coordinator-request-after=1*panic(injected)").start();
    node.ok_with(&["produce", "events"], "one\ntwo\n");
    assert_eq!(node.ok(&CONSUME_IN_GROUP), "one\n");
    assert_eq!(node.ok(&CONSUME_IN_GROUP), "two\n");
    assert_contained(&node, "injected");
}

#[test]
fn a_request_that_panics_halfway_through_an_append_ends_the_process() {
    let node = faulty("partition-propose-before=panic(injected)").start();
    let log = abort_during(node, &["produce", "events"], "one\n");
    assert!(log.contains("injected") && log.contains("exiting: a request panicked"), "{log}");
}

#[test]
fn a_panic_in_a_background_task_ends_the_process_with_its_reason() {
    // The reason is printed whatever the log filter.
    let node =
        faulty("coordinator-write-before=panic(injected)").flags(&["--log-filter", "off"]).start();
    node.ok_with(&["produce", "events"], "one\n");
    let log = abort_during(node, &CONSUME_IN_GROUP, "");
    assert!(log.contains("exiting: thread") && log.contains("injected"), "{log}");
    assert!(log.contains("jangbu_coordinator::runtime::queue::write"), "no backtrace: {log}");
}

#[test]
fn a_panic_in_an_engine_thread_ends_the_process_with_its_reason() {
    let node = faulty("engine-frame-before-sync=panic(injected)").start();
    // Only a batch that is large after compression goes to a payload file.
    let random = RandomState::new();
    let record: String = (0..20_000).map(|at| random.hash_one(at).to_string()).collect();
    let log = abort_during(node, &["produce", "events"], &record);
    assert!(log.contains("exiting: thread engine-log") && log.contains("injected"), "{log}");
}
