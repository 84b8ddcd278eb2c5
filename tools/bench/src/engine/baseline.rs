//! What the disk can do without the engine: sequential writes and reads, one at a time, and the latency of a small synced write.
//!
//! It uses direct I/O where the file system has it.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

use jangbu_engine::platform::{self, DIRECT};
use memmap2::MmapMut;
use serde_json::{Value, json};

use crate::latency::Latencies;
use crate::summary::number;
use crate::to_f64;
use crate::values::next;

/// One huge page, so that a request has one segment.
const REQUEST_BYTES: usize = 2 << 20;
const SYNC_BYTES: usize = 4 << 10;
/// The file has the size of the run within these bounds, ...
const FILE_BYTES: (u64, u64) = (32 << 20, 512 << 20);
/// ... unless writing takes longer than this.
const WRITE_TIME: Duration = Duration::from_secs(2);
const SYNCS: u64 = 1000;
const SYNC_TIME: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy)]
pub(super) struct Baseline {
    pub write_mb_per_s: f64,
    pub read_mb_per_s: f64,
    pub sync_p50_ms: f64,
    sync_p99_ms: f64,
    is_direct: bool,
}

impl Baseline {
    /// `run_bytes` is what a round appends.
    pub(super) fn measure(dir: &Path, run_bytes: u64) -> io::Result<Self> {
        let (path, volume) = (dir.join("baseline"), jangbu_engine::disk::volume(dir)?);
        let free_space = if volume.is_limited() { volume.free / 2 } else { u64::MAX };
        let bytes = run_bytes.clamp(FILE_BYTES.0, FILE_BYTES.1).min(free_space);
        measure(&path, bytes).and_then(|found| fs::remove_file(&path).map(|()| found))
    }

    /// The values of `Figure::OF_DISK`.
    pub(super) fn figures(self) -> [f64; 4] {
        [self.write_mb_per_s, self.read_mb_per_s, self.sync_p50_ms, self.sync_p99_ms]
    }

    pub(super) fn to_json(self) -> Value {
        json!({
            "write_mb_per_s": self.write_mb_per_s,
            "read_mb_per_s": self.read_mb_per_s,
            "sync_p50_ms": self.sync_p50_ms,
            "sync_p99_ms": self.sync_p99_ms,
            "direct_io": self.is_direct,
        })
    }
}

impl fmt::Display for Baseline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [write, read, p50, p99] = self.figures().map(number);
        write!(
            f,
            "the disk writes {write} MB/s and reads {read} MB/s; a 4 KiB sync takes {p50} ms (p99 {p99} ms)"
        )
    }
}

fn open(path: &Path, is_direct: bool) -> io::Result<File> {
    let flags = if is_direct { DIRECT.bits().cast_signed() } else { 0 };
    File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .custom_flags(flags)
        .open(path)
}

fn measure(path: &Path, bytes_max: u64) -> io::Result<Baseline> {
    let mut memory = MmapMut::map_anon(2 * REQUEST_BYTES)?;
    let _ = platform::use_huge_pages(&memory);
    let skipped = memory.as_ptr().align_offset(REQUEST_BYTES);
    let (buffer, mut state) = (&mut memory[skipped..][..REQUEST_BYTES], 1);
    buffer.as_chunks_mut().0.fill_with(|| next(&mut state).to_le_bytes());
    // Sectors may be larger than a sync's write.
    let direct = open(path, true)
        .and_then(|file| file.write_all_at(&buffer[..SYNC_BYTES], 0).map(|()| file));
    let is_direct = direct.is_ok() && !DIRECT.is_empty();
    let file = direct.or_else(|_| open(path, false))?;
    let (began, mut bytes) = (Instant::now(), 0);
    while bytes == 0 || (bytes < bytes_max && began.elapsed() < WRITE_TIME) {
        // No two blocks are alike, for a file system that deduplicates.
        for block in buffer.chunks_mut(SYNC_BYTES) {
            block[..8].copy_from_slice(&next(&mut state).to_le_bytes());
        }
        file.write_all_at(buffer, bytes)?;
        bytes += REQUEST_BYTES as u64;
    }
    file.sync_data()?;
    let rate = |began: Instant| to_f64(bytes) / began.elapsed().as_secs_f64() / 1e6;
    let write_mb_per_s = rate(began);
    platform::evict(&file);
    let began = Instant::now();
    (0..bytes).step_by(REQUEST_BYTES).try_for_each(|at| file.read_exact_at(buffer, at))?;
    let read_mb_per_s = rate(began);
    let began = Instant::now();
    let mut latencies = Latencies::within(began, began + SYNC_TIME);
    // Overwrites, as the journal's are.
    for at in (0..bytes).step_by(SYNC_BYTES).zip(0..SYNCS).map(|(at, _)| at) {
        let due = if at == 0 { began } else { Instant::now() };
        if due >= began + SYNC_TIME {
            break;
        }
        file.write_all_at(&buffer[..SYNC_BYTES], at)?;
        file.sync_data()?;
        latencies.done(due);
    }
    let [sync_p50_ms, sync_p99_ms] =
        [50.0, 99.0].map(|percent| latencies.at(percent).unwrap_or(0.0));
    Ok(Baseline { write_mb_per_s, read_mb_per_s, sync_p50_ms, sync_p99_ms, is_direct })
}
