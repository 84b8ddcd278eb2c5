//! Keeps the unresolved findings in the data directory, so that a restart does not make a damaged node look healthy.

use std::time::Duration;

use crate::Broker;
use crate::state::scrub::Unresolved;
use jangbu_base::platform::spawn_blocking;

const KEY: &str = "scrub.findings";
/// How often the findings are compared with the stored ones.
const LOOK: Duration = Duration::from_secs(2);

/// What the data directory holds.
pub(super) struct StoredFindings(Unresolved);

impl StoredFindings {
    /// Lists the stored findings again. If they cannot be read, the next pass finds them.
    pub(super) async fn restore(broker: &Broker, is_resumed: bool) -> Self {
        let engine = broker.engine.clone();
        let stored = spawn_blocking(move || engine.node_value(KEY)).await;
        let Ok(Ok(Some(stored))) = stored else { return Self(Vec::new()) };
        let stored: Unresolved = serde_json::from_slice(&stored).unwrap_or_default();
        broker.scrub.restore(stored.clone(), is_resumed);
        Self(stored)
    }

    /// Saves changes until it is dropped.
    pub(super) async fn follow(&mut self, broker: &Broker) {
        loop {
            tokio::time::sleep(LOOK).await;
            self.save(broker).await;
        }
    }

    /// Writes only if the findings have changed.
    pub(super) async fn save(&mut self, broker: &Broker) {
        let (current, engine) = (broker.scrub.unresolved(), broker.engine.clone());
        if current == self.0 {
            return;
        }
        let Ok(value) = serde_json::to_vec(&current) else { return };
        match spawn_blocking(move || engine.set_node_value(KEY, &value)).await {
            Ok(Ok(())) => self.0 = current,
            Ok(Err(error)) => jangbu_log::debug!(%error, "failed to save the scrub's findings"),
            Err(_) => {}
        }
    }
}
