//! The broker of a test: a node of its own, or whichever broker `BOOTSTRAP` names, for instance Kafka (`scripts/with-kafka`).
//!
//! Every test has topics and groups of its own, so that a broker can be shared and used again.

use std::io::Write;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tempfile::TempDir;

use crate::nodes::first_line;

const PROGRAM: &str = env!("CARGO_BIN_EXE_jangbu");

/// Long enough for a rebalance on a busy machine. Nothing waits for it unless something is wrong.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// A broker, and a name that nobody else uses on it.
pub(crate) struct Broker {
    pub(crate) address: String,
    pub(crate) name: String,
    node: Option<Node>,
}

/// A node that this test started; killed when dropped.
struct Node {
    child: Child,
    _data: TempDir,
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Broker {
    pub(crate) fn get() -> Self {
        static USED: AtomicU64 = AtomicU64::new(0);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros();
        let name = format!("test-{now}-{}", USED.fetch_add(1, Ordering::Relaxed));
        if let Ok(address) = std::env::var("BOOTSTRAP") {
            return Self { address, name, node: None };
        }
        let data = TempDir::new().unwrap();
        let mut child = Command::new(PROGRAM)
            .args(["serve", "--json", "--memory", "64MiB", "--http", "127.0.0.1:0"])
            .args(["--listen", "127.0.0.1:0", "--data"])
            .arg(data.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let banner = first_line(&mut child);
        let banner: serde_json::Value = serde_json::from_str(&banner).unwrap();
        let address = banner["kafka"].as_str().unwrap().to_owned();
        Self { address, name, node: Some(Node { child, _data: data }) }
    }

    /// Whether it is another one than jangbu. Of the broker of `BOOTSTRAP`, `TARGET=jangbu` says that it is not.
    pub(crate) fn is_foreign(&self) -> bool {
        self.node.is_none() && std::env::var("TARGET").as_deref() != Ok("jangbu")
    }

    /// Looks for what a command has changed. jangbu shows it at once; Kafka answers before its brokers have heard of a change,
    /// so there it may take a moment.
    pub(crate) fn shows<T: PartialEq + std::fmt::Debug>(&self, expected: &T, look: impl Fn() -> T) {
        let begun = Instant::now();
        loop {
            let seen = look();
            if seen == *expected {
                return;
            }
            let may_wait = self.is_foreign() && begun.elapsed() < PATIENCE;
            assert!(may_wait, "{seen:#?} and not {expected:#?}");
        }
    }

    /// Starts a command that asks this broker.
    pub(crate) fn spawn(&self, args: &[&str]) -> Child {
        Command::new(PROGRAM)
            .args(args)
            .args(["--brokers", &self.address])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    /// Runs a command to its end.
    pub(crate) fn run(&self, args: &[&str]) -> Output {
        self.feed(args, "")
    }

    /// The same with something to read on standard input.
    pub(crate) fn feed(&self, args: &[&str], input: &str) -> Output {
        let mut child = self.spawn(args);
        // One that refuses may end before it has read all.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        child.wait_with_output().unwrap()
    }

    /// Runs a command that must succeed and returns what it printed.
    pub(crate) fn ok(&self, args: &[&str]) -> String {
        self.ok_with(args, "")
    }

    /// The same with something to read on standard input.
    pub(crate) fn ok_with(&self, args: &[&str], input: &str) -> String {
        let output = self.feed(args, input);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{args:?}: {error}");
        String::from_utf8(output.stdout).unwrap()
    }
}
