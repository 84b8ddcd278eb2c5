//! Routes operations to the coordinator of a group or transactional id, and gathers lists from all coordinators.
//!
//! Invariants:
//! - An operation follows a failover for at most [`PATIENCE`]. It is repeated after a lost response only if that is harmless.
//! - A list that lacks a coordinator's part, or exceeds [`SHARE_BYTES_MAX`] on one broker, says so in its warnings.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::context::{Context, catch_up};
use super::error::ApiError;
use crate::relay::Operation;
use jangbu_base::platform::spawn_blocking;
use jangbu_broker::Broker;
use jangbu_coordinator::runtime::partition_of;

const PATIENCE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a list waits for a broker.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// The estimated size of one broker's part of a list.
const SHARE_BYTES_MAX: usize = 4 << 20;

/// An operation that only the coordinator of its key can run.
pub(super) trait Coordinated: Operation + Clone {
    /// The internal topic whose leaders are the coordinators.
    const TOPIC: &'static str;
    /// Whether running it twice has the same effect and result as running it once.
    const IS_IDEMPOTENT: bool;

    /// The group id or transactional id.
    fn key(&self) -> &str;
}

/// One broker's part of a list.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Share<T> {
    items: Vec<T>,
    /// The partitions of the internal topic that the broker coordinates.
    coordinated: usize,
    warnings: Vec<String>,
}

impl<T> Share<T> {
    /// Keeps the first `items` that fit, by their estimated size in `bytes`.
    pub(super) fn new(mut items: Vec<T>, coordinated: usize, bytes: fn(&T) -> usize) -> Self {
        let mut total = 0;
        let fits = |item: &&T| {
            total += bytes(item);
            total <= SHARE_BYTES_MAX
        };
        let kept = items.iter().take_while(fits).count();
        let mut warnings = Vec::new();
        if kept < items.len() {
            let omitted = items.len() - kept;
            warnings.push(format!("a broker omitted {omitted} entries; narrow the search"));
            items.truncate(kept);
        }
        Self { items, coordinated, warnings }
    }

    pub(super) fn warn(&mut self, warning: &str) {
        self.warnings.push(warning.to_owned());
    }
}

/// The partition count of an internal topic, which is created on first use; `None` before that.
pub(super) async fn partitions(broker: &Broker, topic: &str) -> Option<usize> {
    if broker.topic(topic).is_none() {
        catch_up(broker).await;
    }
    broker.topic(topic).map(|topic| topic.partitions.len())
}

/// Runs `operation` on its coordinator.
///
/// # Errors
/// That of the operation; 503 if there is no coordinator in time.
pub(super) async fn call<O: Coordinated>(
    context: &Context,
    operation: O,
) -> Result<O::Output, ApiError> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let error = match coordinator(&context.broker, O::TOPIC, operation.key()) {
            Some(node) => match context.call(node, operation.clone(), Bytes::new(), left).await {
                Ok((output, _)) => return Ok(output),
                Err(error) => error,
            },
            None => ApiError::unavailable(format!(
                "no coordinator is available: a partition of {} has no leader",
                O::TOPIC
            )),
        };
        let may_repeat = error.is_retriable() && (O::IS_IDEMPOTENT || !error.is_in_doubt());
        let is_late = Instant::now() + 2 * RETRY_PAUSE >= deadline;
        if !may_repeat || is_late || context.broker.draining.is_cancelled() {
            return Err(error);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn coordinator(broker: &Broker, topic: &str, key: &str) -> Option<i32> {
    let topic = broker.topic(topic)?;
    let placed = topic.partitions.get(partition_of(key, topic.partitions.len()))?;
    broker.leader_of(placed.group).map(|leader| leader.broker)
}

/// The items of all coordinators of `topic` ordered by `id`, and warnings.
pub(super) async fn gather<T, O>(
    context: &Context,
    topic: &str,
    operation: O,
    id: fn(&T) -> &str,
) -> (Vec<T>, Vec<String>)
where
    O: Operation<Output = Share<T>> + Clone,
{
    let Some(expected) = partitions(&context.broker, topic).await else {
        return (Vec::new(), Vec::new());
    };
    let (shares, mut warnings) = context.call_all(operation, LIST_TIMEOUT).await;
    let (mut items, mut coordinated) = (Vec::new(), 0);
    for (_, share) in shares {
        items.extend(share.items);
        warnings.extend(share.warnings);
        coordinated += share.coordinated;
    }
    if coordinated < expected {
        let missing = expected - coordinated;
        warnings.push(format!(
            "the list may be incomplete: no coordinator responded for {missing} of the \
             {expected} partitions of {topic}"
        ));
    }
    warnings.sort();
    warnings.dedup();
    // During a failover, two brokers may both report an id.
    items.sort_by(|a, b| id(a).cmp(id(b)));
    items.dedup_by(|a, b| id(a) == id(b));
    (items, warnings)
}

/// Runs a scan of a large table off the runtime's workers.
pub(super) async fn scan<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let scanned = spawn_blocking(work).await;
    scanned.map_err(|error| ApiError::internal(format!("the scan failed: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_that_is_too_large_is_cut_with_a_warning() {
        let half = SHARE_BYTES_MAX / 2;
        let whole = Share::new(vec![half, half], 1, |bytes| *bytes);
        assert_eq!((whole.items.len(), whole.warnings.len()), (2, 0));
        let cut = Share::new(vec![half, half, 1, 1], 1, |bytes| *bytes);
        assert_eq!(cut.items.len(), 2);
        assert_eq!(cut.warnings, ["a broker omitted 2 entries; narrow the search"]);
    }
}
