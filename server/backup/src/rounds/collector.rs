//! Runs the garbage collector beside the rounds, one pass at a time.

use std::time::Duration;

use jangbu_base::platform;
use jangbu_broker::now_ms;
use jangbu_remote::catalog::Catalog;
use jangbu_remote::gc::{Collector, Policy};
use tokio::task::JoinSet;
use tokio::time::Instant;

const PERIOD_MAX: Duration = Duration::from_secs(3600);
const PASSES_PER_WINDOW: u64 = 8;
const RETRY: Duration = Duration::from_secs(60);

/// Dropping it cancels the pass.
#[derive(Default)]
pub(super) struct Schedule {
    collector: Collector,
    running: JoinSet<(Collector, Vec<jangbu_remote::Error>)>,
    started: Option<Instant>,
    /// Why the last pass failed or was incomplete.
    pub(super) error: Option<jangbu_remote::Error>,
}

impl Schedule {
    /// Takes the result of a finished pass. Returns the damage that it found.
    pub(super) fn reap(&mut self) -> Vec<jangbu_remote::Error> {
        let Some(Ok((collector, errors))) = self.running.try_join_next() else { return Vec::new() };
        (self.collector, self.error) = (collector, errors.first().cloned());
        errors.into_iter().filter(jangbu_remote::Error::is_damage).collect()
    }

    pub(super) fn start_if_due(
        &mut self,
        catalog: &Catalog,
        retention_ms: u64,
        pinned: Option<u64>,
    ) {
        let was_outage = self.error.as_ref().is_some_and(|error| !error.is_damage());
        let period = Duration::from_millis(retention_ms / PASSES_PER_WINDOW);
        let period = period.min(if was_outage { RETRY } else { PERIOD_MAX });
        if !self.running.is_empty() || self.started.is_some_and(|at| at.elapsed() < period) {
            return;
        }
        self.started = Some(Instant::now());
        let (mut collector, catalog) = (self.collector, catalog.clone());
        self.running.spawn(platform::task(async move {
            let policy = Policy { now_ms: now_ms(), retention_ms, pinned };
            let errors = match collector.collect(&catalog, policy).await {
                Ok(report) => {
                    let (points, objects, bytes) = (report.points, report.objects, report.bytes);
                    jangbu_log::debug!(points, objects, bytes, "deleted expired backups");
                    report.damage
                }
                Err(error) => vec![error],
            };
            if let Some(error) = errors.first() {
                jangbu_log::warn!(%error, "garbage collection of the object store is incomplete");
            }
            (collector, errors)
        }));
    }
}
