//! What a registry from another vendor brings along: metadata, rules, settings, inline references and old Avro schemas.

use serde_json::{Value, json};
use tempfile::tempdir;

use crate::harness::start;
use crate::schema_registry::{Api, around, ints, record, with};

fn major(value: &str) -> Value {
    json!({"properties": {"major": value}})
}

fn rules(expr: &str) -> Value {
    json!({"domainRules": [{"name": "mask", "type": "CEL_FIELD", "mode": "WRITE", "expr": expr}]})
}

fn bad_default() -> Value {
    record("R", json!([{"name": "note", "type": "string", "default": null}]))
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_inherit_their_contract_which_is_part_of_their_identity() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let api = Api::of(&node);
    let mut respelled = with(rules("x"), "migrationRules", json!([]));
    respelled["domainRules"][0]["disabled"] = json!(false);
    let numbered = |number: &str| json!({"properties": {"confluent:version": number}});
    for (body, version, metadata, rule_set) in [
        (ints("a"), 1, json!(null), json!(null)),
        (json!({"metadata": major("1 a")}), 2, major("1 a"), json!(null)),
        (json!({"ruleSet": rules("x")}), 3, major("1 a"), rules("x")),
        (ints("a"), 1, json!(null), json!(null)),
        (ints("aB"), 4, major("1 a"), rules("x")),
        (with(ints("aB"), "ruleSet", respelled), 4, major("1 a"), rules("x")),
        (json!({"metadata": numbered("0"), "ruleSet": {}}), 5, numbered("5"), json!(null)),
        (ints("aBC"), 6, numbered("6"), json!(null)),
        (ints("aB"), 5, numbered("5"), json!(null)),
    ] {
        for line in ["POST /subjects/s/versions", "POST /subjects/s/versions", "POST /subjects/s"] {
            let got = api.send(line, body.clone()).await;
            let seen = json!([got["version"], got["id"], got["metadata"], got["ruleSet"]]);
            assert_eq!(seen, json!([version, version, metadata, rule_set]), "{line} {body}");
            let ids = format!("GET /schemas/guids/{}/ids", got["guid"].as_str().unwrap());
            assert_eq!(api.ok(&ids).await, json!([{"context": ".", "id": version}]));
        }
    }
    assert_eq!(api.register("other", with(ints("a"), "metadata", major("1 a"))).await, 2);
    let search = "GET /subjects/s/metadata?key=major&value=1+a";
    api.ok("DELETE /subjects/s/versions/4").await;
    assert_eq!(api.ok(search).await["version"], 3);
    assert_eq!(api.ok(&format!("{search}&deleted=true")).await["version"], 4);
    node.shutdown().await;
}

/// Registers `bodies`, and returns what `field` of the last response is, or its error code.
async fn outcome(api: Api, subject: &str, bodies: &[Value], field: &str) -> Value {
    let mut last = json!(null);
    for body in bodies {
        let response = api.call(&format!("POST /subjects/{subject}/versions"), body).await;
        last = response.map_or_else(|(code, _)| json!(code), |response| response[field].clone());
    }
    last
}

#[tokio::test(flavor = "multi_thread")]
async fn every_setting_takes_effect_or_is_named_in_a_refusal_or_a_warning() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let api = Api::of(&node);
    let object = |properties: Value| {
        let schema = json!({"type": "object", "properties": properties}).to_string();
        json!({"schemaType": "JSON", "schema": schema})
    };
    let widened = vec![object(json!({})), object(json!({"a": {"type": "string"}}))];
    let own = with(with(ints("b"), "metadata", major("own")), "ruleSet", rules("own"));
    api.register("target", ints("a")).await;
    // The setting and its value; then registrations, and the field of the last response that it changes.
    for (name, value, bodies, field, expected) in [
        ("compatibility", json!("NONE"), vec![ints("a"), ints("b")], "version", json!(2)),
        ("compatibilityLevel", json!("FULL"), vec![ints("ab"), ints("a")], "id", json!(40901)),
        ("compatibilityPolicy", json!("LENIENT"), widened, "version", json!(2)),
        ("compatibilityGroup", json!("major"), vec![ints("a"), own.clone()], "version", json!(2)),
        ("validateNewSchemas", json!(false), vec![bad_default()], "version", json!(1)),
        ("alias", json!("target"), vec![ints("aB")], "version", json!(2)),
        ("defaultMetadata", major("1"), vec![ints("a")], "metadata", major("1")),
        ("overrideMetadata", major("1"), vec![own.clone()], "metadata", major("1")),
        ("defaultRuleSet", rules("x"), vec![ints("a")], "ruleSet", rules("x")),
        ("overrideRuleSet", rules("x"), vec![own.clone()], "ruleSet", rules("x")),
    ] {
        let put = format!("PUT /config/{name}");
        let (_, message) = api.call(&put, &json!({name: {"a": 1}})).await.unwrap_err();
        assert!(message.contains(name), "{message}");
        assert!(!api.exchange(&put, &json!({name: value})).await.contains("warning:"));
        let stored = api.ok(&format!("GET /config/{name}")).await;
        assert_eq!(*stored.get(name).unwrap_or(&stored["compatibilityLevel"]), value);
        assert_eq!(outcome(api, name, &bodies, field).await, expected, "{name}");
        assert_ne!(outcome(api, &format!("no-{name}"), &bodies, field).await, expected, "{name}");
    }
    for (name, value) in [
        ("normalize", json!(false)),
        ("validateFields", json!(true)),
        ("validateRules", json!(true)),
        ("aliasForDeks", json!("keys")),
        ("misspelled", json!(1)),
    ] {
        let beside =
            api.exchange("PUT /config", &json!({"compatibility": "FULL", name: value})).await;
        assert!(
            beside.lines().any(|it| it.starts_with("warning:") && it.contains(name)),
            "{beside}"
        );
        let alone = api.call("PUT /config", &json!({name: value})).await;
        assert_eq!(alone.is_err_and(|(_, message)| message.contains(name)), name != "normalize");
    }
    assert_eq!(api.code("PUT /config/target", json!({"alias": "alias"})).await, 42205);
    api.send("PUT /config/alias", json!({"alias": null})).await;
    assert_eq!(api.code("GET /subjects/alias/versions", json!(null)).await, 40401);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inline_schema_finds_the_version_with_references() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let api = Api::of(&node);
    api.register("R", ints("a")).await;
    api.register("A", around("A", "R")).await;
    let id = api.register("B", with(around("B", "A"), "ruleSet", rules("x"))).await;
    let parsed = |body: &Value| body["schema"].as_str().unwrap().parse::<Value>().unwrap();
    let wrap = |inner, name| record(name, json!([{"name": "inner", "type": parsed(&inner)}]));
    let [whole, other] = ["a", "A"].map(|fields| ["A", "B"].into_iter().fold(ints(fields), wrap));
    assert_eq!(api.send("POST /subjects/B", whole.clone()).await["id"], id);
    assert_eq!(api.register("B", whole.clone()).await, id);
    assert_eq!(api.code("POST /subjects/B", other).await, 40403);
    assert_eq!(api.ok("GET /subjects/B/versions/1/schema?format=resolved").await, parsed(&whole));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_new_schema_needs_valid_defaults() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let api = Api::of(&node);
    let test = "POST /compatibility/subjects/R/versions?verbose=true";
    assert_eq!(api.send(test, bad_default()).await["is_compatible"], false);
    api.send("PUT /mode", json!({"mode": "IMPORT"})).await;
    api.register("R", with(bad_default(), "id", json!(7))).await;
    api.ok("DELETE /mode").await;
    assert_eq!(api.send(test, bad_default()).await["is_compatible"], true);
    assert_eq!(api.register("R", bad_default()).await, 7);
    assert_eq!(api.register("R", json!({"ruleSet": rules("x")})).await, 8);
    assert_eq!(api.register("A", around("A", "R")).await, 9);
    assert_eq!(api.code("POST /subjects/new/versions", bad_default()).await, 42201);
    node.shutdown().await;
}

/// These GUIDs are also the stored digests, by which the schemas of earlier releases are found.
#[tokio::test(flavor = "multi_thread")]
async fn guids_are_those_of_earlier_releases() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let ruled = with(with(ints("a"), "metadata", major("1")), "ruleSet", rules("x"));
    for (body, guid) in [
        (ints("a"), "ab1b49f4-658c-2b87-4a7f-4c511a716e3b"),
        (ruled, "3c70efaf-3b48-7392-72cf-8af294cb4864"),
    ] {
        assert_eq!(Api::of(&node).send("POST /subjects/s/versions", body).await["guid"], guid);
    }
    node.shutdown().await;
}
