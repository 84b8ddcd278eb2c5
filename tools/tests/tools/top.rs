//! `jangbu top` against a node that is a process: its screen in a terminal of tmux, and the same once.

use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cli, JANGBU, Node, PATIENCE, Serve, Signal, jangbu, program, retry, stdout};

/// A node with topic `flights` of two partitions and 10 records, of which group `billing` has read 4.
fn start() -> Node {
    let node = Serve::new().small().start();
    node.ok(&["topic", "create", "flights", "--partitions", "2"]);
    produce(&node, 10);
    node.ok(&["group", "reset", "billing", "--topic", "flights:0", "--to-offset", "4"]);
    node
}

/// Writes so many records to partition 0 of `flights`.
fn produce(node: &Node, count: usize) {
    node.ok_with(&["produce", "flights", "--partition", "0"], &"a row\n".repeat(count));
}

/// A terminal of 110 columns in which `jangbu top` runs.
struct Screen {
    /// Holds the socket of tmux.
    dir: TempDir,
}

impl Drop for Screen {
    fn drop(&mut self) {
        let _ = self.command(&["kill-server"]).output();
    }
}

impl Screen {
    fn open(node: &Node) -> Self {
        // The shell stays when the program has ended, so that what it leaves can be seen.
        let top = format!(
            "{JANGBU} top --interval 1 --brokers {} --http {}; echo ended with $?; exec sleep 600",
            node.kafka(),
            node.http()
        );
        // Fails here if tmux is missing, and not a second time in `drop`.
        stdout(program("tmux").arg("-V").output().unwrap());
        let screen = Self { dir: TempDir::new().unwrap() };
        stdout(
            screen.command(&["new-session", "-d", "-x", "110", "-y", "20", &top]).output().unwrap(),
        );
        screen
    }

    /// tmux with a server of its own, which no configuration changes.
    fn command(&self, args: &[&str]) -> Command {
        let mut command = program("tmux");
        command.arg("-S").arg(self.dir.path().join("tmux")).args(["-f", "/dev/null"]);
        command.args(args);
        // Without `SHELL`, tmux takes the login shell, which may be fish or nologin.
        command.env("TERM", "xterm-256color").env("SHELL", "/bin/sh");
        command
    }

    fn press(&self, keys: &[&str]) {
        stdout(self.command(&[&["send-keys"], keys].concat()).output().unwrap());
    }

    fn lines(&self) -> Vec<String> {
        let shown = stdout(self.command(&["capture-pane", "-p"]).output().unwrap());
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        shown.lines().map(words).collect()
    }

    /// Waits for a line that begins like this.
    fn await_line(&self, start: &str) {
        retry(PATIENCE, || {
            let lines = self.lines();
            let is_shown = lines.iter().any(|line| line.starts_with(start));
            if is_shown { Ok(()) } else { Err(format!("no {start:?} on the screen: {lines:#?}")) }
        });
    }
}

#[test]
fn the_screen_follows_the_cluster_and_the_keys() {
    let node = start();
    let screen = Screen::open(&node);
    screen.await_line("jangbu top 1 broker, 2 topics");
    screen.await_line("flights 2 1 10 0 0 ");
    produce(&node, 2000);
    screen.await_line("flights 2 1 2,010 0");

    screen.press(&["1"]);
    screen.await_line(&format!("1 {} controller 52 52", node.kafka()));
    screen.press(&["Tab", "Tab"]);
    screen.await_line("billing classic Empty 0 1 2,006");
    screen.press(&["Enter"]);
    screen.await_line("flights 0 4 2,010 2,006");
    screen.press(&["Escape"]);
    screen.await_line("billing classic Empty 0 1 2,006");
    screen.press(&["5"]);
    produce(&node, 1);
    screen.await_line(&format!("{} ", node.http()));

    screen.press(&["2", "/", "_"]);
    screen.await_line("filter: __");
    assert!(!screen.lines().iter().any(|line| line.starts_with("flights")), "{:?}", screen.lines());
    screen.press(&["Escape"]);
    screen.await_line("flights 2 1 2,011 0");
    screen.press(&["?"]);
    screen.await_line("│Keys:");
    screen.press(&["x", "q"]);
    screen.await_line("ended with 0");
    assert!(!screen.lines().iter().any(|line| line.contains("Brokers")), "the screen is cleared");
}

#[test]
fn a_node_that_dies_is_told_and_does_not_end_the_screen() {
    let node = start();
    let screen = Screen::open(&node);
    screen.await_line("flights 2 1 10 0 0 ");
    // The node sleeps: it neither responds nor refuses.
    node.signal(Signal::STOP);
    screen.await_line("the cluster did not respond within 10 s; showing the last data received");
    screen.await_line("flights 2 1 10 0");
    node.signal(Signal::CONT);
    screen.await_line("tab view");
}

#[test]
fn once_prints_all_tables() {
    let node = start();
    let once = |more: &[&str]| {
        let args = [&["top", "--once", "--interval", "1", "--http", node.http()], more].concat();
        node.ok(&args)
    };
    let printed = once(&[]);
    for line in ["1 broker, 2 topics, 52 partitions, 0 records/s, 1 group", "Topics", "Groups"] {
        assert!(printed.lines().any(|printed| printed == line), "{line}: {printed}");
    }
    let all: Value = serde_json::from_str(&once(&["--json"])).unwrap();
    assert_eq!(all["brokers"][0]["leads"], 52);
    assert_eq!(all["brokers"][0]["state"], "controller");
    let flights = all["topics"].as_array().unwrap().iter().find(|of| of["topic"] == "flights");
    let flights = flights.unwrap();
    assert_eq!((&flights["offsets"], &flights["behind"]), (&10.into(), &0.into()));
    assert_eq!(flights["records_per_second"], 0.0);
    assert_eq!(all["groups"][0]["lag"], 6);
    assert_eq!(all["behind"], Value::Array(vec![]));
    assert_eq!(all["syncs"][0]["node"], Value::from(node.http()));
    assert_eq!(all["syncs"][0]["note"], "");
}

#[test]
fn without_a_terminal_it_says_what_to_do() {
    let output = jangbu().arg("top").output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("jangbu top --once"), "{error}");
}
