//! A small HTTP client, for identity providers and the commands that deploy nodes.
//!
//! Invariants: a response has a bounded size; redirects are not followed. Only HTTPS requests to an identity provider use a proxy,
//! as a tunnel, and never those to loopback.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, HeaderValue, USER_AGENT};
use hyper::http::request;
use hyper::{Request, Response, Uri};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioExecutor;
use jangbu_boxed::boxed;
use jangbu_wire::text::{self, UTF_8};
use rustls::{ClientConfig, RootCertStore};

use crate::security::tls::files::{Authorities, system_roots};
use crate::security::tls::provider;

#[derive(Debug)]
pub struct Http {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    tls: ClientConfig,
    proxies: Option<Matcher>,
    /// The largest response; at first 1 MiB.
    pub bytes_max: usize,
}

impl Http {
    /// # Errors
    /// If TLS cannot be set up.
    pub fn new(roots: Arc<RootCertStore>) -> Result<Self, String> {
        let tls = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?;
        Ok(Self::with_tls(tls.with_root_certificates(roots).with_no_client_auth()))
    }

    /// A client that follows `HTTPS_PROXY` and `NO_PROXY`.
    pub(super) fn for_provider(roots: Arc<RootCertStore>) -> Result<Self, String> {
        let variable = |name: &str| {
            let values = [name.to_owned(), name.to_lowercase()].map(std::env::var);
            values.into_iter().flatten().find(|value| !value.is_empty()).unwrap_or_default()
        };
        Ok(Self::new(roots)?.with_proxy(&variable("HTTPS_PROXY"), &variable("NO_PROXY")))
    }

    pub(super) fn with_proxy(self, proxy: &str, exceptions: &str) -> Self {
        Self { proxies: Some(Matcher::builder().https(proxy).no(exceptions).build()), ..self }
    }

    pub fn with_tls(tls: ClientConfig) -> Self {
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls.clone())
            .https_or_http()
            .enable_http1();
        let mut client = Client::builder(TokioExecutor::new());
        Self {
            client: client.pool_max_idle_per_host(0).build(connector.build()),
            tls,
            proxies: None,
            bytes_max: 1 << 20,
        }
    }

    /// # Errors
    /// Why there is no complete response.
    #[boxed]
    pub async fn send(&self, mut request: Request<Vec<u8>>) -> Result<Response<Vec<u8>>, String> {
        let agent = HeaderValue::from_static(concat!("jangbu/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        let proxies = self.proxies.as_ref().filter(|_| !is_loopback(request.uri()));
        let request = request.map(Full::from);
        let response = match proxies.and_then(|proxies| proxies.intercept(request.uri())) {
            Some(proxy) => self.tunnel(&proxy, request).await,
            None => self.client.request(request).await.map_err(|error| causes(&error)),
        };
        let (head, body) = response?.into_parts();
        let body =
            Limited::new(body, self.bytes_max).collect().await.map_err(|it| it.to_string())?;
        Ok(Response::from_parts(head, body.to_bytes().into()))
    }

    async fn tunnel(
        &self,
        proxy: &Intercept,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, String> {
        if proxy.uri().scheme_str() != Some("http") {
            return Err(
                "HTTPS_PROXY must be an http:// URL, or NO_PROXY must list this host".into()
            );
        }
        let tunnel = Tunnel::new(proxy.uri().clone(), HttpConnector::new());
        let tunnel = proxy.basic_auth().cloned().into_iter().fold(tunnel, Tunnel::with_auth);
        let tls = HttpsConnectorBuilder::new().with_tls_config(self.tls.clone()).https_only();
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(tls.enable_http1().wrap_connector(tunnel));
        let response = client.request(request).await;
        response.map_err(|error| format!("through HTTPS_PROXY: {}", causes(&error)))
    }

    /// The text of a JSON document.
    pub(super) async fn get(&self, uri: &Uri) -> Result<String, String> {
        let types = "application/jwk-set+json, application/json";
        self.text(Request::get(uri.clone()).header(ACCEPT, types)).await
    }

    /// The text of a successful response to a request without a body.
    pub(super) async fn text(&self, request: request::Builder) -> Result<String, String> {
        let request = request.body(Vec::new());
        let response = self.send(request.map_err(|error| error.to_string())?).await?;
        if !response.status().is_success() {
            return Err(format!("HTTP status {}", response.status()));
        }
        text::decode(response.body(), UTF_8).map_err(|error| error.cause.to_string())
    }
}

/// hyper's own message does not say why a connection failed.
pub(super) fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

pub(super) fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default();
    host == "localhost"
        || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// The CAs that verify the server of `url_flag`: those in the file of `ca_flag`, or the system's.
pub(super) fn roots(
    (url_flag, ca_flag): (&str, &'static str),
    ca: Option<&Path>,
    ca_password: Option<&Path>,
) -> Result<Arc<RootCertStore>, String> {
    if let Some(path) = ca {
        return Ok(Authorities::read(ca_flag, path, (ca_flag, ca_password))?.roots);
    }
    let roots = system_roots();
    if roots.is_empty() {
        return Err(format!(
            "the system has no CA certificates to verify {url_flag}; set {ca_flag}"
        ));
    }
    Ok(roots)
}
