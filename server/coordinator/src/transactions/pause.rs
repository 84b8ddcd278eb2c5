//! Pauses the coordinator's writes while a backup takes its cut.
//!
//! A pause only makes it likely that the logs stand still: it expires, and a write that timed out
//! may still commit. The caller must check afterwards that the high watermarks have not moved.

use std::time::Duration;

use futures_util::future::join_all;
use jangbu_boxed::boxed;
use jangbu_engine::{Offset, PartitionId};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::state::Table;
use super::{Coordinator, Producer, State};

impl Coordinator {
    /// Pauses the shards that this node leads until `resume` is cancelled, at most for `duration`.
    /// Returns the producers with a prepared commit as of an offset, for each shard that settled in time.
    #[boxed]
    pub async fn pause(
        &self,
        duration: Duration,
        resume: &CancellationToken,
    ) -> Vec<(PartitionId, Offset, Vec<Producer>)> {
        let (shards, deadline) = (self.shards.all(), Instant::now() + duration);
        let pausing = shards.iter().map(|shard| shard.pause(deadline, resume.clone(), committing));
        join_all(pausing).await.into_iter().flatten().collect()
    }
}

fn committing(table: &Table) -> Vec<Producer> {
    let prepared = table.iter().filter(|(_, state)| state.state == State::PrepareCommit);
    prepared.map(|(_, state)| state.producer).collect()
}
