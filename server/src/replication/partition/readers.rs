//! Threads that read batches from the disk for consumers. Producers are waited for as well: where cores are scarce, what
//! serves them goes first.

use std::io;

use jangbu_engine::{Entry, PartitionLog, Result};
use tokio::task::JoinHandle;

use super::Error;
use crate::resources::background;
use crate::resources::pool::Pool;

/// How much less than others these threads are given, of 19 that it could be.
const NICE: i32 = 10;

/// The threads; they are started when they are needed.
#[derive(Debug)]
pub(crate) struct Readers(Pool);

impl Readers {
    /// At most `count` threads.
    ///
    /// # Errors
    /// When the system refuses.
    pub(crate) fn new(count: usize) -> io::Result<Self> {
        Pool::new("reader", count, |pool| pool.on_thread_start(|| background::make_way(NICE)))
            .map(Self)
    }

    /// Reads on one of them; a read that has not begun can be taken back by aborting its task.
    pub(super) fn read(
        &self,
        log: PartitionLog,
        read: impl FnOnce(PartitionLog) -> Result<Vec<Entry>> + Send + 'static,
    ) -> JoinHandle<std::result::Result<Vec<Entry>, Error>> {
        self.0.spawn(move || Ok(read(log)?))
    }
}
