//! Broker processes and their data directories, for tests that lose some of them for good.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use jangbu_client::{BrokerId, Client, Config, Move};
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cluster, jangbu, program, stdout, until};
use crate::rows;

/// Machines numbered from 1. The first `founders` are started with `--cluster`, unless that is one, and the others with `--join`.
pub(super) struct Site {
    cluster: Cluster,
    root: TempDir,
}

/// The cluster numbers its nodes from 0.
fn nodes(machines: &[usize]) -> Vec<usize> {
    machines.iter().map(|machine| machine - 1).collect()
}

impl Site {
    /// A running cluster, and two spare machines.
    pub(super) fn start(founders: usize) -> Self {
        let root = TempDir::new().unwrap();
        let dirs = (1..=founders + 2).map(|at| root.path().join(at.to_string())).collect();
        let listed = if founders == 1 { 0 } else { founders };
        let mut site = Self { cluster: Cluster::stopped(listed, dirs), root };
        site.serve(&(1..=founders).collect::<Vec<_>>());
        until("all brokers are registered", || {
            (site.status()?["brokers"].as_array()?.len() == founders).then_some(())
        });
        site
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(super) fn data(&self, machine: usize) -> PathBuf {
        self.cluster.data(machine - 1).to_owned()
    }

    /// Copies the data directory of a stopped machine, like a snapshot of its volume.
    pub(super) fn copy(&self, machine: usize, to: &Path) {
        stdout(program("cp").arg("-a").arg(self.data(machine)).arg(to).output().unwrap());
    }

    pub(super) fn restore(&self, machine: usize, copy: &Path) {
        fs::remove_dir_all(self.data(machine)).unwrap();
        fs::rename(copy, self.data(machine)).unwrap();
    }

    /// Starts brokers without waiting for them.
    pub(super) fn launch(&mut self, machines: &[usize]) {
        self.cluster.launch(&nodes(machines));
    }

    pub(super) fn log(&self, machine: usize) -> String {
        self.cluster.node(machine - 1).log()
    }

    pub(super) fn await_log(&self, machine: usize, text: &str) {
        self.cluster.node(machine - 1).await_log(text);
    }

    /// Starts brokers together, and returns their ids once they serve.
    pub(super) fn serve(&mut self, machines: &[usize]) -> Vec<u64> {
        self.cluster.start_together(&nodes(machines));
        let id = |at| self.cluster.node(at).banner["node"].as_u64().unwrap();
        nodes(machines).into_iter().map(id).collect()
    }

    /// Starts brokers together, which must all fail with `reason` and never serve.
    pub(super) fn assert_refuse_to_serve(&mut self, machines: &[usize], reason: &str) {
        self.launch(machines);
        for machine in machines {
            let banner = self.cluster.running.get_mut(&(machine - 1)).unwrap().first_line();
            assert_eq!(banner, None, "machine {machine} serves clients");
            self.assert_exits(*machine, reason);
        }
    }

    /// Waits for a broker to fail with `reason`.
    pub(super) fn assert_exits(&mut self, machine: usize, reason: &str) {
        let mut node = self.cluster.running.remove(&(machine - 1)).unwrap();
        let status = node.await_exit();
        assert!(status.code() == Some(1) && node.log().contains(reason), "{status}");
    }

    /// Kills those of the machines that run.
    pub(super) fn kill(&mut self, machines: &[usize]) {
        for at in nodes(machines) {
            self.cluster.running.remove(&at);
        }
    }

    /// Runs `jangbu cluster recover` on a machine, in the directory that holds the surveys.
    pub(super) fn recover(&self, machine: usize, args: &str) -> Output {
        let mut command = jangbu();
        command.args(["cluster", "recover", "--data"]).arg(self.data(machine));
        command.args(args.split_whitespace()).current_dir(self.root.path()).output().unwrap()
    }

    /// Runs `jangbu inspect` on a machine.
    pub(super) fn inspect(&self, machine: usize, args: &str) -> String {
        let mut command = jangbu();
        stdout(
            command.arg("inspect").args(args.split(' ')).arg(self.data(machine)).output().unwrap(),
        )
    }

    pub(super) fn brokers(&self) -> String {
        let clients = self.cluster.running.keys().map(|at| self.cluster.address(*at));
        clients.collect::<Vec<_>>().join(",")
    }

    fn client(&self, args: &str) -> Command {
        let mut command = jangbu();
        command.args(args.split(' ')).args(["--brokers", &self.brokers()]);
        command
    }

    /// Runs a client command that must succeed.
    pub(super) fn ok(&self, args: &str) -> String {
        stdout(self.client(args).output().unwrap())
    }

    /// The output of a client command with `--json`, if it succeeds.
    pub(super) fn json(&self, args: &str) -> Option<Value> {
        serde_json::from_slice(&self.client(args).arg("--json").output().unwrap().stdout).ok()
    }

    /// What `jangbu cluster health` prints, whatever its verdict.
    pub(super) fn health(&self) -> String {
        String::from_utf8(self.client("cluster health").output().unwrap().stdout).unwrap()
    }

    pub(super) fn status(&self) -> Option<Value> {
        self.json("cluster status")
    }

    pub(super) fn produce(&self, topic: &str, rows: Range<u64>) {
        let mut producer = self.client(&format!("produce {topic} --key-separator :"));
        let mut producer = producer
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        rows::write(producer.stdin.take().unwrap(), rows, |_| {});
        stdout(producer.wait_with_output().unwrap());
    }

    /// Checks that a topic has exactly the first `count` rows.
    pub(super) fn assert_holds(&self, topic: &str, count: u64) {
        rows::check(
            &self.ok(&format!("consume {topic} --from-beginning --format key-value")),
            count,
        );
    }

    /// Starts a reassignment of a topic's first partition.
    pub(super) fn reassign(&self, topic: &str, brokers: &[i32]) {
        let to = Some(brokers.iter().copied().map(BrokerId).collect());
        let moves = [Move { topic: topic.to_owned(), partition: 0, to }];
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let client = Client::connect(Config::for_brokers(&self.brokers())).await.unwrap();
            client.move_partitions(&moves).await.unwrap();
        });
    }

    /// Creates a topic with one partition on these brokers.
    pub(super) fn create_on(&self, topic: &str, brokers: &[i32]) {
        let factor = brokers.len();
        self.ok(&format!("topic create {topic} --partitions 1 --replication-factor {factor}"));
        self.reassign(topic, brokers);
        until("the partition has moved", || {
            let described = self.json(&format!("topic describe {topic}"))?;
            (described["partitions"][0]["replicas"] == Value::from(brokers)).then_some(())
        });
    }

    /// Waits until every partition of a topic has exactly `count` replicas, all in sync, and nothing moves.
    pub(super) fn await_replicas(&self, topic: &str, count: usize) {
        until(&format!("{topic} has {count} replicas in sync"), || {
            let described = self.json(&format!("topic describe {topic}"))?;
            let has = |p: &Value, field: &str| p[field].as_array().unwrap().len() == count;
            let mut partitions = described["partitions"].as_array()?.iter();
            let all = partitions.all(|p| has(p, "replicas") && has(p, "in_sync"));
            (all && self.status()?["moving"] == 0).then_some(())
        });
    }

    /// OffsetForLeaderEpoch version 2 for a topic's first partition: the error code, the epoch and its end offset.
    pub(super) fn epoch_end(&self, machine: usize, topic: &str, epoch: i32) -> (i16, i32, i64) {
        let header = [0, 23, 0, 2, 0, 0, 0, 7, 255, 255, 0, 0, 0, 1, 0];
        let partition = [1, 0, -1, epoch].map(i32::to_be_bytes).concat();
        let name = [&[u8::try_from(topic.len()).unwrap()], topic.as_bytes()].concat();
        let request = [&header[..], &name, &partition].concat();
        let mut stream = TcpStream::connect(self.cluster.address(machine - 1)).unwrap();
        stream.write_all(&u32::try_from(request.len()).unwrap().to_be_bytes()).unwrap();
        stream.write_all(&request).unwrap();
        let mut response = vec![0; 40 + topic.len()];
        stream.read_exact(&mut response).unwrap();
        let found = &response[22 + topic.len()..];
        (
            i16::from_be_bytes(found[..2].try_into().unwrap()),
            i32::from_be_bytes(found[6..10].try_into().unwrap()),
            i64::from_be_bytes(found[10..].try_into().unwrap()),
        )
    }
}

/// The size and modification time of every file in a directory tree.
pub(super) fn files(dir: &Path) -> BTreeMap<PathBuf, (u64, std::time::SystemTime)> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        if metadata.is_dir() {
            found.extend(files(&entry.path()));
        } else {
            found.insert(entry.path(), (metadata.len(), metadata.modified().unwrap()));
        }
    }
    found
}
