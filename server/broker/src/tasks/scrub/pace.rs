//! How fast the scrub reads and how long it pauses. Changed settings apply to waits in progress.

use std::time::Duration;

use tokio::time::Instant;

use crate::Broker;
use crate::state::scrub::Budget;
use jangbu_base::config::kafka::{SCRUB_INTERVAL, SCRUB_RATE};

/// What a step costs at least, for its seek.
const STEP_BYTES_MIN: u64 = 32 << 10;
/// The pause after a pass is this many times what the pass takes at the configured rate, ...
const PAUSE_FACTOR: u32 = 10;
/// ... and at least this.
const PAUSE_MIN: Duration = Duration::from_secs(60);
/// On a busy node a step is followed by a pause this many times as long, so that the scrub has about 3 % of the time, ...
const BUSY_FACTOR: u32 = 30;
/// ... but no longer than this, so that a pass also ends on a saturated disk.
const BUSY_PAUSE_MAX: Duration = Duration::from_secs(2);
/// A node is busy from this many bytes appended, or fetches read from the disk, per second.
const BUSY_BYTES: f64 = 1_048_576.0;
const BUSY_READS: f64 = 10.0;
/// While consumers read from the disk, the rate is divided by this, until the last complete pass is one interval old.
const BACKLOG_FACTOR: u32 = 16;
/// They count as reading for this long after a fetch, because slow ones pause between fetches.
const BACKLOG_TIME: Duration = Duration::from_secs(10);
/// Keeps deadlines within the range of the clock.
const WAIT_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);

/// The `jangbu.scrub.*` configs of this broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Settings {
    /// Bytes per second; not 0.
    rate: u64,
    pub(super) interval: Duration,
}

impl Settings {
    /// `None` while the scrub is disabled.
    pub(super) fn of(broker: &Broker) -> Option<Self> {
        let image = broker.controller.image();
        let value = |name| image.own_configs().number::<u64>(name).filter(|value| *value > 0);
        Some(Self {
            rate: value(SCRUB_RATE)?,
            interval: Duration::from_millis(value(SCRUB_INTERVAL)?),
        })
    }

    fn time_for(self, bytes: u64) -> Duration {
        let seconds = bytes as f64 / self.rate as f64;
        Duration::try_from_secs_f64(seconds).map_or(WAIT_MAX, |time| time.min(WAIT_MAX))
    }

    /// The pause after a pass of this cost.
    pub(super) fn pause(self, cost_bytes: u64) -> Duration {
        (self.time_for(cost_bytes) * PAUSE_FACTOR).max(PAUSE_MIN).min(self.interval)
    }

    /// The time that a step is charged, its own included.
    fn charge(self, bytes: u64, took: Duration, is_busy: bool) -> Duration {
        let share = if is_busy { took + (took * BUSY_FACTOR).min(BUSY_PAUSE_MAX) } else { took };
        self.time_for(cost(bytes)).max(share)
    }
}

/// What a step that read `bytes` counts against the rate.
pub(super) fn cost(bytes: u64) -> u64 {
    bytes.max(STEP_BYTES_MIN)
}

/// Waits until the scrub is enabled and `delay` has passed since `since`.
pub(super) async fn wait(broker: &Broker, since: Instant, delay: impl Fn(Settings) -> Duration) {
    let mut changes = broker.controller.changes();
    loop {
        changes.mark_unchanged();
        let delay = Settings::of(broker).map_or(WAIT_MAX, |settings| delay(settings).min(WAIT_MAX));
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
    broker.scrub.budget.lock().last_pass = Some((Instant::now(), age));
}

/// Counts a step that has just read `bytes` in the time `took`, and returns how long the next must wait.
pub(super) fn charge(broker: &Broker, bytes: u64, took: Duration) -> Duration {
    broker.scrub.count(|totals| totals.bytes += bytes);
    let Some(settings) = Settings::of(broker) else { return Duration::ZERO };
    let traffic = (broker.engine.stats().appended_bytes, broker.metrics.disk_reads.get());
    spend(&mut broker.scrub.budget.lock(), settings, (bytes, took), traffic, Instant::now())
}

/// The time that a step is charged so that a backlog has the disk; zero without one.
fn backlog_charge(
    budget: &mut Budget,
    settings: Settings,
    bytes: u64,
    reads: u64,
    now: Instant,
) -> Duration {
    if reads > budget.backlog.map_or(0, |(before, _)| before) {
        budget.backlog = Some((reads, now));
    }
    let has_backlog = budget.backlog.is_some_and(|(_, at)| now - at < BACKLOG_TIME);
    let Some((at, age)) = budget.last_pass.filter(|_| has_backlog) else { return Duration::ZERO };
    let until_due = settings.interval.saturating_sub(age.saturating_add(now - at));
    (settings.time_for(cost(bytes)) * BACKLOG_FACTOR).min(until_due)
}

fn spend(
    budget: &mut Budget,
    settings: Settings,
    (bytes, took): (u64, Duration),
    (appended, reads): (u64, u64),
    now: Instant,
) -> Duration {
    let (sampled, appended_before, reads_before) =
        *budget.sample.get_or_insert((now, appended, reads));
    let seconds = (now - sampled).as_secs_f64();
    if seconds >= 1.0 {
        budget.is_busy = appended.saturating_sub(appended_before) as f64 >= BUSY_BYTES * seconds
            || reads.saturating_sub(reads_before) as f64 >= BUSY_READS * seconds;
        budget.sample = Some((now, appended, reads));
    }
    let paid_at = budget.paid_at.filter(|(_, rate)| *rate == settings.rate);
    let owed = paid_at.map_or(Duration::ZERO, |(at, _)| at.saturating_duration_since(now));
    let yielded = backlog_charge(budget, settings, bytes, reads, now);
    let owed =
        (owed + settings.charge(bytes, took, budget.is_busy).max(yielded) - took).min(WAIT_MAX);
    budget.paid_at = Some((now + owed, settings.rate));
    owed
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULTS: Settings = Settings { rate: 16 << 20, interval: Duration::from_secs(604_800) };

    #[test]
    fn a_small_store_is_scrubbed_every_minute_and_a_large_one_after_the_interval() {
        assert_eq!(DEFAULTS.pause(20 << 20), PAUSE_MIN);
        assert_eq!(DEFAULTS.pause(1 << 30), Duration::from_secs(640));
        assert_eq!(DEFAULTS.pause(2 << 40), DEFAULTS.interval);
        assert_eq!(Settings { rate: 1, ..DEFAULTS }.pause(u64::MAX), DEFAULTS.interval);
    }

    #[test]
    fn steps_share_the_rate_and_yield_to_traffic() {
        let (mut budget, start, ms) = (Budget::default(), Instant::now(), Duration::from_millis);
        let mut step = |settings, appended, at| {
            spend(&mut budget, settings, (4 << 20, ms(50)), (appended, 0), start + ms(at))
        };
        assert_eq!(step(DEFAULTS, 0, 0), ms(200));
        assert_eq!(step(DEFAULTS, 0, 0), ms(400));
        assert_eq!(step(Settings { rate: 1 << 30, ..DEFAULTS }, 0, 0), ms(0));
        assert_eq!(step(DEFAULTS, 100 << 20, 1000), ms(1500));
    }

    #[test]
    fn steps_yield_to_a_slow_consumer_until_the_pass_is_due() {
        let (start, seconds) = (Instant::now(), Duration::from_secs);
        let age = DEFAULTS.interval - seconds(100);
        let mut budget = Budget { last_pass: Some((start, age)), ..Budget::default() };
        let mut step = |reads, at| {
            let step = (4 << 20, Duration::ZERO);
            spend(&mut budget, DEFAULTS, step, (0, reads), start + seconds(at)).as_millis()
        };
        assert_eq!(step(0, 0), 250);
        assert_eq!([step(1, 1), step(1, 6), step(1, 20)], [4000, 4000, 250]);
        assert_eq!([step(2, 99), step(3, 101)], [1000, 250]);
    }
}
