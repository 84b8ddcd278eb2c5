//! Which partition a record goes to: the same as Kafka's own clients choose, so that they mix.
//!
//! Not here: the hashes ([`jangbu_wire::partitioner`]). This enum exists because its `FromStr` returns this crate's error.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use jangbu_wire::partitioner::Partitioner as Wire;

use crate::{Error, Record};

type Choose = dyn Fn(&str, &Record, i32) -> Option<i32> + Send + Sync;

/// The function of [`ProducerConfig::with_custom_partitioner`](crate::ProducerConfig::with_custom_partitioner).
#[derive(Clone)]
pub struct CustomPartitioner(pub(crate) Arc<Choose>);

impl fmt::Debug for CustomPartitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomPartitioner")
    }
}

/// How a producer maps a key to a partition. See [`ProducerConfig::partitioner`](crate::ProducerConfig::partitioner) and
/// [`KeyQuery::partitioner`](crate::KeyQuery::partitioner).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Partitioner {
    /// `murmur2`: the default of the Java client, kafka-python, KafkaJS, franz-go and this crate.
    Murmur2,
    /// `crc32`: the default of librdkafka, which calls it `consistent_random`.
    Crc32,
    /// `fnv1a`: the default of sarama, kafka-go's `Hash`, and librdkafka's `fnv1a`.
    Fnv1a,
    /// `fnv1a-reference`: sarama's `NewReferenceHashPartitioner` and kafka-go's `ReferenceHash`, which clear
    /// the sign bit of the hash instead of taking its absolute value.
    Fnv1aReference,
}

impl Partitioner {
    /// The partition of `key` among `count` partitions.
    pub fn partition(self, key: &[u8], count: u32) -> i32 {
        let wire = match self {
            Self::Murmur2 => Wire::Murmur2,
            Self::Crc32 => Wire::Crc32,
            Self::Fnv1a => Wire::Fnv1a,
            Self::Fnv1aReference => Wire::Fnv1aReference,
        };
        wire.partition(key, count as usize)
    }
}

impl fmt::Display for Partitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Murmur2 => "murmur2",
            Self::Crc32 => "crc32",
            Self::Fnv1a => "fnv1a",
            Self::Fnv1aReference => "fnv1a-reference",
        })
    }
}

impl FromStr for Partitioner {
    type Err = Error;

    /// Accepts the names above and the values of librdkafka's `partitioner` setting.
    fn from_str(name: &str) -> Result<Self, Error> {
        match Wire::find(name.as_bytes()) {
            Some(Wire::Murmur2) => Ok(Self::Murmur2),
            Some(Wire::Crc32) => Ok(Self::Crc32),
            Some(Wire::Fnv1a) => Ok(Self::Fnv1a),
            Some(Wire::Fnv1aReference) => Ok(Self::Fnv1aReference),
            None => Err(Error::Invalid(
                "the partitioner must be murmur2, crc32, fnv1a or fnv1a-reference".to_owned(),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_selects_the_same_partitioner_as_on_a_broker() {
        for name in ["murmur2", "crc32", "fnv1a", "fnv1a-reference"] {
            let partitioner: Partitioner = name.parse().unwrap();
            assert_eq!(partitioner.to_string(), name);
            assert_eq!(
                partitioner.partition(b"", 9_973),
                Wire::find(name.as_bytes()).unwrap().partition(b"", 9_973)
            );
        }
    }
}
