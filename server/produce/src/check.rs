//! Checks that bytes from a client are one record batch with a valid header and CRC, and decides whether
//! its records must be read.
//!
//! The codes are those that Kafka 4.3 returns; `server/tests/clients/README.md` lists them by case.
//!
//! Not here: checking the records (`validate.rs`), rewriting the batch (`admit.rs`).

use jangbu_engine::batch::Header;
use kafka_protocol::ResponseError;

use jangbu_base::config::kafka::{TimestampType, TopicSettings};
use jangbu_broker::topics::Refusal;
use jangbu_controller::Topic;
use jangbu_replication::peer::BATCH_BYTES_MAX;

/// Zstandard came with this version (KIP-110).
const VERSION_ZSTD: i16 = 7;
const CODEC_ZSTD: u8 = 4;
pub(super) const NO_TIMESTAMP: i64 = -1;

/// What a batch is checked against.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules<'a> {
    /// Of the request.
    pub(super) version: i16,
    /// Of the topic.
    pub(super) settings: &'a TopicSettings,
    /// The topic's `jangbu.validate.compressed`.
    pub(super) validate_compressed: bool,
    /// The topic's `max.decompressed.message.bytes`.
    pub(super) record_bytes_max: Option<u64>,
    pub(super) now_ms: i64,
    /// Where it is to go.
    pub(super) topic: &'a str,
    pub(super) index: i32,
}

impl<'a> Rules<'a> {
    /// The rules for a request of `version` to partition `index` of `topic`.
    pub(super) fn new(version: i16, topic: &'a Topic, index: i32, now_ms: i64) -> Self {
        let (settings, validate_compressed) = (&topic.settings, topic.extra.validate_compressed);
        let record_bytes_max = topic.extra.record_bytes_max;
        Self {
            version,
            settings,
            validate_compressed,
            record_bytes_max,
            now_ms,
            topic: &topic.name,
            index,
        }
    }

    /// `work` with a copy of these rules, to be run on another thread.
    pub(super) fn bind<T, F>(self, work: F) -> impl FnOnce() -> T + use<T, F>
    where
        F: FnOnce(&Rules<'_>) -> T,
    {
        let Self { version, validate_compressed, record_bytes_max, now_ms, index, .. } = self;
        let (settings, topic) = (*self.settings, self.topic.to_owned());
        move || {
            let (settings, topic) = (&settings, topic.as_str());
            work(&Rules {
                version,
                settings,
                validate_compressed,
                record_bytes_max,
                now_ms,
                topic,
                index,
            })
        }
    }

    /// Whether a batch may be stored on the word of its header, without reading its records. A key index
    /// and a record size limit need valid records, whatever `jangbu.validate.compressed` says.
    pub(super) fn trusts(&self, header: &Header) -> bool {
        if header.codec() == 0
            || self.validate_compressed
            || self.settings.keyed()
            || self.record_bytes_max.is_some()
        {
            return false;
        }
        // The base timestamp is that of the first record, so the maximum cannot be smaller.
        let is_plausible = header.max_timestamp >= header.base_timestamp.max(1);
        is_plausible && !Bounds::new(self.settings, self.now_ms).may_exclude(header)
    }
}

/// Why a batch is refused, and because of which of its records.
#[derive(Debug, Clone)]
pub struct Rejection {
    pub refusal: Refusal,
    /// Numbers of the records in the batch, and what is wrong with each.
    pub records: Vec<(i32, String)>,
    /// Whether the batch may be in the log all the same.
    pub is_in_doubt: bool,
}

impl Rejection {
    pub fn new(code: ResponseError, message: impl Into<String>) -> Self {
        Refusal::new(code, message).into()
    }
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, records: Vec::new(), is_in_doubt: false }
    }
}

/// Checks a partition's records: exactly one batch, with a valid header and CRC.
///
/// # Errors
/// A [`Rejection`] with the code Kafka gives.
pub(super) fn check(records: &[u8], rules: &Rules<'_>) -> Result<Header, Rejection> {
    let Rules { version, settings, .. } = *rules;
    let invalid = |text: String| Rejection::new(ResponseError::InvalidRecord, text);
    check_size(records.len(), settings)?;
    let header = Header::parse_first(records).map_err(|e| invalid(e.to_string()))?;
    let crc = header.verify_crc(records);
    crc.map_err(|e| Rejection::new(ResponseError::CorruptMessage, e.to_string()))?;
    if header.batch_bytes != records.len() {
        let text = "a partition's records must be exactly one record batch";
        return Err(invalid(text.to_owned()));
    }
    check_attributes(&header, version, settings)?;
    Ok(header)
}

/// Refuses a batch that is larger than the topic allows, or than can be sent to another replica.
///
/// # Errors
/// MESSAGE_TOO_LARGE.
pub(super) fn check_size(bytes: usize, settings: &TopicSettings) -> Result<(), Rejection> {
    let bytes_max = usize::try_from(settings.max_message_bytes).unwrap_or(0);
    if bytes <= bytes_max.min(BATCH_BYTES_MAX) {
        return Ok(());
    }
    let text = if bytes > bytes_max {
        format!(
            "the batch is {bytes} bytes, which exceeds the topic's max.message.bytes of {bytes_max}"
        )
    } else {
        format!(
            "the batch is {bytes} bytes, which exceeds the replication limit of {BATCH_BYTES_MAX} bytes"
        )
    };
    Err(Rejection::new(ResponseError::MessageTooLarge, text))
}

fn check_attributes(
    header: &Header,
    version: i16,
    settings: &TopicSettings,
) -> Result<(), Rejection> {
    let codec = header.codec();
    if codec > CODEC_ZSTD || (codec == CODEC_ZSTD && version < VERSION_ZSTD) {
        let text =
            format!("compression codec {codec} is not supported in Produce version {version}");
        return Err(Rejection::new(ResponseError::UnsupportedCompressionType, text));
    }
    if header.is_control() {
        let text = "clients may not write control batches";
        return Err(Rejection::new(ResponseError::InvalidRecord, text));
    }
    if header.is_transactional() && header.producer_id < 0 {
        let text = "a transactional batch requires a producer id";
        return Err(Rejection::new(ResponseError::InvalidRecord, text));
    }
    if header.producer_id >= 0 && (header.base_sequence < 0 || header.producer_epoch < 0) {
        let text = "an idempotent batch requires a producer epoch and a sequence number";
        return Err(Rejection::new(ResponseError::InvalidRecord, text));
    }
    // In a topic with CreateTime Kafka lets the bit pass, and clears it.
    if header.is_log_append_time() && settings.timestamp_type == TimestampType::LogAppendTime {
        let text = "Producer should not set timestamp type to LogAppendTime.";
        return Err(bad_timestamps(vec![(
            0,
            format!("Invalid timestamp type in message. {text}"),
        )]));
    }
    Ok(())
}

/// `message.timestamp.before.max.ms` and `.after.max.ms` (KIP-937) at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    pub(super) oldest: i64,
    pub(super) newest: i64,
}

impl Bounds {
    /// What a topic allows now; everything when the broker stamps its own time.
    pub(super) fn new(settings: &TopicSettings, now_ms: i64) -> Self {
        match settings.timestamp_type {
            TimestampType::LogAppendTime => Self { oldest: i64::MIN, newest: i64::MAX },
            TimestampType::CreateTime => Self {
                oldest: now_ms.saturating_sub(settings.timestamp_before_max_ms),
                newest: now_ms.saturating_add(settings.timestamp_after_max_ms),
            },
        }
    }

    pub(super) fn contains(self, timestamp: i64) -> bool {
        timestamp == NO_TIMESTAMP || (self.oldest..=self.newest).contains(&timestamp)
    }

    /// Whether a record of a compressed batch may be out of bounds: the header tells the first record's
    /// timestamp and the largest, but not the smallest.
    fn may_exclude(self, header: &Header) -> bool {
        let outside = !self.contains(header.max_timestamp) || !self.contains(header.base_timestamp);
        self.oldest > 0 || outside
    }
}

pub(super) fn bad_timestamps(records: Vec<(i32, String)>) -> Rejection {
    let text = "One or more records have been rejected due to invalid timestamp";
    Rejection { records, ..Rejection::new(ResponseError::InvalidTimestamp, text) }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let settings = TopicSettings { compact: true, ..TopicSettings::defaults() };
            let _ = check(&bytes, &rules(&settings));
        }
    }

    #[test]
    fn no_batch_is_taken_that_cannot_be_replicated() {
        let settings = TopicSettings { max_message_bytes: i32::MAX, ..TopicSettings::defaults() };
        assert!(check_size(BATCH_BYTES_MAX, &settings).is_ok());
        let refused = check_size(BATCH_BYTES_MAX + 1, &settings).map_err(|r| r.refusal.code);
        assert_eq!(refused, Err(ResponseError::MessageTooLarge));
    }

    pub(crate) fn rules(settings: &TopicSettings) -> Rules<'_> {
        Rules {
            version: 9,
            settings,
            validate_compressed: true,
            record_bytes_max: None,
            now_ms: 1_000,
            topic: "t",
            index: 4,
        }
    }

    /// A batch of two records at the time 1000.
    fn sealed(codec: u8, body: &[u8]) -> Vec<u8> {
        let mut batch = vec![0_u8; 61];
        batch.extend(body);
        let length = i32::try_from(batch.len() - 12).unwrap();
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[16] = 2;
        batch[22] = codec;
        batch[26] = 1;
        batch[27..35].copy_from_slice(&1_000_i64.to_be_bytes());
        batch[35..43].copy_from_slice(&1_000_i64.to_be_bytes());
        batch[43..57].fill(0xff);
        batch[60] = 2;
        let crc = crc32c::crc32c(&batch[21..]);
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        batch
    }

    pub(crate) fn header() -> Header {
        Header::parse_first(&sealed(0, &RECORDS)).unwrap()
    }

    /// A record without a key, and one with an empty key.
    pub(crate) const RECORDS: [u8; 14] = [12, 0, 0, 0, 1, 0, 0, 12, 0, 0, 2, 0, 0, 0];

    #[test]
    fn only_a_plausible_compressed_header_is_trusted_and_only_where_the_topic_allows_it() {
        let (defaults, packed) = (TopicSettings::defaults(), Header { attributes: 2, ..header() });
        let trusts = |settings, header| {
            Rules { validate_compressed: false, ..rules(&settings) }.trusts(&header)
        };
        assert!(trusts(defaults, packed));
        assert!(!rules(&defaults).trusts(&packed), "the default");
        assert!(!trusts(defaults, header()), "not compressed");
        assert!(!trusts(TopicSettings { compact: true, ..defaults }, packed));
        assert!(!trusts(TopicSettings { key_index: true, ..defaults }, packed));
        for max_timestamp in [NO_TIMESTAMP, 0, 999, i64::MAX] {
            assert!(!trusts(defaults, Header { max_timestamp, ..packed }), "{max_timestamp}");
        }
    }
}
