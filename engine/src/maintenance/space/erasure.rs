//! The erasure cycle: removes every copy of the records that were deleted, expired or compacted away before it began.
//!
//! ```text
//! purge the logs → sweep or relocate buckets with residue → rewrite `keys` and `compacted` → replace the MANIFEST and the WAL
//!   → remove the copies of replaced SST files
//! ```
//!
//! A cycle begins half a deadline after the last one began, which leaves it the other half to finish.
//!
//! Invariant: a cycle is recorded only if it left nothing out.

use std::time::Duration;

use super::ReclaimRules;
use super::step::{Outcome, Step};
use crate::clock;
use crate::encoding::keys::BucketId;
use crate::encoding::rows::{join, words};
use crate::error::{Error, Result};
use crate::ids::{Index, PartitionId};
use crate::log::logs::{Engine, live};
use crate::state::reclamation::{Erasure, Phase};
use crate::store::payload::holes::Precision;

/// The node value with the time from which the next cycle is scheduled, and the start of the last complete one (0 if none).
const SCHEDULE: &str = "erasure";
/// Steps that the caller has to purge the logs in. Then the cycle erases what it can.
const PURGE_ATTEMPTS: u32 = 3;
/// An incomplete cycle is repeated after a delay that doubles from this, ...
const RETRY_MS_MIN: u64 = 2_000;
/// ... up to this part of the deadline.
const RETRY_PART: u64 = 16;
/// A cycle that begins late, as after a long downtime, may precede retention and catch-up. Another follows after this time.
const FOLLOW_UP_MS: u64 = 60_000;

impl Engine {
    /// Whether a cycle is in progress, which a restart would begin again.
    pub(crate) fn is_erasing(&self) -> bool {
        self.handle.core.reclamation.lock().erasure.is_some()
    }

    /// The logs that must be purged, and up to where, before the erasure cycle in progress can continue. See [`Engine::reclaim`].
    #[must_use]
    pub fn erasable(&self) -> Vec<(PartitionId, Index)> {
        match &self.handle.core.reclamation.lock().erasure {
            Some(Erasure { phase: Phase::Purge { logs, .. }, .. }) => logs.clone(),
            _ => Vec::new(),
        }
    }
}

impl Step<'_> {
    /// Begins or continues a cycle. Returns whether more can be done at once. After an error, the cycle begins again.
    pub(super) fn erase(&mut self, rules: &ReclaimRules<'_>) -> Result<bool> {
        let mut cycle = match self.state.erasure.take() {
            Some(cycle) => cycle,
            None => match self.due_erasure(rules.erase_deadline)? {
                Some(next_from_ms) => self.begin_erasure(rules, next_from_ms)?,
                None => return Ok(false),
            },
        };
        self.state.erasure_failed_ms = Some(clock::unsigned_ms());
        if !self.advance(&mut cycle)? {
            self.state.erasure = Some(cycle);
            return Ok(true);
        }
        self.engine.replace_manifest()?;
        self.engine.wipe_journal()?;
        self.engine.remove_stale_copies()?;
        if let Some(reason) = cycle.omission {
            tracing::warn!(reason, "some deleted records could not be erased; will retry");
            return Ok(false);
        }
        self.engine.set_node_value(SCHEDULE, &join([cycle.next_from_ms, cycle.started_ms]))?;
        self.engine.handle.core.disk_usage.lock().erased_before_ms = cycle.started_ms;
        (self.state.erasure_failed_ms, self.state.erasure_attempts) = (None, 0);
        tracing::info!(deleted_before_ms = cycle.started_ms, "erased deleted records");
        Ok(false)
    }

    /// If a cycle is due, returns the time from which to schedule the one after it.
    fn due_erasure(&self, deadline: Duration) -> Result<Option<u64>> {
        let now_ms = clock::unsigned_ms();
        let stored = self.engine.node_value(SCHEDULE)?.and_then(|value| words(&value));
        let oldest_ms = self.census.rows.iter().map(|(_, row, _)| row.created_ms).min();
        let oldest_ms = oldest_ms.unwrap_or(now_ms);
        // Nothing was deleted before the first bucket of the store was created.
        let has_first = self.census.rows.first().is_some_and(|(id, ..)| id.seq == 1);
        let [from_ms, erased_ms] =
            stored.unwrap_or([oldest_ms, if has_first { oldest_ms } else { 0 }]);
        if stored.is_none() {
            self.engine.set_node_value(SCHEDULE, &join([from_ms, erased_ms]))?;
        }
        // A deadline must not be missed, so here the earliest reading of a stored time counts. One in the future proves nothing.
        let history = self.engine.handle.core.clock.history();
        let earliest = |ms: u64| {
            let corrected = history.correct(ms.cast_signed(), now_ms.cast_signed());
            (ms <= now_ms).then(|| ms.min(corrected.max(0).unsigned_abs()))
        };
        let (from_ms, erased_ms) = earliest(from_ms).zip(earliest(erased_ms)).unwrap_or_default();
        self.engine.handle.core.disk_usage.lock().erased_before_ms = erased_ms;
        let deadline_ms = u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX);
        // A time in the future was written before the clock was set back.
        let has_passed =
            |since_ms: u64, ms| now_ms.checked_sub(since_ms).is_none_or(|age| age >= ms);
        let retry_ms =
            (RETRY_MS_MIN << self.state.erasure_attempts.min(32)).min(deadline_ms / RETRY_PART);
        let is_due = has_passed(from_ms, deadline_ms / 2)
            && self.state.erasure_failed_ms.is_none_or(|failed_ms| has_passed(failed_ms, retry_ms))
            && (self.free_space)() > 0;
        let is_late = has_passed(from_ms, deadline_ms / 4 * 3);
        let earlier_ms = if is_late { (deadline_ms / 2).saturating_sub(FOLLOW_UP_MS) } else { 0 };
        Ok(is_due.then(|| now_ms.saturating_sub(earlier_ms)))
    }

    fn begin_erasure(&mut self, rules: &ReclaimRules<'_>, next_from_ms: u64) -> Result<Erasure> {
        self.state.erasure_attempts = self.state.erasure_attempts.saturating_add(1);
        let (started_ms, mut logs) = (clock::unsigned_ms(), Vec::new());
        self.recount()?;
        let is_damaged = !self.census.pinned.is_empty() || !self.engine.damaged().is_empty();
        let mut omission = is_damaged.then(|| "a log is corrupt".to_owned());
        for log in &self.census.logs {
            live(log.trim_compacted())?;
            let is_trimmed = (self.free_space)() > 0
                && match live(log.trim_first_batch((rules.last_stable)(log.id()))) {
                    // Retention has moved the log start offset meanwhile.
                    Err(Error::OffsetOutOfRange { .. }) => {
                        live(log.trim_compacted()).map(|_| true)?
                    }
                    trimmed => trimmed?.unwrap_or(true),
                };
            if !is_trimmed {
                omission = Some(format!(
                    "the first batch of partition {} cannot be rewritten yet",
                    log.id()
                ));
            }
            let purged = log.partition.state.lock().purged_position();
            if live(log.extent())?.is_some_and(|extent| extent.start > purged) {
                logs.extend(live(log.last_dead())?.flatten().map(|upto| (log.id(), upto)));
            }
        }
        Ok(Erasure {
            started_ms,
            next_from_ms,
            phase: Phase::Purge { logs, attempts: 0 },
            omission,
        })
    }

    /// Works through the phases until the step is over; true once the last has ended.
    fn advance(&mut self, cycle: &mut Erasure) -> Result<bool> {
        if let Phase::Purge { logs, attempts } = &mut cycle.phase {
            logs.retain(|(id, upto)| {
                self.engine.open_log(*id).is_ok_and(|log| log.partition.state.lock().first <= *upto)
            });
            if let Some((id, _)) = logs.first() {
                *attempts += 1;
                if *attempts <= PURGE_ATTEMPTS {
                    return Ok(false);
                }
                cycle.omission = Some(format!("the log of partition {id} was not purged"));
            }
            // Only now: until the purge, relocation could copy dead entries to other buckets.
            self.recount()?;
            let buckets = self.plan.buckets.iter().filter(|(_, bucket)| bucket.has_residue());
            cycle.phase = Phase::Buckets(buckets.map(|(id, _)| *id).rev().collect());
        }
        if let Phase::Buckets(buckets) = &mut cycle.phase {
            while let Some(id) = buckets.pop() {
                match self.work_on(id, |step| step.erase_bucket(id))? {
                    Outcome::Done => {}
                    Outcome::Unfinished => buckets.push(id),
                    Outcome::Blocked => {
                        cycle.omission = Some(format!(
                            "{} is corrupt, or the disk is too full to copy it",
                            id.family()
                        ));
                    }
                }
                if self.is_over() {
                    return Ok(false);
                }
            }
            self.begin_rewrite(self.measure_leveled()?, true)?;
            cycle.phase = Phase::Rewrite;
        }
        let outcome = self.continue_rewrite()?;
        if outcome == Outcome::Blocked {
            cycle.omission =
                Some("compacted data is corrupt, or the disk is too full to rewrite it".to_owned());
        }
        Ok(outcome != Outcome::Unfinished)
    }

    fn erase_bucket(&mut self, id: BucketId) -> Result<Outcome> {
        if !self.state.emptying.contains(&id) {
            let swept = self.sweep(id, Precision::Bytes)?;
            if swept != Outcome::Done
                || !self.plan.buckets.get(&id).is_some_and(|bucket| bucket.has_residue())
            {
                return Ok(swept);
            }
        }
        let outcome = self.empty(id)?;
        self.drop_emptied()?;
        Ok(if self.is_available(id) { outcome } else { Outcome::Blocked })
    }
}
