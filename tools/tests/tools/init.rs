//! `jangbu init --secure`: its files are private, never overwritten, and run a cluster as they are.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::tempdir;

use crate::harness::{Node, Serve, feed, free_addresses, jangbu, stdout};

/// A command whose cluster file is the one in `dir`.
fn command(dir: &Path, args: &[&str]) -> Command {
    let mut command = jangbu();
    command.args(args).env("JANGBU_CLUSTERS", dir.join("clusters.toml"));
    command
}

fn init(dir: &Path, args: &[&str]) -> Output {
    command(dir, &["init", "--secure"]).arg(dir).args(args).output().unwrap()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// Initializes `count` nodes on free ports and starts them. Returns them and the first one's Kafka address.
fn start(dir: &Path, count: usize) -> (Vec<Node>, String) {
    let [kafka, http, peer] = [(); 3].map(|()| {
        let ports = (0..count).map(|_| free_addresses::<1>()[0].port().to_string());
        ports.collect::<Vec<_>>().join(",")
    });
    let hosts = vec!["localhost"; count].join(",");
    let ports = ["--port", &kafka, "--http-port", &http, "--peer-port", &peer];
    let printed =
        stdout(init(dir, &[&["--json", "--nodes", hosts.as_str()][..], &ports[..]].concat()));
    let plan: Value = serde_json::from_str(&printed).unwrap();
    let spawn = |node: &Value| {
        let config = node["config"].as_str().unwrap();
        Serve::through(command(dir, &[]))
            .bare()
            .small()
            .flags(&["--json", "--config", config])
            .launch()
    };
    let mut nodes: Vec<_> = plan["nodes"].as_array().unwrap().iter().map(spawn).collect();
    nodes.iter_mut().for_each(Node::await_ready);
    (nodes, plan["nodes"][0]["kafka"].as_str().unwrap().to_owned())
}

#[test]
fn secrets_are_private_new_and_not_printed() {
    let temp = tempdir().unwrap();
    let [first, second] = ["it's one", "two"].map(|name| temp.path().join(name));
    let printed = stdout(init(&first, &["--nodes", "a.example,b.example,c.example"]));
    assert!(printed.contains(r"it'\''s one/node-3/jangbu.toml'"), "{printed}");
    stdout(init(&second, &[]));
    assert_eq!([mode(&first), mode(&first.join("node-1"))], [0o700; 2]);
    assert_eq!(mode(&first.join("ca.pem")), 0o644);
    let node = ["node-1/tls.key", "node-1/bootstrap-user", "node-1/peer.secret"];
    for name in ["ca.key", "admin.password", "client.properties"].into_iter().chain(node) {
        let [one, other] = [&first, &second].map(|dir| fs::read_to_string(dir.join(name)).unwrap());
        assert_eq!(mode(&first.join(name)), 0o600, "{name}");
        assert_ne!(one, other, "{name}");
        assert!(!printed.contains(one.trim()), "{name}");
    }
}

#[test]
fn nothing_is_overwritten_and_bad_arguments_write_nothing() {
    let temp = tempdir().unwrap();
    let dir = temp.path().join("secure");
    for args in [["--nodes", "a.example:9092"], ["--admin", "a:b"], ["--data", "relative"]] {
        assert_eq!(init(&dir, &args).status.code(), Some(2), "{args:?}");
        assert!(!dir.exists(), "{args:?}");
    }
    stdout(init(&dir, &[]));
    let key = fs::read(dir.join("ca.key")).unwrap();
    let again = init(&dir, &[]);
    assert_eq!(again.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&again.stderr).contains("is not empty"));
    assert_eq!(fs::read(dir.join("ca.key")).unwrap(), key);
}

#[test]
fn one_node_serves_the_profile_and_the_properties_but_no_stranger() {
    let temp = tempdir().unwrap();
    let dir = temp.path().join("caf\u{e9} cluster");
    let (_nodes, kafka) = start(&dir, 1);
    let run = |args: &[&str]| command(&dir, args).output().unwrap();
    stdout(run(&["topic", "create", "orders"]));
    stdout(run(&["schema", "list"]));
    let [properties, ca] =
        ["client.properties", "ca.pem"].map(|name| dir.join(name).to_str().unwrap().to_owned());
    let listed = run(&["topic", "list", "--brokers", &kafka, "--command-config", &properties]);
    assert!(stdout(listed).contains("orders"));
    assert!(!run(&["topic", "list", "--brokers", &kafka, "--tls-ca", &ca]).status.success());
}

#[test]
fn three_nodes_form_a_cluster_and_replicate() {
    let temp = tempdir().unwrap();
    let dir = temp.path();
    let _nodes = start(dir, 3);
    let run = |args: &[&str]| stdout(command(dir, args).output().unwrap());
    run(&["topic", "create", "orders", "--replication-factor", "3"]);
    stdout(feed(&mut command(dir, &["produce", "orders"]), b"hello\n"));
    assert_eq!(run(&["consume", "orders", "--from-beginning", "--count", "1"]), "hello\n");
}
