//! ShareAcknowledge (79), versions 1 and 2, and the acknowledgements in a ShareFetch request.
//!
//! Invariants:
//! - The acknowledgements of a partition apply together or not at all.
//! - Success is reported only once they are durable.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;

use super::share_requests::{Rows, admit, invalid, refuse, respond};
use crate::call::{Call, Refused, Responding};
use crate::share_sessions::{FINAL_EPOCH, Member};
use jangbu_base::protocol::extra_versions::share::{
    self, Batch, Failure, Request, Row, TopicPartition,
};
use jangbu_base::security::acl::Operation;
use jangbu_broker::Broker;
use jangbu_coordinator::share::{Acknowledgement, SharePartition, Ticket};

/// The highest acknowledgement type.
const RENEW: u8 = 4;

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request = call.decode_by(|body| share::decode_acknowledge(body, call.version))?;
    match admit(&call, &request) {
        Ok(member) => acknowledge_only(&broker, &call, &member, &request).await,
        Err(failure) => refuse(&call, failure),
    }
}

/// Responds to an admitted request that fetches nothing, and closes its session after the final epoch.
pub(super) async fn acknowledge_only(
    broker: &Broker,
    call: &Call,
    member: &Member,
    request: &Request,
) -> Result<Responding, Refused> {
    let closed = match request.epoch {
        FINAL_EPOCH => call.share_sessions().close(member).map(Some),
        epoch => call.share_sessions().advance(member, epoch).map(|()| None),
    };
    if let Err(failure) = closed {
        return refuse(call, failure);
    }
    let durable = acknowledge(broker, call, member, request);
    // Releases what was not acknowledged.
    drop(closed);
    Ok(Responding::Now(Some(respond(broker, call, member, durable.await).await?)))
}

/// Applies the acknowledgements at once. The future has a row for each partition of the request, once they are durable.
pub(super) fn acknowledge(
    broker: &Broker,
    call: &Call,
    member: &Member,
    request: &Request,
) -> impl Future<Output = Rows> + use<> {
    let mut partitions: BTreeMap<TopicPartition, Vec<Acknowledgement<'_>>> = BTreeMap::new();
    for (partition, batches) in &request.partitions {
        let batches = batches.iter().map(|Batch { first, last, types }| Acknowledgement {
            first: *first,
            last: *last,
            types,
        });
        partitions.entry(*partition).or_default().extend(batches);
    }
    let rows = join_all(partitions.into_iter().map(|(partition, batches)| {
        let valid = validate(&batches, request.is_renewal).map_err(invalid);
        durable(
            partition,
            valid.and_then(|()| apply(broker, call, member, partition, &batches).map_err(failure)),
        )
    }));
    async move { rows.await.into_iter().map(|row| (row.partition, row)).collect() }
}

/// The state write to wait for, unless there were no acknowledgements.
type Applied = Option<(Arc<SharePartition>, Ticket)>;

fn validate(batches: &[Acknowledgement<'_>], is_renewal: bool) -> Result<(), &'static str> {
    let mut previous = -1;
    for batch in batches {
        if batch.first > batch.last || batch.first < previous {
            return Err("acknowledged offsets must ascend");
        }
        let span = (batch.types.len() as u64).checked_sub(1);
        if span != Some(0) && span != Some(batch.last.abs_diff(batch.first)) {
            return Err("a range needs one acknowledgement type, or one for each offset");
        }
        match batch.types.iter().copied().max() {
            Some(RENEW) if !is_renewal => return Err("a renewal needs version 2 and IsRenewAck"),
            Some(highest) if highest > RENEW => return Err("unknown acknowledgement type"),
            _ => previous = batch.last,
        }
    }
    Ok(())
}

fn apply(
    broker: &Broker,
    call: &Call,
    member: &Member,
    (id, index): TopicPartition,
    batches: &[Acknowledgement<'_>],
) -> Result<Applied, ResponseError> {
    let topic = broker.authorized_topic_by_id(call.access(), Operation::Read, id)?;
    if !usize::try_from(index).is_ok_and(|index| index < topic.partitions.len()) {
        return Err(ResponseError::UnknownTopicOrPartition);
    }
    if batches.is_empty() {
        return Ok(None);
    }
    let share = call.shares().get(&member.group, id, index)?;
    // Kafka lets a range begin at the last offset of the one before, and then finds that record acknowledged.
    if batches.windows(2).any(|pair| pair[0].last == pair[1].first) {
        return Err(ResponseError::InvalidRecordState);
    }
    let ticket = share.acknowledge(&member.id, batches)?;
    Ok(Some((share, ticket)))
}

async fn durable(partition: TopicPartition, applied: Result<Applied, Failure>) -> Row {
    let acknowledge_error = match applied {
        Ok(Some((share, ticket))) => share.durable(ticket).await.err().map(failure),
        other => other.err(),
    };
    Row { partition, acknowledge_error, ..Row::default() }
}

/// Translates the codes that clients do not expect from a partition leader.
fn failure(code: ResponseError) -> Failure {
    match code {
        ResponseError::InvalidRecordState | ResponseError::FencedStateEpoch => Failure::new(
            ResponseError::InvalidRecordState,
            "the member does not hold all of these records; their locks may have expired",
        ),
        ResponseError::CoordinatorNotAvailable
        | ResponseError::CoordinatorLoadInProgress
        | ResponseError::NotCoordinator
        | ResponseError::RequestTimedOut => Failure::new(
            ResponseError::RequestTimedOut,
            "the group coordinator did not confirm the acknowledgements; they may still be stored",
        ),
        code => code.into(),
    }
}
