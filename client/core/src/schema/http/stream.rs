//! Streamed GET requests to a node's HTTP port, with the URL syntax, TLS and credential rules of the registry client.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, USER_AGENT};
use hyper::{HeaderMap, Request};

use super::{Error, Http, RegistryConfig, Result, unreachable};
use crate::Security;

/// A client for the HTTP ports of a cluster. For the `jangbu` binary; not part of the stable API.
#[derive(Debug)]
pub struct HttpPorts(Http);

/// A response whose body is still arriving.
#[derive(Debug)]
pub struct Streamed {
    url: String,
    status: u16,
    headers: HeaderMap,
    body: Incoming,
}

impl HttpPorts {
    /// A client for comma-separated base URLs.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for an invalid URL.
    pub fn new(urls: &str, security: Security) -> Result<Self> {
        Http::new(RegistryConfig::for_urls(urls), security).map(Self)
    }

    /// The same with the certificates of `security`, but without its login.
    ///
    /// # Errors
    /// As [`HttpPorts::new`].
    pub fn anonymous(urls: &str, security: Security) -> Result<Self> {
        Self::new(urls, Security { sasl: None, ..security })
    }

    /// The base URLs, without credentials. There is at least one.
    pub fn urls(&self) -> impl Iterator<Item = &str> {
        self.0.urls()
    }

    /// Requests `path` from the URL at `index`, modulo their number. The caller bounds the time and retries.
    ///
    /// # Errors
    /// [`Error::Unreachable`], or [`Error::InvalidArgument`] if the credentials or `path` are unusable.
    pub async fn get(
        &self,
        index: usize,
        path: &str,
        last_event: Option<&str>,
    ) -> Result<Streamed> {
        let endpoint = &self.0.endpoints[index % self.0.endpoints.len()];
        let url = endpoint.url.clone();
        let mut is_repeated = false;
        let response = loop {
            let mut request =
                Request::get(format!("{url}{path}")).header(USER_AGENT, crate::http::AGENT);
            let authorization = self.0.authorization(endpoint).await?;
            if let Some(authorization) = &authorization {
                request = request.header(AUTHORIZATION, authorization);
            }
            if let Some(id) = last_event {
                request = request.header("last-event-id", id);
            }
            let request = request
                .body(Full::default())
                .map_err(|error| Error::InvalidArgument(format!("invalid request: {error}")))?;
            let response =
                self.0.client.request(request).await.map_err(|error| unreachable(&url, &error))?;
            if !self.0.replace_token(response.status(), authorization.as_ref()) || is_repeated {
                break response;
            }
            is_repeated = true;
        };
        let (head, body) = response.into_parts();
        Ok(Streamed { url, status: head.status.as_u16(), headers: head.headers, body })
    }
}

impl Streamed {
    /// The HTTP status.
    pub fn status(&self) -> u16 {
        self.status
    }

    /// The first value of a header, if it is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The next bytes of the body; `None` at its end. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if the connection breaks.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>> {
        let frame = self.body.frame().await.transpose();
        let frame = frame.map_err(|error| unreachable(&self.url, &error))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}
