//! What the controller does beside the rounds: it lets points expire, and checks the catalog against the store.
//!
//! Each manifest carries the state of both, so a new controller continues them.
//!
//! Here: the schedule. Below: what is known to be lost (`upkeep/losses.rs`), one pass (`upkeep/pass.rs`), the status (`upkeep/report.rs`).

mod losses;
mod pass;
mod report;

use std::time::Duration;

use jangbu_base::platform;
use jangbu_base::protocol::proto::backup::Now;
use jangbu_broker::backup::policy;
use jangbu_broker::now_ms;
use jangbu_engine::clock::monotonic_ms;
use jangbu_remote::audit::{Audit, Budget, Checked};
use jangbu_remote::catalog::{Catalog, Update};
use jangbu_remote::gc::Collector;
use jangbu_remote::points::PointId;
use jangbu_remote::proto::{Expiry, Window};
use jangbu_remote::{Error, expiry};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub(super) use self::losses::Losses;
use self::pass::{Pass, Passed};
use crate::Backups;

/// After a pass has failed.
const RETRY: Duration = Duration::from_secs(60);
/// The check within a round. Its time does not depend on the size of the store.
const QUICK_OBJECTS: usize = 1024;
const QUICK_SAMPLE: Budget = Budget { sections: 16, bytes: 1 << 20 };
const QUICK_PATIENCE: Duration = Duration::from_secs(30);
/// A pass reads this much for each second of its period, up to the second number.
const SAMPLE_BYTES: (u64, u64) = (1 << 20, 128 << 20);
const SAMPLE_SECTIONS: usize = 256;

/// Dropping it cancels the pass.
pub(super) struct Upkeep {
    pub(super) losses: Losses,
    expiry: Expiry,
    /// The monotonic time of `expiry`; `None` while it is that of the previous controller.
    advanced_ms: Option<i64>,
    /// Whether the next round checks its objects before it writes a point.
    is_check_due: bool,
    collector: Collector,
    running: JoinSet<Passed>,
    /// When the last pass began; `None` if the next is due.
    started: Option<Instant>,
    has_passed: bool,
    /// Why the last pass failed or was incomplete.
    pub(super) error: Option<Error>,
    /// What it has found: a deletion that a lock forbids, the points that the announced change deletes, and those that are damaged.
    locked: Option<Error>,
    expiring: Option<u64>,
    unrestorable: u64,
}

impl Upkeep {
    /// `oldest` is needed only if the catalog has no state yet.
    pub(super) fn new(backups: &Backups, catalog: &Catalog, oldest: Option<PointId>) -> Self {
        let (broker, oldest_ms) = (&backups.broker, oldest.map(|point| point.time_ms));
        let interval_ms = broker.config.backup_interval_ms;
        let initial = || expiry::initial(policy::window(broker), now_ms(), oldest_ms, interval_ms);
        let known = backups.known_status().checks.unwrap_or_default();
        Self {
            losses: Losses::new(catalog),
            expiry: catalog.head().expiry.unwrap_or_else(initial),
            advanced_ms: None,
            is_check_due: true,
            collector: Collector::default(),
            running: JoinSet::new(),
            started: None,
            has_passed: false,
            error: None,
            locked: None,
            expiring: None,
            unrestorable: known.unrestorable_points,
        }
    }

    /// Ends the pass, since the store may have another writer now.
    pub(super) fn suspend(mut self) -> Self {
        if !self.running.is_empty() {
            self.restart_pass();
        }
        Self { is_check_due: true, ..self }
    }

    fn restart_pass(&mut self) {
        (self.running, self.started) = (JoinSet::new(), None);
    }

    fn advance(&mut self, backups: &Backups) {
        let (before, time_ms) = (announced(&self.expiry), monotonic_ms());
        let (elapsed_ms, unknown_ms) = match self.advanced_ms.replace(time_ms) {
            Some(last_ms) => (time_ms.abs_diff(last_ms), 0),
            None => (0, backups.broker.config.backup_interval_ms),
        };
        let wanted = policy::window(&backups.broker);
        expiry::advance(&mut self.expiry, wanted, now_ms(), elapsed_ms, unknown_ms);
        if announced(&self.expiry) != before {
            self.expiring = None;
            self.restart_pass();
        }
    }

    /// Does what the callers of the next round have asked for.
    pub(super) fn obey(&mut self, backups: &Backups, catalog: &Catalog, orders: Now) {
        self.is_check_due = true;
        if let Some(verified) = orders.verified {
            self.losses.replace(verified.damaged, catalog.sequence());
            self.restart_pass();
        }
        if !orders.unreadable.is_empty() {
            let known = self.losses.findings.damaged.clone();
            self.losses.replace([known, orders.unreadable].concat(), catalog.sequence());
            self.restart_pass();
        }
        if orders.skips_delay {
            self.expiry.announced = None;
            self.advance(backups);
            self.expiry = expiry::after_delay(&self.expiry);
            self.restart_pass();
        }
    }

    /// Adds the state to an update. After a new finding, the manifest depends on no earlier one.
    pub(super) fn complete(
        &mut self,
        backups: &Backups,
        catalog: &Catalog,
        update: Update,
    ) -> Update {
        self.advance(backups);
        let full = update.full || !self.losses.is_stored(catalog);
        Update {
            expiry: Some(self.expiry),
            findings: Some(self.losses.findings.clone()),
            full,
            ..update
        }
    }

    /// After a commit: finds out what this version has lost. Returns whether the nodes have yet to hear of some of that.
    pub(super) async fn check(&mut self, catalog: &Catalog) -> Result<bool, Error> {
        if self.is_check_due || catalog.has_admitted_damage() {
            match self.check_quickly(catalog).await {
                // It stops no point. Each round checks again, until the object is served or lost.
                Err(error) if error.is_withheld() => self.is_check_due = true,
                checked => {
                    self.losses.note(catalog.sequence(), checked?);
                    self.is_check_due = false;
                }
            }
        }
        self.losses.follow(catalog).await?;
        if !self.losses.is_stored(catalog) {
            self.restart_pass();
        }
        Ok(self.losses.has_news())
    }

    async fn check_quickly(&mut self, catalog: &Catalog) -> Result<Checked, Error> {
        let (store, findings) = (catalog.store().patient(QUICK_PATIENCE), &self.losses.findings);
        let mut audit = Audit::by_requests(&store, findings, QUICK_OBJECTS);
        let checked = audit.check(catalog, findings.next_sample, QUICK_SAMPLE).await?;
        let is_suspect =
            !checked.lost.is_empty() || self.losses.has_gap() || catalog.has_admitted_damage();
        if !is_suspect || checked.is_complete {
            return Ok(checked);
        }
        let mut audit = Audit::by_listing(&store, findings).await?;
        audit.check(catalog, findings.next_sample, QUICK_SAMPLE).await
    }

    /// Between rounds, while the last one has committed. Returns whether a round is due.
    pub(super) fn tend(
        &mut self,
        backups: &Backups,
        catalog: &Catalog,
        newest: Option<PointId>,
    ) -> bool {
        self.advance(backups);
        let mut is_due = false;
        if let Some(ended) = self.running.try_join_next() {
            is_due = ended.is_ok_and(|passed| self.take(passed));
        } else if self.running.is_empty()
            && self.started.is_none_or(|at| at.elapsed() >= self.period())
        {
            self.start_pass(backups, catalog, newest);
        }
        let stored = catalog.head().expiry.as_ref().map(announced);
        is_due || !self.losses.is_stored(catalog) || stored != Some(announced(&self.expiry))
    }

    fn period(&self) -> Duration {
        let period =
            Duration::from_millis(expiry::period_ms(self.expiry.window.unwrap_or_default()));
        let was_outage = self.error.as_ref().is_some_and(|error| !error.is_damage());
        if was_outage { period.min(RETRY) } else { period }
    }

    fn start_pass(&mut self, backups: &Backups, catalog: &Catalog, newest: Option<PointId>) {
        let bytes = (self.period().as_secs().max(1) * SAMPLE_BYTES.0).min(SAMPLE_BYTES.1);
        let image = backups.broker.controller.image();
        let pass = Pass {
            catalog: catalog.clone(),
            collector: self.collector,
            expiry: self.expiry,
            pinned: image.restores.pending.values().map(|one| one.manifest).min(),
            findings: self.losses.findings.clone(),
            newest,
            // A failover is busy enough.
            sample: if self.has_passed {
                Budget { sections: SAMPLE_SECTIONS, bytes }
            } else {
                QUICK_SAMPLE
            },
        };
        self.started = Some(Instant::now());
        self.running.spawn(platform::task(pass.run()));
    }

    /// Returns whether a round is due.
    fn take(&mut self, passed: Passed) -> bool {
        if let Some(error) =
            passed.error.as_ref().filter(|error| Some(*error) != self.error.as_ref())
        {
            jangbu_log::warn!(%error, "garbage collection of the object store is incomplete");
        }
        (self.collector, self.error, self.locked) = (passed.collector, passed.error, passed.locked);
        (self.expiring, self.has_passed) = (passed.expiring.or(self.expiring), true);
        if let Some(verified) = passed.verified {
            self.unrestorable = self.losses.note_pass(verified);
        }
        passed.needs_round || self.losses.has_news()
    }
}

/// The window in force, and what will change. It does not move with the clock.
fn announced(expiry: &Expiry) -> (Option<Window>, Option<(Option<Window>, i64)>) {
    (expiry.window, expiry.announced.map(|change| (change.window, change.step_ms.signum())))
}
