//! A partition's checkpoint as bytes. The producers are its first field, and are converted one at a time: all their messages
//! together would take several times the memory of the table.
//!
//! A checkpoint has every producer, also the spilled ones, and is in memory as a whole.

use std::sync::Arc;

use bytes::Bytes;
use jangbu_base::protocol::proto::partition as proto;
use jangbu_engine::Offset;
use prost::Message;

use super::entry::Producer;
use super::sequences::Span;
use super::{MemoryBudget, Producers, Seen};

/// The key of `Checkpoint.producers`: field 1, length-delimited.
const PRODUCERS_KEY: u8 = 0x0a;

/// The checkpoint with `producers` and the other fields of `rest`.
pub(crate) fn encode(producers: &Producers, rest: &proto::Checkpoint) -> Bytes {
    let mut bytes = Vec::with_capacity(producers.checkpoint_bytes() + rest.encoded_len());
    producers.table.encode(&mut bytes);
    rest.encode(&mut bytes).expect("a vector grows");
    bytes.into()
}

/// Appends one producer's field.
pub(super) fn append(bytes: &mut Vec<u8>, id: i64, producer: &Producer) {
    bytes.push(PRODUCERS_KEY);
    encode_producer(id, producer).encode_length_delimited(bytes).expect("a vector grows");
}

/// The producers of a checkpoint, and its other fields.
pub(crate) fn decode(
    bytes: &[u8],
    budget: Arc<MemoryBudget>,
) -> Result<(Producers, proto::Checkpoint), String> {
    let mut producers = Producers::new(budget);
    let rest = visit(bytes, |id, it| producers.update(id, |entry| entry.committed = Some(it)))?;
    Ok((producers, rest))
}

/// A checkpoint without its producers.
pub(crate) fn decode_rest(bytes: &[u8]) -> Result<proto::Checkpoint, String> {
    visit(bytes, |_, _| {})
}

/// Calls `each` with the producers of a checkpoint, and returns its other fields.
pub(super) fn visit(
    mut bytes: &[u8],
    mut each: impl FnMut(i64, Producer),
) -> Result<proto::Checkpoint, String> {
    while let Some(field) = bytes.strip_prefix(&[PRODUCERS_KEY]) {
        bytes = field;
        let stored =
            proto::Producer::decode_length_delimited(&mut bytes).map_err(|e| e.to_string())?;
        each(stored.id, decode_producer(&stored)?);
    }
    let mut rest = proto::Checkpoint::decode(bytes).map_err(|e| e.to_string())?;
    // Protobuf allows fields in any order.
    for stored in std::mem::take(&mut rest.producers) {
        each(stored.id, decode_producer(&stored)?);
    }
    Ok(rest)
}

pub(super) fn encode_producer(id: i64, producer: &Producer) -> proto::Producer {
    let batch = |((first_sequence, last_sequence), place): (Span, Seen)| proto::Batch {
        first_sequence,
        last_sequence,
        base_offset: place.offset.0,
        timestamp: place.timestamp,
    };
    proto::Producer {
        id,
        epoch: i32::from(producer.sequences.epoch),
        batches: producer.batches().map(batch).collect(),
        last_timestamp: producer.last_timestamp,
        unsequenced_offset: producer.unsequenced.map(|offset| offset.0),
        coordinator_epoch: producer.sequences.coordinator_epoch,
        marker_timestamp: producer.marker_timestamp,
        is_restored: producer.sequences.is_restored,
    }
}

fn decode_producer(stored: &proto::Producer) -> Result<Producer, String> {
    let mut producer = Producer::new(i16::try_from(stored.epoch).map_err(|e| e.to_string())?);
    for batch in &stored.batches {
        let place = Seen { offset: Offset(batch.base_offset), timestamp: batch.timestamp };
        producer.push((batch.first_sequence, batch.last_sequence), place);
    }
    producer.last_timestamp = stored.last_timestamp;
    producer.unsequenced = stored.unsequenced_offset.map(Offset);
    producer.marker_timestamp = stored.marker_timestamp;
    producer.sequences.coordinator_epoch = stored.coordinator_epoch;
    producer.sequences.is_restored = stored.is_restored;
    Ok(producer)
}
