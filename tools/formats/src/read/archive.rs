//! Zip archives: which members are data, and each one's bytes as a stream whose checksum is verified at its end.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};

use flate2::CrcReader;
use flate2::read::DeflateDecoder;
use zip::{CompressionMethod, ZipArchive};

use super::files::{check_skipped, is_data, sort_key};
use super::input::Counter;
use super::source::{Counted, Source, Unpacking};

pub(super) struct Archive {
    zip: ZipArchive<BufReader<File>>,
}

impl Archive {
    pub(super) fn open(file: File) -> Result<Self, String> {
        let zip = ZipArchive::new(BufReader::new(file))
            .map_err(|error| format!("the zip archive is truncated or corrupt ({error})"))?;
        Ok(Self { zip })
    }

    /// Whether it is an Office Open XML or OpenDocument file.
    pub(super) fn is_workbook(&self) -> bool {
        let has = |name: &str| self.zip.index_for_name(name).is_some();
        has("xl/workbook.xml") || has("xl/workbook.bin") || (has("mimetype") && has("content.xml"))
    }

    /// The members with data, in the order of their paths.
    pub(super) fn members(&mut self) -> Result<Vec<Member>, String> {
        if self.zip.has_duplicate_names() {
            return Err("the zip archive has several members with the same name".to_owned());
        }
        let mut members = Vec::new();
        for index in 0..self.zip.len() {
            let entry = self.zip.by_index_raw(index).map_err(|error| error.to_string())?;
            let name = entry.name().map_err(|error| error.to_string())?.replace('\\', "/");
            let path: Vec<String> =
                name.split('/').filter(|part| !["", "."].contains(part)).map(Into::into).collect();
            if let Some(at) = path.iter().position(|part| !is_data(part)) {
                let is_directory = at + 1 < path.len() || !entry.is_file();
                check_skipped(&path[at], is_directory).map_err(|why| format!("{name}: {why}"))?;
                continue;
            }
            if entry.is_symlink() {
                return Err(format!("{name} is a symbolic link; extract the archive first"));
            }
            if !entry.is_file() {
                continue;
            }
            let is_deflated = entry.compression() == CompressionMethod::Deflated;
            if entry.encrypted() {
                return Err(format!("{name} is encrypted; extract the archive first"));
            }
            if !is_deflated && entry.compression() != CompressionMethod::Stored {
                return Err(format!(
                    "{name} is compressed with a method other than Deflate; extract the archive first"
                ));
            }
            let start = entry.data_start().ok_or_else(|| format!("{name} has no data"))?;
            let (bytes, crc) = (entry.compressed_size(), entry.crc32());
            members.push(Member { path, start, bytes, crc, is_deflated });
        }
        members.sort_by_cached_key(|member| {
            member.path.iter().map(|name| sort_key(name.as_bytes())).collect::<Vec<_>>()
        });
        Ok(members)
    }
}

/// A file in an archive.
pub(super) struct Member {
    /// Its directories and its name.
    pub(super) path: Vec<String>,
    start: u64,
    bytes: u64,
    crc: u32,
    is_deflated: bool,
}

impl Member {
    /// Reads it from the archive's file. Members share the file's position, so only one can be read at a time.
    pub(super) fn open(&self, archive: &File, counter: &Counter) -> io::Result<Source> {
        let mut file = archive.try_clone()?;
        file.seek(SeekFrom::Start(self.start))?;
        let stored = Counted::new(file.take(self.bytes), counter);
        let from: Box<dyn Read> =
            if self.is_deflated { Box::new(DeflateDecoder::new(stored)) } else { Box::new(stored) };
        let from = Verified { from: CrcReader::new(from), crc: self.crc };
        Source::stream(Unpacking { from, codec: "zip" }, false)
    }
}

struct Verified {
    from: CrcReader<Box<dyn Read>>,
    crc: u32,
}

impl Read for Verified {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let bytes = self.from.read(buf)?;
        if bytes == 0 && !buf.is_empty() && self.from.crc().sum() != self.crc {
            return Err(io::Error::other("checksum mismatch"));
        }
        Ok(bytes)
    }
}
