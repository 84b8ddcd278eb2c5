//! How many records go out in a second: no more than `--rate` says.
//!
//! Time in which no input came is not made up for. Not here: how many rows come at once (`tools/formats/src/read/batches.rs`).

use std::time::{Duration, Instant};

/// Records may go out so much too late, as timers are, and those behind them are still due when they were.
const SLACK: Duration = Duration::from_millis(100);

pub(super) struct Pace {
    /// Records per second.
    rate: u32,
    /// When the next ones are due.
    due: Instant,
}

impl Pace {
    /// The first records are due now.
    pub(super) fn new(rate: u32, now: Instant) -> Self {
        Self { rate, due: now }
    }

    /// How long the next `count` records have to wait.
    pub(super) fn wait(&mut self, count: usize, now: Instant) -> Duration {
        if now.saturating_duration_since(self.due) > SLACK {
            self.due = now;
        }
        let wait = self.due.saturating_duration_since(now);
        self.due += Duration::from_secs(count as u64) / self.rate;
        wait
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::Pace;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_pause_in_the_input_is_not_made_up_for() {
        let begin = Instant::now();
        let mut pace = Pace::new(20, begin);
        let waits = [0; 3].map(|_| pace.wait(1, begin + ms(3000)));
        assert_eq!(waits, [ms(0), ms(50), ms(100)]);
    }

    #[test]
    fn a_timer_that_is_late_does_not_slow_it_down() {
        let begin = Instant::now();
        let mut pace = Pace::new(1000, begin);
        let waits = [0, 12, 21].map(|at| pace.wait(10, begin + ms(at)));
        assert_eq!(waits, [ms(0), ms(0), ms(0)]);
        assert_eq!(pace.wait(10, begin + ms(21)), ms(9), "the fourth ten are due after 30 ms");
    }
}
