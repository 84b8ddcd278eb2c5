//! Keeps a table's files and metadata in proportion to its rows, and erases deleted rows.
//!
//! A row that a table of latest rows has deleted is gone within the erasure time: a merge drops it after half of that,
//! the snapshots that have it expire after another quarter, and a sweep follows within an eighth.
//! A writer that comes too late for that schedule does all three at once.

mod merge;
mod sweep;

use std::time::{Duration, Instant};

use crate::head::{Change, Head};
use crate::keys::Keys;
use crate::rows::DAY_MS;
use crate::settings::{millis, now_ms};
use crate::source::Policy;
use crate::{Mode, Result, Settings};

/// The longest wait of an expired snapshot for a sweep, which lists the table's files.
const SWEEP_MS: i64 = 600_000;
/// Expired snapshots that are worth a sweep at once.
const SWEEP_SNAPSHOTS: usize = 25;

#[derive(Default)]
pub(crate) struct Maintenance {
    /// A writer sweeps once in any case, since the one before it may have died in the middle of a sweep.
    swept_ms: Option<i64>,
}

impl Maintenance {
    /// Starts no further merge after `time`. Nothing may be waiting for a commit.
    pub(crate) async fn run(
        &mut self,
        head: &mut Head,
        mut keys: Option<&mut Keys>,
        settings: &Settings,
        policy: Policy,
        time: Duration,
    ) -> Result<()> {
        if let Some(retention) = settings.retention {
            drop_days(head, (now_ms() - millis(retention)) / DAY_MS).await?;
        }
        if !settings.maintain {
            return Ok(());
        }
        let erasure_ms = if head.mode == Mode::Latest { policy.erasure_ms } else { i64::MAX };
        let is_late = head.deletes.values().any(|it| it.since_ms <= now_ms() - erasure_ms / 4 * 3);
        let started = Instant::now();
        while merge::step(head, keys.as_deref_mut(), settings, now_ms() - erasure_ms / 2).await?
            && started.elapsed() < time
        {}
        let keep_ms = if is_late { 0 } else { millis(settings.keep_snapshots).min(erasure_ms / 4) };
        let expired = sweep::expired(head.metadata(), now_ms() - keep_ms);
        let period_ms = SWEEP_MS.min(erasure_ms / 8).min(keep_ms);
        let is_due =
            self.swept_ms.is_none_or(|at| !expired.is_empty() && now_ms() - at >= period_ms);
        if is_due || expired.len() >= SWEEP_SNAPSHOTS {
            sweep::run(head, expired).await?;
            self.swept_ms = Some(now_ms());
        }
        Ok(())
    }
}

async fn drop_days(head: &mut Head, first_kept: i64) -> Result<()> {
    let old = head.files().filter(|file| file.day.is_some_and(|day| i64::from(day) < first_kept));
    let change =
        Change { removed: old.map(|file| file.path.clone()).collect(), ..Change::default() };
    if change.removed.is_empty() { Ok(()) } else { head.rewrite(change).await }
}
