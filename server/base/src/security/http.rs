//! The HTTP client for identity providers, Iceberg catalogs and the commands that deploy nodes.
//!
//! Invariants: a response has a bounded size; redirects are not followed. Only HTTPS requests to an identity provider or a
//! catalog use a proxy, as a tunnel, and never those to loopback.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use http_body_util::{BodyExt, Limited};
use hyper::header::ACCEPT;
use hyper::http::request;
use hyper::{Request, Response, Uri};
use jangbu_boxed::boxed;
use jangbu_wire::text::{self, UTF_8};
use reqwest::redirect::Policy;
use reqwest::{Client, NoProxy, Proxy};
use rustls::{ClientConfig, RootCertStore};

use crate::security::tls::files::{Authorities, system_roots};
use crate::security::tls::provider;

#[derive(Debug)]
pub struct Http {
    client: Client,
    /// The largest response; at first 1 MiB.
    pub bytes_max: usize,
}

impl Http {
    /// # Errors
    /// If TLS cannot be set up.
    pub fn new(roots: Arc<RootCertStore>) -> Result<Self, String> {
        Self::with_tls(trusting(roots)?)
    }

    /// # Errors
    /// If TLS cannot be set up.
    pub fn with_tls(tls: ClientConfig) -> Result<Self, String> {
        Self::build(tls, None)
    }

    /// A client that trusts the system's CAs, and follows `HTTPS_PROXY` and `NO_PROXY`.
    ///
    /// # Errors
    /// If TLS cannot be set up, or the proxy's URL is invalid.
    pub fn for_service() -> Result<Self, String> {
        Self::for_provider(system_roots())
    }

    /// A client that follows `HTTPS_PROXY` and `NO_PROXY`.
    pub(super) fn for_provider(roots: Arc<RootCertStore>) -> Result<Self, String> {
        let variable = |name: &str| {
            let values = [name.to_owned(), name.to_lowercase()].map(std::env::var);
            values.into_iter().flatten().find(|value| !value.is_empty())
        };
        match variable("HTTPS_PROXY") {
            Some(url) => Self::with_proxy(roots, &url, &variable("NO_PROXY").unwrap_or_default()),
            None => Self::new(roots),
        }
    }

    pub(super) fn with_proxy(
        roots: Arc<RootCertStore>,
        url: &str,
        exceptions: &str,
    ) -> Result<Self, String> {
        // The library's error may quote the proxy's password.
        let proxy = Proxy::https(url).map_err(|_| "HTTPS_PROXY is not a valid URL")?;
        let exceptions = NoProxy::from_string(&format!("{exceptions},localhost,127.0.0.0/8,::1"));
        Self::build(trusting(roots)?, Some(proxy.no_proxy(exceptions)))
    }

    fn build(tls: ClientConfig, proxy: Option<Proxy>) -> Result<Self, String> {
        let builder = Client::builder()
            .tls_backend_preconfigured(tls)
            .user_agent(concat!("jangbu/", env!("CARGO_PKG_VERSION")))
            .redirect(Policy::none())
            .pool_max_idle_per_host(0);
        let builder = match proxy {
            Some(proxy) => builder.proxy(proxy),
            None => builder.no_proxy(),
        };
        Ok(Self { client: builder.build().map_err(reason)?, bytes_max: 1 << 20 })
    }

    /// # Errors
    /// Why there is no complete response.
    #[boxed]
    pub async fn send(&self, request: Request<Vec<u8>>) -> Result<Response<Vec<u8>>, String> {
        let response = self.client.execute(request.try_into().map_err(reason)?).await;
        let (head, body) = Response::from(response.map_err(reason)?).into_parts();
        let body = Limited::new(body, self.bytes_max).collect().await.map_err(|it| causes(&*it))?;
        Ok(Response::from_parts(head, body.to_bytes().into()))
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

fn trusting(roots: Arc<RootCertStore>) -> Result<ClientConfig, String> {
    let tls = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    Ok(tls.with_root_certificates(roots).with_no_client_auth())
}

/// Without the URL, whose query may be a secret.
fn reason(error: reqwest::Error) -> String {
    causes(&error.without_url())
}

/// The outermost message does not say why a connection failed.
pub(super) fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Whether a request for `uri` stays on this machine.
pub fn is_loopback(uri: &Uri) -> bool {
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Fetches from a server that sends `response` once.
    async fn fetched(response: &str) -> Result<String, String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}/?key=hunter2", listener.local_addr().unwrap());
        let serve = async move {
            let mut client = BufReader::new(listener.accept().await.unwrap().0);
            while client.read_line(&mut String::new()).await.unwrap() > 2 {}
            client.write_all(response.as_bytes()).await.unwrap();
        };
        let http = Http { bytes_max: 5, ..Http::new(RootCertStore::empty().into()).unwrap() };
        let uri = uri.parse().unwrap();
        tokio::join!(http.get(&uri), serve).0
    }

    #[tokio::test]
    async fn a_response_is_bounded_and_not_redirected_and_no_error_has_the_query() {
        assert_eq!(fetched("HTTP/1.1 200 OK\r\n\r\n\u{feff}{}").await.unwrap(), "{}");
        for (response, cause) in [
            ("HTTP/1.1 200 OK\r\n\r\n123456", "length limit"),
            ("HTTP/1.1 302 Found\r\nlocation: /other\r\n\r\n", "302"),
            ("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\n1", "body"),
            ("", "closed"),
        ] {
            let error = fetched(response).await.unwrap_err();
            assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
        }
    }
}
