//! `/api/v1/openapi.json`: the OpenAPI document, generated from the handlers.
//!
//! Handlers declare only their successes. The failures and security schemes, which all share, are added here.

use std::sync::LazyLock;

use axum::http::header;
use axum::response::IntoResponse;
use serde_json::{Map, Value, json};
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::PREFIX;
use super::error::ErrorBody;
use crate::Shared;

static DOCUMENT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document()));

#[derive(OpenApi)]
#[openapi(components(schemas(ErrorBody)))]
struct Common;

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default().routes(routes!(get_openapi))
}

/// Get this document
#[utoipa::path(get, path = "/openapi.json", tag = "session",
    responses((status = 200, description = "The OpenAPI document", body = Object)))]
async fn get_openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], DOCUMENT.as_str())
}

fn document() -> Value {
    let all = OpenApiRouter::with_openapi(Common::openapi());
    let generated = json!(all.merge(super::routes()).merge(super::public_routes()).into_openapi());
    let mut paths = Map::new();
    for (path, item) in generated["paths"].as_object().into_iter().flatten() {
        let mut item = item.clone();
        let members = item.as_object_mut().into_iter().flat_map(Map::values_mut);
        for operation in members.filter(|member| member.get("responses").is_some()) {
            operation["responses"]["4XX"] = json!({"$ref": "#/components/responses/ClientError"});
            operation["responses"]["5XX"] = json!({"$ref": "#/components/responses/ServerError"});
        }
        paths.insert(format!("{PREFIX}{path}"), item);
    }
    let failure = |description: &str| {
        let schema = json!({"$ref": "#/components/schemas/ErrorBody"});
        json!({"description": description, "content": {"application/json": {"schema": schema}}})
    };
    json!({
        "openapi": generated["openapi"],
        "info": {
            "title": "jangbu HTTP API",
            "description": "Records and administration of a jangbu cluster. Any node serves any request. \
                Times are Unix milliseconds. Credentials are needed only if the node requires them.",
            "version": "1",
        },
        "security": [{}, {"basic": []}, {"bearer": []}],
        "paths": paths,
        "components": {
            "schemas": generated["components"]["schemas"],
            "responses": {
                "ClientError": failure(
                    "400 invalid_request, 401 unauthenticated, 403 forbidden or read_only, 404 not_found, \
                     405 method_not_allowed, 409 conflict, 413 too_large, 415 unsupported_media_type, \
                     422 invalid_record, 429 too_many_requests"
                ),
                "ServerError": failure("500 internal, 503 unavailable, 504 timeout"),
            },
            "securitySchemes": {
                "basic": {"type": "http", "scheme": "basic"},
                "bearer": {"type": "http", "scheme": "bearer", "bearerFormat": "JWT"},
            },
        },
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_committed_document_is_current() {
        let path = "../../docs/openapi.json";
        if std::env::var_os("JANGBU_WRITE_OPENAPI").is_some_and(|value| value == "1") {
            std::fs::write(path, DOCUMENT.as_str()).unwrap();
        }
        let is_current = std::fs::read_to_string(path).unwrap() == *DOCUMENT;
        assert!(is_current, "run this test with JANGBU_WRITE_OPENAPI=1 to update {path}");
    }

    #[test]
    fn operation_ids_are_unique_and_references_resolve() {
        let (document, mut ids) = (document(), BTreeSet::new());
        for line in DOCUMENT.lines().map(|line| line.trim().trim_end_matches(',')) {
            if line.starts_with("\"operationId\"") {
                assert!(ids.insert(line), "{line}");
            } else if let Some(target) = line.strip_prefix("\"$ref\": \"#") {
                assert!(document.pointer(target.trim_end_matches('"')).is_some(), "{line}");
            }
        }
        assert!(ids.len() > 30, "{ids:?}");
    }
}
