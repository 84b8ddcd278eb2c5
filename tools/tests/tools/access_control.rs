//! `jangbu user` and `jangbu acl` against a node that requires SASL and enforces ACLs.

use std::process::Output;

use jangbu_client::{Client, Config, Record, TransactionConfig};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Cli, Node, Serve, feed, stdout};

const ADMIN: (&str, &str) = ("admin", "admin-secret");

fn secured() -> Serve {
    let serve = Serve::new().small().line("--authorize --listen SASL_PLAINTEXT://127.0.0.1:0");
    serve.env("JANGBU_BOOTSTRAP_USER", &format!("{}:{}", ADMIN.0, ADMIN.1))
}

fn run_as(node: &Node, (user, password): (&str, &str), line: &str, input: &str) -> Output {
    let mut command = node.command(&line.split(' ').collect::<Vec<_>>());
    feed(command.args(["--user", user]).env("JANGBU_PASSWORD", password), input.as_bytes())
}

/// The JSON lines of a command that the admin runs.
#[track_caller]
fn admin(node: &Node, line: &str, input: &str) -> Vec<Value> {
    let printed = stdout(run_as(node, ADMIN, &format!("{line} --json"), input));
    printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn exit_code(node: &Node, login: (&str, &str), line: &str) -> i32 {
    run_as(node, login, line, "a record\n").status.code().unwrap()
}

fn accepts(node: &Node, login: (&str, &str), mechanism: &str) -> bool {
    exit_code(node, login, &format!("topic list --sasl-mechanism {mechanism}")) == 0
}

#[test]
fn a_user_logs_in_with_its_current_password_until_it_is_deleted() {
    let node = secured().start();
    let mechanisms = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];
    let accepted = |password| mechanisms.map(|one| accepts(&node, ("alice", password), one));
    admin(&node, "user create alice --new-password-file -", "\u{feff}fïrst\r\n");
    assert_eq!(accepted("fïrst"), [true; 3]);
    assert_eq!(exit_code(&node, ADMIN, "user create alice --new-password-file -"), 1);
    assert_eq!(exit_code(&node, ADMIN, "user create bob"), 2, "no password and no terminal");
    assert_eq!(
        exit_code(&node, ("alice", "fïrst"), "user password admin --new-password-file -"),
        1
    );

    let flags = "--new-password-file - --mechanism scram-sha-512 --iterations 8192";
    admin(&node, &format!("user password alice {flags}"), "second\n");
    assert_eq!((accepted("fïrst"), accepted("second")), ([false; 3], [true, false, true]));
    let users = admin(&node, "user list", "");
    assert_eq!((&users[0]["user"], &users[0]["super_user"]), (&json!("admin"), &json!(true)));
    let credentials = json!([{ "mechanism": "SCRAM-SHA-512", "iterations": 8192 }]);
    assert_eq!(
        users[1],
        json!({ "user": "alice", "super_user": false, "credentials": credentials })
    );

    assert_eq!(exit_code(&node, ADMIN, "user delete nobody alice"), 5, "alice is still deleted");
    assert_eq!(accepted("second"), [false; 3]);
    assert_eq!(exit_code(&node, ADMIN, "user password alice --new-password-file -"), 5);
}

#[test]
fn the_admin_changes_its_own_password_and_stays_a_super_user() {
    let node = secured().start();
    let kept = admin(&node, "user password admin --new-password-file -", ADMIN.1);
    assert!(kept[0]["open_connections"].as_u64() >= Some(1), "its own: {kept:?}");
    admin(&node, "user password admin --new-password-file - --disconnect", "changed");
    assert_eq!(exit_code(&node, ADMIN, "user list"), 1);
    assert_eq!(
        exit_code(&node, ("admin", "changed"), "user list --sasl-mechanism SCRAM-SHA-256"),
        0
    );
    assert_eq!(exit_code(&node, ("admin", "changed"), "user list"), 0);
}

#[test]
fn the_shortcuts_allow_producing_and_consuming_until_they_are_removed() {
    let node = secured().start();
    let alice = ("alice", "secret");
    admin(&node, "user create alice --new-password-file -", alice.1);
    admin(&node, "topic create flights", "");
    let consume = "consume flights --group g --from-beginning --count 1";
    assert_eq!(exit_code(&node, alice, "produce flights"), 1);

    let producer = "--allow-principal alice --producer --topic fl --pattern prefixed";
    let added = admin(&node, &format!("acl add {producer}"), "");
    assert_eq!((added.len(), exit_code(&node, alice, "produce flights")), (3, 0));
    assert_eq!(exit_code(&node, alice, consume), 1);
    admin(&node, "acl add --allow-principal alice --consumer --topic flights --group g", "");
    assert_eq!(exit_code(&node, alice, consume), 0);
    assert_eq!(exit_code(&node, alice, "acl list"), 1);

    let deny = |name| format!("acl add --deny-principal {name} --operation read --group slips");
    for principal in ["Groups:temps", "Group:a,Group:b", "Group:temp*", "intern*"] {
        assert_eq!(exit_code(&node, ADMIN, &deny(principal)), 2, "{principal}");
    }
    for entity in ["user=User:a", "client-id=*"] {
        let line = format!("quota set --name {entity} producer_byte_rate=1");
        assert_eq!(exit_code(&node, ADMIN, &line), 2, "{entity}");
    }
    let allow = "acl add --allow-principal Group:temp* --operation read --group slips";
    let warning = String::from_utf8(run_as(&node, ADMIN, allow, "").stderr).unwrap();
    assert!(warning.contains("warning: principal \"Group:temp*\""), "{warning}");
    assert!(warning.contains("no groups claim is set"), "{warning}");
    admin(&node, "acl remove --group slips", "");

    assert_eq!(admin(&node, "acl list --topic flights", "").len(), 5);
    assert_eq!(admin(&node, "acl list --topic flights --pattern literal", "").len(), 2);
    let expected = json!({
        "resource_type": "GROUP", "name": "g", "pattern": "LITERAL",
        "principal": "User:alice", "host": "*", "operation": "READ", "permission": "ALLOW",
    });
    assert_eq!(admin(&node, "acl list --group g --principal alice", ""), [expected]);

    assert_eq!(admin(&node, &format!("acl remove {producer} --dry-run"), ""), added);
    assert_eq!(admin(&node, &format!("acl remove {producer}"), ""), added);
    assert_eq!(exit_code(&node, alice, "produce flights"), 1);
    assert_eq!(exit_code(&node, ADMIN, &format!("acl remove {producer}")), 5);
    assert_eq!(admin(&node, "acl remove --principal alice", "").len(), 3);
    assert!(admin(&node, "acl list", "").is_empty());

    admin(&node, "acl add --allow-principal alice --operation create --cluster-resource", "");
    assert_eq!(stdout(run_as(&node, alice, "topic create unseen", "")), "created unseen\n");
}

#[test]
fn a_broker_is_not_drained_by_a_user_who_cannot_see_all_its_topics() {
    let node = secured().start();
    let ops = ("ops", "secret");
    admin(&node, "user create ops --new-password-file -", ops.1);
    admin(&node, "acl add --allow-principal ops --operation all --cluster-resource", "");
    admin(&node, "topic create hidden --partitions 2", "");
    let drain = run_as(&node, ops, "cluster drain 1", "");
    let errors = String::from_utf8_lossy(&drain.stderr);
    assert!(!drain.status.success() && errors.contains("holds 2 replicas of topics"), "{drain:?}");
    for line in ["cluster add 1", "cluster rebalance", "cluster status"] {
        let output = run_as(&node, ops, line, "");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && errors.contains("not describe"), "{output:?}");
    }
    let export = "cluster export --skip configs,users,schemas";
    let partial = run_as(&node, ops, export, "");
    let errors = String::from_utf8_lossy(&partial.stderr);
    assert!(partial.status.code() == Some(1) && errors.contains("lacks the topics"), "{partial:?}");
    assert_eq!(exit_code(&node, ADMIN, export), 0);
    let status = run_as(&node, ops, "cluster status --json", "").stdout;
    let broker = &serde_json::from_slice::<Value>(&status).unwrap()["brokers"][0];
    assert_eq!((&broker["replicas"], &broker["draining"]), (&json!(2), &json!(false)));
}

#[test]
fn a_key_deletion_that_may_not_look_for_copies_is_made_but_fails() {
    let node = secured().start();
    let app = ("app", "secret");
    admin(&node, "user create app --new-password-file -", app.1);
    admin(&node, "acl add --allow-principal app --operation all --topic t", "");
    admin(&node, "topic create t", "");
    admin(&node, "produce t -K:", "ada:v\n");
    assert_eq!(exit_code(&node, ADMIN, "key delete t ada --dry-run"), 0);
    let output = run_as(&node, app, "key delete t ada", "");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && errors.contains("not checked"), "{output:?}");
    assert_eq!(exit_code(&node, ADMIN, "key delete t ada"), 5);
}

#[tokio::test]
async fn a_transaction_whose_id_is_hidden_is_not_taken_for_a_hanging_one() {
    let node = Serve::new().small().line("--authorize --allow-everyone-if-no-acl").start();
    node.ok(&["topic", "create", "t"]);
    let client = Client::connect(Config::for_brokers(node.kafka())).await.unwrap();
    let mut producer = client.transactional_producer(TransactionConfig::new("bank")).await.unwrap();
    producer.begin().await.unwrap();
    producer.send("t", Record::from_value("debit")).await.unwrap();
    producer.flush().await.unwrap();
    let run = |line: &str| node.run(&line.split(' ').collect::<Vec<_>>());
    let abort = "txn abort --topic t --partition 0 --start-offset 0";
    let acl = "--allow-principal bank --operation all --transactional-id";
    for ids in ["*", "bank", "ba --resource-pattern-type prefixed"] {
        stdout(run(&format!("acl add {acl} {ids}")));
        let aborted = run(abort);
        let errors = String::from_utf8_lossy(&aborted.stderr);
        assert!(errors.contains("every transactional id"), "{ids}: {aborted:?}");
        let listed = run("txn list --topic t");
        assert!(String::from_utf8_lossy(&listed.stdout).contains("(unknown)"), "{ids}");
        assert_eq!(listed.status.code(), Some(1), "{ids}");
        stdout(run(&format!("acl remove {acl} {ids}")));
    }
    stdout(run(&format!("acl add {acl} bank")));
    stdout(run("acl add --allow-principal ANONYMOUS --operation alter --cluster-resource"));
    stdout(run("acl add --deny-principal ANONYMOUS --operation describe --cluster-resource"));
    assert!(!run(abort).status.success(), "the ACLs are hidden too");
    stdout(run(&format!("{abort} --force")));
    assert_eq!(stdout(run("txn list --topic t")), "");
}

#[test]
fn restoring_a_topic_needs_alter_on_the_cluster_read_on_the_source_and_create_on_the_copy() {
    let store = TempDir::new().unwrap();
    let node =
        secured().flags(&["--object-store", &format!("file://{}", store.path().display())]).start();
    let alice = ("alice", "secret");
    admin(&node, "user create alice --new-password-file -", alice.1);
    admin(&node, "topic create salaries", "");
    admin(&node, "backup now", "");
    let restore = "topic restore salaries --as copy";
    let needed = ["alter --cluster-resource", "read --topic salaries", "create --topic copy"];
    let acl = |verb: &str, rule: &str| {
        admin(&node, &format!("acl {verb} --allow-principal alice --operation {rule}"), "");
    };
    for rule in needed {
        acl("add", rule);
    }
    for rule in needed {
        acl("remove", rule);
        let error = String::from_utf8(run_as(&node, alice, restore, "").stderr).unwrap();
        assert!(error.contains("no ACL allows"), "{rule}: {error}");
        acl("add", rule);
    }
    admin(
        &node,
        "acl add --allow-principal eve --operation read --topic co --pattern prefixed",
        "",
    );
    assert_eq!(exit_code(&node, alice, restore), 0);
    let denial = &admin(&node, "acl list --topic copy --pattern literal --principal eve", "")[0];
    assert_eq!((&denial["permission"], &denial["operation"]), (&json!("DENY"), &json!("READ")));
}
