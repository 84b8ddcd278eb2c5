//! Payload files: one per bucket, with the large batches that the bucket's rows point to.
//!
//! A payload file is also a redo log for those rows, so a large batch is written once and acknowledged after one sync
//! (`engine/DESIGN.md`, "Large batches are written once").
//!
//! Invariants:
//! - A file is only appended to while its bucket is active. Then it can get holes, and is removed with the bucket.
//! - Only a repair creates a missing file again.
//! - RocksDB gets a pointer only after the batch is synced.
//! - A batch that is read is checked against its CRC and the header in its row.
//!
//! Not here: the layout (`payload/frame.rs`), startup (`payload/recovery.rs`), when neighbors are read too (`payload/extents.rs`),
//! which batches go here (`writer/placement.rs`).

pub(crate) mod buffer;
pub(crate) mod extents;
pub(crate) mod frame;
pub(crate) mod holes;
pub(crate) mod recovery;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use jangbu_panics::sync::Mutex;
use rustix::fs::OFlags;

use self::buffer::{BLOCK_BYTES, Buffers};
use self::extents::{EXTENT_BYTES, Extents};
use crate::encoding::at_rest;
use crate::encoding::keys::BucketId;
use crate::encoding::record::{Pointer, stated_bytes};
use crate::error::Error;
use crate::ids::{Index, PartitionId};
use crate::platform::DIRECT;
use crate::store::direct_io::open_uncached;
use crate::store::read_error::is_file_damage;
use crate::store::read_gate::Place;

pub(crate) const DIRECTORY: &str = "payloads";
/// The most that one request reads: a sync waits for it.
const REQUEST_BYTES_MAX: usize = 512 << 10;
/// Two batches are read together if no more than this lies between them.
const GAP_BYTES_MAX: u64 = 16 << 10;
/// A shorter request costs less through the page cache, whose readahead also brings in the neighbors of other partitions.
const DIRECT_BYTES_MIN: usize = 32 << 10;
/// Shorter runs are worth reading together with those of other logs.
const RUN_BYTES_MIN: usize = 256 << 10;
/// With its alignment, this fits a buffer on the heap.
const AHEAD_BYTES: usize = 60 << 10;

/// The payload files of a data directory.
#[derive(Debug)]
pub(crate) struct Payloads {
    data_dir: PathBuf,
    pub(crate) is_direct: bool,
    /// See [`Payloads::holes_free_space`].
    holes_free_space: AtomicBool,
    sizes: Mutex<BTreeMap<BucketId, u64>>,
    buffers: Buffers,
}

impl Payloads {
    /// Lists the payload files of `data_dir`, and changes nothing.
    pub(crate) fn open(data_dir: &Path, is_direct: bool) -> Result<Self, Error> {
        let (sizes, buffers) = Default::default();
        let holes_free_space = holes::free_space_in(data_dir).into();
        let payloads =
            Self { data_dir: data_dir.to_owned(), is_direct, holes_free_space, sizes, buffers };
        match payloads.list() {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                let reason = format!("{DIRECTORY}: {error}");
                Err(Error::Directory { dir: data_dir.to_owned(), reason })
            }
            _ => Ok(payloads),
        }
    }

    fn list(&self) -> io::Result<()> {
        for entry in fs::read_dir(self.directory())? {
            let entry = entry?;
            if let Some(bucket) = entry.file_name().to_str().and_then(BucketId::from_family) {
                self.set_size(bucket, fs::metadata(entry.path())?.len());
            }
        }
        Ok(())
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    fn directory(&self) -> PathBuf {
        self.data_dir.join(DIRECTORY)
    }

    /// The name of a bucket's file, relative to the data directory.
    pub(crate) fn name(bucket: BucketId) -> String {
        format!("{DIRECTORY}/{}", bucket.family())
    }

    pub(crate) fn path(&self, bucket: BucketId) -> PathBuf {
        self.data_dir.join(Self::name(bucket))
    }

    /// The size of a bucket's file, if it has one.
    pub(crate) fn size(&self, bucket: BucketId) -> Option<u64> {
        self.sizes.lock().get(&bucket).copied()
    }

    pub(crate) fn sizes(&self) -> BTreeMap<BucketId, u64> {
        self.sizes.lock().clone()
    }

    fn set_size(&self, bucket: BucketId, bytes: u64) {
        self.sizes.lock().insert(bucket, bytes);
    }

    /// The engine's error for a failed operation on a bucket's file.
    pub(crate) fn failed(&self, operation: &str, bucket: BucketId, error: &io::Error) -> Error {
        let reason = format!("{operation} {} failed: {error}", Self::name(bucket));
        Error::Directory { dir: self.data_dir.clone(), reason }
    }

    /// The engine's error for a bucket's file that cannot be opened for writing.
    pub(crate) fn unwritable(&self, bucket: BucketId, error: &io::Error) -> Error {
        if error.kind() != io::ErrorKind::NotFound || self.size(bucket).is_none() {
            return self.failed("opening", bucket, error);
        }
        let reason = format!("file {} is missing", Self::name(bucket));
        Error::Damaged { dir: self.data_dir.clone(), reason }
    }

    /// The engine's error for an entry that could not be read from a bucket's file.
    pub(crate) fn unreadable(
        &self,
        (partition, index): (PartitionId, Index),
        bucket: BucketId,
        error: &io::Error,
    ) -> Error {
        if !is_file_damage(error) {
            return self.failed("reading", bucket, error);
        }
        let what = format!("batch in {} ({error})", Self::name(bucket)).into();
        Error::Corrupt { partition, index, what }
    }

    fn options(&self) -> OpenOptions {
        let mut options = File::options();
        if self.is_direct {
            options.custom_flags(DIRECT.bits().cast_signed());
        }
        options
    }

    /// Opens a bucket's file for writing, and creates it only if the bucket has never had one.
    fn writer(&self, bucket: BucketId) -> io::Result<File> {
        match self.size(bucket) {
            Some(_) => self.options().write(true).open(self.path(bucket)),
            None => self.open_or_create(bucket),
        }
    }

    /// A new file's name is durable on return.
    fn open_or_create(&self, bucket: BucketId) -> io::Result<File> {
        match fs::create_dir(self.directory()) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => created?,
        }
        // Opened first: a shortage of descriptors must not leave a file whose name is not synced.
        let parents = [File::open(self.directory())?, File::open(&self.data_dir)?];
        let file = self.options().write(true).create(true).open(self.path(bucket))?;
        fail::fail_point!("engine-payload-after-create", |_| Err(io::Error::other("injected")));
        parents.iter().try_for_each(File::sync_all)?;
        self.sizes.lock().entry(bucket).or_insert(0);
        Ok(file)
    }

    /// Removes a bucket's file, if it has one.
    pub(crate) fn remove(&self, bucket: BucketId) -> Result<(), Error> {
        if self.sizes.lock().remove(&bucket).is_none() {
            return Ok(());
        }
        match fs::remove_file(self.path(bucket)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.failed("removing", bucket, &error))
            }
            _ => Ok(()),
        }
    }

    /// Opens a bucket's file for one read of the log.
    pub(crate) fn reader(&self, bucket: BucketId) -> io::Result<Reader<'_>> {
        let file = self.options().read(true).open(self.path(bucket))?;
        Ok(Reader { file, bucket, payloads: self, may_switch: self.is_direct })
    }

    /// As [`Payloads::reader`], past the page cache even if direct I/O is off.
    pub(crate) fn uncached_reader(&self, bucket: BucketId) -> io::Result<Reader<'_>> {
        let file = open_uncached(&self.path(bucket))?;
        Ok(Reader { file, bucket, payloads: self, may_switch: false })
    }

    /// Frees the read buffers that are not in use.
    pub(crate) fn release_memory(&self) {
        self.buffers.release();
    }
}

/// An open payload file.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    file: File,
    bucket: BucketId,
    payloads: &'a Payloads,
    /// Whether the file is open for direct I/O, which [`Reader::batches`] may turn off.
    may_switch: bool,
}

/// A part of a payload file that was read ahead for the batches of a run.
#[derive(Debug, Default)]
pub(crate) struct Ahead {
    position: u64,
    bytes: Bytes,
}

impl Ahead {
    /// The verified batch, unless it lies elsewhere or is damaged.
    pub(crate) fn batch(&self, pointer: &Pointer) -> Option<Bytes> {
        let start = usize::try_from(pointer.position.checked_sub(self.position)?).ok()?;
        let stored = self.bytes.get(start..)?.get(..pointer.bytes)?;
        verified(pointer, Bytes::copy_from_slice(stored)).ok()
    }
}

impl Reader<'_> {
    /// Reads a small batch and those after it, within a file of `file_bytes`.
    pub(crate) fn ahead(&self, pointer: &Pointer, file_bytes: u64) -> io::Result<Ahead> {
        let left = usize::try_from(file_bytes.saturating_sub(pointer.position));
        let bytes = left.map_or(AHEAD_BYTES, |left| left.min(AHEAD_BYTES));
        Ok(Ahead { position: pointer.position, bytes: self.read(pointer.position, bytes)? })
    }

    /// Reads and verifies one batch, in its stored form. A read that fails is repeated once.
    pub(crate) fn batch(&self, pointer: &Pointer) -> io::Result<Bytes> {
        let read = || verified(pointer, self.read(pointer.position, pointer.bytes)?);
        read().or_else(|_| read())
    }

    /// Reads and verifies batches and passes them to `each`, in order, up to the first error. Neighbors share a request,
    /// and with `extents` so do the short runs of different reads. What is read from the file is counted at `place`.
    pub(crate) fn batches(
        self,
        mut pointers: &[Pointer],
        extents: Option<&Extents>,
        place: &mut Place<'_>,
        mut each: impl FnMut(Bytes),
    ) -> io::Result<()> {
        let mut is_buffered = false;
        while !pointers.is_empty() {
            let run;
            (run, pointers) = pointers.split_at(adjacent(pointers));
            let shared = extents.and_then(|it| self.read_shared(run, it, place, &mut is_buffered));
            let together = match shared {
                Some(batches) => batches,
                None => {
                    self.switch(&mut is_buffered, suits_page_cache(run))?;
                    let batches = self.read_run(run, is_buffered).unwrap_or_default();
                    place.read(batches.iter().map(Bytes::len).sum());
                    batches
                }
            };
            let mut together = together.into_iter();
            for pointer in run {
                if let Some(batch) = together.next().and_then(|batch| verified(pointer, batch).ok())
                {
                    each(batch);
                } else {
                    // Alone and from the disk, which locates a bad sector.
                    self.switch(&mut is_buffered, false)?;
                    each(self.batch(pointer)?);
                    place.read(pointer.bytes);
                }
            }
        }
        Ok(())
    }

    /// Copies a short run from its extent, unless it is better read alone. The file's last, incomplete extent is never cached.
    fn read_shared(
        &self,
        run: &[Pointer],
        extents: &Extents,
        place: &mut Place<'_>,
        is_buffered: &mut bool,
    ) -> Option<Vec<Bytes>> {
        let (first, bytes) = (run.first()?.position, run_bytes(run));
        let start = first - first % EXTENT_BYTES as u64;
        let end = start.checked_add(EXTENT_BYTES as u64)?;
        let is_within = run.last()?.end() <= end && end <= self.payloads.size(self.bucket)?;
        if !is_within || bytes >= RUN_BYTES_MIN || run.iter().any(is_compressed) {
            return None;
        }
        let mut has_filled = false;
        let contents = extents.get((self.bucket, start), bytes, |buffer| {
            has_filled = true;
            self.switch(is_buffered, false)?;
            let positions = (start..end).step_by(REQUEST_BYTES_MAX);
            for (at, request) in positions.zip(buffer.chunks_mut(REQUEST_BYTES_MAX)) {
                read_at_least(&self.file, request, at, REQUEST_BYTES_MAX)?;
            }
            Ok(())
        })?;
        // Only now: this may wait at the gate for reads that wait for the extent.
        if has_filled {
            place.read(EXTENT_BYTES);
        }
        let Some(Some(buffer)) = contents.get() else { return None };
        let extent: &[u8] = buffer.as_ref();
        let copy = |at: &Pointer| {
            let offset = usize::try_from(at.position.checked_sub(start)?).ok()?;
            Some(Bytes::copy_from_slice(extent.get(offset..)?.get(..at.bytes)?))
        };
        run.iter().map(copy).collect()
    }

    /// Switches between direct and buffered I/O, which needs no second descriptor.
    fn switch(&self, is_buffered: &mut bool, to_buffered: bool) -> io::Result<()> {
        if self.may_switch && *is_buffered != to_buffered {
            let flags = if to_buffered { OFlags::empty() } else { DIRECT };
            rustix::fs::fcntl_setfl(&self.file, flags)?;
            *is_buffered = to_buffered;
        }
        Ok(())
    }

    /// Reads adjacent batches. Each gets its own allocation, so that a cached one keeps no gap or neighbor alive.
    fn read_run(&self, run: &[Pointer], is_buffered: bool) -> io::Result<Vec<Bytes>> {
        let (first, last) = match run {
            [] => return Ok(Vec::new()),
            [only] if is_buffered => {
                let mut batch = vec![0; only.bytes];
                read_at_least(&self.file, &mut batch, only.position, only.bytes)?;
                return Ok(vec![batch.into()]);
            }
            [only] => return Ok(vec![self.read(only.position, only.bytes)?]),
            [first, .., last] => (first, last),
        };
        let start = first.position - first.position % BLOCK_BYTES as u64;
        let offset = |position| usize::try_from(position - start).unwrap_or(0);
        let (needed, mut batches) = (offset(last.end()), Vec::with_capacity(run.len()));
        self.payloads.buffers.with(needed.next_multiple_of(BLOCK_BYTES), |blocks| {
            read_at_least(&self.file, blocks, start, needed)?;
            let stored = run.iter().map(|at| &blocks[offset(at.position)..offset(at.end())]);
            batches.extend(stored.map(Bytes::copy_from_slice));
            Ok(())
        })?;
        Ok(batches)
    }

    /// Reads any range of the file, in whole blocks as direct I/O requires.
    fn read(&self, position: u64, bytes: usize) -> io::Result<Bytes> {
        let mut skipped = usize::try_from(position % BLOCK_BYTES as u64).unwrap_or(0);
        let mut at = position - skipped as u64;
        let request_bytes = (skipped + bytes).next_multiple_of(BLOCK_BYTES).min(REQUEST_BYTES_MAX);
        let mut out = Vec::with_capacity(bytes);
        self.payloads.buffers.with(request_bytes, |buffer| {
            while out.len() < bytes {
                let needed = (skipped + bytes - out.len()).min(buffer.len());
                let blocks = &mut buffer[..needed.next_multiple_of(BLOCK_BYTES)];
                read_at_least(&self.file, blocks, at, needed)?;
                out.extend_from_slice(&blocks[skipped..needed]);
                (at, skipped) = (at + needed as u64, 0);
            }
            Ok(())
        })?;
        Ok(out.into())
    }
}

fn read_at_least(file: &File, blocks: &mut [u8], at: u64, needed: usize) -> io::Result<()> {
    fail::fail_point!("engine-payload-read", |_| Err(rustix::io::Errno::IO.into()));
    let mut filled = 0;
    while filled < needed {
        let read = match file.read_at(&mut blocks[filled..], at + filled as u64) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            read => read?,
        };
        filled += read;
        if filled < needed && (read == 0 || !filled.is_multiple_of(BLOCK_BYTES)) {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file is truncated"));
        }
    }
    Ok(())
}

/// How many of the first `pointers` are read together; at least one.
fn adjacent(pointers: &[Pointer]) -> usize {
    let limit = pointers.first().map_or(0, |first| first.position + REQUEST_BYTES_MAX as u64);
    let joins = |pair: &&[Pointer]| {
        let gap = pair[1].position.checked_sub(pair[0].end());
        gap.is_some_and(|gap| gap <= GAP_BYTES_MAX) && pair[1].end() <= limit
    };
    1 + pointers.windows(2).take_while(joins).count()
}

/// Whether uncompressed batches of one log lie in short runs, so that other logs are likely to have those between them.
pub(crate) fn are_interleaved(pointers: &[Pointer]) -> bool {
    let is_gap = |pair: &&[Pointer]| pair[1].position > pair[0].end() + GAP_BYTES_MAX;
    let gaps = pointers.windows(2).filter(is_gap).count();
    gaps * RUN_BYTES_MIN > run_bytes(pointers) && !pointers.iter().any(is_compressed)
}

fn run_bytes(run: &[Pointer]) -> usize {
    run.iter().map(|at| at.bytes).sum()
}

fn is_compressed(pointer: &Pointer) -> bool {
    stated_bytes(&pointer.header).is_some_and(|bytes| bytes > pointer.bytes)
}

/// Filling the page cache costs several times the CPU of a large direct read. That pays for short requests, and for batches that
/// are compressed at rest, whose decompression costs more still.
fn suits_page_cache(run: &[Pointer]) -> bool {
    run_bytes(run) < DIRECT_BYTES_MIN || run.iter().all(is_compressed)
}

fn verified(pointer: &Pointer, stored: Bytes) -> io::Result<Bytes> {
    let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);
    if !stored.starts_with(&pointer.header) {
        return Err(invalid("batch header mismatch".to_owned()));
    }
    at_rest::verify(&stored).map_err(|reason| invalid(reason.to_string()))?;
    Ok(stored)
}
