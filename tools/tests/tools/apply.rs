//! `jangbu apply`, `jangbu serve --apply` and `jangbu cluster export`.
//!
//! The export shows the cluster's state, so an unchanged export proves that nothing was applied.

use std::fs;
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Broker, Cli, Cluster, Node, Serve, jangbu, until};

const EVERYTHING: &str = include_str!("apply/cluster.yaml");
const SERVE: &str = "--data data --authorize --listen SASL_PLAINTEXT://127.0.0.1:0";

/// A directory with a cluster file and passwords, and a secured node in it.
struct Site {
    node: Option<Node>,
    dir: TempDir,
}

impl Site {
    fn new() -> Self {
        let site = Self { node: None, dir: TempDir::new().unwrap() };
        site.write("cluster.yaml", EVERYTHING);
        site.write("admin.password", "hunter0");
        site.write("billing.password", "hunter1");
        site
    }

    fn started(flags: &str) -> Self {
        let mut site = Self::new();
        site.start(flags);
        site
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let mut command = jangbu();
        command.args(line.split_whitespace()).current_dir(self.dir.path());
        command.env("JANGBU_BOOTSTRAP_USER", "admin:hunter0");
        command.env("JANGBU_USER_BILLING_PASSWORD", "hunter1");
        command
    }

    fn serve(&self, flags: &str) -> Serve {
        Serve::through(self.command("")).small().line(SERVE).line(flags)
    }

    fn start(&mut self, flags: &str) {
        self.node = Some(self.serve(flags).start());
    }

    fn stop(&mut self) {
        self.node = None;
    }

    fn node(&self) -> &Node {
        self.node.as_ref().unwrap()
    }

    fn run_as(&self, user: &str, line: &str) -> Output {
        let brokers = self.node().kafka();
        let line =
            format!("{line} --brokers {brokers} --user {user} --password-file {user}.password");
        self.command(&line).output().unwrap()
    }

    fn ok(&self, line: &str) -> String {
        let output = self.run_as("admin", line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn apply(&self, text: &str, flags: &str) -> String {
        self.write("file", text);
        self.ok(&format!("apply file {flags}"))
    }

    /// The lines of the mistakes.
    fn refused(&self, text: &str, flags: &str) -> Vec<u64> {
        self.write("file", text);
        let output = self.run_as("admin", &format!("apply file --json {flags}"));
        assert_eq!(output.status.code(), Some(4), "{text}: {output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let mistakes = report["mistakes"].as_array().unwrap().iter();
        let mut lines: Vec<_> = mistakes.map(|it| it["line"].as_u64().unwrap()).collect();
        lines.sort_unstable();
        lines
    }

    fn state(&self) -> Value {
        self.ok("cluster export --json").parse().unwrap()
    }
}

#[test]
fn a_file_applies_once_and_its_export_rebuilds_the_cluster() {
    let site = Site::started("");
    let empty = site.state();
    assert!(site.apply(EVERYTHING, "--dry-run").contains("+ topic orders: partitions=3\n"));
    assert_eq!(site.state(), empty);
    assert!(site.apply(EVERYTHING, "").ends_with("11 created, 4 updated, 0 deleted\n"));
    assert_eq!(site.apply(EVERYTHING, ""), "no changes\n");
    assert_eq!(site.state()["topics"][0]["configs"]["retention.ms"], 2_592_000_000_u64);
    for syntax in ["toml", "yaml"] {
        let exported = site.ok(&format!("cluster export --format {syntax}"));
        assert!(!exported.contains("hunter"));
        let all = "--prune topics,configs,acls,quotas,users,schemas";
        assert_eq!(site.apply(&exported, all), "no changes\n");
        let copy = Site::started("");
        copy.apply(&exported, "");
        assert_eq!(copy.state(), site.state());
    }
    site.write("billing.password", "hunter2");
    assert!(site.apply(EVERYTHING, "").starts_with("~ user billing: password\n"));
    assert!(site.run_as("billing", "topic list").status.success());
}

#[test]
fn group_acls_without_a_claim_are_warned_of_and_a_refusal_asks_for_no_second_run() {
    let site = Site::started("");
    let text = "acls:\n- {principal: 'Group:a', operations: [read], topic: t, permission: deny}\n\
                - {principal: 'User:billing', operations: [all], cluster: true}\n\
                users: [{name: billing, password_file: billing.password}]";
    let report: Value = site.apply(text, "--json").parse().unwrap();
    assert!(report["warnings"].to_string().contains("no groups claim is set"), "{report}");
    assert!(site.ok("cluster export").contains("the groups claim, which Group: ACLs need"));

    site.write("file", "acls: []");
    assert!(site.run_as("billing", "user delete admin").status.success());
    let error =
        String::from_utf8(site.run_as("billing", "apply file --prune acls").stderr).unwrap();
    assert!(error.contains("last administrator") && !error.contains("again"), "{error}");
}

#[test]
fn a_version_that_inherited_its_metadata_is_not_registered_again() {
    let text = r#"schemas:
- {subject: a, type: avro, schema: '"int"', metadata: {properties: {owner: x}}}
- {subject: a, type: avro, schema: '"long"'}
- {subject: a, type: avro, schema: '"double"', metadata: {properties: {owner: y}}}
- {subject: b, type: avro, schema: '"int"', config: {defaultMetadata: {properties: {tier: 1}}}}
"#;
    let site = Site::started("");
    assert!(site.apply(text, "").ends_with("4 created, 1 updated, 0 deleted\n"));
    assert_eq!(site.apply(text, ""), "no changes\n");
}

#[test]
fn the_brokers_refusals_have_lines_and_nothing_is_applied() {
    let site = Site::started("--apply cluster.yaml");
    let before = site.state();
    let text = r#"topics:
- name: valid
- name: in valid # wrong
- name: wide
  replication_factor: 3 # wrong
- name: odd
  configs:
    retention.ms: 5
    delete.retention.ms: soon # wrong
- name: orders
  partitions: 2 # wrong
  configs:
    segment.ms: 1h
    retension.ms: 5 # wrong
broker_configs:
  message.max.bytes: 2MiB
  node.id: 7 # wrong
quotas:
- user: a
  producer_byte_rate: 1.5 # wrong
users:
- name: new
  password_env: NO_SUCH_VARIABLE # wrong
schemas:
- {subject: a, type: avro, schema: '"int"'}
- {subject: a, type: avro, schema: '"long"'} # wrong
- {subject: b, type: avro, schema: '"Missing"'} # wrong
- {subject: money, type: avro, schema: '"int"'} # wrong
- {subject: c, type: avro, schema: '"int"', id: 70, version: 1} # wrong
- {subject: d, type: avro, schema: '"Missing"', id: 90, version: 1} # wrong
"#;
    let wrong = (1..).zip(text.lines()).filter(|(_, line)| line.ends_with("# wrong"));
    assert_eq!(site.refused(text, ""), wrong.map(|(number, _)| number).collect::<Vec<u64>>());
    assert_eq!(site.state(), before);
    let wide = "topics: [{name: wide, replication_factor: 3, configs: {min.insync.replicas: 2}}]";
    assert!(site.apply(wide, "--cap-replication").contains("factor=1, min.insync.replicas=1"));
}

#[test]
fn deletion_and_shorter_retention_must_be_asked_for() {
    let site = Site::started("--apply cluster.yaml");
    let before = site.state();
    for (text, flags) in [
        ("topics: [{name: orders, configs: {retention.ms: 29d}}]", ""),
        ("topics: [{name: orders, configs: {retention.bytes: 1GiB}}]", ""),
        ("topics: [{name: orders, configs: {cleanup.policy: compact}}]", ""),
        ("topics: [{name: state}]", "--prune configs"),
        ("broker_configs: {log.retention.ms: 1d}", ""),
        ("broker_configs: {}", "--prune configs"),
    ] {
        assert_eq!(site.refused(text, flags).len(), 1, "{text}");
        let allowed = site.apply(text, &format!("{flags} --allow-shorter-retention --dry-run"));
        assert!(allowed.contains("1 to update"), "{allowed}");
    }
    site.refused("topics:\n", "--prune topics");
    let nothing = "{topics: [], groups: [], acls: [], quotas: [], users: [], schemas: []}";
    assert_eq!(site.apply(nothing, ""), "no changes\n");
    assert_eq!(site.state(), before);

    let pinned = "broker_configs: {log.retention.ms: 1d}\ntopics:\n\
                  - {name: orders, configs: &month {retention.ms: 30d}}\n- {name: state, configs: *month}";
    site.apply(pinned, "");
    assert_eq!(site.state()["topics"], before["topics"]);
    let released = "broker_configs: {log.retention.ms: -1}\ntopics: [{name: orders}]";
    site.apply(released, "--prune configs");
    assert_eq!(site.state()["topics"][0]["configs"]["retention.ms"], -1);

    site.apply(nothing, "--prune topics,configs,acls,quotas,users,schemas");
    let after = site.state();
    for section in ["topics", "groups", "acls", "quotas"] {
        assert_eq!(after[section], json!([]), "{section}");
    }
    assert_eq!(after["users"], json!([before["users"][0]]));
    assert!(after["schemas"].as_array().unwrap().iter().all(|it| it["deleted"] == true));
}

#[test]
fn a_node_applies_at_every_start_keeps_later_growth_and_exits_on_a_mistake() {
    let mut site = Site::started("--apply cluster.yaml");
    assert_eq!(site.apply(EVERYTHING, "--dry-run"), "no changes\n");
    site.apply(
        "broker_configs: {log.retention.ms: 60d}\ntopics: [{name: orders, partitions: 4}]",
        "",
    );
    let grown = site.state();
    site.stop();
    site.write("bad.yaml", "topics:\n- name: valid\n- name: wide\n  replication_factor: 3");
    let mut failed = site.serve("--apply bad.yaml").launch();
    assert_eq!((failed.first_line(), failed.await_exit().code()), (None, Some(4)));
    assert!(failed.log().contains("bad.yaml:4: "));
    site.write("billing.password", "hunter2");
    site.start("--apply cluster.yaml");
    assert_eq!(site.state(), grown);
    assert!(site.run_as("billing", "topic list").status.success());
    site.ok("schema delete orders-value --yes");
    site.ok("schema config --mode readonly");
    site.stop();
    site.start("--apply cluster.yaml");
    until("the node is ready", || site.node().get("/readyz").contains(" 200 ").then_some(()));
}

#[test]
fn three_nodes_apply_one_file_at_once() {
    let site = Site::new();
    let text = EVERYTHING.replace("partitions: 3", "replication_factor: 3");
    let text = text.replace("name: state", "name: state\n    replication_factor: 1");
    site.write("cluster.yaml", &text);
    let path = site.dir.path().join("cluster.yaml");
    let path = path.to_str().unwrap();
    let cluster =
        Cluster::start(3, &["--apply", path, "--authorize", "--super-users", "User:ANONYMOUS"]);
    until("the cluster matches the file", || {
        (cluster.run(&["apply", path, "--dry-run"]).stdout == b"no changes\n").then_some(())
    });
    until("the import has ended", || {
        String::from_utf8_lossy(&cluster.run(&["schema", "config"]).stdout)
            .contains("READWRITE")
            .then_some(())
    });
    site.write("cluster.yaml", "topics: [{name: state, replication_factor: 3}]");
    until("the factor is raised", || {
        (cluster.run(&["apply", path]).stdout == b"no changes\n").then_some(())
    });
    site.write("cluster.yaml", "topics: [{name: state, replication_factor: 1}]");
    until("lowering it is refused", || {
        (cluster.run(&["apply", path]).status.code() == Some(4)).then_some(())
    });
}

#[test]
fn two_thousand_topics_and_ten_thousand_acls_apply_once() {
    let entries = (0..2000).map(|n| {
        format!(
            "[[topics]]\nname = 't{n}'\nconfigs.retention.ms = '{}d'\n[[acls]]\nprincipal = 'User:u{n}'\n\
             topic = 't{n}'\noperations = ['read', 'write', 'describe', 'alter', 'delete']\n",
            n + 1
        )
    });
    let (site, text) = (Site::started(""), entries.collect::<String>());
    assert!(site.apply(&text, "").ends_with("12,000 created, 0 updated, 0 deleted\n"));
    assert_eq!(site.apply(&text, "--prune topics,configs,acls"), "no changes\n");
}

/// Also runs against Kafka (`scripts/with-kafka`).
#[test]
fn any_broker_takes_a_file_and_exports_one_that_jangbu_takes() {
    let broker = Broker::get();
    let name = &broker.name;
    for count in [1, 2] {
        let text = format!(
            "topics: [{{name: {name}, partitions: {count}, configs: {{min.cleanable.dirty.ratio: .{count}0}}}}]\n\
             quotas: [{{user: {name}, client_id: a, consumer_byte_rate: {count}MiB}}]"
        );
        assert_eq!(broker.ok_with(&["apply", "-"], &text).lines().count(), 3);
        assert_eq!(broker.ok_with(&["apply", "-"], &text), "no changes\n");
    }
    let (site, exported) =
        (Site::started(""), broker.ok(&["cluster", "export", "--skip", "users,schemas"]));
    assert!(site.apply(&exported, "").contains(&format!("+ topic {name}: partitions=2")));
    assert_eq!(site.apply(&exported, ""), "no changes\n");
}

#[test]
fn useless_acls_and_node_settings_get_a_warning_and_deletion_can_be_disabled() {
    let mut site = Site::new();
    site.write("node.toml", "delete_topic_enable = false\nconnection_idle_ms = '1h30m'");
    site.start("--config node.toml --allow-everyone-if-no-acl");
    let warns = |principal: &str, topic: &str| {
        let acl = json!({"principal": principal, "topic": topic, "operations": ["read"]});
        site.write("file", &json!({"acls": [acl]}).to_string());
        let output = site.run_as("admin", "apply file --dry-run");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap().contains("warning")
    };
    assert!(!warns("User:admin", "t"));
    for (principal, topic) in [("user:admin", "t"), ("User: admin", "t"), ("User:admin", "t ")] {
        assert!(warns(principal, topic), "{principal:?} {topic:?}");
    }
    let grant = json!({"principal": "User:*", "topic": "t", "operations": ["read"]});
    for name in ["user:a", "User:bob,eve"] {
        let denial =
            json!({"principal": name, "topic": "t", "operations": ["read"], "permission": "deny"});
        site.write("file", &json!({"acls": [grant, denial]}).to_string());
        assert!(!site.run_as("admin", "apply file").status.success(), "{name}");
    }
    assert_eq!(site.ok("acl list --topic t --pattern literal"), "");
    let exported = site.ok("cluster export --skip schemas");
    for name in ["allow.everyone.if.no.acl", "connections.max.idle.ms", "delete.topic.enable"] {
        assert!(exported.contains(name), "{name}: {exported}");
    }
    site.ok("topic create ledger");
    let refused = site.run_as("admin", "topic delete ledger");
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("delete_topic_enable"),
        "{refused:?}"
    );
    assert!(site.ok("topic list").contains("ledger"));
}
