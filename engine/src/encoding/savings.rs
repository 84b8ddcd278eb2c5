//! The bytes that compression at rest has saved in one log.
//!
//! Positions count uncompressed bytes, so that they are equal on all replicas. The size on disk is estimated from one total, which is
//! taken to be spread evenly between the first and the last compressed batch.

/// `bytes` were saved between the positions `from` and `until`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Savings {
    pub(crate) from: u64,
    pub(crate) until: u64,
    pub(crate) bytes: u64,
}

impl Savings {
    /// The bytes saved between two positions.
    pub(crate) fn between(self, start: u64, end: u64) -> u64 {
        let overlap = end.min(self.until).saturating_sub(start.max(self.from));
        let span = self.until.saturating_sub(self.from).max(1);
        let share = u128::from(self.bytes) * u128::from(overlap) / u128::from(span);
        u64::try_from(share).unwrap_or(u64::MAX).min(overlap)
    }

    /// Adds a batch at `position`, and forgets what was deleted below `log_start` or truncated from `position` on.
    pub(crate) fn add(&mut self, log_start: u64, position: u64, batch_bytes: u64, saved: u64) {
        let kept = self.between(log_start, position);
        let from = if kept == 0 { position } else { self.from.max(log_start) };
        *self = Self { from, until: position + batch_bytes, bytes: kept + saved };
    }

    /// Adds what was saved later in batches between two positions.
    pub(crate) fn include(&mut self, from: u64, until: u64, saved: u64) {
        let old = if self.bytes == 0 { Self { from, until, bytes: 0 } } else { *self };
        *self = Self {
            from: old.from.min(from),
            until: old.until.max(until),
            bytes: old.bytes + saved,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn savings_follow_retention_and_truncation() {
        let mut savings = Savings::default();
        savings.add(0, 5_000, 1_000, 800);
        savings.add(0, 6_000, 1_000, 800);
        assert_eq!(savings.between(0, 9_000), 1_600);
        assert_eq!(savings.between(0, 5_000), 0, "older batches are not compressed");
        assert_eq!(savings.between(6_000, 9_000), 800);
        savings.add(6_000, 7_000, 1_000, 200);
        assert_eq!(savings, Savings { from: 6_000, until: 8_000, bytes: 1_000 });
        savings.add(6_000, 7_000, 100, 50);
        assert_eq!(savings, Savings { from: 6_000, until: 7_100, bytes: 550 });
    }
}
