//! Reads the marks for one step of a sweep, skipping the runs that are known not to have expired (`unexpired.rs`).

use super::View;
use crate::clock;
use crate::encoding::compaction::CleanRules;
use crate::encoding::compaction::row::{self, Mark};
use crate::error::Result;
use crate::ids::{Index, Offset};
use crate::log::PartitionLog;
use crate::state::unexpired::Run;
use crate::store::db::Db;

/// Marks that a step reads. A known run counts as one.
const MARKS_MAX: usize = 8192;

/// Consecutive marks.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// Those of tombstones and transaction markers whose time has not come.
    pub(super) unexpired: Vec<Run>,
    /// All others, in offset order. None lies within a run.
    pub(super) others: Vec<(Offset, Mark)>,
    /// The offset of the first mark after all these, if there is one.
    pub(super) next: Option<Offset>,
}

impl Marks {
    fn add_unexpired(&mut self, run: Run) {
        let other = self.others.last().map(|(at, _)| *at);
        let adjacent = self.unexpired.last_mut().filter(|last| other < Some(last.start));
        if !adjacent.is_some_and(|last| last.extend(run)) {
            self.unexpired.push(run);
        }
    }
}

impl PartitionLog {
    /// The next marks from `from` on. The caller holds `maintaining`, so no mark is written meanwhile.
    pub(super) fn marks(
        &self,
        db: &Db,
        view: &View,
        from: Offset,
        rules: &CleanRules,
    ) -> Result<Marks> {
        let mut known = std::mem::take(&mut self.partition.live()?.unexpired);
        known.trim(view.log_start);
        let (now_ms, retention_ms) = (rules.now_ms, rules.delete_retention_ms.max(0));
        let known_ms = known.retention_age_ms(retention_ms, clock::monotonic_ms());
        let history = self.handle.core.clock.history().known_for(known_ms);
        // A mark holds the time at which it was written plus the retention time.
        let correct = |ms: i64| {
            history.correct(ms - retention_ms, now_ms).saturating_add(retention_ms).max(0)
        };
        let (start, end) = row::marks_from(view.area, from);
        let mut iterator = db.key_rows(end);
        iterator.seek(start);
        let (mut marks, mut read) = (Marks::default(), 0);
        while let Some((key, value)) = iterator.item() {
            let corrupt = || {
                let what = format!("compaction marker {}", key.escape_ascii());
                self.partition.corrupt(Index(0), what)
            };
            let at = row::marked_offset(key).ok_or_else(corrupt)?;
            if read >= MARKS_MAX {
                marks.next = Some(at);
                break;
            }
            read += 1;
            if let Some(run) = known.take(at, now_ms, rules.horizon()) {
                marks.add_unexpired(run);
                iterator.seek(row::mark_key(view.area, run.end));
                continue;
            }
            let mark = match Mark::decode(value).ok_or_else(corrupt)? {
                Mark::Tombstone(ms @ 0..) => Mark::Tombstone(correct(ms)),
                mark => mark,
            };
            match mark {
                Mark::Tombstone(ms) if ms > now_ms.max(-1) => marks.add_unexpired(Run::of(at, ms)),
                mark => marks.others.push((at, mark)),
            }
            iterator.next();
        }
        iterator.status().map_err(db.unreadable(self.id(), Index(0)))?;
        known.remember(&marks.unexpired);
        let mut state = self.partition.live()?;
        if state.compaction_epoch == view.epoch {
            state.unexpired = known;
        }
        Ok(marks)
    }
}
