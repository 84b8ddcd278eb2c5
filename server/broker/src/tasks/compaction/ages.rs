//! Stores when the records of compacted replicas were committed, so that a restart does not delay their compaction.
//!
//! Invariant: ages that are outdated or cannot be read only delay compaction.
//!
//! Not here: taking the samples (`uncleaned.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_base::platform::spawn_blocking;
use jangbu_engine::{Engine, PartitionId};
use tokio::time::Instant;

const KEY: &str = "compaction.ages";
/// The shortest time between two writes.
pub(super) const SAVE_INTERVAL_MS: u32 = 60_000;

/// Times in ms since the epoch with the high watermark at each, oldest first.
pub(super) type Samples = Vec<(i64, i64)>;

/// What is stored, by log id.
#[derive(Debug)]
pub(super) struct Ages {
    stored: BTreeMap<u32, Samples>,
    next_save: Instant,
}

impl Ages {
    pub(super) async fn load(engine: &Engine) -> Self {
        let engine = engine.clone();
        let stored = match spawn_blocking(move || engine.node_value(KEY)).await {
            Ok(Ok(Some(value))) => serde_json::from_slice(&value).unwrap_or_default(),
            _ => BTreeMap::new(),
        };
        Self { stored, next_save: Instant::now() }
    }

    pub(super) fn of(&self, id: PartitionId) -> &[(i64, i64)] {
        self.stored.get(&id.0).map_or(&[], Vec::as_slice)
    }

    /// Replaces what is stored, if that differs and was not written recently.
    pub(super) async fn save(&mut self, engine: &Engine, mut ages: BTreeMap<u32, Samples>) {
        ages.retain(|_, samples| !samples.is_empty());
        if Instant::now() < self.next_save || ages == self.stored {
            return;
        }
        self.next_save = Instant::now() + Duration::from_millis(SAVE_INTERVAL_MS.into());
        let (engine, Ok(value)) = (engine.clone(), serde_json::to_vec(&ages)) else { return };
        match spawn_blocking(move || engine.set_node_value(KEY, &value)).await {
            Ok(Ok(())) => self.stored = ages,
            error => jangbu_log::debug!(?error, "failed to save the ages of active segments"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use jangbu_engine::Options;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ages_are_written_at_once_and_then_at_most_once_per_interval() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::open(dir.path(), Options::default(), Arc::new(|_| ())).unwrap();
        let mut ages = Ages::load(&engine).await;
        for (pause_ms, offset, stored) in [(0, 1, 1), (1, 2, 1), (SAVE_INTERVAL_MS, 3, 3)] {
            tokio::time::advance(Duration::from_millis(pause_ms.into())).await;
            ages.save(&engine, [(7, vec![(i64::MIN, offset)])].into()).await;
            assert_eq!(Ages::load(&engine).await.of(PartitionId(7)), [(i64::MIN, stored)]);
        }
    }
}
