//! Waits for the disk space of a produced batch.
//!
//! The connection reads no further request meanwhile, so its batches keep their order.

use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;

use super::append::{Batch, Context, rejection};
use super::check::Rejection;
use jangbu_base::resources::disk::{Grant, RETRY};
use jangbu_controller::Topic;

/// For this long after a disk has filled up, batches wait for a flush or for reclamation. Later ones are refused at once.
const BRIEF: Duration = Duration::from_secs(3);
/// How long a batch waits for room on a disk that is not full.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Takes the space for `batch`, which is for partition `index` of `topic`.
///
/// # Errors
/// KAFKA_STORAGE_ERROR, or that of a replica that does not lead.
pub(super) async fn admit(
    context: Context<'_>,
    batch: &Batch,
    topic: &Topic,
    index: i32,
) -> Result<Grant, Rejection> {
    let broker = context.broker;
    let placed = topic.partition(index);
    let replicas = placed.map_or(&[][..], |placed| &placed.brokers);
    let cost = broker.disk.cost_of(&batch.bytes, topic.settings.keyed());
    let mut deadline = None;
    loop {
        let cause = match broker.admit_batch(&batch.partition, replicas, cost) {
            Ok(grant) => return Ok(grant),
            Err(cause) => cause,
        };
        batch.partition.check_leader(-1).map_err(|error| rejection(&error))?;
        let now = Instant::now();
        // Half of the timeout, so that the client gets the cause before it gives up.
        let left = context.deadline.into_std().saturating_duration_since(now);
        let is_over = now >= *deadline.get_or_insert(now + WAIT_MAX.min(left / 2))
            || cause.since().is_some_and(|since| now >= since + BRIEF);
        if is_over || broker.draining.is_cancelled() {
            let text = broker.disk.refuse(format_args!("produce to {}-{index}", topic.name), cause);
            return Err(Rejection::new(ResponseError::KafkaStorageError, text));
        }
        Box::pin(tokio::time::sleep(RETRY)).await;
    }
}
