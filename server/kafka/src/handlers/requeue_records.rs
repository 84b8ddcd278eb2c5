//! RequeueRecords (10006), version 0, jangbu's own: has one share group receive finished or parked records of one partition again.
//!
//! It goes to the partition's leader, and needs what a reset of the group needs: Read on the group and on the topic.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::STRING_BYTES_MAX;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::topics::mirror;
use jangbu_coordinator::share::Unparked;
use jangbu_wire::messages::{
    Field, REQUEUE_APPEND, REQUEUE_FORGET, RequeueRecordsRequest, RequeueRecordsResponse,
};

/// Enough for the longest group id and a few thousand records.
const BODY_BYTES_MAX: usize = 64 << 10;

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let body = Some(&call.body[..]).filter(|body| body.len() <= BODY_BYTES_MAX);
    let request = body.and_then(|mut body| RequeueRecordsRequest::take(&mut body, call.version));
    let request = request.ok_or_else(|| call.malformed("malformed, or larger than 64 KiB"))?;
    call.respond_message(&match requeue(&broker, &call, &request).await {
        Ok(Unparked { records, finished, below }) => RequeueRecordsResponse {
            records: records.cast_signed(),
            finished: finished.cast_signed(),
            below,
            ..RequeueRecordsResponse::default()
        },
        Err((code, message)) => RequeueRecordsResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..RequeueRecordsResponse::default()
        },
    })
}

async fn requeue(
    broker: &Broker,
    call: &Call,
    request: &RequeueRecordsRequest,
) -> Result<Unparked, (ResponseError, String)> {
    let RequeueRecordsRequest { group_id, topic, partition, mode, progress_id, .. } = request;
    let access = call.access();
    let needs =
        |what: &'static str| move |code: ResponseError| (code, format!("the request needs {what}"));
    let found = if *mode == REQUEUE_APPEND {
        let found = broker.authorized_topic(access, Operation::Write, topic);
        found.map_err(needs("Write on an existing topic"))?
    } else {
        let allowed = access.check(Operation::Read, Resource::Group(group_id));
        let found = allowed.and_then(|()| broker.authorized_topic(access, Operation::Read, topic));
        found.map_err(needs("Read on the group and on an existing topic"))?
    };
    if !progress_id.is_empty() {
        let allowed = access.check(Operation::Read, Resource::Group(progress_id));
        allowed
            .and_then(|()| access.check(Operation::Write, Resource::TransactionalId(progress_id)))
            .map_err(needs("Read on the progress group, and Write on its transactional id"))?;
    }
    if !(1..=STRING_BYTES_MAX).contains(&group_id.len()) {
        return Err((
            ResponseError::InvalidGroupId,
            "the group id is empty or too long".to_owned(),
        ));
    }
    // The link would replace the state that holds the records.
    let checked =
        mirror::check_writable(&found).and_then(|()| mirror::check_group(broker, group_id));
    checked.map_err(|refusal| (refusal.code, refusal.message))?;
    if *mode == REQUEUE_APPEND {
        return Ok(Unparked::default());
    }
    let unparked = call.shares().requeue(found.id, request).await?;
    if *mode != REQUEUE_FORGET && !request.validate_only {
        let records = unparked.records + request.records.len() as u64;
        let detail = format!("topic={topic}, partition={partition}, records={records}");
        access.changed("requeue_records", group_id, &detail);
    }
    Ok(unparked)
}
