//! Shows the progress of a job whose total becomes known only while it runs.

use std::time::{Duration, Instant};

use crate::output;
use crate::progress::{Progress, Unit};

/// Time between lines while the total is unknown.
const REMIND: Duration = Duration::from_secs(3);

/// Its bar disappears when it is dropped.
#[derive(Debug)]
pub struct Meter {
    what: &'static str,
    unit: Unit,
    started: Instant,
    remind_at: Duration,
    shown: Option<(u64, Progress)>,
}

impl Meter {
    /// A meter for a job that `what` names.
    pub fn new(what: &'static str, unit: Unit) -> Self {
        Self { what, unit, started: Instant::now(), remind_at: REMIND, shown: None }
    }

    /// A total of 0 is unknown.
    pub fn show(&mut self, done: u64, total: u64) {
        self.shown.take_if(|(known, _)| *known != total);
        let elapsed = self.started.elapsed();
        if total > 0 {
            let (_, bar) =
                self.shown.get_or_insert_with(|| (total, Progress::new(total, self.unit)));
            if bar.is_due() {
                bar.show(done, 0);
            }
        } else if elapsed >= self.remind_at {
            self.remind_at = elapsed + REMIND;
            output::note(&format!("{}, {} s elapsed", self.what, elapsed.as_secs()));
        }
    }
}
