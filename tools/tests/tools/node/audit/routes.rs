//! The HTTP port.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::Site;
use crate::harness::{Cli, until};

/// Two write nothing, one produces records, and the browser tests check the event of a single sign-on.
const OTHERS: [&str; 4] = [
    "POST /groups/{group}/offsets/preview",
    "POST /session/oidc",
    "POST /topics/{topic}/records",
    "PUT /session/oidc",
];

/// The head and the body of the response, which must be a success.
#[track_caller]
fn send(site: &Site, line: &str, headers: &str, body: &Value) -> (String, Value) {
    let mut stream = TcpStream::connect(site.node.http()).unwrap();
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let head =
        format!("Content-Type: application/json\r\nContent-Length: {}\r\n{headers}", body.len());
    write!(stream, "{line} HTTP/1.0\r\n{head}\r\n{body}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response[9..].starts_with('2'), "{line}: {response}");
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.parse().unwrap_or_default())
}

struct Walk {
    site: Site,
    covered: BTreeSet<String>,
}

impl Walk {
    /// In `route`, a parameter is `{name=value}`.
    #[track_caller]
    fn change(&mut self, action: &str, route: &str, body: Value) -> String {
        self.change_with(action, route, "", body)
    }

    #[track_caller]
    fn change_with(&mut self, action: &str, route: &str, headers: &str, body: Value) -> String {
        let (method, target) = route.split_once(' ').unwrap();
        let parts =
            target.split('/').map(|part| match part.trim_matches(['{', '}']).split_once('=') {
                Some((name, value)) if part.starts_with('{') => (format!("{{{name}}}"), value),
                _ => (part.split('?').next().unwrap().to_owned(), part),
            });
        let (pattern, path): (Vec<_>, Vec<_>) = parts.unzip();
        self.covered.insert(format!("{method} {}", pattern.join("/")));
        let line = format!("{method} /api/v1{}", path.join("/"));
        self.site.expect(action, |site| send(site, &line, headers, &body)).0
    }

    fn topics_and_groups(&mut self) {
        let configs = |name: &str, value: &str| json!({ "configs": { name: value } });
        self.change(
            "create_topic",
            "POST /topics",
            json!({ "name": "u", "replication_factor": 1 }),
        );
        self.change(
            "create_partitions",
            "POST /topics/{topic=u}/partitions",
            json!({ "count": 2 }),
        );
        self.change(
            "alter_topic_configs",
            "PATCH /topics/{topic=u}/configs",
            configs("retention.ms", "100000"),
        );
        self.change(
            "alter_broker_configs",
            "PATCH /brokers/{id=1}/configs",
            configs("log.retention.ms", "900000"),
        );
        self.change(
            "alter_broker_configs",
            "PATCH /cluster/configs",
            configs("log.retention.ms", "900000"),
        );
        self.change(
            "alter_group_configs",
            "PATCH /groups/{group=g}/configs",
            configs("share.delivery.count.limit", "3"),
        );
        self.change("redrive", "POST /groups/{group=g}/redrive", json!({ "from": "t" }));
        self.site.node.ok_with(&["produce", "u", "-K:"], "k:v\n");
        self.change("delete_key", "DELETE /topics/{topic=u}/key?key=k", Value::Null);
        // The partition's leader audits a trim.
        self.site.node.ok_with(&["produce", "t"], "a\n");
        self.change("delete_records", "POST /topics/{topic=t}/trim", json!({ "all": true }));
        self.change("delete_topic", "DELETE /topics/{topic=u}", Value::Null);
        self.change(
            "reset_offsets",
            "POST /groups/{group=g}/offsets/reset",
            json!({ "to": "earliest" }),
        );
        let file = json!({ "csv": "t,0,0" });
        self.change("reset_offsets", "POST /groups/{group=g}/offsets/import", file);
        self.change("delete_group", "DELETE /groups/{group=g}", Value::Null);
        let mut producer = self.site.node.spawn(&[
            "produce",
            "t",
            "--transactional",
            "--transactional-id",
            "open",
            "--",
            "sh",
            "-c",
            "exec cat /proc/$PPID/fd/0",
        ]);
        producer.stdin.as_mut().unwrap().write_all(b"a\n").unwrap();
        let list = || send(&self.site, "GET /api/v1/transactions", "", &Value::Null).1.to_string();
        until("an open transaction", || list().contains("Ongoing").then_some(()));
        self.change("abort_transaction", "POST /transactions/{id=open}/abort", Value::Null);
        producer.kill().unwrap();
        producer.wait().unwrap();
    }

    fn security(&mut self) {
        self.change("set_credential", "PUT /users/{name=a}", json!({ "password": "a-password" }));
        let head = self.change(
            "open_session",
            "POST /session",
            json!({ "user": "a", "password": "a-password" }),
        );
        let cookie = head.split("set-cookie: ").nth(1).unwrap().split(';').next().unwrap();
        self.change_with(
            "close_session",
            "DELETE /session",
            &format!("Cookie: {cookie}\r\n"),
            Value::Null,
        );
        self.change("delete_credential", "DELETE /users/{name=a}", Value::Null);
        let acl = json!({
            "principal": "User:a", "host": "*", "resource_type": "topic", "resource_name": "t",
            "pattern": "literal", "operation": "read", "permission": "allow",
        });
        let pair = |(name, value): (&String, &Value)| format!("{name}={}", value.as_str().unwrap());
        let query: Vec<_> = acl.as_object().unwrap().iter().map(pair).collect();
        self.change("create_acl", "POST /acls", acl);
        self.change("delete_acl", &format!("DELETE /acls?{}", query.join("&")), Value::Null);
        let quota = json!({ "entity": { "user": null }, "limits": { "producer_byte_rate": 1e9 } });
        self.change("alter_quotas", "PATCH /quotas", quota);
    }

    fn cluster(&mut self) {
        self.change("write_restore_point", "POST /cluster/backup/points", Value::Null);
        self.change(
            "restore_topic",
            "POST /cluster/backup/restores",
            json!({ "topic": "t", "new_name": "held" }),
        );
        self.change(
            "cancel_topic_restore",
            "DELETE /cluster/backup/restores/{topic=held}",
            Value::Null,
        );
        self.change("verify_backup", "POST /cluster/backup/verification", Value::Null);
        self.change(
            "cancel_backup_verification",
            "DELETE /cluster/backup/verification",
            Value::Null,
        );
        let source = super::super::node();
        self.change(
            "create_link",
            "POST /cluster/links",
            json!({ "name": "l", "source": source.kafka(), "skip_schemas": true }),
        );
        for (change, action) in
            [("pause", "pause_link"), ("resume", "resume_link"), ("failover", "fail_over_link")]
        {
            self.change(action, "PATCH /cluster/links/{name=l}", json!({ "action": change }));
        }
        self.change("delete_link", "DELETE /cluster/links/{name=l}", Value::Null);
    }

    fn registry(&mut self) {
        let schema = json!({ "schema": "\"string\"" });
        let register = "POST /registry/subjects/s/versions";
        for (action, line, body) in [
            ("register_schema", register, schema.clone()),
            ("set_subject_config", "PUT /registry/config", json!({ "compatibility": "NONE" })),
            ("set_subject_config", "PUT /registry/config/s", json!({ "compatibility": "NONE" })),
            ("register_schema", register, json!({ "schema": "\"int\"" })),
            ("delete_subject_config", "DELETE /registry/config/s", Value::Null),
            ("set_subject_mode", "PUT /registry/mode/s", json!({ "mode": "READWRITE" })),
            ("delete_subject_mode", "DELETE /registry/mode/s", Value::Null),
            ("delete_subject_version", "DELETE /registry/subjects/s/versions/2", Value::Null),
            ("delete_subject", "DELETE /registry/subjects/s", Value::Null),
            ("register_schema", register, schema.clone()),
        ] {
            self.site.expect(action, |site| send(site, line, "", &body));
        }
        send(&self.site, register, "", &schema);
        assert_eq!(self.site.new_actions(), [""; 0], "a schema that exists is no change");
    }
}

#[test]
fn every_route_that_changes_something_is_audited() {
    let site = Site::start(2);
    let mut walk = Walk { site, covered: OTHERS.map(str::to_owned).into() };
    walk.topics_and_groups();
    walk.security();
    walk.registry();
    walk.cluster();
    // The move then waits for broker 2, so that it can be cancelled.
    walk.site.kill_peer();
    let partition = "/reassignments/{topic=t}/{partition=0}";
    walk.change(
        "reassign_partition",
        &format!("PUT {partition}"),
        json!({ "replicas": [1, 2, 3] }),
    );
    walk.change("reassign_partition", &format!("DELETE {partition}"), Value::Null);
    let (_, document) = send(&walk.site, "GET /api/v1/openapi.json", "", &Value::Null);
    let mut routes = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let methods = item.as_object().unwrap().keys().filter(|method| *method != "get");
        routes.extend(
            methods.map(|method| format!("{} {}", method.to_uppercase(), &path["/api/v1".len()..])),
        );
    }
    assert_eq!(walk.covered, routes);
}
