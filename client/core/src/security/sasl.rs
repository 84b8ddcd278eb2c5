//! SASL credentials: a user and a password, or a source of bearer tokens.

use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::BoxFuture;
use zeroize::Zeroizing;

use super::scram::Hash;

/// Below Kafka's limit of 512 KiB for a frame before authentication.
const TOKEN_BYTES_MAX: usize = 256 << 10;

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
pub(crate) struct Tokens(Arc<Callback>);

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
        Self(Mechanism::OAuthBearer(Tokens(Arc::new(callback))))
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

    pub(crate) async fn http_authorization(&self) -> Result<String, String> {
        match &self.0 {
            Mechanism::Plain(password) | Mechanism::Scram(_, password) => {
                let Password { user, password, .. } = &**password;
                if user.contains(':') {
                    return Err("HTTP basic authentication allows no colon in a user name".into());
                }
                let pair = Zeroizing::new(format!("{user}:{}", password.as_str()));
                Ok(format!("Basic {}", STANDARD.encode(pair.as_bytes())))
            }
            Mechanism::OAuthBearer(tokens) => {
                Ok(format!("Bearer {}", tokens.get().await?.as_str()))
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
    /// A token without surrounding white space, which cannot break out of a SASL message or an HTTP header.
    pub(crate) async fn get(&self) -> Result<Zeroizing<String>, String> {
        let token = (self.0)().await.map_err(|error| format!("cannot obtain a token: {error}"))?;
        let token = Zeroizing::new(token);
        let token = token.trim();
        let is_printable = token.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_printable || !(1..=TOKEN_BYTES_MAX).contains(&token.len()) {
            let kib = TOKEN_BYTES_MAX >> 10;
            return Err(format!(
                "a token must be one word of printable ASCII, of at most {kib} KiB"
            ));
        }
        Ok(Zeroizing::new(token.to_owned()))
    }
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

    #[tokio::test]
    async fn credentials_become_one_http_header_or_an_error() {
        let basic = Sasl::scram_sha_256("me", "pw").http_authorization().await;
        assert_eq!(basic.unwrap(), "Basic bWU6cHc=");
        assert_eq!(token("a.b.c\r\n").http_authorization().await.unwrap(), "Bearer a.b.c");
        for bad in
            [Sasl::plain("a:b", "hunter2"), token(""), token("hunter2\r\nX: y"), token("a\x01")]
        {
            assert!(!bad.http_authorization().await.unwrap_err().contains("hunter2"));
        }
    }
}
