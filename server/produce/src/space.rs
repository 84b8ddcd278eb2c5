//! The disk space of a produced batch.
//!
//! The connection reads no further request while a batch waits for it, so its batches keep their order.

use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;

use super::append::{Attempt, Context, rejection};
use super::check::Rejection;
use jangbu_base::resources::disk::{Grant, RETRY};
use jangbu_broker::Broker;
use jangbu_broker::space::NoSpace;

/// For this long after a disk has filled up, batches wait for a flush or for reclamation. Later ones are refused at once.
const BRIEF: Duration = Duration::from_secs(3);
/// How long a batch waits for free space on a disk that is not full.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The space that a batch has.
pub(super) enum Space {
    Missing,
    /// Its request's grant covers it on this broker.
    Shared,
    /// It has space on a majority of the replicas.
    Taken {
        _grant: Option<Grant>,
    },
}

/// Takes the space that the batch still lacks.
pub(super) fn take(broker: &Broker, attempt: &mut Attempt<'_>) -> Result<(), NoSpace> {
    let (partition, cost) = (&attempt.batch.partition, attempt.cost);
    let placed = attempt.topic.partition(attempt.index);
    let replicas = placed.map_or(&[][..], |placed| &placed.brokers);
    let grant = match attempt.space {
        Space::Missing => Some(broker.admit_batch(partition, replicas, cost)?),
        Space::Shared => broker.admit_with(partition, replicas, cost, || Ok(None))?,
        Space::Taken { .. } => return Ok(()),
    };
    attempt.space = Space::Taken { _grant: grant };
    Ok(())
}

/// Pauses before the next try. The first call sets `deadline`.
///
/// # Errors
/// KAFKA_STORAGE_ERROR, or that of a replica that does not lead.
pub(super) async fn wait(
    context: Context<'_>,
    Attempt { batch, topic, index, .. }: &Attempt<'_>,
    cause: NoSpace,
    deadline: &mut Option<Instant>,
) -> Result<(), Rejection> {
    batch.partition.check_leader(-1).map_err(|error| rejection(&error))?;
    let (broker, now) = (context.broker, Instant::now());
    // Half of the timeout, so that the client gets the cause before it gives up.
    let left = context.deadline.into_std().saturating_duration_since(now);
    let is_over = now >= *deadline.get_or_insert(now + WAIT_MAX.min(left / 2))
        || cause.since().is_some_and(|since| now >= since + BRIEF);
    if is_over || broker.draining.is_cancelled() {
        let text = broker.disk.refuse(format_args!("produce to {}-{index}", topic.name), cause);
        return Err(Rejection::new(ResponseError::KafkaStorageError, text));
    }
    tokio::time::sleep(RETRY).await;
    Ok(())
}
