//! Restores and verifications over HTTP: what is offered, what is refused, and what a failure leaves behind.

use std::path::{Path, PathBuf};

use jangbu_server::Node;
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};

use super::client::Http;
use crate::forming::started;
use crate::harness::{config, start_node};
use crate::replication::until;

const BACKUP: &str = "/api/v1/cluster/backup";

struct Site {
    node: Node,
    http: Http,
    /// Of the node, and of the store.
    dirs: [TempDir; 2],
}

impl Site {
    async fn start(dirs: [TempDir; 2]) -> Self {
        let url = format!("file://{}", dirs[1].path().display());
        let mut settings = config(dirs[0].path());
        (settings.object_store, settings.backup_interval_ms) = (Some(url), 3_600_000);
        let node = started(tokio::spawn(start_node(settings))).await;
        Self { http: Http::new(&node), node, dirs }
    }

    async fn new() -> Self {
        Self::start([tempdir().unwrap(), tempdir().unwrap()]).await
    }

    async fn create(&self, name: &str) {
        self.http.post("/api/v1/topics", &json!({"name": name, "partitions": 1})).await.expect(201);
    }

    async fn delete(&self, name: &str) {
        assert_eq!(self.http.delete(&format!("/api/v1/topics/{name}")).await.status, 204);
    }

    async fn produce(&self, data: &str) {
        let body = json!({"records": vec![json!({"value": {"format": "text", "data": data}}); 3]});
        self.http.post("/api/v1/topics/t/records", &body).await.expect(200);
    }

    async fn post(&self, route: &str, body: Value, status: u16) -> Value {
        self.http.post(&format!("{BACKUP}/{route}"), &body).await.expect(status)
    }

    async fn point(&self) -> Value {
        self.post("points", Value::Null, 201).await
    }

    async fn shows(&self, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let read = async || Some(self.http.get(path).await.json()).filter(&holds);
        until(path, read).await
    }

    async fn verify(&self) -> Value {
        self.post("verification", Value::Null, 202).await;
        let has_ended = |it: &Value| it["verification"]["ended_ms"].is_i64();
        self.shows(&format!("{BACKUP}/verification"), has_ended).await["verification"].take()
    }
}

fn packs(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let all = paths.flat_map(|path| if path.is_dir() { packs(&path) } else { vec![path] });
    all.filter(|path| path.extension().is_some_and(|it| it == "pack")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_topic_of_any_point_is_offered_and_restored_only_as_shown() {
    let site = Site::new().await;
    site.point().await;
    let mut last = Vec::new();
    for name in ["t", "brief", "t"] {
        site.create(name).await;
        site.point().await;
        last.push(site.point().await);
        site.delete(name).await;
        site.point().await;
    }
    site.create("kept").await;
    let newest = site.point().await;
    let listed = site.http.get(&format!("{BACKUP}/topics?with_earlier=true")).await.expect(200);
    let topics = listed["topics"].as_array().unwrap();
    let found = topics.iter().map(|it| json!([it["name"], it["point_id"], it["deleted"]]));
    let expected = [
        ("brief", &last[1], true),
        ("kept", &newest, false),
        ("t", &last[2], true),
        ("t", &last[0], true),
    ];
    let expected = expected.map(|(name, point, deleted)| json!([name, point["id"], deleted]));
    assert_eq!((Vec::from_iter(found), &listed["complete"]), (expected.into(), &json!(true)));

    let restore = |point: &Value, topic: &Value| json!({"topic": "t", "time_ms": last[0]["time_ms"], "point_id": point["id"], "topic_id": topic["id"]});
    site.post("restores", restore(&last[2], &topics[3]), 409).await;
    site.post("restores", restore(&last[0], &topics[2]), 409).await;
    site.post("restores", restore(&last[0], &topics[3]), 202).await;
    site.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_restore_marks_its_point_and_lost_records_are_not_counted() {
    let site = Site::new().await;
    site.create("t").await;
    site.produce("lost").await;
    site.point().await;
    let first = packs(site.dirs[1].path());
    site.produce("kept").await;
    let point = site.point().await;
    site.delete("t").await;
    site.point().await;
    assert_eq!(site.verify().await["state"], "intact");
    for path in first {
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[30] ^= 0xff;
        std::fs::write(path, bytes).unwrap();
    }

    site.post("restores", json!({"topic": "t"}), 202).await;
    let restores =
        site.shows(&format!("{BACKUP}/restores"), |it| it["failed"][0].is_object()).await;
    let failed = &restores["failed"][0];
    assert_eq!((&failed["name"], &failed["time_ms"]), (&json!("t"), &point["time_ms"]));
    site.shows(BACKUP, |it| it["damaged_objects"] == 1).await;
    let marked = json!({"id": point["id"], "time_ms": point["time_ms"], "restorable": false, "complete": true});
    site.shows(&format!("{BACKUP}/points"), |it| it["items"].as_array().unwrap().contains(&marked))
        .await;

    site.post("restores", json!({"topic": "t", "allow_gaps": true}), 202).await;
    let topic = site.shows("/api/v1/topics/t", |it| it["records"].is_u64()).await;
    assert_eq!(topic["records"], 3);

    let verified = site.verify().await;
    assert_eq!((&verified["state"], &verified["damaged_objects"]), (&json!("damaged"), &json!(1)));
    site.node.shutdown().await;
    let site = Site::start(site.dirs).await;
    site.shows(&format!("{BACKUP}/verification"), |it| it["verification"] == verified).await;
    site.node.shutdown().await;
}
