//! Enforces the rule of each request's route, and adds the security headers to its response.
//!
//! In order: Origin and Host (`origin.rs`), authentication (`authenticate.rs`), the route's ACL, read-only mode, the limit
//! on requests in progress (`connections.rs`).
//!
//! Invariants:
//! - No body is read, and no topic is looked up, before the rule has passed.
//! - A node that neither requires authentication nor enforces ACLs ignores credentials.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use serde_json::json;

use super::authenticate::{authenticate, is_secured};
use super::clients::Source;
use super::connections::{Busy, Connection};
use super::routes::Rule;
use super::v1::context::starting;
use super::v1::error::{ApiError, Kind};
use super::v1::session::grant::Grant;
use super::{Shared, iceberg, keys, origin, registry};
use jangbu_base::security::acl::Resource;
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_broker::access::Access;
use jangbu_coordinator::schemas::Code;
use jangbu_panics::contained;

const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";
/// Keeps stored bytes from running as a page of this origin.
const DATA_POLICY: &str = "default-src 'none'; frame-ancestors 'none'; sandbox";
/// Lets a client check whose registry this is before it sends credentials.
const CLUSTER_ID_HEADER: &str = "jangbu-cluster-id";

/// Lets a request's panic close its connection instead of ending the process.
pub(super) async fn contain_panic(request: Request, next: Next) -> Response {
    contained(async {
        fail::fail_point!("http-request-before");
        next.run(request).await
    })
    .await
}

/// Passes an admitted request on. Once the broker runs, its extensions hold the caller's [`Access`] and [`Grant`].
pub(super) async fn guard(
    State((shared, rule)): State<(Shared, Rule)>,
    ConnectInfo(Source(connection)): ConnectInfo<Source>,
    request: Request,
    next: Next,
) -> Response {
    let (mut head, body) = request.into_parts();
    let is_console = head.headers.contains_key(origin::CONSOLE_HEADER);
    let mut response = match admit(&shared, rule, &connection, &mut head).await {
        Ok(None) => next.run(Request::from_parts(head, body)).await,
        Ok(Some(busy)) => {
            let response = serve(&shared, rule, Request::from_parts(head, body), next).await;
            response.map(|body| holding(body, busy))
        }
        Err(error) => refusal(error, rule),
    };
    if response.status() == StatusCode::UNAUTHORIZED && !is_console {
        let mut challenge = |value| {
            response.headers_mut().append(header::WWW_AUTHENTICATE, HeaderValue::from_static(value))
        };
        challenge(r#"Basic realm="jangbu", charset="UTF-8""#);
        if shared.status.security().config.oauth_jwks.is_some() {
            challenge(r#"Bearer realm="jangbu""#);
        }
    }
    if response.status() == StatusCode::UNAUTHORIZED && rule == Rule::Subjects {
        let broker = shared.status.broker();
        let id = broker.and_then(|it| it.controller.image().cluster_id.parse().ok());
        if let Some(id) = id {
            response.headers_mut().insert(CLUSTER_ID_HEADER, id);
        }
    }
    protect(response.headers_mut(), rule);
    response
}

/// An administrative change runs to its end even if its client leaves, so that it cannot skip its audit event.
async fn serve(shared: &Shared, rule: Rule, request: Request, next: Next) -> Response {
    let is_produce = matches!(segments(request.uri().path())[..], ["topics", _, "records"]);
    if rule != Rule::Api || request.method().is_safe() || is_produce {
        return next.run(request).await;
    }
    let turn = Arc::clone(&shared.changes).acquire_owned().await;
    let changing = tokio::spawn(contained(async move { (next.run(request).await, turn).0 }));
    changing.await.unwrap_or_else(|error| ApiError::internal(error.to_string()).into_response())
}

/// A request stays in progress until its response has been sent. Unlike other adapters, `map_err` keeps the length.
fn holding(body: Body, busy: Busy) -> Body {
    Body::new(body.map_err(move |error| {
        let _held = &busy;
        error
    }))
}

/// Adds the headers that restrict what a browser does with a response.
pub(super) fn protect(headers: &mut HeaderMap, rule: Rule) {
    let mut set = |name, value| headers.insert(name, HeaderValue::from_static(value));
    set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    if rule == Rule::Console {
        set(header::CONTENT_SECURITY_POLICY, PAGE_POLICY);
        set(header::REFERRER_POLICY, "same-origin");
    } else {
        set(header::CONTENT_SECURITY_POLICY, DATA_POLICY);
        if rule.is_api() {
            set(header::CACHE_CONTROL, "no-store");
        }
    }
}

/// `None` for a request that does not count as in progress, so that its connection stays evictable: one that anyone can
/// send, and a scrape, which must succeed also when the port is overloaded.
async fn admit(
    shared: &Shared,
    rule: Rule,
    connection: &Arc<Connection>,
    head: &mut Parts,
) -> Result<Option<Busy>, ApiError> {
    if rule != Rule::Open {
        shared.origins.check(head, rule, connection.host()).map_err(ApiError::forbidden)?;
    }
    if matches!(rule, Rule::Open | Rule::Console | Rule::Public) {
        return Ok(None);
    }
    let (broker, services) = (shared.status.broker(), shared.status.services());
    let (principal, grant) = match is_secured(shared.status.security()) {
        true => {
            let broker = broker.ok_or_else(|| starting(&shared.status))?;
            authenticate(broker, &services.sessions, connection, &head.headers).await?
        }
        false => (Principal::anonymous(), Grant::default()),
    };
    connection.trust();
    if let Some(broker) = broker {
        let access = broker.access(&Caller { principal, host: connection.host() });
        authorize(&access, rule, head)?;
        head.extensions.insert(access);
    }
    if services.settings.console_read_only && is_guarded_write(rule, head, &grant) {
        return Err(Kind::ReadOnly.error("this node was started with --console-read-only"));
    }
    head.extensions.insert(grant);
    if matches!(rule, Rule::Cluster(_)) {
        return Ok(None);
    }
    let full = || ApiError::busy("too many HTTP requests are in progress; retry");
    connection.begin_request().map(Some).ok_or_else(full)
}

fn authorize(access: &Access, rule: Rule, head: &Parts) -> Result<(), ApiError> {
    let principal = &access.caller().principal;
    let denied = |what: String| ApiError::forbidden(format!("{principal} is denied {what}"));
    match rule {
        Rule::Cluster(operation) => access
            .check(operation, Resource::Cluster)
            .map_err(|_| denied(format!("{operation:?} on the cluster"))),
        Rule::Topic(operation) => {
            let (topic, _) = keys::parse_path(head.uri.path()).map_err(ApiError::invalid)?;
            access
                .check(operation, Resource::Topic(&topic))
                .map_err(|_| denied(format!("{operation:?} on topic {topic:.249}")))
        }
        Rule::Open
        | Rule::Console
        | Rule::Public
        | Rule::Subjects
        | Rule::Api
        | Rule::Proxy
        | Rule::Catalog => Ok(()),
    }
}

/// The first segments of a path, still encoded. The router has removed the prefix `/api/v1`.
fn segments(path: &str) -> Vec<&str> {
    path.split('/').filter(|segment| !segment.is_empty()).take(8).collect()
}

/// Whether read-only mode refuses the request. Serializers must still be able to register their schemas.
fn is_guarded_write(rule: Rule, head: &Parts, grant: &Grant) -> bool {
    if head.method.is_safe() {
        return false;
    }
    match (rule, head.method == Method::POST, &segments(head.uri.path())[..]) {
        (Rule::Api, true, ["groups", _, "offsets", "preview"])
        | (Rule::Subjects, true, [_, "compatibility", ..] | [_, "subjects", _]) => false,
        (Rule::Subjects, ..) => grant.is_session() || origin::is_browser(&head.headers),
        _ => rule.is_api(),
    }
}

/// Each family of routes has its own error format.
fn refusal(error: ApiError, rule: Rule) -> Response {
    let (code, proxy_code) = match error.kind() {
        Kind::Unauthenticated => (Code::Unauthenticated, 40101),
        Kind::Forbidden | Kind::ReadOnly => (Code::Denied, 40301),
        Kind::InvalidRequest => (Code::BadRequest, 400),
        _ => (Code::Unavailable, error.status().as_u16()),
    };
    let is_retriable = error.is_retriable();
    let mut response = match rule {
        Rule::Api | Rule::Public => error.into_response(),
        Rule::Proxy => {
            let body = json!({"error_code": proxy_code, "message": error.message()});
            (error.status(), axum::Json(body)).into_response()
        }
        Rule::Catalog => iceberg::Failure::from(error).into_response(),
        Rule::Subjects => registry::failure(&code.error(error.message())),
        _ => (registry::status(&code.error("")), format!("{error}\n")).into_response(),
    };
    if is_retriable {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}
