//! The way back from packed records, in as few passes as the codecs allow: no window, no buffer between, no zeroed memory.
//!
//! Invariant: memory grows with what comes out. What a frame claims sets aside [`CLAIM_MAX`] at most.

use std::cell::RefCell;
use std::io::{self, Read};

use bytes::Bytes;
use zstd::zstd_safe::{self, DCtx};

/// Memory that is set aside before it is known to be needed.
const CLAIM_MAX: usize = 16 << 20;

/// Decompresses a frame of LZ4.
pub(super) fn lz4(packed: &[u8]) -> io::Result<Bytes> {
    if let Some(plain) = independent_blocks(packed) {
        return Ok(plain.into());
    }
    read_all(lz4::Decoder::new(packed)?, packed.len())
}

/// A frame of blocks that can each be decompressed alone, as Kafka's clients write them; `None` if it is another kind, or
/// damaged.
///
/// ```text
/// magic (4) flags (1) sizes (1) [content size (8)] checksum (1) | { length (4) bytes [checksum (4)] } | 0 (4) [checksum (4)]
/// ```
fn independent_blocks(packed: &[u8]) -> Option<Vec<u8>> {
    let ([0x04, 0x22, 0x4d, 0x18, flags, sizes], rest) = packed.split_first_chunk()? else {
        return None;
    };
    // Version 1, independent, no dictionary.
    if flags & 0b1110_0001 != 0b0110_0000 {
        return None;
    }
    let block_bytes_max = 1_usize << (8 + 2 * (sizes >> 4 & 7));
    let behind_block = if flags & 0b1_0000 == 0 { 0 } else { 4 };
    let mut rest = rest.get(if flags & 0b1000 == 0 { 1 } else { 9 }..)?;
    let mut blocks = Vec::new();
    let mut room = 0_usize;
    loop {
        let (length, behind) = rest.split_first_chunk()?;
        let length = u32::from_le_bytes(*length);
        if length == 0 {
            break;
        }
        let (is_plain, length) = (length >> 31 == 1, usize::try_from(length & !(1 << 31)).ok()?);
        let (block, behind) = behind.split_at_checked(length)?;
        // A byte stands for 255 at most.
        let bytes_max = length.saturating_mul(255).min(block_bytes_max);
        room = room.saturating_add(bytes_max);
        blocks.push((block, is_plain, bytes_max));
        rest = behind.get(behind_block..)?;
    }
    // A single one is copied into just the memory that it needs.
    let room = if blocks.len() == 1 { 0 } else { room.min(CLAIM_MAX) };
    let mut plain = Vec::with_capacity(room);
    let mut one = Vec::new();
    for (block, is_plain, bytes_max) in blocks {
        if is_plain {
            plain.extend_from_slice(block);
            continue;
        }
        one.resize(bytes_max.max(one.len()), 0);
        let size = i32::try_from(bytes_max).ok()?;
        let bytes = lz4::block::decompress_to_buffer(block, Some(size), &mut one).ok()?;
        plain.extend_from_slice(one.get(..bytes)?);
    }
    Some(plain)
}

/// What a thread keeps to decompress Zstandard: making it anew costs as much as a small batch.
struct Zstandard {
    context: DCtx<'static>,
    /// The most that has come out, up to [`CLAIM_MAX`]. Most of Kafka's clients do not write how much it will be.
    largest: usize,
}

thread_local! {
    static ZSTANDARD: RefCell<Zstandard> =
        RefCell::new(Zstandard { context: DCtx::create(), largest: 64 << 10 });
}

/// Decompresses frames of Zstandard.
pub(super) fn zstandard(packed: &[u8]) -> io::Result<Bytes> {
    let claimed = zstd_safe::get_frame_content_size(packed).ok().flatten();
    let claimed = claimed.and_then(|bytes| usize::try_from(bytes).ok());
    ZSTANDARD.with_borrow_mut(|known| {
        let mut plain = Vec::with_capacity(claimed.unwrap_or(known.largest).min(CLAIM_MAX));
        // In one go the codec needs no window of its own. It fails if the room was guessed too small.
        let plain = match known.context.decompress(&mut plain, packed) {
            Ok(_) if plain.len() < plain.capacity() / 2 => Bytes::copy_from_slice(&plain),
            Ok(_) => plain.into(),
            Err(_) => read_all(zstd::Decoder::with_buffer(packed)?, packed.len())?,
        };
        known.largest = known.largest.max(plain.len()).min(CLAIM_MAX);
        Ok(plain)
    })
}

fn read_all(mut from: impl Read, packed: usize) -> io::Result<Bytes> {
    let mut plain = Vec::with_capacity(packed.saturating_mul(4).min(CLAIM_MAX));
    from.read_to_end(&mut plain)?;
    Ok(plain.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use proptest::prelude::proptest;

    use super::{independent_blocks, lz4, zstandard};

    /// A frame of LZ4, as the library writes it.
    fn lz4_frame(plain: &[u8], change: impl FnOnce(&mut lz4::EncoderBuilder)) -> Vec<u8> {
        let mut builder = lz4::EncoderBuilder::new();
        change(&mut builder);
        let mut encoder = builder.build(Vec::new()).unwrap();
        encoder.write_all(plain).unwrap();
        let (packed, done) = encoder.finish();
        done.unwrap();
        packed
    }

    /// Bytes of which parts compress and others do not.
    fn mixed(bytes: usize) -> Vec<u8> {
        let mut state = 1_u32;
        let mut noise = || {
            state = state.wrapping_mul(1_103_515_245).wrapping_add(12_345);
            state.to_le_bytes()[2]
        };
        (0..bytes).map(|at| if at / 70_000 % 2 == 0 { noise() } else { 7 }).collect()
    }

    #[test]
    fn frames_of_lz4_are_read_whatever_their_blocks_are_like() {
        use lz4::{BlockMode, BlockSize, ContentChecksum, liblz4::BlockChecksum};
        let plain = mixed(1 << 20);
        for plain in [&plain[..], &plain[..100], &[]] {
            for mode in [BlockMode::Independent, BlockMode::Linked] {
                for size in [BlockSize::Max64KB, BlockSize::Max4MB] {
                    let packed = lz4_frame(plain, |frame| {
                        frame.block_mode(mode.clone()).block_size(size.clone());
                    });
                    assert_eq!(lz4(&packed).unwrap(), plain);
                    let blocks = independent_blocks(&packed);
                    assert_eq!(blocks.is_some(), matches!(mode, BlockMode::Independent));
                }
            }
            let packed = lz4_frame(plain, |frame| {
                frame
                    .block_mode(BlockMode::Independent)
                    .content_size(plain.len() as u64)
                    .block_checksum(BlockChecksum::BlockChecksumEnabled)
                    .checksum(ContentChecksum::ChecksumEnabled);
            });
            assert_eq!(independent_blocks(&packed).unwrap(), plain);
        }
    }

    #[test]
    fn frames_of_zstandard_are_read_whether_or_not_they_tell_their_size() {
        for bytes in [0, 100, 3 << 20, 500, 1 << 20] {
            let plain = mixed(bytes);
            let told = zstd::bulk::compress(&plain, 3).unwrap();
            assert_eq!(zstandard(&told).unwrap(), plain);
            let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
            encoder.write_all(&plain).unwrap();
            assert_eq!(zstandard(&encoder.finish().unwrap()).unwrap(), plain);
        }
    }

    #[test]
    fn what_is_cut_off_is_refused() {
        let plain = mixed(1000);
        let packed = lz4_frame(&plain, |frame| {
            frame.block_mode(lz4::BlockMode::Independent);
        });
        assert!((0..packed.len() - 4).all(|end| independent_blocks(&packed[..end]).is_none()));
        assert!(zstandard(&zstd::bulk::compress(&plain, 3).unwrap()[..500]).is_err());
    }

    proptest! {
        #[test]
        fn any_blocks_behind_a_good_header_are_read_or_refused(blocks: Vec<u8>, sizes: u8) {
            let header = [0x04, 0x22, 0x4d, 0x18, 0x60, sizes, 0];
            let _ = independent_blocks(&[&header[..], &blocks].concat());
        }
    }
}
