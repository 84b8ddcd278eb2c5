//! How long the disk currently takes to write and sync the WAL.
//!
//! Histograms only count what has finished, so they cannot show a disk that hangs. This also counts what is in progress.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The duration of the last operation of one kind, and the start of the current one. Operations do not overlap.
#[derive(Debug, Default)]
pub(crate) struct Latency(Mutex<(Duration, Option<Instant>)>);

impl Latency {
    /// Runs and times one operation.
    pub(crate) fn measure<T>(&self, operation: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        self.0.lock().1 = Some(begun);
        let result = operation();
        *self.0.lock() = (begun.elapsed(), None);
        result
    }

    /// The duration of the last operation, or the age of the current one if that is greater.
    pub(crate) fn current(&self) -> Duration {
        let (last, begun) = *self.0.lock();
        last.max(begun.map_or(Duration::ZERO, |begun| begun.elapsed()))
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
}
