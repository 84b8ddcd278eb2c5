//! Quota throttling (KIP-219): a broker responds at once with `throttle_time_ms`, and stops reading for that long.
//!
//! Invariants:
//! - No queued request is written while the connection is throttled.
//! - A request's timeout runs from the end of the last throttle, if that is later than the request.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Connection, Shared};
use crate::deadline::after;
use crate::logging;

/// The longest throttle that is honoured: Kafka's default `connections.max.idle.ms`.
const THROTTLE_MAX: Duration = Duration::from_secs(600);

impl Connection {
    /// When the broker reads requests again, if it is throttling this connection now.
    pub(crate) fn throttled_until(&self) -> Option<Instant> {
        self.shared.throttled_until()
    }
}

impl Shared {
    /// Records the `throttle_time_ms` of a response.
    pub(super) fn throttle(&self, throttle_time_ms: i32) {
        let Ok(ms @ 1..) = u64::try_from(throttle_time_ms) else { return };
        logging::debug!(broker = self.broker, throttle_time_ms, "throttled by the broker");
        let until = Instant::now() + Duration::from_millis(ms).min(THROTTLE_MAX);
        let mut state = self.lock();
        state.throttle_end = state.throttle_end.max(Some(until));
    }

    fn throttled_until(&self) -> Option<Instant> {
        self.lock().throttle_end.filter(|end| *end > Instant::now())
    }

    /// Returns once the connection is not throttled.
    pub(super) async fn wait_out_throttle(&self) {
        while let Some(until) = self.throttled_until() {
            sleep_until(until).await;
        }
    }

    /// The output of `response`, or `None` after `timeout` without a throttle.
    pub(super) async fn within<F: Future + Unpin>(
        &self,
        timeout: Duration,
        mut response: F,
    ) -> Option<F::Output> {
        let mut start = Instant::now();
        loop {
            if let Ok(output) = timeout_at(after(start, timeout), &mut response).await {
                return Some(output);
            }
            start = self.lock().throttle_end.filter(|end| *end > start)?;
        }
    }
}
