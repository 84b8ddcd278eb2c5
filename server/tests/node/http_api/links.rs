//! A link shows what its source does, and ends only as its caller has seen it.

use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::Http;
use super::read::single;
use crate::harness::start;
use crate::keys::write;
use crate::replication::until;

const LINKS: &str = "/api/v1/cluster/links";

async fn link(http: &Http, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let read = async || Some(http.get(LINKS).await.expect(200)["links"][0].take()).filter(&holds);
    until(what, read).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_ends_only_as_shown_and_keeps_the_count_of_what_was_not_copied() {
    let (_source_dir, source, mut client, source_http) = single(1).await;
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    let address =
        source_http.get("/api/v1/brokers").await.expect(200)["items"][0]["address"].take();
    let new = json!({"name": "l", "source": address, "skip_schemas": true});
    http.post(LINKS, &new).await.expect(201);
    let shown = link(&http, "the mirror", |it| it["topics"][0]["lag_records"] == 0).await;
    let change = async |body: Value| http.json("PATCH", &format!("{LINKS}/l"), &body).await;

    client.create_topic("later", 1).await;
    change(json!({"action": "promote", "identity": shown["identity"]})).await.expect(409);
    change(json!({"action": "failover", "identity": shown["identity"]})).await.expect(409);
    let checked = change(json!({"action": "failover", "dry_run": true})).await.expect(200);
    assert_eq!(checked["link"]["topics"].as_array().unwrap().len(), 2, "{checked}");
    let identity = checked["link"]["identity"].as_str().unwrap();

    link(&http, "both mirrors", |it| it["lag_records"] == 0).await;
    change(json!({"action": "pause"})).await.expect(200);
    write(&mut client, "t", 0, &[(None, Some("v"), 1); 7]).await;
    link(&http, "the lag", |it| it["lag_records"] == 7).await;
    change(json!({"action": "failover", "identity": identity})).await.expect(200);
    link(&http, "the loss", |it| it["state"] == "promoted" && it["lag_records"] == 7).await;
    let stale = shown["identity"].as_str().unwrap();
    http.delete(&format!("{LINKS}/l?identity={stale}")).await.expect(409);
    assert_eq!(http.delete(&format!("{LINKS}/l?identity={identity}")).await.status, 204);

    client.create_topic("last", 1).await;
    let new = json!({"name": "m", "source": address, "skip_schemas": true, "topics": ["last"]});
    http.post(LINKS, &new).await.expect(201);
    link(&http, "the second link", |it| it["topics"][0]["state"] == "mirroring").await;
    source.shutdown().await;
    let lost = link(&http, "the outage", |it| it["state"] == "disconnected").await;
    assert_eq!(lost["topics"][0]["state"], "disconnected");
    node.shutdown().await;
}
