//! How far the scrub has come, stored in the data directory so that a restart does not begin the pass again.

use jangbu_engine::Engine;
use jangbu_engine::rules::scrub::Position;
use serde::{Deserialize, Serialize};

use jangbu_base::platform::spawn_blocking;

const KEY: &str = "scrub.progress";

/// The stored form of a [`Position`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "Position")]
enum StoredPosition {
    File { number: u64, offset: u64 },
    Entries { bucket: u64, group: u32, index: u64 },
    Compacted { group: u32, offset: i64 },
}

/// Serde's remote types do not reach into an `Option`.
mod optional {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Position, StoredPosition};

    #[derive(Serialize, Deserialize)]
    struct Stored(#[serde(with = "StoredPosition")] Position);

    pub(super) fn serialize<S: Serializer>(
        position: &Option<Position>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        position.map(Stored).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Position>, D::Error> {
        Ok(Option::<Stored>::deserialize(deserializer)?.map(|stored| stored.0))
    }
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// `None` between passes.
    #[serde(default, with = "optional")]
    pub(super) position: Option<Position>,
    /// What the current pass, or else the last one, has counted against the rate.
    pub(super) cost_bytes: u64,
    pub(super) has_findings: bool,
    /// When the last pass ended, in ms since the epoch.
    pub(super) last_pass_ms: Option<i64>,
}

impl Progress {
    /// What was stored last; a value that cannot be read only costs a new pass.
    pub(super) async fn load(engine: &Engine) -> Self {
        let engine = engine.clone();
        let stored = spawn_blocking(move || engine.node_value(KEY)).await;
        let Ok(Ok(Some(stored))) = stored else { return Self::default() };
        serde_json::from_slice(&stored).unwrap_or_default()
    }

    pub(super) async fn save(self, engine: &Engine) {
        let (engine, Ok(value)) = (engine.clone(), serde_json::to_vec(&self)) else { return };
        let saved = spawn_blocking(move || engine.set_node_value(KEY, &value)).await;
        if let Ok(Err(error)) = saved {
            jangbu_log::debug!(%error, "failed to save the scrub position");
        }
    }
}
