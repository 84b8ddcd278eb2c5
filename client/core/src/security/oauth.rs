//! Bearer tokens from an OAuth 2.0 provider, by the client credentials grant (RFC 6749, section 4.4).
//!
//! Invariant: the client secret goes only to the configured URL, and appears in no error, log or `Debug` output.
//!
//! Not here: when a token is requested (`oauth/cache.rs`), the HTTP exchange (`oauth/endpoint.rs`, `oauth/response.rs`).

mod cache;
mod endpoint;
#[cfg(test)]
pub(crate) mod mock;
mod response;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

pub(super) use cache::Cache;
use zeroize::Zeroizing;

use crate::TlsConfig;
use crate::config::LONGEST;

/// A token endpoint and a client's credentials for it. See [`Sasl::oauth_client_credentials`](crate::Sasl::oauth_client_credentials).
#[derive(Clone)]
pub struct OAuthConfig {
    token_url: String,
    client_id: String,
    client_secret: Zeroizing<String>,
    authentication: OAuthClientAuthentication,
    parameters: Vec<(String, Zeroizing<String>)>,
    tls: TlsConfig,
    timeout: Option<Duration>,
    allows_http: bool,
}

/// How the client id and secret are sent to a token endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum OAuthClientAuthentication {
    /// HTTP Basic, with both form-encoded first (RFC 6749, section 2.3.1): `client_secret_basic`.
    #[default]
    Basic,
    /// HTTP Basic without that encoding, for providers that do not decode. The Java client does this by default.
    BasicUnencoded,
    /// As parameters in the request body: `client_secret_post`.
    Body,
}

impl OAuthConfig {
    /// The URL must be `https`, or `http` on a loopback address or `localhost`.
    pub fn new(
        token_url: impl Into<String>,
        client_id: impl Into<String>,
        client_secret: impl Into<String>,
    ) -> Self {
        Self {
            token_url: token_url.into(),
            client_id: client_id.into(),
            client_secret: Zeroizing::new(client_secret.into()),
            authentication: OAuthClientAuthentication::default(),
            parameters: Vec::new(),
            tls: TlsConfig::default(),
            timeout: None,
            allows_http: false,
        }
    }

    /// The scopes to request, separated by spaces. Default: none.
    #[must_use]
    pub fn with_scope(mut self, scope: impl Into<String>) -> Self {
        self.parameters.retain(|(name, _)| name != "scope");
        self.with_parameter("scope", scope)
    }

    /// Adds a parameter to the request, such as `audience` or `resource`. A name may be repeated.
    #[must_use]
    pub fn with_parameter(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.parameters.push((name.into(), Zeroizing::new(value.into())));
        self
    }

    /// How the credentials are sent. Default: [`OAuthClientAuthentication::Basic`].
    #[must_use]
    pub fn with_client_authentication(self, authentication: OAuthClientAuthentication) -> Self {
        Self { authentication, ..self }
    }

    /// The CA that signs the provider's certificate, and a client certificate. Default: the system's roots. The TLS settings for
    /// brokers do not apply to the provider.
    #[must_use]
    pub fn with_tls(self, tls: TlsConfig) -> Self {
        Self { tls, ..self }
    }

    /// The time allowed for obtaining a token, with retries, and for a login to wait for it. Keep
    /// [`Config::connect_timeout`](crate::Config::connect_timeout) above it.
    ///
    /// By default a request may take 10 s, and a login waits 4 s for it; a later login uses the result.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout.min(LONGEST)), ..self }
    }

    /// Whether an `http` URL may name any host. The secret and the tokens then cross the network unencrypted. Default: false.
    #[must_use]
    pub fn with_insecure_http(self, allowed: bool) -> Self {
        Self { allows_http: allowed, ..self }
    }
}

impl fmt::Debug for OAuthConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = endpoint::parse_url(&self.token_url).map(|url| endpoint::without_query(&url));
        f.debug_struct("OAuthConfig")
            .field("token_url", &url.as_deref().unwrap_or("[invalid]"))
            .field("client_id", &self.client_id)
            .field("authentication", &self.authentication)
            .finish_non_exhaustive()
    }
}
