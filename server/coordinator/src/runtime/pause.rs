//! Holds back a shard's queued writes for a moment. Requests are still accepted.

use std::sync::Arc;

use jangbu_base::platform;
use jangbu_engine::{Offset, PartitionId};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::{Shard, StateMachine};

impl<M: StateMachine> Shard<M> {
    /// Waits for the write in flight and holds back later ones until `resume` or `deadline`. Reads
    /// the table and returns its offset; `None` on a follower or after the deadline.
    pub(crate) async fn pause<T>(
        &self,
        deadline: Instant,
        resume: CancellationToken,
        read: fn(&M::Table) -> T,
    ) -> Option<(PartitionId, Offset, T)> {
        if !self.partition.leads() {
            return None;
        }
        let writing = timeout_at(deadline, Arc::clone(&self.writing).lock_owned()).await.ok()?;
        platform::spawn(async move {
            let _ = timeout_at(deadline, resume.cancelled()).await;
            drop(writing);
        });
        let replayed = self.wait_for(self.partition.bounds().high_watermark);
        timeout_at(deadline, replayed).await.ok()?.ok()?;
        let state = self.state.lock();
        let applied = *self.applied.borrow();
        Some((self.partition.id(), applied, read(&state.table)))
    }
}
