//! Adapts the size of segments to the speed of the link.
//!
//! A slow PUT that yielded may have waited only for the CPU. So it shrinks nothing, and the next ones do not yield.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Objects shrink after a PUT that takes this long, down to [`OBJECT_BYTES_MIN`], and grow after quick ones.
const SLOW_PUT: Duration = Duration::from_secs(10);
const OBJECT_BYTES_MIN: u64 = 64 << 10;

pub(super) struct Sizing {
    pub(super) bytes_max: u64,
    bytes: AtomicU64,
    /// Of the last PUT whose priority let it yield.
    was_slow: AtomicBool,
}

/// A PUT that has begun.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    began: Instant,
    may_yield: bool,
    pub(super) yields: bool,
}

impl Sizing {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, bytes: bytes_max.into(), was_slow: false.into() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn begin(&self, may_yield: bool) -> Attempt {
        let yields = may_yield && !self.was_slow.load(Ordering::Relaxed);
        Attempt { began: Instant::now(), may_yield, yields }
    }

    pub(super) fn end(&self, attempt: Attempt, is_stored: bool) {
        let took = attempt.began.elapsed();
        if attempt.may_yield {
            self.was_slow.store(took >= SLOW_PUT, Ordering::Relaxed);
        }
        let bytes = match self.bytes() {
            bytes if took >= SLOW_PUT && !attempt.yields => (bytes / 2).max(OBJECT_BYTES_MIN),
            bytes if is_stored && took < SLOW_PUT / 4 => (bytes + bytes / 2).min(self.bytes_max),
            _ => return,
        };
        self.bytes.store(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_link_shrinks_segments_but_a_wait_for_the_cpu_does_not() {
        let (sizing, mut found) = (Sizing::new(8 << 20), Vec::new());
        for took_s in [15, 1, 15, 15, 15] {
            let attempt = sizing.begin(true);
            tokio::time::advance(Duration::from_secs(took_s)).await;
            sizing.end(attempt, true);
            found.push((attempt.yields, sizing.bytes() >> 20));
        }
        assert_eq!(found, [(true, 8), (false, 8), (true, 8), (false, 4), (false, 2)]);
    }
}
