//! Threads that read batches from the disk for consumers. Producers are waited for as well: where cores are scarce, what
//! serves them goes first.

use std::io;

use jangbu_engine::{Entry, PartitionLog, Result};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::Error;
use crate::resources::background;

/// How much less than others these threads are given, of 19 that it could be.
const NICE: i32 = 10;

/// The threads; they are started when they are needed.
#[derive(Debug)]
pub(crate) struct Readers {
    /// Only its threads for blocking work are used. `None` once it is dropped.
    runtime: Option<Runtime>,
}

impl Readers {
    /// At most `count` threads.
    ///
    /// # Errors
    /// When the system refuses.
    pub(crate) fn new(count: usize) -> io::Result<Self> {
        let runtime = Builder::new_current_thread()
            .max_blocking_threads(count)
            .thread_name("reader")
            .on_thread_start(|| background::make_way(NICE))
            .build()?;
        Ok(Self { runtime: Some(runtime) })
    }

    /// Reads on one of them; a read that has not begun can be taken back by aborting its task.
    pub(super) fn read(
        &self,
        log: PartitionLog,
        read: impl FnOnce(PartitionLog) -> Result<Vec<Entry>> + Send + 'static,
    ) -> JoinHandle<std::result::Result<Vec<Entry>, Error>> {
        let runtime = self.runtime.as_ref().expect("it is taken when this is dropped");
        runtime.spawn_blocking(move || Ok(read(log)?))
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        // Dropping it would wait, which a task must not.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
