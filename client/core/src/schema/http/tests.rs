//! Failover, retries, credentials, bounds and caching, against a scripted HTTP server.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket};

use crate::schema::{Definition, Error, Registry, RegistryConfig, SchemaType, Tag};
use crate::security::oauth::mock::Provider;
use crate::{Sasl, Security, TlsConfig};

type Requests = Arc<Mutex<Vec<String>>>;

/// Serves requests without a body. `respond` gets the number of the request. Returns the address and the heads received.
async fn serve(respond: impl Fn(usize) -> (u16, String) + Send + 'static) -> (String, Requests) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, requests) = (listener.local_addr().unwrap().to_string(), Requests::default());
    let received = Arc::clone(&requests);
    tokio::spawn(async move {
        for number in 0..usize::MAX {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            received.lock().unwrap().push(head);
            let (status, body) = respond(number);
            let head = format!(
                "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}",
                body.len()
            );
            let _ = stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await;
        }
    });
    (address, requests)
}

fn registry(urls: &str) -> Registry {
    Registry::new(RegistryConfig::for_urls(urls)).unwrap()
}

#[tokio::test]
async fn a_request_fails_over_is_retried_and_is_then_cached() {
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = closed.local_addr().unwrap();
    let (address, requests) = serve(|number| match number {
        0 => (503, "<html>".into()),
        1 => (500, r#"{"error_code":50003,"message":"no leader"}"#.into()),
        _ => (200, r#"{"schema":"\"int\"","references":null,"ts":1}"#.into()),
    })
    .await;
    let both = registry(&format!("{closed},http://me:pw@{address}/base/"));
    for _ in 0..2 {
        let found = both.schema(Tag::Id(7)).await.unwrap();
        assert_eq!(*found, Definition::new(SchemaType::Avro, "\"int\""));
    }
    let heads = requests.lock().unwrap().clone();
    assert_eq!(heads.len(), 3);
    assert!(heads[2].starts_with("GET /base/schemas/ids/7 "), "{heads:?}");
    assert!(heads[2].contains("authorization: Basic bWU6cHc=\r\n"), "{heads:?}");

    let error = registry(&format!("me:secret@{closed}")).subjects(false).await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }) && !error.to_string().contains("secret"));
}

#[tokio::test]
async fn a_rejection_has_its_code_and_is_neither_retried_nor_cached() {
    let (address, requests) =
        serve(|_| (404, r#"{"error_code":40401,"message":"no"}"#.into())).await;
    let registry = registry(&address);
    for _ in 0..2 {
        let error = registry.version("a/b c?", None).await.unwrap_err();
        assert_eq!(
            (error.code(), error.is_not_found(), error.is_retriable()),
            (Some(40401), true, false)
        );
    }
    assert!(matches!(registry.settings(Some("")).await, Err(Error::InvalidArgument(_))));
    let heads = requests.lock().unwrap();
    assert_eq!(heads.len(), 2);
    assert!(heads[0].starts_with("GET /subjects/a%2Fb%20c%3F/versions/latest "), "{heads:?}");
}

#[tokio::test]
async fn responses_of_other_servers_and_oversized_ones_are_refused() {
    let oversized = format!("[\"{}\"]", "a".repeat(100));
    for (status, body) in [(200, "<html>"), (404, "not found"), (302, ""), (200, &oversized)] {
        let body = body.to_owned();
        let (address, _) = serve(move |_| (status, body.clone())).await;
        let config = RegistryConfig::for_urls(&address).with_response_bytes_max(100);
        let error = Registry::new(config).unwrap().subjects(false).await.unwrap_err();
        assert!(matches!(error, Error::BadResponse { .. }), "{error}");
        assert!(error.to_string().contains(":9600/registry"), "{error}");
    }
}

#[tokio::test]
async fn a_silent_or_failing_registry_is_given_up() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = RegistryConfig::for_urls(&silent.local_addr().unwrap().to_string());
    let impatient = Registry::new(config.with_request_timeout(Duration::from_millis(10))).unwrap();
    assert!(matches!(impatient.subjects(false).await, Err(Error::Timeout { .. })));

    let (address, _) = serve(|_| (503, String::new())).await;
    let config = RegistryConfig::for_urls(&address).with_retry_timeout(Duration::ZERO);
    assert_eq!(Registry::new(config).unwrap().subjects(false).await.unwrap_err().code(), Some(503));
}

#[tokio::test]
async fn an_endless_chain_of_references_is_refused() {
    let (address, requests) = serve(|number| {
        let next = serde_json::json!([{ "name": format!("n{number}"), "subject": "s", "version": number + 2 }]);
        (200, format!(r#"{{"subject":"s","version":1,"id":1,"schema":"","references":{next}}}"#))
    })
    .await;
    let root = Definition::new(SchemaType::Avro, "").with_reference("first", "s", 1);
    assert!(matches!(registry(&address).dependencies(&root).await, Err(Error::InvalidSchema(_))));
    assert_eq!(requests.lock().unwrap().len(), 65);
}

#[tokio::test]
async fn a_login_is_sent_unless_the_url_has_its_own_or_would_lose_tls() {
    let (address, requests) = serve(|_| (200, "[]".into())).await;
    let token = Sasl::oauth_bearer(|| std::future::ready(Ok::<_, String>("a.b.c".to_owned())));
    let password = Security::default().with_sasl(Sasl::scram_sha_512("me", "pw"));
    let ca = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap().cert.pem();
    let with_tls = password.clone().with_tls(&TlsConfig::default().with_ca_pem(ca)).unwrap();
    for (user, security, expected) in [
        ("", Security::default().with_sasl(token), Some("Bearer a.b.c")),
        ("", password.clone(), Some("Basic bWU6cHc=")),
        ("a:b@", password, Some("Basic YTpi")),
        ("", with_tls, None),
    ] {
        let config = RegistryConfig::for_urls(&format!("http://{user}{address}"));
        Registry::with_security(config, security).unwrap().subjects(false).await.unwrap();
        let head = requests.lock().unwrap().pop().unwrap();
        assert_eq!(head.lines().find_map(|line| line.strip_prefix("authorization: ")), expected);
    }
}

#[tokio::test]
async fn a_rejected_token_is_replaced_once() {
    for (rejections, status) in [(1, None), (9, Some(401))] {
        let provider = Provider::start(|n| (200, format!(r#"{{"access_token":"t{n}"}}"#))).await;
        let (address, requests) =
            serve(move |number| (if number < rejections { 401 } else { 200 }, "[]".into())).await;
        let security = Security::default().with_sasl(provider.sasl());
        let registry = Registry::with_security(RegistryConfig::for_urls(&address), security);
        let outcome = registry.unwrap().subjects(false).await;
        assert_eq!(outcome.err().and_then(|error| error.code()), status);
        let heads = requests.lock().unwrap();
        assert!(heads.len() == 2 && heads[1].contains("Bearer t1\r\n"), "{heads:?}");
    }
}

#[tokio::test]
async fn an_outage_of_the_token_provider_is_retriable() {
    let provider = Provider::start(|_| (503, String::new())).await;
    let config = RegistryConfig::for_urls(&serve(|_| (200, "[]".into())).await.0);
    let registry = Registry::with_security(config, Security::default().with_sasl(provider.sasl()));
    let error = registry.unwrap().subjects(false).await.unwrap_err();
    assert!(error.is_retriable(), "{error}");
}

#[tokio::test]
async fn the_longest_duration_means_no_limit() {
    let (address, _) = serve(|number| (if number == 0 { 503 } else { 200 }, "[]".into())).await;
    let config = RegistryConfig::for_urls(&address)
        .with_connect_timeout(Duration::MAX)
        .with_request_timeout(Duration::MAX)
        .with_retry_timeout(Duration::MAX)
        .with_cache_age_max(Duration::MAX);
    let provider = Provider::start(|_| (200, r#"{"access_token":"t"}"#.into())).await;
    let sasl = Sasl::oauth_client_credentials(provider.config().with_timeout(Duration::MAX));
    let registry = Registry::with_security(config, Security::default().with_sasl(sasl.unwrap()));
    registry.unwrap().subjects(false).await.unwrap();
}
