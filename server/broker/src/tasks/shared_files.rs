//! Has the engine copy the SST files that all partitions share, and replace the damaged ones.
//!
//! Runs from the opening of the store, because a replica may need a repair in order to start.
//!
//! Not here: fetching the compacted batches that a file has lost (`repair/compacted.rs`).

use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::Error;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::repair::Context;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::resources::disk::Priority;

/// How long a new file may lack its copy.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after any step, since readers report the same damage until it is repaired, ...
const PAUSE: Duration = Duration::from_millis(50);
/// ... and after one that failed.
const RETRY: Duration = Duration::from_secs(5);

/// Runs until `stopping`. Damaged metadata without an intact copy makes a node with peers salvage its store.
#[boxed]
pub async fn run(Context { engine, disk, host, .. }: Context, stopping: CancellationToken) {
    let damage = Arc::new(Notify::new());
    let wake = Arc::clone(&damage);
    engine.on_shared_file_damage(Arc::new(move || wake.notify_one()));
    loop {
        let (engine, free_bytes) = (engine.clone(), disk.room(Priority::Cleaner));
        let may_salvage = host.node_ids().len() > 1;
        let step = spawn_blocking(move || {
            if let Some(reason) = engine.repair_shared_files()?.filter(|_| may_salvage) {
                engine.request_salvage(&reason);
            }
            engine.copy_shared_files(free_bytes)
        });
        let pause = match step.await {
            Ok(Ok(())) => PAUSE,
            Ok(Err(Error::Closed)) | Err(_) => return,
            Ok(Err(error)) => {
                jangbu_log::warn!(%error, "cannot copy or repair the shared SST files; will retry");
                RETRY
            }
        };
        let next = async {
            let earliest = tokio::time::Instant::now() + pause;
            let _ = tokio::time::timeout(INTERVAL, damage.notified()).await;
            tokio::time::sleep_until(earliest).await;
        };
        if stopping.run_until_cancelled(next).await.is_none() {
            return;
        }
    }
}
