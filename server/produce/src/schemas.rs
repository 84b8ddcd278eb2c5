//! Admits a batch to a topic that enforces schemas. Its records are decompressed once for all checks.
//!
//! Checking ids is cheap and runs inline for small batches. Payloads are validated on the `validator` threads.
//!
//! Not here: the rules (`server/coordinator/src/schemas/enforce.rs`).

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_engine::records::codec::{self, DECOMPRESSED_BYTES_MAX};
use kafka_protocol::ResponseError;
use tokio_util::task::AbortOnDropHandle;

use super::admit::{
    self, Admitted, INLINE_BATCH_BYTES_MAX, INLINE_DECOMPRESSED_BYTES_MAX, invalid,
};
use super::check::{self, Rejection, Rules};
use super::validate::{self, Valid};
use jangbu_broker::Broker;
use jangbu_controller::Topic;
use jangbu_coordinator::schemas::{Checker, Registry, Verdict};

/// Does what [`admit::admit`] does, and checks each record against the registry.
///
/// # Errors
/// As there; INVALID_RECORD for records that break the topic's rules; NOT_ENOUGH_REPLICAS, which clients retry, if the
/// registry is needed and unavailable.
pub(super) async fn admit(
    broker: &Broker,
    registry: &Arc<Registry>,
    topic: &Arc<Topic>,
    records: Bytes,
    rules: Rules<'_>,
) -> Result<Admitted, Rejection> {
    let header = check::check(&records, &rules)?;
    let mut checker = registry.checker(Arc::clone(topic));
    loop {
        let (valid, verdict) = pass(broker, checker, &records, header, rules).await?;
        checker = match verdict {
            Verdict::Valid => {
                let admission = admit::finish(records, header, valid, &rules);
                return admission.complete(rules, &broker.recoding).await;
            }
            Verdict::Invalid(rejected) => {
                broker.metrics.schema_rejected_batches.add(1);
                return Err(rejection(rejected));
            }
            Verdict::Undecided(wanted) => {
                registry.fetch(Arc::clone(topic), wanted).await.map_err(|error| {
                    let is_final = error.status() < 500;
                    let text = format!("cannot validate the records: {error}");
                    let retriable = ResponseError::NotEnoughReplicas;
                    if is_final { invalid(text) } else { Rejection::new(retriable, text) }
                })?
            }
        };
    }
}

async fn pass(
    broker: &Broker,
    checker: Checker,
    records: &Bytes,
    header: Header,
    rules: Rules<'_>,
) -> Result<(Valid, Verdict), Rejection> {
    let (codec, body) = (header.codec(), &records[HEADER_BYTES..]);
    if !checker.reads_payloads() && (codec == 0 || records.len() <= INLINE_BATCH_BYTES_MAX) {
        // A request with many partitions must not keep other connections off this thread.
        tokio::task::consume_budget().await;
        let bytes_max = if codec == 0 { u64::MAX } else { INLINE_DECOMPRESSED_BYTES_MAX };
        if let Ok(plain) = codec::decompress_within(codec, body, bytes_max) {
            return read(&checker, &plain, &header, &rules);
        }
    }
    let records = records.clone();
    let work = rules.bind(move |rules| {
        let plain =
            codec::decompress_within(codec, &records[HEADER_BYTES..], DECOMPRESSED_BYTES_MAX - 1);
        read(&checker, &plain.map_err(|error| undecodable(&error))?, &header, rules)
    });
    AbortOnDropHandle::new(broker.validators.spawn(work)).await.map_err(admit::panicked)?
}

fn read(
    checker: &Checker,
    plain: &[u8],
    header: &Header,
    rules: &Rules<'_>,
) -> Result<(Valid, Verdict), Rejection> {
    let valid = validate::read(0, plain, header, rules, DECOMPRESSED_BYTES_MAX)?.verdict(rules)?;
    Ok((valid, checker.check(plain, header.record_count)))
}

fn undecodable(error: &io::Error) -> Rejection {
    invalid(if error.kind() == io::ErrorKind::FileTooLarge {
        format!("the records decompress to more than {DECOMPRESSED_BYTES_MAX} bytes")
    } else {
        format!("cannot decompress the records: {error}")
    })
}

/// The message repeats the first record's error, because some clients show nothing else.
fn rejection(records: Vec<(i32, String)>) -> Rejection {
    let first = records.first().map(|(index, reason)| format!("record {index}: {reason}"));
    let message = format!("schema validation failed for {}", first.unwrap_or_default());
    Rejection { records, ..Rejection::new(ResponseError::InvalidRecord, message) }
}
