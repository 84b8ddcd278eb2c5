//! The thread that applies retention to an embedded store, compacts it and frees its disk space, in turns.
//!
//! Invariants:
//! - A log start never passes the synced end.
//! - However briefly the store is open, it gets one round of each.
//!
//! Not here: when each is due (`maintenance/rules.rs`).

use std::time::{Duration, Instant};

use super::append::TERM;
use super::catalog::OpenLog;
use super::cleaner::Cleaner;
use super::gaps;
use super::store::Shared;
use super::upkeep::report;
use crate::clock::{millis, now_ms, unsigned_ms};
use crate::encoding::entry::LogId;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::logs::live;
use crate::maintenance::disk::{Budget, PERIOD, Priority};
use crate::maintenance::rules::schedule::Schedule;
use crate::maintenance::space::ReclaimRules;

/// The longest time between two passes of retention, and between two checks of the shared SST files.
const CHECK_PERIOD: Duration = Duration::from_secs(1);
/// In the last round, compaction and reclamation each begin no further step after this long.
const CLOSING_SLICE: Duration = Duration::from_millis(500);

/// Runs until the store closes or fails.
pub(super) fn run(shared: &Shared) {
    let mut cleaner = Cleaner::new();
    repeat(shared, &mut cleaner);
    shared.appends.settle();
    if !shared.engine.handle.core.is_closed() && shared.budget.check_directory() {
        finish(shared, &mut cleaner);
    }
}

/// The first round waits for a moment, in which the application can extend the retention that the logs had in its last run.
fn repeat(shared: &Shared, cleaner: &mut Cleaner) {
    let Shared { engine, budget, options, .. } = shared;
    let mut schedule = Schedule::new(CHECK_PERIOD, options.get_erase_deadline());
    let (mut pause, mut has_more, mut is_all_open) = (PERIOD, true, false);
    let goes_on = |pause| shared.stop.sleep(pause) && !engine.handle.core.is_closed();
    while goes_on(pause) {
        if !is_all_open {
            is_all_open = shared.catalog.open_all(|| goes_on(Duration::ZERO));
            if !goes_on(Duration::ZERO) {
                return;
            }
        }
        let (stats, usage, pressed) = (engine.stats(), engine.disk_usage(), budget.is_pressed());
        if schedule.is_expiry_due(&stats, &usage, pressed) {
            let begun = Instant::now();
            for log in shared.catalog.open_logs() {
                let slack_ms = log.options.lock().retention.slack_ms();
                has_more |= report("retention", expire(&log, slack_ms)) == Some(true);
            }
            schedule.expired(begun, &stats);
            budget.resize_engine();
            report("copying the shared SST files", protect_shared_files(shared));
        }
        if has_more || schedule.is_reclamation_due(&stats, &usage, pressed) {
            let begun = Instant::now();
            has_more = report("reclaiming disk space", reclaim(shared, pressed)) == Some(true);
            schedule.reclaimed(begun, &stats);
            budget.look();
        }
        let rest = cleaner.step(shared).unwrap_or(PERIOD);
        pause = if has_more { Duration::ZERO } else { rest };
    }
}

/// The last round, which is the only one in a program that runs briefly.
fn finish(shared: &Shared, cleaner: &mut Cleaner) {
    let Shared { engine, budget, catalog, options, .. } = shared;
    catalog.open_all(|| true);
    catalog.open_logs().iter().for_each(|log| expire_now(log, budget));
    cleaner.finish(shared, Instant::now() + CLOSING_SLICE);
    // A cycle of erasure begins again after a restart, so one that takes longer than the slice would never end.
    let due_ms = unsigned_ms().saturating_sub(millis(options.get_erase_deadline()).unsigned_abs());
    let is_overdue = || engine.is_erasing() && engine.disk_usage().erased_before_ms < due_ms;
    let deadline = Instant::now() + CLOSING_SLICE;
    while report("reclaiming disk space", reclaim(shared, budget.is_pressed())) == Some(true)
        && (Instant::now() < deadline || is_overdue())
    {}
}

/// Applies retention to a log without any slack.
pub(super) fn expire_now(log: &OpenLog, budget: &Budget) {
    budget.check();
    report("retention", expire(log, 0));
}

/// Returns whether the log start has moved. Records may stay until the oldest has been expired for `slack_ms`.
fn expire(log: &OpenLog, slack_ms: i64) -> Result<bool> {
    let (retention, end) = (log.options.lock().retention, log.end());
    let is_empty = || log.partition.state().log_start_offset >= end;
    let Some(limits) = retention.limits(now_ms()).filter(|_| !is_empty()) else { return Ok(false) };
    let Some(start) = limits.start(&log.partition, slack_ms, end)? else {
        return Ok(false);
    };
    // A position in a gap stays valid until a record after the gap has expired.
    let before = log.partition.state().log_start_offset;
    let gaps = gaps::find(&log.partition, before..start).unwrap_or_default();
    let held = gaps.iter().find(|gap| gap.end >= start.0).map(|gap| Offset(gap.start));
    if held.is_some_and(|held| held <= before) {
        return Ok(false);
    }
    log.partition.set_log_start(held.unwrap_or(start)).map(|()| true)
}

/// Returns whether more can be done at once.
fn reclaim(Shared { engine, budget, options, .. }: &Shared, pressed: bool) -> Result<bool> {
    for (id, index) in engine.forgettable(pressed)?.into_iter().chain(engine.erasable()) {
        live(engine.open_log(id).and_then(|log| {
            let term = log.term_at(index).unwrap_or(TERM);
            log.purge(LogId { term, index })
        }))?;
    }
    // There are no transactions, so every record is stable.
    let last_stable = &|id| engine.open_log(id).map_or(Offset(0), |log| log.state().end_offset);
    let room = &|| budget.reclaim_room();
    let has_more = engine.reclaim(&ReclaimRules {
        pressed,
        erase_deadline: options.get_erase_deadline(),
        room,
        last_stable,
    })?;
    engine.merge_small_files().map(|()| has_more)
}

fn protect_shared_files(Shared { engine, budget, .. }: &Shared) -> Result<()> {
    // Reads of what cannot be repaired fail.
    engine.repair_shared_files()?;
    engine.copy_shared_files(budget.room(Priority::Cleaner))
}
