//! The tasks of a streams group: none is active twice, and no process holds two copies of one.
//!
//! A thread that the group has removed cannot know that yet. So a period counts only once a later heartbeat has succeeded.

use std::collections::BTreeSet;
use std::ops::Range;

use tokio::time::Instant;

use super::{Checked, ensure};

/// Subtopologies and partitions: the active tasks, and the standbys.
pub(crate) type Tasks = [BTreeSet<(String, i32)>; 2];

/// What a thread has run for some time.
#[derive(Debug)]
pub(crate) struct Period {
    pub process: u8,
    pub time: Range<Instant>,
    pub tasks: Tasks,
}

#[derive(Default)]
pub(crate) struct History(Vec<Period>);

impl History {
    pub(crate) fn confirmed(&mut self, period: Period) -> Checked {
        let overlaps = |other: &&Period| {
            other.time.start < period.time.end && period.time.start < other.time.end
        };
        for other in self.0.iter().filter(overlaps) {
            let twice = &period.tasks[0] & &other.tasks[0];
            ensure!(twice.is_empty(), "safety/tasks", "{twice:?} were active on two threads");
            let [own, others] = [&period, other].map(|it| &it.tasks[0] | &it.tasks[1]);
            let (twice, process) = (&own & &others, period.process);
            ensure!(
                process != other.process || twice.is_empty(),
                "safety/tasks",
                "process {process} held two copies of {twice:?}"
            );
        }
        self.0.push(period);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_violation_is_found() {
        let (mut history, start) = (History::default(), Instant::now());
        let mut run = |process, seconds: Range<u64>, role: usize| {
            let mut tasks = Tasks::default();
            tasks[role].insert(("0".to_owned(), 0));
            let [from, to] = [seconds.start, seconds.end].map(|it| start + Duration::from_secs(it));
            history.confirmed(Period { process, time: from..to, tasks }).is_ok()
        };
        assert!(run(0, 0..5, 0) && run(1, 0..5, 1) && run(1, 5..9, 0));
        assert!(!run(2, 4..5, 0));
        assert!(!run(0, 4..5, 1));
    }
}
