//! When uploads yield the CPU: until that would delay a point (`DESIGN.md`, "Uploads take spare CPU time").

use std::time::Duration;

use tokio::time::Instant;

/// Smaller work costs less than its wait for a thread of the lowest priority.
const YIELDING_BYTES_MIN: usize = 64 << 10;
/// How long a job yields.
const JOB_PATIENCE: Duration = Duration::from_secs(10);

/// That of a round or a job.
#[derive(Debug, Clone, Copy)]
pub(super) struct Priority {
    yields_until: Instant,
}

impl Priority {
    pub(super) fn of_job() -> Self {
        Self { yields_until: Instant::now() + JOB_PATIENCE }
    }

    /// Whether work on `bytes` that begins now runs at the lowest priority.
    pub(super) fn yields(self, bytes: usize) -> bool {
        bytes >= YIELDING_BYTES_MIN && Instant::now() < self.yields_until
    }
}

/// Chooses the priority of each round. A round that follows a late one does not yield at all.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// When the last round is late, unless it has ended before.
    late_at: Option<Instant>,
}

impl Schedule {
    /// For a round that recurs at `interval`, and begins no upload after `budget`.
    pub(super) fn begin(&mut self, interval: Duration, budget: Duration) -> Priority {
        let now = Instant::now();
        let late_at = now + (interval / 4 * 3).min(budget / 2);
        let was_late = self.late_at.replace(late_at).is_some();
        Priority { yields_until: if was_late { now } else { late_at } }
    }

    pub(super) fn end(&mut self) {
        self.late_at.take_if(|late_at| Instant::now() < *late_at);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LARGE: usize = 1 << 20;
    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn uploads_stop_yielding_before_the_interval_or_the_budget_ends() {
        for (interval_s, yields_s) in [(4, 3), (30, 10)] {
            let priority = Schedule::default().begin(interval_s * SECOND, 20 * SECOND);
            advance((yields_s - 1) * SECOND).await;
            assert!(priority.yields(LARGE) && !priority.yields(100));
            advance(SECOND).await;
            assert!(!priority.yields(LARGE));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_yield_again_only_after_one_was_on_time() {
        let (mut schedule, mut yielded) = (Schedule::default(), Vec::new());
        for took_s in [1, 15, 15, 1, 1] {
            yielded.push(schedule.begin(30 * SECOND, 20 * SECOND).yields(LARGE));
            advance(took_s * SECOND).await;
            schedule.end();
        }
        assert_eq!(yielded, [true, true, false, false, true]);
    }
}
