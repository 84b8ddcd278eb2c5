//! The thread that applies retention to an embedded store, compacts it and frees its disk space, in turns.
//!
//! Invariant: a log start never passes the synced end.
//!
//! Not here: when each is due (`maintenance/rules.rs`).

use std::time::{Duration, Instant};

use super::append::TERM;
use super::catalog::OpenLog;
use super::cleaner::Cleaner;
use super::gaps;
use super::store::Shared;
use super::upkeep::report;
use crate::clock::now_ms;
use crate::encoding::entry::LogId;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::logs::live;
use crate::maintenance::disk::{PERIOD, Priority};
use crate::maintenance::rules::schedule::Schedule;
use crate::maintenance::space::ReclaimRules;

/// The longest time between two passes of retention, and between two checks of the shared SST files.
const CHECK_PERIOD: Duration = Duration::from_secs(1);
/// How long a deleted record may stay in any file, as on a broker by default.
const ERASE_DEADLINE: Duration = Duration::from_secs(7 * 24 * 3600);

/// Runs until the store closes or fails.
pub(super) fn run(shared: &Shared) {
    let Shared { engine, budget, .. } = shared;
    let (mut schedule, mut cleaner) = (Schedule::new(CHECK_PERIOD, ERASE_DEADLINE), Cleaner::new());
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
                has_more |= report("retention", expire(&log)) == Some(true);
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

/// Returns whether the log start has moved.
fn expire(log: &OpenLog) -> Result<bool> {
    let (retention, end) = (log.options.lock().retention, log.end());
    let is_empty = || log.partition.state().log_start_offset >= end;
    let Some(limits) = retention.limits(now_ms()).filter(|_| !is_empty()) else { return Ok(false) };
    let Some(start) = limits.start(&log.partition, retention.slack_ms(), end)? else {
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
fn reclaim(Shared { engine, budget, .. }: &Shared, pressed: bool) -> Result<bool> {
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
        erase_deadline: ERASE_DEADLINE,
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
