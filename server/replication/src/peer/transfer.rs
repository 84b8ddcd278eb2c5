//! Tells a slow link from a dead one.
//!
//! A sender cannot see its bytes arrive, because kernels and proxies buffer megabytes. So the receiver of a slow frame reports it, and
//! estimates how long pings may queue behind such frames. Both nodes extend their limits on silence by that.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use crate::mutation::{self, Mutation};

/// A report follows this much waiting for the rest of a frame.
const REPORT_EVERY: Duration = Duration::from_millis(250);
/// What a bottleneck is assumed to buffer.
const QUEUE_BYTES: u32 = 512 << 10;
pub(super) const DELAY_MAX: Duration = Duration::from_secs(10);

/// Measures the arrival of frames that take several reads.
pub(super) struct Meter {
    waited: Duration,
    bytes: usize,
    reported: Option<Instant>,
    /// Gets the estimated queueing delay.
    report: Box<dyn Fn(Duration) + Send + Sync>,
}

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meter").finish_non_exhaustive()
    }
}

impl Meter {
    pub(super) fn new(report: impl Fn(Duration) + Send + Sync + 'static) -> Self {
        Self { waited: Duration::ZERO, bytes: 0, reported: None, report: Box::new(report) }
    }

    /// Notes a read that began at `begun`.
    pub(super) fn read(&mut self, bytes: usize, begun: Instant) {
        let now = Instant::now();
        self.waited += now - begun;
        self.bytes += bytes;
        if self.waited < REPORT_EVERY || mutation::is_on(Mutation::NoTransferNotices) {
            return;
        }
        let bytes = u32::try_from(std::mem::take(&mut self.bytes)).unwrap_or(u32::MAX).max(1);
        let delay =
            (std::mem::take(&mut self.waited).saturating_mul(QUEUE_BYTES) / bytes).min(DELAY_MAX);
        // A single stall, such as a pause of either process, says nothing about the rate.
        let is_repeated = self.reported.replace(now).is_some_and(|at| now - at < DELAY_MAX / 2);
        (self.report)(if is_repeated { delay } else { Duration::ZERO });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_lasting_low_rate_gives_pings_more_time() {
        let (sender, reports) = mpsc::channel();
        let mut meter = Meter::new(move |delay| sender.send(delay.as_millis()).unwrap());
        for (bytes, ms) in [(1, 30_000), (64 << 10, 500), (1 << 20, 100), (31 << 20, 150)] {
            let begun = Instant::now();
            tokio::time::advance(Duration::from_millis(ms)).await;
            meter.read(bytes, begun);
        }
        assert_eq!(Vec::from_iter(reports.try_iter()), [0, 4000, 3]);
    }
}
