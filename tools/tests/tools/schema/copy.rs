//! `jangbu schema export` and `import` keep ids, versions and settings, and leave the target's modes as they were.

use serde_json::{Value, json};

use super::{JSON_SCHEMA, PROTO, SchemaCli, XSD, record};
use crate::harness::jangbu;

/// A registry with gaps in its ids and versions, references against the alphabet, and soft-deleted versions.
fn filled() -> SchemaCli {
    let cli = SchemaCli::start();
    for kind in ["int", "long", "double"] {
        cli.ok("register z", record("Z", &[("a", kind)]));
    }
    cli.ok("delete z --version 1 --permanent --yes", "");
    cli.ok("register a --reference Z=z", record("A", &[("z", "Z")]));
    cli.ok("register gone --reference Z=z:2", record("G", &[("z", "Z")]));
    cli.ok("delete gone", "");
    cli.ok("delete z --version 2", "");
    for (subject, text) in
        [("air/gate.proto", PROTO), ("same", PROTO), ("x", XSD), ("j", JSON_SCHEMA)]
    {
        cli.ok(&format!("register {subject}"), text);
    }
    cli.ok("delete j", "");
    cli.ok("register j", JSON_SCHEMA);
    cli.ok("config --compatibility full", "");
    cli.ok("config j --compatibility none --policy lenient --mode readonly", "");
    cli
}

#[test]
fn a_copy_from_a_file_or_a_url_equals_the_source_and_can_be_repeated() {
    let (source, dir) = (filled(), tempfile::tempdir().unwrap());
    let file = dir.path().join("schemas.json").display().to_string();
    assert_eq!(source.json(&format!("export {file}"), "")[0]["subjects"], 7);
    let exported = std::fs::read_to_string(&file).unwrap();
    for import in [format!("import {file}"), format!("import --from {}", source.url())] {
        let target = SchemaCli::start();
        let planned = target.json(&format!("{import} --dry-run"), "").remove(0);
        assert_eq!(target.ok("list --deleted", ""), "");
        assert_eq!(target.json(&import, "")[0]["imported"], planned["imported"]);
        assert_eq!(target.ok("export", ""), exported);

        let again = json!({
            "subjects": 7, "imported": 0, "already_present": planned["imported"],
            "soft_deleted": 0, "settings_changed": 0, "dry_run": false,
        });
        assert_eq!(target.json(&import, ""), [again]);
        let highest = source.json("list --deleted", "").iter().map(|row| row["id"].as_i64()).max();
        assert!(target.json("register new", r#""int""#)[0]["id"].as_i64() > highest.unwrap());
    }
}

fn export(versions: &[(&str, i32, i32, &str)]) -> String {
    let subject = |&(name, version, id, schema): &(&str, i32, i32, &str)| json!({ "name": name, "versions": [{ "subject": name, "version": version, "id": id, "schema": schema }] });
    json!({ "format": "jangbu-schemas/1", "subjects": versions.iter().map(subject).collect::<Value>() }).to_string()
}

#[test]
fn a_conflict_or_a_damaged_file_changes_nothing() {
    let cli = SchemaCli::start();
    let own = record("A", &[("a", "int")]);
    cli.ok("import", export(&[("a", 1, 5, &own)]));
    let before = cli.ok("export", "");
    let taken = export(&[("fine", 1, 4, r#""long""#), ("b", 1, 5, r#""int""#)]);
    cli.fails(
        "import",
        taken,
        1,
        r#"id 5 is "b" version 1 in the source, but a different schema ("a" version 1)"#,
    );
    cli.fails("import", export(&[("a", 1, 6, &own)]), 1, "has id 6 in the source, but id 5");
    cli.fails(
        "import",
        export(&[("b", 1, 7, r#""int""#), ("c", 1, 7, r#""long""#)]),
        1,
        "id 7 has different",
    );
    cli.fails("import", export(&[("b", 0, 7, r#""int""#)]), 4, "invalid number");
    cli.fails("import", &before[..before.len() / 2], 4, "is not a file of `jangbu schema export`");
    // The registry stores another spelling than the file has.
    assert_eq!(cli.json("import", export(&[("a", 1, 5, &own)]))[0]["already_present"], 1);
    assert_eq!(cli.ok("export", ""), before);
}

#[test]
fn every_refusal_is_listed_before_anything_is_written() {
    let cli = SchemaCli::start();
    cli.ok("config a --mode readonly", "");
    let (old, int) = (record("a$.A", &[("größe", "int")]), r#""int""#);
    let versions = [
        ("a", 3, 10, &*old),
        ("b", 1, 11, r#""Missing""#),
        ("c", 1, 12, int),
        ("d\n", 1, 13, int),
        (":.dev:a", 1, 10, int),
    ];
    let mut file: Value = export(&versions).parse().unwrap();
    file["subjects"][2]["versions"][0]["references"] =
        json!([{ "name": "C", "subject": "c", "version": 1 }]);
    file["config"] = json!({ "defaultRuleSet": [] });
    for line in ["import --dry-run", "import"] {
        let error = cli.fails(line, file.to_string(), 4, "5 conflicts").error;
        for part in [r#""b" version 1"#, "refers back", "control", "--context", "defaultRuleSet"] {
            assert!(error.contains(part), "{part}: {error}");
        }
    }
    assert_eq!(cli.ok("list --deleted", ""), "");
    assert_eq!(cli.json("import", export(&versions[..1]))[0]["imported"], 1);
    assert_eq!(cli.setting("config a", "mode"), "READONLY subject");
    assert_eq!(cli.setting("config b", "mode"), "READWRITE global");
}

#[test]
fn one_context_is_imported_with_its_references_and_settings() {
    let cli = SchemaCli::start();
    let (inner, outer) = (record("Z", &[]), record("A", &[("z", "Z")]));
    let versions = [(":.dev:a", 1, 2, &*outer), (":.dev:z", 1, 1, &inner), ("a", 1, 1, r#""int""#)];
    let mut file: Value = export(&versions).parse().unwrap();
    file["subjects"][0]["versions"][0]["references"] =
        json!([{ "name": "Z", "subject": ":.dev:z", "version": 1 }]);
    file["contexts"] = json!({ "dev": { "compatibility": "FULL" } });
    cli.fails("import --context prod", file.to_string(), 1, ".dev");
    assert_eq!(cli.json("import --context . --dry-run", file.to_string())[0]["imported"], 1);
    assert_eq!(cli.json("import --context dev", file.to_string())[0]["imported"], 2);
    assert_eq!(cli.json("get a", "")[0]["id"], 2);
    assert_eq!(cli.setting("config a", "compatibility"), "FULL global");
}

#[test]
fn an_import_keeps_the_guid_that_record_headers_name() {
    let (cli, guid) = (SchemaCli::start(), "01234567-89ab-cdef-0123-456789abcdef");
    let mut file: Value = serde_json::from_str(&export(&[("a", 1, 5, r#""int""#)])).unwrap();
    file["subjects"][0]["versions"][0]["guid"] = guid.into();
    cli.ok("import", file.to_string());
    assert_eq!(cli.json("export", "")[0]["subjects"][0]["versions"][0]["guid"], guid);
}

#[test]
fn the_run_after_a_killed_import_leaves_import_mode_unless_an_operator_has_set_it() {
    for is_set in [false, true] {
        let (cli, file) = (SchemaCli::start(), tempfile::NamedTempFile::new().unwrap());
        let names: Vec<_> = (0..300).map(|at| format!("s{at}")).collect();
        let versions: Vec<_> =
            (1..).zip(&names).map(|(id, name)| (&**name, 1, id, r#""int""#)).collect();
        std::fs::write(&file, export(&versions)).unwrap();
        let mut import = jangbu();
        import.args(["schema", "import", "--registry", &cli.url()]).arg(file.path());
        let mut import = import.spawn().unwrap();
        while !cli.setting("config", "mode").starts_with("IMPORT") {
            assert_eq!(import.try_wait().unwrap(), None, "the import has ended too soon");
        }
        import.kill().unwrap();
        import.wait().unwrap();
        if is_set {
            cli.ok("config --mode import --force", "");
        }
        cli.ok("import", export(&versions));
        assert!(cli.setting("config", "mode").starts_with(if is_set {
            "IMPORT"
        } else {
            "READWRITE"
        }));
    }
}

#[test]
fn a_repeated_import_fails_for_settings_that_the_source_has_removed() {
    let (source, target) = (SchemaCli::start(), SchemaCli::start());
    source.ok("register a", r#""int""#);
    source.ok("config a --compatibility none --policy lenient", "");
    let import = format!("import --from {}", source.url());
    target.ok(&import, "");
    source.ok("config a --reset", "");
    target.fails(&import, "", 1, "the source lacks: compatibility, compatibilityPolicy");
    target.ok(&format!("{import} --schemas-only"), "");
    target.ok("config a --reset", "");
    target.ok(&import, "");
}
