//! TLS and SASL against a scripted broker: what is rejected and how it is reported, and re-authentication.

use std::future::ready;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiVersionsResponse, MetadataRequest, MetadataResponse, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::Connection;
use crate::frame::Frames;
use crate::security::oauth::mock::Provider;
use crate::{Client, Config, Error, Result, Sasl, Security, SecurityFailure, TlsConfig};

const METADATA: i16 = 3;
const HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;
const AUTHENTICATE: i16 = 36;

/// Accepts any SASL message that contains `good`, and keeps the requests.
#[derive(Clone, Default)]
struct Broker {
    tls: Option<TlsAcceptor>,
    requires_login: bool,
    lifetime_ms: i64,
    revoked: Arc<Mutex<Option<&'static str>>>,
    requests: Arc<Mutex<Vec<(i16, Bytes)>>>,
}

fn contains(frame: &[u8], text: &str) -> bool {
    frame.windows(text.len()).any(|window| window == text.as_bytes())
}

impl Broker {
    async fn start(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, broker) = (listener.local_addr().unwrap().to_string(), self.clone());
        tokio::spawn(async move {
            loop {
                let (tcp, broker) = (listener.accept().await.unwrap().0, broker.clone());
                tcp.set_nodelay(true).unwrap();
                tokio::spawn(async move {
                    match &broker.tls {
                        Some(tls) => broker.serve(tls.accept(tcp).await.ok()?).await,
                        None => broker.serve(tcp).await,
                    }
                });
            }
        });
        address
    }

    async fn serve(&self, mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Option<()> {
        let mut is_admitted = !self.requires_login;
        loop {
            let frame = Frames::new(&mut stream, 1 << 20).next().await.ok()??;
            let key = i16::from_be_bytes([frame[0], frame[1]]);
            self.requests.lock().unwrap().push((key, frame.clone()));
            let body = self.respond(key, &frame, &mut is_admitted)?;
            let mut response = BytesMut::new();
            response.put_i32(i32::try_from(body.len() + 4).unwrap());
            response.put_slice(&frame[4..8]);
            response.put_slice(&body);
            stream.write_all(&response).await.ok()?;
            stream.flush().await.ok()?;
        }
    }

    fn respond(&self, key: i16, frame: &[u8], is_admitted: &mut bool) -> Option<BytesMut> {
        let mut body = BytesMut::new();
        let encoded = match key {
            API_VERSIONS => {
                let api =
                    |(key, max)| ApiVersion::default().with_api_key(key).with_max_version(max);
                let apis = [(METADATA, 4), (HANDSHAKE, 1), (AUTHENTICATE, 1)].map(api);
                ApiVersionsResponse::default().with_api_keys(apis.into()).encode(&mut body, 3)
            }
            HANDSHAKE => {
                *is_admitted = false;
                let names = ["PLAIN", "OAUTHBEARER"];
                let is_enabled = names.iter().any(|name| contains(frame, name));
                SaslHandshakeResponse::default()
                    .with_error_code(if is_enabled { 0 } else { 33 })
                    .with_mechanisms(names.map(StrBytes::from_static_str).into())
                    .encode(&mut body, 1)
            }
            AUTHENTICATE => {
                let is_revoked = self.revoked.lock().unwrap().is_some_and(|it| contains(frame, it));
                *is_admitted = contains(frame, "good") && !is_revoked;
                let response = SaslAuthenticateResponse::default();
                let response = match *is_admitted {
                    true => response.with_session_lifetime_ms(self.lifetime_ms),
                    false if contains(frame, "Bearer") => response.with_auth_bytes("{}".into()),
                    false => response.with_error_code(58),
                };
                response.encode(&mut body, 1)
            }
            _ if *is_admitted => MetadataResponse::default().encode(&mut body, 4),
            _ => return None,
        };
        encoded.unwrap();
        Some(body)
    }

    fn received(&self, key: i16) -> Vec<Bytes> {
        let requests = self.requests.lock().unwrap();
        requests
            .iter()
            .filter(|request| request.0 == key)
            .map(|request| request.1.clone())
            .collect()
    }
}

async fn connect(address: &str, security: Security) -> Result<Client> {
    Client::connect_with(Config::for_brokers(address), security).await
}

fn login(sasl: Sasl) -> Security {
    Security::default().with_sasl(sasl)
}

fn assert_rejected(outcome: Result<Client>, failure: SecurityFailure, cause: &str) {
    let error = outcome.unwrap_err();
    assert_eq!((error.security_failure(), error.is_retriable()), (Some(failure), false), "{error}");
    assert!(error.to_string().contains(cause), "{error}");
    assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
}

/// A broker with a certificate like that of `openssl req -x509`, and settings that trust it.
async fn self_signed(host: &str, last_year: i32) -> (String, Security) {
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
    let key = KeyPair::generate().unwrap();
    let cert = params.self_signed(&key).unwrap();
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let config = ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![cert.der().clone()],
            PrivateKeyDer::Pkcs8(key.serialize_der().into()),
        )
        .unwrap();
    let broker = Broker { tls: Some(Arc::new(config).into()), ..Broker::default() };
    let trusting = Security::default().with_tls(&TlsConfig::default().with_ca_pem(cert.pem()));
    (broker.start().await, trusting.unwrap())
}

#[tokio::test]
async fn a_certificate_must_be_trusted_current_and_for_the_host() {
    let (address, trusting) = self_signed("127.0.0.1", 4000).await;
    connect(&address, trusting.clone()).await.unwrap();
    let (impostor, _) = self_signed("127.0.0.1", 4000).await;
    assert_rejected(connect(&impostor, trusting).await, SecurityFailure::Tls, "not trusted");
    let (address, trusting) = self_signed("127.0.0.1", 2001).await;
    assert_rejected(connect(&address, trusting).await, SecurityFailure::Tls, "expired");
    let (address, trusting) = self_signed("other.example", 4000).await;
    assert_rejected(connect(&address, trusting).await, SecurityFailure::Tls, "not valid for name");
}

#[tokio::test]
async fn a_rejected_login_is_tried_once_and_never_with_another_mechanism() {
    let token = Sasl::oauth_bearer(|| ready(Ok::<_, String>("hunter2".to_owned())));
    for (security, cause, messages) in [
        (login(Sasl::plain("ada", "hunter2")), "as ada with PLAIN", 1),
        (login(Sasl::scram_sha_512("ada", "hunter2")), "supports only PLAIN, OAUTHBEARER", 0),
        (login(token), "with OAUTHBEARER", 2),
        (Security::default(), "requires a SASL login with PLAIN, OAUTHBEARER", 0),
    ] {
        let broker = Broker { requires_login: true, ..Broker::default() };
        let outcome = connect(&broker.start().await, security).await;
        assert_rejected(outcome, SecurityFailure::Authentication, cause);
        assert_eq!(broker.received(HANDSHAKE).len(), 1, "{cause}");
        assert_eq!(broker.received(AUTHENTICATE).len(), messages, "{cause}");
    }
}

#[tokio::test]
async fn a_failed_token_callback_is_retriable() {
    let address = Broker::default().start().await;
    let sasl = Sasl::oauth_bearer(|| ready(Err::<String, _>("issuer is down")));
    let error = connect(&address, login(sasl)).await.unwrap_err();
    assert!(error.is_retriable() && error.to_string().contains("issuer is down"), "{error}");
}

#[tokio::test]
async fn a_login_sends_the_providers_token_and_the_extensions() {
    let provider = Provider::start(|_| (200, r#"{"access_token":"good"}"#.into())).await;
    let sasl = provider.sasl().with_extension("logicalCluster", "lkc-1").unwrap();
    let broker = Broker { requires_login: true, ..Broker::default() };
    connect(&broker.start().await, login(sasl)).await.unwrap();
    let expected = "n,,\x01auth=Bearer good\x01logicalCluster=lkc-1\x01\x01";
    assert!(contains(&broker.received(AUTHENTICATE)[0], expected));
}

#[tokio::test]
async fn a_providers_rejection_is_final_and_its_outage_is_retriable() {
    let address = Broker::default().start().await;
    let provider = Provider::start(|_| (401, r#"{"error":"invalid_client"}"#.into())).await;
    let outcome = connect(&address, login(provider.sasl())).await;
    assert_rejected(outcome, SecurityFailure::Authentication, "invalid_client");
    assert_eq!(provider.requests().len(), 1);

    let provider = Provider::start(|_| (503, String::new())).await;
    let error = connect(&address, login(provider.sasl())).await.unwrap_err();
    assert!(error.is_retriable() && error.to_string().contains("HTTP 503"), "{error}");
}

#[tokio::test]
async fn an_expiring_session_is_renewed_with_a_new_token_until_one_is_rejected() {
    let broker = Broker { requires_login: true, lifetime_ms: 1, ..Broker::default() };
    let issued = AtomicUsize::new(0);
    let sasl = Sasl::oauth_bearer(move || {
        let number = issued.fetch_add(1, Ordering::Relaxed);
        ready(Ok::<_, String>(if number < 2 { format!("good-{number}") } else { "bad".into() }))
    });
    let connection =
        Connection::open(&broker.start().await, &Config::default(), &login(sasl)).await.unwrap();
    let request = MetadataRequest::default();
    // The broker closes the connection if a request comes in the middle of an exchange.
    let error = loop {
        let pipelined =
            (0..4).map(|_| async { connection.submit(&request, Duration::ZERO)?.response().await });
        if let Err(error) = futures_util::future::try_join_all(pipelined).await {
            break error;
        }
        broker.requests.lock().unwrap().retain(|request| request.0 != METADATA);
    };
    assert!(matches!(error, Error::Disconnected { .. }), "{error}");
    assert!(error.to_string().contains("re-authentication failed"), "{error}");
    assert!(contains(&broker.received(AUTHENTICATE)[1], "n,,\x01auth=Bearer good-1\x01\x01"));
    assert_eq!((broker.received(API_VERSIONS).len(), broker.received(HANDSHAKE).len()), (1, 3));
}

fn issue(token: &str) -> (u16, String) {
    (200, format!(r#"{{"access_token":"{token}"}}"#))
}

#[tokio::test]
async fn a_rejected_token_is_replaced_once_before_a_login_fails() {
    let broker = Broker { requires_login: true, ..Broker::default() };
    let provider = Provider::start(|n| issue(["revoked", "good"][n])).await;
    connect(&broker.start().await, login(provider.sasl())).await.unwrap();

    let provider = Provider::start(|n| issue(&format!("bad-{n}"))).await;
    let outcome = connect(&broker.start().await, login(provider.sasl())).await;
    assert_rejected(outcome, SecurityFailure::Authentication, "with OAUTHBEARER");
    assert_eq!(provider.requests().len(), 2);
}

#[tokio::test]
async fn a_rejected_token_that_cannot_be_replaced_yet_is_retriable() {
    let address = Broker { requires_login: true, ..Broker::default() }.start().await;
    let provider =
        Provider::start(|n| if n == 0 { issue("revoked") } else { (503, String::new()) }).await;
    let error = connect(&address, login(provider.sasl())).await.unwrap_err();
    assert!(error.is_retriable() && error.to_string().contains("HTTP 503"), "{error}");
}

#[tokio::test]
async fn a_token_that_is_rejected_at_re_authentication_is_not_used_again() {
    let provider = Provider::start(|n| issue(&format!("good-{n}"))).await;
    let security = login(provider.sasl());
    let broker = Broker { requires_login: true, lifetime_ms: 1, ..Broker::default() };
    let (address, config) = (broker.start().await, Config::default());
    let connection = Connection::open(&address, &config, &security).await.unwrap();
    *broker.revoked.lock().unwrap() = Some("good-0");
    let error = loop {
        if let Err(error) = connection.call(&MetadataRequest::default()).await {
            break error;
        }
    };
    assert!(error.is_retriable(), "{error}");
    broker.requests.lock().unwrap().clear();
    Connection::open(&address, &config, &security).await.unwrap();
    assert!(contains(&broker.received(AUTHENTICATE)[0], "good-1"));
}
