//! Single sign-on with OpenID Connect: the authorization code flow with PKCE.
//!
//! Invariants:
//! - The browser keeps the state of an attempt, so any node can finish it, and an attempt costs a node no memory.
//! - An ID token needs the provider's signature and issuer, this client as its audience, and the attempt's nonce.
//! - The provider is reached only with TLS, or on loopback.
//!
//! Not here: cookies and sessions (`server/http/src/v1/session.rs`).

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use jangbu_boxed::boxed;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, ExtraTokenFields,
    PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RequestTokenError, Scope,
    StandardRevocableToken, StandardTokenResponse, TokenUrl,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use super::Rules;
use super::keys::KeySet;
use crate::config::security::SecurityConfig;
use crate::security::http::{Http, causes, is_loopback, roots};
use crate::security::principal::Principal;
use crate::security::tls::files::read_text;

const TIMEOUT: Duration = Duration::from_secs(10);
/// How long the provider's metadata is reused.
const METADATA_AGE_MAX: Duration = Duration::from_secs(60);
/// Steps that may wait for the provider at the same time. Anyone can cause them.
const STEPS_MAX: usize = 32;

type Client = oauth2::Client<
    BasicErrorResponse,
    StandardTokenResponse<IdToken, BasicTokenType>,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

#[derive(Debug, Serialize, Deserialize)]
struct IdToken {
    id_token: String,
}

impl ExtraTokenFields for IdToken {}

#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
    jwks_uri: String,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

/// Why a sign-on failed. No message contains a code, a token or a secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Rejected(String),
    #[error("the identity provider is unavailable: {0}")]
    Unavailable(String),
}

/// The identity provider, and this console as its client.
pub struct Provider {
    issuer: String,
    client_id: String,
    secret: Option<ClientSecret>,
    scopes: Vec<String>,
    principal_claim: Option<String>,
    http: Http,
    metadata: Mutex<Option<(Instant, Arc<Metadata>)>>,
    steps: Semaphore,
}

impl Provider {
    /// `None` without `oidc_issuer`. The provider is not contacted, so a node starts while it is down.
    pub(in crate::security) fn load(config: &SecurityConfig) -> Result<Option<Self>, String> {
        let Some(issuer) = config.oidc_issuer.clone() else { return Ok(None) };
        let uri = secure_uri(&issuer).map_err(|reason| format!("--oidc-issuer: {reason}"))?;
        let roots = match uri.scheme_str() {
            Some("https") => {
                roots(("--oidc-issuer", "--oidc-ca"), config.oidc_ca.as_deref(), None)?
            }
            _ => Arc::new(rustls::RootCertStore::empty()),
        };
        let secret = config.oidc_client_secret_file.as_deref().map(read_text).transpose();
        let secret = secret.map_err(|error| format!("--oidc-client-secret-file: {error}"))?;
        if secret.as_ref().is_some_and(|text| text.trim().is_empty()) {
            return Err("--oidc-client-secret-file is empty".to_owned());
        }
        let mut scopes = match config.oidc_scopes.as_slice() {
            [] => vec!["profile".to_owned(), "email".to_owned()],
            listed => listed.to_vec(),
        };
        scopes.retain(|scope| scope != "openid");
        scopes.insert(0, "openid".to_owned());
        Ok(Some(Self {
            issuer,
            client_id: config.oidc_client_id.clone().unwrap_or_default(),
            secret: secret.map(|text| ClientSecret::new(text.trim().to_owned())),
            scopes,
            principal_claim: config.oidc_principal_claim.clone(),
            http: Http::new(roots)?,
            metadata: Mutex::default(),
            steps: Semaphore::new(STEPS_MAX),
        }))
    }

    /// The URL to send the browser to, and the attempt that it must keep: secret text that fits a cookie.
    ///
    /// # Errors
    /// [`Error`].
    #[boxed]
    pub async fn begin(&self, redirect_uri: &str) -> Result<(String, String), Error> {
        let client = self.client(redirect_uri)?;
        let metadata = self.bounded(self.metadata()).await?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = CsrfToken::new_random().into_secret();
        let (url, state) = client
            .set_auth_uri(metadata.authorization_endpoint.clone())
            .authorize_url(CsrfToken::new_random)
            .add_scopes(self.scopes.iter().cloned().map(Scope::new))
            .add_extra_param("nonce", &nonce)
            .set_pkce_challenge(challenge)
            .url();
        Ok((url.into(), format!("{}.{nonce}.{}", state.secret(), verifier.secret())))
    }

    /// Redeems the `code` with which the provider has sent the browser back.
    ///
    /// # Errors
    /// [`Error`].
    #[boxed]
    pub async fn finish(
        &self,
        attempt: &str,
        code: &str,
        state: &str,
        redirect_uri: &str,
    ) -> Result<Principal, Error> {
        let rejected = |reason: &str| Error::Rejected(reason.to_owned());
        let (nonce, verifier) = match attempt.split('.').collect::<Vec<_>>()[..] {
            [expected, nonce, verifier] if expected == state => (nonce, verifier),
            _ => return Err(rejected("this browser did not begin the sign-on, or it has expired")),
        };
        let (metadata, token, keys) =
            self.bounded(self.redeem(self.client(redirect_uri)?, code, verifier)).await?;
        let audience = std::slice::from_ref(&self.client_id);
        let mut rules = Rules::new(&metadata.issuer, audience, &self.principal_claim);
        rules.validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        let invalid = |error: super::Error| {
            rejected(
                &error
                    .to_string()
                    .replace("oauth-audience", "oidc-client-id")
                    .replace("oauth-", "oidc-"),
            )
        };
        let claims = rules.claims(&token, &keys).map_err(invalid)?;
        if claims.get("nonce").and_then(Value::as_str) != Some(nonce) {
            return Err(rejected("the ID token belongs to another sign-on"));
        }
        if claims.get("azp").is_some_and(|party| *party != *self.client_id) {
            return Err(rejected("the ID token was issued to another client"));
        }
        let is_unverified =
            claims.get("email_verified").is_some_and(|it| *it != true && *it != "true");
        if rules.principal_claim == "email" && is_unverified {
            return Err(rejected("the provider has not verified the e-mail address"));
        }
        rules.principal(&claims).map_err(invalid)
    }

    fn client(&self, redirect_uri: &str) -> Result<Client, Error> {
        let invalid = |error| Error::Rejected(format!("invalid redirect URI: {error}"));
        let redirect = RedirectUrl::new(redirect_uri.to_owned()).map_err(invalid)?;
        let client = Client::new(ClientId::new(self.client_id.clone())).set_redirect_uri(redirect);
        Ok(self.secret.iter().cloned().fold(client, Client::set_client_secret))
    }

    /// The ID token for a code, and the provider's current keys.
    async fn redeem(
        &self,
        client: Client,
        code: &str,
        verifier: &str,
    ) -> Result<(Arc<Metadata>, String, KeySet), Error> {
        let metadata = self.metadata().await?;
        let methods = &metadata.token_endpoint_auth_methods_supported;
        let has_basic = methods.is_empty() || methods.iter().any(|it| it == "client_secret_basic");
        let client = client
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody })
            .set_token_uri(metadata.token_endpoint.clone());
        let exchange = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .set_pkce_verifier(PkceCodeVerifier::new(verifier.to_owned()));
        let response = exchange.request_async(&self.http).await.map_err(|error| match error {
            RequestTokenError::ServerResponse(refusal) => Error::Rejected(format!(
                "the identity provider refused the code: {}",
                refusal.error()
            )),
            error => Error::Unavailable(causes(&error)),
        })?;
        let keys = async { KeySet::parse(&self.http.get(&secure_uri(&metadata.jwks_uri)?).await?) };
        let keys =
            keys.await.map_err(|reason| Error::Unavailable(format!("its key set: {reason}")))?;
        Ok((metadata, response.extra_fields().id_token.clone(), keys))
    }

    async fn metadata(&self) -> Result<Arc<Metadata>, Error> {
        let mut kept = self.metadata.lock().await;
        if let Some((_, known)) = kept.as_ref().filter(|(at, _)| at.elapsed() < METADATA_AGE_MAX) {
            return Ok(Arc::clone(known));
        }
        let metadata = Arc::new(self.discover().await.map_err(Error::Unavailable)?);
        *kept = Some((Instant::now(), Arc::clone(&metadata)));
        Ok(metadata)
    }

    async fn discover(&self) -> Result<Metadata, String> {
        let issuer = self.issuer.trim_end_matches('/');
        let uri = secure_uri(&format!("{issuer}/.well-known/openid-configuration"))?;
        let metadata: Metadata = serde_json::from_str(&self.http.get(&uri).await?)
            .map_err(|error| format!("invalid OpenID configuration: {error}"))?;
        if metadata.issuer.trim_end_matches('/') != issuer {
            return Err(format!("its issuer is {:.200?}, not --oidc-issuer", metadata.issuer));
        }
        secure_uri(&metadata.authorization_endpoint)?;
        secure_uri(&metadata.token_endpoint)?;
        Ok(metadata)
    }

    async fn bounded<T>(&self, step: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let unavailable = |reason: &str| Error::Unavailable(reason.to_owned());
        let _turn =
            self.steps.try_acquire().map_err(|_| unavailable("too many sign-ons wait for it"))?;
        timeout(TIMEOUT, step).await.map_err(|_| unavailable("it did not respond in time"))?
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provider").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}

impl<'a> oauth2::AsyncHttpClient<'a> for Http {
    type Error = io::Error;
    type Future = futures_util::future::BoxFuture<'a, io::Result<oauth2::HttpResponse>>;

    fn call(&'a self, request: oauth2::HttpRequest) -> Self::Future {
        Box::pin(async { self.send(request).await.map_err(io::Error::other) })
    }
}

fn secure_uri(url: &str) -> Result<Uri, String> {
    let uri: Uri = url.parse().map_err(|error| format!("invalid URL: {error}"))?;
    match uri.scheme_str() {
        _ if uri.authority().is_some_and(|it| it.as_str().contains('@')) => {
            Err("a URL must not contain a user name or password".to_owned())
        }
        Some("https") => Ok(uri),
        Some("http") if is_loopback(&uri) => Ok(uri),
        _ => Err(format!("{url:.200?} is not an https URL")),
    }
}
