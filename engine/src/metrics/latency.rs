//! How long the disk currently takes to commit a write group and to sync the WAL.
//!
//! Histograms only count what has finished, so they cannot show a disk that hangs. This also counts what is in progress.

use std::ops::Range;
use std::time::{Duration, Instant};

use jangbu_panics::sync::Mutex;

/// A wait for flushes of up to this long is back-pressure from a busy disk, and does not count as latency.
pub(crate) const FLUSH_WAIT_MAX: Duration = Duration::from_secs(5);

/// The duration of the last operation of one kind, and the start of the current one. Operations do not overlap.
#[derive(Debug, Default)]
pub(crate) struct Latency(Mutex<(Duration, Option<Instant>)>);

impl Latency {
    /// Runs and times one operation.
    pub(crate) fn measure<T>(&self, operation: impl FnOnce() -> T) -> T {
        self.time(operation).0
    }

    /// The same, and returns its start and end too.
    pub(crate) fn time<T>(&self, operation: impl FnOnce() -> T) -> (T, Range<Instant>) {
        let begun = Instant::now();
        self.0.lock().1 = Some(begun);
        let (result, ended) = (operation(), Instant::now());
        *self.0.lock() = (ended - begun, None);
        (result, begun..ended)
    }

    /// The duration of the last operation, or the age of the current one if that is greater.
    pub(crate) fn current(&self) -> Duration {
        let (last, begun) = *self.0.lock();
        last.max(begun.map_or(Duration::ZERO, |begun| begun.elapsed()))
    }

    /// The age of the current operation if that exceeds `limit`, and otherwise zero.
    pub(crate) fn overdue(&self, limit: Duration) -> Duration {
        let age = self.0.lock().1.map(|begun| begun.elapsed());
        age.filter(|age| *age > limit).unwrap_or_default()
    }
}

/// A simulated operation spans several calls.
#[cfg(feature = "simulation")]
impl Latency {
    pub(crate) fn begin(&self) {
        self.0.lock().1 = Some(Instant::now());
    }

    pub(crate) fn end(&self) {
        let mut state = self.0.lock();
        if let Some(begun) = state.1.take() {
            state.0 = begun.elapsed();
        }
    }

    /// Runs `work` and discards what it measures.
    pub(crate) fn excluding<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = *self.0.lock();
        let result = work();
        *self.0.lock() = before;
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_counts_while_it_runs_and_until_the_next_one_ends() {
        let latency = Latency::default();
        assert_eq!(latency.current(), Duration::ZERO);
        let during = latency.measure(|| {
            while latency.current().is_zero() {}
            latency.current()
        });
        assert!(latency.current() >= during);
    }

    #[test]
    fn an_operation_is_overdue_only_past_the_limit_and_while_it_runs() {
        let latency = Latency::default();
        latency.measure(|| {
            while latency.current().is_zero() {}
            assert!(!latency.overdue(Duration::ZERO).is_zero());
            assert!(latency.overdue(Duration::MAX).is_zero());
        });
        assert!(latency.overdue(Duration::ZERO).is_zero());
    }
}
