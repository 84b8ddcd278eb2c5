//! The errors of the REST Proxy API, with its codes.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::v1::error::{ApiError, Kind};
use jangbu_coordinator::schemas;

/// An error code. Its first three digits are the HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Code {
    Malformed = 400,
    Unsupported = 404,
    Unprocessable = 422,
    Denied = 40301,
    TopicNotFound = 40401,
    PartitionNotFound = 40402,
    LeaderNotAvailable = 40404,
    KeySchemaMissing = 42201,
    ValueSchemaMissing = 42202,
    Conversion = 42203,
    InvalidSchema = 42205,
    Kafka = 50002,
    RetriableKafka = 50003,
}

impl Code {
    pub(super) fn error(self, message: impl Into<String>) -> Error {
        // Bounds the message.
        let message = ApiError::invalid(message).message().to_owned();
        Error { code: self as u16, message, retry_after: None }
    }

    /// The code in the result of a record.
    pub(super) fn of_record(error: &ApiError) -> Self {
        match error.kind() {
            Kind::Forbidden => Self::Denied,
            _ if error.is_retriable() => Self::RetriableKafka,
            _ => Self::Kafka,
        }
    }
}

/// Why a request failed.
#[derive(Debug)]
pub(crate) struct Error {
    code: u16,
    message: String,
    retry_after: Option<HeaderValue>,
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        let code = match error.kind() {
            Kind::Forbidden | Kind::ReadOnly => Code::Denied as u16,
            Kind::NotFound => Code::TopicNotFound as u16,
            Kind::Unavailable | Kind::Timeout => Code::RetriableKafka as u16,
            Kind::Internal => Code::Kafka as u16,
            _ => error.status().as_u16(),
        };
        let retry_after = (error.kind() == Kind::TooManyRequests).then(|| error.retry_after());
        Self { code, message: error.message().to_owned(), retry_after }
    }
}

impl From<schemas::Error> for Error {
    fn from(error: schemas::Error) -> Self {
        let code = match error.status() {
            403 => Code::Denied,
            500.. => Code::RetriableKafka,
            _ => Code::InvalidSchema,
        };
        code.error(error.message)
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let Self { code, message, retry_after } = self;
        let status = StatusCode::from_u16(if code < 1000 { code } else { code / 100 });
        let mut response = super::respond(&json!({"error_code": code, "message": message}));
        *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        response.headers_mut().extend(retry_after.map(|value| (header::RETRY_AFTER, value)));
        response
    }
}
