//! The codecs of record batches: out of what a client sent, and into what a topic wants stored.
//!
//! Invariants:
//! - Out: at most [`DECOMPRESSED_BYTES_MAX`] bytes or the caller's limit, however much the compressed bytes claim to be.
//! - In: frames as Kafka's broker writes them, which is what every client reads: gzip; snappy in blocks of
//!   32 KiB with snappy-java's headers; independent lz4 blocks of 64 KiB without checksums; zstd.

use std::borrow::Cow;
use std::fmt;
use std::io::{self, Read, Write};

use zstd::zstd_safe::{self, CCtx};

pub use super::decompress::{DecompressError, Lz4Checksums, decompress_below};
use super::inflate::zstd_error;

/// How a topic's batches are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// As the producer compressed them.
    Producer,
    /// Not compressed.
    Uncompressed,
    /// gzip; level 1 to 9, or -1 for the library's default.
    Gzip {
        /// The level.
        level: i32,
    },
    /// Snappy.
    Snappy,
    /// LZ4; level 1 to 17.
    Lz4 {
        /// The level; the library takes those above 12 as 12.
        level: i32,
    },
    /// Zstandard.
    Zstd {
        /// The level, -131072 to 22.
        level: i32,
    },
}

/// What a batch may decompress to in one buffer: more than the default `socket.request.max.bytes`.
pub const DECOMPRESSED_BYTES_MAX: u64 = 128 << 20;
/// snappy-java's stream: a magic and two version numbers, then blocks with 4-byte lengths.
pub const XERIAL_MAGIC: &[u8] = &[0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// Bytes before the first block of such a stream.
pub const XERIAL_HEADER_BYTES: usize = 16;
const XERIAL_VERSIONS: &[u8] = &[0, 0, 0, 1, 0, 0, 0, 1];
const XERIAL_BLOCK_BYTES: usize = 32 << 10;

/// The number of a codec in a batch's attributes; `None` when batches are kept as they come.
pub fn number(compression: Compression) -> Option<u8> {
    match compression {
        Compression::Producer => None,
        Compression::Uncompressed => Some(0),
        Compression::Gzip { .. } => Some(1),
        Compression::Snappy => Some(2),
        Compression::Lz4 { .. } => Some(3),
        Compression::Zstd { .. } => Some(4),
    }
}

/// The plain bytes of a batch's body.
///
/// # Errors
/// What is wrong with it, as the end of a sentence.
pub fn decompress(codec: u8, body: &[u8]) -> Result<Cow<'_, [u8]>, String> {
    decompress_below(codec, body, DECOMPRESSED_BYTES_MAX, Lz4Checksums::Verify).map_err(|error| {
        match error {
            DecompressError::Stream(error) => format!("cannot decompress the records: {error}"),
            other => other.to_string(),
        }
    })
}

/// Like [`decompress`], to at most `bytes_max` bytes.
///
/// # Errors
/// [`io::ErrorKind::FileTooLarge`] beyond `bytes_max`; any other kind for a malformed body.
pub fn decompress_within(codec: u8, body: &[u8], bytes_max: u64) -> io::Result<Cow<'_, [u8]>> {
    if codec == 0 {
        let fits = body.len() as u64 <= bytes_max;
        return if fits { Ok(body.into()) } else { Err(io::ErrorKind::FileTooLarge.into()) };
    }
    let mut bytes = Vec::new();
    super::inflate::Inflater::new(codec, body, bytes_max)?.read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

/// Appends `plain` to `out` in the codec that a topic wants; kept as it is for
/// [`Compression::Producer`], too.
///
/// # Errors
/// Of the codec's library: out of memory, or a level that it does not know.
pub fn compress(to: Compression, plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    Compressor::default().compress(to, plain, out)
}

/// Keeps zstd's tables, which take megabytes, and its output buffer from batch to batch.
#[derive(Default)]
pub struct Compressor {
    zstd: Option<CCtx<'static>>,
    packed: Vec<u8>,
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compressor").finish_non_exhaustive()
    }
}

impl Compressor {
    /// Like [`compress`].
    ///
    /// # Errors
    /// As [`compress`].
    pub fn compress(&mut self, to: Compression, plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        match to {
            Compression::Producer | Compression::Uncompressed => out.extend_from_slice(plain),
            Compression::Gzip { level } => {
                let level = u32::try_from(level)
                    .map_or(flate2::Compression::default(), flate2::Compression::new);
                let mut encoder = flate2::write::GzEncoder::new(&mut *out, level);
                encoder.write_all(plain)?;
                encoder.finish()?;
            }
            Compression::Snappy => compress_snappy(plain, out)?,
            Compression::Lz4 { level } => {
                let mut encoder = lz4::EncoderBuilder::new()
                    .level(u32::try_from(level).unwrap_or_default())
                    .block_size(lz4::BlockSize::Max64KB)
                    .block_mode(lz4::BlockMode::Independent)
                    .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                    .checksum(lz4::ContentChecksum::NoChecksum)
                    .build(&mut *out)?;
                encoder.write_all(plain)?;
                encoder.finish().1?;
            }
            Compression::Zstd { level } => {
                // In one call, so that the frame states the size of its content.
                self.packed.clear();
                self.packed.reserve(zstd_safe::compress_bound(plain.len()));
                let context = self.zstd.get_or_insert_with(CCtx::create);
                context.compress(&mut self.packed, plain, level).map_err(zstd_error)?;
                out.extend_from_slice(&self.packed);
            }
        }
        Ok(())
    }
}

fn compress_snappy(plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(XERIAL_MAGIC);
    out.extend_from_slice(XERIAL_VERSIONS);
    let mut encoder = snap::raw::Encoder::new();
    for block in plain.chunks(XERIAL_BLOCK_BYTES) {
        let packed = encoder.compress_vec(block).map_err(io::Error::other)?;
        let length = u32::try_from(packed.len()).map_err(io::Error::other)?;
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&packed);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn targets() -> Vec<Compression> {
        let gzip = [-1, 1, 9].map(|level| Compression::Gzip { level });
        let lz4 = [1, 9, 17].map(|level| Compression::Lz4 { level });
        let zstd = [-131_072, 3, 22].map(|level| Compression::Zstd { level });
        let plain = [Compression::Uncompressed, Compression::Snappy];
        [gzip.as_slice(), &lz4, &zstd, &plain].concat()
    }

    fn packed(to: Compression, plain: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        compress(to, plain, &mut out).unwrap();
        out
    }

    #[test]
    fn every_codec_at_every_level_gives_back_what_it_got() {
        let mut plain: Vec<u8> = (0..200_000_u32).flat_map(|i| (i / 7).to_le_bytes()).collect();
        for length in [0, 1, 100, XERIAL_BLOCK_BYTES, plain.len()] {
            plain.truncate(plain.len().max(length));
            for to in targets() {
                let codec = number(to).unwrap();
                let back = decompress(codec, &packed(to, &plain[..length])).map(Cow::into_owned);
                assert_eq!(back.as_deref(), Ok(&plain[..length]), "{to:?}, {length} bytes");
            }
        }
    }

    #[test]
    fn a_higher_level_packs_tighter() {
        let plain: Vec<u8> =
            (0..50_000_u32).flat_map(|i| (i * i % 977).to_string().into_bytes()).collect();
        for (low, high) in [
            (Compression::Gzip { level: 1 }, Compression::Gzip { level: 9 }),
            (Compression::Lz4 { level: 1 }, Compression::Lz4 { level: 12 }),
            (Compression::Zstd { level: -100 }, Compression::Zstd { level: 19 }),
        ] {
            assert!(packed(low, &plain).len() > packed(high, &plain).len(), "{low:?}");
        }
    }

    #[test]
    fn a_bomb_is_not_blown_up() {
        let plain = vec![0; usize::try_from(DECOMPRESSED_BYTES_MAX).unwrap() + 1];
        let (gzip, lz4) = (Compression::Gzip { level: 1 }, Compression::Lz4 { level: 1 });
        for to in [gzip, lz4, Compression::Zstd { level: 3 }] {
            let refused = decompress(number(to).unwrap(), &packed(to, &plain)).unwrap_err();
            assert!(refused.contains("more than"), "{to:?}: {refused}");
        }
        let lie = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
        assert!(decompress(2, &lie).unwrap_err().contains("more than"));
    }

    #[test]
    fn frames_are_those_of_kafkas_broker() {
        let snappy = packed(Compression::Snappy, b"abc");
        assert!(snappy.starts_with(XERIAL_MAGIC) && snappy[8..16] == *XERIAL_VERSIONS);
        // Version 1, independent blocks, no checksums, no size; blocks of 64 KiB.
        let lz4 = packed(Compression::Lz4 { level: 9 }, b"abc");
        assert_eq!(lz4[..7], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(
            codec in 0_u8..8,
            bytes in proptest::collection::vec(any::<u8>(), 0..300),
        ) {
            let _ = decompress(codec, &bytes);
        }
    }
}
