//! A search finds what its times, fields and key mean, or says why it cannot.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::client::Http;
use super::read::{T, single};
use super::streams::search;
use crate::keys::write;

fn escape(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

async fn offsets(http: &Http, path: &str) -> Vec<i64> {
    search(http, path).await.0.into_iter().map(|(_, offset)| offset).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_range_selects_by_each_records_timestamp_also_after_a_cursor() {
    let (_dir, node, mut client, http) = single(1).await;
    write(&mut client, "t", 0, &[11, 31, 29, 5, 10, 30].map(|ms| (None, Some("v"), ms))).await;
    assert_eq!(offsets(&http, &format!("{T}/search?timestamp=10&until=30")).await, [0, 2, 4]);
    let (_, end) = search(&http, &format!("{T}/search?timestamp=10&until=30&limit=1")).await;
    let resumed = format!("{T}/search?cursor={}", end["cursor"].as_str().unwrap());
    assert_eq!(offsets(&http, &resumed).await, [2, 4]);
    http.get(&format!("{T}/search?timestamp=30&until=10")).await.expect(400);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_field_that_no_record_has_is_named() {
    let (_dir, node, mut client, http) = single(2).await;
    write(&mut client, "t", 0, &[(None, Some(r#"{"a": {"b": null}}"#), 1), (None, None, 1)]).await;
    write(&mut client, "t", 1, &[(None, Some(r#"{"order-type": "web"}"#), 1)]).await;
    let path = |filter| format!("{T}/search?where={}", escape(filter));
    for (filter, missing) in [
        ("value.a.b == 1 || value['order-type'] == 'web'", json!([])),
        ("size(value.a) > 0 && value.a.c == 1", json!(["value.a.c"])),
        (
            "headers['trace-id'] == 'x' || value.order-key == 1",
            json!([r#"headers["trace-id"]"#, "value.order"]),
        ),
    ] {
        assert_eq!(search(&http, &path(filter)).await.1["missing_fields"], missing, "{filter}");
    }
    let refusal = http.get(&path("value.order-type == 'web'")).await.expect(400);
    assert!(refusal["error"]["message"].as_str().unwrap().contains("with a hyphen"), "{refusal}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_found_in_each_spelling_and_schema_version() {
    let (_dir, node, _client, http) = single(1).await;
    let indexed = json!({"name": "c", "partitions": 1, "configs": {"jangbu.key.index": "true"}});
    http.post("/api/v1/topics", &indexed).await.expect(201);
    let produce = async |key: Value| {
        for topic in ["t", "c"] {
            let body = json!({"records": [{"key": key, "value": {"format": "text", "data": "v"}}]});
            http.post(&format!("/api/v1/topics/{topic}/records"), &body).await.expect(200);
        }
    };
    for data in [r#"{"id":42}"#, r#"{"id": 42}"#, r#"{"id":43}"#] {
        produce(json!({"format": "text", "data": data})).await;
    }
    let (id, zone) =
        (json!({"name": "id", "type": "int"}), json!({"name": "z", "type": "int", "default": 0}));
    for fields in [json!([id]), json!([id, zone])] {
        let schema = json!({"type": "record", "name": "K", "fields": fields}).to_string();
        http.post("/registry/subjects/k/versions", &json!({"schema": schema})).await.expect(200);
        produce(json!({"format": "schema", "subject": "k", "data": {"id": 42}})).await;
    }
    for data in [r#"{ "n" : 1 }"#, r#"{"schema":{"type":"struct"},"payload":{"n":1}}"#] {
        produce(json!({"format": "text", "data": data})).await;
    }
    assert_eq!(offsets(&http, &format!("{T}/search?key={}", escape(r#"{"n": 1}"#))).await, [5, 6]);
    let key = escape("{\n  \"id\": 42\n}");
    for (query, expected) in [("", [0, 1]), ("&key_schema=k", [3, 4])] {
        for topic in ["t", "c"] {
            let path = format!("/api/v1/topics/{topic}/search?key={key}{query}");
            assert_eq!(offsets(&http, &path).await, expected, "{path}");
        }
        let history =
            http.get(&format!("/api/v1/topics/c/history?key={key}{query}")).await.expect(200);
        let found = history["records"].as_array().unwrap().iter().rev().map(|it| &it["offset"]);
        assert_eq!(Vec::from_iter(found), [&json!(expected[0]), &json!(expected[1])]);
    }
    node.shutdown().await;
}
