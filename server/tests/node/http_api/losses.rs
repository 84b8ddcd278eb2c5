//! A change that would delete or strand records is refused with their number, unless the request accepts that.

use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::Http;
use crate::harness::start;

const CONFIGS: &str = "/api/v1/topics/t/configs";
const PARTITIONS: &str = "/api/v1/topics/t/partitions";

fn counts(response: &Value) -> Value {
    let all = response["losses"].as_array().unwrap().iter();
    all.map(|loss| json!([loss["topic"], loss["cause"], loss["records"], loss["total"]])).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_loses_records_must_be_accepted() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    http.post("/api/v1/topics", &json!({"name": "t", "partitions": 1})).await.expect(201);
    let text = |data: &str| json!({"format": "text", "data": data});
    let records = ["a", "b", "a"].map(|key| json!({"key": text(key), "value": text("v")}));
    http.post("/api/v1/topics/t/records", &json!({"records": records})).await.expect(200);

    for (path, name) in [
        (CONFIGS, "retention.ms"),
        ("/api/v1/cluster/configs", "log.retention.ms"),
        ("/api/v1/brokers/1/configs", "log.retention.ms"),
    ] {
        let refused = http.json("PATCH", path, &json!({"configs": {name: "30"}})).await.expect(409);
        assert_eq!(refused["error"]["code"], "confirmation_required");
        assert_eq!(counts(&refused), json!([["t", "retention_time", 3, 3]]), "{path}");
    }
    for (minutes, status) in [("60", 409), ("20000", 200)] {
        let body = json!({"configs": {"offsets.retention.minutes": minutes}});
        http.json("PATCH", "/api/v1/cluster/configs", &body).await.expect(status);
    }
    http.json("PATCH", CONFIGS, &json!({"configs": {"retention.ms": "3600000"}})).await.expect(200);

    let mut compact = json!({"configs": {"cleanup.policy": "compact"}, "dry_run": true});
    let preview = http.json("PATCH", CONFIGS, &compact).await.expect(200);
    assert_eq!(counts(&preview), json!([["t", "compaction", 1, 3]]));
    assert_eq!(http.get("/api/v1/topics/t").await.expect(200)["cleanup_policy"], "delete");
    compact["dry_run"] = false.into();
    compact["accept_loss"] = true.into();
    http.json("PATCH", CONFIGS, &compact).await.expect(200);

    let refused = http.post(PARTITIONS, &json!({"count": 2})).await.expect(409);
    assert_eq!(counts(&refused), json!([["t", "growth", 3, 3]]));
    let preview = http.post(PARTITIONS, &json!({"count": 2, "dry_run": true})).await.expect(200);
    assert_eq!((&preview["partitions"], counts(&preview)), (&json!(1), counts(&refused)));
    let grown = http.post(PARTITIONS, &json!({"count": 2, "accept_loss": true})).await.expect(200);
    assert_eq!(grown["partitions"], 2);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_are_past_the_retention_must_be_accepted() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let (http, path) = (Http::new(&node), "/api/v1/topics/t/records");
    let topic = json!({"name": "t", "partitions": 1, "configs": {"retention.ms": "3600000"}});
    http.post("/api/v1/topics", &topic).await.expect(201);
    let mut body = json!({"records": [{}, {"timestamp": 1234}]});
    let refused = http.post(path, &body).await.expect(409);
    assert_eq!(refused["error"]["code"], "confirmation_required");
    assert_eq!(counts(&refused), json!([["t", "retention_time", 1, 2]]));
    body["accept_loss"] = true.into();
    assert_eq!(http.post(path, &body).await.expect(200)["results"][0]["offset"], 0);
    node.shutdown().await;
}
