//! `/api/v1/session/oidc`: single sign-on for the console.
//!
//! The provider redirects to a page of the console, whose script passes the code on. So both requests come from the console's own
//! origin, and need no exception to the origin check or to `SameSite=Strict`.

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, header};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::grant::Grant;
use super::{LOGIN_BYTES_MAX, Session, cookie, open};
use crate::Shared;
use crate::clients::Source;
use crate::connections::LISTENER;
use crate::status::Status;
use crate::v1::context::starting;
use crate::v1::error::{ApiError, Kind};
use crate::v1::extract::Json;
use jangbu_base::security::oidc::{Error, Provider};
use jangbu_base::security::principal::Caller;

/// A sign-on to begin.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewSignOn {
    /// The console's page `/ui/login`, as it is registered at the provider.
    redirect_uri: String,
}

/// Where the browser goes next.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct SignOn {
    url: String,
}

/// The provider's response.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SignOnCode {
    code: String,
    state: String,
    /// The same as at the beginning.
    redirect_uri: String,
}

/// Begin a single sign-on
///
/// Sets a cookie that lasts 15 minutes. 409 if the node has no identity provider.
#[utoipa::path(post, path = "/session/oidc", tag = "session", request_body = NewSignOn,
    responses((status = 200, description = "The provider's page", body = SignOn)))]
pub(super) async fn begin_sign_on(
    State(shared): State<Shared>,
    headers: HeaderMap,
    request: Request,
) -> Result<(HeaderMap, Json<SignOn>), ApiError> {
    let Json(new) = Json::<NewSignOn>::read(request, &shared, LOGIN_BYTES_MAX).await?;
    let broker = shared.status.broker().ok_or_else(|| starting(&shared.status))?;
    let begun = provider(&shared.status)?.begin(&new.redirect_uri).await;
    let (url, attempt) = begun.map_err(|error| failure(&error, Kind::InvalidRequest))?;
    Ok((cookie::write_attempt(broker, &headers, Some(&attempt)), Json(SignOn { url })))
}

/// Finish a single sign-on
///
/// Opens a session, as a login does.
#[utoipa::path(put, path = "/session/oidc", tag = "session", request_body = SignOnCode,
    responses((status = 200, description = "The new session", body = Session)))]
pub(super) async fn finish_sign_on(
    State(shared): State<Shared>,
    ConnectInfo(Source(connection)): ConnectInfo<Source>,
    headers: HeaderMap,
    request: Request,
) -> Result<(HeaderMap, Json<Session>), ApiError> {
    let Json(SignOnCode { code, state, redirect_uri }) =
        Json::read(request, &shared, LOGIN_BYTES_MAX).await?;
    let (status, host) = (&shared.status, connection.host());
    let broker = status.broker().ok_or_else(|| starting(status))?;
    let attempt = cookie::read_attempt(broker, &headers).unwrap_or_default();
    let principal = provider(status)?.finish(attempt, &code, &state, &redirect_uri).await;
    let principal = principal.map_err(|error| {
        broker.security.audit.login_failed(host, LISTENER, "OIDC", None, &error.to_string());
        failure(&error, Kind::Unauthenticated)
    })?;
    let (mut cookies, session) =
        open(status, &headers, Caller { principal, host }, Grant::default()).await?;
    for spent in cookie::write_attempt(broker, &headers, None).values() {
        cookies.append(header::SET_COOKIE, spent.clone());
    }
    Ok((cookies, session))
}

fn provider(status: &Status) -> Result<&Provider, ApiError> {
    let missing = || ApiError::conflict("this node has no single sign-on; see --oidc-issuer");
    status.security().oidc.as_ref().ok_or_else(missing)
}

fn failure(error: &Error, rejected: Kind) -> ApiError {
    match error {
        Error::Rejected(reason) => rejected.error(reason),
        Error::Unavailable(_) => ApiError::unavailable(error.to_string()),
    }
}
