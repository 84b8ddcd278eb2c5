//! Extractors for paths, queries and bodies, which reject bad input with an [`ApiError`].

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::{ApiError, Kind};
use crate::Shared;
use crate::upload::Failure;
pub(crate) use crate::upload::Upload;

/// The largest body of an administrative request.
const JSON_BYTES_MAX: usize = 1 << 20;
/// The largest body with records.
pub(super) const UPLOAD_BYTES_MAX: usize = 8 << 20;

/// A JSON object of at most 1 MiB as a request body, or any JSON value as a response.
#[derive(Debug)]
pub(crate) struct Json<T>(pub T);

/// The query parameters. Unknown ones are ignored, so a handler can take several of these.
#[derive(Debug)]
pub(crate) struct Query<T>(pub T);

/// The percent-decoded path parameters.
#[derive(Debug)]
pub(crate) struct Path<T>(pub T);

/// A web page cannot send this content type to another origin without a preflight request, which is never granted.
///
/// # Errors
/// 415 unless the content type is `application/json`.
pub(crate) fn require_json(headers: &HeaderMap) -> Result<(), ApiError> {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let essence = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
    if essence.trim().eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    Err(Kind::UnsupportedMediaType.error("the Content-Type must be application/json"))
}

impl<T: DeserializeOwned> FromRequest<Shared> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, shared: &Shared) -> Result<Self, ApiError> {
        Self::read(request, shared, JSON_BYTES_MAX).await
    }
}

impl<T: DeserializeOwned> Json<T> {
    pub(super) async fn read(
        request: Request,
        shared: &Shared,
        limit: usize,
    ) -> Result<Self, ApiError> {
        let (head, body) = request.into_parts();
        let upload = shared.uploads.read(body, limit).await?;
        require_json(&head.headers)?;
        // serde would also fill a struct from an array.
        if !upload.bytes.trim_ascii_start().starts_with(b"{") {
            return Err(ApiError::invalid("the request body must be a JSON object"));
        }
        match axum::Json::from_bytes(&upload.bytes) {
            Ok(axum::Json(value)) => Ok(Self(value)),
            Err(rejection) => Err(invalid("request body", &rejection.body_text())),
        }
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        axum::Json(self.0).into_response()
    }
}

impl FromRequest<Shared> for Upload {
    type Rejection = ApiError;

    async fn from_request(request: Request, shared: &Shared) -> Result<Self, ApiError> {
        Ok(shared.uploads.read(request.into_body(), UPLOAD_BYTES_MAX).await?)
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::TooLarge { .. } => Self::too_large(failure.to_string()),
            Failure::Busy => Self::busy(failure.to_string()),
            Failure::Slow | Failure::Broken(_) => Self::invalid(failure.to_string()),
        }
    }
}

impl<T: DeserializeOwned> FromRequestParts<Shared> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(head: &mut Parts, _: &Shared) -> Result<Self, ApiError> {
        match axum::extract::Query::try_from_uri(&head.uri) {
            Ok(axum::extract::Query(value)) => Ok(Self(value)),
            Err(rejection) => Err(invalid("query", &rejection.body_text())),
        }
    }
}

impl<T: DeserializeOwned + Send> FromRequestParts<Shared> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(head: &mut Parts, shared: &Shared) -> Result<Self, ApiError> {
        match axum::extract::Path::from_request_parts(head, shared).await {
            Ok(axum::extract::Path(value)) => Ok(Self(value)),
            Err(rejection) => Err(invalid("path", &rejection.body_text())),
        }
    }
}

/// Replaces the lead-in of axum's message.
fn invalid(part: &str, text: &str) -> ApiError {
    let cause = text.split_once(": ").map_or(text, |(_, cause)| cause);
    ApiError::invalid(format!("invalid {part}: {cause}"))
}
