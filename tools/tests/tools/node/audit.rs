//! Every change is audited. Both walks begin with the node's own list, so a new API or route fails them until it is classified.

mod kafka;
mod routes;

use std::fmt::Debug;

use serde_json::Value;
use tempfile::{TempDir, tempdir};

use crate::harness::{Cli, Node, Serve, free_addresses, until};

/// A node with a backup and the topic `t`, and the peers that have joined it.
struct Site {
    node: Node,
    peers: Vec<Node>,
    /// Holds the backup.
    _dir: TempDir,
    /// The events that have been checked.
    seen: usize,
}

impl Site {
    fn start(peers: usize) -> Self {
        let address = || free_addresses::<1>()[0].to_string();
        let (dir, own) = (tempdir().unwrap(), address());
        let store = format!("file://{}", dir.path().join("backup").display());
        let common = ["--object-store", &store, "--log", "json", "--memory", "64MiB"];
        let node = Serve::new()
            .flags(&common)
            .flags(&["--peer-listen", &own])
            .line("--authorize --super-users User:ANONYMOUS")
            .env("FAILPOINTS", "topic-restore-of-held=return")
            .env("JANGBU_BOOTSTRAP_USER", "root:root-password")
            .start();
        node.ok_with(&["produce", "t"], "a\nb\n");
        // The internal topics stay on this node.
        for topic in ["offsets.topic", "transaction.state.log"] {
            node.ok(&[
                "config",
                "set",
                "broker",
                "every",
                &format!("{topic}.replication.factor=1"),
            ]);
        }
        node.ok(&["consume", "t", "--group", "g", "--from-beginning", "--count", "2"]);
        node.ok(&[
            "produce",
            "t",
            "--transactional",
            "--transactional-id",
            "id",
            "--",
            "echo",
            "c",
        ]);
        let join = |_| {
            Serve::new()
                .flags(&common)
                .flags(&["--join", &own, "--peer-listen", &address()])
                .line("--authorize --super-users User:ANONYMOUS")
                .start()
        };
        let peers = (0..peers).map(join).collect();
        let mut site = Self { node, peers, _dir: dir, seen: 0 };
        site.new_actions();
        site
    }

    fn run(&self, line: &str) {
        self.node.ok(&line.split(' ').collect::<Vec<_>>());
    }

    fn new_actions(&mut self) -> Vec<String> {
        let log = self.node.log();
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
        let is_dead = || self.node.ok(&["cluster", "status"]).contains("broker 2 is offline");
        until("the peer is dead", || is_dead().then_some(()));
    }
}
