//! What the handlers of the transaction coordinator's APIs share.

use kafka_protocol::ResponseError;

use jangbu_coordinator::transactions::{Outcome, Producer};

/// The first version of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn with `PRODUCER_FENCED` (KIP-588).
pub(super) const VERSION_FENCED: i16 = 2;

/// The error as a client understands it that may be too old for `PRODUCER_FENCED`.
pub(super) fn downgrade(error: ResponseError, knows_fenced: bool) -> ResponseError {
    match error {
        ResponseError::ProducerFenced if !knows_fenced => ResponseError::InvalidProducerEpoch,
        error => error,
    }
}

/// The error code, producer id and epoch of an InitProducerId or EndTxn response.
pub(super) fn granted(
    outcome: Result<Outcome, ResponseError>,
    knows_fenced: bool,
) -> (i16, Producer) {
    match outcome {
        Ok(Outcome::Granted(producer)) => (0, producer),
        Ok(Outcome::Missing(_) | Outcome::NeedsProducerId) => {
            (ResponseError::UnknownServerError.code(), Producer::NONE)
        }
        Err(error) => (downgrade(error, knows_fenced).code(), Producer::NONE),
    }
}
