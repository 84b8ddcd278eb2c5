//! Keeps the process below its memory bound.
//!
//! jemalloc keeps freed pages for ten seconds, which saves page faults. Near the bound they are returned at once, and if that is not
//! enough, the node's caches are emptied.

#![allow(
    unsafe_code,
    reason = "jemalloc is configured by name; each call says why its type is right"
)]

use std::fs;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use jangbu_server::Memory;
use tikv_jemalloc_ctl::{arenas, background_thread, raw};

/// The most of the bound that counts as the program's code and other mapped files. It covers an optimised build without
/// RocksDB, because the kernel maps far more of it than has run.
const CODE_BYTES_MAX: usize = 80 << 20;
/// The process grows by at most this much in [`PAUSE_MIN`].
const GROWTH_BYTES: usize = 8 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSES_MAX: u32 = 200;

/// jemalloc returns freed memory when it is called again, which an idle process does not do, so a thread does it instead.
pub(super) fn return_when_idle() {
    if let Err(error) = background_thread::write(true) {
        tracing::debug!(%error, "cannot enable jemalloc's background thread; freed memory is released with a delay");
    }
}

/// Watches the process until the result is dropped. Only Linux reports its size.
pub(super) fn watch(memory: Memory) -> std::io::Result<Sender<()>> {
    let (running, stopped) = mpsc::channel();
    let watch = move || {
        while let Some(pause) = enforce(&memory)
            && stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
        {}
    };
    std::thread::Builder::new().name("memory".to_owned()).spawn(watch)?;
    Ok(running)
}

/// Returns how long the process needs at least to come near the bound.
fn enforce(memory: &Memory) -> Option<Duration> {
    let headroom = || Some(memory.bound().saturating_sub(resident_bytes()?) / GROWTH_BYTES);
    let steps = headroom()?;
    if steps < 3 {
        purge();
        if headroom()? < 2 {
            memory.clear_caches();
            purge();
        }
    }
    Some(PAUSE_MIN * u32::try_from(steps.saturating_sub(2)).ok()?.clamp(1, PAUSES_MAX))
}

fn resident_bytes() -> Option<usize> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let bytes = |name: &str| {
        let kib = status.lines().find_map(|line| line.strip_prefix(name))?.strip_suffix("kB")?;
        Some(kib.trim().parse::<usize>().ok()? << 10)
    };
    Some(bytes("RssAnon:")? + bytes("RssFile:")?.min(CODE_BYTES_MAX))
}

/// Returns all freed pages to the kernel, which an arena does when its decay time is set to zero.
fn purge() {
    for arena in 0..arenas::narenas::read().unwrap_or(0) {
        let name = format!("arena.{arena}.dirty_decay_ms\0");
        // SAFETY: jemalloc's manual gives `ssize_t` for arena.<i>.dirty_decay_ms. An unused arena is an error.
        let _ = unsafe {
            raw::update(name.as_bytes(), 0_isize).and_then(|was| raw::write(name.as_bytes(), was))
        };
    }
}
