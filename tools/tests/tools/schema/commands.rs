//! Listing, reading, registering, checking, configuring and deleting with `jangbu schema`.

use serde_json::{Value, json};

use super::{JSON_SCHEMA, Node, PROTO, XSD, lines, record};
use crate::nodes::Cluster;

#[test]
fn every_type_is_inferred_and_registered_once_however_its_file_was_saved() {
    let (node, dir) = (Node::start(), tempfile::tempdir().unwrap());
    let avro = record("Gate", &[("name", "string")]);
    for (kind, text) in [("AVRO", &*avro), ("JSON", JSON_SCHEMA), ("PROTOBUF", PROTO), ("XML", XSD)]
    {
        let first = node.json(&format!("register a/{kind}"), text).remove(0);
        assert_eq!(
            (&first["type"], &first["version"], &first["created"]),
            (&json!(kind), &json!(1), &json!(true))
        );

        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let file = dir.path().join("schema.txt");
        std::fs::write(
            &file,
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
        )
        .unwrap();
        let expected =
            format!("already registered as a/{kind} version 1: {kind} schema {}\n", first["id"]);
        assert_eq!(node.ok(&format!("register a/{kind} {}", file.display()), ""), expected);
        let printed = node.ok(&format!("get --id {}", first["id"]), "");
        assert_eq!(printed, node.ok(&format!("get a/{kind} --version 1"), ""));
        assert_eq!(node.ok(&format!("register a/{kind} -"), printed), expected);
    }
    let types: Value = node.json("list", "").iter().map(|row| row["type"].clone()).collect();
    assert_eq!(types, json!(["AVRO", "JSON", "PROTOBUF", "XML"]));
}

#[test]
fn bad_input_has_its_own_message_and_exit_code() {
    let node = Node::start();
    node.fails("register s", " \n", 4, "standard input is empty");
    node.fails("register s", "{\n\"type\":", 4, "is not valid JSON");
    node.fails("register s", r#"{"city": "Seoul"}"#, 4, "does not look like a schema");
    node.fails("register s", record("A", &[("a", "Missing")]), 4, "Missing");
    node.fails("check s", record("A", &[("a", "Missing")]), 4, "Missing");
    node.fails("register s --reference A=none", r#""A""#, 5, "cannot resolve reference A");
    node.fails("register s", r#"{"type": "string"}"#, 2, "--type avro");
    node.fails("get s", "", 5, "jangbu schema list");
    node.fails("get --id 99", "", 5, "40403");
    node.fails("list --registry ftp://a", "", 2, "invalid schema registry URL");
    let without_path = format!("list --registry {}", node.url().trim_end_matches("/registry"));
    node.fails(&without_path, "", 1, "/registry");
    assert_eq!(node.ok("list", ""), "");

    node.ok("register s --type json", r#"{"type": "string"}"#);
    assert!(node.ok("register s", r#"{"type": "string"}"#).starts_with("already"));
}

#[test]
fn check_and_register_follow_the_level_that_config_sets() {
    let node = Node::start();
    let (old, new) =
        (record("A", &[("a", "int")]), record("A", &[("a", "int"), ("gate", "string")]));
    node.fails("check s", &new, 0, "has no versions");
    node.ok("register s", &old);
    assert!(node.fails("check s", &new, 1, "is incompatible with s").out.contains("gate"));
    let verdict = lines(&node.run("check s --version latest --json", &new).out).remove(0);
    assert!(verdict["compatible"] == false && verdict["reasons"].to_string().contains("gate"));
    node.fails("register s", &new, 1, "gate");

    assert_eq!(node.setting("config s", "compatibility"), "BACKWARD global");
    assert_eq!(
        node.setting("config s --compatibility forward --mode readonly", "mode"),
        "READONLY subject"
    );
    assert_eq!(node.ok("check s", &new), "standard input is compatible with s\n");
    node.fails("register s", &new, 1, "42205");
    assert_eq!(
        node.setting("config s --mode readwrite --policy lenient", "policy"),
        "LENIENT subject"
    );
    assert_eq!(node.json("register s", &new)[0]["version"], 2);

    node.ok("config --compatibility full-transitive", "");
    assert_eq!(node.setting("config s --reset", "compatibility"), "FULL_TRANSITIVE global");
    assert_eq!(node.setting("config --reset", "compatibility"), "BACKWARD global");
    node.fails("config --mode import", "", 1, "42205");
    assert_eq!(node.setting("config --mode import --force", "mode"), "IMPORT global");
}

#[test]
fn deletion_is_soft_until_a_permanent_one_is_confirmed() {
    let node = Node::start();
    node.ok("register a", record("A", &[("a", "int")]));
    node.ok("register a", record("A", &[("a", "long")]));
    let id = &node.json("register b --reference A=a:1", record("B", &[("a", "A")]))[0]["id"];
    assert!(node.ok("list", "").contains("A=a:1"));
    node.fails("delete a", "", 1, "refer to it");
    assert_eq!(node.ok("delete a --version latest", ""), "soft-deleted a version 2\n");
    let deleted: Value =
        node.json("list a --deleted", "").iter().map(|row| row["deleted"].clone()).collect();
    assert_eq!((deleted, node.json("list a", "").len()), (json!([false, true]), 1));

    node.fails("delete b --permanent", "yes\n", 2, "--yes");
    assert_eq!(node.ok("delete b", ""), "soft-deleted b with 1 version\n");
    assert_eq!((node.json("list", "").len(), node.json("list --deleted", "").len()), (1, 2));
    node.ok(&format!("get --id {id}"), "");
    node.ok("delete b --permanent --yes", "");
    node.fails(&format!("get --id {id}"), "", 5, "40403");
    node.ok("delete a --version 2 --permanent --yes", "");
    assert_eq!(node.json("delete a --permanent --yes", "")[0]["versions"], json!([1]));
    node.fails("delete a --permanent --yes", "", 5, "40401");
}

#[test]
fn the_registry_is_found_while_a_broker_is_down() {
    let mut node = Node(Cluster::start(3, &[]));
    node.ok("register before", PROTO);
    node.0.terminate(0);
    node.ok("register after", PROTO);
    assert_eq!(node.json("list", "").len(), 2);
}
