//! Finds out who sends an HTTP request.
//!
//! The principal is that of the `Authorization` header, else that of the session cookie, else that of the client
//! certificate, else `User:ANONYMOUS`.
//!
//! Invariant: wrong credentials fail the request; it never continues under another principal.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;

use super::connections::{Connection, LISTENER};
use super::credentials::{self, Credentials};
use super::v1::error::{ApiError, Kind};
use super::v1::session::cookie;
use super::v1::session::grant::Grant;
use super::v1::session::store::Sessions;
use jangbu_base::security::principal::Principal;
use jangbu_base::security::{Security, sasl};
use jangbu_broker::Broker;

/// Kafka's `connection.failed.authentication.delay.ms`.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// Whether the principal of a request can make a difference.
pub(super) fn is_secured(security: &Security) -> bool {
    security.http_requires_auth || security.authorizer.is_enabled()
}

/// A node that enforces ACLs without `--authorize` admits none, because the nodes to which it relays would apply grants to `User:*`.
pub(super) fn admits_anonymous(security: &Security) -> bool {
    !security.http_requires_auth && (security.config.authorize || !security.authorizer.is_enabled())
}

/// # Errors
/// 401; 503 if the credentials could not be checked.
pub(super) async fn authenticate(
    broker: &Broker,
    sessions: &Sessions,
    connection: &Connection,
    headers: &HeaderMap,
) -> Result<(Principal, Grant), ApiError> {
    let security = &broker.security;
    let credentials = credentials::parse(headers).map_err(|reason| {
        security.audit.login_failed(connection.host(), LISTENER, "unknown", None, reason);
        Kind::Unauthenticated.error(reason)
    })?;
    if let Some(credentials) = credentials {
        return verify(broker, connection, &credentials).await;
    }
    if let Some(id) = cookie::read(broker, headers) {
        return sessions.resume(broker, id).await;
    }
    let anonymous = || admits_anonymous(security).then(Principal::anonymous);
    match connection.certificate().cloned().or_else(anonymous) {
        Some(principal) => Ok((principal, Grant::default())),
        None => Err(Kind::Unauthenticated.error("authentication is required")),
    }
}

/// Checks a password or a token. A failure is audited and delayed.
///
/// # Errors
/// As for [`authenticate`].
pub(super) async fn verify(
    broker: &Broker,
    connection: &Connection,
    credentials: &Credentials<'_>,
) -> Result<(Principal, Grant), ApiError> {
    let security = &broker.security;
    let (outcome, mechanism, user, text) = match credentials {
        Credentials::Basic { user, password } => {
            let users = Arc::clone(&broker.controller.image().users);
            let outcome = security.sasl.password(&users, user, password).await;
            let outcome = outcome.map(|it| (it, Grant::by_password(security, &users, user)));
            (outcome, "Basic", Some(user.as_str()), "invalid user name or password")
        }
        Credentials::Bearer(token) => {
            let outcome = security.sasl.token(token).await;
            let outcome = outcome.map(|(principal, expiry)| (principal, Grant::until(expiry)));
            (outcome, "Bearer", None, "invalid bearer token")
        }
    };
    match outcome {
        Ok(verified) => Ok(verified),
        Err(sasl::Error::Busy) => {
            Err(ApiError::unavailable("too many logins are in progress; retry"))
        }
        Err(error) => {
            let reason = error.to_string();
            security.audit.login_failed(connection.host(), LISTENER, mechanism, user, &reason);
            tokio::time::sleep(FAILURE_DELAY).await;
            let is_genuine = matches!(error, sasl::Error::Identity(_));
            Err(Kind::Unauthenticated.error(if is_genuine { reason.as_str() } else { text }))
        }
    }
}
