//! Where the memory of Raft instances comes from.
//!
//! openraft makes room for thousands of requests in each instance, about 1.5 MB, of which most use next to nothing. Pages that were never
//! touched cost nothing, but jemalloc gives out first what others have just freed, and that counts. Instances are made in an arena of
//! their own, which keeps nothing that was freed.

#![expect(
    unsafe_code,
    reason = "jemalloc is asked by names; each call says why its type is the right one"
)]

use std::ffi::c_uint;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::LazyLock;

use tikv_jemalloc_ctl::{Result, raw};

/// Missing where jemalloc refuses: then instances are made of whatever there is.
static ARENA: LazyLock<Option<c_uint>> = LazyLock::new(|| {
    let made = make();
    if let Err(error) = &made {
        jangbu_log::debug!(%error, "failed to create a jemalloc arena for Raft instances; memory usage may be higher");
    }
    made.ok()
});

fn make() -> Result<c_uint> {
    // SAFETY: jemalloc's manual gives `unsigned` for arenas.create.
    let arena: c_uint = unsafe { raw::read(b"arenas.create\0") }?;
    let name = format!("arena.{arena}.dirty_decay_ms\0");
    // SAFETY: it gives `ssize_t` for arena.<i>.dirty_decay_ms.
    unsafe { raw::write(name.as_bytes(), 0_isize) }?;
    Ok(arena)
}

/// The arena that this thread had before; it has it again when this is dropped.
struct Before(c_uint);

impl Before {
    fn enter(arena: c_uint) -> Option<Self> {
        // SAFETY: jemalloc's manual gives `unsigned` for thread.arena.
        unsafe { raw::update(b"thread.arena\0", arena) }.ok().map(Self)
    }
}

impl Drop for Before {
    fn drop(&mut self) {
        // SAFETY: as above.
        if let Err(error) = unsafe { raw::write(b"thread.arena\0", self.0) } {
            jangbu_log::debug!(%error, "failed to restore a thread's jemalloc arena");
        }
    }
}

/// Runs `future` so that what it allocates is of pages that nobody has touched.
pub(super) async fn untouched<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| {
        let _before = ARENA.and_then(Before::enter);
        future.as_mut().poll(context)
    })
    .await
}

#[cfg(test)]
#[path = "../../../../tests/node/own_process.rs"]
mod own_process;

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    const ROOM: usize = 1 << 20;

    fn resident_kib() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim().trim_end_matches(" kB").parse().unwrap()
    }

    /// How many KiB more are resident after making 256 rooms, before each of which as much was used and freed.
    async fn rooms(make: impl AsyncFn() -> Vec<u8>) -> usize {
        let before = resident_kib();
        let mut rooms = Vec::new();
        for _ in 0..256 {
            drop(black_box(vec![1_u8; ROOM]));
            rooms.push(black_box(make().await));
        }
        resident_kib().saturating_sub(before)
    }

    #[test]
    fn room_that_is_not_used_is_not_made_of_what_was_just_freed() {
        own_process::in_own_process(async || {
            let apart = rooms(async || untouched(async { Vec::with_capacity(ROOM) }).await).await;
            let anywhere = rooms(async || Vec::with_capacity(ROOM)).await;
            assert!(apart < anywhere / 4, "{apart} KiB and {anywhere} KiB more");
        });
    }
}
