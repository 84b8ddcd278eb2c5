//! `GET /topics/{topic}/records`: a page of records, forwards or backwards, merged over partitions.
//!
//! Invariant: following either cursor yields every record once. A partition that does not respond keeps its position.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use super::cursor::{Cursor, Direction, Position, Times};
use super::leader::Mode;
use super::merge::Merge;
use super::params::{self, Selection, StartParams, ViewParams};
use super::payload::RecordView;
use super::reader::Reached;
use super::relay::{gather, unavailable};
use super::step::{Rendered, Sink, Tally};
use super::workers::Lane;
use crate::body::spilling;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::extract::{Path, Query};
use jangbu_controller::Topic;

/// A response from this size on holds response memory.
const SMALL_BYTES: usize = 16 << 10;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct PageParams {
    /// The most records to return. The default is 100.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
    /// Returns the newest records, at most this many, in place of a start and a limit.
    #[param(minimum = 1, maximum = 1000)]
    last: Option<usize>,
}

/// A page of records. It may be shorter than the limit although there are more.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Records {
    /// Merged by timestamp, oldest first. Each partition keeps its offset order.
    #[schema(value_type = Vec<RecordView>)]
    records: Vec<Box<RawValue>>,
    /// Continues after this page, also as the start of a tail or a search.
    next_cursor: String,
    /// Gives the page before this one; null at the start of the partitions.
    #[schema(required)]
    previous_cursor: Option<String>,
    /// Whether no record follows at present.
    at_end: bool,
    warnings: Vec<String>,
}

/// The merged result of all leaders.
pub(super) struct Page {
    /// In the direction of reading.
    pub(super) records: Vec<Rendered>,
    /// Lacks the partitions that did not respond.
    pub(super) reached: Vec<Reached>,
    pub(super) warnings: Vec<String>,
}

/// Read records
#[utoipa::path(
    get,
    path = "/topics/{topic}/records",
    operation_id = "read_records",
    tag = "records",
    params(("topic" = String, Path), StartParams, PageParams, ViewParams),
    responses((status = 200, description = "A page of records", body = Records)),
)]
pub(super) async fn read(
    context: Context,
    Path(name): Path<String>,
    Query(start): Query<StartParams>,
    Query(size): Query<PageParams>,
    Query(view): Query<ViewParams>,
) -> Result<Response, ApiError> {
    let topic = params::readable(&context, &name).await?;
    let (mut cursor, limit) = if size.last.is_none() {
        (start.cursor(&topic, &view, Position::Earliest)?, params::limit("limit", size.limit)?)
    } else if start.count() == 0 && size.limit.is_none() {
        let latest = view.cursor(&topic, Position::Latest)?;
        (Cursor { direction: Direction::Backward, ..latest }, params::limit("last", size.last)?)
    } else {
        let others = "limit, offset, timestamp, from or cursor";
        return Err(ApiError::invalid(format!("last cannot be combined with {others}")));
    };
    cursor.set_end(None);
    cursor.times = Times::default();
    cursor.add_partitions(topic.partitions.len());
    let selection = Selection { isolation: start.isolation(), ..view.selection() };
    let _permit = context.services.records.page_permit().await?;
    let Page { mut records, reached, warnings } =
        page(&context, &topic, &cursor, &selection, limit).await?;
    if cursor.direction == Direction::Backward {
        records.reverse();
    }
    let (previous_cursor, next_cursor, at_end) = neighbours(cursor, &reached);
    let body = move |records| Records { records, next_cursor, previous_cursor, at_end, warnings };
    respond(&context, records, body).await
}

/// Reads up to `limit` records from `cursor` on.
///
/// # Errors
/// 503 or 429 if no partition could be read.
pub(super) async fn page(
    context: &Context,
    topic: &Topic,
    cursor: &Cursor,
    selection: &Selection,
    limit: usize,
) -> Result<Page, ApiError> {
    let mode = Mode::Page { direction: cursor.direction, limit };
    let gathered = gather(context, topic, cursor, selection, mode).await?;
    gathered.require_any()?;
    let cutoff = gathered.rounds.iter().filter_map(|(round, _)| round.cutoff).min();
    let mut merge = Merge::new(cursor.direction, limit, cutoff);
    let mut tally = Tally::default();
    tally.warnings.extend(unavailable(&gathered.failures));
    let mut reached = Vec::new();
    for (round, records) in gathered.rounds {
        for record in records {
            if merge.admits(record.partition, record.offset, record.timestamp) {
                merge.push(record);
            }
        }
        reached.extend(round.reached);
        for warning in round.tally.warnings {
            tally.warn(warning);
        }
    }
    for one in &mut reached {
        one.next = merge.position(one.partition, one.next);
    }
    Ok(Page { records: merge.into_records(), reached, warnings: tally.warnings })
}

/// The cursors before and after a page that was read from `cursor`, and whether nothing follows it.
fn neighbours(cursor: Cursor, reached: &[Reached]) -> (Option<String>, String, bool) {
    let (direction, is_complete) = (cursor.direction, reached.len() == cursor.spans.len());
    let mut previous = Cursor { direction: Direction::Backward, ..cursor.clone() };
    let mut next = Cursor { direction: Direction::Forward, ..cursor };
    let (mut at_start, mut at_end) = (is_complete, is_complete);
    for one in reached {
        let (low, high) = if direction == Direction::Forward {
            (one.from, one.next)
        } else {
            (one.next, one.from)
        };
        previous.seek(one.partition, low);
        next.seek(one.partition, high);
        at_start &= low.min(one.end) <= one.start;
        at_end &= high >= one.end;
    }
    ((!at_start).then(|| previous.encode()), next.encode(), at_end)
}

/// Responds with the `body` around `records`. A slow client holds a large one only within the node's response memory.
pub(super) async fn respond<T: Serialize>(
    context: &Context,
    records: Vec<Rendered>,
    body: impl FnOnce(Vec<Box<RawValue>>) -> T + Send + 'static,
) -> Result<Response, ApiError> {
    let encode = move || {
        let records = records.iter().map(|record| serde_json::from_slice(&record.json));
        serde_json::to_vec(&body(records.collect::<Result<_, _>>()?))
    };
    let json = context.services.records.run(Lane::Plain, encode).await?;
    let json =
        json.map_err(|error| ApiError::internal(format!("cannot encode a page: {error}")))?;
    let (length, broker) = (json.len(), &context.broker);
    let mut response = Response::new(if length < SMALL_BYTES {
        Body::from(json)
    } else {
        let reserved = broker.response_memory.reserve(length).await;
        spilling(Arc::clone(broker), Bytes::from(json), reserved)
    });
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(length));
    Ok(response)
}
