//! The HTTP/1.1 transport of the schema registry client and the OAuth token client.
//!
//! Invariant: redirects are not followed and proxies are not used, so a request goes only to the URL that it names.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::ClientConfig;

use crate::config::LONGEST;

pub(crate) const AGENT: &str = concat!("jangbu-client/", env!("CARGO_PKG_VERSION"));

pub(crate) type Client =
    hyper_util::client::legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// A client for `http` and `https` URLs that keeps at most `idle_max` unused connections per host.
pub(crate) fn client(tls: ClientConfig, connect_timeout: Duration, idle_max: usize) -> Client {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(connect_timeout.min(LONGEST)));
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls);
    hyper_util::client::legacy::Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_max_idle_per_host(idle_max)
        .build(connector.https_or_http().enable_http1().wrap_connector(tcp))
}

/// TLS settings that trust no server, so that plain HTTP works on a system without root certificates.
pub(crate) fn without_roots() -> Result<ClientConfig, String> {
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let builder = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .map_err(|error| format!("cannot set up TLS: {error}"))?;
    Ok(builder.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth())
}

/// The whole body, or `None` if it has more than `limit` bytes.
pub(crate) async fn read_body(
    body: Incoming,
    limit: usize,
) -> Result<Option<Bytes>, Box<dyn Error + Send + Sync>> {
    match Limited::new(body, limit).collect().await {
        Ok(body) => Ok(Some(body.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => Ok(None),
        Err(error) => Err(error),
    }
}

/// The message of the innermost error. Those of hyper only name the phase that failed.
pub(crate) fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}
