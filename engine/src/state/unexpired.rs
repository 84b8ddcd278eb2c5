//! Runs of marks whose delete retention time has not passed, which a sweep skips without reading them. No I/O.
//!
//! Every compacted transaction leaves such a mark for `delete.retention.ms`. Runs are kept in memory only: the first sweep after a
//! restart reads all marks.
//!
//! Invariant: all marks within a run are counted in it. Writing a mark there forgets the run.

use std::collections::BTreeMap;

use crate::clock::is_future;
use crate::ids::Offset;

/// Marks in a run: a sweep reads them all again when one of them expires or a mark is written among them.
const MARKS_MAX: u64 = 4096;
/// Shorter runs are not remembered.
const MARKS_MIN: u64 = 64;
/// Runs of one log: about 256 KiB for 16 million marks. Marks beyond that are read by every sweep.
const RUNS_MAX: usize = 4096;

/// Consecutive marks of tombstones or transaction markers that have not expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Run {
    /// The offset of the first.
    pub(crate) start: Offset,
    /// The offset after the last.
    pub(crate) end: Offset,
    pub(crate) count: u64,
    /// The earliest expiry time, ms.
    pub(crate) horizon: i64,
}

impl Run {
    /// One mark.
    pub(crate) fn of(offset: Offset, horizon: i64) -> Self {
        Self { start: offset, end: Offset(offset.0.saturating_add(1)), count: 1, horizon }
    }

    /// Appends the marks that directly follow; false if the run would get too long.
    pub(crate) fn extend(&mut self, next: Self) -> bool {
        let count = self.count + next.count;
        if count <= MARKS_MAX {
            *self = Self { end: next.end, count, horizon: self.horizon.min(next.horizon), ..*self };
        }
        count <= MARKS_MAX
    }
}

/// The known runs of one log, by their start.
#[derive(Debug, Default)]
pub(crate) struct Unexpired {
    runs: BTreeMap<Offset, Run>,
    /// The delete retention time of the last sweep, and since when on the monotonic clock the sweeps have had it.
    retention: Option<(i64, i64)>,
}

impl Unexpired {
    /// Removes and returns the run that starts at `offset`, unless one of its marks has expired, or expires after `latest_ms`
    /// because the clock or the retention time has changed.
    pub(crate) fn take(&mut self, offset: Offset, now_ms: i64, latest_ms: i64) -> Option<Run> {
        let is_current = |run: &Run| run.horizon > now_ms && !is_future(run.horizon, latest_ms);
        self.runs.remove(&offset).filter(is_current)
    }

    /// For how long the sweeps have had this delete retention time. Marks that were written under another one are older than that.
    pub(crate) fn retention_age_ms(&mut self, retention_ms: i64, monotonic_ms: i64) -> i64 {
        self.retention.take_if(|(known_ms, _)| *known_ms != retention_ms);
        monotonic_ms - self.retention.get_or_insert((retention_ms, monotonic_ms)).1
    }

    /// Remembers runs that overlap no known one.
    pub(crate) fn remember(&mut self, runs: &[Run]) {
        let free_slots = RUNS_MAX.saturating_sub(self.runs.len());
        let long = runs.iter().filter(|run| run.count >= MARKS_MIN);
        self.runs.extend(long.take(free_slots).map(|run| (run.start, *run)));
    }

    /// Forgets the run that contains `offset`.
    pub(crate) fn forget(&mut self, offset: Offset) {
        let before = self.runs.range(..=offset).next_back().map(|(_, run)| *run);
        if let Some(run) = before.filter(|run| offset < run.end) {
            self.runs.remove(&run.start);
        }
    }

    /// Forgets the runs that start below the log start offset, where RocksDB's compaction drops marks.
    pub(crate) fn trim(&mut self, log_start: Offset) {
        self.runs = self.runs.split_off(&log_start);
    }
}
