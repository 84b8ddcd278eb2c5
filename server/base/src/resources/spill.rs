//! A temporary file for the bytes of slow clients, so that they hold no memory that other clients wait for.
//!
//! All connections share one file in the data directory. It is unlinked as soon as it is open, never synced, and closed
//! when its last extent is dropped.
//!
//! Invariants:
//! - The file holds at most [`BLOCKS_MAX`] blocks, and never uses the disk reserve.
//! - A block belongs to one extent until the last read or write of that extent has returned.
//!
//! Not here: when a response (`output.rs`) or a request (`input.rs`) is spilled.

mod mapping;

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use jangbu_panics::sync::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::platform::spawn_blocking;
use crate::resources::disk::{Disk, Grant, Priority};

const FILE_NAME: &str = "spill.tmp";
const BLOCK_BYTES: usize = 64 << 10;
/// 4 GiB.
const BLOCKS_MAX: usize = 64 << 10;
/// Only an extent above this size can be [mapped](Extent::map).
pub const MAPPED_BYTES_MIN: usize = 16 << 20;
/// Reads at a time, and writes at a time.
const CONCURRENCY: usize = 4;

/// The node's spill file, while it has one.
#[derive(Debug, Default)]
pub struct Spill {
    file: tokio::sync::Mutex<Weak<SpillFile>>,
    used_blocks: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct SpillFile {
    /// `None` once this is dropped.
    file: Option<File>,
    blocks: Mutex<Blocks>,
    used_blocks: Arc<AtomicUsize>,
    reads: Semaphore,
    writes: Semaphore,
}

/// Which blocks of the file are in use.
#[derive(Debug, Default)]
struct Blocks {
    /// Blocks from here on have never been used.
    end: usize,
    free: BTreeSet<usize>,
}

/// The space of one request or response in the file.
#[derive(Debug)]
pub struct Extent {
    file: Arc<SpillFile>,
    blocks: Vec<usize>,
    /// Held to the end, because a slow client fills the blocks gradually.
    _grant: Grant,
}

impl Spill {
    /// The space that requests and responses hold in the file.
    pub fn used_bytes(&self) -> u64 {
        self.used_blocks.load(Ordering::Relaxed) as u64 * BLOCK_BYTES as u64
    }

    /// Space for `bytes` in the file in `dir`.
    ///
    /// # Errors
    /// When the file is at its limit or cannot be created, or the disk is nearly full.
    pub async fn allocate(&self, dir: &Path, disk: &Disk, bytes: usize) -> io::Result<Arc<Extent>> {
        let grant = disk.admit(Priority::Records, bytes as u64);
        let grant = grant.map_err(|cause| io::Error::other(disk.refuse("spill file", cause)))?;
        let file = self.open(dir).await?;
        let blocks = file.blocks.lock().take(bytes.div_ceil(BLOCK_BYTES));
        let blocks = blocks.ok_or_else(|| io::Error::other("the spill file is full"))?;
        self.used_blocks.fetch_add(blocks.len(), Ordering::Relaxed);
        Ok(Arc::new(Extent { file, blocks, _grant: grant }))
    }

    async fn open(&self, dir: &Path) -> io::Result<Arc<SpillFile>> {
        let mut current = self.file.lock().await;
        if let Some(file) = current.upgrade() {
            return Ok(file);
        }
        let path = dir.join(FILE_NAME);
        let file = Arc::new(SpillFile {
            file: Some(spawn_blocking(move || create_unlinked(&path)).await??),
            blocks: Mutex::default(),
            used_blocks: Arc::clone(&self.used_blocks),
            reads: Semaphore::new(CONCURRENCY),
            writes: Semaphore::new(CONCURRENCY),
        });
        *current = Arc::downgrade(&file);
        Ok(file)
    }
}

/// Opens a temporary file, which takes no space once it is closed.
///
/// # Errors
/// When it cannot be created or unlinked.
pub fn create_unlinked(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(file),
    }
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        // Closing an unlinked file frees its blocks, which may take long.
        if let (Some(file), Ok(_)) = (self.file.take(), Handle::try_current()) {
            spawn_blocking(move || drop(file));
        }
    }
}

impl Blocks {
    /// `count` free blocks, if there are as many: the lowest, or for a large extent the first adjacent ones.
    fn take(&mut self, count: usize) -> Option<Vec<usize>> {
        if count > self.free.len() + (BLOCKS_MAX - self.end) {
            return None;
        }
        let mut run = 0..0;
        if count * BLOCK_BYTES > MAPPED_BYTES_MIN
            && self.free.iter().copied().chain(self.end..BLOCKS_MAX).any(|block| {
                run = (if block == run.end { run.start } else { block })..block + 1;
                run.len() == count
            })
        {
            self.free.retain(|block| !run.contains(block));
            self.end = self.end.max(run.end);
            return Some(run.collect());
        }
        let mut next = || {
            self.free.pop_first().unwrap_or_else(|| {
                self.end += 1;
                self.end - 1
            })
        };
        Some((0..count).map(|_| next()).collect())
    }
}

impl Extent {
    /// Stores `chunks` one after the other, from byte `at` of the extent on.
    ///
    /// # Errors
    /// When the file system fails, or the chunks end beyond the extent.
    pub async fn write(self: &Arc<Self>, at: usize, chunks: Vec<Bytes>) -> io::Result<()> {
        let _turn = self.file.writes.acquire().await;
        let extent = Arc::clone(self);
        spawn_blocking(move || extent.write_blocking(at, &chunks)).await?
    }

    /// Reads `bytes` from byte `at` on and hands them to `consume`. Few reads run at a time, so the buffers are bounded
    /// unless `consume` keeps them.
    ///
    /// # Errors
    /// When the file system fails, or the bytes were never written.
    pub async fn read<T>(
        self: &Arc<Self>,
        at: usize,
        bytes: usize,
        consume: impl FnOnce(Vec<u8>) -> T,
    ) -> io::Result<T> {
        let _turn = self.file.reads.acquire().await;
        let extent = Arc::clone(self);
        Ok(consume(spawn_blocking(move || extent.read_blocking(at, bytes)).await??))
    }

    fn write_blocking(&self, mut at: usize, chunks: &[Bytes]) -> io::Result<()> {
        for chunk in chunks {
            let mut rest = &chunk[..];
            while !rest.is_empty() {
                let (file, position, bytes_left) = self.locate(at)?;
                let (part, later) = rest.split_at(bytes_left.min(rest.len()));
                file.write_all_at(part, position)?;
                (at, rest) = (at + part.len(), later);
            }
        }
        Ok(())
    }

    fn read_blocking(&self, at: usize, bytes: usize) -> io::Result<Vec<u8>> {
        let (mut buffer, mut done) = (vec![0; bytes], 0);
        while done < bytes {
            let (file, position, bytes_left) = self.locate(at + done)?;
            let end = bytes.min(done + bytes_left);
            file.read_exact_at(&mut buffer[done..end], position)?;
            done = end;
        }
        Ok(buffer)
    }

    /// Where byte `at` of the extent is in the file, and how many bytes its block has from there on.
    fn locate(&self, at: usize) -> io::Result<(&File, u64, usize)> {
        let file = self.file.file.as_ref().expect("it is taken when the last extent is gone");
        let block = self.blocks.get(at / BLOCK_BYTES).ok_or(io::ErrorKind::UnexpectedEof)?;
        let within = at % BLOCK_BYTES;
        Ok((file, *block as u64 * BLOCK_BYTES as u64 + within as u64, BLOCK_BYTES - within))
    }
}

impl Drop for Extent {
    fn drop(&mut self) {
        self.file.used_blocks.fetch_sub(self.blocks.len(), Ordering::Relaxed);
        self.file.blocks.lock().free.extend(&self.blocks);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::disk::Sizing;

    fn disk(dir: &Path, reserve: u64) -> Disk {
        let sizing = Sizing { engine: jangbu_engine::Options::default(), reserve: Some(reserve) };
        Disk::new(dir.to_owned(), sizing, None)
    }

    fn pattern(bytes: usize, seed: u8) -> Bytes {
        (0..251).cycle().map(|byte: u8| byte ^ seed).take(bytes).collect()
    }

    #[tokio::test]
    async fn extents_keep_their_bytes_in_scattered_blocks_and_leave_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let (spill, disk) = (Spill::default(), disk(dir.path(), 0));
        let allocate = async |bytes| spill.allocate(dir.path(), &disk, bytes).await.unwrap();
        let (gap, kept) = (allocate(1).await, allocate(BLOCK_BYTES).await);
        kept.write(0, vec![pattern(BLOCK_BYTES, 1)]).await.unwrap();
        drop(gap);
        let bytes = pattern(2 * BLOCK_BYTES + 7, 2);
        let scattered = allocate(bytes.len()).await;
        assert_eq!(scattered.blocks, [0, 2, 3]);
        scattered.write(0, vec![bytes.slice(..5), bytes.slice(5..70_000)]).await.unwrap();
        scattered.write(70_000, vec![bytes.slice(70_000..)]).await.unwrap();
        assert!(scattered.read(3, bytes.len() - 3, |read| read == bytes[3..]).await.unwrap());
        assert!(kept.read(0, BLOCK_BYTES, |read| read == pattern(BLOCK_BYTES, 1)).await.unwrap());
        assert!(kept.write(BLOCK_BYTES, vec![bytes]).await.is_err(), "beyond the extent");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        assert_eq!(spill.used_bytes(), 4 * BLOCK_BYTES as u64);
        drop((kept, scattered));
        assert_eq!(spill.used_bytes(), 0);
        assert!(spill.file.lock().await.upgrade().is_none(), "the file is closed");
    }

    #[tokio::test]
    async fn the_file_is_bounded_and_leaves_the_disk_reserve_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (spill, full) = (Spill::default(), disk(dir.path(), 1 << 60));
        assert!(spill.allocate(dir.path(), &full, 1).await.is_err());
        let mut blocks = Blocks::default();
        assert!(blocks.take(BLOCKS_MAX - 1).is_some());
        assert_eq!(blocks.take(2), None);
        blocks.free.insert(5);
        assert_eq!(blocks.take(2), Some(vec![5, BLOCKS_MAX - 1]));
    }
}
