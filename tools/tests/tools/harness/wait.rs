//! Polling for a condition, with a deadline. [`retry`] is the loop; the others are its short and async forms.

use std::time::{Duration, Instant};

/// Long enough for one request or rebalance on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// Long enough for a start, an election or a reassignment on a busy machine.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(120);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Repeats `attempt` until it succeeds. Panics with its last error after `limit`.
#[track_caller]
pub(crate) fn retry<T>(limit: Duration, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let begun = Instant::now();
    loop {
        match attempt() {
            Ok(found) => return found,
            Err(error) => assert!(begun.elapsed() < limit, "timed out after {limit:?}: {error}"),
        }
        // Short at first, for tests that must act soon after an event.
        std::thread::sleep(PAUSE_MAX.min(begun.elapsed() / 10));
    }
}

/// Polls until `ask` returns something, for at most [`WAIT_MAX`].
#[track_caller]
pub(crate) fn until<T>(what: &str, ask: impl FnMut() -> Option<T>) -> T {
    until_within(WAIT_MAX, what, ask)
}

/// Polls until `ask` returns something, for at most `limit`.
#[track_caller]
pub(crate) fn until_within<T>(
    limit: Duration,
    what: &str,
    mut ask: impl FnMut() -> Option<T>,
) -> T {
    retry(limit, || ask().ok_or_else(|| format!("waiting until {what}")))
}

/// Polls until `holds`, for at most `limit`, without blocking the runtime.
pub(crate) async fn until_async(limit: Duration, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(PAUSE_MAX).await;
        }
    };
    tokio::time::timeout(limit, waiting).await.expect(what);
}
