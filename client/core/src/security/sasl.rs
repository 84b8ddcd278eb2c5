//! SASL credentials: a user and a password, or a source of bearer tokens.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::BoxFuture;
use zeroize::Zeroizing;

use super::scram::Hash;
use crate::Error;

/// Below Kafka's limit of 512 KiB for a frame before authentication.
pub(super) const TOKEN_BYTES_MAX: usize = 256 << 10;

/// A SASL mechanism and its credentials. Clones share them.
#[derive(Clone)]
pub struct Sasl(pub(crate) Mechanism);

#[derive(Clone)]
pub(crate) enum Mechanism {
    Plain(Arc<Password>),
    Scram(Hash, Arc<Password>),
    OAuthBearer(Tokens),
}

pub(crate) struct Password {
    pub(crate) user: String,
    pub(crate) password: Zeroizing<String>,
    /// The last salted password. Held while hashing, so that connections that open together hash once.
    salted: tokio::sync::Mutex<Option<Salted>>,
}

struct Salted {
    salt: Vec<u8>,
    iterations: NonZeroU32,
    password: Zeroizing<Vec<u8>>,
}

type Callback = dyn Fn() -> BoxFuture<'static, Result<String, String>> + Send + Sync;

#[derive(Clone)]
pub(crate) struct Tokens {
    source: TokenSource,
    extensions: BTreeMap<String, String>,
}

#[derive(Clone)]
enum TokenSource {
    Callback(Arc<Callback>),
    #[cfg(feature = "oauth")]
    Provider(Arc<super::oauth::Cache>),
}

/// Why there is no token: one variant per error that a login reports.
#[derive(Debug, Clone, thiserror::Error)]
#[cfg_attr(not(feature = "oauth"), allow(dead_code, reason = "only a provider rejects a client"))]
pub(crate) enum TokenError {
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The provider refuses the credentials or the request.
    #[error("{0}")]
    Rejected(String),
    /// The provider and the client do not accept each other's certificates.
    #[error("{0}")]
    Tls(String),
}

impl Sasl {
    /// `PLAIN`, which sends the password itself: use it with TLS.
    pub fn plain(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self(Mechanism::Plain(Password::new(user.into(), password.into())))
    }

    /// `SCRAM-SHA-256`. The broker must prove that it knows the password too.
    pub fn scram_sha_256(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self(Mechanism::Scram(Hash::Sha256, Password::new(user.into(), password.into())))
    }

    /// `SCRAM-SHA-512`. The broker must prove that it knows the password too.
    pub fn scram_sha_512(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self(Mechanism::Scram(Hash::Sha512, Password::new(user.into(), password.into())))
    }

    /// `OAUTHBEARER`, which sends the token itself: use it with TLS.
    ///
    /// `token` is called for every login, re-authentication and HTTP request, so it should cache a token while that is valid.
    /// Its time counts towards [`crate::Config::connect_timeout`]. If it fails, the broker counts as unreachable.
    ///
    /// ```
    /// let sasl = jangbu_client::Sasl::oauth_bearer(|| tokio::fs::read_to_string("/run/secrets/token"));
    /// assert_eq!(sasl.mechanism(), "OAUTHBEARER");
    /// ```
    pub fn oauth_bearer<F, E>(token: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: fmt::Display,
    {
        let callback = move || -> BoxFuture<'static, Result<String, String>> {
            let token = token();
            Box::pin(async move { token.await.map_err(|error| format!("{error:#}")) })
        };
        Self::bearer(TokenSource::Callback(Arc::new(callback)))
    }

    /// `OAUTHBEARER` with tokens from an OAuth 2.0 provider (the client credentials grant). Use it with TLS.
    ///
    /// The first login requests a token, which all connections and all clones of this value share. A login replaces it after
    /// 75 % of its lifetime; if that fails, it is used until it expires. The lifetime is the shorter of `expires_in` and a JWT's
    /// `exp`. If a broker or the schema registry rejects the token, one new token is tried.
    ///
    /// Without a valid token, a login fails with [`SecurityFailure::Authentication`](crate::SecurityFailure) if the provider
    /// rejects the request, with `SecurityFailure::Tls` if its certificate is not trusted, and otherwise with a retriable error.
    ///
    /// ```no_run
    /// use jangbu_client::{OAuthConfig, Sasl};
    ///
    /// # fn example(secret: String) -> jangbu_client::Result<()> {
    /// let provider = OAuthConfig::new("https://login.example/token", "billing", secret).with_scope("kafka");
    /// let sasl = Sasl::oauth_client_credentials(provider)?.with_extension("logicalCluster", "lkc-123")?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Invalid`] if the URL, the credentials or the TLS settings are unusable. No request is sent yet.
    #[cfg(feature = "oauth")]
    pub fn oauth_client_credentials(config: super::OAuthConfig) -> crate::Result<Self> {
        let cache = super::oauth::Cache::new(&config).map_err(Error::Invalid)?;
        Ok(Self::bearer(TokenSource::Provider(Arc::new(cache))))
    }

    fn bearer(source: TokenSource) -> Self {
        Self(Mechanism::OAuthBearer(Tokens { source, extensions: BTreeMap::new() }))
    }

    /// Adds a SASL extension (KIP-342) to each `OAUTHBEARER` login, such as Confluent Cloud's `logicalCluster` and
    /// `identityPoolId`. It replaces an extension of the same name.
    ///
    /// # Errors
    /// [`Error::Invalid`] for another mechanism, a name that is `auth` or not ASCII letters, or a value that is not printable
    /// ASCII (RFC 7628, section 3.1).
    pub fn with_extension(
        mut self,
        name: impl Into<String>,
        value: impl Into<String>,
    ) -> crate::Result<Self> {
        let (name, value) = (name.into(), value.into());
        let invalid = |reason: &str| Err(Error::Invalid(reason.to_owned()));
        let Mechanism::OAuthBearer(tokens) = &mut self.0 else {
            return invalid("SASL extensions are supported only with OAUTHBEARER");
        };
        if name.is_empty() || name == "auth" || !name.bytes().all(|it| it.is_ascii_alphabetic()) {
            return invalid("the name of a SASL extension must be ASCII letters, and not `auth`");
        }
        if value.is_empty() || !value.bytes().all(|it| it.is_ascii_graphic() || it == b' ') {
            return invalid("the value of a SASL extension must be printable ASCII, and not empty");
        }
        tokens.extensions.insert(name, value);
        Ok(self)
    }

    /// The mechanism's name in the protocol.
    pub fn mechanism(&self) -> &'static str {
        match self.0 {
            Mechanism::Plain(_) => "PLAIN",
            Mechanism::Scram(hash, _) => hash.name(),
            Mechanism::OAuthBearer(_) => "OAUTHBEARER",
        }
    }

    pub(crate) fn user(&self) -> Option<&str> {
        match &self.0 {
            Mechanism::Plain(password) | Mechanism::Scram(_, password) => Some(&password.user),
            Mechanism::OAuthBearer(_) => None,
        }
    }

    pub(crate) async fn http_authorization(&self) -> Result<String, TokenError> {
        match &self.0 {
            Mechanism::Plain(password) | Mechanism::Scram(_, password) => {
                let Password { user, password, .. } = &**password;
                if user.contains(':') {
                    let reason = "HTTP basic authentication allows no colon in a user name";
                    return Err(TokenError::Rejected(reason.into()));
                }
                let pair = Zeroizing::new(format!("{user}:{}", password.as_str()));
                Ok(format!("Basic {}", STANDARD.encode(pair.as_bytes())))
            }
            Mechanism::OAuthBearer(tokens) => {
                let token = tokens.get().await?;
                Ok(format!("Bearer {}", token.as_str()))
            }
        }
    }
}

impl fmt::Debug for Sasl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sasl")
            .field("mechanism", &self.mechanism())
            .field("user", &self.user())
            .finish_non_exhaustive()
    }
}

impl Password {
    fn new(user: String, password: String) -> Arc<Self> {
        Arc::new(Self { user, password: Zeroizing::new(password), salted: Default::default() })
    }

    /// The salted password, computed on the blocking pool unless the last login had the same parameters.
    pub(crate) async fn salted(
        &self,
        hash: Hash,
        salt: &[u8],
        iterations: NonZeroU32,
    ) -> Result<Zeroizing<Vec<u8>>, String> {
        let mut last = self.salted.lock().await;
        if let Some(last) =
            last.as_ref().filter(|it| it.salt == salt && it.iterations == iterations)
        {
            return Ok(last.password.clone());
        }
        let (password, owned_salt) = (self.password.clone(), salt.to_vec());
        let hashing = move || hash.salted(&password, &owned_salt, iterations.get());
        let password = tokio::task::spawn_blocking(hashing).await.map_err(|e| e.to_string())?;
        *last = Some(Salted { salt: salt.to_vec(), iterations, password: password.clone() });
        Ok(password)
    }
}

impl Tokens {
    pub(crate) async fn get(&self) -> Result<Zeroizing<String>, TokenError> {
        match &self.source {
            TokenSource::Callback(callback) => {
                let token =
                    callback().await.map_err(|error| format!("cannot obtain a token: {error}"));
                token
                    .and_then(|token| checked_token(&Zeroizing::new(token)))
                    .map_err(TokenError::Unavailable)
            }
            #[cfg(feature = "oauth")]
            TokenSource::Provider(cache) => cache.get().await,
        }
    }

    /// The client's first message (RFC 7628, section 3.1).
    pub(crate) fn initial_response(&self, token: &str) -> String {
        let mut message = format!("n,,\x01auth=Bearer {token}\x01");
        for (name, value) in &self.extensions {
            message.extend([name, "=", value, "\x01"]);
        }
        message + "\x01"
    }

    /// Whether the next token may be one that has not been rejected. A callback does its own caching, so that is unknown.
    pub(crate) fn has_untried(&self) -> bool {
        match &self.source {
            TokenSource::Callback(_) => false,
            #[cfg(feature = "oauth")]
            TokenSource::Provider(cache) => cache.has_untried(),
        }
    }

    /// Notes that a broker or the registry rejected `token`, so that a cached one is replaced.
    #[cfg_attr(not(feature = "oauth"), expect(unused_variables, reason = "there is no cache"))]
    pub(crate) fn report_rejected(&self, token: &str) {
        #[cfg(feature = "oauth")]
        if let TokenSource::Provider(cache) = &self.source {
            cache.report_rejected(token);
        }
    }
}

/// A token without surrounding white space, which cannot break out of a SASL message or an HTTP header.
pub(super) fn checked_token(token: &str) -> Result<Zeroizing<String>, String> {
    let token = token.trim();
    let is_printable = token.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_printable || !(1..=TOKEN_BYTES_MAX).contains(&token.len()) {
        let kib = TOKEN_BYTES_MAX >> 10;
        return Err(format!("a token must be one word of printable ASCII, of at most {kib} KiB"));
    }
    Ok(Zeroizing::new(token.to_owned()))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::Sasl;
    use crate::Security;

    fn token(token: &'static str) -> Sasl {
        Sasl::oauth_bearer(move || ready(Ok::<_, String>(token.to_owned())))
    }

    #[test]
    fn debug_output_has_no_secret() {
        for sasl in
            [Sasl::plain("a", "hunter2"), Sasl::scram_sha_512("a", "hunter2"), token("hunter2")]
        {
            let shown = format!("{:?}", Security::default().with_sasl(sasl.clone()));
            assert!(shown.contains(sasl.mechanism()) && !shown.contains("hunter2"), "{shown}");
        }
    }

    #[test]
    fn an_extension_cannot_change_the_rest_of_the_message() {
        for (name, value) in
            [("auth", "x"), ("", "x"), ("a=b", "x"), ("a", ""), ("a", "x\x01auth=y")]
        {
            assert!(token("t").with_extension(name, value).is_err(), "{name}={value}");
        }
        assert!(Sasl::plain("a", "b").with_extension("a", "b").is_err());
    }

    #[tokio::test]
    async fn credentials_become_one_http_header_or_an_error() {
        let basic = Sasl::scram_sha_256("me", "pw").http_authorization().await;
        assert_eq!(basic.unwrap(), "Basic bWU6cHc=");
        assert_eq!(token("a.b.c\r\n").http_authorization().await.unwrap(), "Bearer a.b.c");
        for bad in
            [Sasl::plain("a:b", "hunter2"), token(""), token("hunter2\r\nX: y"), token("a\x01")]
        {
            assert!(!bad.http_authorization().await.unwrap_err().to_string().contains("hunter2"));
        }
    }
}
