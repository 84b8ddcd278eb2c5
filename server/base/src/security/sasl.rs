//! Authentication by password or bearer token, for the Kafka and HTTP ports.
//!
//! Invariants:
//! - An unknown user is treated like a wrong password: the same messages, error and hashing work.
//! - No error contains a password or a token.
//! - The bootstrap user of this node's settings is accepted only while the cluster has no user.
//!
//! Not here: the Kafka requests that carry a login (`server/kafka/src/connection/authenticate.rs`).

mod bootstrap;
mod exchange;
pub(super) mod messages;
mod passwords;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use aws_lc_rs::hmac;
use jangbu_boxed::boxed;
use tokio_util::sync::CancellationToken;

use super::oauth::{AbsentClaim, KeySetFailure, Verifier};
use super::principal::Principal;
use super::scram::{self, Credential, ITERATIONS_MIN, User, Users};
use crate::config::Config;
use crate::security::rules::Rules;
pub use exchange::{Exchange, Login, Step};
use passwords::Passwords;

/// Why a login failed. The messages are safe to log and to show to the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The user is unknown or the password is wrong.
    #[error("invalid user name or password")]
    Credentials,
    /// The bearer token is not accepted.
    #[error("invalid token: {0}")]
    Token(&'static str),
    /// The bearer token is genuine, but its user or groups cannot be relied on.
    #[error("{0}")]
    Identity(&'static str),
    /// The client's message violates the mechanism.
    #[error("{0}")]
    Malformed(&'static str),
    /// The credentials were not checked, so the client should retry.
    #[error("too many logins are in progress, or the token signing keys are unavailable")]
    Busy,
}

/// A SASL mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    Plain,
    Scram(scram::Mechanism),
    OAuthBearer,
}

impl Mechanism {
    const ALL: [Self; 4] = [
        Self::Plain,
        Self::Scram(scram::Mechanism::Sha256),
        Self::Scram(scram::Mechanism::Sha512),
        Self::OAuthBearer,
    ];

    /// The name in SaslHandshake.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(mechanism) => mechanism.name(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }
}

/// Checks the credentials of clients.
pub struct Authenticator {
    mechanisms: Vec<Mechanism>,
    bootstrap: Option<(String, User)>,
    is_bootstrap_retired: AtomicBool,
    /// Derives the salts of unknown users. It is not derived from a credential, which would allow offline guessing.
    mock_key: hmac::Key,
    passwords: Passwords,
    tokens: Option<Verifier>,
}

impl Authenticator {
    /// Reads the bootstrap user and, if it is a file, the key set.
    ///
    /// # Errors
    /// A message that names the setting and the cause.
    pub fn load(config: &Config, rules: &Arc<Rules>) -> Result<Self, String> {
        let enabled = config.mechanisms();
        let mechanisms = Mechanism::ALL.into_iter().filter(|it| enabled.contains(&it.name()));
        Ok(Self {
            mechanisms: mechanisms.collect(),
            bootstrap: bootstrap::load(config)?,
            is_bootstrap_retired: AtomicBool::new(false),
            mock_key: hmac::Key::new(hmac::HMAC_SHA256, &scram::random()),
            passwords: Passwords::new()?,
            tokens: Verifier::load(config, rules)?,
        })
    }

    pub(super) fn absent_groups_claim(&self) -> Option<AbsentClaim> {
        self.tokens.as_ref()?.absent_groups_claim()
    }

    pub(super) fn key_set_failure(&self) -> Option<KeySetFailure> {
        self.tokens.as_ref()?.key_set_failure()
    }

    pub(super) async fn reload(&self) {
        if let Some(tokens) = &self.tokens {
            tokens.reload().await;
        }
    }

    /// Keeps the token signing keys current until `stop`.
    #[boxed]
    pub async fn watch(&self, stop: CancellationToken) {
        if let Some(tokens) = &self.tokens {
            stop.run_until_cancelled(tokens.watch()).await;
        }
    }

    /// The enabled mechanisms.
    pub fn mechanisms(&self) -> &[Mechanism] {
        &self.mechanisms
    }

    /// The bootstrap user of this node's settings, until it is retired.
    pub fn bootstrap(&self) -> Option<(&str, &User)> {
        let (name, user) = self.bootstrap.as_ref()?;
        (!self.is_bootstrap_retired.load(Ordering::Acquire)).then_some((name.as_str(), user))
    }

    /// Stops accepting the bootstrap user from the settings, once the cluster has stored a user.
    pub fn retire_bootstrap(&self) {
        self.is_bootstrap_retired.store(true, Ordering::Release);
    }

    /// Checks a cleartext password against both of the user's SCRAM credentials.
    ///
    /// # Errors
    /// [`Error::Credentials`], [`Error::Busy`].
    #[boxed]
    pub async fn password(
        &self,
        users: &Users,
        name: &str,
        password: &str,
    ) -> Result<Principal, Error> {
        // HMAC pads its key with zeros, so a trailing NUL would not change the hash.
        if password.is_empty() || password.contains('\0') {
            return Err(Error::Credentials);
        }
        let candidates = scram::Mechanism::ALL.map(|it| (it, self.credential(users, name, it)));
        self.passwords.check(candidates, password).await?;
        Ok(Principal::user(name))
    }

    /// The credentials for a new password, one for each SCRAM mechanism.
    ///
    /// # Errors
    /// [`Error::Busy`].
    #[boxed]
    pub async fn hash(&self, password: &str) -> Result<[(scram::Mechanism, Credential); 2], Error> {
        self.passwords.hash(password).await
    }

    /// Checks a bearer token; the result is its principal and when it expires.
    ///
    /// # Errors
    /// [`Error::Token`], [`Error::Identity`], [`Error::Busy`].
    #[boxed]
    pub async fn token(&self, token: &str) -> Result<(Principal, SystemTime), Error> {
        let tokens = self.tokens.as_ref().ok_or(Error::Token("bearer tokens are not enabled"))?;
        tokens.verify(token).await
    }

    /// The user's credential, or a mock one that looks like those of the cluster.
    fn credential(&self, users: &Users, name: &str, mechanism: scram::Mechanism) -> Credential {
        let seed = hmac::sign(&self.mock_key, format!("{},{name}", mechanism.name()).as_bytes());
        let bootstrap = self.bootstrap().filter(|(first, _)| users.is_empty() && *first == name);
        let user = users.get(name).or(bootstrap.map(|(_, user)| user));
        user.and_then(|user| user.credential(mechanism)).cloned().unwrap_or_else(|| {
            let model = users.values().next().and_then(|user| user.credential(mechanism));
            let iterations = model.map_or(ITERATIONS_MIN, |model| model.iterations);
            Credential::mock(mechanism, seed.as_ref(), iterations)
        })
    }
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator")
            .field("mechanisms", &self.mechanisms)
            .finish_non_exhaustive()
    }
}
