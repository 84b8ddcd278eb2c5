//! Reads log entries for consensus without blocking the runtime.
//!
//! Invariant: however many groups catch up at once, their reads take a bounded number of threads. Each thread keeps its stack and
//! its allocator's cache, and a steady trickle of work keeps all threads of the blocking pool alive.

use std::io;
use std::sync::LazyLock;

use jangbu_base::platform;
use jangbu_engine::Index;
use tokio::sync::Semaphore;

use super::log::Log;

/// Enough to keep a disk's queue filled.
static THREADS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new((4 * platform::cores()).max(16)));

/// Runs `read`, which begins at the entry `first`: in place if that is in memory, and otherwise on the blocking pool.
pub(crate) async fn from<L: Log, T: Send + 'static>(
    log: &L,
    first: Index,
    read: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if L::IN_MEMORY || log.is_index_cached(first) { Ok(read()) } else { on_disk(read).await }
}

/// Runs `read` on the blocking pool, after the reads that were queued before it.
pub(crate) async fn on_disk<T: Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    // Simulations share the process, and must not affect each other.
    let permit = if platform::is_simulated() { None } else { THREADS.acquire().await.ok() };
    let reading = platform::spawn_blocking(move || {
        let _permit = permit;
        read()
    });
    reading.await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{Arc, RwLock};

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn many_slow_reads_take_few_threads() {
        let (disk, begun) = (Arc::new(RwLock::new(())), Arc::new(AtomicUsize::new(0)));
        let read = |_| {
            let (disk, begun) = (Arc::clone(&disk), Arc::clone(&begun));
            on_disk(move || {
                begun.fetch_add(1, Ordering::Relaxed);
                drop(disk.read());
            })
        };
        let count = 4 * platform::cores() + 100;
        let mut reads: Vec<_> = (0..count).map(read).map(Box::pin).collect();
        {
            let _stalled = disk.write().unwrap();
            for read in &mut reads {
                assert!(tokio::task::unconstrained(read).now_or_never().is_none());
            }
            // The pool begins its work in order, so this follows every read that it was given.
            let (sender, receiver) = std::sync::mpsc::channel();
            platform::spawn_blocking(move || sender.send(()));
            receiver.recv().unwrap();
            assert!(begun.load(Ordering::Relaxed) <= count - 84);
        }
        assert!(join_all(reads).await.iter().all(Result::is_ok));
    }
}
