//! The pages of one row group, with their sizes checked before memory is allocated for them.
//!
//! The `parquet` crate decompresses the pages and verifies their checksums.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use parquet::arrow::arrow_reader::RowGroups;
use parquet::basic::Compression;
use parquet::column::page::{PageIterator, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use parquet::file::reader::{ChunkReader, Length, SerializedPageReader};

use super::thrift;

/// One page, compressed or not.
const PAGE_BYTES_MAX: usize = 256 << 20;
/// The dictionary and the current page of all columns, decompressed.
const HELD_BYTES_MAX: usize = 1 << 30;
/// A page's header, with its statistics.
const HEADER_BYTES_MAX: u64 = 16 << 20;
/// A page up to this size is always read: a dictionary can hold values that its row group does not use.
const PAGE_BYTES_UNCHECKED: usize = 32 << 20;

/// One row group of a file.
pub(super) struct RowGroup<'a> {
    pub(super) file: &'a Arc<File>,
    pub(super) metadata: &'a ParquetMetaData,
    pub(super) group: &'a RowGroupMetaData,
    /// The most that its rows can take if none is too long.
    pub(super) bytes_max: usize,
    /// What counts against [`HELD_BYTES_MAX`].
    pub(super) held_bytes: Arc<AtomicUsize>,
}

impl RowGroups for RowGroup<'_> {
    fn num_rows(&self) -> usize {
        usize::try_from(self.group.num_rows()).unwrap_or(0)
    }

    fn column_chunks(&self, index: usize) -> Result<Box<dyn PageIterator>> {
        let chunk = self.group.columns().get(index);
        let chunk = chunk.ok_or_else(|| ParquetError::General("a column is missing".into()))?;
        let source = Source {
            file: self.file.clone(),
            page_bytes_max: self.bytes_max,
            codec: chunk.compression(),
            held_bytes: self.held_bytes.clone(),
            page: Arc::default(),
        };
        let pages = SerializedPageReader::new(Arc::new(source), chunk, self.num_rows(), None)?;
        Ok(Box::new(Chunk(Some(Box::new(pages)))))
    }

    fn row_groups(&self) -> Box<dyn Iterator<Item = &RowGroupMetaData> + '_> {
        Box::new(std::iter::once(self.group))
    }

    fn metadata(&self) -> &ParquetMetaData {
        self.metadata
    }
}

/// The only chunk that a column has in a row group.
struct Chunk(Option<Box<dyn PageReader>>);

impl Iterator for Chunk {
    type Item = Result<Box<dyn PageReader>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.take().map(Ok)
    }
}

impl PageIterator for Chunk {}

/// The file, as a page reader uses it: `get_read` for a header, then `get_bytes` for the body.
#[derive(Clone)]
struct Source {
    file: Arc<File>,
    page_bytes_max: usize,
    codec: Compression,
    held_bytes: Arc<AtomicUsize>,
    /// The one whose header was read last.
    page: Arc<Mutex<Page>>,
}

/// The fields of a `PageHeader`, which the `parquet` crate does not expose.
#[derive(Default, Clone, Copy)]
struct Page {
    uncompressed_bytes: usize,
    /// The uncompressed levels that begin a version 2 page.
    level_bytes: [usize; 2],
    is_stored: bool,
    dictionary_values: Option<usize>,
}

impl Page {
    fn read(header: impl Read) -> io::Result<Self> {
        let mut page = Self::default();
        thrift::scan(header.take(HEADER_BYTES_MAX), &mut |path, value| {
            let count =
                || value.and_then(|it| usize::try_from(it).ok()).ok_or_else(thrift::malformed);
            match path {
                [2] => page.uncompressed_bytes = count()?,
                [7, 1] => page.dictionary_values = Some(count()?),
                [8, 5] => page.level_bytes[0] = count()?,
                [8, 6] => page.level_bytes[1] = count()?,
                [8, 7] => page.is_stored = count()? == 0,
                _ => {}
            }
            Ok(())
        })?;
        if page.dictionary_values.is_some_and(|values| values > page.uncompressed_bytes.max(2)) {
            return Err(thrift::malformed());
        }
        Ok(page)
    }

    /// The crate decompresses these codecs to their end before it compares the size. Other errors are left to it.
    fn check_expansion(self, codec: Compression, body: &[u8]) -> io::Result<()> {
        let body =
            body.get(self.level_bytes[0] + self.level_bytes[1]..).ok_or_else(thrift::malformed)?;
        let decoder: Box<dyn Read + '_> = match codec {
            _ if self.is_stored => return Ok(()),
            Compression::GZIP(_) => Box::new(MultiGzDecoder::new(body)),
            Compression::BROTLI(_) => Box::new(brotli::Decompressor::new(body, 4096)),
            Compression::LZ4 => Box::new(lz4_flex::frame::FrameDecoder::new(body)),
            _ => return Ok(()),
        };
        let limit = self.uncompressed_bytes as u64;
        match io::copy(&mut decoder.take(limit + 1), &mut io::sink()) {
            Ok(bytes) if bytes > limit => Err(io::Error::other(format!(
                "a page decompresses to more than the {limit} bytes that it declares, so the file is corrupt"
            ))),
            _ => Ok(()),
        }
    }
}

impl Source {
    fn page(&self) -> MutexGuard<'_, Page> {
        self.page.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks the header at `position`, and counts its page in place of the previous data page.
    fn admit(&self, position: u64) -> io::Result<()> {
        let page = Page::read(BufReader::new(Header {
            source: self.clone(),
            position,
            is_checked: true,
        }))?;
        let bytes = page.uncompressed_bytes;
        check_size(bytes, self.page_bytes_max)?;
        let previous = std::mem::replace(&mut *self.page(), page);
        if previous.dictionary_values.is_none() {
            self.held_bytes.fetch_sub(previous.uncompressed_bytes, Ordering::Relaxed);
        }
        if self.held_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > HELD_BYTES_MAX {
            return Err(too_large("the pages of all columns exceed", HELD_BYTES_MAX));
        }
        Ok(())
    }
}

impl Length for Source {
    fn len(&self) -> u64 {
        self.file.metadata().map_or(0, |metadata| metadata.len())
    }
}

impl ChunkReader for Source {
    type T = BufReader<Header>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        Ok(BufReader::new(Header { source: self.clone(), position: start, is_checked: false }))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        check_size(length, self.page_bytes_max)?;
        if length > PAGE_BYTES_UNCHECKED && start.saturating_add(length as u64) > self.len() {
            return Err(ParquetError::EOF("a page extends past the end of the file".into()));
        }
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, start)?;
        self.page().check_expansion(self.codec, &bytes)?;
        Ok(bytes.into())
    }
}

/// Reads a page header, and fails if it announces too large a page.
struct Header {
    source: Source,
    position: u64,
    /// The check waits for the first read, because the crate also opens readers that it does not use.
    is_checked: bool,
}

impl Read for Header {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !std::mem::replace(&mut self.is_checked, true) {
            self.source.admit(self.position)?;
        }
        let count = self.source.file.read_at(buffer, self.position)?;
        self.position += count as u64;
        Ok(count)
    }
}

fn too_large(what: &str, limit: usize) -> io::Error {
    io::Error::other(format!(
        "{what} the limit of {} MiB; save the file with smaller pages or row groups",
        limit >> 20
    ))
}

fn check_size(bytes: usize, bytes_max: usize) -> io::Result<()> {
    if bytes <= PAGE_BYTES_UNCHECKED {
        return Ok(());
    }
    if bytes > bytes_max {
        return Err(io::Error::other(format!(
            "a page of {bytes} bytes holds a row that is too large for the topic's max.message.bytes"
        )));
    }
    if bytes > PAGE_BYTES_MAX {
        return Err(too_large(&format!("a page of {bytes} bytes exceeds"), PAGE_BYTES_MAX));
    }
    // The library's own allocation would abort the process.
    let mut probe = Vec::<u8>::new();
    let reserved = probe.try_reserve_exact(bytes);
    std::hint::black_box(&probe);
    reserved.map_err(|_| io::Error::other(format!("not enough memory for a page of {bytes} bytes")))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::{PAGE_BYTES_MAX, PAGE_BYTES_UNCHECKED, Page, check_size};

    #[test]
    fn only_a_large_page_is_held_to_the_size_of_its_rows() {
        assert!(check_size(PAGE_BYTES_UNCHECKED, 1).is_ok());
        assert!(check_size(PAGE_BYTES_UNCHECKED + 1, 1).is_err());
        assert!(check_size(PAGE_BYTES_UNCHECKED + 1, usize::MAX).is_ok());
        assert!(check_size(PAGE_BYTES_MAX + 1, usize::MAX).is_err());
    }

    proptest! {
        #[test]
        fn the_size_of_a_page_is_read_from_its_header(size in 0..1_usize << 31, tail in any::<Vec<u8>>()) {
            let (mut header, mut rest) = (vec![0x15, 0, 0x15], size * 2);
            while rest >= 0x80 {
                header.push(rest.to_le_bytes()[0] | 0x80);
                rest >>= 7;
            }
            assert!(Page::read(&header[..]).is_err());
            header.extend([rest.to_le_bytes()[0], 0]);
            header.extend(tail);
            assert_eq!(Page::read(&header[..]).unwrap().uncompressed_bytes, size);
        }
    }
}
