//! AddOffsetsToTxn (25), versions 0 to 4: adds a group's partition of `__consumer_offsets` to a transaction.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::groups::code;
use super::transactions::{VERSION_FENCED, downgrade};
use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_coordinator::groups::find_or_create;
use jangbu_coordinator::runtime::partition_of;
use jangbu_coordinator::transactions::{Operation, Producer};

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let added = add(broker, call, &request).await;
    let added = added.map_err(|error| downgrade(error, call.version >= VERSION_FENCED));
    AddOffsetsToTxnResponse::default().with_error_code(code(added))
}

async fn add(
    broker: &Broker,
    call: &Call,
    request: &AddOffsetsToTxnRequest,
) -> Result<(), ResponseError> {
    // The producer may ask before any consumer has caused the topic to be created.
    let count = find_or_create(broker).await?.partitions.len();
    let index = i32::try_from(partition_of(&request.group_id, count)).unwrap_or(i32::MAX);
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let partitions = [(OFFSETS_TOPIC, index)].into_iter().collect();
    let operation = Operation::Add { producer, partitions, is_v2: false };
    call.transactions().call(&request.transactional_id, operation).await.map(drop)
}
