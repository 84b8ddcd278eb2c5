//! The codecs of record batches, by the names and numbers Kafka gives them.

use std::cell::RefCell;
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use jangbu_wire::records::SCANNED_BYTES_MAX;
use jangbu_wire::records::codec::{self, Compressor, Lz4Checksums};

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
    pub(crate) fn attribute(self) -> u8 {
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
        let level = |default, min, max| level.unwrap_or(default).clamp(min, max);
        let to = match self {
            Self::None => codec::Compression::Uncompressed,
            Self::Gzip => codec::Compression::Gzip { level: level(6, 1, 9) },
            Self::Snappy => codec::Compression::Snappy,
            Self::Lz4 => codec::Compression::Lz4 { level: level(0, 0, 12) },
            Self::Zstd => codec::Compression::Zstd { level: level(3, -7, 22) },
        };
        // The output of zstd is appended in one piece, and then takes no more memory than it needs.
        let mut packed = Vec::with_capacity(if self == Self::Zstd { 0 } else { plain.len() / 2 });
        COMPRESSOR
            .with_borrow_mut(|compressor| compressor.compress(to, plain, &mut packed))
            .map_err(|error| Error::Invalid(format!("cannot compress records: {error}")))?;
        Ok(packed.into())
    }

    /// The plain bytes of `packed`, or what is wrong with them.
    pub(crate) fn decompress(self, packed: Bytes) -> std::result::Result<Bytes, String> {
        if self == Self::None {
            return Ok(packed);
        }
        // Whatever a broker accepts must be readable.
        codec::decompress_below(
            self.attribute(),
            &packed,
            SCANNED_BYTES_MAX + 1,
            Lz4Checksums::Skip,
        )
        .map(|plain| plain.into_owned().into())
        .map_err(|error| format!("cannot decompress {self} data: {error}"))
    }
}

thread_local! {
    static COMPRESSOR: RefCell<Compressor> = RefCell::default();
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = usize::from(self.attribute());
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
            assert_eq!(Compression::from_attributes(codec.attribute().into()), Some(codec));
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
            for (codec, _) in Compression::ALL {
                let _ = codec.decompress(Bytes::from(packed.clone()));
            }
        }
    }
}
