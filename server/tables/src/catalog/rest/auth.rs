//! Adds credentials to the requests for a catalog, and renews OAuth 2.0 tokens.
//!
//! Invariants:
//! - Credentials travel only over HTTPS or to loopback, and the client secret only to the configured token URL.
//! - No error or `Debug` output shows a secret.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use hyper::Request;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use jangbu_base::security::http::{Http, is_loopback};
use jangbu_external::secret;
use jangbu_remote::sigv4::Signer;
use tokio::sync::Mutex;
use tokio::time::Instant;
use url::{Url, form_urlencoded};

use super::response::malformed;
use super::{exchange, routes};
use crate::{Error, Result};

/// The default of Iceberg's own clients.
const SCOPE: &str = "catalog";
/// Assumed for a token without `expires_in`, and the longest that one is reused.
const LIFETIME_SECONDS_MAX: u64 = 3600;

/// A token or a client's secret.
#[derive(Clone)]
pub enum Secret {
    /// Its value.
    Text(String),
    /// A file that is read at each use, so that it can be rotated.
    File(PathBuf),
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    fn read(&self) -> Result<String, String> {
        let text = match self {
            Self::Text(text) => text.clone(),
            Self::File(path) => secret::read(path).map_err(|error| format!("{error:#}"))?,
        };
        Ok(text.trim().to_owned())
    }
}

/// How to log in to a catalog.
#[derive(Clone)]
pub enum RestAuth {
    /// Anonymously.
    None,
    /// With a bearer token.
    Token(Secret),
    /// With tokens from the client credentials grant (RFC 6749, section 4.4).
    OAuth2 {
        /// The client's id.
        client_id: String,
        /// The client's secret.
        client_secret: Secret,
        /// By default `/v1/oauth/tokens` of the catalog.
        token_url: Option<String>,
        /// By default `catalog`.
        scope: Option<String>,
    },
    /// With AWS Signature Version 4, and the keys in the environment.
    SigV4 {
        /// Such as `eu-west-1`.
        region: String,
        /// The signing name, such as `glue` or `s3tables`.
        service: String,
    },
}

impl fmt::Debug for RestAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "None",
            Self::Token(_) => "Token",
            Self::OAuth2 { .. } => "OAuth2",
            Self::SigV4 { .. } => "SigV4",
        })
    }
}

pub(super) enum Credentials {
    None,
    Token(Secret),
    OAuth2(Box<Grant>),
    SigV4(Signer),
}

pub(super) struct Grant {
    url: Url,
    /// Without the secret.
    form: String,
    client_secret: Secret,
    /// The token, and when to replace it. Locked during a renewal, so that concurrent requests share one.
    token: Mutex<Option<(String, Instant)>>,
}

impl Credentials {
    pub(super) fn new(auth: RestAuth, catalog: &Url) -> Result<Self> {
        if !matches!(auth, RestAuth::None) {
            require_private("catalog URL", catalog)?;
        }
        Ok(match auth {
            RestAuth::None => Self::None,
            RestAuth::Token(token) => {
                bearer(&token.read().map_err(Error::Invalid)?)?;
                Self::Token(token)
            }
            RestAuth::OAuth2 { client_id, client_secret, token_url, scope } => {
                let own = || format!("{}/v1/oauth/tokens", routes::base(catalog));
                let url = routes::parse("token URL", &token_url.unwrap_or_else(own))?;
                require_private("token URL", &url)?;
                client_secret.read().map_err(Error::Invalid)?;
                let form = form_urlencoded::Serializer::new(String::new())
                    .append_pair("grant_type", "client_credentials")
                    .append_pair("client_id", &client_id)
                    .append_pair("scope", scope.as_deref().unwrap_or(SCOPE))
                    .finish();
                Self::OAuth2(Box::new(Grant { url, form, client_secret, token: Mutex::default() }))
            }
            RestAuth::SigV4 { region, service } => {
                let signer = Signer::from_env(&region, &service);
                Self::SigV4(signer.map_err(|error| Error::Invalid(error.to_string()))?)
            }
        })
    }

    /// The request with credentials, and the secret among them.
    pub(super) async fn authorize(
        &self,
        http: &Http,
        mut request: Request<Vec<u8>>,
    ) -> Result<(Request<Vec<u8>>, Option<String>)> {
        let token = match self {
            Self::None => return Ok((request, None)),
            Self::SigV4(signer) => {
                let signed = signer.sign(request).map_err(|it| Error::Invalid(it.to_string()))?;
                return Ok((signed, signer.session_token().map(str::to_owned)));
            }
            // A file can be empty or absent while it is replaced.
            Self::Token(token) => token.read().map_err(Error::Unavailable)?,
            Self::OAuth2(grant) => grant.token(http).await?,
        };
        request.headers_mut().insert(AUTHORIZATION, bearer(&token)?);
        Ok((request, Some(token)))
    }

    /// Drops a token that was refused. Returns whether the next request may get a new one.
    pub(super) async fn forget_token(&self) -> bool {
        let Self::OAuth2(grant) = self else { return matches!(self, Self::Token(Secret::File(_))) };
        *grant.token.lock().await = None;
        true
    }
}

impl Grant {
    async fn token(&self, http: &Http) -> Result<String> {
        let mut cached = self.token.lock().await;
        match &*cached {
            Some((token, due)) if Instant::now() < *due => Ok(token.clone()),
            _ => Ok(cached.insert(self.fetch(http).await?).0.clone()),
        }
    }

    async fn fetch(&self, http: &Http) -> Result<(String, Instant)> {
        // Without the query, which may be a secret.
        let server = &self.url[..url::Position::AfterPath];
        let secret = self.client_secret.read().map_err(Error::Unavailable)?;
        let form = form_urlencoded::Serializer::new(self.form.clone())
            .append_pair("client_secret", &secret)
            .finish();
        let request = Request::post(self.url.as_str())
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.into_bytes())
            .map_err(|error| Error::Invalid(format!("cannot use the token URL: {error}")))?;
        let (asked, action) = (Instant::now(), format!("get a token from {server}"));
        let secret = Some(secret).filter(|secret| !secret.is_empty());
        let body = exchange(http, server, request, secret).await?.json(&action)?;
        let token = body["access_token"].as_str().filter(|token| bearer(token).is_ok());
        let token = token.ok_or_else(|| malformed(&action, "has no usable access token"))?;
        // Some providers send the number as a string.
        let lifetime = &body["expires_in"];
        let seconds = lifetime.as_u64().or_else(|| lifetime.as_str()?.parse().ok());
        let seconds = seconds.unwrap_or(u64::MAX).min(LIFETIME_SECONDS_MAX);
        Ok((token.to_owned(), asked + Duration::from_secs(seconds) * 4 / 5))
    }
}

fn bearer(token: &str) -> Result<HeaderValue> {
    let value = HeaderValue::try_from(format!("Bearer {token}")).ok().filter(|_| !token.is_empty());
    let mut value = value.ok_or_else(|| {
        Error::Invalid("the catalog's token must be one non-empty line of text".to_owned())
    })?;
    value.set_sensitive(true);
    Ok(value)
}

fn require_private(what: &str, url: &Url) -> Result<()> {
    if url.scheme() == "https" || url.as_str().parse().is_ok_and(|uri| is_loopback(&uri)) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "the {what} must begin with https://, since credentials are sent over plain HTTP only to loopback"
    )))
}
