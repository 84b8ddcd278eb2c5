//! One `jangbu serve` process: [`Serve`] describes it, and [`Node`] controls it.
//!
//! The log goes to a file. It is printed when the node is dropped, so a failed test shows it. A panic in it fails the
//! test, because a node survives an assertion that fails in a request, and the client's retry would hide it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;

use serde_json::Value;
use tempfile::TempDir;

use super::{Cli, Signal, WAIT_MAX, jangbu, signal, until};

/// The command line and environment of a node.
///
/// Unless it is [`Serve::bare`], it gets `--json`, and each of `--listen`, `--http` and `--data` that it lacks: free
/// loopback ports and a temporary directory.
#[must_use]
pub(crate) struct Serve {
    command: Command,
    has_defaults: bool,
}

impl Serve {
    pub(crate) fn new() -> Self {
        Self::through(jangbu())
    }

    /// `command` is the binary with a prepared environment, or a wrapper that `exec`s it with the further arguments.
    pub(crate) fn through(mut command: Command) -> Self {
        command.arg("serve");
        Self { command, has_defaults: true }
    }

    /// Adds no flags, so that a config file or the binary's own defaults apply. [`Serve::start`] needs `--json`.
    pub(crate) fn bare(mut self) -> Self {
        self.has_defaults = false;
        self
    }

    /// Limits the memory to 64 MiB, so that many nodes can run at once.
    pub(crate) fn small(self) -> Self {
        self.flags(&["--memory", "64MiB"])
    }

    pub(crate) fn data(mut self, dir: &Path) -> Self {
        self.command.arg("--data").arg(dir);
        self
    }

    pub(crate) fn flags(mut self, flags: &[&str]) -> Self {
        self.command.args(flags);
        self
    }

    /// Adds flags that are separated by whitespace.
    pub(crate) fn line(mut self, flags: &str) -> Self {
        self.command.args(flags.split_whitespace());
        self
    }

    pub(crate) fn env(mut self, name: &str, value: &str) -> Self {
        self.command.env(name, value);
        self
    }

    /// Starts the node and waits until it is ready.
    #[track_caller]
    pub(crate) fn start(self) -> Node {
        let mut node = self.launch();
        node.await_ready();
        node
    }

    /// Starts the node without waiting: it needs its peers first, or is expected to fail.
    pub(crate) fn launch(mut self) -> Node {
        let dir = TempDir::new().unwrap();
        if self.has_defaults {
            let (port, data) = ("127.0.0.1:0".as_ref(), dir.path().join("data"));
            for (flag, value) in
                [("--listen", port), ("--http", port), ("--data", data.as_os_str())]
            {
                if !self.command.get_args().any(|given| given == flag) {
                    self.command.arg(flag).arg(value);
                }
            }
            self.command.arg("--json");
        }
        let log = File::create(dir.path().join("log")).unwrap();
        let child = self.command.stdout(Stdio::piped()).stderr(log).spawn().unwrap();
        let may_panic = self.command.get_envs().any(|(name, _)| name == "FAILPOINTS");
        Node { child, dir, banner: Value::Null, may_panic }
    }
}

/// A node's process, which is killed when this is dropped.
pub(crate) struct Node {
    child: Child,
    /// Holds the log, and the data unless `--data` was given.
    dir: TempDir,
    /// The `ready` event; null until it has been awaited.
    pub(crate) banner: Value,
    /// Whether it has fail points.
    may_panic: bool,
}

impl Node {
    /// The first line of standard output, or `None` if the node exits without one. Can be called once.
    #[track_caller]
    pub(crate) fn first_line(&mut self) -> Option<String> {
        let (out, (sender, line)) = (self.child.stdout.take().unwrap(), mpsc::channel());
        std::thread::spawn(move || sender.send(BufReader::new(out).lines().next()));
        let line = line.recv_timeout(WAIT_MAX).expect("the node neither became ready nor exited");
        line.transpose().unwrap()
    }

    #[track_caller]
    pub(crate) fn await_ready(&mut self) {
        let line = self.first_line().expect("the node exited before it was ready");
        self.banner = line.parse().expect("the banner is one JSON object");
        assert_eq!(self.banner["event"], "ready");
    }

    /// The address of the first Kafka listener.
    pub(crate) fn kafka(&self) -> &str {
        self.banner["kafka"].as_str().unwrap()
    }

    pub(crate) fn http(&self) -> &str {
        self.banner["http"].as_str().unwrap()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Everything that this process has written to standard error.
    pub(crate) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.path().join("log")).unwrap_or_default()).into()
    }

    #[track_caller]
    pub(crate) fn await_log(&self, text: &str) {
        until(&format!("the node logs {text:?}"), || self.log().contains(text).then_some(()));
    }

    /// The whole response to a plain HTTP GET, with its status line and headers.
    pub(crate) fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(self.http()).unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    /// The value of a metric without labels.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let page = self.get("/metrics");
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap().parse().unwrap()
    }

    /// Sends a signal. After SIGSTOP, waits until every thread has stopped.
    pub(crate) fn signal(&self, which: Signal) {
        signal(&self.child, which);
        if which == Signal::STOP {
            // The threads run on until one of them has been scheduled to take the signal.
            let runs = |thread: fs::DirEntry| {
                let status = fs::read_to_string(thread.path().join("status"));
                status.is_ok_and(|status| !status.contains("State:\tT"))
            };
            let threads = || fs::read_dir(format!("/proc/{}/task", self.pid())).unwrap().flatten();
            until("the node has stopped", || (!threads().any(runs)).then_some(()));
        }
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    #[track_caller]
    pub(crate) fn await_exit(&mut self) -> ExitStatus {
        until("the node exits", || self.child.try_wait().unwrap())
    }

    /// Sends SIGTERM, and asserts that the node exits with 0.
    #[track_caller]
    pub(crate) fn terminate(&mut self) {
        self.signal(Signal::TERM);
        assert_eq!(self.await_exit().code(), Some(0));
    }

    /// Sends SIGKILL and waits for the process to end.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Cli for Node {
    fn brokers(&self) -> String {
        self.kafka().to_owned()
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = super::commands::jangbu_at(self.kafka(), args);
        command.env("JANGBU_REGISTRY", format!("http://{}/registry", self.http()));
        command
    }
}

impl Drop for Node {
    #[expect(clippy::print_stderr, reason = "the test runner captures only the print macros")]
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let log = self.log();
        eprintln!("log of process {} at {}:\n{log}", self.pid(), self.banner["kafka"]);
        if !self.may_panic && !std::thread::panicking() {
            assert!(!log.contains(" panicked at "), "the node panicked");
        }
    }
}
