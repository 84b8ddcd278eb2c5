//! `jangbu user` and `jangbu acl` against a node that requires SASL and enforces ACLs.

use std::io::Write;
use std::process::{Child, Command, Output, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::nodes::first_line;

const PROGRAM: &str = env!("CARGO_BIN_EXE_jangbu");
const ADMIN: (&str, &str) = ("admin", "admin-secret");

/// Killed when dropped.
struct Node {
    child: Child,
    address: String,
    _data: TempDir,
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Node {
    fn start() -> Self {
        Self::start_with(&[])
    }

    fn start_with(flags: &[&str]) -> Self {
        let data = TempDir::new().unwrap();
        let mut child = Command::new(PROGRAM)
            .args(["serve", "--json", "--memory", "64MiB", "--http", "127.0.0.1:0", "--authorize"])
            .args(["--listen", "SASL_PLAINTEXT://127.0.0.1:0", "--data"])
            .arg(data.path())
            .args(flags)
            .env("JANGBU_BOOTSTRAP_USER", format!("{}:{}", ADMIN.0, ADMIN.1))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let banner: Value = serde_json::from_str(&first_line(&mut child)).unwrap();
        Self { child, address: banner["kafka"].as_str().unwrap().to_owned(), _data: data }
    }

    fn run(&self, (user, password): (&str, &str), line: &str, input: &str) -> Output {
        let mut child = Command::new(PROGRAM)
            .args(line.split(' '))
            .args(["--brokers", &self.address, "--user", user])
            .env("JANGBU_PASSWORD", password)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // A command that fails may end before it reads its input.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        child.wait_with_output().unwrap()
    }

    /// The JSON lines of a command that the admin runs.
    fn admin(&self, line: &str, input: &str) -> Vec<Value> {
        let output = self.run(ADMIN, &format!("{line} --json"), input);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        let printed = String::from_utf8(output.stdout).unwrap();
        printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn exit_code(&self, login: (&str, &str), line: &str) -> i32 {
        self.run(login, line, "a record\n").status.code().unwrap()
    }

    fn accepts(&self, login: (&str, &str), mechanism: &str) -> bool {
        self.exit_code(login, &format!("topic list --sasl-mechanism {mechanism}")) == 0
    }
}

#[test]
fn a_user_logs_in_with_its_current_password_until_it_is_deleted() {
    let node = Node::start();
    let mechanisms = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];
    let accepted = |password| mechanisms.map(|one| node.accepts(("alice", password), one));
    node.admin("user create alice --new-password-file -", "\u{feff}fïrst\r\n");
    assert_eq!(accepted("fïrst"), [true; 3]);
    assert_eq!(node.exit_code(ADMIN, "user create alice --new-password-file -"), 1);
    assert_eq!(node.exit_code(ADMIN, "user create bob"), 2, "no password and no terminal");
    assert_eq!(node.exit_code(("alice", "fïrst"), "user password admin --new-password-file -"), 1);

    let flags = "--new-password-file - --mechanism scram-sha-512 --iterations 8192";
    node.admin(&format!("user password alice {flags}"), "second\n");
    assert_eq!((accepted("fïrst"), accepted("second")), ([false; 3], [true, false, true]));
    let users = node.admin("user list", "");
    assert_eq!((&users[0]["user"], &users[0]["super_user"]), (&json!("admin"), &json!(true)));
    let credentials = json!([{ "mechanism": "SCRAM-SHA-512", "iterations": 8192 }]);
    assert_eq!(
        users[1],
        json!({ "user": "alice", "super_user": false, "credentials": credentials })
    );

    assert_eq!(node.exit_code(ADMIN, "user delete nobody alice"), 5, "alice is still deleted");
    assert_eq!(accepted("second"), [false; 3]);
    assert_eq!(node.exit_code(ADMIN, "user password alice --new-password-file -"), 5);
}

#[test]
fn the_admin_changes_its_own_password_and_stays_a_super_user() {
    let node = Node::start();
    node.admin("user password admin --new-password-file -", "changed");
    assert_eq!(node.exit_code(ADMIN, "user list"), 1);
    assert_eq!(node.exit_code(("admin", "changed"), "user list --sasl-mechanism SCRAM-SHA-256"), 0);
    assert_eq!(node.exit_code(("admin", "changed"), "user list"), 0);
}

#[test]
fn the_shortcuts_allow_producing_and_consuming_until_they_are_removed() {
    let node = Node::start();
    let alice = ("alice", "secret");
    node.admin("user create alice --new-password-file -", alice.1);
    node.admin("topic create flights", "");
    let consume = "consume flights --group g --from-beginning --count 1";
    assert_eq!(node.exit_code(alice, "produce flights"), 1);

    let producer = "--allow-principal alice --producer --topic fl --pattern prefixed";
    let added = node.admin(&format!("acl add {producer}"), "");
    assert_eq!((added.len(), node.exit_code(alice, "produce flights")), (3, 0));
    assert_eq!(node.exit_code(alice, consume), 1);
    node.admin("acl add --allow-principal alice --consumer --topic flights --group g", "");
    assert_eq!(node.exit_code(alice, consume), 0);
    assert_eq!(node.exit_code(alice, "acl list"), 1);

    assert_eq!(node.admin("acl list --topic flights", "").len(), 5);
    assert_eq!(node.admin("acl list --topic flights --pattern literal", "").len(), 2);
    let expected = json!({
        "resource_type": "GROUP", "name": "g", "pattern": "LITERAL",
        "principal": "User:alice", "host": "*", "operation": "READ", "permission": "ALLOW",
    });
    assert_eq!(node.admin("acl list --group g --principal alice", ""), [expected]);

    assert_eq!(node.admin(&format!("acl remove {producer} --dry-run"), ""), added);
    assert_eq!(node.admin(&format!("acl remove {producer}"), ""), added);
    assert_eq!(node.exit_code(alice, "produce flights"), 1);
    assert_eq!(node.exit_code(ADMIN, &format!("acl remove {producer}")), 5);
    assert_eq!(node.admin("acl remove --principal alice", "").len(), 3);
    assert!(node.admin("acl list", "").is_empty());
}

#[test]
fn restoring_a_topic_needs_alter_on_the_cluster_read_on_the_source_and_create_on_the_copy() {
    let store = TempDir::new().unwrap();
    let node = Node::start_with(&["--object-store", &format!("file://{}", store.path().display())]);
    let alice = ("alice", "secret");
    node.admin("user create alice --new-password-file -", alice.1);
    node.admin("topic create salaries", "");
    node.admin("backup now", "");
    let restore = "topic restore salaries --as copy";
    let needed = ["alter --cluster-resource", "read --topic salaries", "create --topic copy"];
    let acl = |verb: &str, rule: &str| {
        node.admin(&format!("acl {verb} --allow-principal alice --operation {rule}"), "");
    };
    for rule in needed {
        acl("add", rule);
    }
    for rule in needed {
        acl("remove", rule);
        let error = String::from_utf8(node.run(alice, restore, "").stderr).unwrap();
        assert!(error.contains("no ACL allows"), "{rule}: {error}");
        acl("add", rule);
    }
    assert_eq!(node.exit_code(alice, restore), 0);
}
