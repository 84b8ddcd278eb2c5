//! Checkpoints the metadata of a single broker after each change.
//!
//! No peer can replace a damaged entry there, and the entries behind it cannot be applied without it. A checkpoint, which is stored
//! twice, makes both unnecessary.

use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;

use crate::Broker;
use jangbu_base::platform::spawn_blocking;

/// Limits the checkpoints to 1 MB/s.
const PAUSE_PER_BYTE: Duration = Duration::from_micros(1);

/// Runs until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    let mut changes = broker.controller.changes();
    let saving = async {
        loop {
            changes.mark_unchanged();
            if broker.controller.image().brokers.len() == 1 {
                let controller = Arc::clone(&broker.controller);
                let bytes = spawn_blocking(move || controller.save_checkpoint()).await.ok()?;
                tokio::time::sleep(PAUSE_PER_BYTE * u32::try_from(bytes).ok()?).await;
            }
            changes.changed().await.ok()?;
        }
    };
    let _: Option<Option<()>> = broker.draining.run_until_cancelled(saving).await;
}
