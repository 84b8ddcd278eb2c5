//! Where the JSON Web Key Set comes from: a file, or an HTTP or HTTPS URL.
//!
//! Invariant: messages omit a URL's query.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use rustls::RootCertStore;

use super::keys::KeySet;
use crate::platform::spawn_blocking;
use crate::security::http::{Http, is_loopback, roots};
use crate::security::tls::files::read_text;

const FETCH_TIME_MAX: Duration = Duration::from_secs(5);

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
            Some("https") => roots(("--oauth-jwks", "--oauth-ca"), ca, ca_password)?,
            Some("http") => Arc::new(RootCertStore::empty()),
            _ => return Err("--oauth-jwks must be a file, or an http or https URL".into()),
        };
        if roots.is_empty() && !is_loopback(&uri) {
            return Err("--oauth-jwks is fetched without TLS, so whoever can alter that traffic \
                        can forge tokens; use an https URL or a file"
                .into());
        }
        Ok(Self::Url(uri, Box::new(Http::for_provider(roots)?)))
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
                Self::Url(uri, http) => KeySet::parse(&http.get(uri).await?),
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
