//! In which order the scrub verifies a store, how fast it reads, and how long it pauses. No I/O.
//!
//! Not here: the checks (`maintenance/scrub.rs`).

use std::time::{Duration, Instant};

/// Startup has the disk to itself for this long, unless the interval is shorter.
pub const START_DELAY: Duration = Duration::from_secs(20);
/// The same when a pass was interrupted.
const RESUME_DELAY: Duration = Duration::from_secs(2);
/// How often the position is saved. A shorter pass writes nothing, so that an idle node stays idle.
pub const SAVE_EVERY: Duration = Duration::from_secs(5);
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
pub const WAIT_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);

/// The next thing to verify. Positions are ordered as a pass visits them. A `group` is the id of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Position {
    File { number: u64, offset: u64 },
    Entries { bucket: u64, group: u32, index: u64 },
    Compacted { group: u32, offset: i64 },
}

impl Position {
    /// Where a pass that has `resumed` there begins in an SST file; `None` if it is past it.
    pub fn in_file(resumed: Option<Self>, number: u64) -> Option<u64> {
        match resumed {
            Some(Self::File { number: at, offset }) if at == number => Some(offset),
            _ => (resumed < Some(Self::File { number, offset: 0 })).then_some(0),
        }
    }

    /// The same for the entries of a log in a bucket.
    pub fn in_bucket(resumed: Option<Self>, bucket: u64, group: u32) -> Option<u64> {
        match resumed {
            Some(Self::Entries { bucket: b, group: g, index }) if (b, g) == (bucket, group) => {
                Some(index)
            }
            _ => (resumed < Some(Self::Entries { bucket, group, index: 0 })).then_some(0),
        }
    }

    /// The same for the compacted batches of a log.
    pub fn in_compacted(resumed: Option<Self>, group: u32) -> Option<i64> {
        match resumed {
            Some(Self::Compacted { group: at, offset }) if at == group => Some(offset),
            _ => (resumed < Some(Self::Compacted { group, offset: 0 })).then_some(0),
        }
    }
}

/// The settings of a scrub that is enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Bytes per second; not 0.
    pub rate: u64,
    /// The longest pause between two passes.
    pub interval: Duration,
}

impl Settings {
    pub const DEFAULT: Self = Self { rate: 16 << 20, interval: Duration::from_hours(7 * 24) };

    fn time_for(self, bytes: u64) -> Duration {
        let seconds = bytes as f64 / self.rate as f64;
        Duration::try_from_secs_f64(seconds).map_or(WAIT_MAX, |time| time.min(WAIT_MAX))
    }

    /// The pause after a pass of this cost.
    pub fn pause(self, cost_bytes: u64) -> Duration {
        (self.time_for(cost_bytes) * PAUSE_FACTOR).max(PAUSE_MIN).min(self.interval)
    }

    /// The pause after a start, at least `delay` unless a pass was interrupted at a `position`. The last pass is of this `age`.
    pub fn first_pause(
        self,
        position: Option<Position>,
        cost_bytes: u64,
        age: Duration,
        delay: Duration,
    ) -> Duration {
        match position {
            Some(_) => RESUME_DELAY.min(self.interval),
            None => self.pause(cost_bytes).saturating_sub(age).max(delay.min(self.interval)),
        }
    }

    /// The time that a step is charged, its own included.
    fn charge(self, bytes: u64, took: Duration, is_busy: bool) -> Duration {
        let share = if is_busy { took + (took * BUSY_FACTOR).min(BUSY_PAUSE_MAX) } else { took };
        self.time_for(cost(bytes)).max(share)
    }
}

/// What a step that read `bytes` counts against the rate.
pub fn cost(bytes: u64) -> u64 {
    bytes.max(STEP_BYTES_MIN)
}

/// The scrub's share of the disk.
#[derive(Debug, Default)]
pub struct Budget {
    /// When the reads so far are paid for, and at which rate they were charged.
    paid_at: Option<(Instant, u64)>,
    /// When the node's traffic was last sampled, its bytes appended, and its disk reads.
    sample: Option<(Instant, u64, u64)>,
    is_busy: bool,
    /// The node's disk reads, and when they were last seen to rise.
    backlog: Option<(u64, Instant)>,
    /// A moment, and how old the last complete pass was then.
    last_pass: Option<(Instant, Duration)>,
}

impl Budget {
    /// Notes how old the last complete pass is `now`.
    pub fn note_pass(&mut self, age: Duration, now: Instant) {
        self.last_pass = Some((now, age));
    }

    /// The time that a step is charged so that a backlog has the disk; zero without one.
    fn backlog_charge(
        &mut self,
        settings: Settings,
        bytes: u64,
        reads: u64,
        now: Instant,
    ) -> Duration {
        if reads > self.backlog.map_or(0, |(before, _)| before) {
            self.backlog = Some((reads, now));
        }
        let has_backlog = self.backlog.is_some_and(|(_, at)| now - at < BACKLOG_TIME);
        let Some((at, age)) = self.last_pass.filter(|_| has_backlog) else { return Duration::ZERO };
        let until_due = settings.interval.saturating_sub(age.saturating_add(now - at));
        (settings.time_for(cost(bytes)) * BACKLOG_FACTOR).min(until_due)
    }

    /// Counts a step that has read `bytes` in the time `took`, and returns how long the next must wait. `appended` and `reads` are the
    /// totals of the bytes appended and of the reads from the disk.
    pub fn spend(
        &mut self,
        settings: Settings,
        (bytes, took): (u64, Duration),
        (appended, reads): (u64, u64),
        now: Instant,
    ) -> Duration {
        let (sampled, appended_before, reads_before) =
            *self.sample.get_or_insert((now, appended, reads));
        let seconds = (now - sampled).as_secs_f64();
        if seconds >= 1.0 {
            self.is_busy = appended.saturating_sub(appended_before) as f64 >= BUSY_BYTES * seconds
                || reads.saturating_sub(reads_before) as f64 >= BUSY_READS * seconds;
            self.sample = Some((now, appended, reads));
        }
        let paid_at = self.paid_at.filter(|(_, rate)| *rate == settings.rate);
        let owed = paid_at.map_or(Duration::ZERO, |(at, _)| at.saturating_duration_since(now));
        let yielded = self.backlog_charge(settings, bytes, reads, now);
        let owed =
            (owed + settings.charge(bytes, took, self.is_busy).max(yielded) - took).min(WAIT_MAX);
        self.paid_at = Some((now + owed, settings.rate));
        owed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULTS: Settings = Settings::DEFAULT;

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
            budget.spend(settings, (4 << 20, ms(50)), (appended, 0), start + ms(at))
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
            budget.spend(DEFAULTS, step, (0, reads), start + seconds(at)).as_millis()
        };
        assert_eq!(step(0, 0), 250);
        assert_eq!([step(1, 1), step(1, 6), step(1, 20)], [4000, 4000, 250]);
        assert_eq!([step(2, 99), step(3, 101)], [1000, 250]);
    }

    #[test]
    fn a_resumed_pass_skips_exactly_what_it_has_verified() {
        let at = Some(Position::Entries { bucket: 2, group: 5, index: 9 });
        let from = |bucket, group| Position::in_bucket(at, bucket, group);
        assert_eq!([from(1, 6), from(2, 4), from(2, 5)], [None, None, Some(9)]);
        assert_eq!([from(2, 6), from(3, 0)], [Some(0); 2]);
        assert_eq!((Position::in_file(at, 99), Position::in_compacted(at, 0)), (None, Some(0)));
    }
}
