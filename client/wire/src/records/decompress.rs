//! The way back from packed records, in as few passes as the codecs allow: no window, no buffer between, no zeroed memory.
//!
//! Invariant: memory grows with what comes out. What a frame claims sets aside [`CLAIM_MAX`] at most, or for snappy
//! what its bytes can yield.
//!
//! Not here: decompression in constant memory (`inflate.rs`).

use std::borrow::Cow;
use std::cell::RefCell;
use std::io::{self, Read};

use flate2::bufread::MultiGzDecoder;
use zstd::zstd_safe::{self, DCtx};

use super::codec::{XERIAL_HEADER_BYTES, XERIAL_MAGIC};
use super::inflate::{LZ4_KAFKA_HEADER, check_snappy_ratio};

/// Memory that is set aside before it is known to be needed.
const CLAIM_MAX: usize = 16 << 20;

/// What to do with the checksums that some producers put in an lz4 frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lz4Checksums {
    /// Refuse a mismatch, as a broker must.
    Verify,
    /// Rely on the batch's CRC, which is faster.
    Skip,
}

/// Why a batch's body does not decompress.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecompressError {
    /// No codec has this number.
    #[error("unknown compression codec {0}")]
    UnknownCodec(u8),
    /// The records reach this limit. They may be valid.
    #[error("the records decompress to more than {0} bytes")]
    TooLarge(u64),
    /// snappy-java's framing is truncated.
    #[error("a snappy block extends past the end of the batch")]
    TruncatedBlock,
    /// The codec refuses the bytes.
    #[error(transparent)]
    Stream(#[from] io::Error),
}

/// The plain bytes of a batch's body, which must be fewer than `limit` if it is compressed.
///
/// # Errors
/// [`DecompressError`].
pub fn decompress_below(
    codec: u8,
    body: &[u8],
    limit: u64,
    checksums: Lz4Checksums,
) -> Result<Cow<'_, [u8]>, DecompressError> {
    let plain = match codec {
        0 => return Ok(body.into()),
        1 => read_all(MultiGzDecoder::new(body), body.len(), limit)?,
        2 => snappy(body, limit)?,
        3 if checksums == Lz4Checksums::Verify && !body.starts_with(LZ4_KAFKA_HEADER) => {
            read_all(lz4::Decoder::new(body)?, body.len(), limit)?
        }
        3 => lz4(body, limit)?,
        4 => zstandard(body, limit)?,
        _ => return Err(DecompressError::UnknownCodec(codec)),
    };
    if plain.len() as u64 >= limit {
        return Err(DecompressError::TooLarge(limit));
    }
    Ok(plain.into())
}

/// Decompresses snappy-java's stream, or one raw block.
fn snappy(body: &[u8], limit: u64) -> Result<Vec<u8>, DecompressError> {
    let mut plain = Vec::new();
    if !body.starts_with(XERIAL_MAGIC) {
        snappy_block(body, &mut plain, limit)?;
        return Ok(plain);
    }
    let mut blocks = body.get(XERIAL_HEADER_BYTES..).ok_or(DecompressError::TruncatedBlock)?;
    while let Some((length, rest)) = blocks.split_first_chunk() {
        let length = u32::from_be_bytes(*length) as usize;
        let (block, rest) = rest.split_at_checked(length).ok_or(DecompressError::TruncatedBlock)?;
        snappy_block(block, &mut plain, limit)?;
        blocks = rest;
    }
    Ok(plain)
}

fn snappy_block(block: &[u8], plain: &mut Vec<u8>, limit: u64) -> Result<(), DecompressError> {
    let (start, bytes) = (plain.len(), snap::raw::decompress_len(block).map_err(io::Error::from)?);
    if start as u64 + bytes as u64 >= limit {
        return Err(DecompressError::TooLarge(limit));
    }
    check_snappy_ratio(block, bytes)?;
    plain.resize(start + bytes, 0);
    snap::raw::Decoder::new().decompress(block, &mut plain[start..]).map_err(io::Error::from)?;
    Ok(())
}

/// Decompresses a frame of LZ4, and stops once it has `limit` bytes.
fn lz4(packed: &[u8], limit: u64) -> io::Result<Vec<u8>> {
    if let Some(plain) = independent_blocks(packed, limit) {
        return Ok(plain);
    }
    read_all(lz4::Decoder::new(packed)?, packed.len(), limit)
}

/// A frame of blocks that can each be decompressed alone, as Kafka's clients write them; `None` if it is another kind, or
/// damaged.
///
/// ```text
/// magic (4) flags (1) sizes (1) [content size (8)] checksum (1) | { length (4) bytes [checksum (4)] } | 0 (4) [checksum (4)]
/// ```
fn independent_blocks(packed: &[u8], limit: u64) -> Option<Vec<u8>> {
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
    let mut capacity = 0_usize;
    loop {
        let (length, behind) = rest.split_first_chunk()?;
        let length = u32::from_le_bytes(*length);
        if length == 0 {
            break;
        }
        let (is_plain, length) = (length >> 31 == 1, usize::try_from(length & !(1 << 31)).ok()?);
        let (block, behind) =
            behind.split_at_checked(length).filter(|_| length <= block_bytes_max)?;
        // A byte stands for 255 at most.
        let bytes_max = length.saturating_mul(255).min(block_bytes_max);
        capacity = capacity.saturating_add(bytes_max);
        blocks.push((block, is_plain, bytes_max));
        rest = behind.get(behind_block..)?;
    }
    // A single one is copied into just the memory that it needs.
    let capacity = if blocks.len() == 1 { 0 } else { capacity.min(CLAIM_MAX) };
    let mut plain = Vec::with_capacity(capacity);
    let mut one = Vec::new();
    for (block, is_plain, bytes_max) in blocks {
        if plain.len() as u64 >= limit {
            break;
        }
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

/// Decompresses frames of Zstandard, and stops once it has `limit` bytes.
fn zstandard(packed: &[u8], limit: u64) -> io::Result<Vec<u8>> {
    let claimed = zstd_safe::get_frame_content_size(packed).ok().flatten();
    let claimed = claimed.and_then(|bytes| usize::try_from(bytes).ok());
    ZSTANDARD.with_borrow_mut(|known| {
        let mut plain = Vec::with_capacity(claimed.unwrap_or(known.largest).min(CLAIM_MAX));
        // In one go the codec needs no window of its own. It fails if the capacity was guessed too small.
        let plain = match known.context.decompress(&mut plain, packed) {
            Ok(_) if plain.len() < plain.capacity() / 2 => plain.as_slice().to_vec(),
            Ok(_) => plain,
            Err(_) => read_all(zstd::Decoder::with_buffer(packed)?, packed.len(), limit)?,
        };
        known.largest = known.largest.max(plain.len()).min(CLAIM_MAX);
        Ok(plain)
    })
}

fn read_all(from: impl Read, packed: usize, limit: u64) -> io::Result<Vec<u8>> {
    let mut plain = Vec::with_capacity(packed.saturating_mul(4).min(CLAIM_MAX));
    from.take(limit).read_to_end(&mut plain)?;
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use proptest::prelude::proptest;

    use super::Lz4Checksums::{Skip, Verify};
    use super::{DecompressError, decompress_below, independent_blocks, lz4, zstandard};
    use crate::records::codec::{self, Compression};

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
                    assert_eq!(lz4(&packed, u64::MAX).unwrap(), plain);
                    let blocks = independent_blocks(&packed, u64::MAX);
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
            assert_eq!(independent_blocks(&packed, u64::MAX).unwrap(), plain);
        }
    }

    #[test]
    fn frames_of_zstandard_are_read_whether_or_not_they_tell_their_size() {
        for bytes in [0, 100, 3 << 20, 500, 1 << 20] {
            let plain = mixed(bytes);
            let told = zstd::bulk::compress(&plain, 3).unwrap();
            assert_eq!(zstandard(&told, u64::MAX).unwrap(), plain);
            let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
            encoder.write_all(&plain).unwrap();
            assert_eq!(zstandard(&encoder.finish().unwrap(), u64::MAX).unwrap(), plain);
        }
    }

    #[test]
    fn what_is_cut_off_is_refused() {
        let plain = mixed(1000);
        let packed = lz4_frame(&plain, |frame| {
            frame.block_mode(lz4::BlockMode::Independent);
        });
        assert!(
            (0..packed.len() - 4).all(|end| independent_blocks(&packed[..end], u64::MAX).is_none())
        );
        assert!(zstandard(&zstd::bulk::compress(&plain, 3).unwrap()[..500], u64::MAX).is_err());
    }

    #[test]
    fn every_codec_stops_at_the_limit() {
        let (plain, level) = (mixed(200_000), 1);
        for to in [
            Compression::Gzip { level },
            Compression::Snappy,
            Compression::Lz4 { level },
            Compression::Zstd { level },
        ] {
            let (number, mut packed) = (codec::number(to).unwrap(), Vec::new());
            codec::compress(to, &plain, &mut packed).unwrap();
            assert_eq!(decompress_below(number, &packed, 200_001, Verify).unwrap(), plain);
            for limit in [1, 64 << 10, 200_000] {
                let refused = decompress_below(number, &packed, limit, Verify);
                assert!(matches!(refused, Err(DecompressError::TooLarge(_))), "{to:?}, {limit}");
            }
        }
    }

    #[test]
    fn a_wrong_lz4_checksum_is_refused_unless_skipped() {
        let mut packed = lz4_frame(b"abc", |frame| {
            frame.block_mode(lz4::BlockMode::Independent);
        });
        *packed.last_mut().unwrap() ^= 1;
        assert!(codec::decompress(3, &packed).is_err());
        assert_eq!(*decompress_below(3, &packed, 4, Skip).unwrap(), *b"abc");
    }

    #[test]
    fn a_snappy_block_cannot_claim_more_than_it_can_yield() {
        let refused =
            decompress_below(2, &[0xff, 0xff, 0xff, 0x7f, 0], u64::MAX, Verify).unwrap_err();
        assert!(refused.to_string().contains("impossible"), "{refused}");
    }

    proptest! {
        #[test]
        fn any_blocks_behind_a_good_header_are_read_or_refused(blocks: Vec<u8>, sizes: u8) {
            let header = [0x04, 0x22, 0x4d, 0x18, 0x60, sizes, 0];
            let _ = independent_blocks(&[&header[..], &blocks].concat(), u64::MAX);
        }
    }
}
