//! `/iceberg/v1`: the tables that the brokers keep, as a read-only Iceberg REST catalog with one namespace.
//!
//! Invariants:
//! - A table is listed with Describe on its topic, and loaded with Read, since its metadata holds column bounds.
//! - No response holds a credential: readers bring their own keys for the store.

use std::time::Duration;

use axum::Json;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use jangbu_base::config::kafka::TableConfig;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::tables;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::v1::context::{Context, catch_up, require};
use crate::v1::error::ApiError;
use crate::v1::extract::{Path, Query};

const NAMESPACE: &str = "jangbu";
const LOAD_TIMEOUT: Duration = Duration::from_secs(20);
/// Clients do not attempt what is not listed.
const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

#[derive(Debug, Deserialize)]
pub(super) struct Parameters {
    /// Lists the namespaces below this one.
    parent: Option<String>,
}

/// The specification's `ErrorModel`: a status, the name of a Java exception, and a message.
#[derive(Debug)]
pub(super) struct Failure(StatusCode, &'static str, String);

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let kind = match error.status() {
            StatusCode::BAD_REQUEST => "BadRequestException",
            StatusCode::UNAUTHORIZED => "NotAuthorizedException",
            StatusCode::FORBIDDEN => "ForbiddenException",
            StatusCode::NOT_FOUND => "NotFoundException",
            _ => "ServiceUnavailableException",
        };
        Self(error.status(), kind, error.message().to_owned())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let Self(status, kind, message) = self;
        let error = json!({"message": message, "type": kind, "code": status.as_u16()});
        (status, Json(json!({"error": error}))).into_response()
    }
}

pub(super) async fn serve(
    method: Method,
    context: Result<Context, ApiError>,
    path: Result<Path<String>, ApiError>,
    query: Result<Query<Parameters>, ApiError>,
) -> Result<Response, Failure> {
    if method != Method::GET && method != Method::HEAD {
        let text = "this catalog is read-only and issues no tokens; the brokers write its tables, \
                    as the topic config jangbu.table says";
        let kind = "UnsupportedOperationException";
        return Err(Failure(StatusCode::METHOD_NOT_ALLOWED, kind, text.to_owned()));
    }
    let (context, Path(path), Query(Parameters { parent })) = (context?, path?, query?);
    let segments: Vec<_> = path.split('/').filter(|it| !it.is_empty()).take(6).collect();
    let body = match segments[..] {
        ["v1", "config"] => json!({"defaults": {}, "overrides": {}, "endpoints": ENDPOINTS}),
        ["v1", "namespaces"] => match parent.as_deref() {
            None | Some("") => json!({"namespaces": [[NAMESPACE]]}),
            Some(NAMESPACE) => json!({"namespaces": []}),
            Some(other) => return Err(no_namespace(other)),
        },
        ["v1", "namespaces", NAMESPACE] => json!({"namespace": [NAMESPACE], "properties": {}}),
        ["v1", "namespaces", NAMESPACE, "tables"] => list(&context).await,
        ["v1", "namespaces", NAMESPACE, "tables", topic] => load(&context, topic).await?,
        // Spark asks for TABLE.snapshots as a table of the namespace jangbu.TABLE first, and needs this error to go on.
        ["v1", "namespaces", namespace, "tables", table] => {
            return Err(no_table(format!("there is no table {namespace:.249}.{table:.249}")));
        }
        ["v1", "namespaces", other, ..] if other != NAMESPACE => return Err(no_namespace(other)),
        _ => return Err(ApiError::not_found("this catalog serves no such path").into()),
    };
    Ok(match method {
        Method::HEAD => StatusCode::NO_CONTENT.into_response(),
        _ => Json(body).into_response(),
    })
}

async fn list(context: &Context) -> Value {
    catch_up(&context.broker).await;
    let entries = tables::entries(&context.broker);
    let names = entries.iter().map(|entry| &entry.topic.name);
    let visible =
        names.filter(|name| context.access.allows(Operation::Describe, Resource::Topic(name)));
    let identifiers: Vec<_> =
        visible.map(|name| json!({"namespace": [NAMESPACE], "name": name})).collect();
    json!({"identifiers": identifiers})
}

async fn load(context: &Context, name: &str) -> Result<Value, Failure> {
    catch_up(&context.broker).await;
    require(&context.access, Operation::Read, Resource::Topic(name))?;
    if context.broker.topic(name).and_then(|topic| TableConfig::of(&topic.configs)).is_none() {
        return Err(no_table(format!("there is no topic {name:.249} with jangbu.table set")));
    }
    let host = tables::host(&context.broker);
    let host = host.ok_or_else(|| ApiError::unavailable(tables::NO_STORE))?;
    let loaded = tokio::time::timeout(LOAD_TIMEOUT, host.load(name)).await;
    let loaded = loaded.unwrap_or_else(|_| Err("the store did not respond in time".to_owned()));
    let (location, metadata) = loaded.map_err(ApiError::unavailable)?.ok_or_else(|| {
        no_table(format!("the table is not written yet; see `jangbu table status {name}`"))
    })?;
    let mut body = json!({"metadata-location": location, "config": {}});
    body["metadata"] = metadata;
    Ok(body)
}

fn no_namespace(name: &str) -> Failure {
    let text = format!("there is no namespace {name:.249}; all tables are in {NAMESPACE}");
    Failure(StatusCode::NOT_FOUND, "NoSuchNamespaceException", text)
}

fn no_table(text: String) -> Failure {
    Failure(StatusCode::NOT_FOUND, "NoSuchTableException", text)
}
