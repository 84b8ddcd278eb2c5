//! The properties of producers: batching, compression, delivery guarantees, partitioning and transactions.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::Settings;
use super::problem::Fault;
use super::reader::{Found, Reader};
use super::value::{
    Parsed, boolean, choice, kafka_class, kibibytes, millis, number, positive, timeout,
};
use crate::config::LONGEST;
use crate::{Acks, Compression, Partitioner, ProducerConfig, TransactionConfig};

const IN_FLIGHT_MAX: usize = 5;

#[derive(Clone, Copy, PartialEq)]
enum Placement {
    /// Records without a key are spread over the partitions.
    Hash(Partitioner),
    /// Records without a key go where the empty key does.
    HashAll(Partitioner),
    Random,
    RoundRobin,
}

pub(super) fn read(reader: &mut Reader<'_>, is_librdkafka: bool, settings: &mut Settings) {
    let producer = &mut settings.producer;
    if is_librdkafka {
        producer.delivery_timeout = Duration::from_secs(300);
    }
    sizes(reader, producer);
    timing(reader, producer);
    compression(reader, producer);
    guarantees(reader, producer);
    let default = if is_librdkafka { Partitioner::Crc32 } else { Partitioner::Murmur2 };
    *producer = placement(reader).unwrap_or(Placement::Hash(default)).apply(producer.clone());
    settings.transaction = transaction(reader, producer);
}

fn sizes(reader: &mut Reader<'_>, producer: &mut ProducerConfig) {
    // Java's 0 turns batching off.
    reader.set(&mut producer.batch_bytes_max, &["batch.size"], |text| {
        number(text, 0..=i32::MAX as usize).map(|bytes| bytes.max(1))
    });
    if let Some(bytes) = reader.get(&["max.request.size", "message.max.bytes"], positive) {
        (producer.request_bytes_max, producer.record_bytes_max) = (bytes, bytes);
        producer.batch_bytes_max = producer.batch_bytes_max.min(bytes);
    }
    let buffers = reader.each(&["buffer.memory", "queue.buffering.max.kbytes"], |name, text| {
        if name == "buffer.memory" { number(text, 1..=usize::MAX) } else { kibibytes(text) }
            .map(Some)
    });
    if let Some(buffer) = reader.agree(buffers, false) {
        producer.buffer_bytes = buffer.value;
    }
}

fn timing(reader: &mut Reader<'_>, producer: &mut ProducerConfig) {
    let linger = reader.find(&["linger.ms", "queue.buffering.max.ms"], millis);
    let delivery = reader.find(&["delivery.timeout.ms", "message.timeout.ms"], |text| {
        millis(text).map(|time| if time.is_zero() { LONGEST } else { time })
    });
    producer.linger = linger.map_or(producer.linger, |found| found.value);
    producer.delivery_timeout = delivery.map_or(producer.delivery_timeout, |found| found.value);
    if let Some(found) =
        delivery.or(linger).filter(|_| producer.delivery_timeout <= producer.linger)
    {
        reader.report(
            found.name,
            Fault::conflict("delivery.timeout.ms must be greater than linger.ms"),
        );
    }
}

fn compression(reader: &mut Reader<'_>, producer: &mut ProducerConfig) {
    let codecs = Compression::ALL.map(|(codec, name)| (name, codec));
    let all =
        reader.each(&["compression.type", "compression.codec"], |_, text| match text.trim() {
            "inherit" => Ok(None),
            name => choice(name, &codecs).map(Some),
        });
    producer.compression = reader.agree(all, false).map_or(Compression::None, |found| found.value);

    // -1 selects the codec's default, except in compression.zstd.level.
    let is_set = |level: &Found<i32>| level.value != -1;
    let any = reader.find(&["compression.level"], |text| number(text, -1..=12)).filter(is_set);
    let gzip = reader.find(&["compression.gzip.level"], |text| number(text, -1..=9)).filter(is_set);
    let lz4 = reader.find(&["compression.lz4.level"], |text| number(text, 1..=17));
    let zstd = reader.find(&["compression.zstd.level"], |text| number(text, -131_072..=22));
    let (own, range) = match producer.compression {
        Compression::Gzip => (gzip, 1..=9),
        Compression::Lz4 => (lz4, 0..=12),
        Compression::Zstd => (zstd, -7..=22),
        Compression::None | Compression::Snappy => {
            if let Some(level) = any.filter(|level| level.value != 0) {
                let fault =
                    Fault::conflict("has no effect unless compression.type is gzip, lz4 or zstd");
                reader.report(level.name, fault.ignorable());
            }
            return;
        }
    };
    match reader.agree(own.into_iter().chain(any), false) {
        Some(level) if range.contains(&level.value) => {
            producer.compression_level = Some(level.value)
        }
        Some(level) => {
            let reason = format!("this codec has the levels {} to {}", range.start(), range.end());
            reader.report(level.name, Fault::unsupported(&reason).ignorable());
        }
        None => {}
    }
}

fn guarantees(reader: &mut Reader<'_>, producer: &mut ProducerConfig) {
    let acks = [("all", Acks::All), ("-1", Acks::All), ("1", Acks::Leader), ("0", Acks::None)];
    reader.set(&mut producer.acks, &["acks", "request.required.acks"], |text| choice(text, &acks));
    let idempotent = reader.get(&["enable.idempotence"], boolean);
    if idempotent == Some(true) && producer.acks != Acks::All {
        reader.report("enable.idempotence", Fault::conflict("requires acks=all"));
    }
    producer.idempotent = idempotent.unwrap_or(true) && producer.acks == Acks::All;

    let in_flight = ["max.in.flight.requests.per.connection", "max.in.flight"];
    reader.set(&mut producer.in_flight_max, &in_flight, |text| {
        positive(text).map(|count| count.min(IN_FLIGHT_MAX))
    });

    let retries =
        reader.find(&["retries", "message.send.max.retries"], |text| number(text, 0..=i32::MAX));
    if let Some(retries) = retries.filter(|retries| retries.value != i32::MAX) {
        let fault = Fault::unsupported(
            "retries are limited by time, not by count; set delivery.timeout.ms",
        );
        // Without idempotence, a further retry can duplicate or reorder records.
        reader.report(retries.name, fault.ignorable_if(producer.idempotent));
    }
}

fn transaction(reader: &mut Reader<'_>, producer: &ProducerConfig) -> Option<TransactionConfig> {
    let id = reader.text(&["transactional.id"]);
    let mut config =
        TransactionConfig::new(id.map_or("", |id| id.value)).with_producer(producer.clone());
    let default = config.timeout;
    reader.set(&mut config.timeout, &["transaction.timeout.ms"], timeout);
    match id {
        Some(id) if !producer.idempotent => {
            reader
                .report(id.name, Fault::conflict("requires acks=all and enable.idempotence=true"));
        }
        None if config.timeout != default => {
            reader.unused(["transaction.timeout.ms"], "without transactional.id");
        }
        _ => {}
    }
    id.map(|_| config)
}

fn placement(reader: &mut Reader<'_>) -> Option<Placement> {
    let names = ["partitioner", "partitioner.class", "partitioner.ignore.keys"];
    let all = reader.each(&names, |name, text| match (name, text.trim()) {
        ("partitioner", text) => librdkafka_placement(text).map(Some),
        ("partitioner.class", "") => Ok(None),
        ("partitioner.class", text) => java_placement(text).map(Some),
        (_, text) => Ok(boolean(text)?.then_some(Placement::Random)),
    });
    reader.agree(all, false).map(|found| found.value)
}

fn librdkafka_placement(text: &str) -> Parsed<Placement> {
    use Partitioner::{Crc32, Fnv1a, Murmur2};
    use Placement::{Hash, HashAll, Random};
    choice(
        text,
        &[
            ("consistent_random", Hash(Crc32)),
            ("consistent", HashAll(Crc32)),
            ("murmur2_random", Hash(Murmur2)),
            ("murmur2", HashAll(Murmur2)),
            ("fnv1a_random", Hash(Fnv1a)),
            ("fnv1a", HashAll(Fnv1a)),
            ("random", Random),
        ],
    )
}

fn java_placement(text: &str) -> Parsed<Placement> {
    match kafka_class(text) {
        Some("DefaultPartitioner") => Ok(Placement::Hash(Partitioner::Murmur2)),
        Some("UniformStickyPartitioner") => Ok(Placement::Random),
        Some("RoundRobinPartitioner") => Ok(Placement::RoundRobin),
        _ => Err(Fault::unsupported(
            "Java classes cannot be loaded; use `ProducerConfig::with_custom_partitioner`",
        )),
    }
}

impl Placement {
    fn apply(self, config: ProducerConfig) -> ProducerConfig {
        match self {
            Self::Hash(hash) => config.with_partitioner(hash),
            Self::HashAll(hash) => {
                config.with_partitioner(hash).with_custom_partitioner(move |_, record, count| {
                    record
                        .key
                        .as_deref()
                        .unwrap_or_default()
                        .is_empty()
                        .then(|| hash.partition(b"", count.unsigned_abs()))
                })
            }
            Self::Random => config.with_custom_partitioner(|_, _, count| {
                modulo(RandomState::new().hash_one(()), count)
            }),
            Self::RoundRobin => {
                let turns = Mutex::new(HashMap::<String, u64>::new());
                config.with_custom_partitioner(move |topic, _, count| {
                    let mut turns = turns.lock().unwrap_or_else(PoisonError::into_inner);
                    let turn = turns.entry(topic.to_owned()).and_modify(|turn| *turn += 1);
                    modulo(*turn.or_default(), count)
                })
            }
        }
    }
}

fn modulo(number: u64, count: i32) -> Option<i32> {
    i32::try_from(number.checked_rem(count.unsigned_abs().into())?).ok()
}
