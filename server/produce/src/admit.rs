//! Validates a batch and turns it into what its topic stores: the topic's codec and timestamp type, sequential
//! offsets, and a max timestamp that matches the records.
//!
//! A well-formed batch in the topic's codec is not copied. Small compressed batches are validated inline.
//! Larger ones, and batches that must be rebuilt, go to a blocking thread, a bounded number at a time.
//! Keys, values, headers and record timestamps never change.
//!
//! Not here: the checks themselves (`check.rs`, `validate.rs`), the codecs (the engine's `records/`).

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};
use jangbu_engine::batch::{self, HEADER_BYTES, Header};
use jangbu_engine::records::codec::{self, Compression, DECOMPRESSED_BYTES_MAX};
use jangbu_engine::records::{self, SCANNED_BYTES_MAX, ScanError};
use kafka_protocol::ResponseError;
use tokio::sync::Semaphore;
use tokio::task::JoinError;

use super::check::{self, Rejection, Rules};
use super::compression;
use super::validate::{self, Valid};
use jangbu_base::config::kafka::TimestampType;
use jangbu_base::platform::spawn_blocking;

/// A compressed batch up to this size is validated inline: a thread hop would add more than a few percent.
pub(super) const INLINE_BATCH_BYTES_MAX: usize = 64 << 10;
/// An inline validation stops at this decompressed size and starts again on a blocking thread.
pub(super) const INLINE_DECOMPRESSED_BYTES_MAX: u64 = 512 << 10;

/// A batch as it goes into the log.
#[derive(Debug)]
pub(super) struct Admitted {
    pub(super) batch: Bytes,
    pub(super) header: Header,
    /// The time the broker stamped on it, in a topic with LogAppendTime.
    pub(super) append_time: Option<i64>,
}

/// Work for a blocking thread.
type Work = fn(Bytes, Header, &Rules<'_>) -> Result<Admitted, Rejection>;

/// How far a batch has come without a wait.
pub(super) enum Admission {
    Done(Admitted),
    Blocking(Work, Bytes, Header),
}

impl Admission {
    /// Does what is left. `recoding` bounds how many batches are decompressed at a time, over all connections.
    pub(super) async fn complete(
        self,
        rules: Rules<'_>,
        recoding: &Semaphore,
    ) -> Result<Admitted, Rejection> {
        let (work, records, header) = match self {
            Self::Done(admitted) => return Ok(admitted),
            Self::Blocking(work, records, header) => (work, records, header),
        };
        let stopping =
            |_| Rejection::new(ResponseError::NotLeaderOrFollower, "the node is stopping");
        let _permit = recoding.acquire().await.map_err(stopping)?;
        let work = rules.bind(move |rules| work(records, header, rules));
        spawn_blocking(work).await.map_err(panicked)?
    }
}

/// Checks a partition's records and makes them what the topic stores.
///
/// # Errors
/// [`Rejection`] with the code Kafka gives.
pub(super) fn admit(records: Bytes, rules: &Rules<'_>) -> Result<Admission, Rejection> {
    let header = check::check(&records, rules)?;
    let (source, body) = (header.codec(), &records[HEADER_BYTES..]);
    if is_recompressed(&header, rules) {
        return Ok(Admission::Blocking(rebuild, records, header));
    }
    if rules.trusts(&header) {
        compression::check(source, body).map_err(invalid)?;
        return Ok(Admission::Done(stamp(records, header, header.max_timestamp, rules)));
    }
    if source != 0 && records.len() > INLINE_BATCH_BYTES_MAX {
        return Ok(Admission::Blocking(stream, records, header));
    }
    let valid = match validate::read(source, body, &header, rules, INLINE_DECOMPRESSED_BYTES_MAX) {
        Err(ScanError::TooLarge(_)) => return Ok(Admission::Blocking(stream, records, header)),
        findings => findings?.verdict(rules)?,
    };
    Ok(finish(records, header, valid, rules))
}

/// Makes a batch whose records are `valid` what the topic stores.
pub(super) fn finish(records: Bytes, header: Header, valid: Valid, rules: &Rules<'_>) -> Admission {
    if !valid.is_sequential || is_recompressed(&header, rules) {
        return Admission::Blocking(rebuild, records, header);
    }
    Admission::Done(stamp(records, header, valid.max_timestamp, rules))
}

fn is_recompressed(header: &Header, rules: &Rules<'_>) -> bool {
    codec::number(rules.settings.compression).is_some_and(|to| to != header.codec())
}

pub(super) fn panicked(_: JoinError) -> Rejection {
    Rejection::new(ResponseError::UnknownServerError, "batch validation failed")
}

/// Validates a compressed batch of any size without holding its records in memory.
fn stream(records: Bytes, header: Header, rules: &Rules<'_>) -> Result<Admitted, Rejection> {
    // The key index and the cleaner decompress a batch into one buffer.
    let is_keyed = rules.settings.keyed();
    let bytes_max = if is_keyed { DECOMPRESSED_BYTES_MAX - 1 } else { SCANNED_BYTES_MAX };
    let findings =
        validate::read(header.codec(), &records[HEADER_BYTES..], &header, rules, bytes_max);
    let valid = findings?.verdict(rules)?;
    if !valid.is_sequential {
        return rebuild(records, header, rules);
    }
    Ok(stamp(records, header, valid.max_timestamp, rules))
}

/// Decompresses and validates the records, gives them sequential offsets, and compresses them for the topic.
fn rebuild(records: Bytes, header: Header, rules: &Rules<'_>) -> Result<Admitted, Rejection> {
    let mut body = codec::decompress(header.codec(), &records[HEADER_BYTES..]).map_err(invalid)?;
    let valid = validate::read(0, &body, &header, rules, DECOMPRESSED_BYTES_MAX)?.verdict(rules)?;
    if !valid.is_sequential {
        let malformed = || invalid("the records cannot be renumbered".to_owned());
        body = Cow::Owned(records::renumber(&body).ok_or_else(malformed)?);
    }
    let target = match (rules.settings.compression, header.codec()) {
        (Compression::Producer, 1) => Compression::Gzip { level: -1 },
        (Compression::Producer, 2) => Compression::Snappy,
        (Compression::Producer, 3) => Compression::Lz4 { level: 1 },
        (Compression::Producer, 4) => Compression::Zstd { level: 3 },
        (configured, _) => configured,
    };
    let mut packed = Vec::with_capacity(records.len());
    packed.extend_from_slice(&records[..HEADER_BYTES]);
    codec::compress(target, &body, &mut packed)
        .map_err(|e| Rejection::new(ResponseError::UnknownServerError, e.to_string()))?;
    check::check_size(packed.len(), rules.settings)?;
    let attributes = batch::with_codec(header.attributes, codec::number(target).unwrap_or(0));
    batch::rewrite(&mut packed, attributes, valid.max_timestamp);
    let header = Header::parse(&packed).map_err(|e| invalid(e.to_string()))?;
    Ok(stamp(packed.into(), header, valid.max_timestamp, rules))
}

/// Writes the timestamp type and the largest timestamp into the batch's header where they differ (as Kafka's
/// `LogValidator` does), and with them the CRC.
fn stamp(records: Bytes, header: Header, max_timestamp: i64, rules: &Rules<'_>) -> Admitted {
    let (append_time, max_timestamp) = match rules.settings.timestamp_type {
        TimestampType::LogAppendTime => (Some(rules.now_ms), rules.now_ms),
        TimestampType::CreateTime => (None, max_timestamp),
    };
    let attributes = batch::with_log_append_time(header.attributes, append_time.is_some());
    if attributes == header.attributes && max_timestamp == header.max_timestamp {
        return Admitted { batch: records, header, append_time };
    }
    let mut bytes = records.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    let crc = batch::rewrite(&mut bytes, attributes, max_timestamp);
    let header = Header { attributes, max_timestamp, crc, ..header };
    Admitted { batch: bytes.freeze(), header, append_time }
}

pub(super) fn invalid(text: String) -> Rejection {
    Rejection::new(ResponseError::InvalidRecord, text)
}
