//! One of the two clusters of a link, as an operator and an application see it. The link is named `old`.
//!
//! Invariant: a finding is matched by its cause and name, never by its text.

use std::collections::BTreeMap;
use std::process::Output;
use std::time::Duration;

use jangbu_client::{Client, Config, TopicPartition, TransactionConfig};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use crate::harness::{Cli, Cluster, WAIT_MAX, jangbu, retry, until};
use crate::requests::{ask, request, text};

pub(super) const AUTHORIZE: [&str; 3] = ["--authorize", "--super-users", "User:ANONYMOUS"];
/// COORDINATOR_LOAD_IN_PROGRESS, with which a mirrored group refuses every change.
pub(super) const READ_ONLY: i16 = 14;

pub(super) struct Side(pub(super) Cluster);

pub(super) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub(super) fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(work)
}

/// Its transactions outlast a test.
pub(super) fn lasting(id: &str) -> TransactionConfig {
    TransactionConfig::new(id).with_timeout(Duration::from_secs(600))
}

pub(super) fn all_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Lines of 1,000 bytes that hardly compress.
pub(super) fn noise(lines: usize) -> String {
    let mut random = StdRng::seed_from_u64(1);
    let mut line = || String::from_iter((0..999).map(|_| random.random_range('a'..='z'))) + "\n";
    (0..lines).map(|_| line()).collect()
}

/// `CAUSE:NAME` of each finding in a list, sorted and without duplicates.
#[track_caller]
pub(super) fn names(findings: &Value) -> Vec<String> {
    let name =
        |it: &Value| format!("{}:{}", it["cause"].as_str().unwrap(), it["name"].as_str().unwrap());
    let mut names = Vec::from_iter(findings.as_array().expect("it is a list").iter().map(name));
    names.sort();
    names.dedup();
    names
}

/// The finding that `wanted` names: as `CAUSE:NAME`, or as `CAUSE` whatever its name is.
pub(super) fn find<'a>(findings: &'a Value, wanted: &str) -> Option<&'a Value> {
    findings.as_array()?.iter().find(|it| match wanted.split_once(':') {
        Some((cause, name)) => it["cause"] == cause && it["name"] == name,
        None => it["cause"] == wanted,
    })
}

impl Side {
    pub(super) fn start(flags: &[&str]) -> Self {
        Self(Cluster::start(1, flags))
    }

    pub(super) fn crash(&mut self) {
        self.0.kill(0);
        self.0.restart(0);
    }

    #[track_caller]
    pub(super) fn ok(&self, line: &str) -> String {
        self.0.ok(&words(line))
    }

    #[track_caller]
    pub(super) fn json(&self, line: &str) -> Value {
        self.ok(&format!("{line} --json")).parse().unwrap()
    }

    /// For a refusal that is no obstacle.
    #[track_caller]
    pub(super) fn refuses(&self, line: &str, code: i32, reason: &str) {
        let output = self.0.run(&words(line));
        assert!(
            output.status.code() == Some(code) && all_text(&output).contains(reason),
            "{line}: {output:?}"
        );
    }

    /// The obstacles of a command that must be refused.
    #[track_caller]
    pub(super) fn obstacles(&self, line: &str) -> Value {
        let output = self.0.run(&words(&format!("{line} --json")));
        let printed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        assert!(
            output.status.code() == Some(1) && printed["obstacles"].is_array(),
            "{line}: {output:?}"
        );
        printed["obstacles"].clone()
    }

    #[track_caller]
    pub(super) fn meets(&self, line: &str, obstacle: &str) {
        let obstacles = self.obstacles(line);
        assert!(find(&obstacles, obstacle).is_some(), "{line} meets no {obstacle}: {obstacles}");
    }

    pub(super) fn feed(&self, line: &str, input: &str) -> Output {
        self.0.feed(&words(line), input)
    }

    #[track_caller]
    pub(super) fn put(&self, line: &str, input: &str) -> String {
        let output = self.feed(line, input);
        assert!(output.status.success(), "{line}: {output:?}");
        all_text(&output)
    }

    pub(super) fn read(&self, topic: &str) -> String {
        let line = format!("consume {topic} --from-beginning --isolation read-committed");
        String::from_utf8(self.0.run(&words(&line)).stdout).unwrap()
    }

    #[track_caller]
    pub(super) fn shows(&self, topic: &str, records: &str) {
        until(&format!("{topic} has {records:?}"), || (self.read(topic) == records).then_some(()));
    }

    /// The command that makes another cluster mirror this one.
    pub(super) fn link(&self, flags: &str) -> String {
        format!("link create old --source {} {flags}", self.0.brokers()).trim_end().to_owned()
    }

    #[track_caller]
    pub(super) fn link_to(&self, source: &Self) {
        self.ok(&source.link(""));
    }

    #[track_caller]
    pub(super) fn status(&self) -> Value {
        self.json("link status old")
    }

    /// Runs a round of every part, and returns what is not protected then.
    #[track_caller]
    pub(super) fn check(&self) -> Value {
        self.json("link failover old --dry-run")["not_protected"].clone()
    }

    /// Returns what the failover gives up. It exits with 1 while the handover of a group is pending.
    #[track_caller]
    pub(super) fn fail_over(&self, flags: &str) -> Value {
        let output = self.0.run(&words(format!("link failover old --json {flags}").trim_end()));
        let printed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let is_pending = find(&printed["findings"], "pending-handover").is_some();
        assert!(output.status.success() || is_pending, "{output:?}");
        printed["findings"].clone()
    }

    /// Waits until the link lists a finding; see [`find`].
    #[track_caller]
    pub(super) fn lists(&self, wanted: &str) -> Value {
        retry(WAIT_MAX, || {
            let list = &self.status()["not_protected"];
            find(list, wanted).cloned().ok_or_else(|| format!("no {wanted} in {list}"))
        })
    }

    #[track_caller]
    pub(super) fn protects_everything(&self) {
        retry(WAIT_MAX, || {
            let status = self.status();
            let is_clean =
                status["not_protected"] == Value::Array(Vec::new()) && status["lag_records"] == 0;
            is_clean.then_some(()).ok_or(status.to_string())
        });
    }

    pub(super) fn mirror(&self, topic: &str) -> Value {
        let status = self.status();
        let found = status["topics"].as_array().unwrap().iter().find(|it| it["topic"] == topic);
        found.cloned().unwrap_or_default()
    }

    pub(super) fn positions(&self, group: &str) -> BTreeMap<TopicPartition, i64> {
        let committed = block_on(async { self.client().await.committed(group).await.unwrap() });
        committed.into_iter().map(|(place, it)| (place, it.offset)).collect()
    }

    /// In partition 0.
    pub(super) fn position(&self, group: &str, topic: &str) -> Option<i64> {
        self.positions(group).get(&TopicPartition::new(topic, 0)).copied()
    }

    #[track_caller]
    pub(super) fn reaches(&self, group: &str, topic: &str, offset: i64) {
        until(&format!("{group} is at {offset}"), || {
            (self.position(group, topic) == Some(offset)).then_some(())
        });
    }

    #[track_caller]
    pub(super) fn share_reaches(&self, group: &str, offset: i64) {
        until(&format!("{group} starts at {offset}"), || {
            let offsets = block_on(async { self.client().await.share_offsets(group).await.ok() })?;
            offsets.values().any(|it| it.start == offset).then_some(())
        });
    }

    #[track_caller]
    pub(super) fn loses_group(&self, group: &str) {
        until(&format!("{group} is gone"), || {
            (!self.ok("group list").contains(group)).then_some(())
        });
    }

    pub(super) fn commit(&self, group: &str, topic: &str, offset: i64) {
        let offsets = BTreeMap::from([(TopicPartition::new(topic, 0), offset)]);
        block_on(async { self.client().await.commit_offsets(group, &offsets).await.unwrap() });
    }

    /// The error code of one commit, which a client would repeat.
    pub(super) fn commit_once(&self, group: &'static str, topic: &'static str, offset: i64) -> i16 {
        let commit = request!(OffsetCommitRequest {
            group_id = text(group);
            topics { name = text(topic); partitions { committed_offset = offset; } }
        });
        ask(self.0.address(0), &commit, 8).topics[0].partitions[0].error_code
    }

    pub(super) async fn client(&self) -> Client {
        Client::connect(Config::for_brokers(&self.0.brokers())).await.unwrap()
    }

    pub(super) fn compare(&self, target: &Self) -> Output {
        let arguments = ["compare", &self.0.brokers(), &target.0.brokers()];
        jangbu().args(arguments).output().unwrap()
    }
}
