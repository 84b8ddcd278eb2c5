//! What holds for the whole HTTP port: the console's files, error formats, Origin and Host, and the flags that restrict it.

use std::io::Read;
use std::path::Path;

use jangbu_server::{Config, Node};
use serde_json::json;
use tempfile::tempdir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::client::Http;
use crate::harness::{Client, config, start, start_node};
use crate::replication::until;

const TOPICS: &str = "/api/v1/topics";

async fn start_http(data: &Path, change: impl FnOnce(&mut Config)) -> Node {
    let mut http = config(data);
    change(&mut http);
    start_node(http).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_is_served_compressed_with_a_policy_and_an_etag() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    let page = http.get("/").await;
    assert!(page.text().contains("/assets/console.js"), "{}", page.text());
    assert!(page.header("content-security-policy").unwrap().contains("script-src 'self';"));
    assert_eq!(http.get("/ui/topics/a.b/records").await.body, page.body);
    let script = http.get("/assets/console.js").await;
    assert_eq!(script.header("x-content-type-options"), Some("nosniff"));
    let zipped = http.header("accept-encoding", "br, gzip").get("/assets/console.js").await;
    let mut unzipped = Vec::new();
    flate2::read::GzDecoder::new(&zipped.body[..]).read_to_end(&mut unzipped).unwrap();
    assert_eq!(unzipped, script.body);
    let cached = http.header("if-none-match", script.header("etag").unwrap());
    assert_eq!(cached.get("/assets/console.js").await.status, 304);
    assert_eq!(http.get("/assets/other.js").await.status, 404);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_failure_of_the_api_has_the_same_format() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    let typed = http.header("content-type", "application/json");
    for (response, status, code) in [
        (http.get("/api/v1/nothing").await, 404, "not_found"),
        (http.send("PUT", TOPICS, b"").await, 405, "method_not_allowed"),
        (http.get("/api/v1/topics?limit=x").await, 400, "invalid_request"),
        (http.get("/api/v1/topics?search=x").await, 400, "invalid_request"),
        (http.get("/api/v1/topics/t/records?where=true").await, 400, "invalid_request"),
        (http.get("/api/v1/topics/t/records?limit=1&_=1").await, 404, "not_found"),
        (http.get("/api/v1/topics/%ff").await, 400, "invalid_request"),
        (http.send("POST", TOPICS, b"{}").await, 415, "unsupported_media_type"),
        (typed.send("POST", TOPICS, b"{").await, 400, "invalid_request"),
        (typed.send("POST", TOPICS, br#"["a"]"#).await, 400, "invalid_request"),
        (typed.send("POST", TOPICS, &vec![b' '; 2 << 20]).await, 413, "too_large"),
    ] {
        assert_eq!(response.expect(status)["error"]["code"], code);
        assert_eq!(response.header("cache-control"), Some("no-store"));
    }
    assert_eq!(http.get("/topics/").await.expect(200), json!([]));
    assert_eq!(http.get("/v3/clusters").await.expect(404)["error_code"], 404);
    let zipped = typed.header("content-encoding", "gzip");
    zipped.send("POST", "/api/v1/topics/t/records", b"{}").await.expect(415);
    let document = http.get("/api/v1/openapi.json").await.expect(200);
    assert!(document["paths"][TOPICS].is_object());
    let changes = &document["components"]["schemas"]["ConfigChanges"]["properties"];
    assert!(changes["expected_overrides"].is_object() && changes["expected_topic_id"].is_object());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_page_can_neither_read_nor_write_without_authentication() {
    let dir = tempdir().unwrap();
    let allowed = vec!["console.test".to_owned()];
    let node = start_http(dir.path(), |http| http.http_allowed_hosts = allowed).await;
    let http = Http::new(&node);
    let browser = http.header("user-agent", "Mozilla/5.0");
    let rebound = browser.header("host", "other.test");
    for foreign in [
        &http.header("origin", "http://other.test"),
        &http.header("origin", "http://127.0.0.1:1"),
        &http.header("sec-fetch-site", "same-site"),
        &rebound,
    ] {
        for path in ["/", TOPICS, "/topics", "/metrics", "/registry/subjects", "/topics/t/keys"] {
            assert_eq!(foreign.get(path).await.status, 403, "{path} {foreign:?}");
        }
        assert_eq!(foreign.post(TOPICS, &json!({"name": "t"})).await.status, 403);
        assert_eq!(foreign.get("/healthz").await.status, 200);
    }
    assert!(rebound.get("/").await.text().contains("--http-allowed-hosts"));
    assert_eq!(http.header("host", "other.test").get("/metrics").await.status, 200);
    let own = browser.header("host", "console.test").header("origin", "http://console.test");
    own.post(TOPICS, &json!({"name": "t"})).await.expect(201);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_refuses_writes_except_those_of_registry_clients() {
    let dir = tempdir().unwrap();
    let node = start_http(dir.path(), |http| http.console_read_only = true).await;
    Client::connect(&node).await.create_topic("t", 1).await;
    let http = Http::new(&node);
    assert_eq!(http.get("/api/v1/session").await.expect(200)["read_only"], true);
    let records = json!({"records": [{}]});
    for refused in [
        http.delete("/api/v1/topics/t").await,
        http.post("/api/v1/topics/t/records", &records).await,
        http.post("/api/v1/groups/preview/offsets/reset", &json!({"to": "latest"})).await,
    ] {
        assert_eq!(refused.expect(403)["error"]["code"], "read_only");
    }
    assert_eq!(http.post("/topics/t", &records).await.expect(403)["error_code"], 40301);
    let preview = http.post("/api/v1/groups/g/offsets/preview", &json!({})).await;
    assert_eq!(preview.status, 400, "it reaches its handler");
    let (browser, schema) =
        (http.header("user-agent", "Mozilla/5.0"), json!({"schema": "\"int\""}));
    browser.post("/registry/subjects/s/versions", &schema).await.expect(403);
    http.post("/registry/subjects/s/versions", &schema).await.expect(200);
    browser.post("/registry/compatibility/subjects/s/versions/latest", &schema).await.expect(200);
    browser.delete("/registry/subjects/s").await.expect(403);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_and_the_api_can_be_turned_off() {
    for (no_http_api, api) in [(false, 200), (true, 404)] {
        let dir = tempdir().unwrap();
        let off = |http: &mut Config| {
            (http.no_console, http.no_http_api) = (!no_http_api, no_http_api);
        };
        let node = start_http(dir.path(), off).await;
        for (path, status) in [
            ("/", 404),
            ("/assets/console.js", 404),
            (TOPICS, api),
            ("/api/v1/session", api),
            ("/topics", api),
            ("/registry/subjects", 200),
        ] {
            assert_eq!(Http::new(&node).get(path).await.status, status, "{path}");
        }
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_never_send_their_body_do_not_lock_out_probes_and_metrics() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let head = "POST /api/v1/topics HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\n\
                content-length: 9\r\n\r\n";
    let mut slow = Vec::new();
    for _ in 0..(jangbu_engine::open_files_limit() / 16).min(512) {
        let mut stream = TcpStream::connect(node.http_addr()).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'H');
        slow.push(stream);
    }
    let http = Http::new(&node);
    assert_eq!(http.get(TOPICS).await.expect(429)["error"]["code"], "too_many_requests");
    until("readiness", async || (http.get("/readyz").await.status == 200).then_some(())).await;
    assert_eq!(http.get("/metrics").await.status, 200);
    drop(slow);
    until("room again", async || (http.get(TOPICS).await.status == 200).then_some(())).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_are_served_under_the_path_prefix_and_at_the_root() {
    let dir = tempdir().unwrap();
    let node = start_http(dir.path(), |http| http.http_path_prefix = "/a/b/".to_owned()).await;
    let http = Http::new(&node);
    for (path, status) in [
        ("/a/b", 200),
        ("/healthz", 200),
        ("/a/b/healthz", 200),
        ("/a/bhealthz", 404),
        ("/a/healthz", 404),
        ("/a/b/api/v1/topics?limit=1", 200),
        ("/a/b/api/v1/topics?unknown=1", 400),
        ("/a/b/ui?file=/assets/other.js", 404),
    ] {
        assert_eq!(http.get(path).await.status, status, "{path}");
    }
    assert_eq!(http.header("x-jangbu-path", "/metrics").get("/healthz").await.text(), "ok\n");
    node.shutdown().await;
    for prefix in ["kafka", "/a b", "/a//b", "/a/..", "/a;b", "/api/kafka", "https://a/b"] {
        let settings = Config { http_path_prefix: prefix.to_owned(), ..Config::default() };
        assert!(settings.validate_http().unwrap_err().contains("--http-path-prefix"), "{prefix}");
    }
}
