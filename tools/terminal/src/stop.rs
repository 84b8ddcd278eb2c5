//! Being asked to stop: Ctrl-C, or SIGTERM as services and containers get it.
//!
//! From the first time that somebody waits for it the signals are caught. One for which nobody waits ends the process at once: a
//! second one while what the first one stopped is tidied up, for instance.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::broadcast::{self, Receiver, Sender};

/// Waits until the process is asked to stop.
pub fn asked() -> BoxFuture<'static, ()> {
    Box::pin(async {
        let _ = subscribe().recv().await;
    })
}

/// Becomes true when the process is asked to stop: for work that looks now and then, since it cannot wait beside.
pub fn noted() -> Arc<AtomicBool> {
    let noted = Arc::new(AtomicBool::new(false));
    let (mut asked, note) = (subscribe(), Arc::clone(&noted));
    tokio::spawn(async move {
        let _ = asked.recv().await;
        note.store(true, Ordering::Relaxed);
    });
    noted
}

fn subscribe() -> Receiver<()> {
    static ASKED: OnceLock<Sender<()>> = OnceLock::new();
    ASKED.get_or_init(listen).subscribe()
}

/// Tells those who wait.
fn listen() -> Sender<()> {
    let (asked, _) = broadcast::channel(1);
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let asked = asked.clone();
        let Ok(mut signals) = signal(kind) else { continue };
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                if asked.send(()).is_err() {
                    // As a shell tells it of a process that did not catch it.
                    std::process::exit(128 + kind.as_raw_value());
                }
            }
        });
    }
    asked
}
