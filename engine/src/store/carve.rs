//! Reads rows from a bucket's SST files without RocksDB, which fails a whole block for one bad bit, and a whole bucket for one bad index.
//!
//! An entry's CRC covers its key, so rows can be verified one by one (`carve/blocks.rs`).
//!
//! Deletions are ignored and batches are not verified: the caller checks each row's term and batch CRC.

mod blocks;

use std::collections::{BTreeMap, HashMap};
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use jangbu_panics::sync::Mutex;
use rocksdb::{ReadOptions, ReadTier};

use self::blocks::Walk;
use super::db::{Db, failed};
use super::read_error::is_file_damage;
use super::sst::{Extent, Reader};
use crate::clock;
use crate::encoding::keys::{self, BucketId, DATA_KEY_BYTES};
use crate::encoding::record::{self, Head};
use crate::error::{Error, Result};
use crate::ids::{Index, PartitionId};

/// The unit in which a disk fails reads.
const SECTOR_BYTES: usize = 4 << 10;
/// A file without an index is read in pieces of this size, which hold any block.
const SEARCH_BYTES: u64 = 128 << 20;
/// What one call takes from each file, plus one row.
const WINDOW_BYTES: usize = 1 << 20;
/// Chunks that are cached: 6 MiB, for 4 GiB of SST files.
const CHUNKS_MAX: usize = 128 << 10;
/// Files are indexed again after this time, because a read error may have gone away.
const INDEX_AGE_MAX: Duration = Duration::from_secs(30);

type Key = [u8; DATA_KEY_BYTES];

/// A block, or its intact start.
#[derive(Debug)]
struct Chunk {
    extent: Extent,
    is_whole: bool,
    keys: RangeInclusive<Key>,
}

#[derive(Debug)]
struct Indexed {
    modified: SystemTime,
    expires: Duration,
    chunks: Arc<[Chunk]>,
}

/// The chunks of the files that were read last.
#[derive(Debug, Default)]
pub(crate) struct Indexes(Mutex<HashMap<PathBuf, Indexed>>);

/// The rows of one log that were found in `range`.
#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) rows: BTreeMap<Index, (Head, Vec<u8>)>,
    pub(crate) range: Range<Index>,
}

/// Reads `extent`, with zeros for the sectors that cannot be read.
fn read(file: &mut Reader, extent: Extent) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut step = WINDOW_BYTES as u64;
    while extent.start + (bytes.len() as u64) < extent.end {
        let start = extent.start + bytes.len() as u64;
        let end = (start + 1).next_multiple_of(step).min(extent.end);
        match file.read(Extent { start, end }) {
            Ok(read) => bytes.extend_from_slice(read),
            Err(error) if !is_file_damage(&error) => return Err(error),
            Err(_) if step > SECTOR_BYTES as u64 => {
                step = SECTOR_BYTES as u64;
                continue;
            }
            Err(_) => bytes.extend((start..end).map(|_| 0)),
        }
        if end.is_multiple_of(WINDOW_BYTES as u64) {
            step = WINDOW_BYTES as u64;
        }
    }
    Ok(bytes)
}

/// Passes on every entry of a file whose header CRC holds.
pub(crate) fn search_file(path: &Path, mut each: impl FnMut(Key, &[u8])) -> io::Result<()> {
    let size = fs::metadata(path)?.len();
    let mut file = Reader::open(path, size)?;
    for chunk in chunks(path, size)? {
        blocks::entries(&read(&mut file, chunk.extent)?, chunk.is_whole, &mut each);
    }
    Ok(())
}

/// The blocks of a file by its index, or else those that a walk finds.
fn chunks(path: &Path, size: u64) -> io::Result<Vec<Chunk>> {
    let mut file = Reader::open(path, size)?;
    let listed = file.layout(true).ok().and_then(|layout| {
        let chunks = layout.blocks.into_iter().map(|block| {
            let keys = *block.first_key?.first_chunk()?..=*block.last_key.first_chunk()?;
            Some(Chunk { extent: block.extent, is_whole: true, keys })
        });
        chunks.collect()
    });
    if let Some(listed) = listed {
        return Ok(listed);
    }
    let (mut found, mut start) = (Vec::new(), 0);
    let mut walk = Walk::new(file.footer().ok().map(|(salt, _)| salt));
    while start < size {
        let end = size.min(start + SEARCH_BYTES);
        let bytes = read(&mut file, Extent { start, end })?;
        let done = walk.piece((&bytes, start), end == size, |block, is_whole| {
            let extent =
                Extent { start: start + block.start as u64, end: start + block.end as u64 };
            let mut keys: Option<RangeInclusive<Key>> = None;
            blocks::entries(&bytes[block], is_whole, &mut |key, _| {
                keys = Some(keys.as_ref().map_or(key, |keys| *keys.start())..=key);
            });
            found.extend(keys.map(|keys| Chunk { extent, is_whole, keys }));
        });
        start += done as u64;
    }
    Ok(found)
}

impl Indexes {
    /// The lock is held while a file is indexed, so that the readers of all logs share one search and its memory.
    fn of(&self, path: &Path, file: &fs::Metadata) -> io::Result<Arc<[Chunk]>> {
        let (mut known, modified) = (self.0.lock(), file.modified()?);
        let is_valid =
            |old: &&Indexed| old.modified == modified && clock::monotonic() < old.expires;
        if let Some(indexed) = known.get(path).filter(is_valid) {
            return Ok(Arc::clone(&indexed.chunks));
        }
        let chunks: Arc<[Chunk]> = chunks(path, file.len())?.into();
        if known.values().map(|indexed| indexed.chunks.len() + 1).sum::<usize>() > CHUNKS_MAX {
            known.clear();
        }
        let expires = clock::monotonic() + INDEX_AGE_MAX;
        known.insert(path.to_owned(), Indexed { modified, expires, chunks: Arc::clone(&chunks) });
        Ok(chunks)
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

/// Fills a [`Window`] from one source after another, the newest first.
struct Collector<F> {
    id: PartitionId,
    is_current: F,
    window: Window,
    /// Taken from the current source.
    bytes: usize,
}

impl<F: Fn(&Head) -> bool> Collector<F> {
    fn keys(&self) -> Range<Key> {
        keys::data(self.id, self.window.range.start)..keys::data(self.id, self.window.range.end)
    }

    /// Takes a row if it is wanted. A source that has given enough ends the window.
    fn offer(&mut self, key: &[u8], value: &[u8]) {
        let Window { rows, range } = &mut self.window;
        let index = keys::data_index(self.id, key).filter(|index| range.contains(index));
        let head = index.and_then(|index| record::decode(self.id, index, value).ok());
        let Some(head) = head.filter(&self.is_current) else { return };
        rows.entry(head.index).or_insert_with(|| (head, value.to_vec()));
        self.bytes += value.len();
        if self.bytes >= WINDOW_BYTES {
            self.end_at(Index(head.index.0 + 1));
        }
    }

    fn end_at(&mut self, end: Index) {
        self.window.range.end = end;
        self.window.rows.split_off(&end);
    }

    fn wants(&self, chunk: &Chunk) -> bool {
        *chunk.keys.start() < self.keys().end && *chunk.keys.end() >= self.keys().start
    }

    /// Ends the window where `chunks` hold enough of it, so that newer files are not read for rows that would be dropped.
    fn limit(&mut self, chunks: &[Chunk]) {
        let mut bytes = 0;
        let last = chunks.iter().filter(|chunk| self.wants(chunk)).find(|chunk| {
            bytes += chunk.extent.end - chunk.extent.start;
            bytes >= WINDOW_BYTES as u64
        });
        if let Some(last) = last.and_then(|chunk| keys::data_index(self.id, chunk.keys.end())) {
            self.end_at(self.window.range.end.min(Index(last.0.saturating_add(1))));
        }
    }

    fn file(&mut self, path: &Path, size: u64, chunks: &[Chunk]) -> io::Result<()> {
        let mut file = Reader::open(path, size)?;
        self.bytes = 0;
        for chunk in chunks {
            if self.wants(chunk) && chunk.extent.end <= size {
                blocks::entries(
                    &read(&mut file, chunk.extent)?,
                    chunk.is_whole,
                    &mut |key, value| {
                        if chunk.keys.contains(&key) {
                            self.offer(&key, value);
                        }
                    },
                );
            }
        }
        Ok(())
    }
}

impl Db {
    /// The rows that survive at the start of `range`, in the memtables and files of `bucket`, and that `is_current` accepts.
    pub(crate) fn carve(
        &self,
        bucket: BucketId,
        id: PartitionId,
        range: Range<Index>,
        is_current: impl Fn(&Head) -> bool,
    ) -> Result<Window> {
        let window = Window { rows: BTreeMap::new(), range };
        let mut found = Collector { id, is_current, window, bytes: 0 };
        let Some(family) = self.bucket(bucket) else { return Ok(found.window) };
        // The memtables come first, so that a concurrent flush hides no row.
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Memtable);
        options.set_total_order_seek(true);
        options.set_iterate_range(found.keys());
        let mut rows = self.raw().raw_iterator_cf_opt(&family, options);
        rows.seek(found.keys().start);
        while let Some((key, value)) = rows.item().filter(|_| found.bytes < WINDOW_BYTES) {
            found.offer(key, value);
            rows.next();
        }
        rows.status().map_err(failed("reading a memtable"))?;

        let (mut sst_files, name) =
            (self.raw().live_files().map_err(failed("listing SST files"))?, bucket.family());
        sst_files.retain(|sst_file| sst_file.column_family_name == name);
        sst_files.sort_by(|a, b| (b.name.len(), &b.name).cmp(&(a.name.len(), &a.name)));
        let mut files = Vec::new();
        for sst_file in sst_files {
            let path = self.raw().path().join(sst_file.name.trim_start_matches('/'));
            let indexed = fs::metadata(&path)
                .and_then(|file| Ok((file.len(), self.corrupt_reads.indexes.of(&path, &file)?)));
            if let Some((size, chunks)) = self.unless_damaged(&path, indexed)? {
                found.limit(&chunks);
                files.push((path, size, chunks));
            }
        }
        for (path, size, chunks) in files {
            self.unless_damaged(&path, found.file(&path, size, &chunks))?;
        }
        Ok(found.window)
    }

    fn unless_damaged<T>(&self, path: &Path, result: io::Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if !is_file_damage(&error) => {
                let reason = format!("reading {} failed: {error}", path.display());
                Err(Error::Directory { dir: self.payloads.data_dir().to_owned(), reason })
            }
            result => Ok(result.ok()),
        }
    }
}
