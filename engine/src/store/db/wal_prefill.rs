//! Extends the current WAL file with filler ahead of RocksDB's writes, so that a sync overwrites allocated blocks and commits no
//! file system metadata. Recycling does the same, but only once the WAL has wrapped around since the start.
//!
//! To a reader, filler is like the old contents of a recycled file. RocksDB truncates a file when it closes it.
//!
//! Invariant: filler is only appended, while nothing writes to RocksDB, so it never replaces a record.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::{log_file, wal_gaps};

/// Not zero: recovery skips zeros, and would continue behind a write that a power cut has lost.
const FILLER: u8 = 0xff;
/// Small writes keep the page cache's folios small, which makes each later sync cheaper.
static PIECE: [u8; 16 << 10] = [FILLER; 16 << 10];
const EXTENSION_BYTES: usize = 256 << 10;
/// The file is extended when less filler than this is left.
const LEAD_BYTES: u64 = 128 << 10;
/// Written between two checks. For a larger group, filler would cost more than it saves.
const CHECK_BYTES: usize = 64 << 10;
/// A store that is hardly written gets no filler.
const GROUPS_MIN: u64 = 256;

/// Decides when to extend the WAL.
#[derive(Debug, Default)]
pub(crate) struct Prefill {
    groups: u64,
    unchecked_bytes: usize,
    /// The file that was extended last.
    path: PathBuf,
}

impl Prefill {
    /// Notes a group of `bytes` that is about to be written to the WAL in `store`. The caller holds off all writes.
    pub(crate) fn before_write(&mut self, store: &Path, bytes: usize) {
        if bytes > CHECK_BYTES {
            return;
        }
        self.groups += 1;
        self.unchecked_bytes += bytes;
        if self.groups >= GROUPS_MIN && self.unchecked_bytes >= CHECK_BYTES {
            self.unchecked_bytes = 0;
            if let Err(error) = self.extend(store) {
                tracing::debug!(%error, "failed to prefill the write-ahead log");
            }
        }
    }

    fn extend(&mut self, store: &Path) -> io::Result<()> {
        // A file that still ends with filler is still open. Listing a large store takes long.
        let known = open(&self.path).ok().filter(|(file, size)| is_filler_before(file, *size));
        let (mut file, size) = match known {
            Some(known) => known,
            None => {
                let number = wal_gaps::numbers(store).pop().unwrap_or_default();
                self.path = log_file::wal_path(store, number);
                open(&self.path)?
            }
        };
        if size == 0 || is_filler_before(&file, size.saturating_sub(LEAD_BYTES)) {
            return Ok(());
        }
        (0..EXTENSION_BYTES / PIECE.len()).try_for_each(|_| file.write_all(&PIECE))
    }
}

fn open(path: &Path) -> io::Result<(File, u64)> {
    let file = File::options().read(true).append(true).open(path)?;
    let size = file.metadata()?.len();
    Ok((file, size))
}

fn is_filler_before(file: &File, end: u64) -> bool {
    let mut probe = [0; 32];
    end.checked_sub(32).is_some_and(|at| file.read_exact_at(&mut probe, at).is_ok())
        && probe == [FILLER; 32]
}
