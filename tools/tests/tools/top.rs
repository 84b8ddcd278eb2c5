//! `jangbu top` against a node that is a process: its screen in a terminal of tmux, and the same once.

use std::io::Write;
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::nodes::first_line;

const PROGRAM: &str = env!("CARGO_BIN_EXE_jangbu");
/// What is not on the screen by then will not come.
const PATIENCE: Duration = Duration::from_secs(60);

/// A node with topic `flights` of two partitions and 10 records, of which group `billing` has read 4.
struct Node {
    process: Child,
    broker: String,
    http: String,
    dir: TempDir,
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Node {
    fn start() -> Self {
        let dir = TempDir::new().unwrap();
        let mut command = Command::new(PROGRAM);
        command.args(["serve", "--json", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        command.args(["--memory", "64MiB", "--data"]).arg(dir.path().join("data"));
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let banner = first_line(&mut process);
        let banner: Value = serde_json::from_str(&banner).unwrap();
        let address = |name: &str| banner[name].as_str().unwrap().to_owned();
        let node = Self { process, broker: address("kafka"), http: address("http"), dir };
        node.ok(&["topic", "create", "flights", "--partitions", "2"]);
        node.produce(10);
        node.ok(&["group", "reset", "billing", "--topic", "flights:0", "--to-offset", "4"]);
        node
    }

    fn ok(&self, args: &[&str]) -> String {
        let output =
            Command::new(PROGRAM).args(args).args(["--brokers", &self.broker]).output().unwrap();
        text(&output)
    }

    /// Writes so many records to partition 0 of `flights`.
    fn produce(&self, count: usize) {
        let mut producer = Command::new(PROGRAM)
            .args(["produce", "flights", "--partition", "0", "--brokers", &self.broker])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let rows = "a row\n".repeat(count);
        producer.stdin.take().unwrap().write_all(rows.as_bytes()).unwrap();
        assert!(producer.wait().unwrap().success());
    }
}

/// What a command that must succeed has printed.
fn text(output: &Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout.clone()).unwrap()
}

/// A terminal of 110 columns in which `jangbu top` runs.
struct Screen<'a> {
    node: &'a Node,
}

impl Drop for Screen<'_> {
    fn drop(&mut self) {
        let _ = self.command(&["kill-server"]).output();
    }
}

impl<'a> Screen<'a> {
    fn open(node: &'a Node) -> Self {
        let screen = Self { node };
        // The shell stays when the program has ended, so that what it leaves can be seen.
        let top = format!(
            "{PROGRAM} top --interval 1 --brokers {} --http {}; echo ended with $?; exec sleep 600",
            node.broker, node.http
        );
        text(
            &screen
                .command(&["new-session", "-d", "-x", "110", "-y", "20", &top])
                .output()
                .unwrap(),
        );
        screen
    }

    /// tmux with a server of its own, which no configuration changes.
    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("tmux");
        command.arg("-S").arg(self.node.dir.path().join("tmux")).args(["-f", "/dev/null"]);
        command.args(args);
        command.env("TERM", "xterm-256color");
        command
    }

    fn press(&self, keys: &[&str]) {
        text(&self.command(&[&["send-keys"], keys].concat()).output().unwrap());
    }

    fn lines(&self) -> Vec<String> {
        let shown = text(&self.command(&["capture-pane", "-p"]).output().unwrap());
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        shown.lines().map(words).collect()
    }

    /// Waits for a line that begins like this.
    fn await_line(&self, start: &str) {
        let begun = Instant::now();
        loop {
            let lines = self.lines();
            if lines.iter().any(|line| line.starts_with(start)) {
                return;
            }
            assert!(begun.elapsed() < PATIENCE, "no {start:?} on the screen: {lines:#?}");
            sleep(Duration::from_millis(50));
        }
    }
}

#[test]
fn the_screen_follows_the_cluster_and_the_keys() {
    let node = Node::start();
    let screen = Screen::open(&node);
    screen.await_line("jangbu top 1 brokers, 2 topics");
    screen.await_line("flights 2 1 10 0 0 ");
    node.produce(2000);
    screen.await_line("flights 2 1 2,010 0");

    screen.press(&["1"]);
    screen.await_line(&format!("1 {} controller 52 52", node.broker));
    screen.press(&["Tab", "Tab"]);
    screen.await_line("billing classic Empty 0 1 2,006");
    screen.press(&["Enter"]);
    screen.await_line("flights 0 4 2,010 2,006");
    screen.press(&["Escape"]);
    screen.await_line("billing classic Empty 0 1 2,006");
    screen.press(&["5"]);
    node.produce(1);
    screen.await_line(&format!("{} ", node.http));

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
    let mut node = Node::start();
    node.process.stdout.take();
    let id = node.process.id().to_string();
    let screen = Screen::open(&node);
    screen.await_line("flights 2 1 10 0 0 ");
    // The node sleeps: it neither answers nor refuses.
    assert!(Command::new("kill").args(["-STOP", &id]).status().unwrap().success());
    screen.await_line("the cluster did not respond within 10 s; showing the last data received");
    screen.await_line("flights 2 1 10 0");
    assert!(Command::new("kill").args(["-CONT", &id]).status().unwrap().success());
    screen.await_line("tab view");
}

#[test]
fn once_prints_all_tables() {
    let node = Node::start();
    let once = |more: &[&str]| {
        let args = [&["top", "--once", "--interval", "1", "--http", &node.http], more].concat();
        node.ok(&args)
    };
    let printed = once(&[]);
    for line in ["1 brokers, 2 topics, 52 partitions, 0 records/s, 1 groups", "Topics", "Groups"] {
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
    assert_eq!(all["syncs"][0]["node"], Value::from(node.http.as_str()));
    assert_eq!(all["syncs"][0]["note"], "");
}

#[test]
fn without_a_terminal_it_says_what_to_do() {
    let output = Command::new(PROGRAM).args(["top"]).stdin(Stdio::null()).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("jangbu top --once"), "{error}");
}
