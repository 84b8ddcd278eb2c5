//! JSON requests to a registry, with failover between its URLs and retries.
//!
//! Invariants:
//! - Every request of the client may be repeated safely.
//! - Redirects are not followed, so credentials go only to the URL that they came with.
//! - The credentials of a `Security` with TLS are not sent to an `http` URL.

pub(super) mod stream;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, USER_AGENT};
use hyper::{Method, Request, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;

use super::endpoint::{self, Endpoint};
use super::{Error, RegistryConfig, Result};
use crate::security::sasl::TokenError;
use crate::{Security, TlsConfig, http, logging};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const ACCEPTED: &str = "application/vnd.schemaregistry.v1+json, application/json";
/// The characters of a registry's error message that are kept.
const MESSAGE_CHARS_MAX: usize = 16_384;

#[derive(Debug)]
pub(super) struct Http {
    client: http::Client,
    endpoints: Vec<Endpoint>,
    /// The index of the endpoint that is tried first.
    preferred: AtomicUsize,
    /// Until the first response, a failure to connect is taken for a wrong address and is not retried.
    has_responded: AtomicBool,
    config: RegistryConfig,
    security: Security,
}

impl Http {
    pub(super) fn new(config: RegistryConfig, security: Security) -> Result<Self> {
        let endpoints = endpoint::parse_list(&config.urls)?;
        let client = http::client(tls(&endpoints, &security)?, config.connect_timeout, usize::MAX);
        let (preferred, has_responded) = Default::default();
        Ok(Self { client, endpoints, preferred, has_responded, config, security })
    }

    pub(super) fn urls(&self) -> impl Iterator<Item = &str> {
        self.endpoints.iter().map(|endpoint| endpoint.url.as_str())
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.call(Method::GET, path, None).await
    }

    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T> {
        let (endpoint, body) = self.send(method, path, body).await?;
        let body: &[u8] = if body.is_empty() { b"null" } else { &body };
        serde_json::from_slice(body).map_err(|error| Error::BadResponse {
            url: endpoint.url.clone(),
            reason: format!("not the JSON of a schema registry: {error}"),
        })
    }

    /// Tries each URL in turn, and pauses between rounds. Returns the one that responded, and the body.
    fn send<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        body: Option<&'a Value>,
    ) -> BoxFuture<'a, Result<(&'a Endpoint, Bytes)>> {
        Box::pin(async move {
            let body = body.map(|body| Bytes::from(body.to_string()));
            let (started, count) = (Instant::now(), self.endpoints.len());
            let mut index = self.preferred.load(Ordering::Relaxed);
            let (mut attempts, mut rounds) = (0, 0);
            loop {
                let error = match self.attempt(&self.endpoints[index], &method, path, &body).await {
                    Err(error) if error.is_retriable() => error,
                    done => return done.map(|body| (&self.endpoints[index], body)),
                };
                logging::debug!(%error, path, "schema registry request failed");
                index = (index + 1) % count;
                self.preferred.store(index, Ordering::Relaxed);
                attempts += 1;
                if attempts % count == 0 {
                    rounds += 1;
                    let pause = crate::Config::default().backoff(rounds);
                    let is_late = started.elapsed() + pause > self.config.retry_timeout;
                    if is_late || !self.has_responded.load(Ordering::Relaxed) {
                        return Err(error);
                    }
                    tokio::time::sleep(pause).await;
                }
            }
        })
    }

    async fn attempt(
        &self,
        endpoint: &Endpoint,
        method: &Method,
        path: &str,
        body: &Option<Bytes>,
    ) -> Result<Bytes> {
        let url = &endpoint.url;
        let after = self.config.request_timeout;
        let late = |_| Error::Timeout { url: url.clone(), after };
        let mut is_repeated = false;
        loop {
            let mut request = Request::builder()
                .method(method)
                .uri(format!("{url}{path}"))
                .header(ACCEPT, ACCEPTED)
                .header(USER_AGENT, http::AGENT);
            if body.is_some() {
                request = request.header(CONTENT_TYPE, MEDIA_TYPE);
            }
            let authorization =
                timeout(after, self.authorization(endpoint)).await.map_err(late)??;
            if let Some(authorization) = &authorization {
                request = request.header(AUTHORIZATION, authorization);
            }
            let request = request
                .body(Full::new(body.clone().unwrap_or_default()))
                .map_err(|error| Error::InvalidArgument(format!("invalid request: {error}")))?;
            let (status, body) =
                timeout(after, self.exchange(url, request)).await.map_err(late)??;
            if status.is_success() {
                return Ok(body);
            }
            if !self.replace_token(status, authorization.as_ref()) || is_repeated {
                return Err(rejection(url, status, &body));
            }
            is_repeated = true;
        }
    }

    /// Discards a bearer token that `status` rejects. Returns whether another can be tried.
    fn replace_token(&self, status: StatusCode, sent: Option<&HeaderValue>) -> bool {
        let token = sent.and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        let (StatusCode::UNAUTHORIZED, Some(token), Some(tokens)) =
            (status, token, self.security.tokens())
        else {
            return false;
        };
        tokens.report_rejected(token);
        tokens.has_untried()
    }

    /// The URL's own credentials, or else those of the `Security`.
    async fn authorization(&self, endpoint: &Endpoint) -> Result<Option<HeaderValue>> {
        let is_downgrade = self.security.uses_tls() && !endpoint.url.starts_with("https:");
        if endpoint.authorization.is_some() || is_downgrade {
            return Ok(endpoint.authorization.clone());
        }
        let Some(sasl) = &self.security.sasl else { return Ok(None) };
        let value = sasl.http_authorization().await.map_err(|error| match error {
            TokenError::Unavailable(reason) => {
                Error::Unreachable { url: endpoint.url.clone(), reason }
            }
            error => Error::InvalidArgument(error.to_string()),
        })?;
        let mut value = HeaderValue::try_from(value)
            .map_err(|error| Error::InvalidArgument(error.to_string()))?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    async fn exchange(
        &self,
        url: &str,
        request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Bytes)> {
        if let Some(node) = &self.security.in_process {
            self.has_responded.store(true, Ordering::Relaxed);
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let (status, body) =
                node.registry(head.method.as_str(), &head.uri.to_string(), body.to_bytes()).await;
            return Ok((StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY), body));
        }
        let response =
            self.client.request(request).await.map_err(|error| unreachable(url, &error))?;
        self.has_responded.store(true, Ordering::Relaxed);
        let (status, limit) = (response.status(), self.config.response_bytes_max);
        match http::read_body(response.into_body(), limit).await {
            Ok(Some(body)) => Ok((status, body)),
            Ok(None) => Err(Error::BadResponse {
                url: url.to_owned(),
                reason: format!("the body has more than {limit} bytes"),
            }),
            Err(error) => Err(unreachable(url, &*error)),
        }
    }
}

/// The TLS settings of `security`, or else the defaults. Plain HTTP needs no root certificates.
fn tls(endpoints: &[Endpoint], security: &Security) -> Result<rustls::ClientConfig> {
    if let Some(config) = &security.tls {
        return Ok(rustls::ClientConfig::clone(config));
    }
    if endpoints.iter().any(|endpoint| endpoint.url.starts_with("https:")) {
        return TlsConfig::default()
            .load()
            .map_err(|error| Error::InvalidArgument(error.to_string()));
    }
    http::without_roots().map_err(Error::InvalidArgument)
}

fn unreachable(url: &str, error: &(dyn std::error::Error + 'static)) -> Error {
    let reason = crate::security::tls::rejection(error).unwrap_or_else(|| http::root_cause(error));
    Error::Unreachable { url: url.to_owned(), reason }
}

/// The error for a response that is not a success. Proxies and other servers send bodies of their own.
fn rejection(url: &str, status: StatusCode, body: &[u8]) -> Error {
    #[derive(Deserialize)]
    struct Body {
        error_code: u32,
        message: Option<String>,
    }
    let (code, message) = match serde_json::from_slice::<Body>(body) {
        Ok(Body { error_code, message: Some(message) }) => {
            (error_code, message.chars().take(MESSAGE_CHARS_MAX).collect())
        }
        Ok(Body { error_code, message: None }) => (error_code, format!("HTTP {status}")),
        Err(_) if status.is_redirection() || matches!(status.as_u16(), 400 | 404 | 405) => {
            return Error::BadResponse { url: url.to_owned(), reason: format!("HTTP {status}") };
        }
        Err(_) => (status.as_u16().into(), format!("HTTP {status} from {url}")),
    };
    Error::Rejected { status: status.as_u16(), code, message }
}
