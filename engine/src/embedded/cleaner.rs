//! Compacts the logs of an embedded store in steps, one log at a time and the dirtiest first.
//!
//! Invariants:
//! - Only synced records are cleaned, or supersede others.
//! - Every step is admitted by the space budget.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::catalog::OpenLog;
use super::error::{Error, Result};
use super::options::LogOptions;
use super::store::Shared;
use super::upkeep::report;
use crate::clock::{millis, now_ms};
use crate::encoding::compaction::{CleanRules, KeyIndex};
use crate::ids::{Offset, PartitionId};
use crate::maintenance::disk::cost::{CLEANING_FACTOR, INDEXING_FACTOR};
use crate::maintenance::disk::{Budget, Grant, Priority, RETRY};
use crate::maintenance::rules::cleaning::{self, BUILD_PARTS, Pass, SMALL_STEP_BYTES};

/// The shortest time between two looks at all logs, ...
const LOOK: Duration = Duration::from_secs(1);
/// ... and that time as a multiple of what the last one took.
const LOOK_COST_FACTOR: u32 = 50;
/// A pass costs a sync or more, so a log with fewer dirty bytes than this ...
const SMALL_BYTES: u64 = 1 << 20;
/// ... waits this long after its last one.
const BACKOFF_MS: u64 = 5_000;
/// The pause for a log whose cleaning has failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(15);

#[derive(Debug, Default, Clone, Copy)]
struct Tracked {
    /// When its last complete pass began.
    passed_ms: Option<i64>,
    failed_at: Option<Instant>,
}

#[derive(Debug)]
struct Job {
    log: Arc<OpenLog>,
    /// What it was planned for.
    options: LogOptions,
    until: Offset,
    seen: Pass,
    dirty_ratio: f64,
}

#[derive(Debug)]
pub(super) struct Cleaner {
    /// One for each log that is compacted or being indexed.
    tracked: HashMap<PartitionId, Tracked>,
    /// The last is worked on.
    due: Vec<Job>,
    next_look: Instant,
    step_bytes: u64,
}

impl Cleaner {
    pub(super) fn new() -> Self {
        let (tracked, due) = Default::default();
        Self { tracked, due, next_look: Instant::now(), step_bytes: SMALL_STEP_BYTES }
    }

    /// Takes a step if one is due, and returns the pause before the next.
    pub(super) fn step(&mut self, shared: &Shared) -> Option<Duration> {
        if self.due.is_empty() && Instant::now() >= self.next_look {
            let begun = Instant::now();
            self.look(shared);
            self.next_look = Instant::now() + LOOK.max(begun.elapsed() * LOOK_COST_FACTOR);
        }
        self.next_step(shared)
    }

    /// Does what is due without pauses, and begins no step but the first after the `deadline`.
    pub(super) fn finish(&mut self, shared: &Shared, deadline: Instant) {
        // The second look finds the logs that the first has indexed.
        for _ in 0..2 {
            if self.due.is_empty() {
                self.look(shared);
            }
            while self.next_step(shared).is_some() {
                if Instant::now() >= deadline {
                    return;
                }
            }
        }
    }

    fn next_step(&mut self, shared: &Shared) -> Option<Duration> {
        let job = self.due.pop()?;
        let (begun, appended_bytes) = (Instant::now(), shared.engine.stats().appended_bytes);
        let waited = match self.work(&job, &shared.budget) {
            Ok((waited, is_finished)) => {
                self.due.extend((!is_finished).then_some(job));
                waited
            }
            Err(error) => {
                self.fail(&job.log, &error);
                Duration::ZERO
            }
        };
        let is_alone = shared.engine.stats().appended_bytes == appended_bytes;
        self.step_bytes = cleaning::next_bytes(is_alone);
        Some(cleaning::rest(begun.elapsed().saturating_sub(waited), is_alone))
    }

    fn fail(&mut self, log: &OpenLog, error: &Error) {
        if !matches!(error, Error::DiskFull(_) | Error::Deleted | Error::Closed) {
            tracing::warn!(log = log.name, %error, "compaction failed; will retry");
            self.tracked.entry(log.partition.id()).or_default().failed_at = Some(Instant::now());
        }
    }

    fn look(&mut self, shared: &Shared) {
        let earlier = std::mem::take(&mut self.tracked);
        for log in shared.catalog.open_logs() {
            let is_compacted = log.options.lock().is_compacted;
            if is_compacted {
                report("starting a key index", log.require_key_index());
            }
            let (id, index) = (log.partition.id(), log.partition.key_index());
            if index == KeyIndex::Off || (index == KeyIndex::Ready && !is_compacted) {
                continue;
            }
            let tracked =
                *self.tracked.entry(id).or_insert(earlier.get(&id).copied().unwrap_or_default());
            if tracked.failed_at.is_none_or(|at| at.elapsed() >= FAILURE_PAUSE) {
                match Job::if_due(&log, tracked.passed_ms, shared) {
                    Ok(job) => self.due.extend(job),
                    Err(error) => self.fail(&log, &log.error(error)),
                }
            }
        }
        self.due.sort_by(|a, b| a.dirty_ratio.total_cmp(&b.dirty_ratio));
    }

    /// Returns how long it has waited for syncs, and whether the job is finished.
    fn work(&mut self, job: &Job, budget: &Budget) -> Result<(Duration, bool)> {
        let (partition, options) = (&job.log.partition, *job.log.options.lock());
        if partition.key_index() == KeyIndex::Building {
            return Ok((Duration::ZERO, index_step(&job.log, budget)?));
        }
        if options != job.options || job.until == Offset(0) {
            return Ok((Duration::ZERO, true));
        }
        let (_grant, bytes_max) =
            admit(budget, Priority::Cleaner, self.step_bytes, CLEANING_FACTOR)?;
        let rules = CleanRules {
            until: job.until,
            now_ms: now_ms(),
            delete_retention_ms: options.policy().delete_retention_ms,
            // So that readers reach the end.
            kept: [Offset(job.seen.high_watermark.0 - 1)].into(),
            bytes_max,
        };
        let step = partition.clean(&rules).map_err(|error| job.log.error(error))?;
        if step.is_finished {
            let tracked = Tracked { passed_ms: Some(job.seen.now_ms), failed_at: None };
            self.tracked.insert(partition.id(), tracked);
        }
        Ok((step.waited, step.is_finished))
    }
}

impl Job {
    fn if_due(
        log: &Arc<OpenLog>,
        last_ms: Option<i64>,
        shared: &Shared,
    ) -> crate::error::Result<Option<Self>> {
        let (options, seen) =
            (*log.options.lock(), Pass { high_watermark: log.end(), now_ms: now_ms() });
        let job =
            |until, dirty_ratio| Self { log: Arc::clone(log), options, until, seen, dirty_ratio };
        if log.partition.key_index() == KeyIndex::Building {
            return Ok(Some(job(Offset(0), 1.0)));
        }
        let Pass { high_watermark: end, now_ms } = seen;
        let (until, dirt) = cleaning::dirt(&log.partition, end, options.compaction_lag_ms, now_ms)?;
        // What has expired by a clock that was ahead may not have expired yet.
        let last_ms = last_ms.filter(|last_ms| *last_ms <= now_ms);
        // A superseded value is compacted away within two of these, which leaves its erasure the rest of the deadline.
        let lag_ms = millis(shared.options.get_erase_deadline() / 8);
        let is_within = |ms: u64| last_ms.is_some_and(|at| at.abs_diff(now_ms) < ms);
        let (mut policy, is_recent) = (options.policy(), is_within(lag_ms.unsigned_abs()));
        if !is_recent {
            policy.max_compaction_lag_ms = lag_ms;
        }
        let is_resting = dirt.dirty_bytes < SMALL_BYTES && is_recent && is_within(BACKOFF_MS);
        let is_due = (shared.budget.is_refusing() && cleaning::may_free_space(&dirt))
            || (!is_resting && cleaning::is_due(&dirt, &policy, now_ms, last_ms));
        Ok(is_due.then(|| job(until, cleaning::ratio(&dirt))))
    }
}

/// Indexes some of the records from before a log's first key, or from before a repair. Returns whether nothing is left to do.
pub(super) fn index_step(log: &OpenLog, budget: &Budget) -> Result<bool> {
    if log.partition.key_index() != KeyIndex::Building {
        return Ok(true);
    }
    let (_grant, bytes) =
        admit(budget, Priority::Cleaner, SMALL_STEP_BYTES / BUILD_PARTS, INDEXING_FACTOR)?;
    // Nothing here is ever truncated, so records that are not synced yet may be indexed too.
    let built = log.partition.build_key_index(log.partition.state().end_offset, bytes);
    built.map_err(|error| log.error(error))
}

/// The space for a step, and how much it may read.
fn admit(budget: &Budget, priority: Priority, bytes_max: u64, factor: u64) -> Result<(Grant, u64)> {
    let ((bytes, patience), begun) =
        (budget.size_step(priority, bytes_max, factor), Instant::now());
    loop {
        match budget.admit(priority, bytes * factor) {
            Ok(grant) => return Ok((grant, bytes)),
            Err(_) if begun.elapsed() < patience => std::thread::sleep(RETRY),
            Err(shortage) => return Err(Error::DiskFull(shortage.figures())),
        }
    }
}
