//! `GET /topics/{topic}/tail`: records as server-sent events, as they are committed.
//!
//! A tail outlasts failovers and offline partitions. It ends only with its topic, its permission or its connection.

use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use axum::response::Response;

use super::cursor::Position;
use super::events::{self, Events, StreamEvent};
use super::leader::Budget;
use super::params::{self, FilterParams, Selection, StartParams, ViewParams};
use super::relay::unavailable;
use super::rounds::Rounds;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::extract::{Path, Query};

/// A shorter outage is an ordinary failover, and is not reported.
const OUTAGE_TIME: Duration = Duration::from_secs(5);
/// How often the id moves over records that were not sent.
const ID_INTERVAL: Duration = Duration::from_secs(1);

/// Tail a topic
///
/// Events: `record` (RecordView), `warning` (StreamWarning) and, as the last one, `failure` (ErrorBody).
/// The default start is `from=latest`.
#[utoipa::path(
    get,
    path = "/topics/{topic}/tail",
    operation_id = "tail_records",
    tag = "records",
    params(
        ("topic" = String, Path),
        StartParams,
        FilterParams,
        ViewParams,
        ("Last-Event-ID" = Option<String>, Header, nullable = false, description = "Resumes after this event"),
    ),
    responses((status = 200, description = "An endless event stream", content_type = "text/event-stream", body = StreamEvent)),
)]
pub(super) async fn tail(
    context: Context,
    Path(name): Path<String>,
    Query(start): Query<StartParams>,
    Query(filter): Query<FilterParams>,
    Query(view): Query<ViewParams>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let topic = params::readable(&context, &name).await?;
    let mut cursor = start.stream_cursor(&topic, &view, Position::Latest, &headers)?;
    cursor.set_end(None);
    cursor.times.until_ms = None;
    let permit = context.stream_permit()?;
    let filter = filter.checked(&context).await?;
    let selection = Selection { isolation: start.isolation(), filter, ..view.selection() };
    let (rounds, _) = Rounds::start(context.clone(), &topic, cursor, selection).await?;
    Ok(events::respond(&context, permit, |events| follow(rounds, events)))
}

async fn follow(mut rounds: Rounds, mut events: Events) -> Result<(), ApiError> {
    events.set_id(&rounds.cursor.encode());
    let (mut id_sent, mut has_outage, mut has_error) = (Instant::now(), false, false);
    loop {
        let budget = Budget { matches: u64::MAX, bytes: u64::MAX };
        if let Some((_, tally)) = rounds.advance(&mut events, budget).await? {
            if let Some(error) =
                tally.first_error.filter(|_| !has_error && tally.warnings.is_empty())
            {
                has_error = true;
                events.warn(format!("the filter fails on some records, first at {error}")).await;
            }
            if id_sent.elapsed() >= ID_INTERVAL {
                id_sent = Instant::now();
                events.set_id(&rounds.cursor.encode());
            }
        }
        let outage = unavailable(&rounds.stalled_for(OUTAGE_TIME));
        let is_new = !std::mem::replace(&mut has_outage, outage.is_some());
        if let Some(message) = outage.filter(|_| is_new) {
            events.warn(message).await;
        }
    }
}
