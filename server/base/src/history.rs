//! The identity of a data directory over time, which tells it from its own snapshots and clones.
//!
//! A directory counts its *runs*, one for each start, and within a run its *ticks*, the intervals in which a log changed. Others
//! remember the last [position](History::position) that they saw. The directory is *outdated* if its history does not lead through it.
//!
//! A cluster has a history too, in its metadata, as the writer of its backup: a run for each controller, and a tick for each manifest.
//!
//! Invariant: a position is shown to others only once it is durable.

pub use crate::protocol::proto::peer::{History, Run};

/// Runs that a history keeps. A position from before them cannot be checked, and passes.
const RUNS_MAX: usize = 32;

impl History {
    /// Adds a run with a random `id`. `last` is the stored state of the run before it, if that could be read.
    pub fn begin_run(&mut self, id: u64, last: Option<Run>) {
        let mut number = 1;
        if let Some(previous) = self.runs.last_mut() {
            let last = last.filter(|last| last.id == previous.id);
            previous.ticks = last.map_or(u64::MAX, |last| last.ticks);
            number = previous.number.saturating_add(1);
        }
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX - 1));
        self.runs.push(Run { number, id, ticks: 0 });
    }

    /// Makes the current run the only one, and later than run `seen`, so that no earlier position counts against it.
    pub fn continue_after(&mut self, seen: u64) {
        *self = self.position();
        self.runs.iter_mut().for_each(|run| run.number = run.number.max(seen).saturating_add(1));
    }

    /// Adds a position of a cluster. The run `kept` is not evicted.
    pub fn record(&mut self, run: Run, kept: Option<u64>) {
        if let Some(known) = self.runs.iter_mut().find(|known| known.id == run.id) {
            known.ticks = known.ticks.max(run.ticks);
            return;
        }
        if self.runs.len() >= RUNS_MAX {
            self.runs.remove(usize::from(Some(self.runs[0].id) == kept));
        }
        self.runs.push(run);
    }

    /// Whether it is known to lead through this position.
    pub fn includes(&self, run: Run) -> bool {
        self.runs.iter().any(|own| own.id == run.id && own.ticks >= run.ticks)
    }

    /// The current run.
    pub fn run(&self) -> Option<Run> {
        self.runs.last().copied()
    }

    /// What others remember of it.
    #[must_use]
    pub fn position(&self) -> Self {
        let (directory, runs) = (self.directory.to_vec().into(), Vec::from_iter(self.run()));
        Self { directory, generation: self.generation, runs }
    }

    /// Whether the directory that was `seen` has dropped that past with [`Self::continue_after`].
    pub fn has_resumed_since(&self, seen: &Self) -> bool {
        let is_same = (&self.directory, self.generation) == (&seen.directory, seen.generation);
        let is_later =
            self.runs.first().zip(seen.run()).is_some_and(|(first, run)| first.number > run.number);
        is_same && is_later && self.runs.len() < RUNS_MAX
    }

    /// Whether this is a snapshot or a clone of the directory that was `seen`, and lacks part of its past.
    pub fn is_outdated(&self, seen: &Self) -> bool {
        let (Some(first), Some(current), Some(run)) = (self.runs.first(), self.run(), seen.run())
        else {
            return false;
        };
        if self.directory != seen.directory || self.generation > seen.generation {
            return false;
        }
        // The ticks of a running process can be reported in any order.
        if run.id == current.id {
            return false;
        }
        self.generation < seen.generation || run.number >= first.number && !self.includes(run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Restarts after `ticks`.
    fn restarted(history: &History, ticks: u64, id: u64) -> History {
        let mut next = history.clone();
        next.begin_run(id, history.run().map(|run| Run { ticks, ..run }));
        next
    }

    fn at(history: &History, ticks: u64) -> History {
        let mut position = history.position();
        position.runs[0].ticks = ticks;
        position
    }

    #[test]
    fn a_snapshot_or_clone_is_outdated_however_often_it_restarts_but_the_original_never_is() {
        let first = restarted(&History::default(), 0, 10);
        let second = restarted(&first, 7, 20);
        assert!(!first.is_outdated(&at(&first, 7)) && !second.is_outdated(&at(&first, 7)));
        assert!(first.is_outdated(&at(&second, 0)), "the original beside its running clone");
        let mut copy = restarted(&first, 6, 30);
        for id in 31..40 {
            assert!(copy.is_outdated(&at(&first, 7)) && copy.is_outdated(&at(&second, 0)));
            assert!(!copy.is_outdated(&at(&first, 6)));
            copy = restarted(&copy, 1, id);
        }
    }

    #[test]
    fn a_renewal_a_resumption_or_lost_ticks_void_what_was_seen() {
        let first = restarted(&History::default(), 0, 10);
        let seen = at(&restarted(&first, 7, 20), 5);
        assert!(!History { generation: 1, ..first.clone() }.is_outdated(&seen));
        assert!(restarted(&seen, 5, 30).is_outdated(&History { generation: 1, ..seen.clone() }));
        let mut resumed = first.clone();
        resumed.continue_after(2);
        assert!(!resumed.is_outdated(&seen) && resumed.has_resumed_since(&seen));
        assert!(!restarted(&seen, 5, 30).has_resumed_since(&seen));
        let mut repaired = first.clone();
        repaired.begin_run(30, None);
        assert!(!repaired.is_outdated(&at(&first, 1000)));
    }

    #[test]
    fn a_history_is_bounded_and_passes_positions_from_before_it() {
        let first = restarted(&History::default(), 0, 0);
        let old = (1..100).fold(first.clone(), |history, id| restarted(&history, 1, id));
        assert_eq!(old.runs.len(), RUNS_MAX);
        assert!(!old.is_outdated(&first));
    }
}
