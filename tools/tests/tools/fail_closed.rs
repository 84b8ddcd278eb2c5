//! Protected records stay protected in every copy of a cluster, on every node that joins it, and while enforcement begins.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Output;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cli, Cluster, Node, Serve, feed, free_addresses, jangbu, stdout, until};

const PASSWORD: &str = "a-password-for-tests";
const SECURE: &str = "--authorize --listen SASL_PLAINTEXT://127.0.0.1:0";
const TOPIC: &str = "shop.cards";
const RECORD: &str = "card-4111";
const USERS: [&str; 2] = ["analyst", "intern"];

fn serve(flags: &str) -> Serve {
    let serve = Serve::new().small().line(flags);
    match flags.contains("SASL") {
        true => serve.env("JANGBU_BOOTSTRAP_USER", &format!("admin:{PASSWORD}")),
        false => serve,
    }
}

fn run_as(node: &Node, user: Option<&str>, line: &str, input: &str) -> Output {
    let mut command = node.command(&line.split(' ').collect::<Vec<_>>());
    if let Some(user) = user {
        command.args(["--user", user]).env("JANGBU_PASSWORD", PASSWORD);
    }
    feed(&mut command, input.as_bytes())
}

#[track_caller]
fn admin(node: &Node, line: &str, input: &str) -> String {
    stdout(run_as(node, Some("admin"), line, input))
}

fn add_users(node: &Node) {
    for user in USERS {
        admin(node, &format!("user create {user} --new-password-file -"), PASSWORD);
    }
}

/// Whether the Kafka port and the HTTP port serve the record.
fn reads(node: &Node, topic: &str, user: Option<&str>) -> [bool; 2] {
    let consumed = run_as(node, user, &format!("consume {topic} --from-beginning"), "").stdout;
    let login = user.map(|user| STANDARD.encode(format!("{user}:{PASSWORD}")));
    let login = login.map(|it| format!("Authorization: Basic {it}\r\n")).unwrap_or_default();
    let (mut stream, mut response) = (TcpStream::connect(node.http()).unwrap(), String::new());
    write!(stream, "GET /api/v1/topics/{topic}/records?last=1 HTTP/1.0\r\n{login}\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    [String::from_utf8_lossy(&consumed).contains(RECORD), response.contains(RECORD)]
}

/// The node, or its log if it refuses to start.
fn started(serve: Serve) -> Result<Node, String> {
    let mut node = serve.launch();
    let Some(banner) = node.first_line() else {
        assert!(!node.await_exit().success());
        return Err(node.log());
    };
    node.banner = banner.parse().unwrap();
    Ok(node)
}

/// A secured cluster in which everyone with a login but the intern may read the topic.
struct Original {
    node: Option<Node>,
    home: TempDir,
    peer: String,
}

impl Original {
    fn start() -> Self {
        let (home, [peer]) = (TempDir::new().unwrap(), free_addresses());
        let flags = format!(
            "{SECURE} --peer-listen {peer} --object-store file://{}/backup",
            home.path().display()
        );
        let node = serve(&flags).data(&home.path().join("original")).start();
        add_users(&node);
        admin(&node, &format!("produce {TOPIC}"), &format!("{RECORD}\n"));
        admin(
            &node,
            "acl add --allow-principal * --operation read --topic shop. --pattern prefixed",
            "",
        );
        admin(
            &node,
            &format!("acl add --deny-principal intern --operation all --topic {TOPIC}"),
            "",
        );
        admin(&node, "backup now", "");
        let login = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password={PASSWORD}\n"
        );
        fs::write(home.path().join("login.properties"), login).unwrap();
        Self { node: Some(node), home, peer: peer.to_string() }
    }

    fn node(&self) -> &Node {
        self.node.as_ref().unwrap()
    }

    /// The directory, and the flags of the command that the restore prints.
    fn restore(&self, name: &str) -> (PathBuf, String) {
        let (data, url) =
            (self.home.path().join(name), format!("file://{}/backup", self.home.path().display()));
        let output =
            jangbu().args(["restore", "--json", "--from", &url, "--data"]).arg(&data).output();
        let report: Value = stdout(output.unwrap()).parse().unwrap();
        let command = report["serve_command"].as_str().unwrap();
        (data, command.strip_prefix("jangbu serve").unwrap().replace(":9092", ":0"))
    }

    fn join(&self, flags: &str) -> Result<Node, String> {
        let [own] = free_addresses();
        started(serve(&format!("{flags} --join {} --peer-listen {own}", self.peer)))
    }

    fn standby(&self, flags: &str, options: &str) -> Result<Node, String> {
        let dir = self.home.path().display();
        let node = serve(&format!("{flags} --link-credentials-dir {dir}")).start();
        let user = flags.contains("SASL").then_some("admin");
        let line = format!(
            "link create old --source {} --credentials login.properties{options}",
            self.node().kafka()
        );
        let output = run_as(&node, user, &line, "");
        if !output.status.success() {
            return Err(String::from_utf8(output.stderr).unwrap());
        }
        add_users(&node);
        Ok(node)
    }

    fn restart(&mut self, flags: &str) -> Result<Node, String> {
        self.node = None;
        started(serve(flags).data(&self.home.path().join("original")))
    }
}

#[track_caller]
fn assert_protects(node: &Node, topic: &str, way: &str) {
    until(&format!("{way}: the analyst reads"), || {
        (reads(node, topic, Some("analyst")) == [true; 2]).then_some(())
    });
    for user in [None, Some("intern")] {
        assert_eq!(reads(node, topic, user), [false; 2], "{way}: {user:?}");
    }
}

#[test]
fn no_copy_or_member_of_a_secured_cluster_serves_a_protected_record() {
    type Way = fn(&mut Original) -> Result<Node, String>;
    const LOGIN_ONLY: &str = "--listen SASL_PLAINTEXT://127.0.0.1:0";
    let ways: [(&str, Way, bool); 13] = [
        ("restore without flags", |it| started(serve("").data(&it.restore("bare").0)), false),
        (
            "restore with logins",
            |it| started(serve(LOGIN_ONLY).data(&it.restore("login").0)),
            false,
        ),
        ("restore as printed", |it| started(serve(&it.restore("printed").1)), true),
        ("open standby", |it| it.standby("", ""), false),
        ("open standby without ACLs", |it| it.standby("", " --skip acls"), false),
        ("standby with logins", |it| it.standby(LOGIN_ONLY, ""), false),
        (
            "wider standby",
            |it| it.standby(&format!("{SECURE} --allow-everyone-if-no-acl"), ""),
            false,
        ),
        (
            "trusting standby",
            |it| it.standby("--authorize --super-users User:ANONYMOUS", ""),
            false,
        ),
        ("secured standby", |it| it.standby(SECURE, ""), true),
        (
            "failover",
            |it| {
                let node = it.standby(SECURE, "")?;
                assert_protects(&node, TOPIC, "before the failover");
                admin(&node, "link failover old", "");
                Ok(node)
            },
            true,
        ),
        ("join without flags", |it| it.join(""), false),
        ("join with logins", |it| it.join(LOGIN_ONLY), false),
        ("restart without flags", |it| it.restart(""), false),
    ];
    let mut original = Original::start();
    admin(original.node(), &format!("topic restore {TOPIC} --as {TOPIC}-before"), "");
    assert_protects(original.node(), &format!("{TOPIC}-before"), "topic restore");
    for (way, copy, serves) in ways {
        match copy(&mut original) {
            Ok(node) if serves => assert_protects(&node, TOPIC, way),
            Err(reason) if !serves => assert!(
                ["--authorize", "--allow-everyone-if-no-acl", "--super-users"]
                    .iter()
                    .any(|it| reason.contains(it)),
                "{way}: {reason}"
            ),
            other => panic!("{way}: {:?}", other.map(|node| node.log())),
        }
    }
    for flags in ["--disable-acls", ""] {
        assert_eq!(reads(&original.restart(flags).unwrap(), TOPIC, None), [true; 2]);
    }
}

#[test]
fn a_node_that_joins_with_the_settings_protects_the_records() {
    let original = Original::start();
    assert_protects(&original.join(SECURE).unwrap(), TOPIC, "join");
}

#[test]
fn nodes_and_standbys_that_are_running_follow_once_enforcement_protects_something() {
    let (mut cluster, standby) = (Cluster::start(3, &[]), serve("").start());
    cluster.ok_with(&["produce", TOPIC], &format!("{RECORD}\n"));
    standby.ok(&["link", "create", "old", "--source", &cluster.brokers()]);
    until("the mirror has the record", || {
        (reads(&standby, TOPIC, None) == [true; 2]).then_some(())
    });
    let mut restart_first = |flags: &[&str]| {
        cluster.terminate(0);
        cluster.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        cluster.restart(0);
        cluster.node(1).http().to_owned()
    };
    let lists_topics = |http: &str| {
        let (mut stream, mut response) = (TcpStream::connect(http).unwrap(), String::new());
        write!(stream, "GET /api/v1/topics HTTP/1.0\r\n\r\n").unwrap();
        stream.read_to_string(&mut response).unwrap();
        response.contains(TOPIC)
    };
    let second = restart_first(&["--authorize", "--super-users", "User:ANONYMOUS"]);
    assert!(lists_topics(&second), "anyone is still a super user on the first node");
    restart_first(&["--authorize"]);
    cluster.node(1).await_log("restart it with --authorize");
    assert!(!lists_topics(&second));
    assert_eq!(reads(cluster.node(2), TOPIC, None), [false; 2]);
    until("the standby enforces ACLs", || {
        (reads(&standby, TOPIC, None) == [false; 2]).then_some(())
    });
}
