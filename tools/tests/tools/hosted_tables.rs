//! Brokers with `--table-store` keep tables current, report on them, and serve them as a REST catalog.
//!
//! Not here: the tables' contents, which the tests of `server/tables` and the readers' tests check.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Cli, Cluster, Node, Serve, WAIT_MAX, feed, jangbu, retry};

const APPEND: &str = "-c jangbu.table=append -c jangbu.table.interval.ms=200";
const TABLES: &str = "/iceberg/v1/namespaces/jangbu/tables";
const ADMIN: &str = "admin:admin-secret";

fn url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

fn serve(lake: &Path) -> Serve {
    Serve::new().small().flags(&["--table-store", &url(lake)])
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[track_caller]
fn produce(to: &impl Cli, topic: &str, count: usize) {
    let lines: Vec<_> = (0..count).map(|number| format!("{number}\n")).collect();
    to.ok_with(&["produce", topic], &lines.concat());
}

/// The status and JSON of the response to `METHOD PATH`. `login` is `USER:PASSWORD`, or empty.
fn http(node: &Node, request: &str, login: &str) -> (u16, Value) {
    let login = match login {
        "" => String::new(),
        login => format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login)),
    };
    let mut stream = TcpStream::connect(node.http()).unwrap();
    stream.write_all(format!("{request} HTTP/1.0\r\n{login}\r\n").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
}

/// Waits until the status of the table has the fields of `expected`, and returns it.
#[track_caller]
fn await_status(node: &Node, topic: &str, expected: &Value) -> Value {
    retry(WAIT_MAX, || {
        let status =
            http(node, &format!("GET /api/v1/tables?topic={topic}"), "").1["items"][0].take();
        let matches = expected.as_object().unwrap().iter().all(|(key, it)| status[key] == *it);
        if matches { Ok(status) } else { Err(format!("{status} lacks {expected}")) }
    })
}

#[track_caller]
fn await_rows(node: &Node, topic: &str, rows: u64) -> Value {
    await_status(node, topic, &json!({"state": "current", "rows": rows, "lag_records": 0}))
}

fn health(node: &Node) -> Value {
    let (_, health) = http(node, "GET /api/v1/cluster/health", "");
    health["checks"].as_array().unwrap().iter().find(|it| it["name"] == "tables").unwrap().clone()
}

#[track_caller]
fn assert_refused(node: &Node, line: &str, reason: &str) {
    let output = node.run(&words(line));
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(reason), "{line}: {error}");
}

#[test]
fn a_table_follows_its_topic_and_is_served_as_a_catalog() {
    let lake = TempDir::new().unwrap();
    let node = serve(lake.path()).start();
    node.ok(&words("topic create orders plain -p 2"));
    produce(&node, "orders", 5);
    node.ok(&words("config set topic orders jangbu.table=append jangbu.table.interval.ms=200"));
    await_rows(&node, "orders", 5);
    produce(&node, "orders", 2);
    let status = await_rows(&node, "orders", 7);
    assert_eq!(status["location"], url(&lake.path().join("orders")));
    assert_eq!(health(&node)["status"], "ok");
    assert!(node.ok(&words("table status")).contains("orders"));
    let metrics = node.get("/metrics");
    assert!(metrics.contains("jangbu_table_state{topic=\"orders\",state=\"current\"} 1"));
    assert!(metrics.contains("jangbu_table_lag_records{topic=\"orders\"} 0"));

    let get = |path: &str| http(&node, &format!("GET {path}"), "");
    assert!(get("/iceberg/v1/config?warehouse=any").1["endpoints"].is_array());
    assert_eq!(get("/iceberg/v1/namespaces").1, json!({"namespaces": [["jangbu"]]}));
    assert_eq!(get("/iceberg/v1/namespaces?parent=jangbu").1, json!({"namespaces": []}));
    assert_eq!(get(TABLES).1["identifiers"], json!([{"namespace": ["jangbu"], "name": "orders"}]));
    let (_, table) = get(&format!("{TABLES}/orders"));
    let file = table["metadata-location"].as_str().unwrap().strip_prefix("file://").unwrap();
    assert_eq!(
        table["metadata"],
        serde_json::from_slice::<Value>(&fs::read(file).unwrap()).unwrap()
    );
    assert_eq!(http(&node, &format!("HEAD {TABLES}/orders"), "").0, 204);
    for (request, code, kind) in [
        (format!("GET {TABLES}/plain"), 404, "NoSuchTableException"),
        ("GET /iceberg/v1/namespaces/other".to_owned(), 404, "NoSuchNamespaceException"),
        (format!("DELETE {TABLES}/orders"), 405, "UnsupportedOperationException"),
    ] {
        let (status, body) = http(&node, &request, "");
        assert_eq!((status, &body["error"]["type"]), (code, &json!(kind)), "{request}");
    }

    node.ok(&words("config set topic orders jangbu.table=none"));
    assert_eq!(get("/api/v1/tables").1["items"], json!([]));
    assert!(Path::new(file).exists(), "turning a table off keeps its files");
}

#[test]
fn the_deletion_of_a_key_names_the_table_and_promises_no_time_for_it() {
    let lake = TempDir::new().unwrap();
    let node = serve(lake.path()).start();
    for (mode, policy, state) in [("append", "delete", "never"), ("latest", "compact", "unknown")] {
        node.ok(&words(&format!(
            "topic create {mode} -c cleanup.policy={policy} -c jangbu.table={mode}"
        )));
        node.ok_with(&["produce", mode, "-K:"], "ada:v\n");
        let verdict: Value = node.ok(&["key", "delete", mode, "ada", "--json"]).parse().unwrap();
        let copy = &verdict["erasure"]["copies"][0];
        assert_eq!(
            json!([copy["kind"], copy["disks"]["state"]]),
            json!(["table", state]),
            "{verdict}"
        );
    }
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let plain = Serve::new().small().start();
    assert_refused(&plain, &format!("topic create t {APPEND}"), "--table-store");

    let lake = TempDir::new().unwrap();
    let node = serve(lake.path()).start();
    assert_refused(&node, "topic create t -c jangbu.table=latest", "cleanup.policy=compact");
    assert_refused(&node, "topic create t -c jangbu.table.retention.ms=-2", "at least -1");
    assert_refused(&node, &format!("topic create __consumer_offsets {APPEND}"), "internal");
    node.ok(&words("topic create t -c jangbu.table=latest -c cleanup.policy=compact"));
    assert_refused(&node, "config set topic t cleanup.policy=delete --yes", "needs cleanup.policy");
    let other_mode = "config set topic t jangbu.table=append cleanup.policy=delete --yes";
    assert_refused(&node, other_mode, "cannot change its mode");
    let compacted = format!("topic create u {APPEND} -c cleanup.policy=compact");
    assert_refused(&node, &compacted, "would miss");
    node.ok(&words(&format!("topic create u {APPEND}")));
    assert_refused(&node, "config set topic u cleanup.policy=compact --yes", "would miss");

    for (flags, reason) in [
        ("--table-store file:///a/b/c --object-store file:///a/b/", "neither may contain"),
        ("--table-store file:///a --object-store file:///a/b", "neither may contain"),
        ("--table-store file:///a --table-catalog http://127.0.0.1:1", "not both"),
        ("--table-store lake", "file:///DIRECTORY"),
        ("--table-catalog http://127.0.0.1:1 --table-catalog-client-id a", "client-secret-file"),
    ] {
        let output = jangbu().args(words(&format!("serve --check {flags}"))).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(reason), "{flags}: {error}");
    }
}

#[test]
fn a_table_needs_read_on_its_topic() {
    const ALICE: &str = "alice:secret";
    let lake = TempDir::new().unwrap();
    let secured = serve(lake.path()).line("--authorize --listen SASL_PLAINTEXT://127.0.0.1:0");
    let node = secured.env("JANGBU_BOOTSTRAP_USER", ADMIN).start();
    let run = |login: &str, line: &str| {
        let ((user, password), mut command) =
            (login.split_once(':').unwrap(), node.command(&words(line)));
        let output =
            feed(command.args(["--user", user]).env("JANGBU_PASSWORD", password), b"secret\n");
        output
            .status
            .success()
            .then_some(())
            .ok_or_else(|| String::from_utf8(output.stderr).unwrap())
    };
    let allow = |operation| {
        run(ADMIN, &format!("acl add --allow-principal alice --operation {operation} --topic t"))
    };
    run(ADMIN, "user create alice --new-password-file -").unwrap();
    run(ADMIN, &format!("topic create hidden {APPEND}")).unwrap();
    for operation in ["create", "describe", "alter-configs", "write"] {
        allow(operation).unwrap();
    }
    assert!(run(ALICE, &format!("topic create t {APPEND}")).unwrap_err().contains("Read"));
    run(ALICE, "topic create t -c jangbu.table.interval.ms=200").unwrap();
    assert!(run(ALICE, "config set topic t jangbu.table=append").unwrap_err().contains("Read"));
    run(ADMIN, "config set topic t jangbu.table=append").unwrap();
    assert!(run(ALICE, "config set topic t jangbu.table.resume=1").unwrap_err().contains("Read"));
    run(ALICE, "produce t").unwrap();

    let load = format!("GET {TABLES}/t");
    assert_eq!(http(&node, &load, "").1["error"]["type"], "NotAuthorizedException");
    assert_eq!(http(&node, &load, ALICE).1["error"]["type"], "ForbiddenException");
    let listed = http(&node, &format!("GET {TABLES}"), ALICE).1;
    assert_eq!(listed["identifiers"], json!([{"namespace": ["jangbu"], "name": "t"}]));
    assert_eq!(http(&node, "GET /api/v1/tables", ALICE).1["total"], 1);
    allow("read").unwrap();
    retry(WAIT_MAX, || match http(&node, &load, ALICE) {
        (200, _) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn a_broken_store_fails_only_its_table_until_it_is_repaired() {
    let dir = TempDir::new().unwrap();
    let lake = dir.path().join("lake");
    fs::write(&lake, "not a directory").unwrap();
    let mut node = serve(&lake).start();
    node.ok(&words(&format!("topic create t {APPEND}")));
    produce(&node, "t", 3);
    await_status(&node, "t", &json!({"state": "failing"}));
    let check = health(&node);
    assert_eq!(check["status"], "warning");
    assert!(check["findings"][0]["reason"].as_str().unwrap().contains("lake"), "{check}");
    produce(&node, "t", 1);

    fs::remove_file(&lake).unwrap();
    fs::create_dir(&lake).unwrap();
    await_rows(&node, "t", 4);
    node.terminate();
}

#[test]
fn a_gap_and_a_recreated_topic_are_not_green_until_they_are_resumed() {
    let lake = TempDir::new().unwrap();
    let node = serve(lake.path()).start();
    let create = format!("topic create t {APPEND}");
    let resume = |state: &str| {
        await_status(&node, "t", &json!({"state": state}));
        let finding = health(&node)["findings"][0].take();
        assert!(finding["remedy"].as_str().unwrap().contains("jangbu table resume t"), "{finding}");
        node.ok(&words("table resume t"));
    };
    node.ok(&words(&create));
    produce(&node, "t", 3);
    await_rows(&node, "t", 3);

    node.ok(&words("config set topic t jangbu.table=none"));
    node.await_log("stopped keeping a table");
    produce(&node, "t", 4);
    node.ok(&words("topic trim t --before-offset 5"));
    node.ok(&words("config set topic t jangbu.table=append"));
    resume("gap");
    await_rows(&node, "t", 5);

    node.ok(&words("topic delete t"));
    node.ok(&words(&create));
    produce(&node, "t", 1);
    resume("stopped");
    await_rows(&node, "t", 6);
}

#[test]
fn a_copy_of_the_cluster_does_not_write_to_its_tables() {
    let dir = TempDir::new().unwrap();
    let [lake, data, copy] = ["lake", "data", "copy"].map(|name| dir.path().join(name));
    let mut node = serve(&lake).data(&data).start();
    node.ok(&words(&format!("topic create t {APPEND}")));
    produce(&node, "t", 1);
    await_rows(&node, "t", 1);
    node.terminate();
    let copied = std::process::Command::new("cp").arg("-a").args([&data, &copy]).status();
    assert!(copied.unwrap().success());

    let mut clone = serve(&lake).data(&copy).start();
    produce(&clone, "t", 5);
    let status = await_status(&clone, "t", &json!({"state": "failing"}));
    assert!(status["reason"].as_str().unwrap().contains("copy"), "{status}");
    clone.terminate();
    await_rows(&serve(&lake).data(&data).start(), "t", 1);
}

#[test]
fn another_broker_continues_a_table_when_its_owner_dies() {
    let lake = TempDir::new().unwrap();
    let mut cluster = Cluster::start(3, &["--table-store", &url(lake.path())]);
    cluster.ok(&words(&format!("topic create t -p 3 -r 3 {APPEND}")));
    let produce_to_all = |cluster: &Cluster| {
        for partition in ["0", "1", "2"] {
            cluster.ok_with(&["produce", "t", "--partition", partition], "a\nb\n");
        }
    };
    produce_to_all(&cluster);
    let owner = await_rows(cluster.node(0), "t", 6)["broker"].take();
    let at = usize::try_from(owner.as_u64().unwrap()).unwrap() - 1;
    let other = (at + 1) % 3;
    assert_eq!(http(cluster.node(other), &format!("GET {TABLES}/t"), "").0, 200);

    cluster.kill(at);
    produce_to_all(&cluster);
    assert_ne!(await_rows(cluster.node(other), "t", 12)["broker"], owner);
}
