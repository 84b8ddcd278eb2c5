//! TLS, authentication and ACLs on the HTTP port, with raw requests.
//!
//! The tests set up topics, users and ACLs over a PLAINTEXT listener whose anonymous user is a super user.

#[path = "http_security/registry.rs"]
mod registry;

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jangbu_server::config::security::HttpAuth;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::certificates::{Authority, Identity};
use crate::harness::{Client, Stream, security, start, start_with};
use crate::keys::filled;
use crate::replication::until;
use crate::sasl_client::{AUDIENCE, ISSUER, Issuer, set_password};

const READ: i8 = 3;
const WRITE: i8 = 4;
const DELETE: i8 = 6;
const DESCRIBE: i8 = 8;
const ALTER_CONFIGS: i8 = 11;
const CLUSTER: &str = "kafka-cluster";
const JSON: &str = "Content-Type: application/json\r\n";
const ROOT_LOGIN: &str = r#"{"user": "root", "password": "root:secret"}"#;
const PROTECTED: [&str; 7] = [
    "/metrics",
    "/topics/t/keys",
    "/topics/t/keys/",
    "/topics/t/keys/b",
    "/registry",
    "/registry/",
    "/registry/subjects",
];

#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    body: String,
}

/// Sends `METHOD /path` with header lines that end in CRLF. `None` if there is no response.
async fn exchange(
    mut stream: impl Stream,
    line: &str,
    headers: &str,
    body: &str,
) -> Option<Response> {
    let request = format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.ok()?;
    stream.flush().await.ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some(Response { status: head[9..12].parse().unwrap(), head: head.into(), body: body.into() })
}

async fn send(address: SocketAddr, line: &str, headers: &str, body: &str) -> Response {
    exchange(TcpStream::connect(address).await.unwrap(), line, headers, body).await.unwrap()
}

async fn get(node: &Node, path: &str, headers: &str) -> Response {
    send(node.http_addr(), &format!("GET {path}"), headers, "").await
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("{user}:{password}")))
}

/// The header of a user of [`add_users`].
fn login(user: &str) -> String {
    basic(user, &format!("{user}:secret"))
}

fn settings() -> Config {
    let mut settings = security(&["PLAINTEXT"]);
    settings.authorize = true;
    settings.super_users = vec!["User:ANONYMOUS".into(), "User:root".into()];
    settings.http_auth = HttpAuth::Required;
    settings
}

async fn add_users(node: &Node, users: &[&str]) -> Client {
    let mut admin = Client::connect(node).await;
    for user in users {
        set_password(&mut admin, user, &format!("{user}:secret")).await;
    }
    admin
}

/// Allows an operation on a topic, or on [`CLUSTER`].
async fn allow(admin: &mut Client, user: &str, operation: i8, resource: &'static str) {
    let acl = AclCreation::default()
        .with_resource_type(if resource == CLUSTER { 4 } else { 2 })
        .with_resource_name(StrBytes::from_static_str(resource))
        .with_resource_pattern_type(3)
        .with_principal(StrBytes::from_string(format!("User:{user}")))
        .with_host(StrBytes::from_static_str("127.0.0.1"))
        .with_operation(operation)
        .with_permission_type(3);
    let response = admin.ask(&CreateAclsRequest::default().with_creations(vec![acl]), 3).await;
    assert_eq!(response.results[0].error_code, 0, "{response:?}");
}

async fn revoke_all(admin: &mut Client) {
    let any = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let response = admin.ask(&DeleteAclsRequest::default().with_filters(vec![any]), 3).await;
    assert!(!response.filter_results[0].matching_acls.is_empty(), "{response:?}");
}

fn metric(page: &str, name: &str) -> i64 {
    let line = page.lines().find(|line| line.starts_with(name)).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_security_ignores_credentials() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    for headers in [&basic("nobody", "wrong"), "Authorization: Digest x\r\n"] {
        assert_eq!(get(&node, "/registry/subjects", headers).await.status, 200);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_any_sasl_listener_only_the_probes_are_open() {
    let dir = tempdir().unwrap();
    let mut settings = security(&["SASL_PLAINTEXT", "PLAINTEXT"]);
    settings.bootstrap_user = Some("admin:admin:secret".into());
    let node = start_with(dir.path(), settings).await;
    let wrong = basic("admin", "wrong");
    assert_eq!(get(&node, "/healthz", &wrong).await.status, 200);
    until("readiness", async || (get(&node, "/readyz", "").await.status == 200).then_some(()))
        .await;
    for path in PROTECTED {
        let refused = get(&node, path, "").await;
        assert_eq!(refused.status, 401, "{path}");
        assert!(refused.head.contains("www-authenticate: Basic"), "{refused:?}");
        assert_eq!(refused.body.starts_with("{\"error_code\":401,"), path.starts_with("/registry"));
        let expected = if path.starts_with("/topics") { 404 } else { 200 };
        assert_eq!(get(&node, path, &login("admin")).await.status, expected, "{path}");
    }
    assert_eq!(send(node.http_addr(), "HEAD /metrics", "", "").await.status, 401);
    let known = get(&node, "/metrics", &wrong).await;
    let unknown = get(&node, "/metrics", &basic("nobody", "wrong")).await;
    assert_eq!((known.status, &known.body), (401, &unknown.body));
    assert_eq!(get(&node, "/metrics", "Authorization: Bearer a.b.c\r\n").await.status, 401);
    let page = get(&node, "/metrics", &login("admin")).await.body;
    assert_eq!(metric(&page, "jangbu_authentication_failures_total"), 3);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn optional_authentication_is_anonymous_only_without_credentials() {
    let dir = tempdir().unwrap();
    let mut settings = settings();
    settings.http_auth = HttpAuth::Auto;
    let node = start_with(dir.path(), settings).await;
    add_users(&node, &["alice"]).await;
    assert_eq!(get(&node, "/metrics", "").await.status, 200);
    assert_eq!(get(&node, "/metrics", &login("alice")).await.status, 403);
    assert_eq!(get(&node, "/metrics", &basic("alice", "wrong")).await.status, 401);
    assert_eq!(get(&node, "/metrics", "Authorization: Digest x\r\n").await.status, 401);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_need_read_and_metrics_describe_until_it_is_revoked() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), settings()).await;
    let mut admin = add_users(&node, &["root", "reader", "writer", "monitor"]).await;
    filled(&node).await;
    allow(&mut admin, "reader", READ, "t").await;
    allow(&mut admin, "writer", WRITE, "t").await;
    allow(&mut admin, "monitor", DESCRIBE, CLUSTER).await;
    let (reader, monitor) = (login("reader"), login("monitor"));
    let value = async || Some(get(&node, "/topics/t/keys/b", &reader).await.body);
    until("the value", async || value().await.filter(|body| body == "b1")).await;
    for (user, path, status) in [
        ("reader", "/topics/%74/keys", 200),
        ("reader", "/topics/missing/keys/b", 403),
        ("reader", "/topics/__jangbu_schemas/keys", 403),
        ("reader", "/topics/%ff/keys", 400),
        ("reader", "/metrics", 403),
        ("writer", "/topics/t/keys", 403),
        ("writer", "/topics/t/keys/", 403),
        ("monitor", "/topics/t/keys/b", 403),
        ("root", "/topics/missing/keys/b", 404),
    ] {
        assert_eq!(get(&node, path, &login(user)).await.status, status, "{user} {path}");
    }
    let page = get(&node, "/metrics", &monitor).await.body;
    assert_eq!(metric(&page, "jangbu_authorization_denials_total"), 6);
    revoke_all(&mut admin).await;
    assert_eq!(value().await.unwrap(), "User:reader is denied Read on topic t\n");
    set_password(&mut admin, "monitor", "changed").await;
    assert_eq!(get(&node, "/metrics", &monitor).await.status, 401);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bearer_token_names_the_principal() {
    let (dir, files) = (tempdir().unwrap(), tempdir().unwrap());
    let (issuer, jwks) = (Issuer::new("key"), files.path().join("jwks.json"));
    std::fs::write(&jwks, issuer.jwks()).unwrap();
    let mut settings = settings();
    settings.oauth_jwks = Some(jwks.to_str().unwrap().to_owned());
    settings.oauth_issuer = Some(ISSUER.to_owned());
    settings.oauth_audience = vec![AUDIENCE.to_owned()];
    let node = start_with(dir.path(), settings).await;
    let bearer = |token: String| format!("Authorization: Bearer {token}\r\n");
    assert_eq!(get(&node, "/metrics", &bearer(issuer.token("root"))).await.status, 200);
    assert_eq!(get(&node, "/metrics", &bearer(issuer.token("alice"))).await.status, 403);
    let foreign = get(&node, "/metrics", &bearer(Issuer::new("key").token("root"))).await;
    assert_eq!(foreign.status, 401);
    assert!(foreign.head.contains("www-authenticate: Bearer"), "{foreign:?}");
    let body = format!(r#"{{"token": "{}"}}"#, issuer.token("root"));
    let session = send(node.http_addr(), "POST /api/v1/session", JSON, &body).await;
    let cookie = session.head.split("set-cookie: ").nth(1).unwrap().split(';').next().unwrap();
    assert_eq!(get(&node, "/metrics", &format!("Cookie: {cookie}\r\n")).await.status, 200);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn https_takes_client_certificates_and_tells_plaintext_clients_why_it_refuses_them() {
    let (dir, files) = (tempdir().unwrap(), tempdir().unwrap());
    let ca = Authority::new("ca");
    let server = ca.issue_with("server", |params| {
        params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    });
    let (cert, key) = server.write(files.path(), "server");
    let mut settings = settings();
    (settings.tls_cert, settings.tls_key, settings.http_tls) = (Some(cert), Some(key), true);
    settings.tls_ca = Some(ca.write(files.path(), "ca"));
    settings.tls_client_auth = vec!["HTTP:requested".into()];
    settings.super_users.push("User:CN=ops".into());
    let node = start_with(dir.path(), settings).await;
    add_users(&node, &["root", "alice"]).await;
    let _silent = TcpStream::connect(node.http_addr()).await.unwrap();
    let metrics = async |identity: Option<&Identity>, headers: &str| {
        let stream = ca.connect(node.http_addr(), identity).await.ok()?;
        exchange(stream, "GET /metrics", headers, "").await
    };
    let (ops, other, foreign) =
        (ca.issue("ops"), ca.issue("other"), Authority::new("ca").issue("ops"));
    for (identity, headers, status) in [
        (None, String::new(), Some(401)),
        (None, login("root"), Some(200)),
        (Some(&other), String::new(), Some(403)),
        (Some(&ops), login("alice"), Some(403)),
        (Some(&ops), basic("alice", "wrong"), Some(401)),
        (Some(&foreign), String::new(), None),
    ] {
        assert_eq!(metrics(identity, &headers).await.map(|response| response.status), status);
    }
    let page = metrics(Some(&ops), "").await.unwrap().body;
    let expiry = "jangbu_certificate_expiry_timestamp_seconds{file=\"tls_cert\"}";
    assert_eq!(metric(&page, expiry), 4_102_444_800);
    let (stream, body) = (ca.connect(node.http_addr(), None).await.unwrap(), ROOT_LOGIN);
    let session = exchange(stream, "POST /api/v1/session", JSON, body).await.unwrap();
    assert!(session.head.contains("SameSite=Strict; Secure"), "{session:?}");
    let plaintext = get(&node, "/healthz", "").await;
    assert!(plaintext.status == 400 && plaintext.body.contains("https://"), "{plaintext:?}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_that_never_authenticate_do_not_lock_out_a_user() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), settings()).await;
    add_users(&node, &["root"]).await;
    let mut idle = Vec::new();
    // The port has at most 512 slots.
    for _ in 0..512 {
        idle.push(TcpStream::connect(node.http_addr()).await.unwrap());
    }
    assert_eq!(get(&node, "/registry", &login("root")).await.status, 200);
    assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0);
    drop(idle);
    node.shutdown().await;
}
