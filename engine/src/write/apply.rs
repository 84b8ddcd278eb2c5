//! Hands durable write groups to RocksDB, and then lets readers find them there.
//!
//! While the memtables are over their bound, this waits for a flush, and the queue holds the callers back: RocksDB itself never does.
//!
//! Invariant: [`Effects`] take place in the order of their groups, and only once RocksDB has the rows.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use jangbu_panics::sync::Mutex;

use crate::encoding::faults::Fault;
use crate::encoding::keys::BucketId;
use crate::encoding::rows::Segment;
use crate::error::{Error, Result};
use crate::metrics::histogram::nanos;
use crate::state::partition::Partition;
use crate::store::db::Db;
use crate::write::core::{Core, Reading};

/// How often a flush that is waited for is looked at.
const FLUSH_POLL: Duration = Duration::from_millis(1);

/// What follows once RocksDB has a write group.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The logs that it changes, and the numbers of the commands up to which RocksDB then has them.
    pub(super) commands: Vec<(Arc<Partition>, u64)>,
    /// Buckets whose flush is due.
    pub(super) flushes: Vec<BucketId>,
    /// For a relocation, the new segments of its log and the entries that it has moved.
    pub(super) relocated: Option<(Vec<Segment>, Fault)>,
}

/// The write groups that are in the journal and not yet in RocksDB.
#[derive(Debug, Default)]
pub(crate) struct Unapplied {
    /// With the last sequence number of each.
    groups: Mutex<VecDeque<(u64, Effects)>>,
    /// Held while applying. The number of RocksDB's background errors that have been seen.
    errors: Mutex<u64>,
}

impl Unapplied {
    pub(super) fn push(&self, last: u64, effects: Effects) {
        self.groups.lock().push_back((last, effects));
    }
}

/// Applies all durable groups, and reopens the store for that if a compaction has failed. A failure stops the engine.
///
/// The caller must not hold the database.
pub(super) fn durable(core: &Core) -> Result<()> {
    let attempt = |db: Option<Reading<'_>>| with(core, &*db.ok_or(Error::Closed)?);
    let result = attempt(core.database()).or_else(|_| attempt(core.writable()));
    result.inspect_err(|error| core.fail(error))
}

/// Applies all durable groups.
pub(super) fn with(core: &Core, db: &Db) -> Result<()> {
    core.failure().map_or(Ok(()), Err)?;
    let mut errors = core.unapplied.errors.lock();
    let applied = db.apply(|| wait_for_flushes(core, db, &mut errors))?;
    let mut flushes = Vec::new();
    loop {
        let next = core.unapplied.groups.lock().pop_front_if(|(last, _)| *last <= applied);
        let Some((_, mut effects)) = next else { break };
        flushes.append(&mut effects.flushes);
        publish(effects);
    }
    core.tail_cache.evict(&core.read_cache);
    flushes.into_iter().try_for_each(|id| db.flush_bucket(id)).inspect_err(|error| {
        if db.failed_compaction().is_none() {
            core.fail(error);
        }
    })
}

/// Lets readers find a group's entries in RocksDB, and the tail cache drop them.
fn publish(Effects { commands, mut relocated, .. }: Effects) {
    for (partition, seq) in commands {
        if let Some((segments, moved)) = relocated.take() {
            *partition.segments.lock() = segments;
            let mut state = partition.state.lock();
            state.generation += 1;
            state.faults.remove(&moved);
            partition.is_relocating.store(false, Ordering::Release);
        }
        partition.state.lock().written(seq);
    }
}

/// Waits while the memtables are over their bound and one of them is on its way to disk. When none is, the write itself makes
/// RocksDB begin a flush; and after an error it tells whether writing can go on.
fn wait_for_flushes(core: &Core, db: &Db, errors: &mut u64) {
    let is_over = || db.memtables_bytes() > core.sizes.memtables_bytes_max();
    if !is_over() {
        return;
    }
    let (begun, buckets) = (Instant::now(), core.buckets.lock().ids());
    core.flush_wait.measure(|| {
        while is_over() && db.is_flushing(&buckets) {
            if std::mem::replace(errors, db.background_errors()) != *errors {
                break;
            }
            std::thread::sleep(FLUSH_POLL);
        }
    });
    core.counters.flush_wait_nanos.fetch_add(nanos(begun.elapsed()), Ordering::Relaxed);
}
