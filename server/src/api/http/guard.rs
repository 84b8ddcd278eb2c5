//! Authenticates each HTTP request and enforces the rule of its route.
//!
//! The principal is that of the `Authorization` header, else that of the client certificate, else `User:ANONYMOUS`.
//!
//! Invariants:
//! - Wrong credentials fail the request; it never continues under another principal.
//! - No body is read, and no topic is looked up, before the rule has passed.
//! - A node that neither requires authentication nor enforces ACLs ignores credentials.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::clients::Source;
use super::connections::{Connection, LISTENER};
use super::credentials::{self, Credentials};
use super::routes::Rule;
use super::{Shared, keys, registry};
use crate::broker::Broker;
use crate::broker::access::Access;
use crate::coordinator::schemas::Code;
use crate::security::acl::Resource;
use crate::security::principal::{Caller, Principal};
use crate::security::{Security, sasl};

/// Kafka's `connection.failed.authentication.delay.ms`.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// Why a request does not reach its handler.
enum Refusal {
    Unauthenticated(&'static str),
    Denied(String),
    Malformed(String),
    Unavailable(&'static str),
}

/// Whether the principal of a request can make a difference.
pub(super) fn is_secured(security: &Security) -> bool {
    security.http_requires_auth || security.config.authorize
}

/// Passes an admitted request on. Once the broker runs, its extensions hold the caller's [`Access`].
pub(super) async fn guard(
    State((shared, rule)): State<(Shared, Rule)>,
    ConnectInfo(Source(connection)): ConnectInfo<Source>,
    request: Request,
    next: Next,
) -> Response {
    if rule == Rule::Open {
        return next.run(request).await;
    }
    let (mut head, body) = request.into_parts();
    match admit(&shared, rule, &connection, &head).await {
        Ok(access) => {
            if let Some(access) = access {
                head.extensions.insert(access);
            }
            next.run(Request::from_parts(head, body)).await
        }
        Err(refusal) => refusal.response(rule, shared.status.security()),
    }
}

async fn admit(
    shared: &Shared,
    rule: Rule,
    connection: &Connection,
    head: &Parts,
) -> Result<Option<Access>, Refusal> {
    let (host, broker) = (connection.host(), shared.status.broker());
    if !is_secured(shared.status.security()) {
        connection.trust();
        let caller = Caller { principal: Principal::anonymous(), host };
        return Ok(broker.map(|broker| broker.access(&caller)));
    }
    let broker = broker.ok_or(Refusal::Unavailable("the node is starting"))?;
    if is_cross_site_write(head) {
        return Err(Refusal::Denied("a web page of another origin may not write".to_owned()));
    }
    let principal = authenticate(broker, connection, head).await?;
    connection.trust();
    let denied = |what: String| Refusal::Denied(format!("{principal} is denied {what}"));
    let access = broker.access(&Caller { principal: principal.clone(), host });
    match rule {
        Rule::Open | Rule::Subjects => {}
        Rule::Cluster(operation) => access
            .check(operation, Resource::Cluster)
            .map_err(|_| denied(format!("{operation:?} on the cluster")))?,
        Rule::Topic(operation) => {
            let (topic, _) = keys::parse_path(head.uri.path()).map_err(Refusal::Malformed)?;
            access
                .check(operation, Resource::Topic(&topic))
                .map_err(|_| denied(format!("{operation:?} on topic {topic:.249}")))?;
        }
    }
    Ok(Some(access))
}

/// A browser adds remembered passwords and certificates to a form that any site submits.
fn is_cross_site_write(head: &Parts) -> bool {
    let site = head.headers.get("sec-fetch-site");
    !head.method.is_safe() && site.is_some_and(|site| site != "same-origin" && site != "none")
}

async fn authenticate(
    broker: &Broker,
    connection: &Connection,
    head: &Parts,
) -> Result<Principal, Refusal> {
    let security = &broker.security;
    let failed = |mechanism: &str, user: Option<&str>, reason: &str| {
        security.audit.login_failed(connection.host(), LISTENER, mechanism, user, reason);
    };
    let credentials = credentials::parse(&head.headers).map_err(|reason| {
        failed("unknown", None, reason);
        Refusal::Unauthenticated(reason)
    })?;
    let (outcome, mechanism, user, text) = match &credentials {
        Some(Credentials::Basic { user, password }) => {
            let users = Arc::clone(&broker.controller.image().users);
            let outcome = security.sasl.password(&users, user, password).await;
            (outcome, "Basic", Some(user.as_str()), "invalid user name or password")
        }
        Some(Credentials::Bearer(token)) => {
            let outcome = security.sasl.token(token).await.map(|(principal, _)| principal);
            (outcome, "Bearer", None, "invalid bearer token")
        }
        None => {
            let anonymous = || (!security.http_requires_auth).then(Principal::anonymous);
            let principal = connection.certificate().cloned().or_else(anonymous);
            return principal.ok_or(Refusal::Unauthenticated("authentication is required"));
        }
    };
    match outcome {
        Ok(principal) => Ok(principal),
        Err(sasl::Error::Busy) => Err(Refusal::Unavailable("too many logins are in progress")),
        Err(error) => {
            failed(mechanism, user, &error.to_string());
            tokio::time::sleep(FAILURE_DELAY).await;
            Err(Refusal::Unauthenticated(text))
        }
    }
}

impl Refusal {
    /// The registry's routes respond in its JSON format, the others in text.
    fn response(self, rule: Rule, security: &Security) -> Response {
        let error = match self {
            Self::Unauthenticated(text) => Code::Unauthenticated.error(text),
            Self::Denied(text) => Code::Denied.error(text),
            Self::Malformed(text) => Code::BadRequest.error(text),
            Self::Unavailable(text) => Code::Unavailable.error(format!("{text}; retry")),
        };
        let status = registry::status(&error);
        let mut response = match rule {
            Rule::Subjects => registry::failure(&error),
            _ => (status, error.message + "\n").into_response(),
        };
        let mut add = |name, value| {
            response.headers_mut().append(name, HeaderValue::from_static(value));
        };
        if status == StatusCode::SERVICE_UNAVAILABLE {
            add(header::RETRY_AFTER, "1");
        } else if status == StatusCode::UNAUTHORIZED {
            add(header::WWW_AUTHENTICATE, r#"Basic realm="jangbu", charset="UTF-8""#);
            if security.config.oauth_jwks.is_some() {
                add(header::WWW_AUTHENTICATE, r#"Bearer realm="jangbu""#);
            }
        }
        response
    }
}
