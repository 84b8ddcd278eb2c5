//! Every change is audited. Both walks begin with the node's own list, so a new API or route fails them until it is classified.

mod kafka;
mod routes;

use std::fmt::Debug;
use std::fs::{self, File};
use std::process::Command;

use serde_json::Value;
use tempfile::{TempDir, tempdir};

use super::Node;
use crate::nodes::{free_addresses, until};

/// A node with a backup and the topic `t`, and the peers that have joined it.
struct Site {
    node: Node,
    peers: Vec<Node>,
    dir: TempDir,
    /// The events that have been checked.
    seen: usize,
}

impl Site {
    fn start(peers: usize) -> Self {
        let address = || free_addresses::<1>()[0].to_string();
        let (dir, own) = (tempdir().unwrap(), address());
        let store = format!("file://{}", dir.path().join("backup").display());
        let common = ["--object-store", &store, "--log", "json", "--memory", "64MiB"];
        let mut program = Command::new(env!("CARGO_BIN_EXE_jangbu"));
        program.stderr(File::create(dir.path().join("log")).unwrap());
        program
            .env("FAILPOINTS", "topic-restore-of-held=return")
            .env("JANGBU_BOOTSTRAP_USER", "root:root-password");
        let acls = ["--authorize", "--super-users", "User:ANONYMOUS"];
        let flags = [&common[..], &acls, &["--peer-listen", &own]].concat();
        let node = Node::start_as(program, &dir.path().join("1"), "127.0.0.1:0", &flags);
        node.ok(&["produce", "t"], "a\nb\n");
        // The internal topics stay on this node.
        for topic in ["offsets.topic", "transaction.state.log"] {
            node.ok(
                &["config", "set", "broker", "every", &format!("{topic}.replication.factor=1")],
                "",
            );
        }
        node.ok(&["consume", "t", "--group", "g", "--from-beginning", "--count", "2"], "");
        node.ok(&["produce", "t", "--transactional", "--transactional-id", "id"], "c\n");
        let join = |at: usize| {
            let other = address();
            let flags = [&common[..], &["--join", &own, "--peer-listen", &other]].concat();
            Node::start_with(&dir.path().join(format!("peer-{at}")), "127.0.0.1:0", &flags)
        };
        let peers = (0..peers).map(join).collect();
        let mut site = Self { node, peers, dir, seen: 0 };
        site.new_actions();
        site
    }

    fn run(&self, line: &str) {
        self.node.ok(&line.split(' ').collect::<Vec<_>>(), "");
    }

    fn new_actions(&mut self) -> Vec<String> {
        let log = fs::read_to_string(self.dir.path().join("log")).unwrap();
        let events = log.lines().filter_map(|line| line.parse::<Value>().ok());
        let changes = events
            .filter(|it| it["target"] == "jangbu::audit" && it["fields"]["event"] == "changed");
        let actions: Vec<_> = changes
            .skip(self.seen)
            .map(|it| it["fields"]["action"].as_str().unwrap().to_owned())
            .collect();
        self.seen += actions.len();
        actions
    }

    /// Asserts that `change` has been logged as `action` by the time it returns.
    #[track_caller]
    fn expect<T: Debug>(&mut self, action: &str, change: impl FnOnce(&Self) -> T) -> T {
        self.new_actions();
        let result = change(self);
        let actions = self.new_actions();
        assert!(
            actions.iter().any(|it| it == action),
            "{action} is not among {actions:?}: {result:?}"
        );
        result
    }

    fn kill_peer(&mut self) {
        self.peers.remove(0);
        let is_dead = || self.node.ok(&["cluster", "status"], "").contains("broker 2 is offline");
        until("the peer is dead", || is_dead().then_some(()));
    }
}
