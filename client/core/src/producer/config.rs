//! The configuration of a producer.

use std::sync::Arc;
use std::time::Duration;

use super::Acks;
use crate::setters::{Reserved, setters};
use crate::{Compression, CustomPartitioner, Partitioner, Record};

/// How a producer partitions, batches and retries.
///
/// ```
/// use jangbu_client::{Compression, ProducerConfig};
///
/// let config = ProducerConfig::default().with_batch_size(16_384).with_compression(Compression::Lz4);
/// assert_eq!(config.batch_bytes_max, 16_384);
/// ```
#[derive(Debug, Clone)]
pub struct ProducerConfig {
    /// `linger.ms`: how long a batch waits for more records. Default: 5 ms.
    pub linger: Duration,
    /// `batch.size`: a batch is closed at this size before compression. One that exceeds the topic's `max.message.bytes` is
    /// split. Default: 512 KiB.
    pub batch_bytes_max: usize,
    /// librdkafka's `message.max.bytes`: the largest record that `send` accepts. Default: 1 MiB.
    pub record_bytes_max: usize,
    /// `max.request.size`: the most bytes in one request. Requests get smaller if a broker refuses one for its size.
    /// Default: 8 MiB.
    pub request_bytes_max: usize,
    /// `buffer.memory`: the bytes of unacknowledged records at which `send` waits. Default: 32 MiB.
    pub buffer_bytes: usize,
    /// `max.in.flight.requests.per.connection`. Default and maximum: 5.
    pub in_flight_max: usize,
    /// `compression.type`. Default: none.
    pub compression: Compression,
    /// `compression.level`: gzip 1 to 9 (6 by default), lz4 0 to 12 (0), zstd -7 to 22 (3). Other values are clamped.
    pub compression_level: Option<i32>,
    /// `acks`. Default: [`Acks::All`].
    pub acks: Acks,
    /// `enable.idempotence`: brokers drop the duplicates of retries. Effective only with [`Acks::All`]. Default: true.
    pub idempotent: bool,
    /// `delivery.timeout.ms`: the time from `send` until an unacknowledged record fails. The error says whether it may be in
    /// the log all the same. Default: 120 s.
    pub delivery_timeout: Duration,
    /// `partitioner`: the hash that maps a key to a partition. Default: that of the [`Settings`](crate::Settings) which made the
    /// client, else [`Partitioner::Murmur2`], as in Java. With librdkafka's [`Partitioner::Crc32`], an empty key counts as none.
    pub partitioner: Option<Partitioner>,
    /// `partitioner.class`: see [`ProducerConfig::with_custom_partitioner`]. Default: none.
    pub custom_partitioner: Option<CustomPartitioner>,
    #[doc(hidden)]
    pub reserved: Reserved,
}

setters! { ProducerConfig:
    field with_linger linger: Duration,
    size with_batch_size batch_bytes_max: usize,
    size with_record_bytes_max record_bytes_max: usize,
    size with_request_bytes_max request_bytes_max: usize,
    size with_buffer_bytes buffer_bytes: usize,
    size with_in_flight_max in_flight_max: usize,
    field with_compression compression: Compression,
    some with_compression_level compression_level: i32,
    field with_acks acks: Acks,
    field with_idempotent idempotent: bool,
    field with_delivery_timeout delivery_timeout: Duration,
    some with_partitioner partitioner: Partitioner,
}

impl ProducerConfig {
    /// Sets a function of the topic, the record and the partition count that chooses the partition. It is called in `send` for
    /// each record without an explicit partition. `None` leaves the choice to [`ProducerConfig::partitioner`], and a partition
    /// that does not exist fails the send with [`Error::UnknownPartition`](crate::Error::UnknownPartition).
    #[must_use]
    pub fn with_custom_partitioner(
        mut self,
        choose: impl Fn(&str, &Record, i32) -> Option<i32> + Send + Sync + 'static,
    ) -> Self {
        self.custom_partitioner = Some(CustomPartitioner(Arc::new(choose)));
        self
    }
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            linger: Duration::from_millis(5),
            batch_bytes_max: 512 << 10,
            record_bytes_max: 1 << 20,
            request_bytes_max: 8 << 20,
            buffer_bytes: 32 << 20,
            in_flight_max: 5,
            compression: Compression::None,
            compression_level: None,
            acks: Acks::All,
            idempotent: true,
            delivery_timeout: Duration::from_secs(120),
            partitioner: None,
            custom_partitioner: None,
            reserved: Reserved(()),
        }
    }
}
