//! SASL on the Kafka port: each mechanism, both framings, what a connection may do before its login, re-authentication, and
//! quotas by principal.

use std::time::Duration;

use jangbu_server::{Config, Node};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, ApiVersionsRequest, MetadataRequest, ProduceRequest,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::json;
use tempfile::{TempDir, tempdir};

use super::harness::{
    Client, NO_SEQUENCE, PRODUCE_VERSION, address, batch, noise, produce_request, security,
    start_with,
};
use super::replication::until;
use super::sasl_client::{
    AUDIENCE, ISSUER, Issuer, SHA_256, SHA_512, authenticate, bearer, handshake, handshake_request,
    login, plain, scram, scram_final, set_password,
};

const UNSUPPORTED_MECHANISM: i16 = 33;
const ILLEGAL_STATE: i16 = 34;
const FAILED: i16 = 58;
const HOUR_MS: u64 = 3_600_000;

fn sasl() -> Config {
    let mut security = security(&["SASL_PLAINTEXT", "PLAINTEXT"]);
    security.bootstrap_user = Some("admin:secret".into());
    security
}

async fn start(change: impl FnOnce(&mut Config)) -> (TempDir, Node) {
    let (dir, mut security) = (tempdir().unwrap(), sasl());
    change(&mut security);
    let node = start_with(dir.path(), security).await;
    (dir, node)
}

async fn admin(node: &Node) -> Client {
    login(node.kafka_addr(), "admin", "secret").await
}

async fn is_served(client: &mut Client) -> bool {
    client.send(&MetadataRequest::default(), 9).await;
    client.receive_if_any::<MetadataRequest>(9).await.is_some()
}

async fn by_password(
    node: &Node,
    mechanism: &str,
    user: &str,
    password: &str,
) -> (Client, Result<i64, (i16, String)>) {
    let mut client = Client::connect(node).await;
    let result = match mechanism {
        "PLAIN" => plain(&mut client, user, password).await,
        _ => scram(&mut client, mechanism, user, password).await,
    };
    (client, result)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_password_mechanism_accepts_only_the_current_password() {
    let (_dir, node) = start(|_| {}).await;
    let (mut admin, user) = (admin(&node).await, "a=b,é");
    set_password(&mut admin, user, "old").await;
    assert_eq!(by_password(&node, "PLAIN", user, "old").await.1, Ok(0));
    set_password(&mut admin, user, "nëw").await;
    for mechanism in ["PLAIN", SHA_256, SHA_512] {
        let (mut client, result) = by_password(&node, mechanism, user, "nëw").await;
        assert_eq!(result, Ok(0), "{mechanism}");
        assert!(is_served(&mut client).await);

        let (mut client, wrong) = by_password(&node, mechanism, user, "old").await;
        assert_eq!(wrong.as_ref().unwrap_err().0, FAILED);
        assert_eq!(client.receive_frame().await, None);
        assert_eq!(by_password(&node, mechanism, "nobody", "nëw").await.1, wrong);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_api_versions_is_served_before_the_login() {
    let (_dir, node) = start(|_| {}).await;
    let mut client = Client::connect(&node).await;
    assert_eq!(client.ask(&ApiVersionsRequest::default(), 0).await.error_code, 0);
    assert!(!is_served(&mut client).await);

    let mut client = Client::connect(&node).await;
    handshake(&mut client, SHA_512).await.unwrap();
    authenticate(&mut client, "n,,n=admin,r=nonce").await.unwrap();
    assert!(!is_served(&mut client).await, "half a login is none");
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_in_the_wrong_state_get_kafkas_errors() {
    let enabled = vec![SHA_512.to_owned(), "plain".to_owned()];
    let (_dir, node) = start(|security| security.sasl_mechanisms = enabled).await;
    for mechanism in [SHA_256, "GSSAPI", ""] {
        let mut client = Client::connect(&node).await;
        let expected = (UNSUPPORTED_MECHANISM, "PLAIN,SCRAM-SHA-512".to_owned());
        assert_eq!(handshake(&mut client, mechanism).await, Err(expected));
        assert_eq!(client.receive_frame().await, None);
    }
    let mut client = Client::connect(&node).await;
    handshake(&mut client, "PLAIN").await.unwrap();
    assert_eq!(handshake(&mut client, "PLAIN").await.unwrap_err().0, ILLEGAL_STATE);
    assert_eq!(client.receive_frame().await, None);

    let without_sasl = Client::connect_to(address(&node, "PLAINTEXT")).await;
    for mut client in [admin(&node).await, without_sasl] {
        assert_eq!(handshake(&mut client, SHA_512).await.unwrap_err().0, ILLEGAL_STATE);
        assert_eq!(authenticate(&mut client, "x").await.unwrap_err().0, ILLEGAL_STATE);
        assert!(is_served(&mut client).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_bare_after_a_handshake_of_version_0() {
    let (_dir, node) = start(|_| {}).await;
    set_password(&mut admin(&node).await, "a", "b").await;
    let begin = async |mechanism: &str, token: &str| {
        let mut client = Client::connect(&node).await;
        assert_eq!(client.ask(&handshake_request(mechanism), 0).await.error_code, 0);
        client.send_frame(token.as_bytes()).await;
        let reply = client.receive_frame().await;
        (client, reply.map(|reply| String::from_utf8(reply.to_vec()).unwrap()))
    };
    let (mut client, reply) = begin("PLAIN", "\0a\0b").await;
    assert_eq!(reply.as_deref(), Some(""));
    assert!(is_served(&mut client).await);
    assert_eq!(begin("PLAIN", "\0a\0c").await.1, None);
    assert_eq!(begin("PLAIN", "").await.1, None);

    let (mut client, challenge) = begin(SHA_256, "n,,n=a,r=x").await;
    let (last, signature) = scram_final(SHA_256, "b", "n=a,r=x", &challenge.unwrap());
    client.send_frame(last.as_bytes()).await;
    assert_eq!(client.receive_frame().await.unwrap(), signature.as_bytes());
    assert!(is_served(&mut client).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_frames_are_read_only_after_the_login() {
    let (_dir, node) = start(|_| {}).await;
    let mut client = Client::connect(&node).await;
    client.send_bytes(&((64_u32 << 10) + 1).to_be_bytes()).await;
    let closed = tokio::time::timeout(Duration::from_secs(25), client.receive_frame()).await;
    assert_eq!(closed, Ok(None), "it is closed before the handshake deadline");

    let mut client = admin(&node).await;
    client.create_topic("t", 1).await;
    let large = batch(&[&noise(0, 600 << 10)], NO_SEQUENCE);
    assert_eq!(client.produce("t", 0, large).await.error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_log_in_is_disconnected() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), Config { connection_idle_ms: 1000, ..sasl() }).await;
    for sent in [&b""[..], &b"\0\0\0\x20half"[..]] {
        let mut client = Client::connect(&node).await;
        client.send_bytes(sent).await;
        assert_eq!(client.receive_frame().await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn re_authentication_follows_the_responses_in_flight() {
    let (_dir, node) = start(|security| security.sasl_reauth_ms = HOUR_MS).await;
    let (mut client, lifetime) = by_password(&node, "PLAIN", "admin", "secret").await;
    assert_eq!(lifetime, Ok(3_600_000));
    client.create_topic("t", 1).await;
    let request = produce_request("t", 0, batch(&["a"], NO_SEQUENCE));
    let sent = client.send_burst(&request, PRODUCE_VERSION, 3).await;
    client.send(&handshake_request("PLAIN"), 1).await;
    for id in sent {
        assert_eq!(client.receive::<ProduceRequest>(PRODUCE_VERSION).await.0, id);
    }
    assert_eq!(client.receive::<SaslHandshakeRequest>(1).await.1.error_code, 0);
    assert_eq!(authenticate(&mut client, "\0admin\0secret").await, Ok((String::new(), 3_600_000)));
    let large = batch(&[&noise(0, 100 << 10)], NO_SEQUENCE);
    assert_eq!(client.produce("t", 0, large).await.base_offset, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn re_authentication_needs_the_same_principal_and_mechanism_and_a_valid_password() {
    let (_dir, node) = start(|security| security.sasl_reauth_ms = HOUR_MS).await;
    set_password(&mut admin(&node).await, "alice", "hers").await;
    for (mechanism, user, password, reason) in [
        (SHA_512, "admin", "secret", "principal"),
        (SHA_256, "alice", "hers", "mechanism"),
        (SHA_512, "alice", "wrong", "re-authentication due to invalid credentials"),
    ] {
        let mut client = login(node.kafka_addr(), "alice", "hers").await;
        let (code, message) = scram(&mut client, mechanism, user, password).await.unwrap_err();
        assert!(code == FAILED && message.contains(reason), "{code} {message}");
        assert_eq!(client.receive_frame().await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_session_can_be_renewed_but_not_used() {
    let (_dir, node) = start(|security| security.sasl_reauth_ms = 50).await;
    let (mut renewing, mut using) = (admin(&node).await, admin(&node).await);
    until("the later session expires", async || (!is_served(&mut using).await).then_some(())).await;
    assert_eq!(scram(&mut renewing, SHA_512, "admin", "secret").await, Ok(50));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bearer_token_limits_its_session_and_keys_rotate_without_a_restart() {
    let (keys, issuer) = (tempdir().unwrap(), Issuer::new("first"));
    let jwks = keys.path().join("jwks.json");
    std::fs::write(&jwks, issuer.jwks()).unwrap();
    let (_dir, node) = start(|security| {
        security.oauth_jwks = Some(jwks.display().to_string());
        security.oauth_issuer = Some(ISSUER.to_owned());
        security.oauth_audience = vec![AUDIENCE.to_owned()];
    })
    .await;
    let mut client = Client::connect(&node).await;
    let lifetime = bearer(&mut client, &issuer.token("alice")).await.unwrap();
    assert!((1..=3_600_000).contains(&lifetime), "{lifetime}");
    assert!(is_served(&mut client).await);

    let expired = issuer.sign(&json!({ "iss": ISSUER, "aud": AUDIENCE, "sub": "a", "exp": 1 }));
    for token in [expired, Issuer::new("first").token("alice"), "opaque".to_owned()] {
        let mut client = Client::connect(&node).await;
        let refusal = (FAILED, r#"{"status":"invalid_token"}"#.to_owned());
        assert_eq!(bearer(&mut client, &token).await, Err(refusal));
        assert_eq!(client.receive_frame().await, None);
    }
    let mut careless = Client::connect(&node).await;
    handshake(&mut careless, "OAUTHBEARER").await.unwrap();
    authenticate(&mut careless, "n,,\u{1}auth=Bearer opaque\u{1}\u{1}").await.unwrap();
    assert!(!is_served(&mut careless).await, "the error challenge has code 0, but is no login");

    let rotated = Issuer::new("second");
    std::fs::write(&jwks, rotated.jwks()).unwrap();
    bearer(&mut client, &rotated.token("alice")).await.unwrap();
    assert_eq!(bearer(&mut client, &rotated.token("bob")).await.unwrap_err().0, FAILED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_users_quota_throttles_only_that_user() {
    let (_dir, node) = start(|_| {}).await;
    let mut admin = admin(&node).await;
    admin.create_topic("t", 1).await;
    set_password(&mut admin, "alice", "hers").await;
    let text = StrBytes::from_static_str;
    let entity =
        EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text("alice")));
    let limit = OpData::default().with_key(text("producer_byte_rate")).with_value(1000.0);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![limit]);
    let altered =
        admin.ask(&AlterClientQuotasRequest::default().with_entries(vec![entry]), 1).await;
    assert_eq!(altered.entries[0].error_code, 0);

    let request = produce_request("t", 0, batch(&[&noise(0, 20_000)], NO_SEQUENCE));
    let mut alice = login(node.kafka_addr(), "alice", "hers").await;
    assert!(alice.ask(&request, PRODUCE_VERSION).await.throttle_time_ms > 0);
    assert_eq!(admin.ask(&request, PRODUCE_VERSION).await.throttle_time_ms, 0);
}
