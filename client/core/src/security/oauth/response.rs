//! Interprets a token endpoint's response (RFC 6749, sections 5.1 and 5.2). No I/O.

use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyper::StatusCode;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::config::LONGEST;
use crate::security::sasl::checked_token;

/// Assumed if neither the response nor the token states one.
const LIFETIME: Duration = Duration::from_secs(300);
/// The characters of a provider's text that are kept.
const QUOTE_CHARS_MAX: usize = 300;

pub(super) struct Issued {
    pub(super) token: Zeroizing<String>,
    pub(super) lifetime: Duration,
}

pub(super) struct Failure {
    pub(super) reason: String,
    /// Whether the same request would fail again.
    pub(super) is_final: bool,
}

/// The reason of a failure quotes only `error` and `error_description`, without `secrets`.
pub(super) fn parse(
    status: StatusCode,
    body: &[u8],
    secrets: &[Zeroizing<String>],
) -> Result<Issued, Failure> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let error = json["error"].as_str().filter(|error| !error.is_empty());
    if status.is_success() && error.is_none() {
        return issued(&json).map_err(|reason| Failure { reason, is_final: false });
    }
    let mut reason = format!("HTTP {status}");
    if status.is_redirection() {
        reason += "; redirects are not followed";
    }
    for field in ["error", "error_description"] {
        if let Some(text) = json[field].as_str() {
            reason += &format!(", {field} {:?}", redacted(text, secrets));
        }
    }
    let is_temporary = status.is_server_error()
        || matches!(status.as_u16(), 408 | 425 | 429)
        || matches!(error, Some("temporarily_unavailable" | "server_error" | "slow_down"));
    Err(Failure { reason, is_final: !is_temporary || error == Some("invalid_client") })
}

fn issued(json: &Value) -> Result<Issued, String> {
    let token =
        json["access_token"].as_str().ok_or("the response is not JSON with an access_token")?;
    let token = checked_token(token)?;
    // A cache in front of the provider repeats `expires_in`, so only `exp` says what is left.
    let left = jwt_expiry(&token).map(time_until).transpose()?;
    let lifetime = seconds(&json["expires_in"]).into_iter().chain(left).min();
    Ok(Issued { token, lifetime: lifetime.unwrap_or(LIFETIME).min(LONGEST) })
}

/// Some providers send numbers as strings.
fn seconds(value: &Value) -> Option<Duration> {
    let seconds = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok())?;
    Duration::try_from_secs_f64(seconds).ok()
}

/// The `exp` claim, since 1970. The token is not verified: the claim only limits its use.
fn jwt_expiry(token: &str) -> Option<Duration> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?.trim_end_matches('=')).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    seconds(&claims["exp"])
}

fn time_until(expiry: Duration) -> Result<Duration, String> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    expiry.checked_sub(now).ok_or_else(|| {
        let ago = (now - expiry).as_secs();
        format!("the issued token expired {ago} s ago; check this machine's clock")
    })
}

fn redacted(text: &str, secrets: &[Zeroizing<String>]) -> String {
    let hide = |text: String, secret: &Zeroizing<String>| text.replace(secret.as_str(), "[hidden]");
    // Truncating first could leave the start of a secret.
    secrets.iter().fold(text.to_owned(), hide).chars().take(QUOTE_CHARS_MAX).collect()
}
