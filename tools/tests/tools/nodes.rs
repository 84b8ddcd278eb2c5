//! Nodes that are processes of one cluster, to be killed and started again.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

#[path = "../../../server/tests/node/ports.rs"]
mod ports;
pub(crate) use ports::free_addresses;

const PROGRAM: &str = env!("CARGO_BIN_EXE_jangbu");
/// Longer than a start takes on a busy machine.
const START_MAX: Duration = Duration::from_secs(120);
/// Longer than anything here takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

/// A running node, killed when dropped.
pub(crate) struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Nodes with the ids from 1 on, and what it takes to start each of them again.
pub(crate) struct Cluster {
    list: String,
    clients: Vec<String>,
    /// Dropped before their directories.
    nodes: Vec<Option<Node>>,
    dirs: Vec<TempDir>,
    /// Of the next starts.
    pub(crate) flags: Vec<String>,
}

impl Cluster {
    /// So many nodes, each started with these flags too.
    pub(crate) fn start(count: usize, flags: &[&str]) -> Self {
        Self::start_in((0..count).map(|_| TempDir::new().unwrap()).collect(), flags)
    }

    /// One node in each of these data directories.
    pub(crate) fn start_in(dirs: Vec<TempDir>, flags: &[&str]) -> Self {
        let count = dirs.len();
        let addresses: Vec<String> =
            (0..2 * count).map(|_| free_addresses::<1>()[0].to_string()).collect();
        let entries = (1..).zip(&addresses[..count]).map(|(id, address)| format!("{id}@{address}"));
        let mut cluster = Self {
            list: entries.collect::<Vec<_>>().join(","),
            clients: addresses[count..].to_vec(),
            dirs,
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            nodes: (0..count).map(|_| None).collect(),
        };
        cluster.start_all();
        cluster
    }

    /// Starts all nodes: none is ready before most of them run.
    pub(crate) fn start_all(&mut self) {
        let nodes: Vec<Node> = (0..self.dirs.len()).map(|at| self.spawn(at)).collect();
        self.nodes = nodes.into_iter().map(|node| Some(ready(node))).collect();
    }

    fn spawn(&self, at: usize) -> Node {
        let id = (at + 1).to_string();
        let mut command = Command::new(PROGRAM);
        command.args(["serve", "--json", "--http", "127.0.0.1:0", "--memory", "64MiB"]);
        command.args(["--node", &id, "--cluster", &self.list, "--listen", &self.clients[at]]);
        command.args(&self.flags).arg("--data").arg(self.dirs[at].path());
        Node(command.stdout(Stdio::piped()).spawn().unwrap())
    }

    /// Ends a node like a power cut does.
    pub(crate) fn kill(&mut self, at: usize) {
        let mut node = self.nodes[at].take().unwrap();
        node.0.kill().unwrap();
        node.0.wait().unwrap();
    }

    /// Stops a node with SIGTERM and waits for it to exit.
    pub(crate) fn terminate(&mut self, at: usize) {
        self.signal(at, "-TERM");
        assert!(self.nodes[at].take().unwrap().0.wait().unwrap().success());
    }

    pub(crate) fn signal(&self, at: usize, signal: &str) {
        let pid = self.pid(at).to_string();
        assert!(Command::new("kill").args([signal, &pid]).status().unwrap().success());
        if signal == "-STOP" {
            // The threads run on until one of them has been scheduled to take the signal.
            let runs = |thread: std::fs::DirEntry| {
                let status = std::fs::read_to_string(thread.path().join("status"));
                status.is_ok_and(|status| !status.contains("State:\tT"))
            };
            let threads = || std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
            until("the node has stopped", || (!threads().any(runs)).then_some(()));
        }
    }

    /// Starts a node without waiting until it is ready.
    pub(crate) fn launch(&mut self, at: usize) {
        self.nodes[at] = Some(self.spawn(at));
    }

    pub(crate) fn restart(&mut self, at: usize) {
        self.nodes[at] = Some(ready(self.spawn(at)));
    }

    /// Gives a node another peer address in the list that later starts use.
    pub(crate) fn change_peer_address(&mut self, at: usize) {
        let mut entries: Vec<String> = self.list.split(',').map(str::to_owned).collect();
        entries[at] = format!("{}@{}", at + 1, free_addresses::<1>()[0]);
        self.list = entries.join(",");
    }

    /// The process of a node that runs.
    pub(crate) fn pid(&self, at: usize) -> u32 {
        self.nodes[at].as_ref().unwrap().0.id()
    }

    /// Where clients connect.
    pub(crate) fn brokers(&self) -> String {
        self.clients.join(",")
    }

    pub(crate) fn spawn_client(&self, args: &[&str]) -> Child {
        Command::new(PROGRAM)
            .args(args)
            .args(["--brokers", &self.brokers()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    /// Runs a command to its end.
    pub(crate) fn run(&self, args: &[&str]) -> Output {
        self.spawn_client(args).wait_with_output().unwrap()
    }

    /// Runs a command that must succeed and returns what it printed.
    pub(crate) fn ok(&self, args: &[&str]) -> String {
        let output = self.run(args);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{args:?}: {error}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// The first line that a node prints, or nothing if it exits first.
pub(crate) fn first_line(node: &mut Child) -> String {
    let (out, (sender, line)) = (node.stdout.take().unwrap(), mpsc::channel());
    std::thread::spawn(move || sender.send(BufReader::new(out).lines().next()));
    let line = line.recv_timeout(START_MAX).expect("the node neither became ready nor exited");
    line.transpose().unwrap().unwrap_or_default()
}

/// Waits for a node's banner.
fn ready(mut node: Node) -> Node {
    let banner = first_line(&mut node.0);
    let banner: Value = serde_json::from_str(&banner).expect("the banner is one JSON object");
    assert_eq!(banner["event"], "ready");
    node
}

/// Asks again and again until there is what was waited for.
pub(crate) fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = ask() {
            return found;
        }
        assert!(begun.elapsed() < PATIENCE, "not in time: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
