//! The one error type of `/api/v1`, and how Kafka's error codes map to HTTP statuses.

use std::fmt;
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::advice::Messages;
use super::cluster::links::LinkFinding;
use jangbu_broker::error_codes::denial_message;
use jangbu_broker::topics::Refusal;

/// Messages quote their input, so they are cut to this length.
const MESSAGE_BYTES_MAX: usize = 4096;

/// The body of every failed request.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ErrorBody {
    pub error: ErrorDetail,
    /// With the code `confirmation_required`: the records that the change would lose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<RecordLoss>,
    /// Why the creation or the promotion of a link is refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) obstacles: Vec<LinkFinding>,
}

/// Records of one topic that a change would delete or strand.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordLoss {
    /// Null for topics that the caller may not describe, and for the cause `offsets`.
    #[schema(required)]
    pub(crate) topic: Option<String>,
    /// `retention_time`, `retention_size`, `compaction`, `tombstones`, `tiering`, `growth`, or `offsets` if committed offsets expire sooner.
    pub(crate) cause: String,
    /// How many would be lost.
    pub(crate) records: u64,
    /// How many the topic has.
    pub(crate) total: u64,
    /// `exact`, `estimate`, `at_most`, or `unknown` if a partition could not be counted.
    pub(crate) precision: String,
    /// The same for people; its wording may change.
    pub(crate) description: String,
}

/// What went wrong.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ErrorDetail {
    /// A stable name in snake case, such as `not_found`.
    pub(crate) code: String,
    /// An explanation for people; its wording may change.
    pub(crate) message: String,
}

/// One variant per reaction of the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    InvalidRequest,
    Unauthenticated,
    Forbidden,
    ReadOnly,
    NotFound,
    MethodNotAllowed,
    Conflict,
    Unconfirmed,
    TooLarge,
    UnsupportedMediaType,
    InvalidRecord,
    TooManyRequests,
    Unavailable,
    Timeout,
    /// Also stands for a kind that only a newer peer knows.
    #[serde(other)]
    Internal,
}

impl Kind {
    fn status_and_code(self) -> (StatusCode, &'static str) {
        match self {
            Self::InvalidRequest => (StatusCode::BAD_REQUEST, "invalid_request"),
            Self::Unauthenticated => (StatusCode::UNAUTHORIZED, "unauthenticated"),
            Self::Forbidden => (StatusCode::FORBIDDEN, "forbidden"),
            Self::ReadOnly => (StatusCode::FORBIDDEN, "read_only"),
            Self::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            Self::MethodNotAllowed => (StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed"),
            Self::Conflict => (StatusCode::CONFLICT, "conflict"),
            Self::Unconfirmed => (StatusCode::CONFLICT, "confirmation_required"),
            Self::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            Self::UnsupportedMediaType => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_media_type")
            }
            Self::InvalidRecord => (StatusCode::UNPROCESSABLE_ENTITY, "invalid_record"),
            Self::TooManyRequests => (StatusCode::TOO_MANY_REQUESTS, "too_many_requests"),
            Self::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
            Self::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            Self::Timeout => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
        }
    }

    fn of(code: ResponseError) -> Self {
        use ResponseError as Code;
        match code {
            Code::TopicAuthorizationFailed
            | Code::GroupAuthorizationFailed
            | Code::ClusterAuthorizationFailed
            | Code::TransactionalIdAuthorizationFailed => Self::Forbidden,
            Code::UnknownTopicOrPartition
            | Code::UnknownTopicId
            | Code::GroupIdNotFound
            | Code::TransactionalIdNotFound
            | Code::BrokerIdNotRegistered
            | Code::ResourceNotFound => Self::NotFound,
            Code::TopicAlreadyExists
            | Code::TopicDeletionDisabled
            | Code::NonEmptyGroup
            | Code::GroupSubscribedToTopic
            | Code::UnknownMemberId
            | Code::RebalanceInProgress
            | Code::ReassignmentInProgress
            | Code::NoReassignmentInProgress
            | Code::InvalidTxnState
            | Code::InvalidUpdateVersion
            | Code::ProducerFenced
            | Code::InvalidProducerEpoch
            | Code::SecurityDisabled => Self::Conflict,
            Code::MessageTooLarge | Code::RecordListTooLarge => Self::TooLarge,
            Code::InvalidRecord | Code::InvalidTimestamp => Self::InvalidRecord,
            Code::ThrottlingQuotaExceeded => Self::TooManyRequests,
            Code::RequestTimedOut => Self::Timeout,
            Code::UnknownServerError | Code::CorruptMessage => Self::Internal,
            Code::UnsupportedVersion | Code::ConcurrentTransactions | Code::BrokerNotAvailable => {
                Self::Unavailable
            }
            code if code.is_retriable() => Self::Unavailable,
            _ => Self::InvalidRequest,
        }
    }

    pub(crate) fn error(self, message: impl Into<String>) -> ApiError {
        let mut message = message.into().without_flags();
        if let Some(end) = (MESSAGE_BYTES_MAX..message.len()).find(|i| message.is_char_boundary(*i))
        {
            message.replace_range(end.., "...");
        }
        ApiError {
            kind: self,
            message,
            kafka_code: None,
            is_in_doubt: false,
            retry_after_s: 1,
            losses: Vec::new(),
            obstacles: Vec::new(),
        }
    }
}

/// Why a request failed. Nodes relay it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiError {
    kind: Kind,
    message: String,
    kafka_code: Option<i16>,
    is_in_doubt: bool,
    retry_after_s: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    losses: Vec<RecordLoss>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    obstacles: Vec<LinkFinding>,
}

impl ApiError {
    /// 400.
    pub fn invalid(message: impl Into<String>) -> Self {
        Kind::InvalidRequest.error(message)
    }

    /// 403.
    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Kind::Forbidden.error(message)
    }

    /// 404.
    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Kind::NotFound.error(message)
    }

    /// 409.
    pub fn conflict(message: impl Into<String>) -> Self {
        Kind::Conflict.error(message)
    }

    /// 409 for a change with these losses, which the request has not accepted.
    pub(crate) fn unconfirmed(losses: Vec<RecordLoss>) -> Self {
        let each: Vec<_> = losses.iter().map(|loss| loss.description.as_str()).collect();
        let message =
            format!("set accept_loss to make a change that loses records; {}", each.join("; "));
        Self { losses, ..Kind::Unconfirmed.error(message) }
    }

    /// Adds the reasons for a link's refusal.
    pub(crate) fn with_obstacles(self, obstacles: Vec<LinkFinding>) -> Self {
        Self { obstacles, ..self }
    }

    /// 413.
    pub(crate) fn too_large(message: impl Into<String>) -> Self {
        Kind::TooLarge.error(message)
    }

    /// 422.
    pub(crate) fn invalid_record(message: impl Into<String>) -> Self {
        Kind::InvalidRecord.error(message)
    }

    /// 429.
    pub fn busy(message: impl Into<String>) -> Self {
        Kind::TooManyRequests.error(message)
    }

    /// 429 for a caller whose quota makes it wait for `pause`.
    pub(crate) fn throttled(pause: Duration) -> Self {
        let seconds = pause.as_secs() + 1;
        Self::busy(format!("the quota is exceeded; retry in {seconds} s")).retry_in(pause)
    }

    /// Sets `Retry-After` to the next second after `pause`.
    pub(crate) fn retry_in(self, pause: Duration) -> Self {
        Self { retry_after_s: pause.as_secs() + 1, ..self }
    }

    /// 500.
    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Kind::Internal.error(message)
    }

    /// 503.
    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Kind::Unavailable.error(message)
    }

    /// 504.
    pub fn timeout(message: impl Into<String>) -> Self {
        Kind::Timeout.error(message)
    }

    /// The failure that a Kafka API would report with `code`.
    pub fn kafka(code: ResponseError, message: impl Into<String>) -> Self {
        Self { kafka_code: Some(code.code()), ..Kind::of(code).error(message) }
    }

    /// Marks a failure after which the operation may still have taken effect.
    pub(crate) fn in_doubt(self) -> Self {
        Self { is_in_doubt: true, ..self }
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// The code that it was made from by [`Self::kafka`].
    pub(crate) fn kafka_error(&self) -> Option<ResponseError> {
        self.kafka_code.and_then(ResponseError::try_from_code)
    }

    pub fn status(&self) -> StatusCode {
        self.kind.status_and_code().0
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Whether the same request may succeed later. Before repeating a write, check [`Self::is_in_doubt`] too.
    pub(crate) fn is_retriable(&self) -> bool {
        matches!(self.kind, Kind::TooManyRequests | Kind::Unavailable | Kind::Timeout)
    }

    /// The value of the `Retry-After` header.
    pub(crate) fn retry_after(&self) -> HeaderValue {
        self.retry_after_s.into()
    }

    pub fn body(&self) -> ErrorBody {
        let code = self.kind.status_and_code().1.to_owned();
        let error = ErrorDetail { code, message: self.message.clone() };
        ErrorBody { error, losses: self.losses.clone(), obstacles: self.obstacles.clone() }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl From<ResponseError> for ApiError {
    fn from(code: ResponseError) -> Self {
        let message = match code {
            ResponseError::UnknownTopicOrPartition => "the topic or partition does not exist",
            ResponseError::NotController => "no controller is available; retry",
            code if Kind::of(code) == Kind::Forbidden => denial_message(code),
            code => return Self::kafka(code, format!("{code} (Kafka error {})", code.code())),
        };
        Self::kafka(code, message)
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::kafka(refusal.code, refusal.message)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if self.kind == Kind::Internal {
            jangbu_log::warn!(error = %self, "an HTTP request failed");
        }
        let mut response = (self.status(), axum::Json(self.body())).into_response();
        if self.is_retriable() && !self.is_in_doubt {
            response.headers_mut().insert(header::RETRY_AFTER, self.retry_after());
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relayed_error_keeps_its_status_and_kafka_code() {
        let error = ApiError::from(ResponseError::NotLeaderOrFollower).in_doubt();
        let relayed: ApiError =
            serde_json::from_slice(&serde_json::to_vec(&error).unwrap()).unwrap();
        assert_eq!(relayed.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(relayed.kafka_error(), Some(ResponseError::NotLeaderOrFollower));
        assert!(relayed.is_in_doubt());
    }

    #[test]
    fn a_missing_topic_is_not_retriable_although_kafka_retries_it() {
        let error = ApiError::from(ResponseError::UnknownTopicOrPartition);
        assert_eq!((error.body().error.code.as_str(), error.is_retriable()), ("not_found", false));
    }

    #[test]
    fn a_long_message_is_cut_between_characters() {
        let error = ApiError::invalid("한".repeat(MESSAGE_BYTES_MAX));
        assert!(error.message().len() < MESSAGE_BYTES_MAX + 8);
        assert!(error.message().ends_with("한..."));
    }
}
