//! The size of the largest record that a load may write.

use bytes::Bytes;
use jangbu_client::{Compression, Header, ProducerConfig, Record};
use jangbu_terminal::output::grouped;

use crate::read::Flags;

/// The least that a batch adds to its only record: a header of 61 bytes and seven one-byte fields.
const BATCH_OVERHEAD_BYTES: usize = 68;
/// How much larger than its record a row's text may be. JSON escapes a byte with up to six.
const SOURCE_FACTOR: usize = 8;

/// The size of the largest record that can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SizeLimit {
    bytes: usize,
    /// What every record takes besides the row's own key, value and headers.
    overhead_bytes: usize,
}

impl SizeLimit {
    /// The limit for a topic with this `max.message.bytes`, if that is known.
    pub fn new(message_bytes_max: Option<usize>, args: &Flags) -> Self {
        let default = ProducerConfig::default().record_bytes_max;
        let (bytes, batch_bytes) = match message_bytes_max {
            Some(bytes) if args.compression == Compression::None => (bytes, BATCH_OVERHEAD_BYTES),
            // The broker limits the compressed size, which is not known yet.
            Some(bytes) => (bytes.max(default), 0),
            None => (default, 0),
        };
        Self { bytes, overhead_bytes: batch_bytes + header_bytes(&args.headers) }
    }

    pub(super) fn bytes(self) -> usize {
        self.bytes
    }

    /// The bound on the text of one row.
    pub(super) fn source_bytes_max(self) -> usize {
        self.bytes.max(ProducerConfig::default().record_bytes_max).saturating_mul(SOURCE_FACTOR)
    }

    /// The record's size, or `None` if it is certain to be refused.
    pub(super) fn admit(self, record: &Record) -> Option<usize> {
        let bytes = record_bytes(record);
        (bytes + self.overhead_bytes <= self.bytes).then_some(bytes)
    }

    /// Why a larger row is refused.
    pub fn reason(self) -> String {
        format!(
            "the row exceeds the limit of {} bytes for a record; split it, or raise the topic's max.message.bytes",
            grouped(self.bytes as u64)
        )
    }
}

fn len(field: &Option<Bytes>) -> usize {
    field.as_ref().map_or(0, Bytes::len)
}

/// The size of a record's key, value and headers.
pub(super) fn record_bytes(record: &Record) -> usize {
    len(&record.key) + len(&record.value) + header_bytes(&record.headers)
}

fn header_bytes(headers: &[Header]) -> usize {
    headers.iter().map(|header| 2 + header.name.len() + len(&header.value)).sum()
}

#[cfg(test)]
mod tests {
    use super::{Record, SizeLimit};
    use crate::read::input::Options;

    #[test]
    fn a_small_limit_applies_unless_compression_may_meet_it() {
        let admits = |flags: &[&str], bytes: usize| {
            let limit = SizeLimit::new(Some(100), &Options::for_test(flags).args);
            limit.admit(&Record::new(None::<&str>, vec![0; bytes])).is_some()
        };
        assert!(admits(&[], 32) && !admits(&[], 33));
        assert!(!admits(&["-H", "a=b"], 32));
        assert!(admits(&["--compression", "zstd"], 1000));
    }
}
