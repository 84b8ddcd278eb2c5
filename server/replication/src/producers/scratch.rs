//! A temporary file for the producer state that does not fit in memory.
//!
//! All replicas share it. It is unlinked as soon as it is open and never synced: checkpoints hold every producer, and a start
//! fills it again from them. Reads and writes block, and are of one block each.
//!
//! Invariants:
//! - What is stored comes back unchanged, or the process ends. What the disk does not take stays in memory.
//! - The file grows only if no block is free, and not while the disk is nearly full.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_base::resources::disk::Disk;
use jangbu_base::resources::spill::create_unlinked;
use jangbu_panics::Critical;
use jangbu_panics::sync::Mutex;

const FILE_NAME: &str = "producers.tmp";
pub(super) const BLOCK_BYTES: usize = 4 << 10;

#[derive(Debug)]
pub(super) struct Scratch {
    dir: PathBuf,
    disk: Arc<Disk>,
    blocks: Mutex<Blocks>,
    /// Whether the last write failed, so that a series of failures is logged once.
    is_failing: AtomicBool,
}

/// Blocks are named by their position in bytes.
#[derive(Debug, Default)]
struct Blocks {
    /// Created when it is first needed.
    file: Option<Arc<File>>,
    end: u64,
    free: Vec<u64>,
}

/// A block of the file, until it is dropped.
#[derive(Debug)]
pub(super) struct Block {
    scratch: Arc<Scratch>,
    file: Arc<File>,
    position: u64,
}

/// At most [`BLOCK_BYTES`] that never change.
#[derive(Debug)]
pub(super) enum Stored {
    File { block: Block, len: usize, crc: u32 },
    Memory(Box<[u8]>),
}

impl Scratch {
    pub(super) fn new(dir: PathBuf, disk: Arc<Disk>) -> Self {
        Self { dir, disk, blocks: Mutex::default(), is_failing: AtomicBool::new(false) }
    }

    /// The size of the blocks that are in use.
    pub(super) fn used_bytes(&self) -> u64 {
        let blocks = self.blocks.lock();
        blocks.end - (blocks.free.len() * BLOCK_BYTES) as u64
    }

    pub(super) fn store(self: &Arc<Self>, bytes: &[u8]) -> Stored {
        let written = self.write(bytes);
        let was_failing = self.is_failing.swap(written.is_err(), Ordering::Relaxed);
        match written {
            Ok(block) => Stored::File { block, len: bytes.len(), crc: crc32c::crc32c(bytes) },
            Err(error) => {
                if !was_failing {
                    jangbu_log::warn!(%error, "failed to spill producer state; it stays in memory");
                }
                Stored::Memory(bytes.into())
            }
        }
    }

    fn write(self: &Arc<Self>, bytes: &[u8]) -> io::Result<Block> {
        let block = self.allocate()?;
        // The kernel would read a block that is written in part.
        let mut padded = [0; BLOCK_BYTES];
        padded[..bytes.len()].copy_from_slice(bytes);
        block.file.write_all_at(&padded, block.position)?;
        Ok(block)
    }

    fn allocate(self: &Arc<Self>) -> io::Result<Block> {
        let mut blocks = self.blocks.lock();
        let file = match blocks.file.clone() {
            Some(file) => file,
            None => Arc::new(create_unlinked(&self.dir.join(FILE_NAME))?),
        };
        blocks.file = Some(Arc::clone(&file));
        let position = match blocks.free.pop() {
            Some(position) => position,
            // A grant could measure the engine, which must not be called under a partition's locks.
            None if self.disk.is_short() => {
                return Err(io::Error::other("the disk is nearly full"));
            }
            None => {
                let position = blocks.end;
                blocks.end += BLOCK_BYTES as u64;
                position
            }
        };
        Ok(Block { scratch: Arc::clone(self), file, position })
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        self.scratch.blocks.lock().free.push(self.position);
    }
}

impl Stored {
    pub(super) fn read(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Memory(bytes) => Cow::Borrowed(&bytes[..]),
            Self::File { block, len, crc } => {
                // Without these producers, a retry would be stored twice and the next checkpoint would lose them.
                let _critical = Critical::enter();
                let mut bytes = vec![0; *len];
                let read = block.file.read_exact_at(&mut bytes, block.position);
                read.expect("spilled producer state is readable");
                assert_eq!(crc32c::crc32c(&bytes), *crc, "spilled producer state is intact");
                Cow::Owned(bytes)
            }
        }
    }

    /// What it holds on the heap.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::File { .. } => 0,
        }
    }
}
