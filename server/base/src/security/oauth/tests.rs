//! Which tokens are accepted, with keys that each test generates and serves on loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair, RSA_PKCS1_SHA256};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use jangbu_panics::sync::Mutex;
use proptest::prelude::{prop_assert, proptest};
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::keys::KeySet;
use super::*;
use crate::platform::net::TcpListener;

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn jwt(header: &Value, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let signed = format!("{}.{}", encoded(header.to_string()), encoded(claims.to_string()));
    format!("{signed}.{}", encoded(sign(signed.as_bytes())))
}

fn now() -> u64 {
    jsonwebtoken::get_current_timestamp()
}

fn claims() -> Value {
    json!({ "iss": "issuer", "aud": ["other", "kafka"], "sub": "alice", "exp": now() + 3600 })
}

struct Signer(&'static str, Ed25519KeyPair);

impl Signer {
    fn new(id: &'static str) -> Self {
        Self(id, Ed25519KeyPair::generate().unwrap())
    }

    fn jwk(&self) -> Value {
        json!({ "kty": "OKP", "crv": "Ed25519", "kid": self.0, "x": encoded(self.1.public_key()) })
    }

    fn sign(&self, claims: &Value) -> String {
        let header = json!({ "alg": "EdDSA", "kid": self.0 });
        jwt(&header, claims, |signed| self.1.sign(signed).as_ref().to_vec())
    }
}

fn config(location: &str) -> Config {
    Config {
        oauth_jwks: Some(location.to_owned()),
        oauth_issuer: Some("issuer".to_owned()),
        oauth_audience: vec!["kafka".to_owned()],
        ..Config::default()
    }
}

fn verifier(keys: &[Value]) -> Verifier {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("\u{feff}{}\r\n", json!({ "keys": keys }))).unwrap();
    Verifier::load(&config(&format!("file://{}", file.path().display())), &Arc::default())
        .unwrap()
        .unwrap()
}

async fn user(verifier: &Verifier, token: &str) -> Result<String, Error> {
    verifier.verify(token).await.map(|(principal, _)| principal.name().to_owned())
}

#[tokio::test]
async fn every_claim_is_checked() {
    let signer = Signer::new("a");
    let verifier = verifier(&[signer.jwk()]);
    assert_eq!(user(&verifier, &signer.sign(&claims())).await.as_deref(), Ok("alice"));
    let wrong = [
        ("iss", json!("other"), "issuer"),
        ("aud", json!("other"), "audience"),
        ("aud", json!([]), "audience"),
        ("exp", json!(now() - 3600), "expired"),
        ("nbf", json!(now() + 3600), "not valid yet"),
        ("sub", json!(""), "principal"),
        ("sub", json!("a\nb"), "principal"),
        ("sub", json!(7), "principal"),
    ];
    let missing = ["iss", "aud", "exp", "sub"].map(|name| (name, Value::Null, "missing"));
    for (name, value, reason) in wrong.into_iter().chain(missing) {
        let mut claims = claims();
        claims[name] = value;
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        let error = user(&verifier, &signer.sign(&claims)).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{claims}: {error}");
    }
}

#[tokio::test]
async fn a_listed_client_id_stands_in_only_for_a_missing_audience() {
    let signer = Signer::new("a");
    let verifier = verifier(&[signer.jwk()]);
    for (audience, client, is_accepted) in
        [(None, "kafka", true), (None, "other", false), (Some("other"), "kafka", false)]
    {
        let mut claims = claims();
        (claims["aud"], claims["client_id"]) = (json!(audience), json!(client));
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        assert_eq!(user(&verifier, &signer.sign(&claims)).await.is_ok(), is_accepted, "{claims}");
    }
}

#[tokio::test]
async fn allowing_no_audience_does_not_allow_a_foreign_one() {
    let signer = Signer::new("a");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), json!({ "keys": [signer.jwk()] }).to_string()).unwrap();
    for expected in [&[][..], &["kafka".to_owned()]] {
        let mut config = config(file.path().to_str().unwrap());
        (config.oauth_audience, config.oauth_allow_no_audience) = (expected.to_vec(), true);
        config.authorize = true;
        config.validate_security(&[]).unwrap();
        let verifier = Verifier::load(&config, &Arc::default()).unwrap().unwrap();
        for (audience, is_accepted) in [
            (Value::Null, true),
            (json!("kafka"), !expected.is_empty()),
            (json!("other"), false),
            (json!(["other"]), false),
            (json!(7), false),
        ] {
            let mut claims = claims();
            claims["aud"] = audience;
            claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
            assert_eq!(
                user(&verifier, &signer.sign(&claims)).await.is_ok(),
                is_accepted,
                "{claims}"
            );
        }
    }
}

#[tokio::test]
async fn only_a_public_key_of_the_set_can_verify_a_token() {
    let signer = Signer::new("a");
    let secret = json!({ "kty": "oct", "kid": "a", "k": encoded("secret") });
    let verifier = verifier(&[secret, signer.jwk()]);
    let other = Signer::new("a").sign(&claims());
    assert_eq!(user(&verifier, &other).await, Err(BAD_SIGNATURE));
    let unsigned = jwt(&json!({ "alg": "none" }), &claims(), |_| Vec::new());
    assert_eq!(user(&verifier, &unsigned).await, Err(NOT_A_JWT));
    for secret in [&b"secret"[..], signer.1.public_key().as_ref()] {
        let key = jsonwebtoken::EncodingKey::from_secret(secret).unwrap();
        let token = jsonwebtoken::encode(&Header::default(), &claims(), &key).unwrap();
        assert_eq!(user(&verifier, &token).await, Err(BAD_SIGNATURE));
    }
}

#[tokio::test]
async fn an_rsa_key_is_found_without_a_key_id_and_with_a_leading_zero() {
    let pair = rsa::KeyPair::generate(rsa::KeySize::Rsa2048).unwrap();
    // The modulus of a 2048-bit SubjectPublicKeyInfo, with DER's leading zero.
    let der = pair.public_key().as_der().unwrap();
    let modulus = &der.as_ref()[32..289];
    assert_eq!(modulus[0], 0);
    let jwk = json!({ "kty": "RSA", "kid": "b", "n": encoded(modulus), "e": "AQAB" });
    let token = jwt(&json!({ "alg": "RS256" }), &claims(), |signed| {
        let mut signature = vec![0; 256];
        pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed, &mut signature).unwrap();
        signature
    });
    let keys = [json!({ "kty": "unknown" }), Signer::new("a").jwk(), jwk.clone()];
    assert_eq!(user(&verifier(&keys), &token).await.as_deref(), Ok("alice"));
    for (name, value) in [("use", "enc"), ("alg", "PS256")] {
        let mut restricted = jwk.clone();
        restricted[name] = value.into();
        let verifier = verifier(&[Signer::new("a").jwk(), restricted]);
        assert_eq!(user(&verifier, &token).await, Err(BAD_SIGNATURE), "{name}");
    }
}

#[test]
fn a_session_ends_with_its_token_or_with_the_clock_skew() {
    let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
    let of = |exp: Value| expiry(json!({ "exp": exp }).as_object().unwrap(), at(1000));
    assert_eq!(of(json!(2000)), Ok(at(2000)));
    assert_eq!(of(json!(990)), Ok(at(1020)));
    assert_eq!(of(json!(u64::MAX)), Ok(UNIX_EPOCH + EXPIRY_MAX));
    assert_eq!(of(json!(-1)), Err(NOT_A_JWT));
}

/// An HTTPS server for a key set.
struct Issuer {
    config: Config,
    document: Arc<Mutex<String>>,
    requests: Arc<AtomicUsize>,
    ca: tempfile::NamedTempFile,
}

impl Issuer {
    async fn start() -> Self {
        let identity =
            rcgen::generate_simple_self_signed(["127.0.0.1", "issuer.test"].map(str::to_owned))
                .unwrap();
        let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
        let tls = rustls::ServerConfig::builder_with_provider(crate::security::tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let tls = tls.with_single_cert(vec![identity.cert.der().clone()], key.into()).unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls));
        let ca = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(ca.path(), identity.cert.pem()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = config(&format!("https://{}/keys", listener.local_addr().unwrap()));
        config.oauth_ca = Some(ca.path().to_owned());
        let issuer = Self { config, document: Arc::default(), requests: Arc::default(), ca };
        let (document, requests) = (Arc::clone(&issuer.document), Arc::clone(&issuer.requests));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(stream) = acceptor.accept(stream).await else { continue };
                let mut lines = BufReader::new(stream).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                requests.fetch_add(1, Ordering::SeqCst);
                let body = document.lock().clone();
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
                lines.get_mut().write_all((head + &body).as_bytes()).await.unwrap();
                let _ = lines.get_mut().shutdown().await;
            }
        });
        issuer
    }

    fn publish(&self, signer: &Signer) {
        *self.document.lock() = json!({ "keys": [signer.jwk()] }).to_string();
    }
}

#[tokio::test]
async fn a_rotated_key_is_fetched_once_for_all_waiting_tokens() {
    let (issuer, old, new) = (Issuer::start().await, Signer::new("old"), Signer::new("new"));
    let verifier = Verifier::load(&issuer.config, &Arc::default()).unwrap().unwrap();
    let (old_token, new_token) = (old.sign(&claims()), new.sign(&claims()));
    issuer.publish(&old);
    assert!(user(&verifier, &old_token).await.is_ok());
    issuer.publish(&new);
    let logins = join_all((0..20).map(|_| user(&verifier, &new_token))).await;
    assert!(logins.iter().all(Result::is_ok), "{logins:?}");
    assert!(issuer.requests.load(Ordering::SeqCst) <= 3);
    assert!(matches!(user(&verifier, &old_token).await, Err(Error::Token(_))));
}

#[tokio::test]
async fn a_failed_fetch_keeps_the_keys_and_is_not_an_invalid_token() {
    let (issuer, signer) = (Issuer::start().await, Signer::new("a"));
    let verifier = Verifier::load(&issuer.config, &Arc::default()).unwrap().unwrap();
    issuer.publish(&signer);
    assert!(user(&verifier, &signer.sign(&claims())).await.is_ok());
    *issuer.document.lock() = "<html>".to_owned();
    assert_eq!(user(&verifier, &Signer::new("b").sign(&claims())).await, Err(Error::Busy));
    assert!(user(&verifier, &signer.sign(&claims())).await.is_ok());
}

#[tokio::test]
async fn keys_are_not_taken_from_a_server_of_another_ca() {
    let (mut issuer, other, signer) =
        (Issuer::start().await, Issuer::start().await, Signer::new("a"));
    issuer.publish(&signer);
    issuer.config.oauth_ca = Some(other.ca.path().to_owned());
    let verifier = Verifier::load(&issuer.config, &Arc::default()).unwrap().unwrap();
    assert_eq!(user(&verifier, &signer.sign(&claims())).await, Err(Error::Busy));
    assert_eq!(issuer.requests.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn a_provider_is_reached_through_a_proxy_unless_it_is_on_loopback() {
    use crate::security::http::{Http, roots};

    let issuer = Issuer::start().await;
    *issuer.document.lock() = "keys".to_owned();
    let direct: hyper::Uri = issuer.config.oauth_jwks.as_ref().unwrap().parse().unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let roots = roots(("", ""), Some(issuer.ca.path()), None).unwrap();
    let url = format!("http://a:b@{}", proxy.local_addr().unwrap());
    let http = Http::with_proxy(roots, &url, "other.test").unwrap();
    assert_eq!(http.get(&direct).await.as_deref(), Ok("keys"));
    let tunnel = tokio::spawn(async move {
        let (mut client, mut head) =
            (BufReader::new(proxy.accept().await.unwrap().0), String::new());
        while client.read_line(&mut head).await.unwrap() > 2 {}
        let address = direct.authority().unwrap().as_str();
        let mut server = tokio::net::TcpStream::connect(address).await.unwrap();
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
        head
    });
    assert_eq!(http.get(&"https://issuer.test/".parse().unwrap()).await.as_deref(), Ok("keys"));
    let head = tunnel.await.unwrap();
    assert!(head.starts_with("CONNECT issuer.test:443 ") && head.contains("Basic YTpi"), "{head}");
}

#[test]
fn a_wrong_document_is_named() {
    for (text, reason) in [
        ("-----BEGIN", "not valid JSON"),
        ("[]", "no `keys` array"),
        (r#"{"jwks_uri":"x"}"#, "discovery document"),
        (r#"{"keys":[1,{"kty":"RSA","n":"","e":"AQAB"}]}"#, "signing key"),
    ] {
        let error = KeySet::parse(text).unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

proptest! {
    #[test]
    fn a_malformed_key_verifies_nothing(
        kind in "RSA|EC|OKP|oct",
        curve in "P-256|P-384|Ed25519",
        part in "[A-Za-z0-9_=-]{0,50}",
        algorithm in "RS256|PS512|ES256|ES384|EdDSA|HS256",
    ) {
        let jwk = json!({ "kty": kind, "crv": curve, "n": part, "e": part, "x": part, "y": part });
        if let Ok(keys) = KeySet::parse(&json!({ "keys": [jwk] }).to_string()) {
            let token = jwt(&json!({ "alg": algorithm }), &claims(), |_| vec![0xff; 64]);
            let algorithm = algorithm.parse().unwrap();
            let mut validation = Validation::new(algorithm);
            validation.validate_aud = false;
            for key in keys.find(None, algorithm) {
                prop_assert!(jsonwebtoken::decode::<Claims>(&token, key, &validation).is_err());
            }
        }
    }
}
