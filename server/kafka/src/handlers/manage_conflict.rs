//! ManageConflict (10004), version 0, a jangbu extension: reads or discards the records that this node has set aside.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use prost::Message;

use crate::call::{Call, Refused, Responding};
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::health::{ConflictRequest, ConflictResponse};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;

type Failure = (i16, Option<String>);

/// # Errors
/// [`Refused`] if the body is malformed.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request =
        ConflictRequest::decode(call.body.clone()).map_err(|error| call.malformed(error))?;
    let response = match serve(broker, &call, request).await {
        Ok(batches) => ConflictResponse { batches, ..ConflictResponse::default() },
        Err((code, error_message)) => {
            ConflictResponse { error_code: code.into(), error_message, batches: Vec::new() }
        }
    };
    Ok(Responding::Now(Some(call.respond_raw([response.encode_to_vec().into()], call.version)?)))
}

async fn serve(
    broker: Arc<Broker>,
    call: &Call,
    request: ConflictRequest,
) -> Result<Vec<u8>, Failure> {
    let denied = |error: ResponseError| (error.code(), None);
    call.access().check(Operation::Alter, Resource::Cluster).map_err(denied)?;
    let conflict = match broker.conflicts.get(&request.id) {
        Some(conflict) => conflict,
        None if request.discard => return Ok(Vec::new()),
        None => {
            return Err((
                ResponseError::ResourceNotFound.code(),
                Some("no such conflict".to_owned()),
            ));
        }
    };
    if !request.discard {
        call.access().check(Operation::Read, Resource::Topic(&conflict.topic)).map_err(denied)?;
    }
    let access = call.access().clone();
    let serving = spawn_blocking(move || {
        if !request.discard {
            return broker.conflicts.read(&conflict, request.position);
        }
        broker.conflicts.discard(&conflict)?;
        access.changed("discard_conflict", &conflict.topic, &format!("id={}", conflict.id));
        jangbu_log::warn!(
            conflict = conflict.id,
            topic = conflict.topic,
            "discarded conflicting records at an operator's request"
        );
        Ok(Vec::new())
    });
    let served = serving.await.map_err(std::io::Error::other).flatten();
    served.map_err(|error| (ResponseError::KafkaStorageError.code(), Some(error.to_string())))
}
