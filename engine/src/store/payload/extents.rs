//! The extent cache: aligned 2 MiB ranges of payload files, each read once for all the logs whose batches lie in it.
//!
//! Short runs are read singly until their requests have cost as much as their whole extent, which is then read. Such an extent
//! earns a credit, with which another one is read at its first use. So a replay of most partitions reads only whole extents, in
//! whatever order and by however many consumers, and a replay of a few reads none.
//!
//! Invariants:
//! - The bytes are unverified and may be outdated. The caller verifies each batch against its row.
//! - The cache holds at most [`OWN_MAX`] extents plus its budget. An evicted one lives until the reads in progress have copied from it.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, OnceLock};

use jangbu_panics::sync::Mutex;

use super::buffer::{Buffer, HUGE_PAGE_BYTES};
use crate::encoding::keys::BucketId;

pub(super) const EXTENT_BYTES: usize = HUGE_PAGE_BYTES;
/// The fixed cost of a request, as the bytes that a disk transfers in that time.
const REQUEST_COST_BYTES: usize = 48 << 10;
/// Extents that the cache may hold without a budget, and with any amount of it.
const OWN_MAX: usize = 8;
const HELD_MAX: usize = 128;
const CREDITS_MAX: usize = 32;
/// Extents that are not held and whose use is remembered.
const KNOWN_MAX: usize = 4096;
/// An extent that has served this much is used up. The rest is mostly framing, and runs that cross its ends.
const USED_UP_BYTES: usize = EXTENT_BYTES / 8 * 7;

/// A payload file, and a position in it that is a multiple of [`EXTENT_BYTES`].
pub(super) type Key = (BucketId, u64);

/// Set by the first reader, for which the others wait. `None` if the extent could not be read.
pub(super) type Contents = Arc<OnceLock<Option<Buffer>>>;

/// The runs that were asked of an extent.
#[derive(Debug, Default, Clone, Copy)]
struct Demand {
    bytes: usize,
    /// Of a request for each, in bytes.
    cost: usize,
}

#[derive(Debug)]
struct Held {
    key: Key,
    demand: Demand,
    contents: Contents,
}

#[derive(Debug, Default)]
struct State {
    /// The least recently used first.
    held: VecDeque<Held>,
    known: BTreeMap<Key, Demand>,
    credits: usize,
    /// Extents that may be held beyond [`OWN_MAX`].
    budget: usize,
    /// Whether anything was asked for in this period.
    is_used: bool,
}

impl State {
    /// Counts a run. Returns its extent if that is held or worth reading, and one that was evicted for it.
    fn ask(&mut self, key: Key, bytes: usize) -> Option<(Contents, Option<Contents>)> {
        self.is_used = true;
        let held = self.held.iter().rposition(|it| it.key == key);
        let held = held.and_then(|at| self.held.remove(at));
        let before = held.as_ref().map(|it| it.demand).or_else(|| self.known.remove(&key));
        let mut demand = before.unwrap_or_default();
        let had_paid = demand.cost >= EXTENT_BYTES;
        demand.bytes = demand.bytes.saturating_add(bytes);
        demand.cost = demand.cost.saturating_add(REQUEST_COST_BYTES + bytes);
        let has_paid = demand.cost >= EXTENT_BYTES;
        self.credits = CREDITS_MAX.min(self.credits + usize::from(has_paid && !had_paid));
        let (contents, evicted) = match held {
            Some(held) => (held.contents, None),
            None if has_paid => (Contents::default(), self.evict()),
            None if before.is_none() && self.credits > 0 => {
                self.credits -= 1;
                (Contents::default(), self.evict())
            }
            None => {
                self.remember(key, demand);
                return None;
            }
        };
        self.held.push_back(Held { key, demand, contents: Arc::clone(&contents) });
        Some((contents, evicted))
    }

    /// Makes space for an extent. One that is used up goes even if there is space, because a new buffer costs more than its read.
    fn evict(&mut self) -> Option<Contents> {
        let mut older = self.held.iter().take(self.held.len() / 2);
        let used_up = older.position(|it| it.demand.bytes >= USED_UP_BYTES);
        let oldest = (self.held.len() >= OWN_MAX + self.budget).then_some(0);
        let evicted = self.held.remove(used_up.or(oldest)?)?;
        // So that no credit is spent on it for a straggler.
        self.remember(evicted.key, Demand::default());
        Some(evicted.contents)
    }

    fn remember(&mut self, key: Key, demand: Demand) {
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        self.known.insert(key, demand);
    }
}

/// The extents of all payload files.
#[derive(Debug, Default)]
pub(crate) struct Extents(Mutex<State>);

impl Extents {
    /// The extent in which a run of `bytes` lies, unless the run is better read alone. If it is not held, `read` fills it.
    pub(super) fn get(
        &self,
        key: Key,
        bytes: usize,
        read: impl FnOnce(&mut [u8]) -> io::Result<()>,
    ) -> Option<Contents> {
        let (contents, evicted) = self.0.lock().ask(key, bytes)?;
        contents.get_or_init(|| {
            let spare = evicted.and_then(Arc::into_inner).and_then(OnceLock::into_inner).flatten();
            let mut buffer = spare.or_else(|| Buffer::new().ok())?;
            read(buffer.bytes()).ok()?;
            Some(buffer)
        });
        Some(contents)
    }

    /// Sets the bytes that the cache may borrow, and gives back what exceeds them.
    pub(crate) fn set_budget(&self, bytes: usize) {
        let mut state = self.0.lock();
        state.budget = (bytes / EXTENT_BYTES).min(HELD_MAX - OWN_MAX);
        let excess = state.held.len().saturating_sub(OWN_MAX + state.budget);
        let _freed: Vec<_> = state.held.drain(..excess).collect();
        drop(state);
    }

    pub(crate) fn borrowed_bytes(&self) -> usize {
        self.0.lock().held.len().saturating_sub(OWN_MAX) * EXTENT_BYTES
    }

    /// Ends a period: forgets the extents that are not held, and all if none was asked for.
    pub(crate) fn age(&self) {
        let mut state = self.0.lock();
        state.known.clear();
        let is_used = std::mem::take(&mut state.is_used);
        drop(state);
        if !is_used {
            self.clear();
        }
    }

    pub(crate) fn clear(&self) {
        let mut state = self.0.lock();
        let empty = State { budget: state.budget, ..State::default() };
        let _freed = std::mem::replace(&mut *state, empty);
        drop(state);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::options::RetentionClass;

    const BATCH_BYTES: usize = 16 << 10;
    const LOGS: usize = 32;
    /// Of the file, in which the logs take turns. Each has four batches in an extent.
    const EXTENTS: usize = 120;

    /// Reads the batches of `logs`, those of each log in `step` extents at a time. Returns the extents and the single batches read.
    fn replay(cache: &Extents, logs: Range<usize>, step: usize) -> (usize, usize) {
        let bucket = BucketId { seq: 1, class: RetentionClass::from_retention_ms(-1) };
        let (mut extents, mut singles) = (0, 0);
        for first in (0..EXTENTS).step_by(step) {
            for batch in logs.clone().flat_map(|_| 4 * first..4 * (first + step)) {
                let key = (bucket, (batch / 4 * EXTENT_BYTES) as u64);
                let found = cache.get(key, BATCH_BYTES, |_| {
                    extents += 1;
                    Ok(())
                });
                singles += usize::from(found.is_none());
            }
        }
        (extents, singles)
    }

    #[test]
    fn a_replay_of_all_logs_reads_each_extent_once_into_few_buffers() {
        let cache = Extents::default();
        cache.set_budget(usize::MAX);
        let (extents, singles) = replay(&cache, 0..LOGS, 4);
        assert_eq!((extents, singles, cache.borrowed_bytes()), (EXTENTS, 4 * 31, 0));
    }

    #[test]
    fn a_replay_of_few_logs_reads_no_extent() {
        assert_eq!(replay(&Extents::default(), 0..4, 4), (0, 4 * 4 * EXTENTS));
    }

    #[test]
    fn logs_that_are_far_apart_share_extents_within_the_budget() {
        let cache = Extents::default();
        cache.set_budget(12 * EXTENT_BYTES);
        assert_eq!(replay(&cache, 0..LOGS, 20).0, EXTENTS);
        assert_eq!(cache.borrowed_bytes(), 12 * EXTENT_BYTES);
        cache.set_budget(EXTENT_BYTES);
        assert_eq!(cache.borrowed_bytes(), EXTENT_BYTES);
        cache.age();
        cache.age();
        assert!(cache.0.lock().held.is_empty());
    }
}
