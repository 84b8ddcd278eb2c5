//! How fast the cleaner goes: appends first, then at most half a core while anything is appended, then what is configured.
//!
//! After each step it rests as long as it worked, hardly when nothing was appended meanwhile, and longer if
//! `log.cleaner.io.max.bytes.per.second` asks for it. Waiting for the disk to sync is no work: beside appends that is most of a
//! step's time. Before a step it lets appends pass that queue up, for a bounded time: a log that is never cleaned grows without
//! end.

use std::time::Duration;

use jangbu_engine::Engine;
use jangbu_engine::rules::cleaning;
use tokio::time::Instant;

/// Appends are let pass while the queue holds more than one part in this many of what it may.
const QUEUE_PARTS: usize = 8;
/// How often is looked at the queue, ...
const GLANCE: Duration = Duration::from_millis(10);
/// ... and how often at most before one step.
const GLANCES: u32 = 100;
/// How often the rate is read again during a wait: it may have been raised.
const RATE_CHECK: Duration = Duration::from_secs(1);

/// Lets appends pass that wait for the disk.
pub async fn wait_for_appends(engine: &Engine) {
    for _ in 0..GLANCES {
        let stats = engine.stats();
        if stats.queued_bytes <= stats.queue_bytes_max / QUEUE_PARTS {
            return;
        }
        tokio::time::sleep(GLANCE).await;
    }
}

/// A step under way.
pub struct Work<'a> {
    engine: &'a Engine,
    begun: Instant,
    appended_bytes: u64,
}

impl<'a> Work<'a> {
    /// A step begins.
    pub fn begin(engine: &'a Engine) -> Self {
        let appended_bytes = engine.stats().appended_bytes;
        Self { engine, begun: Instant::now(), appended_bytes }
    }

    /// How long it has taken so far.
    pub fn took(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Rests after the step, which read and wrote so many bytes, at `rate` bytes a second, and of whose time it `waited` for a part.
    /// Whether nothing was appended meanwhile.
    pub async fn rest(self, bytes: u64, waited: Duration, rate: impl Fn() -> f64) -> bool {
        let is_alone = self.engine.stats().appended_bytes == self.appended_bytes;
        let worked = self.begun.elapsed().saturating_sub(waited);
        tokio::time::sleep(cleaning::rest(worked, is_alone)).await;
        self.throttle(bytes, rate).await;
        is_alone
    }

    /// Waits until the step has taken as long as its `bytes` need at `rate` bytes a second.
    pub(super) async fn throttle(self, bytes: u64, rate: impl Fn() -> f64) {
        throttle(self.begun, bytes, rate).await;
    }
}

#[expect(clippy::cast_precision_loss, reason = "53 bits are enough for the bytes of a step")]
async fn throttle(begun: Instant, bytes: u64, rate: impl Fn() -> f64) {
    loop {
        let whole = Duration::try_from_secs_f64(bytes as f64 / rate().max(1.0));
        let left = whole.unwrap_or(Duration::MAX).saturating_sub(begun.elapsed());
        if left.is_zero() {
            return;
        }
        tokio::time::sleep(left.min(RATE_CHECK)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_step_takes_as_long_as_the_rate_requires_however_low_it_is() {
        for (rate, seconds) in [(f64::MAX, 0), (1e6, 4), (1e4, 400)] {
            let begun = Instant::now();
            throttle(begun, 4_000_000, || rate).await;
            assert_eq!(begun.elapsed().as_secs(), seconds, "{rate}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_higher_rate_ends_the_wait() {
        let begun = Instant::now();
        let rate = || if begun.elapsed().as_secs() < 30 { 1.0 } else { f64::MAX };
        throttle(begun, 4_000_000, rate).await;
        assert_eq!(begun.elapsed().as_secs(), 30);
    }
}
