//! Listing, reading, registering, checking, configuring and deleting with `jangbu schema`.

use serde_json::{Value, json};

use super::{JSON_SCHEMA, PROTO, SchemaCli, XSD, lines, record};
use crate::harness::Cluster;

#[test]
fn every_type_is_inferred_and_registered_once_however_its_file_was_saved() {
    let (cli, dir) = (SchemaCli::start(), tempfile::tempdir().unwrap());
    let avro = record("Gate", &[("name", "string")]);
    for (kind, text) in [("AVRO", &*avro), ("JSON", JSON_SCHEMA), ("PROTOBUF", PROTO), ("XML", XSD)]
    {
        let first = cli.json(&format!("register a/{kind}"), text).remove(0);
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
        assert_eq!(cli.ok(&format!("register a/{kind} {}", file.display()), ""), expected);
        let printed = cli.ok(&format!("get --id {}", first["id"]), "");
        assert_eq!(printed, cli.ok(&format!("get a/{kind} --version 1"), ""));
        assert_eq!(cli.ok(&format!("register a/{kind} -"), printed), expected);
    }
    let types: Value = cli.json("list", "").iter().map(|row| row["type"].clone()).collect();
    assert_eq!(types, json!(["AVRO", "JSON", "PROTOBUF", "XML"]));
}

#[test]
fn bad_input_has_its_own_message_and_exit_code() {
    let cli = SchemaCli::start();
    cli.fails("register s", " \n", 4, "standard input is empty");
    cli.fails("register s", "{\n\"type\":", 4, "is not valid JSON");
    cli.fails("register s", r#"{"city": "Seoul"}"#, 4, "does not look like a schema");
    cli.fails("register s", record("A", &[("a", "Missing")]), 4, "Missing");
    cli.fails("check s", record("A", &[("a", "Missing")]), 4, "Missing");
    cli.fails("register s --reference A=none", r#""A""#, 5, "cannot resolve reference A");
    cli.fails("register s", r#"{"type": "string"}"#, 2, "--type avro");
    cli.fails("get s", "", 5, "jangbu schema list");
    cli.fails("get --id 99", "", 5, "40403");
    cli.fails("list --registry ftp://a", "", 2, "invalid schema registry URL");
    let without_path = format!("list --registry {}", cli.url().trim_end_matches("/registry"));
    cli.fails(&without_path, "", 1, "/registry");
    assert_eq!(cli.ok("list", ""), "");

    cli.ok("register s --type json", r#"{"type": "string"}"#);
    assert!(cli.ok("register s", r#"{"type": "string"}"#).starts_with("already"));
}

#[test]
fn check_and_register_follow_the_level_that_config_sets() {
    let cli = SchemaCli::start();
    let (old, new) =
        (record("A", &[("a", "int")]), record("A", &[("a", "int"), ("gate", "string")]));
    cli.fails("check s", &new, 0, "has no versions");
    cli.ok("register s", &old);
    assert!(cli.fails("check s", &new, 1, "is incompatible with s").out.contains("gate"));
    let verdict = lines(&cli.run("check s --version latest --json", &new).out).remove(0);
    assert!(verdict["compatible"] == false && verdict["reasons"].to_string().contains("gate"));
    cli.fails("register s", &new, 1, "gate");

    assert_eq!(cli.setting("config s", "compatibility"), "BACKWARD global");
    assert_eq!(
        cli.setting("config s --compatibility forward --mode readonly", "mode"),
        "READONLY subject"
    );
    assert_eq!(cli.ok("check s", &new), "standard input is compatible with s\n");
    cli.fails("register s", &new, 1, "42205");
    assert_eq!(
        cli.setting("config s --mode readwrite --policy lenient", "policy"),
        "LENIENT subject"
    );
    assert_eq!(cli.json("register s", &new)[0]["version"], 2);

    cli.ok("config --compatibility full-transitive", "");
    assert_eq!(cli.setting("config s --reset", "compatibility"), "FULL_TRANSITIVE global");
    assert_eq!(cli.setting("config --reset", "compatibility"), "BACKWARD global");
    cli.fails("config --mode import", "", 1, "42205");
    assert_eq!(cli.setting("config --mode import --force", "mode"), "IMPORT global");
}

#[test]
fn deletion_is_soft_until_a_permanent_one_is_confirmed() {
    let cli = SchemaCli::start();
    cli.ok("register a", record("A", &[("a", "int")]));
    cli.ok("register a", record("A", &[("a", "long")]));
    let id = &cli.json("register b --reference A=a:1", record("B", &[("a", "A")]))[0]["id"];
    assert!(cli.ok("list", "").contains("A=a:1"));
    cli.fails("delete a", "", 1, "refer to it");
    assert_eq!(cli.ok("delete a --version latest", ""), "soft-deleted a version 2\n");
    let deleted: Value =
        cli.json("list a --deleted", "").iter().map(|row| row["deleted"].clone()).collect();
    assert_eq!((deleted, cli.json("list a", "").len()), (json!([false, true]), 1));

    cli.fails("delete b --permanent", "yes\n", 2, "--yes");
    assert_eq!(cli.ok("delete b", ""), "soft-deleted b with 1 version\n");
    assert_eq!((cli.json("list", "").len(), cli.json("list --deleted", "").len()), (1, 2));
    cli.ok(&format!("get --id {id}"), "");
    cli.ok("delete b --permanent --yes", "");
    cli.fails(&format!("get --id {id}"), "", 5, "40403");
    cli.ok("delete a --version 2 --permanent --yes", "");
    assert_eq!(cli.json("delete a --permanent --yes", "")[0]["versions"], json!([1]));
    cli.fails("delete a --permanent --yes", "", 5, "40401");
}

#[test]
fn the_registry_is_found_while_a_broker_is_down() {
    let mut cli = SchemaCli(Cluster::start(3, &[]));
    cli.ok("register before", PROTO);
    cli.0.terminate(0);
    cli.ok("register after", PROTO);
    assert_eq!(cli.json("list", "").len(), 2);
}
