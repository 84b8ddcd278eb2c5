//! Responds to whoever asks for keys: a client over Kafka's port, over HTTP, or another node on behalf of one.
//!
//! Invariants:
//! - The leader responds with what was committed when the request came, once it has heard that it still leads. Only
//!   a caller that accepts stale data is served by any replica.
//! - Only records below the last stable offset count, and none of an aborted transaction.
//! - A response has a bound: so many records and bytes, and one record at least.
//!
//! Not here: the key index (the engine's `table.rs`), what a partition makes of it (`partition/keys.rs`), the wire
//! (`handlers/get_keys.rs`, `server/http/src/keys.rs`), searching all partitions (`lookup/search.rs`).

mod search;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use jangbu_boxed::boxed;
use jangbu_engine::{KeyIndex, KeyRecord, Offset};
use jangbu_wire::key_search::BYTES_MAX;
pub use jangbu_wire::key_search::RECORDS_MAX;
use kafka_protocol::ResponseError;
use prost::Message;

use crate::error_codes::partition_code;
use crate::{Broker, Lookup};
use jangbu_base::protocol::proto::get::get_request::Wanted as Asked;
use jangbu_base::protocol::proto::get::{GetRequest, GetResponse, Header, KeyRecord as Record};
use jangbu_base::protocol::proto::peer::{Get, Got};
use jangbu_base::resources::metrics::LookupResult;
use jangbu_controller::Topic;
use jangbu_replication::partition::{Error, Partition, Wanted};
use jangbu_replication::peer::{self, Request, Response};
pub use jangbu_wire::partitioner::Partitioner;
pub use search::{Searched, search_all, search_one};

/// Keys of one response, unless the request says how many.
const KEYS_DEFAULT: usize = 100;
/// How long a request may take: one for a time may have to look at every record of its key.
const TIME_MAX: Duration = Duration::from_secs(10);
/// How long a majority may take to confirm that this broker leads.
const CONFIRM_MAX: Duration = Duration::from_secs(5);

/// Why there is no response.
struct Refusal {
    code: ResponseError,
    message: String,
}

/// What was found.
#[derive(Default)]
struct Found {
    high_watermark: i64,
    partition_count: u32,
    records: Vec<KeyRecord>,
    next: Option<Bytes>,
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        match &error {
            // It was turned off, or on, since it was looked at.
            Error::Log(jangbu_engine::Error::NotKeyed(_)) => building(),
            _ => Self { code: partition_code(&error), message: error.to_string() },
        }
    }
}

fn refuse(code: ResponseError, message: impl Into<String>) -> Refusal {
    Refusal { code, message: message.into() }
}

fn building() -> Refusal {
    let text = "the key index is still being built; retry";
    refuse(ResponseError::CoordinatorLoadInProgress, text)
}

/// Responds to a request for a partition that this broker leads, or has a replica of.
#[boxed]
pub async fn respond(broker: &Broker, request: GetRequest) -> GetResponse {
    let begun = Instant::now();
    counted(broker, begun, look_up_in_time(broker, request).await)
}

async fn look_up_in_time(broker: &Broker, request: GetRequest) -> Result<Found, Refusal> {
    let found = tokio::time::timeout(TIME_MAX, look_up(broker, request)).await;
    found.unwrap_or_else(|_| {
        let text = "the lookup by time timed out because the key has too many records; look up by offset instead";
        Err(refuse(ResponseError::RequestTimedOut, text))
    })
}

/// Counts a lookup in the metrics and makes its response.
fn counted(broker: &Broker, begun: Instant, found: Result<Found, Refusal>) -> GetResponse {
    let result = match &found {
        Err(_) => LookupResult::Failed,
        Ok(found) if found.records.iter().any(|record| record.value.is_some()) => {
            LookupResult::Found
        }
        Ok(_) => LookupResult::Missing,
    };
    broker.metrics.looked_up(result, begun.elapsed());
    match found {
        Ok(found) => response(found),
        Err(Refusal { code, message }) => {
            GetResponse { error: code.code().into(), message, ..GetResponse::default() }
        }
    }
}

/// The same for any partition: who leads it is asked where this broker may not respond.
#[boxed]
pub async fn respond_or_forward(broker: &Broker, request: GetRequest) -> GetResponse {
    let encoded = request.encode_to_vec();
    let place = (request.topic.clone(), request.partition);
    let begun = Instant::now();
    let code = ResponseError::NotLeaderOrFollower;
    match look_up_in_time(broker, request).await {
        Err(refusal) if refusal.code == code => {}
        here => return counted(broker, begun, here),
    }
    // A forwarded lookup is counted by the leader, and here only if the leader does not respond.
    let failed = |message: String| counted(broker, begun, Err(refuse(code, message)));
    let Some(leader) = leader_of(broker, &place.0, place.1).filter(|id| *id != broker.id()) else {
        return failed(format!("partition {}-{} has no leader; retry", place.0, place.1));
    };
    let request = Request::Get(Get { request: encoded.into() });
    let asked = broker.peers.forward(leader, request, TIME_MAX);
    let told = match asked.await {
        Ok(Response::Got(got)) if peer::bounded_keys(&got.response) => {
            GetResponse::decode(got.response).map_err(|error| error.to_string())
        }
        Ok(_) => Err("its response cannot be decoded".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    // The partition exists in this node's metadata, so one of the two nodes lags.
    let unknown = i32::from(ResponseError::UnknownTopicOrPartition.code());
    let told = told.and_then(|told| match told.error == unknown {
        true => Err("it has no metadata for the partition".to_owned()),
        false => Ok(told),
    });
    told.unwrap_or_else(|why| {
        let (topic, index) = place;
        failed(format!(
            "broker {leader} is the leader of {topic}-{index}, but the lookup failed: {why}; retry"
        ))
    })
}

/// Responds to another node.
///
/// # Errors
/// When its request does not decode.
#[boxed]
pub async fn serve(broker: &Broker, get: Get) -> Result<Got, String> {
    let request = GetRequest::decode(get.request).map_err(|error| error.to_string())?;
    let response = respond(broker, request).await;
    Ok(Got { response: response.encode_to_vec().into() })
}

fn leader_of(broker: &Broker, topic: &str, index: i32) -> Option<i32> {
    let topic = broker.topic(topic)?;
    let placed = topic.partition(index)?;
    broker.leader_of(placed.group).map(|leader| leader.broker)
}

async fn look_up(broker: &Broker, request: GetRequest) -> Result<Found, Refusal> {
    let (topic, partition) = find(broker, &request)?;
    if !request.stale_ok {
        partition.check_leader(-1)?;
    }
    check_index(&topic, &partition)?;
    let (asked, wanted) = check(&request)?;
    if !request.stale_ok {
        let confirmed = tokio::time::timeout(CONFIRM_MAX, partition.linearize()).await;
        confirmed.unwrap_or(Err(Error::Timeout))?;
    }
    // A reader that continues from this offset must not skip what an open transaction hides.
    let high_watermark = partition.last_stable().0;
    let partition_count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
    let found = Found { high_watermark, partition_count, ..Found::default() };
    match (asked, request.at_time_ms) {
        (Asked::Key(key), None) => {
            Ok(Found { records: partition.history(key, wanted).await?, ..found })
        }
        (Asked::Key(key), Some(time_ms)) => {
            let records = partition.history_until(&key, time_ms, wanted).await?;
            Ok(Found { records, ..found })
        }
        (Asked::Prefix(prefix), _) => {
            let GetRequest { after, tombstones, .. } = request;
            let page = partition.keys_with_prefix(&prefix, after, wanted, tombstones).await?;
            Ok(Found { records: page.records, next: page.next, ..found })
        }
    }
}

fn find(broker: &Broker, request: &GetRequest) -> Result<(Arc<Topic>, Arc<Partition>), Refusal> {
    let (name, index) = (&request.topic, request.partition);
    let unknown = |text| refuse(ResponseError::UnknownTopicOrPartition, text);
    let topic = broker.topic(name);
    let topic = topic.ok_or_else(|| unknown(format!("topic {name} does not exist")))?;
    match broker.partition(&topic, index) {
        Lookup::Here(partition) => Ok((topic, partition)),
        Lookup::Fenced => {
            let text = "the partition's stored data is corrupt";
            Err(refuse(ResponseError::KafkaStorageError, text))
        }
        Lookup::Elsewhere => {
            let text = "this broker has no replica of the partition";
            Err(refuse(ResponseError::NotLeaderOrFollower, text))
        }
        Lookup::Unknown => {
            let count = topic.partitions.len();
            Err(unknown(format!(
                "topic {name} has no partition {index}; its partition count is {count}"
            )))
        }
    }
}

fn check_index(topic: &Topic, partition: &Partition) -> Result<(), Refusal> {
    match partition.key_index() {
        KeyIndex::Ready => Ok(()),
        KeyIndex::Building => Err(building()),
        // The setting is on its way to the partition.
        KeyIndex::Off if topic.settings.keyed() => Err(building()),
        KeyIndex::Off => {
            let text = format!(
                "topic {} has no key index; set jangbu.key.index=true or cleanup.policy=compact",
                topic.name
            );
            Err(refuse(ResponseError::InvalidConfig, text))
        }
    }
}

/// What is asked for, once it makes sense.
fn check(request: &GetRequest) -> Result<(Asked, Wanted), Refusal> {
    let invalid = |text: &str| refuse(ResponseError::InvalidRequest, text);
    let asked =
        request.wanted.clone().ok_or_else(|| invalid("either a key or a prefix is required"))?;
    let default = match &asked {
        Asked::Key(_) if request.after.is_some() => {
            return Err(invalid("`after` can be used only with a prefix"));
        }
        Asked::Key(_) => 1,
        Asked::Prefix(_) if request.at_time_ms.is_some() => {
            return Err(invalid(
                "a prefix lookup does not support a timestamp; use an offset instead",
            ));
        }
        Asked::Prefix(_) => KEYS_DEFAULT,
    };
    let below = match request.at_offset {
        Some(offset) if offset < 0 => return Err(invalid("the offset must not be negative")),
        Some(offset) => Offset(offset.saturating_add(1)),
        None => Offset(i64::MAX),
    };
    let limit = usize::try_from(request.limit).unwrap_or(RECORDS_MAX);
    let count_max = if limit == 0 { default } else { limit.min(RECORDS_MAX) };
    Ok((asked, Wanted { below, count_max, bytes_max: BYTES_MAX }))
}

fn response(found: Found) -> GetResponse {
    let Found { high_watermark, partition_count, records, next } = found;
    let header = |(name, value)| Header { name, value };
    let record = |found: KeyRecord| Record {
        key: found.key,
        offset: found.offset.0,
        timestamp: found.timestamp,
        value: found.value,
        headers: found.headers.into_iter().map(header).collect(),
    };
    let records = records.into_iter().map(record).collect();
    GetResponse { high_watermark, partition_count, records, next, ..GetResponse::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(request: GetRequest) -> Result<(i64, usize), String> {
        let (_, wanted) = check(&request).map_err(|refusal| refusal.message)?;
        Ok((wanted.below.0, wanted.count_max))
    }

    fn of_key() -> GetRequest {
        GetRequest { wanted: Some(Asked::Key(Bytes::new())), ..GetRequest::default() }
    }

    fn of_prefix() -> GetRequest {
        GetRequest { wanted: Some(Asked::Prefix(Bytes::new())), ..GetRequest::default() }
    }

    #[test]
    fn one_record_of_a_key_and_a_hundred_keys_are_returned_unless_more_are_asked_for() {
        assert_eq!(checked(of_key()), Ok((i64::MAX, 1)));
        assert_eq!(checked(of_prefix()), Ok((i64::MAX, 100)));
        assert_eq!(checked(GetRequest { limit: 7, ..of_key() }), Ok((i64::MAX, 7)));
        assert_eq!(checked(GetRequest { limit: u32::MAX, ..of_key() }), Ok((i64::MAX, 1_000)));
    }

    #[test]
    fn the_record_at_an_offset_counts() {
        assert_eq!(checked(GetRequest { at_offset: Some(0), ..of_key() }), Ok((1, 1)));
        let last = GetRequest { at_offset: Some(i64::MAX), ..of_key() };
        assert_eq!(checked(last), Ok((i64::MAX, 1)));
        assert!(checked(GetRequest { at_offset: Some(-1), ..of_key() }).is_err());
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        assert!(checked(GetRequest::default()).is_err());
        assert!(checked(GetRequest { at_time_ms: Some(5), ..of_prefix() }).is_err());
        assert!(checked(GetRequest { after: Some(Bytes::new()), ..of_key() }).is_err());
    }
}
