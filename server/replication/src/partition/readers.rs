//! Threads that read batches from the disk for consumers. Producers are waited for as well: where cores are scarce, what
//! serves them goes first.

use std::io;

use tokio::task::JoinHandle;

use jangbu_base::resources::background;
use jangbu_base::resources::pool::Pool;

/// How much less than others these threads are given, of 19 that it could be.
const NICE: i32 = 10;

/// The threads; they are started when they are needed.
#[derive(Debug)]
pub struct Readers(Pool);

impl Readers {
    /// At most `count` threads.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn new(count: usize) -> io::Result<Self> {
        Pool::new("reader", count, |pool| pool.on_thread_start(|| background::make_way(NICE)))
            .map(Self)
    }

    /// Reads on one of them; a read that has not begun can be taken back by aborting its task.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        self.0.spawn(read)
    }
}
