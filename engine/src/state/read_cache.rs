//! The read cache: runs of verified, decompressed batches that the consumers of all logs share.
//!
//! A run moves through FIFO queues: prefetched, waiting if its consumer is slow, served, and evicted, where only its range is
//! remembered. The capacity for served runs follows the reuse distance, which is the bytes served between a run's first use and a
//! later one. A lone consumer leaves it at the minimum. Waiting runs may take the rest of the limit, and at least half of it.
//! The extent cache borrows what all runs leave.
//!
//! Invariant: a run is returned only for the [`Version`] of the log in which it was read.
//!
//! Not here: what is read (`log/shared_read.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jangbu_panics::sync::Mutex;

use crate::encoding::entry::Entry;
use crate::ids::Offset;
use crate::store::payload::extents::Extents;

/// The capacity without reuse, unless the limit is lower.
const CAPACITY_MIN: usize = 4 << 20;
const DEFAULT_LIMIT: usize = 16 << 20;
/// What a batch and a run cost beside the payloads.
const BATCH_BYTES: usize = 128;
const RUN_BYTES: usize = 384;
const EVICTED_MAX: usize = 8192;
/// After this time a prefetched run is waiting, and leaves the prefetch budget to faster consumers.
const PREFETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time it counts as served, so that it can be evicted.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Consecutive batches of one log.
pub(crate) type Run = Arc<Vec<Entry>>;

/// Within one version, a log changes only by appends and by moves of its start offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    /// Unlike a partition id, never reused.
    pub(crate) log: u64,
    pub(crate) changes: u64,
}

/// A log, and the first offset that a run covers.
type Key = (u64, Offset);

#[derive(Debug)]
struct Slot {
    version: Version,
    end: Offset,
    bytes: usize,
    /// `None` once evicted.
    run: Option<Run>,
    /// `None` once served.
    prefetched_at: Option<Instant>,
    is_waiting: bool,
    /// Its key in the queue that it is in.
    position: u64,
}

#[derive(Debug, Default)]
struct Queue {
    keys: BTreeMap<u64, Key>,
    bytes: usize,
    /// The bytes that have ever entered.
    end: u64,
}

impl Queue {
    fn push(&mut self, key: Key, slot: &mut Slot) {
        slot.position = self.end;
        self.keys.insert(self.end, key);
        self.end += slot.bytes as u64;
        self.bytes += slot.bytes;
    }

    fn remove(&mut self, slot: &Slot) {
        self.keys.remove(&slot.position);
        self.bytes -= slot.bytes;
    }

    fn oldest(&self) -> Option<Key> {
        self.keys.values().next().copied()
    }
}

#[derive(Debug, Default)]
struct Runs {
    slots: BTreeMap<Key, Slot>,
    prefetched: Queue,
    waiting: Queue,
    served: Queue,
    /// By the positions that they had in `served`.
    evicted: BTreeMap<u64, Key>,
    bytes_max: usize,
    /// The longest reuse distance of this period and of the last.
    distances: [usize; 2],
    /// Whether anything was looked up in this period.
    is_used: bool,
}

impl Runs {
    fn remove(&mut self, key: Key) -> Option<Run> {
        let slot = self.slots.remove(&key)?;
        match (&slot.run, slot.prefetched_at) {
            (None, _) => _ = self.evicted.remove(&slot.position),
            (_, Some(_)) if slot.is_waiting => self.waiting.remove(&slot),
            (_, Some(_)) => self.prefetched.remove(&slot),
            (_, None) => self.served.remove(&slot),
        }
        slot.run
    }

    fn mark_served(&mut self, key: Key) {
        if let Some(slot) = self.slots.get_mut(&key)
            && slot.prefetched_at.take().is_some()
        {
            let queue = if slot.is_waiting { &mut self.waiting } else { &mut self.prefetched };
            queue.remove(slot);
            self.served.push(key, slot);
        }
    }

    /// Moves unserved runs on as they age, and keeps the waiting ones within `waiting_bytes_max`.
    fn expire(&mut self, now: Instant, waiting_bytes_max: usize) {
        let is_older = |slot: &Slot, age: Duration| {
            slot.prefetched_at.is_some_and(|since| now.duration_since(since) >= age)
        };
        while let Some(key) = self.prefetched.oldest()
            && let Some(slot) = self.slots.get_mut(&key)
            && is_older(slot, PREFETCH_TIMEOUT)
        {
            self.prefetched.remove(slot);
            self.waiting.push(key, slot);
            slot.is_waiting = true;
        }
        while let Some(key) = self.waiting.oldest()
            && let Some(slot) = self.slots.get(&key)
            && (self.waiting.bytes > waiting_bytes_max || is_older(slot, WAIT_TIMEOUT))
        {
            self.mark_served(key);
        }
    }

    fn unused_bytes(&self) -> usize {
        self.bytes_max.saturating_sub(self.waiting.bytes + self.served.bytes)
    }

    /// Returns what it evicts, to be freed without the lock.
    fn evict(&mut self, now: Instant) -> Vec<Run> {
        let distance = self.distances[0].max(self.distances[1]);
        let capacity = distance.saturating_mul(2).max(CAPACITY_MIN).min(self.bytes_max);
        self.expire(now, (self.bytes_max - capacity).max(self.bytes_max / 2));
        let capacity = capacity.min(self.bytes_max - self.waiting.bytes);
        let mut freed = Vec::new();
        while self.served.bytes > capacity
            && let Some(key) = self.served.oldest()
            && let Some(slot) = self.slots.get_mut(&key)
        {
            self.served.remove(slot);
            self.evicted.insert(slot.position, key);
            freed.extend(slot.run.take());
        }
        while self.evicted.len() > EVICTED_MAX
            && let Some((_, key)) = self.evicted.pop_first()
        {
            self.slots.remove(&key);
        }
        freed
    }
}

/// A run in the cache.
pub(crate) struct Hit {
    pub(crate) run: Run,
    /// Its key, if it has not been served.
    prefetched: Option<Key>,
}

/// The runs of all logs.
#[derive(Debug)]
pub(crate) struct ReadCache {
    runs: Mutex<Runs>,
    extents: Extents,
}

impl Default for ReadCache {
    fn default() -> Self {
        let runs = Runs { bytes_max: DEFAULT_LIMIT, ..Runs::default() };
        Self { runs: Mutex::new(runs), extents: Extents::default() }
    }
}

impl ReadCache {
    /// Runs `change` and restores the bounds.
    fn change<T>(&self, change: impl FnOnce(&mut Runs) -> T) -> T {
        let mut runs = self.runs.lock();
        let result = change(&mut runs);
        let _freed = runs.evict(Instant::now());
        let unused_bytes = runs.unused_bytes();
        drop(runs);
        self.extents.set_budget(unused_bytes);
        result
    }

    pub(crate) fn set_limit(&self, bytes_max: usize) {
        self.change(|runs| runs.bytes_max = bytes_max);
    }

    pub(crate) fn extents(&self) -> &Extents {
        &self.extents
    }

    /// The bytes of prefetched runs, and of all that counts against the limit.
    pub(crate) fn bytes(&self) -> (usize, usize) {
        // First, since nothing else may have expired runs for a while.
        self.change(|_| ());
        let borrowed = self.extents.borrowed_bytes();
        let runs = self.runs.lock();
        (runs.prefetched.bytes, runs.waiting.bytes + runs.served.bytes + borrowed)
    }

    /// What is left of the limit.
    pub(crate) fn unused_bytes(&self) -> usize {
        let borrowed = self.extents.borrowed_bytes();
        self.runs.lock().unused_bytes().saturating_sub(borrowed)
    }

    /// The run that covers `offset`.
    pub(crate) fn get(&self, version: Version, offset: Offset) -> Option<Hit> {
        let runs = &mut *self.runs.lock();
        runs.is_used = true;
        let (key, slot) = runs.slots.range(..=(version.log, offset)).next_back()?;
        if slot.version != version || slot.end <= offset {
            return None;
        }
        if slot.prefetched_at.is_none()
            && let Ok(distance) = usize::try_from(runs.served.end - slot.position)
            && distance <= runs.bytes_max
        {
            runs.distances[0] = runs.distances[0].max(distance);
        }
        Some(Hit { run: slot.run.clone()?, prefetched: slot.prefetched_at.map(|_| *key) })
    }

    /// Notes that a consumer has reached the end of a run.
    pub(crate) fn mark_served(&self, hit: &Hit) {
        if let Some(key) = hit.prefetched {
            self.change(|runs| runs.mark_served(key));
        }
    }

    /// Adds what a read from `from` has returned.
    pub(crate) fn insert(&self, version: Version, from: Offset, run: Run, is_prefetched: bool) {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return };
        let (key, end) = ((version.log, from.min(first.base_offset)), last.next_offset());
        let bytes =
            run.iter().fold(RUN_BYTES, |sum, batch| sum + batch.payload.len() + BATCH_BYTES);
        let prefetched_at = is_prefetched.then(Instant::now);
        let mut slot = Slot {
            version,
            end,
            bytes,
            run: Some(run),
            prefetched_at,
            is_waiting: false,
            position: 0,
        };
        let _replaced: Vec<_> = self.change(|runs| {
            // A slot that begins within this run hides the rest of it, so it stays only if it offers more.
            let offers_more =
                |old: &Slot| old.version == version && old.run.is_some() && old.end > end;
            let within = runs.slots.range(key..).take_while(|(at, _)| **at < (version.log, end));
            let hidden: Vec<_> =
                within.filter(|(_, old)| !offers_more(old)).map(|(at, _)| *at).collect();
            let replaced = hidden.into_iter().filter_map(|at| runs.remove(at)).collect();
            let queue = if is_prefetched { &mut runs.prefetched } else { &mut runs.served };
            runs.slots.entry(key).or_insert_with(|| {
                queue.push(key, &mut slot);
                slot
            });
            replaced
        });
    }

    /// Ends a period: forgets the reuse of the period before, and everything if nothing was looked up or is unserved.
    pub(crate) fn age(&self) {
        self.extents.age();
        let is_used = self.change(|runs| {
            runs.distances = [0, runs.distances[0]];
            std::mem::take(&mut runs.is_used) || runs.prefetched.bytes + runs.waiting.bytes > 0
        });
        if !is_used {
            self.clear();
        }
    }

    pub(crate) fn clear(&self) {
        self.extents.clear();
        self.change(|runs| {
            let empty = Runs { bytes_max: runs.bytes_max, ..Runs::default() };
            std::mem::replace(runs, empty)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const VERSION: Version = Version { log: 0, changes: 0 };

    /// A cache with the default limit, and `count` runs of 1 MiB that were prefetched at `now`.
    fn prefetched(count: i64, now: Instant) -> ReadCache {
        let mut runs = Runs { bytes_max: DEFAULT_LIMIT, ..Runs::default() };
        for at in 0..count {
            let mut slot = Slot {
                version: VERSION,
                end: Offset(at + 1),
                bytes: MIB,
                run: Some(Run::default()),
                prefetched_at: Some(now),
                is_waiting: false,
                position: 0,
            };
            runs.prefetched.push((0, Offset(at)), &mut slot);
            runs.slots.insert((0, Offset(at)), slot);
        }
        ReadCache { runs: Mutex::new(runs), extents: Extents::default() }
    }

    #[test]
    fn prefetched_runs_wait_for_a_slow_consumer_outside_the_prefetch_budget() {
        let now = Instant::now();
        let cache = prefetched(12, now);
        cache.runs.lock().evict(now + PREFETCH_TIMEOUT);
        cache.age();
        assert_eq!(cache.bytes(), (0, 12 * MIB));
        (0..12).for_each(|at| cache.mark_served(&cache.get(VERSION, Offset(at)).unwrap()));
        assert_eq!(cache.bytes(), (0, CAPACITY_MIN));
    }

    #[test]
    fn reuse_leaves_half_of_the_limit_to_waiting_runs() {
        let now = Instant::now();
        let cache = prefetched(40, now);
        let mut runs = cache.runs.lock();
        runs.distances[0] = DEFAULT_LIMIT;
        runs.evict(now + PREFETCH_TIMEOUT);
        assert_eq!((runs.waiting.bytes, runs.served.bytes), (8 * MIB, 8 * MIB));
    }

    #[test]
    fn waiting_runs_are_bounded_in_size_and_age() {
        let now = Instant::now();
        let cache = prefetched(40, now);
        cache.runs.lock().evict(now + PREFETCH_TIMEOUT);
        assert_eq!((cache.bytes(), cache.unused_bytes()), ((0, DEFAULT_LIMIT), 0));
        cache.runs.lock().evict(now + WAIT_TIMEOUT);
        cache.age();
        assert_eq!(cache.bytes(), (0, 0));
    }
}
