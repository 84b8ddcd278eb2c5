//! `jangbu cert add` writes a node that joins the cluster of `jangbu init` as it is.

use std::fs;
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Node, Serve, feed, free_addresses, jangbu, stdout};

struct Site(TempDir);

impl Site {
    fn init(flags: &str) -> Self {
        let site = Self(TempDir::new().unwrap());
        stdout(site.run(&format!("init --secure . {flags}")));
        site
    }

    fn command(&self, line: &str) -> Command {
        let mut command = jangbu();
        command.args(line.split_whitespace()).current_dir(&self.0);
        command.env("JANGBU_CLUSTERS", "clusters.toml");
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().unwrap()
    }

    fn add(&self, flags: &str) -> Value {
        serde_json::from_str(&stdout(self.run(&format!("cert add . --json {flags}")))).unwrap()
    }

    fn launch(&self, id: u32) -> Node {
        let serve = Serve::through(self.command("")).bare().small();
        serve.line(&format!("--json --config node-{id}/jangbu.toml")).launch()
    }

    fn start(&self, id: u32) -> Node {
        let mut node = self.launch(id);
        node.await_ready();
        assert_eq!(node.banner["node"], id);
        node
    }

    fn config(&self, id: u32) -> String {
        fs::read_to_string(self.0.path().join(format!("node-{id}/jangbu.toml"))).unwrap()
    }

    fn replicates_on(&self, count: u32) {
        stdout(self.run(&format!("topic create t --replication-factor {count}")));
        stdout(feed(&mut self.command("produce t"), b"hello\n"));
        assert_eq!(stdout(self.run("consume t --from-beginning --count 1")), "hello\n");
    }
}

/// The port flags for `count` nodes.
fn ports(count: usize) -> String {
    let list = || Vec::from_iter((0..count).map(|_| free_addresses::<1>()[0].port().to_string()));
    ["port", "http-port", "peer-port"]
        .map(|flag| format!("--{flag} {}", list().join(",")))
        .join(" ")
}

#[test]
fn a_running_cluster_grows_by_nodes_with_the_ids_of_their_directories() {
    let site = Site::init(&format!("--nodes localhost,localhost {}", ports(2)));
    let mut founders = [1, 2].map(|id| site.launch(id));
    founders.iter_mut().for_each(Node::await_ready);
    assert_eq!(
        site.add(&format!("--host localhost {}", ports(1)))["restart"],
        Value::Array(vec![])
    );
    site.add(&format!("--host localhost --node 7 {}", ports(1)));
    let _added = [7, 3].map(|id| site.start(id));
    site.replicates_on(4);
}

#[test]
fn a_single_node_is_opened_for_others_and_keeps_its_data() {
    // The peer port follows the Kafka port, and is free on a loopback address of this process alone.
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let host = format!("127.{}.{b}.{}", a + 1, c.clamp(1, 254));
    let [kafka, http] = free_addresses().map(|address| address.port());
    let site = Site::init(&format!("--nodes {host} --port {kafka} --http-port {http}"));
    let mut first = site.start(1);
    stdout(site.run("topic create kept"));
    assert_eq!(site.add(&format!("--host {host} {}", ports(1)))["restart"][0], 1);
    first.terminate();
    let _nodes = [1, 2].map(|id| site.start(id));
    site.replicates_on(2);
    assert!(stdout(site.run("topic list")).contains("kept"));
}

#[test]
fn the_new_node_has_the_settings_of_the_others_but_no_port_or_path_of_a_neighbor() {
    let site = Site::init("--nodes a.example,b.example --node-dir /etc/jangbu --data /mnt/log");
    let edited = site.config(1).replace("0.0.0.0:9600", "127.0.0.1:9600")
        + "rack = 'one'\nnum_partitions = 6\noidc_ca = '/etc/jangbu/sso.pem'\n";
    let edited = format!("\u{feff}{}", edited.replace('\n', "\r\n"));
    fs::write(site.0.path().join("node-1/jangbu.toml"), &edited).unwrap();
    for (flags, cause) in [
        ("--host c.example", "--rack"),
        ("--host b.example --rack r", "node 2 uses the same directory"),
        ("--host b.example --rack r --port 9093", "9093 would be used twice"),
    ] {
        let output = site.run(&format!("cert add . {flags}"));
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && errors.contains(cause), "{flags}: {errors}");
    }
    site.add("--host c.example --rack r");
    let added = site.add("--host b.example --rack r --node-dir /srv/b --data /srv/b/log");
    assert_eq!(added["missing_files"][0], "/srv/b/sso.pem");
    for (id, text) in [
        (3, "data = \"/mnt/log\""),
        (3, "advertise = \"SASL_SSL://c.example:9092\""),
        (3, "http = \"127.0.0.1:9600\""),
        (3, "num_partitions = 6"),
        (3, "rack = \"r\""),
        (4, "cluster = \"1@a.example:9093,2@b.example:9093,4@b.example:9103\""),
        (4, "peer_secret_file = \"/srv/b/peer.secret\""),
    ] {
        let config = site.config(id);
        assert!(config.contains(text) && !config.contains("bootstrap"), "{text}: {config}");
    }
    assert_eq!(site.config(1), edited);
}
