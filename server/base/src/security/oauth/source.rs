//! Where the JSON Web Key Set comes from: a file, or an HTTP or HTTPS URL.
//!
//! Invariants: a response has at most [`BYTES_MAX`] bytes; redirects are not followed; messages omit a URL's query.

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{Request, Uri, header};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::{ClientConfig, RootCertStore};

use super::keys::KeySet;
use crate::platform::spawn_blocking;
use crate::security::tls::files::{Authorities, read_text, system_roots};
use crate::security::tls::provider;

const BYTES_MAX: usize = 1 << 20;
const FETCH_TIME_MAX: Duration = Duration::from_secs(5);

type Http = Client<HttpsConnector<HttpConnector>, Empty<Bytes>>;

/// The location of a key set.
pub(super) enum Source {
    File(PathBuf),
    Url(Uri, Box<Http>),
}

impl Source {
    /// `location` is a path, or a `file:`, `http:` or `https:` URL. `ca` replaces the system's roots.
    pub(super) fn new(
        location: &str,
        ca: Option<&Path>,
        ca_password: Option<&Path>,
    ) -> Result<Self, String> {
        if let Some(path) = location.strip_prefix("file://").or(location.strip_prefix("file:")) {
            return Ok(Self::File(path.into()));
        }
        if !location.contains("://") {
            return Ok(Self::File(location.into()));
        }
        let uri: Uri = location
            .parse()
            .map_err(|error| format!("--oauth-jwks is not a valid URL: {error}"))?;
        if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
            return Err("--oauth-jwks must not contain a user name or password".into());
        }
        let roots = match uri.scheme_str() {
            Some("https") => roots(ca, ca_password)?,
            Some("http") => Arc::new(RootCertStore::empty()),
            _ => return Err("--oauth-jwks must be a file, or an http or https URL".into()),
        };
        if roots.is_empty() && !is_loopback(uri.host().unwrap_or_default()) {
            jangbu_log::warn!(
                "--oauth-jwks is fetched without TLS: whoever can alter that traffic can forge tokens"
            );
        }
        let tls = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector =
            HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1();
        let http = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(connector.build());
        Ok(Self::Url(uri, Box::new(http)))
    }

    /// Reads the key set.
    pub(super) async fn fetch(&self) -> Result<KeySet, String> {
        let fetching = async {
            match self {
                Self::File(path) => {
                    let path = path.clone();
                    let reading = spawn_blocking(move || read(&path));
                    reading.await.map_err(|error| error.to_string())?
                }
                Self::Url(uri, http) => {
                    let body = get(http, uri).await?;
                    KeySet::parse(String::from_utf8_lossy(&body).trim_start_matches('\u{feff}'))
                }
            }
        };
        let fetched = tokio::time::timeout(FETCH_TIME_MAX, fetching).await;
        fetched.map_err(|_| format!("timed out after {FETCH_TIME_MAX:?}"))?
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Url(uri, _) => {
                let authority = uri.authority().map_or("", |authority| authority.as_str());
                write!(f, "{}://{authority}{}", uri.scheme_str().unwrap_or_default(), uri.path())
            }
        }
    }
}

/// The key set in a file. Blocks.
pub(super) fn read(path: &Path) -> Result<KeySet, String> {
    KeySet::parse(&read_text(path)?)
}

async fn get(http: &Http, uri: &Uri) -> Result<Bytes, String> {
    let request = Request::get(uri.clone())
        .header(header::ACCEPT, "application/jwk-set+json, application/json")
        .header(header::USER_AGENT, concat!("jangbu/", env!("CARGO_PKG_VERSION")))
        .body(Empty::new())
        .map_err(|error| error.to_string())?;
    let response = http.request(request).await.map_err(|error| causes(&error))?;
    if !response.status().is_success() {
        return Err(format!("HTTP status {}", response.status()));
    }
    let body = Limited::new(response.into_body(), BYTES_MAX).collect().await;
    Ok(body.map_err(|error| error.to_string())?.to_bytes())
}

/// hyper's own message does not say why a connection failed.
fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn roots(ca: Option<&Path>, ca_password: Option<&Path>) -> Result<Arc<RootCertStore>, String> {
    if let Some(path) = ca {
        return Ok(Authorities::read("--oauth-ca", path, ("--oauth-ca", ca_password))?.roots);
    }
    let roots = system_roots();
    if roots.is_empty() {
        return Err(
            "the system has no CA certificates to verify --oauth-jwks; set --oauth-ca".into()
        );
    }
    Ok(roots)
}
