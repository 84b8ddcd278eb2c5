//! DiscardLost (10002), version 0, a jangbu extension: replaces records without an intact copy by an empty batch.
//!
//! It does not go through the partition's Raft group, which the loss may have stopped. The replacement is the same on every
//! replica, and one that misses the request receives it as a repair.
//!
//! Invariant: a range is discarded only if it lies within the request, and every replica has just confirmed that it lacks it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::{Fault, Offset, PartitionId};
use kafka_protocol::ResponseError;
use prost::Message;

use crate::call::{Call, Refused, Responding};
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::health::{DiscardRequest, DiscardResponse};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::survey::METADATA_TOPIC;
use jangbu_broker::tasks::repair::log_of;
use jangbu_replication::repair::{FaultState, ListedFault, Outcome};

/// How long the replicas may take to confirm the loss.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(20);

type Failure = (ResponseError, String);

/// # Errors
/// [`Refused`] if the body is malformed.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request =
        DiscardRequest::decode(call.body.clone()).map_err(|error| call.malformed(error))?;
    let (code, error_message) = match call.access().check(Operation::Alter, Resource::Cluster) {
        Err(denied) => (denied.code(), None),
        Ok(()) => match discard(&broker, &request).await {
            Ok(()) => {
                let DiscardRequest { topic, partition, start, end } = &request;
                let detail = format!("partition={partition}, offsets={start}..{end}");
                call.access().changed("discard_lost", topic, &detail);
                (0, None)
            }
            Err((error, message)) => (error.code(), Some(message)),
        },
    };
    let body = DiscardResponse { error_code: code.into(), error_message }.encode_to_vec();
    Ok(Responding::Now(Some(call.respond_raw([body.into()], call.version)?)))
}

async fn discard(broker: &Broker, request: &DiscardRequest) -> Result<(), Failure> {
    let id = find(broker, request)?;
    let confirming = confirm(broker, id, Offset(request.start)..Offset(request.end));
    let timed_out =
        |_| (ResponseError::RequestTimedOut, "the repair is still in progress; retry".to_owned());
    let lost = tokio::time::timeout(CONFIRM_TIMEOUT, confirming).await.map_err(timed_out)??;
    if !lost.is_empty() {
        broker.controller.fail_incomplete_mirror(id).await.map_err(|error| {
            (
                ResponseError::RequestTimedOut,
                format!("cannot mark the mirror as failed: {error}; retry"),
            )
        })?;
    }
    let (engine, name) =
        (broker.engine.clone(), format!("{}-{}", request.topic, request.partition));
    let discarding = spawn_blocking(move || {
        let Some(log) = log_of(&engine, id)? else { return Ok(()) };
        for ListedFault { entries, offsets, .. } in lost {
            let Range { start, end } = offsets;
            let is_discarded = match entries {
                Some(entries) => log.give_up(&Fault::new(entries, offsets))?,
                None => log.give_up_compacted(offsets)?,
            };
            if is_discarded {
                jangbu_log::warn!(partition = name, %start, %end, "discarded lost records at an operator's request");
            }
        }
        Ok(())
    });
    let discarded = discarding.await.unwrap_or(Err(jangbu_engine::Error::Closed));
    broker.repairs().retry(id);
    discarded.map_err(|error| (ResponseError::KafkaStorageError, error.to_string()))
}

fn find(broker: &Broker, request: &DiscardRequest) -> Result<PartitionId, Failure> {
    let image = broker.controller.image();
    let placed = image.topic(&request.topic).and_then(|topic| topic.partition(request.partition));
    placed.map(|placed| placed.group).ok_or_else(|| match request.topic == METADATA_TOPIC {
        true => (ResponseError::InvalidRequest, "metadata entries cannot be discarded".to_owned()),
        false => (ResponseError::UnknownTopicOrPartition, "no such partition".to_owned()),
    })
}

/// Attempts the repair once more, and returns the faults within `offsets` that remain.
async fn confirm(
    broker: &Broker,
    id: PartitionId,
    offsets: Range<Offset>,
) -> Result<Vec<ListedFault>, Failure> {
    let repairs = broker.repairs();
    repairs.set_outcome(id, Outcome::default());
    repairs.set_compacted(id, FaultState::Repairing, false);
    repairs.retry(id);
    loop {
        let mut faults = repairs.list(&broker.engine);
        faults.retain(|fault| {
            fault.log == id
                && offsets.start <= fault.offsets.start
                && fault.offsets.end <= offsets.end
        });
        match faults.iter().map(|fault| &fault.state).max() {
            None | Some(FaultState::Lost) => return Ok(faults),
            Some(FaultState::Waiting(silent)) => {
                let message =
                    format!("brokers {silent:?} may have an intact copy; start them and retry");
                return Err((ResponseError::ReplicaNotAvailable, message));
            }
            Some(FaultState::Repairing) => repairs.progress().await,
        }
    }
}
