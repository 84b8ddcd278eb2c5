//! Which partition a record goes to: the same as Kafka's own clients choose, so that they mix.

/// How a producer maps a key to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Partitioner {
    /// Kafka's murmur2, without its sign bit.
    Murmur2,
    /// CRC-32 as in zlib, not the CRC-32C of record batches.
    Crc32,
    /// The absolute value of FNV-1a.
    Fnv1a,
    /// FNV-1a, without its sign bit.
    Fnv1aReference,
}

impl Partitioner {
    /// By its name, or by the value of librdkafka's `partitioner` setting.
    pub fn find(name: &[u8]) -> Option<Self> {
        match name {
            b"murmur2" | b"murmur2_random" => Some(Self::Murmur2),
            b"crc32" | b"consistent" | b"consistent_random" => Some(Self::Crc32),
            b"fnv1a" | b"fnv1a_random" => Some(Self::Fnv1a),
            b"fnv1a-reference" => Some(Self::Fnv1aReference),
            _ => None,
        }
    }

    /// The partition of `key` among `count` partitions.
    pub fn partition(self, key: &[u8], count: usize) -> i32 {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let hash = match self {
            Self::Murmur2 => return partition_for_key(key, count),
            Self::Crc32 => {
                let mut crc = flate2::Crc::new();
                crc.update(key);
                crc.sum()
            }
            Self::Fnv1a => fnv1a(key).cast_signed().unsigned_abs(),
            Self::Fnv1aReference => fnv1a(key) & 0x7fff_ffff,
        };
        i32::try_from(hash % count.max(1)).unwrap_or(i32::MAX)
    }
}

/// 32-bit FNV-1a.
fn fnv1a(data: &[u8]) -> u32 {
    data.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// Kafka's 32-bit murmur2, as its Java client applies it to keys (seed 0x9747b28c).
#[inline]
pub fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let length = u32::try_from(data.len() & 0xffff_ffff).expect("masked to 32 bits");
    let mut hash = 0x9747_b28c ^ length;
    let (words, tail) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !tail.is_empty() {
        for (position, byte) in tail.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * position);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

/// The partition of a keyed record among `count` partitions.
#[inline]
pub fn partition_for_key(key: &[u8], count: u32) -> i32 {
    let positive = murmur2(key) & 0x7fff_ffff;
    i32::try_from(positive % count.max(1)).expect("below 2^31")
}

#[cfg(test)]
mod tests {
    use super::{Partitioner, murmur2, partition_for_key};

    /// The FNV-1a values are those of librdkafka's `unittest_fnv1a`; 0xcbf43926 is CRC-32's check value.
    #[test]
    fn crc32_and_fnv1a_agree_with_librdkafka_and_sarama() {
        let cases = [
            ("crc32", "123456789", 0xcbf4_3926_u32),
            ("fnv1a", "kafka", 0x0d33_c4e1),
            ("fnv1a", "giberish123456789", 0x77a5_8295),
            ("fnv1a", "", 0x7ee3_623b),
            ("fnv1a-reference", "", 0x011c_9dc5),
        ];
        for (name, key, hash) in cases {
            let partitioner = Partitioner::find(name.as_bytes()).unwrap();
            let partition = partitioner.partition(key.as_bytes(), 9_973);
            assert_eq!(partition, (hash % 9_973).cast_signed(), "{name} of {key:?}");
        }
    }

    /// The values of `UtilsTest.testMurmur2` in Apache Kafka, which every client reproduces.
    #[test]
    fn murmur2_agrees_with_the_java_client() {
        let cases: [(&str, i32); 6] = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ];
        for (key, expected) in cases {
            assert_eq!(murmur2(key.as_bytes()), expected.cast_unsigned(), "{key}");
        }
    }

    #[test]
    fn a_key_stays_in_its_partition_and_within_the_count() {
        for count in 1..50 {
            let partition = partition_for_key(b"some key", count);
            assert!((0..i32::try_from(count).unwrap()).contains(&partition));
            assert_eq!(partition, partition_for_key(b"some key", count));
        }
    }
}
