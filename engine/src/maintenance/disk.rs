//! The space budget of the data directory's file system, which admits every writer by priority.
//!
//! Invariants:
//! - A writer holds a [`Grant`] from its admission until the engine or Raft has its bytes.
//! - The ledger is never locked across I/O.
//! - The thresholds follow the volume's size at each measurement, and the engine's sizes soon after.
//! - A measurement that finds the directory gone stops the engine.
//!
//! Not here: the thresholds (`disk/limits.rs`, `disk/inodes.rs`), the accounting (`disk/ledger.rs`), the priority of a replica's appends
//! (`server/broker/src/space.rs`).

mod ballast;
pub mod cost;
mod inodes;
mod ledger;
mod limits;
mod shortage;
mod sizing;
mod volume;

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jangbu_panics::sync::Mutex;

pub use self::ballast::Ballast;
use self::ledger::{Ledger, Sample};
use self::limits::Limits;
pub use self::limits::Priority;
pub use self::shortage::{NEARLY_FULL, Shortage};
pub use self::sizing::Sizing;
pub use self::volume::{Inodes, Volume, volume};
use crate::error::Error;
use crate::log::logs::Engine;

/// Operators' log filters name it.
const LOG_TARGET: &str = "jangbu_server::resources::disk";
/// The time between measurements, ...
pub const PERIOD: Duration = Duration::from_millis(250);
/// ... and while a writer waits for disk space.
pub const RETRY: Duration = Duration::from_millis(10);
/// Writers check at most this often whether another program has filled the disk, ...
const CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// ... and this often while their own writes need no free space.
const OVERWRITE_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How long a step of background work waits for disk space.
pub const STEP_PATIENCE: Duration = Duration::from_millis(200);
const STEP_BYTES_MIN: u64 = 4 << 10;
/// The disk counts as pressed for this long after a writer found no space.
const PRESSED_AFTER_DENIAL: Duration = Duration::from_secs(2);
/// For this long after a release, the ballast keeps what a restart needs: the program that filled the disk may still be writing.
const RELEASE_PAUSE: Duration = Duration::from_secs(2);
/// The ballast keeps its peak size for this long.
const BALLAST_HOLD: Duration = Duration::from_secs(30);
/// At most one refusal is logged in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The engine is resized when the volume's size has changed by this part, ...
const RESIZE_PART: u64 = 8;
/// ... at most this often. On ZFS the size changes all the time.
const RESIZE_INTERVAL: Duration = Duration::from_secs(10);

/// Space for one write.
#[derive(Debug)]
#[must_use = "the space is held only until the grant is dropped"]
pub struct Grant {
    ledger: Arc<Mutex<Ledger>>,
    bytes: u64,
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.ledger.lock().give_back(self.bytes);
    }
}

/// Lets something happen at most once per interval.
#[derive(Debug, Default)]
struct Pacer(Mutex<Option<Instant>>);

impl Pacer {
    fn is_due(&self, interval: Duration) -> bool {
        let (now, mut last) = (Instant::now(), self.0.lock());
        let is_due = last.is_none_or(|last| now >= last + interval);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

/// The size that the ballast should have, and when that much was last needed.
#[derive(Debug)]
struct Wanted {
    bytes: u64,
    since: Instant,
    /// When it last gave up space to a full disk.
    released: Option<Instant>,
}

/// The space budget of a data directory.
#[derive(Debug)]
pub struct Budget {
    /// Leads through the handle of `engine`, if there is one.
    dir: PathBuf,
    volume: fn(&Path) -> io::Result<Volume>,
    sizing: Sizing,
    /// The size of the volume that the engine's sizes are for.
    engine_total: AtomicU64,
    /// Without one, nothing is pending and there is no ballast.
    engine: Option<Engine>,
    ledger: Arc<Mutex<Ledger>>,
    /// Locked for the whole of a measurement.
    ballast_wanted: Mutex<Wanted>,
    refused: AtomicU64,
    checks: Pacer,
    retries: Pacer,
    growths: Pacer,
    refusal_log: Pacer,
    ballast_log: Pacer,
    resizes: Pacer,
}

fn is_recent(denial: Option<Instant>) -> bool {
    denial.is_some_and(|at| at.elapsed() < PRESSED_AFTER_DENIAL)
}

impl Budget {
    /// The budget for `engine` in `dir`. The engine has the [options](Sizing::options) for the present volume. Allocates the
    /// ballast. `volume` measures the file system, which a simulation replaces.
    pub fn new(
        dir: PathBuf,
        sizing: Sizing,
        engine: Option<Engine>,
        volume: fn(&Path) -> io::Result<Volume>,
    ) -> Self {
        let dir = engine.as_ref().map_or(dir, |engine| engine.directory().to_owned());
        let total = volume(&dir).unwrap_or_default().total;
        let limits = sizing.limits(total);
        let disk = Self {
            dir,
            volume,
            sizing,
            engine_total: AtomicU64::new(total),
            ballast_wanted: Mutex::new(Wanted {
                bytes: limits.ballast,
                since: Instant::now(),
                released: None,
            }),
            engine,
            ledger: Arc::new(Mutex::new(Ledger::new(limits, Instant::now()))),
            refused: AtomicU64::new(0),
            checks: Pacer::default(),
            retries: Pacer::default(),
            growths: Pacer::default(),
            refusal_log: Pacer::default(),
            ballast_log: Pacer::default(),
            resizes: Pacer::default(),
        };
        disk.look();
        disk
    }

    /// Measures the disk and adjusts the ballast.
    pub fn look(&self) {
        self.measure(&mut self.ballast_wanted.lock());
    }

    /// Stops the engine if its directory is gone. Returns whether it is still there.
    pub(crate) fn check_directory(&self) -> bool {
        let Some(core) = self.engine.as_ref().map(|engine| &engine.handle.core) else {
            return true;
        };
        core.abandon_lost_directory().map(|loss| core.fail(&loss)).is_none()
    }

    fn measure(&self, ballast_wanted: &mut Wanted) {
        if !self.check_directory() {
            return;
        }
        let begun = Instant::now();
        // In this order, so that a flush in between is counted twice rather than missed.
        let pending = self.engine.as_ref().map_or(0, Engine::pending_write_bytes);
        let volume = match (self.volume)(&self.dir) {
            Ok(found) => found,
            Err(error) => {
                return tracing::warn!(target: LOG_TARGET, %error, "cannot determine the free space in the data directory");
            }
        };
        let mut sample = Sample { volume, pending, ballast: Ballast::of(&self.dir).bytes() };
        let limits = self.sizing.limits(volume.total);
        if let Some(inodes) = sample.volume.inodes.as_mut().filter(|_| self.engine.is_some()) {
            self.adjust_inode_ballast(inodes);
        }
        self.adjust_ballast(&mut sample, &limits, ballast_wanted);
        let working = self.engine.as_ref().map_or(0, Engine::working_space_bytes);
        let mut ledger = self.ledger.lock();
        ledger.limits = limits;
        ledger.limits.working = working;
        let was_short = ledger.short_since.is_some();
        ledger.measured(sample, begun, Instant::now());
        let is_short = ledger.short_since.is_some();
        drop(ledger);
        let (free, reserve) = (sample.volume.free, limits.reserve);
        let free_inodes = sample.volume.inodes.map(|inodes| inodes.free);
        if is_short && !was_short {
            tracing::warn!(target: LOG_TARGET,
                free,
                pending,
                reserve,
                free_inodes,
                hint = "free up space or lower the reserve, which is --disk-reserve on a broker",
                "the disk is nearly full; rejecting writes"
            );
        } else if was_short && !is_short {
            tracing::info!(target: LOG_TARGET, free, reserve, "disk space recovered; accepting writes");
        }
    }

    fn adjust_inode_ballast(&self, inodes: &mut Inodes) {
        let ballast = Ballast::of(&self.dir);
        let adjusted = ballast.inodes().and_then(|held| {
            let target = inodes::ballast_target(*inodes, held);
            if target != held {
                ballast.set_inodes(target)?;
                inodes.free = (inodes.free.saturating_add(held)).saturating_sub(target);
            }
            Ok(())
        });
        if let Err(error) = adjusted
            && self.ballast_log.is_due(LOG_INTERVAL)
        {
            tracing::warn!(target: LOG_TARGET, %error, "cannot adjust the ballast's inodes; will retry");
        }
    }

    fn adjust_ballast(&self, sample: &mut Sample, limits: &Limits, wanted: &mut Wanted) {
        let Sample { volume: Volume { total, free, .. }, pending, ballast: held } = *sample;
        let Some(engine) = &self.engine else { return };
        // The volume may have shrunk.
        wanted.bytes = wanted.bytes.min(Limits::ballast_bound(total));
        let unflushed = self.ledger.lock().unflushed(pending);
        let needed = limits.ballast_needed(total, unflushed, engine.compaction_space_bytes());
        let may_grow =
            needed.saturating_sub(wanted.bytes) <= self.room(Priority::Records).min(free);
        if may_grow && (needed >= wanted.bytes || wanted.since.elapsed() >= BALLAST_HOLD) {
            *wanted = Wanted { bytes: needed, since: Instant::now(), ..*wanted };
        }
        let (released, wanted) = (&mut wanted.released, wanted.bytes);
        let mut target = limits.ballast_target(held, wanted, free, pending);
        if released.is_some_and(|at| at.elapsed() < RELEASE_PAUSE) {
            target = target.max(limits.restart_bytes(pending).min(held));
        }
        if target == held || (target != wanted && target.abs_diff(held) < held / 64) {
            return;
        }
        match Ballast::of(&self.dir).resize(target) {
            Ok(()) => {
                (sample.volume.free, sample.ballast) =
                    ((free + held).saturating_sub(target), target);
                if target < held.min(wanted) {
                    *released = Some(Instant::now());
                    if self.ballast_log.is_due(LOG_INTERVAL) {
                        tracing::warn!(target: LOG_TARGET,
                            free,
                            left = target,
                            "the disk is full; releasing ballast"
                        );
                    }
                }
            }
            Err(error) if self.ballast_log.is_due(LOG_INTERVAL) => {
                tracing::warn!(target: LOG_TARGET, %error, "cannot resize the ballast file; will retry");
            }
            Err(_) => {}
        }
    }

    /// Gives the engine the sizes for a volume that has grown or shrunk, once there is space to reopen it. Blocks.
    pub fn resize_engine(&self) {
        let (total, before) = (self.total_bytes(), self.engine_total.load(Ordering::Relaxed));
        let is_due = total.abs_diff(before) > before / RESIZE_PART
            && self.room(Priority::Quorum) > 0
            && self.resizes.is_due(RESIZE_INTERVAL);
        let Some(engine) = self.engine.as_ref().filter(|_| is_due) else { return };
        match engine.resize(&self.sizing.options(total)) {
            Ok(true) => {
                self.engine_total.store(total, Ordering::Relaxed);
                tracing::info!(target: LOG_TARGET,
                    before,
                    total,
                    "the volume was resized; adjusted the storage engine"
                );
            }
            Ok(false) | Err(Error::Closed) => {}
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, %error, "cannot adjust the storage engine to the volume")
            }
        }
    }

    /// Releases ballast if another program has filled the disk since the last measurement. Cheap enough for every write.
    pub fn check(&self) {
        let overwrites = |engine: &Engine| engine.handle.core.overwrites.load(Ordering::Relaxed);
        let overwrites = self.engine.as_ref().is_some_and(overwrites);
        if !self.checks.is_due(if overwrites { OVERWRITE_CHECK_INTERVAL } else { CHECK_INTERVAL }) {
            return;
        }
        let Ok(found) = (self.volume)(&self.dir) else { return };
        let last = self.ledger.lock().sample.volume;
        let inodes = found.inodes.zip(last.inodes);
        if found.free < last.free / 2
            || inodes.is_some_and(|(found, last)| found.free < last.free / 2)
        {
            self.look();
        }
    }

    /// The space to ask for a batch in its stored form. In a `keyed` topic on a nearly full disk this decompresses it.
    pub fn cost_of(&self, batch: &[u8], keyed: bool) -> u64 {
        cost::of_batch(batch, keyed, || self.ledger.lock().measured_available(Priority::Upkeep))
    }

    /// Takes `bytes` from the budget.
    ///
    /// # Errors
    /// [`Shortage`]. A caller that gives up reports it to [`Budget::refuse`].
    pub fn admit(&self, priority: Priority, bytes: u64) -> Result<Grant, Shortage> {
        self.check();
        if self.ledger.lock().take(priority, bytes) {
            self.grow_ballast();
            return Ok(self.grant(bytes));
        }
        let has_returns = self.ledger.lock().has_returns();
        if has_returns
            && self.retries.is_due(RETRY)
            && let Some(mut wanted) = self.ballast_wanted.try_lock()
        {
            self.measure(&mut wanted);
        }
        let mut ledger = self.ledger.lock();
        if ledger.take(priority, bytes) {
            return Ok(self.grant(bytes));
        }
        ledger.denied_at = Some(Instant::now());
        if bytes > ledger.measured_available(Priority::Cleaner) {
            ledger.too_large_at = ledger.denied_at;
        }
        Err(Shortage::of(&ledger, priority, bytes))
    }

    /// Takes `bytes` for several batches of records at once, if they fit above the reserve. `None` does not count as a shortage,
    /// because each batch may still get its own space from [`Budget::admit`].
    #[must_use]
    pub fn admit_together(&self, bytes: u64) -> Option<Grant> {
        self.check();
        let mut ledger = self.ledger.lock();
        if bytes > ledger.available(Priority::Records) || !ledger.take(Priority::Records, bytes) {
            return None;
        }
        drop(ledger);
        self.grow_ballast();
        Some(self.grant(bytes))
    }

    /// For `bytes` that the ledger has granted.
    fn grant(&self, bytes: u64) -> Grant {
        Grant { ledger: Arc::clone(&self.ledger), bytes }
    }

    /// A burst must not wait for the next measurement: a kill may come first.
    fn grow_ballast(&self) {
        let is_needed = self.engine.is_some() && self.ledger.lock().has_outgrown_ballast();
        if is_needed
            && self.growths.is_due(RETRY)
            && let Some(mut wanted) = self.ballast_wanted.try_lock()
        {
            self.measure(&mut wanted);
        }
    }

    /// Whether background work should wait before it asks for more. Grants count for a while after their return, so quick steps would
    /// leave no space for clients.
    pub fn is_contended(&self) -> bool {
        self.ledger.lock().is_contended()
    }

    /// How much a step of background work may read, at most `bytes_max`, if it writes up to `factor` times that; and how long it should
    /// wait for that space.
    pub fn size_step(&self, priority: Priority, bytes_max: u64, factor: u64) -> (u64, Duration) {
        let available = self.ledger.lock().measured_available(priority);
        let bytes = (available / 4 / factor).max(STEP_BYTES_MIN).min(bytes_max);
        // Waiting helps only if other grants are in the way.
        let can_fit =
            available >= bytes * factor && !(priority == Priority::Records && self.is_short());
        (bytes, if can_fit { STEP_PATIENCE } else { Duration::ZERO })
    }

    /// Counts a refused write and logs it, at a limited rate. Returns the message for its sender.
    pub fn refuse(&self, writer: impl Display, cause: impl Display) -> String {
        let total = self.refused.fetch_add(1, Ordering::Relaxed) + 1;
        if self.refusal_log.is_due(LOG_INTERVAL) {
            tracing::warn!(target: LOG_TARGET, %writer, %cause, total, "write refused for lack of disk space");
        }
        cause.to_string()
    }

    /// The bytes that a writer may use now.
    pub fn room(&self, priority: Priority) -> u64 {
        self.ledger.lock().available(priority)
    }

    /// The bytes that the next step of reclamation may write. Measures the disk.
    pub fn reclaim_room(&self) -> u64 {
        self.look();
        let ledger = self.ledger.lock();
        // Reclamation holds no grant, so it leaves half of what others may take meanwhile.
        ledger.available(Priority::Upkeep) - ledger.available(Priority::Cleaner) / 2
    }

    /// Whether records are refused.
    pub fn is_short(&self) -> bool {
        self.ledger.lock().short_since.is_some()
    }

    /// Whether records are refused, or a write has just been too large for the space that is left.
    pub fn is_refusing(&self) -> bool {
        let ledger = self.ledger.lock();
        ledger.short_since.is_some() || is_recent(ledger.too_large_at)
    }

    /// Whether writes are refused or delayed, or soon will be.
    pub fn is_pressed(&self) -> bool {
        let ledger = self.ledger.lock();
        ledger.measured_available(Priority::Records) <= ledger.limits.reserve / 2
            || is_recent(ledger.denied_at)
    }

    /// The size of the ballast file.
    pub fn ballast_bytes(&self) -> u64 {
        self.ledger.lock().sample.ballast
    }

    /// Writes refused since the start.
    pub fn refused_writes(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Free bytes below which records are refused.
    pub fn reserve_bytes(&self) -> u64 {
        self.ledger.lock().limits.reserve
    }

    /// Bytes of the file system; 0 if it has no limit, and then so are the free bytes and the reserve.
    pub fn total_bytes(&self) -> u64 {
        self.ledger.lock().sample.volume.total
    }

    /// Bytes of it that were free at the last measurement.
    pub fn free_bytes(&self) -> u64 {
        self.ledger.lock().sample.volume.free
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;

    #[test]
    fn batches_that_do_not_fit_together_are_no_shortage() {
        let sizing = Sizing { engine: Options::default(), reserve: None };
        let half_full = |_: &Path| -> io::Result<Volume> {
            Ok(Volume { total: 64 << 30, free: 32 << 30, ..Volume::default() })
        };
        let budget = Budget::new(PathBuf::from("missing"), sizing, None, half_full);
        assert!(budget.admit_together(48 << 30).is_none());
        assert!(!budget.is_refusing());
        assert!(!budget.is_pressed());
        let available = budget.room(Priority::Records);
        let _grant = budget.admit_together(1 << 20).unwrap();
        assert_eq!(budget.room(Priority::Records), available - (1 << 20));
    }
}
