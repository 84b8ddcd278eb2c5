//! The pages of one row group, with their sizes checked before memory is allocated for them.
//!
//! The `parquet` crate decompresses the pages and verifies their checksums.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_wire::varint::unsigned_varint;
use parquet::arrow::arrow_reader::RowGroups;
use parquet::column::page::{PageIterator, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use parquet::file::reader::{ChunkReader, Length, SerializedPageReader};

/// A page up to this size is always read: a dictionary can hold values that its row group does not use.
const PAGE_BYTES_UNCHECKED: usize = 32 << 20;

/// One row group of a file.
pub(super) struct RowGroup<'a> {
    pub(super) file: &'a Arc<File>,
    pub(super) metadata: &'a ParquetMetaData,
    pub(super) group: &'a RowGroupMetaData,
    /// The most that its rows can take if none is too long.
    pub(super) bytes_max: usize,
}

impl RowGroups for RowGroup<'_> {
    fn num_rows(&self) -> usize {
        usize::try_from(self.group.num_rows()).unwrap_or(0)
    }

    fn column_chunks(&self, index: usize) -> Result<Box<dyn PageIterator>> {
        let chunk = self.group.columns().get(index);
        let chunk = chunk.ok_or_else(|| ParquetError::General("a column is missing".into()))?;
        let source = Source { file: self.file.clone(), page_bytes_max: self.bytes_max };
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
struct Source {
    file: Arc<File>,
    page_bytes_max: usize,
}

impl Length for Source {
    fn len(&self) -> u64 {
        self.file.metadata().map_or(0, |metadata| metadata.len())
    }
}

impl ChunkReader for Source {
    type T = BufReader<Header>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        let unchecked = Some(self.page_bytes_max);
        Ok(BufReader::new(Header { file: self.file.clone(), position: start, unchecked }))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        check_size(length, self.page_bytes_max)?;
        if length > PAGE_BYTES_UNCHECKED && start.saturating_add(length as u64) > self.len() {
            return Err(ParquetError::EOF("a page extends past the end of the file".into()));
        }
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, start)?;
        Ok(bytes.into())
    }
}

/// Reads a page header, and fails if it announces too large a page.
struct Header {
    file: Arc<File>,
    position: u64,
    /// The size limit, until the first read.
    unchecked: Option<usize>,
}

impl Read for Header {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.position)?;
        self.position += count as u64;
        if let Some(bytes_max) = self.unchecked.take()
            && let Some(bytes) = uncompressed_bytes(&buffer[..count])
        {
            check_size(bytes, bytes_max)?;
        }
        Ok(count)
    }
}

/// Field 2 of a `PageHeader` in Thrift's compact protocol, which the `parquet` crate does not expose.
fn uncompressed_bytes(header: &[u8]) -> Option<usize> {
    const NEXT_I32: u8 = 0x15;
    let [NEXT_I32, _page_type, NEXT_I32, varint @ ..] = header else { return None };
    let (zigzag, _) = unsigned_varint(varint, 5)?;
    usize::try_from(zigzag / 2).ok()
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
    // The library's own allocation would abort the process.
    let mut probe = Vec::<u8>::new();
    let reserved = probe.try_reserve_exact(bytes);
    std::hint::black_box(&probe);
    reserved.map_err(|_| io::Error::other(format!("not enough memory for a page of {bytes} bytes")))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::{PAGE_BYTES_UNCHECKED, check_size, uncompressed_bytes};

    #[test]
    fn only_a_large_page_is_held_to_the_size_of_its_rows() {
        assert!(check_size(PAGE_BYTES_UNCHECKED, 1).is_ok());
        assert!(check_size(PAGE_BYTES_UNCHECKED + 1, 1).is_err());
        assert!(check_size(PAGE_BYTES_UNCHECKED + 1, usize::MAX).is_ok());
        assert!(check_size(usize::MAX, usize::MAX).is_err());
    }

    proptest! {
        #[test]
        fn the_size_of_a_page_is_read_from_its_header(size in 0..1_usize << 31, tail in any::<Vec<u8>>()) {
            let (mut header, mut rest) = (vec![0x15, 0, 0x15], size * 2);
            while rest >= 0x80 {
                header.push(rest.to_le_bytes()[0] | 0x80);
                rest >>= 7;
            }
            assert_eq!(uncompressed_bytes(&header), None);
            header.push(rest.to_le_bytes()[0]);
            header.extend(tail);
            assert_eq!(uncompressed_bytes(&header), Some(size));
        }
    }
}
