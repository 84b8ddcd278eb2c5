//! Paces the scrub by this broker's configs and traffic. Changed settings apply to waits in progress.
//!
//! Not here: the rules, which an embedded store shares (the engine's `rules/scrub.rs`).

use std::time::Duration;

use jangbu_engine::rules::scrub::{Settings, WAIT_MAX};
use tokio::time::Instant;

use crate::Broker;
use jangbu_base::config::kafka::{SCRUB_INTERVAL, SCRUB_RATE};

/// The `jangbu.scrub.*` configs of this broker; `None` while the scrub is disabled.
pub(super) fn settings(broker: &Broker) -> Option<Settings> {
    let image = broker.controller.image();
    let value = |name| image.own_configs().number::<u64>(name).filter(|value| *value > 0);
    Some(Settings {
        rate: value(SCRUB_RATE)?,
        interval: Duration::from_millis(value(SCRUB_INTERVAL)?),
    })
}

/// Waits until the scrub is enabled and `delay` has passed since `since`.
pub(super) async fn wait(broker: &Broker, since: Instant, delay: impl Fn(Settings) -> Duration) {
    let mut changes = broker.controller.changes();
    loop {
        changes.mark_unchanged();
        let delay = settings(broker).map_or(WAIT_MAX, |settings| delay(settings).min(WAIT_MAX));
        if since.elapsed() >= delay {
            return;
        }
        tokio::select! {
            () = tokio::time::sleep_until(since + delay) => return,
            Ok(()) = changes.changed() => {}
        }
    }
}

/// Notes how old the last complete pass is now.
pub(super) fn note_pass(broker: &Broker, age: Duration) {
    broker.scrub.budget.lock().note_pass(age, Instant::now().into_std());
}

/// Counts a step that has just read `bytes` in the time `took`, and returns how long the next must wait.
pub(super) fn charge(broker: &Broker, bytes: u64, took: Duration) -> Duration {
    broker.scrub.count(|totals| totals.bytes += bytes);
    let Some(settings) = settings(broker) else { return Duration::ZERO };
    let traffic = (broker.engine.stats().appended_bytes, broker.metrics.disk_reads.get());
    broker.scrub.budget.lock().spend(settings, (bytes, took), traffic, Instant::now().into_std())
}
