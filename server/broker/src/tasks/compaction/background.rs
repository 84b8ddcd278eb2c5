//! The cleaner's own thread, and that of its steps, which the processor is given to when nobody else wants it.
//!
//! Appends, fetches and look-ups are waited for; cleaning is not. Where cores are scarce, a step that runs beside them as an equal
//! is a core less for milliseconds.

use std::sync::Arc;
use std::thread;

use tokio::runtime::Builder;
use tokio::sync::oneshot;

use crate::Broker;
use jangbu_base::resources::background::make_way;
use jangbu_boxed::boxed;

/// How much less than others the cleaner is given, of 19 that it could be.
const NICE: i32 = 5;

/// Cleans until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    if jangbu_base::platform::is_simulated() {
        return super::run(broker).await;
    }
    let own =
        Builder::new_current_thread().enable_time().on_thread_start(|| make_way(NICE)).build();
    let (ended, end) = oneshot::channel::<()>();
    let cleaning = own.and_then(|own| {
        let broker = Arc::clone(&broker);
        let clean = move || {
            own.block_on(super::run(broker));
            drop(ended);
        };
        thread::Builder::new().name("cleaner".to_owned()).spawn(clean)
    });
    match cleaning {
        // Nothing is ever sent: it has ended.
        Ok(_) => drop(end.await),
        Err(error) => {
            jangbu_log::warn!(%error, "failed to start the log cleaner thread; running compaction on the shared runtime");
            super::run(broker).await;
        }
    }
}
