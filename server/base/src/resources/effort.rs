//! Chooses how much a node compresses at rest, by whether CPU time or the disk is short. No I/O and no clock.
//!
//! Flushes run at low priority, so they compress in time that nothing else wants. They stop compressing once they fall behind.
//!
//! Not here: the measurements (`server/broker/src/tasks/compression.rs`).

use std::time::Duration;

/// The time that one [`Load`] covers. Durations below count these.
pub const WINDOW: Duration = Duration::from_millis(200);
/// Bytes per second that one core compresses, and a rate whose cost is negligible.
const CORE_RATE: u64 = 250_000_000;
const LOW_RATE: u64 = 8_000_000;
/// Flushes compete with other work if they wait for a core this long, and for this part of the time that they run.
const FLUSH_WAIT_PERCENT_MIN: u64 = 15;
const FLUSH_WAIT_PART: u64 = 2;
/// A writer that waits for flushes does so for lack of CPU time if they are runnable this long.
const FLUSH_BUSY_PERCENT: u64 = 80;
/// Catching up starts beside traffic with this much of a core idle, and stops below that much, because it takes some itself.
const CATCH_UP_IDLE_PERCENT: (u64, u64) = (100, 40);
/// A disk is short if it is this busy with syncs so large that bandwidth sets their time, at less than this rate.
const SYNCING_PERCENT: u64 = 70;
const SYNC_BYTES_MIN: u64 = 256 << 10;
const SLOW_DISK_RATE: u64 = 120_000_000;
/// The bounds of the time for which a disk or CPU time counts as short, before that is tried again.
const HOLD_MIN: u32 = 16;
const HOLD_MAX: u32 = 128;
/// Compression before the sync is judged after this long.
const TRIAL: u32 = 2;
/// Catching up starts after CPU time could be spared for this long.
const CALM_MIN: u32 = 15;

/// How much is compressed on the way to the disk. The number is the value of `jangbu_compression_effort`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Effort {
    /// Nothing, until the load has passed.
    Deferred = 0,
    /// Batches when they are flushed.
    #[default]
    Normal = 1,
    /// Batches before the sync, which shrinks the journal too.
    Full = 2,
}

/// What a node did in one window. Rates are bytes per second.
#[derive(Debug, Clone, Copy, Default)]
pub struct Load {
    /// Before compression.
    pub append_rate: u64,
    pub fetch_rate: u64,
    /// Of all cores.
    pub cpu_percent: u64,
    /// For how long the flush threads ran, and waited for a core; 100 is one thread for the whole window.
    pub flush_percent: u64,
    pub flush_wait_percent: u64,
    /// Whether the writer waited for a flush.
    pub is_stalled: bool,
    pub syncing_percent: u64,
    /// What the syncs covered, and each on average.
    pub sync_rate: u64,
    pub sync_bytes: u64,
    pub is_space_short: bool,
}

impl Load {
    /// Whether flushes fell behind for lack of CPU time.
    fn is_flush_behind(&self) -> bool {
        let (ran, waited) = (self.flush_percent, self.flush_wait_percent);
        waited >= FLUSH_WAIT_PERCENT_MIN.max(ran / FLUSH_WAIT_PART)
            || (self.is_stalled && ran + waited >= FLUSH_BUSY_PERCENT)
    }

    fn is_disk_short(&self) -> bool {
        // Syncs also take long when their thread waits for a core.
        !self.is_flush_behind()
            && self.syncing_percent >= SYNCING_PERCENT
            && self.sync_bytes >= SYNC_BYTES_MIN
            && self.sync_rate * 100 / self.syncing_percent < SLOW_DISK_RATE
    }
}

#[derive(Debug, Default)]
pub struct Controller {
    cores: u64,
    effort: Effort,
    last: Load,
    /// Windows until the next trial, and how many that were the last time.
    hold: u32,
    backoff: u32,
    /// The highest recent rate without compression before the sync.
    plain_rate: u64,
    /// Windows until that compression is tried again, after it has lowered the rate.
    pause: u32,
    calm: u32,
    deferral: Deferral,
}

/// Keeps compression off after a flush has fallen behind, for longer each time.
#[derive(Debug, Default)]
struct Deferral {
    left: u32,
    backoff: u32,
    /// The mean append rate of about the last second, and what that was when the flush fell behind.
    rate: u64,
    behind_at: u64,
}

impl Deferral {
    /// Whether it lasts.
    fn observe(&mut self, load: &Load) -> bool {
        self.rate = (3 * self.rate + load.append_rate) / 4;
        self.left = self.left.saturating_sub(1);
        if self.rate < self.behind_at - self.behind_at / 3 {
            *self = Self { rate: self.rate, ..Self::default() };
        }
        if self.left == 0 && load.is_flush_behind() {
            self.backoff = (2 * self.backoff).clamp(HOLD_MIN, HOLD_MAX);
            (self.left, self.behind_at) = (self.backoff, self.rate);
        }
        self.left > 0
    }
}

impl Controller {
    pub fn new(cores: u64) -> Self {
        Self { cores: cores.max(1), ..Self::default() }
    }

    /// Whether what was left uncompressed should be compressed now.
    pub fn catches_up(&self) -> bool {
        self.calm >= CALM_MIN || self.last.is_space_short
    }

    /// The effort for the next window.
    pub fn observe(&mut self, load: Load) -> Effort {
        (self.hold, self.pause) = (self.hold.saturating_sub(1), self.pause.saturating_sub(1));
        let effort = self.choose(&load);
        self.effort = effort;
        let (to_start, to_continue) = CATCH_UP_IDLE_PERCENT;
        let needed = if self.catches_up() { to_continue } else { to_start.min(70 * self.cores) };
        let is_calm = load.append_rate + load.fetch_rate < LOW_RATE
            || (effort == Effort::Normal && self.idle_percent(&load) >= needed);
        self.calm = if is_calm { self.calm.saturating_add(1) } else { 0 };
        self.last = load;
        effort
    }

    fn choose(&mut self, load: &Load) -> Effort {
        let rate = load.append_rate.midpoint(self.last.append_rate);
        let is_deferred = self.deferral.observe(load);
        if load.is_space_short {
            return Effort::Full;
        }
        if rate < LOW_RATE {
            (self.hold, self.backoff, self.plain_rate, self.pause) = (0, 0, 0, 0);
            return Effort::Normal;
        }
        if self.effort != Effort::Full {
            self.plain_rate = rate.max(self.plain_rate - self.plain_rate / 32);
        } else if self.has_slowed_down(load, rate) {
            (self.hold, self.pause) = (0, self.backoff);
        }
        if self.pause == 0 && load.is_disk_short() && self.last.is_disk_short() {
            if self.hold == 0 || self.effort != Effort::Full {
                self.back_off();
            }
            return Effort::Full;
        }
        let spare = |load: &Load| self.idle_percent(load) + load.flush_percent;
        let spare = match self.last.cpu_percent {
            // The first window of a burst has no measurement.
            0 => spare(load),
            _ => spare(load).midpoint(spare(&self.last)),
        };
        match self.effort {
            Effort::Full if self.hold > 0 => Effort::Full,
            _ if is_deferred || spare < 100 * rate / CORE_RATE => Effort::Deferred,
            _ => Effort::Normal,
        }
    }

    /// 100 is one core.
    fn idle_percent(&self, load: &Load) -> u64 {
        100_u64.saturating_sub(load.cpu_percent) * self.cores
    }

    /// Compression before the sync is in series with it, and loses to a disk that is only a little short.
    fn has_slowed_down(&self, load: &Load, rate: u64) -> bool {
        self.hold + TRIAL <= self.backoff
            && !load.is_disk_short()
            && rate < self.plain_rate - self.plain_rate / 8
    }

    fn back_off(&mut self) {
        self.backoff = (2 * self.backoff).clamp(HOLD_MIN, HOLD_MAX);
        self.hold = self.backoff;
    }
}

#[cfg(test)]
mod tests;
