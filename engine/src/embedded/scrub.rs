//! Finds damage before the application needs the data: in the background, or at once.
//!
//! A pass reads every SST file, then verifies the entries of each log bucket by bucket, and then the compacted batches.
//!
//! Invariant: a pass ends however fast the store is written to; what arrives behind its position waits for the next.
//!
//! Not here: the checks, their order and their pace, which are the broker's (`maintenance/scrub.rs`, `maintenance/rules/scrub.rs`).

use std::time::{Duration, Instant};

use super::error::{Error, RECOVERY, Result};
use super::store::{Shared, Store};
use super::upkeep::report;
use crate::clock::unsigned_ms;
use crate::encoding::rows::{join, words};
use crate::error::Error as EngineError;
use crate::ids::{Index, Offset};
use crate::log::PartitionLog;
use crate::log::logs::Engine;
use crate::maintenance::rules::scrub::{Budget, Position, SAVE_EVERY, START_DELAY, Settings, cost};
use crate::maintenance::scrub::files::SstFile;

/// The node value with the [`Progress`].
const PROGRESS: &str = "embedded.scrub";
/// The logs that an error names.
const NAMED_MAX: usize = 10;

impl Store {
    /// Verifies all stored records now, at full speed, as the background scrub does over time. Blocks.
    ///
    /// # Errors
    /// [`Error::Damaged`] if there is damage that the store cannot repair by itself; [`Error::Closed`], [`Error::Io`].
    pub fn scrub(&self) -> Result<()> {
        let shared = &*self.0.shared;
        let step = &mut |_, _, _| shared.stop.sleep(Duration::ZERO);
        let found = Pass::run(shared, None, step)?;
        let logs = self.damaged_logs();
        let named = logs.iter().take(NAMED_MAX).map(|name| format!("the log {name:?}"));
        let more =
            (logs.len() > NAMED_MAX).then(|| format!("{} more logs", logs.len() - NAMED_MAX));
        let damaged: Vec<_> = named.chain(more).chain(found.damaged_file).collect();
        if !damaged.is_empty() {
            return Err(Error::Damaged(format!(
                "found damage in {}; {RECOVERY}",
                damaged.join(", ")
            )));
        }
        found.failure.map_or(Ok(()), Err)
    }

    /// The names of the logs in which a read or the scrub has found damage, sorted. No I/O, so it suits a health check.
    #[must_use]
    pub fn damaged_logs(&self) -> Vec<String> {
        damaged_logs(&self.0.shared)
    }
}

fn damaged_logs(shared: &Shared) -> Vec<String> {
    shared.catalog.names_of(&shared.engine.damaged())
}

/// Runs until the store closes or fails.
pub(super) fn run(shared: &Shared) {
    let Some(settings) = shared.options.scrub() else { return };
    let mut progress = Progress::load(&shared.engine);
    let age = unsigned_ms()
        .checked_sub(progress.last_pass_ms)
        .map_or(Duration::MAX, Duration::from_millis);
    let mut pause = settings.first_pause(progress.position, progress.cost_bytes, age, START_DELAY);
    while shared.stop.sleep(pause) && !shared.engine.handle.core.is_closed() {
        match paced_pass(shared, settings, &mut progress) {
            Ok(Findings { failure: None, .. }) | Err(Error::Closed) => {}
            Ok(Findings { failure: Some(error), .. }) | Err(error) => {
                tracing::warn!(%error, "the scrub has skipped some data; will retry");
            }
        }
        let logs = damaged_logs(shared);
        if !logs.is_empty() {
            let (count, logs) = (logs.len(), &logs[..logs.len().min(NAMED_MAX)]);
            tracing::error!(count, ?logs, remedy = RECOVERY, "the store has damaged logs");
        }
        pause = settings.pause(progress.cost_bytes);
    }
}

fn paced_pass(shared: &Shared, settings: Settings, progress: &mut Progress) -> Result<Findings> {
    let (engine, resumed) = (&shared.engine, progress.position);
    let (mut budget, mut saved_at, mut is_stored) =
        (Budget::default(), Instant::now(), resumed.is_some());
    if resumed.is_none() {
        progress.cost_bytes = 0;
    }
    let found = Pass::run(shared, resumed, &mut |next, bytes, took| {
        progress.position = Some(next);
        progress.cost_bytes = progress.cost_bytes.saturating_add(cost(bytes));
        let traffic = (engine.stats().appended_bytes, 0);
        let pause = budget.spend(settings, (bytes, took), traffic, Instant::now());
        if saved_at.elapsed() + pause >= SAVE_EVERY {
            progress.save(engine);
            (saved_at, is_stored) = (Instant::now(), true);
        }
        shared.stop.sleep(pause)
    });
    if found.is_ok() {
        (progress.position, progress.last_pass_ms) = (None, unsigned_ms());
    }
    if is_stored || progress.position.is_some() {
        progress.save(engine);
    }
    found
}

/// How far the background scrub has come, stored so that a restart does not begin the pass again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Progress {
    /// `None` between passes.
    position: Option<Position>,
    /// What the current pass, or else the last one, has counted against the rate.
    cost_bytes: u64,
    /// When the last pass ended; 0 if none is known.
    last_pass_ms: u64,
}

impl Progress {
    /// A value that cannot be read only costs a new pass.
    fn load(engine: &Engine) -> Self {
        let stored = engine.node_value(PROGRESS).ok().flatten();
        stored.and_then(|stored| Self::decode(&stored)).unwrap_or_default()
    }

    fn save(self, engine: &Engine) {
        report("saving the position of the scrub", engine.set_node_value(PROGRESS, &self.encode()));
    }

    /// See `engine/FORMAT.md`.
    fn encode(self) -> Vec<u8> {
        let [phase, file, log, at] = match self.position {
            None => [0; 4],
            Some(Position::File { number, offset }) => [1, number, 0, offset],
            Some(Position::Entries { bucket, group, index }) => [2, bucket, group.into(), index],
            Some(Position::Compacted { group, offset }) => {
                [3, 0, group.into(), offset.cast_unsigned()]
            }
        };
        join([phase, file, log, at, self.cost_bytes, self.last_pass_ms])
    }

    fn decode(stored: &[u8]) -> Option<Self> {
        let [phase, file, log, at, cost_bytes, last_pass_ms] = words(stored)?;
        let group = u32::try_from(log).ok()?;
        let position = match phase {
            1 => Some(Position::File { number: file, offset: at }),
            2 => Some(Position::Entries { bucket: file, group, index: at }),
            3 => Some(Position::Compacted { group, offset: at.cast_signed() }),
            _ => None,
        };
        Some(Self { position, cost_bytes, last_pass_ms })
    }
}

/// What a pass has found beside the damaged logs, which the engine lists.
#[derive(Debug, Default)]
struct Findings {
    /// The first damaged file that holds metadata and has no intact copy.
    damaged_file: Option<String>,
    /// The first reason, other than damage, for which something was skipped.
    failure: Option<Error>,
}

/// Gets the position after each step, the bytes that it has read and the time that it took. Returns whether to go on.
type Stepped<'a> = dyn FnMut(Position, u64, Duration) -> bool + 'a;

struct Pass<'a, 'b> {
    engine: &'a Engine,
    stepped: &'a mut Stepped<'b>,
    step_begun: Instant,
    found: Findings,
}

impl Pass<'_, '_> {
    /// Verifies what lies behind `resumed`.
    fn run(
        shared: &Shared,
        resumed: Option<Position>,
        stepped: &mut Stepped<'_>,
    ) -> Result<Findings> {
        let engine = &shared.engine;
        let mut pass =
            Pass { engine, stepped, step_begun: Instant::now(), found: Findings::default() };
        pass.walk(resumed).map_err(|error| Error::within(&engine.handle, error))?;
        Ok(pass.found)
    }

    fn walk(&mut self, resumed: Option<Position>) -> crate::error::Result<()> {
        for file in self.engine.sst_files()? {
            if let Some(offset) = Position::in_file(resumed, file.number()) {
                self.file(file, offset)?;
            }
        }
        let logs = self.engine.open_logs()?;
        for bucket in self.engine.bucket_numbers() {
            for log in &logs {
                if let Some(from) = Position::in_bucket(resumed, bucket, log.id().0) {
                    self.entries(log, bucket, Index(from))?;
                }
            }
        }
        for log in logs.iter().filter(|log| log.settled().is_some()) {
            if let Some(from) = Position::in_compacted(resumed, log.id().0) {
                self.compacted(log, Offset(from))?;
            }
        }
        Ok(())
    }

    fn step(&mut self, next: Position, bytes: u64) -> crate::error::Result<()> {
        let goes_on = !self.engine.handle.core.is_closed()
            && (self.stepped)(next, bytes, self.step_begun.elapsed());
        self.step_begun = Instant::now();
        if goes_on { Ok(()) } else { Err(EngineError::Closed) }
    }

    /// Notes a check that has failed. The engine has recorded damage.
    fn skip(&mut self, error: EngineError) {
        if !matches!(error, EngineError::Corrupt { .. } | EngineError::Deleted(_)) {
            self.found.failure.get_or_insert(Error::within(&self.engine.handle, error));
        }
    }

    fn file(&mut self, mut file: SstFile, from: u64) -> crate::error::Result<()> {
        let (number, mut next) = (file.number(), Some(from));
        while let Some(offset) = next {
            let step = self.engine.scrub_file(&mut file, offset).unwrap_or_else(|error| {
                let error = Error::Io(format!("cannot verify the SST file {number}: {error}"));
                self.found.failure.get_or_insert(error);
                Default::default()
            });
            if let Some(damage) = step.damage {
                tracing::error!(
                    reason = damage.reason,
                    is_permanent = damage.is_permanent,
                    "the scrub has found damage"
                );
                self.found.damaged_file =
                    self.found.damaged_file.take().or(damage.is_permanent.then_some(damage.reason));
            }
            next = step.next;
            let position = next
                .map_or(Position::File { number: number + 1, offset: 0 }, |offset| {
                    Position::File { number, offset }
                });
            self.step(position, step.bytes)?;
        }
        Ok(())
    }

    fn entries(
        &mut self,
        log: &PartitionLog,
        bucket: u64,
        mut from: Index,
    ) -> crate::error::Result<()> {
        let end = Index(log.state().last.map_or(0, |last| last.index.0 + 1));
        let mut failed_at = None;
        while let Some(run) = log.entries_in_bucket(bucket, from).filter(|run| run.start < end) {
            let (start, until) = log.readable(run.start, run.end.min(end));
            if start > run.start {
                from = start;
                continue;
            }
            let bytes;
            (from, bytes) = match log.checksum(start, until) {
                Ok(Some(sum)) => (sum.end, sum.bytes),
                // Retention has purged it meanwhile.
                Ok(None) => (Index(start.0 + 1), 0),
                // The range is read again, without the fault that this has recorded.
                Err(EngineError::Corrupt { index, .. })
                    if failed_at.replace(index) != Some(index) =>
                {
                    (start, 0)
                }
                Err(EngineError::Corrupt { index, .. }) => (Index(index.max(start).0 + 1), 0),
                Err(error) => {
                    self.skip(error);
                    return Ok(());
                }
            };
            self.step(Position::Entries { bucket, group: log.id().0, index: from.0 }, bytes)?;
        }
        Ok(())
    }

    fn compacted(&mut self, log: &PartitionLog, mut from: Offset) -> crate::error::Result<()> {
        let end = log.settled().map_or(Offset(0), |compacted| compacted.next_offset);
        while from < end {
            let (bytes, next) = log.verify_compacted(from).unwrap_or_else(|error| {
                self.skip(error);
                (0, None)
            });
            from = next.unwrap_or(Offset(i64::MAX));
            self.step(Position::Compacted { group: log.id().0, offset: from.0 }, bytes)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_position_comes_back() {
        for position in [
            None,
            Some(Position::File { number: 1, offset: 2 }),
            Some(Position::Entries { bucket: 3, group: u32::MAX, index: 4 }),
            Some(Position::Compacted { group: 5, offset: i64::MAX }),
        ] {
            let progress = Progress { position, cost_bytes: 6, last_pass_ms: 7 };
            assert_eq!(Progress::decode(&progress.encode()), Some(progress));
        }
    }
}
