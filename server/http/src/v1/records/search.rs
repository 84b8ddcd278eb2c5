//! `GET /topics/{topic}/search`: the matching records up to a fixed end, as server-sent events with progress.
//!
//! Invariants:
//! - The end is fixed when the search starts and is part of its cursor, so a resumed search ends at the same offsets.
//! - Budgets are checked after a round, so even the smallest budget makes progress.

use std::time::Duration;

use axum::http::HeaderMap;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::{IntoParams, ToSchema};

use super::cursor::Position;
use super::events::{self, Events, StreamEvent};
use super::leader::Budget;
use super::params::{self, FilterParams, KeyParams, Selection, StartParams, ViewParams};
use super::relay::unavailable;
use super::rounds::Rounds;
use super::step::{Tally, keep_common};
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::extract::{Path, Query};

const TIME_DEFAULT_MS: u64 = 30_000;
const TIME_MAX_MS: u64 = 600_000;
const BYTES_DEFAULT: u64 = 1 << 30;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// A search fails once all partitions that it still needs have been unavailable for this long.
const OUTAGE_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct SearchParams {
    /// Leaves out the records with this timestamp or a later one: Unix milliseconds, or RFC 3339. Timestamps need not ascend, so
    /// the search still reads each partition to its end.
    until: Option<String>,
    /// Ends after this many matches.
    #[param(minimum = 1)]
    limit: Option<i64>,
    /// Ends after about this time. The default is 30 s.
    #[param(minimum = 1, maximum = 600000)]
    time_ms_max: Option<u64>,
    /// Ends after scanning about this many uncompressed bytes. The default is 1 GiB.
    #[param(minimum = 1)]
    bytes_max: Option<i64>,
}

/// The data of a `progress` event. A resumed search counts from zero over what is left.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
pub(super) struct SearchProgress {
    /// The offsets that have been passed, including markers and compacted records, but not the gap after a restore.
    scanned_records: u64,
    scanned_bytes: u64,
    /// The offsets between the start and the end of the search.
    total_records: u64,
    matches: u64,
    /// Records on which the filter failed, and unreadable batches. They do not match.
    errors: u64,
    #[schema(required)]
    first_error: Option<String>,
    /// The fields that the filter names and that none of the records has, which may be misspelt. Null before the first record.
    #[schema(required)]
    missing_fields: Option<Vec<String>>,
    /// Resumes the search, together with the same `where` and `key`.
    cursor: String,
}

/// The data of the `end` event.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct SearchEnd {
    #[serde(flatten)]
    progress: SearchProgress,
    reason: SearchEndReason,
    /// Whether the key index replaced scanning.
    used_index: bool,
}

/// Whether a search is complete, or which budget it has used up.
#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum SearchEndReason {
    Complete,
    Limit,
    Time,
    Bytes,
}

struct Search {
    rounds: Rounds,
    /// What is left.
    budget: Budget,
    deadline: Instant,
    progress: SearchProgress,
    used_index: bool,
    used_log: bool,
}

impl SearchParams {
    fn budgets(&self) -> Result<(Budget, Duration), ApiError> {
        let time_ms = self.time_ms_max.unwrap_or(TIME_DEFAULT_MS);
        if !(1..=TIME_MAX_MS).contains(&time_ms) {
            return Err(ApiError::invalid(format!(
                "time_ms_max must be between 1 and {TIME_MAX_MS}"
            )));
        }
        let positive = |name: &str, given: Option<i64>, default: u64| match given {
            Some(..=0) => Err(ApiError::invalid(format!("{name} must be at least 1"))),
            given => Ok(given.map_or(default, i64::unsigned_abs)),
        };
        let matches = positive("limit", self.limit, u64::MAX)?;
        let bytes = positive("bytes_max", self.bytes_max, BYTES_DEFAULT)?;
        Ok((Budget { matches, bytes }, Duration::from_millis(time_ms)))
    }
}

/// Search a topic
///
/// Events: `record` (RecordView), `progress` (SearchProgress), `warning` (StreamWarning) and, as the last one, `end`
/// (SearchEnd) or `failure` (ErrorBody). Closing the connection cancels the search. The default start is `from=earliest`.
#[utoipa::path(
    get,
    path = "/topics/{topic}/search",
    operation_id = "search_records",
    tag = "records",
    params(
        ("topic" = String, Path),
        StartParams,
        FilterParams,
        KeyParams,
        SearchParams,
        ViewParams,
        ("Last-Event-ID" = Option<String>, Header, nullable = false, description = "Resumes after this event"),
    ),
    responses((status = 200, description = "An event stream", content_type = "text/event-stream", body = StreamEvent)),
)]
#[expect(clippy::too_many_arguments, reason = "each is an extractor")]
pub(super) async fn search(
    context: Context,
    Path(name): Path<String>,
    Query(start): Query<StartParams>,
    Query(filter): Query<FilterParams>,
    Query(key): Query<KeyParams>,
    Query(limits): Query<SearchParams>,
    Query(view): Query<ViewParams>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let topic = params::readable(&context, &name).await?;
    let mut cursor = start.stream_cursor(&topic, &view, Position::Earliest, &headers)?;
    let until = limits.until.as_deref().map(|text| params::time("until", text)).transpose()?;
    if !cursor.has_end() {
        cursor.set_end(Some(Position::Latest));
        cursor.times.until_ms = until;
    }
    if cursor.times.since_ms.zip(until).is_some_and(|(since, until)| until < since) {
        return Err(ApiError::invalid("the time range ends before it begins"));
    }
    let ((budget, time), key) = (limits.budgets()?, key.forms(&context).await?);
    let permit = context.stream_permit()?;
    let filter = filter.checked(&context).await?;
    let selection =
        Selection { isolation: start.isolation(), filter, ..view.selection() }.with_key(key);
    let deadline = Instant::now() + time;
    let (rounds, located) = Rounds::start(context.clone(), &topic, cursor, selection).await?;
    located.require_any()?;
    let progress = SearchProgress::default();
    let search = Search { rounds, budget, deadline, progress, used_index: false, used_log: false };
    Ok(events::respond(&context, permit, |events| search.run(events)))
}

impl Search {
    async fn run(mut self, mut events: Events) -> Result<(), ApiError> {
        self.report(&mut events).await;
        self.rounds.send_warnings(&mut events).await;
        let outcome = self.scan(&mut events).await;
        if let Ok(reason) = outcome {
            let progress = self.progress();
            let id = progress.cursor.clone();
            let end = SearchEnd { progress, reason, used_index: self.used_index && !self.used_log };
            events.send_json("end", Some(&id), end).await;
        } else {
            self.report(&mut events).await;
        }
        events.flush().await;
        outcome.map(drop)
    }

    async fn scan(&mut self, events: &mut Events) -> Result<SearchEndReason, ApiError> {
        let mut reported = Instant::now();
        loop {
            let left = self.rounds.cursor.spans.iter().filter(|span| !span.is_finished()).count();
            let outage = self.rounds.stalled_for(OUTAGE_TIME);
            if left == 0 {
                return Ok(SearchEndReason::Complete);
            } else if self.budget.matches == 0 {
                return Ok(SearchEndReason::Limit);
            } else if self.budget.bytes == 0 {
                return Ok(SearchEndReason::Bytes);
            } else if let Some(message) = unavailable(&outage).filter(|_| outage.len() >= left) {
                return Err(ApiError::unavailable(message));
            } else if self.rounds.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Ok(SearchEndReason::Time);
            }
            if let Some((matches, tally)) = self.rounds.advance(events, self.budget).await? {
                self.rounds.deadline = Some(self.deadline);
                self.count(matches, tally);
            }
            if reported.elapsed() >= PROGRESS_INTERVAL {
                reported = Instant::now();
                self.report(events).await;
            }
        }
    }

    fn count(&mut self, matches: u64, tally: Tally) {
        self.budget.matches -= matches;
        self.budget.bytes = self.budget.bytes.saturating_sub(tally.bytes);
        self.progress.matches += matches;
        self.progress.scanned_bytes += tally.bytes;
        self.progress.errors += tally.errors;
        self.progress.first_error = self.progress.first_error.take().or(tally.first_error);
        keep_common(&mut self.progress.missing_fields, tally.missing_fields);
        self.used_index |= tally.used_index;
        self.used_log |= tally.used_log;
    }

    fn progress(&self) -> SearchProgress {
        let Rounds { cursor, origins, .. } = &self.rounds;
        let mut progress = SearchProgress { cursor: cursor.encode(), ..self.progress.clone() };
        for span in &cursor.spans {
            if let (Some(origin), Position::Offset(from), Some(Position::Offset(until))) =
                (origins.get(&span.partition), span.from, span.until)
            {
                let gaps = self.rounds.gaps(span.partition);
                progress.total_records += gaps.records(*origin..until);
                progress.scanned_records += gaps.records(*origin..from.min(until));
            }
        }
        progress
    }

    async fn report(&mut self, events: &mut Events) {
        let progress = self.progress();
        events.send_json("progress", Some(&progress.cursor), &progress).await;
    }
}
