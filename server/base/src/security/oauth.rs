//! Verifies OAuth 2 access tokens that are signed JWTs (RFC 7519, KIP-768).
//!
//! Invariants:
//! - A token needs a signature by a public key of the configured key set, the configured issuer, and an expiry.
//! - An audience must be a configured one. A token without one needs such a `client_id`, or `oauth_allow_no_audience`.
//! - Nothing in a token chooses a URL or supplies a key.
//!
//! Not here: the user and groups in the claims (`oauth/identity.rs`); parsing the key set (`oauth/keys.rs`), fetching (`oauth/source.rs`) and refreshing it (`oauth/refresh.rs`); single sign-on (`oauth/oidc.rs`).

mod absence;
mod identity;
mod keys;
pub mod oidc;
mod refresh;
mod source;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation};
use serde_json::{Map, Value};

use super::principal::Principal;
use super::rules;
use super::sasl::Error;
use crate::config::Config;
pub use absence::AbsentClaim;
use identity::Mapping;
use keys::KeySet;
pub use refresh::KeySetFailure;
use refresh::Refreshed;
use source::Source;

/// Kafka's default for `sasl.oauthbearer.clock.skew.seconds`.
const SKEW: Duration = Duration::from_secs(30);
const TOKEN_BYTES_MAX: usize = 64 << 10;
/// Signatures checked for one token, which matters if it has no key id.
const KEYS_TRIED_MAX: usize = 8;
/// The year 10000; a later expiry is treated as this one.
const EXPIRY_MAX: Duration = Duration::from_secs(253_402_300_800);

const NOT_A_JWT: Error = Error::Token("it is not a JWT with a supported signature algorithm");
const BAD_SIGNATURE: Error = Error::Token("the signature does not match a key of the key set");

type Claims = Map<String, Value>;

/// The keys and the claims that a token must match.
pub(super) struct Verifier {
    keys: Refreshed,
    rules: Rules,
    mapping: Mapping,
}

/// What the claims of a token must be.
struct Rules {
    /// Without algorithms, which depend on the key.
    validation: Validation,
    allows_no_audience: bool,
}

impl Verifier {
    /// `None` without `oauth_jwks`. A file is read now; a URL is not, so that a node can start while its issuer is down.
    pub(super) fn load(
        config: &Config,
        access: &Arc<rules::Rules>,
    ) -> Result<Option<Self>, String> {
        let Some(location) = &config.oauth_jwks else { return Ok(None) };
        let issuer = config.oauth_issuer.as_ref().ok_or("--oauth-jwks needs --oauth-issuer")?;
        let (ca, password) = (config.oauth_ca.as_deref(), config.oauth_ca_password_file.as_deref());
        let keys = Refreshed::new(Source::new(location, ca, password)?)?;
        let mut rules = Rules::new(issuer, &config.oauth_audience);
        rules.allows_no_audience = config.oauth_allow_no_audience;
        Ok(Some(Self { keys, rules, mapping: Mapping::of_bearer_tokens(config, access) }))
    }

    /// Refreshes the key set periodically; never returns.
    pub(super) async fn watch(&self) {
        self.keys.watch().await;
    }

    pub(super) async fn reload(&self) {
        self.keys.refresh().await;
    }

    pub(super) fn key_set_failure(&self) -> Option<KeySetFailure> {
        self.keys.failure()
    }

    pub(super) fn absent_groups_claim(&self) -> Option<AbsentClaim> {
        self.mapping.absence.get()
    }

    /// The token's principal and expiry.
    pub(super) async fn verify(&self, token: &str) -> Result<(Principal, SystemTime), Error> {
        let keys = self.keys.with(header(token)?.kid.as_deref()).await?;
        let claims = self.rules.claims(token, &keys)?;
        Ok((self.mapping.principal(&[&claims])?, expiry(&claims, SystemTime::now())?))
    }
}

fn header(token: &str) -> Result<Header, Error> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(Error::Token("it is longer than 64 KiB"));
    }
    jsonwebtoken::decode_header(token).map_err(|_| NOT_A_JWT)
}

impl Rules {
    fn new(issuer: &str, audience: &[String]) -> Self {
        let mut validation = Validation::default();
        validation.algorithms.clear();
        validation.set_issuer(&[issuer]);
        validation.set_audience(audience);
        validation.set_required_spec_claims(&["exp", "iss"]);
        validation.validate_nbf = true;
        validation.leeway = SKEW.as_secs();
        Self { validation, allows_no_audience: false }
    }

    /// The claims of a token that one of `keys` has signed, and that meets these rules.
    fn claims(&self, token: &str, keys: &KeySet) -> Result<Claims, Error> {
        let Header { alg, kid, .. } = header(token)?;
        if !keys.has(kid.as_deref()) {
            return Err(Error::Token("its key id is not in the key set"));
        }
        let mut checked =
            keys.find(kid.as_deref(), alg).take(KEYS_TRIED_MAX).map(|k| self.decode(token, k, alg));
        let claims =
            checked.find(|result| !matches!(result, Err(error) if *error == BAD_SIGNATURE));
        let claims = claims.unwrap_or(Err(BAD_SIGNATURE))?;
        if claims.get("aud").is_none_or(Value::is_null) && !self.needs_no_audience(&claims) {
            return Err(Error::Token("its aud claim is missing; see --oauth-allow-no-audience"));
        }
        Ok(claims)
    }

    fn decode(&self, token: &str, key: &DecodingKey, alg: Algorithm) -> Result<Claims, Error> {
        let mut validation = self.validation.clone();
        validation.algorithms.push(alg);
        let decoded = jsonwebtoken::decode::<Claims>(token, key, &validation);
        decoded.map(|token| token.claims).map_err(|error| match error.kind() {
            ErrorKind::InvalidSignature => BAD_SIGNATURE,
            ErrorKind::ExpiredSignature => Error::Token("it has expired"),
            ErrorKind::ImmatureSignature => Error::Token("it is not valid yet"),
            ErrorKind::InvalidIssuer => Error::Token("its issuer is not --oauth-issuer"),
            ErrorKind::InvalidAudience => Error::Token("its audience is not in --oauth-audience"),
            ErrorKind::MissingRequiredClaim(_) | ErrorKind::InvalidClaimFormat(_) => {
                Error::Token("its exp, nbf, iss or aud claim is missing or invalid")
            }
            _ => NOT_A_JWT,
        })
    }

    /// Amazon Cognito's access tokens name their application in `client_id` instead.
    fn needs_no_audience(&self, claims: &Claims) -> bool {
        let client = claims.get("client_id").and_then(Value::as_str);
        let listed = client.zip(self.validation.aud.as_ref());
        self.allows_no_audience || listed.is_some_and(|(client, all)| all.contains(client))
    }
}

/// The `exp` claim. A token that is accepted only because of the clock skew lasts until the end of that allowance.
fn expiry(claims: &Claims, now: SystemTime) -> Result<SystemTime, Error> {
    let seconds = claims.get("exp").and_then(Value::as_f64).ok_or(NOT_A_JWT)?;
    let since_epoch = Duration::try_from_secs_f64(seconds.min(EXPIRY_MAX.as_secs_f64()));
    let expires = UNIX_EPOCH + since_epoch.map_err(|_| NOT_A_JWT)?;
    Ok(if expires > now { expires } else { expires + SKEW })
}
