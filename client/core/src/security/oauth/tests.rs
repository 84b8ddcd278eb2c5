//! Token requests, caching and failures, against a scripted provider.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use futures_util::future::join_all;
use hyper::StatusCode;
use rustls::pki_types::PrivateKeyDer;

use super::mock::Provider;
use super::{Cache, OAuthClientAuthentication, OAuthConfig, response};
use crate::security::sasl::TokenError;
use crate::{Sasl, TlsConfig};

fn numbered(number: usize) -> (u16, String) {
    (200, format!(r#"{{"access_token":"t{number}","expires_in":1000}}"#))
}

fn cache(config: &OAuthConfig) -> Arc<Cache> {
    Arc::new(Cache::new(config).unwrap())
}

async fn token(cache: &Arc<Cache>) -> String {
    cache.get().await.unwrap().to_string()
}

/// The clock runs otherwise, because a paused one skips ahead during socket I/O.
async fn advance(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn credentials_are_sent_in_the_configured_way() {
    use OAuthClientAuthentication::{Basic, BasicUnencoded, Body};
    for (way, basic, form) in [
        (Basic, Some("my+app:hunter2%2B%2F%3A"), ""),
        (BasicUnencoded, Some("my app:hunter2+/:"), ""),
        (Body, None, "&client_id=my+app&client_secret=hunter2%2B%2F%3A"),
    ] {
        let provider = Provider::start(numbered).await;
        let config = provider.config().with_scope("old").with_scope("a b");
        token(&cache(&config.with_parameter("audience", "x&y").with_client_authentication(way)))
            .await;
        let request = provider.requests().remove(0);
        let header = request.lines().find_map(|line| line.strip_prefix("authorization: Basic "));
        assert_eq!(header, basic.map(|pair| STANDARD.encode(pair)).as_deref());
        let body = format!("\r\n\r\ngrant_type=client_credentials{form}&scope=a+b&audience=x%26y");
        assert!(request.starts_with("POST /token ") && request.ends_with(&body), "{request}");
    }
}

#[tokio::test]
async fn callers_share_one_request_that_survives_their_cancellation() {
    let provider = Provider::start(numbered).await;
    let (cache, gate) = (cache(&provider.config()), provider.gate.write().await);
    tokio::select! {
        _ = cache.get() => panic!("the provider has not responded"),
        () = provider.received.notified() => {}
    }
    let (tokens, ()) = tokio::join!(join_all((0..20).map(|_| token(&cache))), async { drop(gate) });
    assert_eq!(tokens, ["t0"; 20]);
    assert_eq!(provider.requests().len(), 1);
}

#[tokio::test]
async fn a_token_is_replaced_before_it_expires_or_when_a_broker_rejects_it() {
    let provider = Provider::start(numbered).await;
    let cache = cache(&provider.config());
    assert_eq!(token(&cache).await, "t0");
    advance(700).await;
    assert_eq!(token(&cache).await, "t0");
    advance(100).await;
    while token(&cache).await != "t1" {}
    advance(10).await;
    cache.report_rejected("t0");
    assert_eq!(token(&cache).await, "t1");
    cache.report_rejected("t1");
    while token(&cache).await != "t2" {}
    assert_eq!(provider.requests().len(), 3);
}

#[tokio::test]
async fn a_valid_token_outlasts_an_outage_and_an_expired_one_does_not() {
    let provider =
        Provider::start(|n| if n == 0 { numbered(0) } else { (503, String::new()) }).await;
    let cache = cache(&provider.config());
    token(&cache).await;
    advance(800).await;
    assert_eq!(token(&cache).await, "t0");
    advance(200).await;
    assert!(matches!(cache.get().await, Err(TokenError::Unavailable(_))));
}

#[tokio::test]
async fn a_silent_provider_is_named_and_does_not_block_a_valid_token() {
    let provider = Provider::start(numbered).await;
    let warm = cache(&provider.config());
    token(&warm).await;
    let _gate = provider.gate.write().await;
    advance(800).await;
    assert_eq!(token(&warm).await, "t0");
    let cold = cache(&provider.config().with_timeout(Duration::from_millis(20)));
    let error = cold.get().await.unwrap_err().to_string();
    assert!(error.ends_with("/token: no response within 20 ms"), "{error}");
}

#[tokio::test]
async fn a_brief_outage_is_retried_and_a_rejection_is_not_permanent() {
    let provider =
        Provider::start(|n| if n < 2 { ([429, 401][n], String::new()) } else { numbered(n) }).await;
    let cache = cache(&provider.config());
    assert!(matches!(cache.get().await, Err(TokenError::Rejected(_))));
    advance(2).await;
    assert_eq!(token(&cache).await, "t2");
}

#[tokio::test]
async fn a_redirect_is_not_followed_and_a_huge_response_is_not_read() {
    let provider = Provider::start(|_| (307, String::new())).await;
    let error = cache(&provider.config()).get().await.unwrap_err();
    assert!(
        matches!(&error, TokenError::Rejected(reason) if reason.contains("redirects")),
        "{error}"
    );
    assert_eq!(provider.requests().len(), 1);
    let provider = Provider::start(|_| (200, " ".repeat(2 << 20))).await;
    let error = cache(&provider.config()).get().await.unwrap_err();
    assert!(error.to_string().contains("more than"), "{error}");
}

#[tokio::test]
async fn a_providers_message_is_quoted_without_the_secret() {
    let provider = Provider::start(|_| {
        let echo =
            format!("hunter2+/: hunter2%2B%2F%3A {}", STANDARD.encode("my+app:hunter2%2B%2F%3A"));
        let padding = "x".repeat(9000);
        (
            400,
            format!(
                r#"{{"error":"invalid_client","error_description":"{echo}\n\u001b{padding}"}}"#
            ),
        )
    })
    .await;
    let config =
        OAuthConfig { token_url: format!("{}?key=hunter2", provider.url), ..provider.config() };
    let error = cache(&config).get().await.unwrap_err().to_string();
    assert!(
        error.contains(r#""invalid_client", error_description "[hidden] [hidden] [hidden]\n"#),
        "{error}"
    );
    assert!(error.len() < 500 && !error.contains(char::is_control), "{error}");
    assert!(!format!("{error} {config:?}").contains("hunter2"));
}

#[tokio::test]
async fn a_provider_is_verified_against_the_configured_ca() {
    let certify = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (own, other) = (certify(), certify());
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let server = rustls::ServerConfig::builder_with_provider(
        rustls::crypto::aws_lc_rs::default_provider().into(),
    )
    .with_safe_default_protocol_versions()
    .unwrap()
    .with_no_client_auth()
    .with_single_cert(vec![own.cert.der().clone()], key)
    .unwrap();
    let provider = Provider::start_with(Some(Arc::new(server).into()), numbered).await;
    let trusting = |pem| cache(&provider.config().with_tls(TlsConfig::default().with_ca_pem(pem)));
    assert!(matches!(trusting(other.cert.pem()).get().await, Err(TokenError::Tls(_))));
    assert_eq!(token(&trusting(own.cert.pem())).await, "t0");
}

#[test]
fn the_lifetime_comes_from_the_response_or_the_token_or_is_assumed() {
    let lifetime = |token: &str, more: &str| {
        let body = format!(r#"{{"access_token":"{token}"{more}}}"#);
        let issued = response::parse(StatusCode::OK, body.as_bytes(), &[]).ok();
        issued.map(|issued| issued.lifetime.as_secs())
    };
    for (value, seconds) in [
        ("60", 60),
        ("\"60\"", 60),
        ("60.5", 60),
        ("0", 0),
        ("-1", 300),
        ("null", 300),
        ("1e18", 31_536_000),
    ] {
        assert_eq!(lifetime("t", &format!(r#","expires_in":{value}"#)), Some(seconds), "{value}");
    }
    let exp = UNIX_EPOCH.elapsed().unwrap().as_secs() + 7200;
    let jwt = format!("e30.{}.c2ln", URL_SAFE_NO_PAD.encode(format!(r#"{{"exp":{exp}}}"#)));
    assert!((7000..=7200).contains(&lifetime(&jwt, "").unwrap()));
    assert_eq!((lifetime("t", ""), lifetime("", ""), lifetime("a b", "")), (Some(300), None, None));
}

/// Constructing sends nothing.
#[test]
fn plain_http_needs_loopback_or_permission() {
    let build = |url: &str, allowed| {
        Sasl::oauth_client_credentials(OAuthConfig::new(url, "a", "b").with_insecure_http(allowed))
    };
    for url in ["http://localhost/t", "HTTP://127.0.0.2:1/t", "http://[::1]:1/t"] {
        build(url, false).unwrap();
    }
    for url in ["http://a.invalid/t", "http://127.0.0.1.invalid/t", "http://localhost.invalid/t"] {
        assert!(build(url, false).is_err() && build(url, true).is_ok(), "{url}");
    }
    for url in [
        "",
        "localhost:1",
        "ftp://localhost",
        "http://a:hunter2@localhost:1/",
        "http://localhost:x/",
    ] {
        assert!(!build(url, true).unwrap_err().to_string().contains("hunter2"));
    }
}

/// A response from a cache in front of the provider: `expires_in` is the original lifetime.
fn repeated(seconds_left: i64) -> (u16, String) {
    let exp = UNIX_EPOCH.elapsed().unwrap().as_secs().strict_add_signed(seconds_left);
    let claims = URL_SAFE_NO_PAD.encode(format!(r#"{{"exp":{exp}}}"#));
    (200, format!(r#"{{"access_token":"e30.{claims}.c2ln","expires_in":3600}}"#))
}

#[tokio::test]
async fn a_token_is_not_used_beyond_its_exp_claim() {
    let provider = Provider::start(|n| if n == 0 { repeated(600) } else { numbered(n) }).await;
    let cache = cache(&provider.config());
    assert!(token(&cache).await.starts_with("e30."));
    advance(601).await;
    assert_eq!(token(&cache).await, "t1");
}

#[tokio::test]
async fn a_token_that_arrives_expired_is_not_used() {
    let provider = Provider::start(|_| repeated(-60)).await;
    let error = cache(&provider.config()).get().await.unwrap_err();
    assert!(matches!(&error, TokenError::Unavailable(why) if why.contains("clock")), "{error}");
}

#[tokio::test]
async fn a_token_expires_while_the_machine_is_suspended() {
    let provider = Provider::start(numbered).await;
    let cache = cache(&provider.config());
    assert_eq!(token(&cache).await, "t0");
    cache.suspend(Duration::from_secs(1000));
    assert_eq!(token(&cache).await, "t1");
}
