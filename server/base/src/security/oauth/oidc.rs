//! Single sign-on with OpenID Connect: the authorization code flow with PKCE.
//!
//! Invariants:
//! - The browser keeps the state of an attempt, so any node can finish it, and an attempt costs a node no memory.
//! - An ID token needs the provider's signature and issuer, this client as its audience, and the attempt's nonce.
//! - UserInfo counts only for the ID token's subject. If it is needed and fails, so does the sign-on.
//! - The provider is reached only with TLS, or on loopback.
//!
//! Not here: cookies and sessions (`server/http/src/v1/session.rs`).

mod secret;

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{ACCEPT, AUTHORIZATION};
use hyper::{Request, Uri};
use jangbu_boxed::boxed;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AccessToken, AuthType, AuthUrl, AuthorizationCode, ClientId, CsrfToken, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, RefreshToken, RequestTokenError, Scope, StandardRevocableToken,
    TokenResponse, TokenUrl,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use self::secret::SecretFile;
use super::identity::Mapping;
use super::keys::KeySet;
use super::{Claims, Rules};
use crate::config::Config;
use crate::security::http::{Http, causes, is_loopback, roots};
use crate::security::principal::Principal;
use crate::security::rules;

const TIMEOUT: Duration = Duration::from_secs(10);
/// How long the provider's metadata is reused.
const METADATA_AGE_MAX: Duration = Duration::from_secs(60);
/// Steps that may wait for the provider at the same time. Anyone can cause them.
const STEPS_MAX: usize = 32;

type Client = oauth2::Client<
    BasicErrorResponse,
    Tokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

/// The fields of a token response that a sign-on uses. Providers differ in the types of the others, such as `expires_in`.
#[derive(Debug, Serialize, Deserialize)]
struct Tokens {
    access_token: AccessToken,
    id_token: String,
}

impl TokenResponse for Tokens {
    type TokenType = BasicTokenType;

    fn access_token(&self) -> &AccessToken {
        &self.access_token
    }

    fn token_type(&self) -> &BasicTokenType {
        &BasicTokenType::Bearer
    }

    fn expires_in(&self) -> Option<Duration> {
        None
    }

    fn refresh_token(&self) -> Option<&RefreshToken> {
        None
    }

    fn scopes(&self) -> Option<&Vec<Scope>> {
        None
    }
}

#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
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
    secret: Option<SecretFile>,
    scopes: Vec<String>,
    mapping: Mapping,
    skips_user_info: bool,
    http: Http,
    metadata: Mutex<Option<(Instant, Arc<Metadata>)>>,
    steps: Semaphore,
}

impl Provider {
    pub(in crate::security) fn absent_groups_claim(&self) -> Option<super::AbsentClaim> {
        self.mapping.absence.get()
    }

    /// `None` without `oidc_issuer`. The provider is not contacted, so a node starts while it is down.
    pub(in crate::security) fn load(
        config: &Config,
        access: &Arc<rules::Rules>,
    ) -> Result<Option<Self>, String> {
        let Some(issuer) = config.oidc_issuer.clone() else { return Ok(None) };
        let uri = secure_uri(&issuer).map_err(|reason| format!("--oidc-issuer: {reason}"))?;
        let roots = match uri.scheme_str() {
            Some("https") => {
                roots(("--oidc-issuer", "--oidc-ca"), config.oidc_ca.as_deref(), None)?
            }
            _ => Arc::new(rustls::RootCertStore::empty()),
        };
        let secret = config.oidc_client_secret_file.as_deref().map(SecretFile::open).transpose()?;
        let mut scopes = match config.oidc_scopes.as_slice() {
            [] => vec!["profile".to_owned(), "email".to_owned()],
            listed => listed.to_vec(),
        };
        scopes.retain(|scope| scope != "openid");
        scopes.insert(0, "openid".to_owned());
        Ok(Some(Self {
            issuer,
            client_id: config.oidc_client_id.clone().unwrap_or_default(),
            secret,
            scopes,
            mapping: Mapping::of_sign_on(config, access),
            skips_user_info: config.oidc_skip_userinfo,
            http: Http::for_provider(roots)?,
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
        let (metadata, tokens, keys) =
            self.bounded(self.redeem(self.client(redirect_uri)?, code, verifier)).await?;
        let audience = std::slice::from_ref(&self.client_id);
        let mut rules = Rules::new(&metadata.issuer, audience);
        rules.validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        let claims = rules.claims(&tokens.id_token, &keys).map_err(invalid)?;
        if claims.get("nonce").and_then(Value::as_str) != Some(nonce) {
            return Err(rejected("the ID token belongs to another sign-on"));
        }
        if claims.get("azp").is_some_and(|party| *party != *self.client_id) {
            return Err(rejected("the ID token was issued to another client"));
        }
        let is_needed = !self.skips_user_info && self.mapping.needs_more_than(&claims);
        let Some(endpoint) = metadata.userinfo_endpoint.as_deref().filter(|_| is_needed) else {
            return self.mapping.principal(&[&claims]).map_err(invalid);
        };
        let asking = async {
            let info = self.user_info(endpoint, &tokens.access_token, rules, &keys).await;
            info.map_err(|reason| Error::Unavailable(format!("its UserInfo endpoint: {reason}")))
        };
        let info = self.bounded(asking).await?;
        if claims.get("sub").is_none_or(|subject| info.get("sub") != Some(subject)) {
            return Err(rejected("the provider's UserInfo is not about the user of the ID token"));
        }
        self.mapping.principal(&[&claims, &info]).map_err(invalid)
    }

    fn client(&self, redirect_uri: &str) -> Result<Client, Error> {
        let invalid = |error| Error::Rejected(format!("invalid redirect URI: {error}"));
        let redirect = RedirectUrl::new(redirect_uri.to_owned()).map_err(invalid)?;
        Ok(Client::new(ClientId::new(self.client_id.clone())).set_redirect_uri(redirect))
    }

    /// The tokens for a code, and the provider's current keys.
    async fn redeem(
        &self,
        mut client: Client,
        code: &str,
        verifier: &str,
    ) -> Result<(Arc<Metadata>, Tokens, KeySet), Error> {
        let metadata = self.metadata().await?;
        if let Some(secret) = &self.secret {
            client = client.set_client_secret(secret.current().await);
        }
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
            RequestTokenError::Request(error) => {
                Error::Unavailable(format!("its token endpoint: {error}"))
            }
            error => Error::Unavailable(causes(&error)),
        })?;
        let keys = async { KeySet::parse(&self.http.get(&secure_uri(&metadata.jwks_uri)?).await?) };
        let keys =
            keys.await.map_err(|reason| Error::Unavailable(format!("its key set: {reason}")))?;
        Ok((metadata, response, keys))
    }

    /// The claims at the UserInfo endpoint, which are JSON or a signed JWT.
    async fn user_info(
        &self,
        endpoint: &str,
        token: &AccessToken,
        mut rules: Rules,
        keys: &KeySet,
    ) -> Result<Claims, String> {
        let request = Request::get(secure_uri(endpoint)?)
            .header(ACCEPT, "application/json, application/jwt")
            .header(AUTHORIZATION, format!("Bearer {}", token.secret()));
        let text = self.http.text(request).await?;
        if text.trim_start().starts_with('{') {
            return serde_json::from_str(&text).map_err(|_| "invalid JSON".to_owned());
        }
        rules.validation.set_required_spec_claims(&["iss", "aud"]);
        rules.claims(text.trim(), keys).map_err(|error| invalid(error).to_string())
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
        Box::pin(async { self.send(request).await.and_then(in_protocol).map_err(io::Error::other) })
    }
}

/// Passes on tokens and refusals (RFC 6749, section 5). Of a provider's or a proxy's failure, only the status means anything.
fn in_protocol(response: oauth2::HttpResponse) -> Result<oauth2::HttpResponse, String> {
    let status = response.status();
    let is_refusal = || serde_json::from_slice::<BasicErrorResponse>(response.body()).is_ok();
    match status.is_success() || (status.is_client_error() && is_refusal()) {
        true => Ok(response),
        false => Err(format!("HTTP status {status}")),
    }
}

fn invalid(error: super::Error) -> Error {
    let reason = error.to_string();
    Error::Rejected(reason.replace("oauth-audience", "oidc-client-id").replace("oauth-", "oidc-"))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_in_the_protocol_is_parsed() {
        let failure = |status, body: &str| {
            in_protocol(hyper::Response::builder().status(status).body(body.into()).unwrap()).err()
        };
        assert_eq!(failure(400_u16, r#"{"error": "invalid_grant"}"#), None);
        assert_eq!(failure(500, "{}").unwrap(), "HTTP status 500 Internal Server Error");
        assert_eq!(failure(403, "<html>").unwrap(), "HTTP status 403 Forbidden");
    }
}
