//! Keys over HTTP: `GET /topics/{topic}/keys/{key}`, and `GET /topics/{topic}/keys?prefix=` for a list.
//!
//! Any node responds: it asks the one that leads. Keys and topics are percent-encoded bytes, which need not be UTF-8.
//!
//! Not here: what is asked for (`keys/query.rs`), how records look in JSON (`keys/json.rs`), the response itself
//! (`lookup.rs`).

mod json;
mod query;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{self, IntoResponse};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::Shared;
use jangbu_base::protocol::proto::get::get_request::Wanted;
use jangbu_base::protocol::proto::get::{GetRequest, GetResponse, KeyRecord};
use jangbu_base::resources::responses::Reserved;
use jangbu_broker::Broker;
use jangbu_broker::lookup::{self, Partitioner, Searched};
use jangbu_controller::Topic;
pub(super) use query::parse_path;
use query::{Format, Params, encode};

/// Bytes of a list of keys, about.
const LIST_BYTES: usize = 1 << 20;
/// A response from this size on holds memory.
const SMALL_BYTES: usize = 16 << 10;

const PARTITION: &str = "x-jangbu-partition";
const OFFSET: &str = "x-jangbu-offset";
const TIMESTAMP: &str = "x-jangbu-timestamp";
const TEXT: &str = "text/plain; charset=utf-8";
const HIGH_WATERMARK: &str = "x-jangbu-high-watermark";
const TOMBSTONE: &str = "x-jangbu-tombstone";
const WARNING: &str = "x-jangbu-warning";

/// Why there is no value: a status and a sentence.
struct Problem {
    status: StatusCode,
    text: String,
}

/// A response, before there is memory for it.
type Response = axum::http::Response<Bytes>;
type Outcome = Result<Response, Problem>;

impl Problem {
    fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }

    fn bad(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    /// What Kafka's error code is over HTTP.
    fn of(response: &GetResponse) -> Self {
        let code = i16::try_from(response.error).ok().and_then(ResponseError::try_from_code);
        let status = match code {
            Some(ResponseError::UnknownTopicOrPartition) => StatusCode::NOT_FOUND,
            Some(ResponseError::InvalidConfig) => StatusCode::CONFLICT,
            Some(ResponseError::InvalidRequest) => StatusCode::BAD_REQUEST,
            Some(ResponseError::RequestTimedOut) => StatusCode::GATEWAY_TIMEOUT,
            Some(code) if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, response.message.clone())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> response::Response {
        let mut response = (self.status, self.text + "\n").into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

/// `GET /topics/{topic}/keys/{key}`.
pub(super) async fn get(
    State(shared): State<Shared>,
    uri: Uri,
    headers: HeaderMap,
) -> response::Response {
    respond(&shared, || one(&shared, &uri, &headers)).await
}

/// `GET /topics/{topic}/keys`.
pub(super) async fn list(State(shared): State<Shared>, uri: Uri) -> response::Response {
    respond(&shared, || all(&shared, &uri)).await
}

/// Takes memory for a response until it is sent, unless it is small. Nobody waits for memory holding a response: it is made again.
async fn respond<F>(shared: &Shared, make: impl Fn() -> F) -> response::Response
where
    F: Future<Output = Outcome>,
{
    let mut reserved = None;
    loop {
        let made = match make().await {
            Ok(made) => made,
            Err(problem) => return problem.into_response(),
        };
        let bytes = made.body().len();
        let Some(broker) = shared.status.broker().filter(|_| bytes >= SMALL_BYTES) else {
            return made.map(Body::from);
        };
        if let Some(reserved) = reserved.or_else(|| broker.response_memory.reserve_now(bytes)) {
            return with_reservation(Arc::clone(broker), made, reserved);
        }
        drop(made);
        reserved = Some(broker.response_memory.reserve(bytes).await);
    }
}

fn broker(shared: &Shared) -> Result<Arc<Broker>, Problem> {
    let starting = || Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the node is starting");
    shared.status.broker().cloned().ok_or_else(starting)
}

fn find_topic(broker: &Broker, name: &str) -> Result<Arc<Topic>, Problem> {
    let missing = || Problem::new(StatusCode::NOT_FOUND, format!("topic {name} does not exist"));
    broker.topic(name).ok_or_else(missing)
}

async fn one(shared: &Shared, uri: &Uri, headers: &HeaderMap) -> Outcome {
    let broker = broker(shared)?;
    let (name, key) = parse_path(uri.path()).map_err(Problem::bad)?;
    let key = key.unwrap_or_default();
    let params = Params::parse(uri.query().unwrap_or_default(), query::OF_KEY);
    let params = params.map_err(Problem::bad)?;
    let topic = find_topic(&broker, &name)?;
    let found =
        search(&broker, &topic, key, &params).await.map_err(|refusal| Problem::of(&refusal))?;
    let format = params.format.unwrap_or_else(|| accepted(headers));
    let (partition, warning) = (found.partition, found.warning());
    let place = Place { topic: name, id: topic.id, partition, format, warning };
    let Some((_, newest)) = found.records.first() else {
        return Ok(place.missing(&found, params.partitioner.is_some()));
    };
    if params.history.is_some() {
        let body = json::history(&place, &found, format == Format::Base64);
        return Ok(place.found(None, found.high_watermark, body, json::TYPE));
    }
    let Some(value) = newest.value.clone() else {
        return Ok(place.deleted(newest, found.high_watermark));
    };
    if is_known(headers, &place.tag(newest)) {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        place.describe(&mut response, Some(newest), found.high_watermark);
        return Ok(response);
    }
    let (body, content_type) = match format {
        Format::Raw => (value, "application/octet-stream"),
        Format::Base64 => (jangbu_base::protocol::bytes_in_json::base64(&value).into(), TEXT),
        Format::Json => (json::one(&place, newest, found.high_watermark), json::TYPE),
    };
    Ok(place.found(Some(newest), found.high_watermark, body, content_type))
}

/// Asks the partition that `params` name, directly or by a partitioner, or else every partition.
async fn search(
    broker: &Broker,
    topic: &Topic,
    key: Bytes,
    params: &Params,
) -> Result<Searched, GetResponse> {
    let (count, partitioner) = (topic.partitions.len(), params.partitioner);
    let hashed = || partitioner.unwrap_or(Partitioner::Murmur2).partition(&key, count);
    let request = GetRequest {
        topic: topic.name.to_string(),
        partition: params.partition.unwrap_or_else(hashed),
        wanted: Some(Wanted::Key(key)),
        limit: params.history.unwrap_or(1),
        ..params.request()
    };
    if count == 1 || params.partition.is_some() || partitioner.is_some() {
        return lookup::search_one(broker, request).await;
    }
    lookup::search_all(broker, request, i32::try_from(count).unwrap_or(i32::MAX)).await
}

/// Partition after partition, until there are enough.
async fn all(shared: &Shared, uri: &Uri) -> Outcome {
    let broker = broker(shared)?;
    let (name, _) = parse_path(uri.path()).map_err(Problem::bad)?;
    let params = Params::parse(uri.query().unwrap_or_default(), query::OF_KEYS);
    let params = params.map_err(Problem::bad)?;
    let topic = find_topic(&broker, &name)?;
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let partitions = match params.partition {
        Some(partition) => partition..=partition,
        None => params.from..=count - 1,
    };
    let prefix = params.prefix.clone().unwrap_or_default();
    let limit = params.limit.unwrap_or(100).clamp(1, lookup::RECORDS_MAX);
    let mut listed = json::Listed::new(params.format == Some(Format::Base64));
    let mut after = params.after.clone();
    let mut next = None;
    for partition in partitions {
        let left = limit.saturating_sub(listed.count());
        if left == 0 || listed.bytes() >= LIST_BYTES {
            next = Some((partition, None));
            break;
        }
        let request = GetRequest {
            topic: name.clone(),
            partition,
            wanted: Some(Wanted::Prefix(prefix.clone())),
            limit: u32::try_from(left).unwrap_or(u32::MAX),
            after: after.take(),
            tombstones: count > 1 && params.partition.is_none(),
            ..params.request()
        };
        let found = lookup::respond_or_forward(&broker, request).await;
        if found.error != 0 {
            return Err(Problem::of(&found));
        }
        listed.add(partition, &found.records);
        if let Some(key) = found.next {
            next = Some((partition, Some(key)));
            break;
        }
    }
    let next = next.map(|(partition, after)| {
        let restricted = params.partition.map(|partition| format!("&partition={partition}"));
        let after = after.map(|key| format!("&after={}", encode(&key)));
        let at = params.at_offset.map(|offset| format!("&at-offset={offset}"));
        let stale = params.stale_ok.then_some("&stale-ok=true");
        let format = params.format.map(|format| format!("&format={}", format.name()));
        format!(
            "/topics/{name}/keys?prefix={}&limit={limit}&from={partition}{}{}{}{}{}",
            encode(&prefix),
            restricted.unwrap_or_default(),
            after.unwrap_or_default(),
            at.unwrap_or_default(),
            stale.unwrap_or_default(),
            format.unwrap_or_default(),
        )
    });
    let warning = listed.warning();
    let mut response = with_body(StatusCode::OK, listed.finish(&name, next), json::TYPE);
    warn(&mut response, warning);
    Ok(response)
}

/// Warnings hold only fixed text and partition numbers, so they are valid header values.
fn warn(response: &mut Response, warning: Option<&str>) {
    if let Some(value) = warning.and_then(|text| HeaderValue::from_str(text).ok()) {
        response.headers_mut().insert(WARNING, value);
    }
}

/// What the client would rather have; JSON has to be asked for.
fn accepted(headers: &HeaderMap) -> Format {
    let accepts = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let json = accepts.is_some_and(|types| types.contains("application/json"));
    if json { Format::Json } else { Format::Raw }
}

/// Whether the client has the response with this tag already.
fn is_known(headers: &HeaderMap, known: &str) -> bool {
    let given = headers.get_all(header::IF_NONE_MATCH).iter();
    let mut tags = given.filter_map(|value| value.to_str().ok()).flat_map(|list| list.split(','));
    tags.any(|tag| {
        let tag = tag.trim();
        tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == known
    })
}

/// Where a key is.
struct Place {
    topic: String,
    /// A topic that is created again has another one.
    id: Uuid,
    partition: i32,
    /// How it is told.
    format: Format,
    /// Why the record may not be the newest of its key.
    warning: Option<String>,
}

impl Place {
    /// What no other response has.
    fn tag(&self, record: &KeyRecord) -> String {
        let Self { id, partition, format, .. } = self;
        format!("\"{}-{partition}-{}-{}\"", id.simple(), record.offset, format.name())
    }

    fn describe(&self, response: &mut Response, record: Option<&KeyRecord>, high_watermark: i64) {
        warn(response, self.warning.as_deref());
        let headers = response.headers_mut();
        headers.insert(PARTITION, HeaderValue::from(self.partition));
        headers.insert(HIGH_WATERMARK, HeaderValue::from(high_watermark));
        headers.insert(header::VARY, HeaderValue::from_static("accept"));
        if let Some(record) = record {
            headers.insert(OFFSET, HeaderValue::from(record.offset));
            headers.insert(TIMESTAMP, HeaderValue::from(record.timestamp));
            if let Ok(tag) = HeaderValue::from_str(&self.tag(record)) {
                headers.insert(header::ETAG, tag);
            }
        }
    }

    fn missing(&self, found: &Searched, is_hashed: bool) -> Response {
        let (Self { topic, partition, .. }, high_watermark) = (self, found.high_watermark);
        let mut text = match found.responded {
            1 => format!("key not found in {topic}-{partition} up to offset {high_watermark}\n"),
            count => format!("key not found in any of the {count} partitions of {topic}\n"),
        };
        if is_hashed {
            text += "omit partitioner to also find keys written by another partitioner \
                     or before partitions were added\n";
        }
        let mut response = with_body(StatusCode::NOT_FOUND, text.into(), TEXT);
        self.describe(&mut response, None, high_watermark);
        response
    }

    fn deleted(&self, tombstone: &KeyRecord, high_watermark: i64) -> Response {
        let Self { topic, partition, .. } = self;
        let offset = tombstone.offset;
        let warning = self.warning.as_ref().map(|text| format!("warning: {text}\n"));
        let text = format!(
            "the key was deleted by the tombstone at offset {offset} of {topic}-{partition}\n{}",
            warning.unwrap_or_default()
        );
        let mut response = with_body(StatusCode::NOT_FOUND, text.into(), TEXT);
        self.describe(&mut response, Some(tombstone), high_watermark);
        response.headers_mut().remove(header::ETAG);
        response.headers_mut().insert(TOMBSTONE, HeaderValue::from_static("true"));
        response
    }

    fn found(
        &self,
        record: Option<&KeyRecord>,
        high_watermark: i64,
        body: Bytes,
        content_type: &'static str,
    ) -> Response {
        let mut response = with_body(StatusCode::OK, body, content_type);
        self.describe(&mut response, record, high_watermark);
        response
    }
}

fn with_body(status: StatusCode, body: Bytes, content_type: &'static str) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// The memory is given back when the body is sent or spilled.
fn with_reservation(
    broker: Arc<Broker>,
    response: Response,
    reserved: Reserved,
) -> response::Response {
    let (mut head, body) = response.into_parts();
    head.headers.insert(header::CONTENT_LENGTH, HeaderValue::from(body.len()));
    response::Response::from_parts(head, super::body::spilling(broker, body, reserved))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_has_the_response_is_told_so() {
        let known = |given: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::IF_NONE_MATCH, HeaderValue::from_static(given));
            is_known(&headers, "\"7\"")
        };
        assert!(known("\"7\"") && known("W/\"7\"") && known("\"1\", \"7\"") && known("*"));
        assert!(!known("\"8\"") && !known("") && !known("\"77\""));
    }

    #[test]
    fn kafkas_codes_become_statuses_and_what_passes_says_when_to_come_again() {
        let of = |code: ResponseError| {
            let response = GetResponse { error: code.code().into(), ..GetResponse::default() };
            let response = Problem::of(&response).into_response();
            (response.status().as_u16(), response.headers().contains_key(header::RETRY_AFTER))
        };
        assert_eq!(of(ResponseError::CoordinatorLoadInProgress), (503, true));
        assert_eq!(of(ResponseError::NotLeaderOrFollower), (503, true));
        assert_eq!(of(ResponseError::InvalidConfig), (409, false));
        assert_eq!(of(ResponseError::UnknownTopicOrPartition), (404, false));
        assert_eq!(of(ResponseError::UnknownServerError), (500, false));
    }
}
