//! The logs of a topic that is being restored, which exist before the topic does.
//!
//! Invariants:
//! - An incomplete log has the replica number [`SEEDING`], and never runs.
//! - A complete log is not touched here. Nor is any log once its restore has ended.

use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::{Engine, Error, PartitionId, PartitionLog, Result, RetentionClass};
use tokio::sync::oneshot;

use super::Replicas;
use jangbu_base::platform::{self, spawn_blocking};

pub(super) const SEEDING: u32 = u32::MAX;

impl Replicas {
    /// The log to seed, as an earlier attempt has left it; `None` if it is complete.
    #[boxed]
    pub async fn begin_seeding(
        self: &Arc<Self>,
        id: PartitionId,
        class: RetentionClass,
    ) -> Result<Option<PartitionLog>> {
        self.while_reserved(id, move |engine| match engine.replica(id) {
            None | Some(SEEDING) => engine.log_of(id, class, SEEDING).map(Some),
            Some(_) => Ok(None),
        })
        .await
    }

    /// Durably marks a log as complete.
    #[boxed]
    pub async fn finish_seeding(self: &Arc<Self>, log: PartitionLog) -> Result<()> {
        let (id, (done, durable)) = (log.id(), oneshot::channel());
        let finish = move |engine: &Engine| {
            engine.renumber(id, 0)?;
            // A vote is synced, and with it everything before it.
            log.save_vote(
                log.vote().unwrap_or_default(),
                Box::new(|synced| drop(done.send(synced))),
            )
        };
        self.while_reserved(id, finish).await?;
        durable.await.unwrap_or(Err(Error::Closed))
    }

    /// Excludes reconciliation until `work` is done, even if the caller is cancelled.
    async fn while_reserved<T: Send + 'static>(
        self: &Arc<Self>,
        id: PartitionId,
        work: impl FnOnce(&Engine) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let replicas = Arc::clone(self);
        let task = platform::spawn(async move {
            let _reconciling = replicas.tracker.lock().await;
            if !replicas.controller.image().restores.has_group(id) {
                return Err(Error::Deleted(id));
            }
            let engine = replicas.engine.clone();
            spawn_blocking(move || work(&engine)).await.unwrap_or(Err(Error::Closed))
        });
        task.await.unwrap_or(Err(Error::Closed))
    }
}
