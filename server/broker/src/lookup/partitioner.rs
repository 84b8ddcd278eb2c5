//! Which partition the common producers choose for a key.
//!
//! Not here: the same for clients (`client/src/partitioner.rs`), which documents who uses which.

/// How a producer maps a key to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Partitioner {
    Murmur2,
    Crc32,
    Fnv1a,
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

    /// The partition of a key among `count`.
    pub fn partition(self, key: &[u8], count: usize) -> i32 {
        let hash = match self {
            Self::Murmur2 => murmur2(key) & 0x7fff_ffff,
            Self::Crc32 => crc32(key),
            Self::Fnv1a => fnv1a(key).cast_signed().unsigned_abs(),
            Self::Fnv1aReference => fnv1a(key) & 0x7fff_ffff,
        };
        let count = u32::try_from(count).unwrap_or(u32::MAX).max(1);
        i32::try_from(hash % count).unwrap_or(0)
    }
}

/// CRC-32 as in zlib, not the CRC-32C of record batches. Keys are short, so it needs no table.
fn crc32(data: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ (0xedb8_8320 & (crc & 1).wrapping_neg());
    !data.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

/// 32-bit FNV-1a.
fn fnv1a(data: &[u8]) -> u32 {
    data.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// Kafka's 32-bit murmur2 (`Utils.murmur2`, seed 0x9747b28c).
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    // Lengths count modulo 2^32, as in Java.
    let length = u32::try_from(data.len() & 0xffff_ffff).unwrap_or(0);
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

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::Partitioner;

    proptest! {
        #[test]
        fn a_key_is_where_clients_put_it(
            key in proptest::collection::vec(any::<u8>(), 0..40),
            count in 1_u32..1_000,
        ) {
            let aliases = ["murmur2_random", "consistent", "consistent_random", "fnv1a_random"];
            for name in ["murmur2", "crc32", "fnv1a", "fnv1a-reference"].into_iter().chain(aliases) {
                let client: jangbu_client::Partitioner = name.parse().unwrap();
                let here = Partitioner::find(name.as_bytes()).unwrap();
                prop_assert_eq!(here.partition(&key, count as usize), client.partition(&key, count));
            }
        }
    }
}
