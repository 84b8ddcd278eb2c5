//! XXH3, 64 bits, with the default secret and no seed: the block checksum of RocksDB, whose C API does not export it.
//!
//! Source: `util/xxhash.h` of RocksDB.

const SECRET: [u8; 192] = [
    0xb8, 0xfe, 0x6c, 0x39, 0x23, 0xa4, 0x4b, 0xbe, 0x7c, 0x01, 0x81, 0x2c, 0xf7, 0x21, 0xad, 0x1c,
    0xde, 0xd4, 0x6d, 0xe9, 0x83, 0x90, 0x97, 0xdb, 0x72, 0x40, 0xa4, 0xa4, 0xb7, 0xb3, 0x67, 0x1f,
    0xcb, 0x79, 0xe6, 0x4e, 0xcc, 0xc0, 0xe5, 0x78, 0x82, 0x5a, 0xd0, 0x7d, 0xcc, 0xff, 0x72, 0x21,
    0xb8, 0x08, 0x46, 0x74, 0xf7, 0x43, 0x24, 0x8e, 0xe0, 0x35, 0x90, 0xe6, 0x81, 0x3a, 0x26, 0x4c,
    0x3c, 0x28, 0x52, 0xbb, 0x91, 0xc3, 0x00, 0xcb, 0x88, 0xd0, 0x65, 0x8b, 0x1b, 0x53, 0x2e, 0xa3,
    0x71, 0x64, 0x48, 0x97, 0xa2, 0x0d, 0xf9, 0x4e, 0x38, 0x19, 0xef, 0x46, 0xa9, 0xde, 0xac, 0xd8,
    0xa8, 0xfa, 0x76, 0x3f, 0xe3, 0x9c, 0x34, 0x3f, 0xf9, 0xdc, 0xbb, 0xc7, 0xc7, 0x0b, 0x4f, 0x1d,
    0x8a, 0x51, 0xe0, 0x4b, 0xcd, 0xb4, 0x59, 0x31, 0xc8, 0x9f, 0x7e, 0xc9, 0xd9, 0x78, 0x73, 0x64,
    0xea, 0xc5, 0xac, 0x83, 0x34, 0xd3, 0xeb, 0xc3, 0xc5, 0x81, 0xa0, 0xff, 0xfa, 0x13, 0x63, 0xeb,
    0x17, 0x0d, 0xdd, 0x51, 0xb7, 0xf0, 0xda, 0x49, 0xd3, 0x16, 0x55, 0x26, 0x29, 0xd4, 0x68, 0x9e,
    0x2b, 0x16, 0xbe, 0x58, 0x7d, 0x47, 0xa1, 0xfc, 0x8f, 0xf8, 0xb8, 0xd1, 0x7a, 0xd0, 0x31, 0xce,
    0x45, 0xcb, 0x3a, 0x8f, 0x95, 0x16, 0x04, 0x28, 0xaf, 0xd7, 0xfb, 0xca, 0xbb, 0x4b, 0x40, 0x7e,
];
const P32: [u64; 3] = [0x9e37_79b1, 0x85eb_ca77, 0xc2b2_ae3d];
const P64: [u64; 5] = [
    0x9e37_79b1_85eb_ca87,
    0xc2b2_ae3d_27d4_eb4f,
    0x1656_67b1_9e37_79f9,
    0x85eb_ca77_c2b2_ae63,
    0x27d4_eb2f_1656_67c5,
];
const STRIPE_BYTES: usize = 64;
const BLOCK_BYTES: usize = 16 * STRIPE_BYTES;

/// The hash of `input`; `None` below four bytes, which is shorter than any block.
pub(super) fn hash(input: &[u8]) -> Option<u64> {
    let n = input.len();
    let start = (n as u64).wrapping_mul(P64[0]);
    let pair = |at, key| mix([word(input, at), word(input, at + 8)], key);
    Some(match n {
        0..4 => return None,
        4..=8 => tiny(input),
        9..=16 => {
            let low = word(input, 0) ^ word(&SECRET, 24) ^ word(&SECRET, 32);
            let high = word(input, n - 8) ^ word(&SECRET, 40) ^ word(&SECRET, 48);
            avalanche(
                [low.swap_bytes(), high, fold(low, high)]
                    .into_iter()
                    .fold(n as u64, u64::wrapping_add),
            )
        }
        17..=128 => {
            let both = |i| pair(16 * i, 32 * i).wrapping_add(pair(n - 16 * (i + 1), 32 * i + 16));
            avalanche((0..n.div_ceil(32)).map(both).fold(start, u64::wrapping_add))
        }
        129..=240 => {
            let first =
                avalanche((0..8).map(|i| pair(16 * i, 16 * i)).fold(start, u64::wrapping_add));
            let rest = (8..n / 16).map(|i| pair(16 * i, 16 * (i - 8) + 3));
            avalanche(rest.chain([pair(n - 16, 119)]).fold(first, u64::wrapping_add))
        }
        _ => {
            let lanes = lanes(input);
            let merged = (0..4).map(|i| mix([lanes[2 * i], lanes[2 * i + 1]], 11 + 16 * i));
            avalanche(merged.fold(start, u64::wrapping_add))
        }
    })
}

fn tiny(input: &[u8]) -> u64 {
    let half =
        |bytes: Option<&[u8; 4]>| bytes.map_or(0, |bytes| u64::from(u32::from_le_bytes(*bytes)));
    let joined = (half(input.first_chunk()) << 32) | half(input.last_chunk());
    let mut hash = joined ^ word(&SECRET, 8) ^ word(&SECRET, 16);
    hash ^= hash.rotate_left(49) ^ hash.rotate_left(24);
    hash = hash.wrapping_mul(0x9fb2_1c65_1e98_df25);
    hash ^= (hash >> 35) + input.len() as u64;
    hash = hash.wrapping_mul(0x9fb2_1c65_1e98_df25);
    hash ^ (hash >> 28)
}

/// The eight accumulators after an input of more than 240 bytes.
fn lanes(input: &[u8]) -> [u64; 8] {
    let mut lanes = [P32[2], P64[0], P64[1], P64[2], P64[3], P32[1], P64[4], P32[0]];
    for block in input[..input.len() - 1].chunks(BLOCK_BYTES) {
        for (at, stripe) in block.as_chunks::<STRIPE_BYTES>().0.iter().enumerate() {
            accumulate(&mut lanes, stripe, &SECRET[8 * at..][..STRIPE_BYTES]);
        }
        if block.len() == BLOCK_BYTES {
            for (i, lane) in lanes.iter_mut().enumerate() {
                *lane = (*lane ^ (*lane >> 47) ^ word(&SECRET, 128 + 8 * i)).wrapping_mul(P32[0]);
            }
        }
    }
    accumulate(&mut lanes, &input[input.len() - STRIPE_BYTES..], &SECRET[121..]);
    lanes
}

#[inline]
fn accumulate(lanes: &mut [u64; 8], stripe: &[u8], secret: &[u8]) {
    for i in 0..8 {
        let value = word(stripe, 8 * i);
        let keyed = value ^ word(secret, 8 * i);
        lanes[i ^ 1] = lanes[i ^ 1].wrapping_add(value);
        lanes[i] = lanes[i].wrapping_add((keyed & 0xffff_ffff) * (keyed >> 32));
    }
}

#[inline]
fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*bytes[at..].first_chunk().expect("the length selects the algorithm"))
}

fn mix([low, high]: [u64; 2], key: usize) -> u64 {
    fold(low ^ word(&SECRET, key), high ^ word(&SECRET, key + 8))
}

fn fold(a: u64, b: u64) -> u64 {
    a.wrapping_mul(b) ^ ((u128::from(a) * u128::from(b)) >> 64) as u64
}

fn avalanche(hash: u64) -> u64 {
    let hash = (hash ^ (hash >> 37)).wrapping_mul(0x1656_6791_9e37_79f9);
    hash ^ (hash >> 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_class_matches_libxxhash() {
        for (length, expected) in [
            (4, 0x60dab036a58211f2),
            (8, 0x3a1c2d7c85af88f8),
            (9, 0xe9612598145bb9dc),
            (16, 0x8355e3a6f61770db),
            (17, 0x9ef341a99de37328),
            (52, 0x6f00b59e877b63dd),
            (128, 0x85c6174c7ff4c46b),
            (129, 0xec7642b431ba3e5a),
            (240, 0x375a384d957fe865),
            (241, 0x02e8cd95421c6d02),
            (1024, 0xe5d78bafa45b2aa5),
            (1025, 0xe95c42288f28186e),
            (5000, 0xb418500fc42320ee),
        ] {
            let input: Vec<u8> = (0..251).cycle().take(length).collect();
            assert_eq!(hash(&input), Some(expected), "{length} bytes");
        }
    }
}
