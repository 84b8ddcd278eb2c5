//! Lets the stream to a follower decide whether and how much of the log is read for it.
//!
//! openraft reads the log inside the stream of its requests, and does not tell the reader for whom. So the stream sets a
//! task-local value while it polls for the next request.

use std::sync::Arc;

use jangbu_panics::sync::Mutex;

use crate::consensus::exchange::window::{APPEND_BYTES_MAX, Credit, Window};

tokio::task_local! {
    static READING: Arc<Reading>;
}

/// The read for one request.
#[derive(Debug)]
pub(crate) struct Reading {
    /// The entry that the follower is known to need next.
    needed: Option<u64>,
    window: Arc<Window>,
    outcome: Mutex<Outcome>,
}

#[derive(Debug, Default)]
pub(crate) enum Outcome {
    /// The request has no entries.
    #[default]
    Nothing,
    /// The request has a stand-in. openraft had asked for the entries below `end`.
    Probe {
        end: u64,
    },
    Read(Credit),
}

impl Reading {
    pub(crate) async fn around<T>(
        needed: Option<u64>,
        window: Arc<Window>,
        next_request: impl Future<Output = T>,
    ) -> (T, Outcome) {
        let reading = Arc::new(Self { needed, window, outcome: Mutex::default() });
        let request = READING.scope(Arc::clone(&reading), next_request).await;
        (request, std::mem::take(&mut *reading.outcome.lock()))
    }
}

/// Waits until the entries in `start..end` may be read, and returns how many bytes. `None` if the follower may not need them.
pub(crate) async fn admit(start: u64, end: u64) -> Option<usize> {
    let Ok(reading) = READING.try_with(Arc::clone) else { return Some(APPEND_BYTES_MAX) };
    if reading.needed != Some(start) {
        *reading.outcome.lock() = Outcome::Probe { end };
        return None;
    }
    let credit = reading.window.take().await;
    let bytes = credit.bytes();
    *reading.outcome.lock() = Outcome::Read(credit);
    Some(bytes)
}
