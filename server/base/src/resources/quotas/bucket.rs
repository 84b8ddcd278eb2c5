//! A token bucket that can be overdrawn. Pure: the time is an argument.
//!
//! Unlike a sliding window, it remembers an excess until that is repaid, so the rate holds however many clients share it.

/// The most debt that is remembered.
const DEBT_MAX_S: f64 = 3_600.0;

/// The usage of one quota, in seconds at its rate.
#[derive(Debug, Default)]
pub(super) struct Bucket {
    /// The time until the bucket is full again, as of `updated_ms`.
    used_s: f64,
    updated_ms: u64,
    limit: f64,
}

impl Bucket {
    /// Refills the bucket at `limit` per second. A raised limit shortens a debt; a lowered one does not reprice past usage.
    pub(super) fn refill(&mut self, limit: f64, now_ms: u64) {
        self.used_s = self.used_at(now_ms) * (self.limit / limit).min(1.0);
        (self.updated_ms, self.limit) = (self.updated_ms.max(now_ms), limit);
    }

    pub(super) fn take(&mut self, amount: f64) {
        self.used_s = (self.used_s + amount / self.limit).min(DEBT_MAX_S);
    }

    pub(super) fn used_s(&self) -> f64 {
        self.used_s
    }

    pub(super) fn is_full(&self, now_ms: u64) -> bool {
        self.used_at(now_ms) <= 0.0
    }

    fn used_at(&self, now_ms: u64) -> f64 {
        let passed = std::time::Duration::from_millis(now_ms.saturating_sub(self.updated_ms));
        (self.used_s - passed.as_secs_f64()).max(0.0)
    }
}
