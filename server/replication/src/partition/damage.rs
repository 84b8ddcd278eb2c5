//! Reads that wait while the damage that they meet is repaired.
//!
//! Not here: fetches, which wait for many partitions at once (`server/kafka/src/handlers/fetch.rs`).

use std::time::Duration;

use jangbu_engine::{Error as EngineError, Offset};
use tokio::time::Instant;

use super::{Error, Partition};

/// Shorter than the timeouts of requests that are relayed between nodes.
const PATIENCE: Duration = Duration::from_secs(5);

impl Partition {
    /// Whether `error` is damage that may yet be repaired. `from` is the first offset of the read, if it has one.
    pub fn is_repairing(&self, error: &Error, from: Option<Offset>) -> bool {
        let Error::Log(EngineError::Corrupt { index, .. }) = error else { return false };
        self.group.repairs().is_expected(self.id, &self.log.faults(), *index, from)
    }

    /// Whether another replica can serve records that this one cannot repair.
    pub fn is_better_elsewhere(&self) -> bool {
        self.group.repairs().is_elsewhere(self.id)
    }

    /// Repeats `read` while it meets damage that is being repaired, for at most [`PATIENCE`]. Waits for the remote tier too.
    ///
    /// # Errors
    /// The last one of `read`; [`Error::NotLeader`] if the leader changes meanwhile.
    pub async fn across_repairs<T, F>(&self, read: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut began = None;
        loop {
            let error = match self.across_loads(&read).await {
                Err(error) if self.is_repairing(&error, None) => error,
                result => return result,
            };
            let (since, epoch) = *began.get_or_insert_with(|| (Instant::now(), self.epoch()));
            if since.elapsed() >= PATIENCE {
                return Err(error);
            }
            self.group.repairs().progress().await;
            if self.epoch() != epoch {
                return Err(Error::NotLeader);
            }
        }
    }
}
