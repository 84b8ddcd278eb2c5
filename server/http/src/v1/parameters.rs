//! Refuses query parameters that an operation does not declare, so that a misspelled filter does not select everything.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{MatchedPath, Query, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use utoipa::openapi::path::{Parameter, ParameterIn};
use utoipa::openapi::{OpenApi, RefOr};

use super::PREFIX;
use super::error::ApiError;

/// The names of the query parameters, by method and route.
#[derive(Debug)]
pub(crate) struct Declared(HashMap<(Method, String), Vec<String>>);

impl Declared {
    pub(crate) fn by(document: &OpenApi) -> Arc<Self> {
        let mut declared = HashMap::new();
        for (path, item) in &document.paths.paths {
            let operations = [
                (Method::GET, &item.get),
                (Method::POST, &item.post),
                (Method::PUT, &item.put),
                (Method::PATCH, &item.patch),
                (Method::DELETE, &item.delete),
            ];
            for (method, operation) in operations {
                let Some(operation) = operation else { continue };
                let all = operation.parameters.iter().flatten();
                let names = all.filter_map(query_name).collect();
                declared.insert((method, format!("{PREFIX}{path}")), names);
            }
        }
        Arc::new(Self(declared))
    }

    /// `_` is the usual name of a parameter that only defeats caches.
    fn refusal(&self, request: &Request) -> Option<ApiError> {
        request.uri().query()?;
        let route = request.extensions().get::<MatchedPath>()?.as_str();
        let known = self.0.get(&(request.method().clone(), route.to_owned()))?;
        let Query(given) = Query::<Vec<(String, String)>>::try_from_uri(request.uri()).ok()?;
        let (name, _) = given.iter().find(|(name, _)| name != "_" && !known.contains(name))?;
        let advice = match known.join(", ") {
            _ if route.ends_with("/records") && ["where", "key"].contains(&name.as_str()) => {
                "use /search to select records".to_owned()
            }
            names if names.is_empty() => "this request takes none".to_owned(),
            names => format!("this request takes {names}"),
        };
        Some(ApiError::invalid(format!("unknown query parameter '{name:.64}'; {advice}")))
    }
}

fn query_name(parameter: &RefOr<Parameter>) -> Option<String> {
    match parameter {
        RefOr::T(it) if it.parameter_in == ParameterIn::Query => Some(it.name.clone()),
        _ => None,
    }
}

pub(crate) async fn check(
    State(declared): State<Arc<Declared>>,
    request: Request,
    next: Next,
) -> Response {
    match declared.refusal(&request) {
        Some(error) => error.into_response(),
        None => next.run(request).await,
    }
}
