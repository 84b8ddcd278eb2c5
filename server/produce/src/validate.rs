//! Checks the records of a batch as Kafka's `LogValidator` does: their count, offsets, keys and timestamps.
//!
//! One pass over the records, which allocates only to name those that are rejected.
//!
//! Not here: the batch header (`check.rs`), correcting a batch (`admit.rs`), parsing and decompression (the
//! engine's `records/scan.rs`).

use std::ops::ControlFlow;

use jangbu_engine::batch::Header;
use jangbu_engine::records::{self, Outline, ScanError};
use kafka_protocol::ResponseError;

use super::check::{Bounds, NO_TIMESTAMP, Rejection, Rules, bad_timestamps};

/// Records that a refusal names; Kafka names all.
const REJECTED_RECORDS_MAX: usize = 1000;

/// What valid records say about their batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Valid {
    /// The largest record timestamp; -1 if no record has one.
    pub(super) max_timestamp: i64,
    /// Whether the offset deltas are 0, 1, 2 and so on.
    pub(super) is_sequential: bool,
}

/// Why a record is rejected.
#[derive(Debug, Clone, Copy)]
enum Fault {
    NoKey,
    Timestamp(i64),
}

/// The result of one pass over well-formed records.
#[derive(Debug)]
pub(super) struct Findings {
    valid: Valid,
    bounds: Bounds,
    /// The first [`REJECTED_RECORDS_MAX`] rejected records, by index.
    named: Vec<(i32, Fault)>,
    rejected: usize,
    has_bad_timestamp: bool,
}

/// Reads the records in `body`, which is in `codec` and may decompress to `bytes_max` bytes.
///
/// # Errors
/// [`ScanError`] when they are too large, malformed, or not as many as `header` says.
pub(super) fn read(
    codec: u8,
    body: &[u8],
    header: &Header,
    rules: &Rules<'_>,
    bytes_max: u64,
) -> Result<Findings, ScanError> {
    let (bounds, needs_keys) = (Bounds::new(rules.settings, rules.now_ms), rules.settings.compact);
    let valid = Valid { max_timestamp: NO_TIMESTAMP, is_sequential: true };
    let mut found =
        Findings { valid, bounds, named: Vec::new(), rejected: 0, has_bad_timestamp: false };
    let mut largest = 0;
    records::scan(codec, body, header.record_count, bytes_max, |index, outline| {
        let Outline { head, has_key, bytes, .. } = outline;
        largest = bytes.max(largest);
        let timestamp = header.base_timestamp.saturating_add(head.timestamp_delta);
        found.valid.max_timestamp = found.valid.max_timestamp.max(timestamp);
        found.valid.is_sequential &= head.offset_delta == i64::from(index);
        if needs_keys && !has_key {
            found.reject(index, Fault::NoKey);
        } else if !bounds.contains(timestamp) {
            found.reject(index, Fault::Timestamp(timestamp));
        }
        ControlFlow::Continue(())
    })?;
    match rules.record_bytes_max {
        Some(limit) if largest > limit && header.codec() != 0 => {
            Err(ScanError::Malformed(format!(
                "a record decompresses to {largest} bytes, which exceeds the topic's max.decompressed.message.bytes of {limit}"
            )))
        }
        _ => Ok(found),
    }
}

impl From<ScanError> for Rejection {
    fn from(error: ScanError) -> Self {
        Self::new(ResponseError::InvalidRecord, error.to_string())
    }
}

impl Findings {
    #[cold]
    fn reject(&mut self, index: i32, fault: Fault) {
        self.rejected += 1;
        self.has_bad_timestamp |= matches!(fault, Fault::Timestamp(_));
        if self.named.len() < REJECTED_RECORDS_MAX {
            self.named.push((index, fault));
        }
    }

    /// Accepts the records, or rejects them in Kafka's words.
    ///
    /// # Errors
    /// INVALID_TIMESTAMP if any timestamp is out of range, else INVALID_RECORD for missing keys.
    pub(super) fn verdict(self, rules: &Rules<'_>) -> Result<Valid, Rejection> {
        if self.rejected == 0 {
            return Ok(self.valid);
        }
        let (Rules { topic, index: partition, .. }, Bounds { oldest, newest }) =
            (rules, self.bounds);
        let describe = |(index, fault)| match fault {
            Fault::NoKey => (
                index,
                format!(
                    "Compacted topic cannot accept message without key in topic partition {topic}-{partition}"
                ),
            ),
            Fault::Timestamp(timestamp) => (
                index,
                format!(
                    "Timestamp {timestamp} of message with offset {index} is out of range. The timestamp \
                 should be within [{oldest}, {newest}]"
                ),
            ),
        };
        let records: Vec<(i32, String)> = self.named.into_iter().map(describe).collect();
        if self.has_bad_timestamp {
            return Err(bad_timestamps(records));
        }
        let show =
            |(i, text): &(i32, String)| format!("RecordError(batchIndex={i}, message='{text}')");
        let shown: Vec<String> = records.iter().take(3).map(show).collect();
        let summary = format!(
            "One or more records have been rejected due to {} record errors in total, and only showing the first \
             three errors at most: [{}]",
            self.rejected,
            shown.join(", ")
        );
        Err(Rejection { records, ..Rejection::new(ResponseError::InvalidRecord, summary) })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::check::tests::{RECORDS, header, rules};
    use jangbu_base::config::kafka::TopicSettings;

    fn survey(body: &[u8], header: &Header, rules: &Rules<'_>) -> Result<Valid, Rejection> {
        read(0, body, header, rules, 0)?.verdict(rules)
    }

    #[test]
    fn a_compacted_topic_refuses_records_without_a_key_and_names_them() {
        let settings = TopicSettings::defaults();
        assert_eq!(survey(&RECORDS, &header(), &rules(&settings)).unwrap().max_timestamp, 1_000);
        let settings = TopicSettings { compact: true, ..settings };
        let refused = survey(&RECORDS, &header(), &rules(&settings)).unwrap_err();
        let text = "Compacted topic cannot accept message without key in topic partition t-4";
        assert_eq!(refused.refusal.code, ResponseError::InvalidRecord);
        assert_eq!(
            refused.refusal.message,
            format!(
                "One or more records have been rejected due to 1 record errors in total, and only showing the first \
                 three errors at most: [RecordError(batchIndex=0, message='{text}')]"
            )
        );
        assert_eq!(refused.records, [(0, text.to_owned())]);
    }

    #[test]
    fn timestamps_say_the_code_where_keys_are_missing_too() {
        let defaults = TopicSettings::defaults();
        let settings = TopicSettings { compact: true, timestamp_before_max_ms: 1, ..defaults };
        let rules = Rules { now_ms: 2_000, ..rules(&settings) };
        let refused = survey(&RECORDS, &header(), &rules).unwrap_err();
        assert_eq!(refused.refusal.code, ResponseError::InvalidTimestamp);
        let named: Vec<_> = refused.records.iter().map(|(i, text)| (*i, &text[..9])).collect();
        assert_eq!(named, [(0, "Compacted"), (1, "Timestamp")]);
    }

    proptest! {
        #[test]
        fn arbitrary_records_never_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
            record_count in any::<i32>(),
        ) {
            let settings = TopicSettings { compact: true, ..TopicSettings::defaults() };
            let header = Header { record_count, ..header() };
            let _ = survey(&bytes, &header, &rules(&settings));
        }
    }
}
