//! The codecs of record batches, by the names and numbers Kafka gives them.

mod decompress;

use std::cell::RefCell;
use std::fmt;
use std::io::{self, Write};
use std::str::FromStr;

use bytes::{Bytes, BytesMut};
use kafka_protocol::compression::{Compressor, Decompressor, Gzip, Snappy};
use lz4::liblz4::BlockChecksum;
use zstd::zstd_safe::{self, CCtx};

use crate::{Error, Result};

/// How the records of a batch are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Compression {
    /// Not at all.
    #[default]
    None,
    /// gzip: small, slow, known to the oldest clients.
    Gzip,
    /// Snappy: fast, known to the oldest clients.
    Snappy,
    /// LZ4: fast.
    Lz4,
    /// Zstandard: small and still fast.
    Zstd,
}

impl Compression {
    /// Every codec with its name, in the order of its number in a batch's attributes.
    pub const ALL: [(Self, &'static str); 5] = [
        (Self::None, "none"),
        (Self::Gzip, "gzip"),
        (Self::Snappy, "snappy"),
        (Self::Lz4, "lz4"),
        (Self::Zstd, "zstd"),
    ];

    /// Its number in a batch's attributes.
    pub(crate) fn attribute(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// The codec that a batch's attributes name, if there is one.
    pub(crate) fn from_attributes(attributes: i16) -> Option<Self> {
        let number = usize::try_from(attributes & 7).expect("three bits are not negative");
        Self::ALL.get(number).map(|(codec, _)| *codec)
    }

    /// `plain`, compressed. `level` is the codec's own scale, brought into its range.
    pub(crate) fn compress(self, plain: &[u8], level: Option<i32>) -> Result<Bytes> {
        match self {
            Self::None => Ok(Bytes::copy_from_slice(plain)),
            Self::Gzip => gzip(plain, level).map_err(cannot),
            Self::Snappy => snappy(plain),
            Self::Lz4 => lz4(plain, level).map_err(cannot),
            Self::Zstd => zstandard(plain, level),
        }
    }

    /// The plain bytes of `packed`, or what is wrong with them.
    pub(crate) fn decompress(self, mut packed: Bytes) -> std::result::Result<Bytes, String> {
        let take = |buf: &mut Bytes| Ok(std::mem::take(buf));
        let done = match self {
            Self::None => return Ok(packed),
            Self::Gzip => Gzip::decompress(&mut packed, take).map_err(|error| format!("{error:#}")),
            Self::Snappy => {
                Snappy::decompress(&mut packed, take).map_err(|error| format!("{error:#}"))
            }
            Self::Lz4 => decompress::lz4(&packed).map_err(|error| error.to_string()),
            Self::Zstd => decompress::zstandard(&packed).map_err(|error| error.to_string()),
        };
        done.map_err(|error| format!("cannot decompress {self} data: {error}"))
    }
}

fn cannot(error: impl fmt::Display) -> Error {
    Error::Invalid(format!("cannot compress records: {error:#}"))
}

fn gzip(plain: &[u8], level: Option<i32>) -> io::Result<Bytes> {
    let level = level.unwrap_or(6).clamp(1, 9).cast_unsigned();
    let packed = Vec::with_capacity(plain.len() / 2);
    let mut encoder = flate2::write::GzEncoder::new(packed, flate2::Compression::new(level));
    encoder.write_all(plain)?;
    encoder.finish().map(Bytes::from)
}

fn snappy(plain: &[u8]) -> Result<Bytes> {
    let mut packed = BytesMut::with_capacity(plain.len() / 2);
    let fill = |buf: &mut BytesMut| {
        buf.extend_from_slice(plain);
        Ok(())
    };
    Snappy::compress(&mut packed, fill).map_err(cannot)?;
    Ok(packed.freeze())
}

/// A frame of independent blocks, as all of Kafka's clients can read it. The checksum is the batch's.
fn lz4(plain: &[u8], level: Option<i32>) -> io::Result<Bytes> {
    let mut encoder = lz4::EncoderBuilder::new()
        .level(level.unwrap_or(0).clamp(0, 12).cast_unsigned())
        .block_mode(lz4::BlockMode::Independent)
        .block_size(lz4::BlockSize::Max64KB)
        .block_checksum(BlockChecksum::NoBlockChecksum)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .build(Vec::with_capacity(plain.len() / 2))?;
    encoder.write_all(plain)?;
    let (packed, done) = encoder.finish();
    done.map(|()| packed.into())
}

thread_local! {
    /// What a thread keeps to compress with Zstandard, whose tables are megabytes: the codec's, and room for its output.
    static ZSTANDARD: RefCell<(CCtx<'static>, Vec<u8>)> = RefCell::new((CCtx::create(), Vec::new()));
}

/// In one call, so that the frame tells the size of its content.
fn zstandard(plain: &[u8], level: Option<i32>) -> Result<Bytes> {
    let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL).clamp(-7, 22);
    ZSTANDARD.with_borrow_mut(|(context, packed)| {
        packed.clear();
        packed.reserve(zstd_safe::compress_bound(plain.len()));
        let done = context.compress(packed, plain, level);
        done.map_err(|code| cannot(zstd_safe::get_error_name(code)))?;
        Ok(Bytes::copy_from_slice(packed))
    })
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = usize::try_from(self.attribute()).expect("numbers start at 0");
        f.write_str(Self::ALL[number].1)
    }
}

impl FromStr for Compression {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let found = Self::ALL.iter().find(|(_, name)| name.eq_ignore_ascii_case(text));
        found.map(|(codec, _)| *codec).ok_or_else(|| {
            Error::Invalid(format!(
                "unknown compression codec {text}; expected none, gzip, snappy, lz4 or zstd"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::proptest;

    use super::Compression;

    #[test]
    fn names_and_numbers_agree() {
        for (codec, name) in Compression::ALL {
            assert_eq!(name.parse::<Compression>().unwrap(), codec);
            assert_eq!(codec.to_string(), name);
            assert_eq!(Compression::from_attributes(codec.attribute()), Some(codec));
        }
        assert_eq!(Compression::from_attributes(7), None);
        assert!("brotli".parse::<Compression>().is_err());
    }

    proptest! {
        #[test]
        fn what_goes_in_comes_out(plain: Vec<u8>) {
            for (codec, _) in Compression::ALL {
                let packed = codec.compress(&plain, None).unwrap();
                assert_eq!(codec.decompress(packed).unwrap(), plain, "{codec}");
            }
        }

        #[test]
        fn every_level_comes_back_also_one_beyond_the_codec(level: i32) {
            let plain = b"the same words, and again the same words".repeat(9);
            for (codec, _) in Compression::ALL {
                for level in [level % 12, level] {
                    let packed = codec.compress(&plain, Some(level)).unwrap();
                    assert_eq!(codec.decompress(packed).unwrap(), plain, "{codec}");
                }
            }
        }

        #[test]
        fn any_bytes_decompress_or_fail_without_a_panic(packed: Vec<u8>) {
            for (codec, _) in [Compression::ALL[1], Compression::ALL[3], Compression::ALL[4]] {
                let _ = codec.decompress(Bytes::from(packed.clone()));
            }
        }
    }
}
