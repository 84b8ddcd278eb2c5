//! Reads a response of a catalog or its token endpoint, and tells outages from refusals.
//!
//! Invariant: an error quotes only a bounded, printable part of the response, without the request's secret.

use hyper::StatusCode;
use serde_json::Value;

use crate::{Error, Result};

const MESSAGE_CHARS_MAX: usize = 300;
/// `AuthenticationTimeoutResponse` in the REST specification.
const TOKEN_EXPIRED: u16 = 419;

pub(super) struct Response {
    pub(super) status: StatusCode,
    body: Vec<u8>,
    /// What the request carried, and a server may echo.
    secret: Option<String>,
}

impl Response {
    pub(super) fn new(response: hyper::Response<Vec<u8>>, secret: Option<String>) -> Self {
        Self { status: response.status(), body: response.into_body(), secret }
    }

    pub(super) fn refuses_token(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED || self.status == TOKEN_EXPIRED
    }

    /// Fails unless the status is a success. `action` follows "cannot" in the error.
    pub(super) fn check(&self, action: &str) -> Result<()> {
        if self.status.is_success() {
            return Ok(());
        }
        let text = format!("cannot {action}: HTTP status {}{}", self.status, self.message());
        Err(match self.status.as_u16() {
            408 | 429 | 500.. => Error::Unavailable(text),
            300..=399 => Error::Invalid(format!("{text}; redirects are not followed")),
            401 | TOKEN_EXPIRED => Error::Invalid(format!("{text}; check the credentials")),
            _ => Error::Invalid(text),
        })
    }

    /// The JSON object of a successful response.
    pub(super) fn json(&self, action: &str) -> Result<Value> {
        self.check(action)?;
        let object = serde_json::from_slice(&self.body).ok().filter(Value::is_object);
        object.ok_or_else(|| malformed(action, "is not a JSON object"))
    }

    /// The metadata location and the metadata of a successful load or commit.
    pub(super) fn table(&self, action: &str) -> Result<(String, Value)> {
        let mut body = self.json(action)?;
        match (body["metadata-location"].take(), body["metadata"].take()) {
            (Value::String(location), metadata @ Value::Object(_)) => Ok((location, metadata)),
            _ => Err(malformed(action, "lacks the table's metadata or its location")),
        }
    }

    /// The explanation in an error of Iceberg, OAuth 2.0 or AWS, after a colon.
    fn message(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let fields = ["/error/message", "/error_description", "/error", "/message", "/Message"];
        let Some(text) = fields.iter().find_map(|field| body.pointer(field)?.as_str()) else {
            return String::new();
        };
        let text = match &self.secret {
            Some(secret) => text.replace(secret, "***"),
            None => text.to_owned(),
        };
        let letters = text.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
        ": ".chars().chain(letters.take(MESSAGE_CHARS_MAX)).collect()
    }
}

/// An outage, since a proxy may have responded in place of the server, and a commit may have been applied.
pub(super) fn malformed(action: &str, problem: &str) -> Error {
    Error::Unavailable(format!("cannot {action}: the response {problem}"))
}
