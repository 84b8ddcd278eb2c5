//! A bounded cache whose misses load in the background: a lookup never waits.
//!
//! Invariants:
//! - Loads in flight count against the capacity. Only a value that exceeds it alone is admitted beyond it.
//! - Misses get memory in the order of their arrival, and a value stays until it is consumed or its reader has been silent for
//!   [`GRACE`]. So any number of readers makes progress.
//! - Read-ahead takes only memory that no miss is waiting for.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use jangbu_base::platform;
use jangbu_panics::sync::Mutex;
use jangbu_remote::Store;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::partition::machine::Progress;

/// How long after a lookup its value cannot be evicted, and its miss stays queued.
const GRACE: Duration = Duration::from_secs(1);
/// Until this long after a lookup, consumed values are evicted before its value.
const PREFERRED: Duration = Duration::from_secs(10);
/// How long an error is returned before the load is repeated.
const RETRY: Duration = Duration::from_secs(1);
/// If no load ends and no byte arrives for this long, misses fail instead of asking their readers to wait.
const STALL: Duration = Duration::from_secs(5);
const QUEUED_MAX: usize = 4096;
/// No load starts while this many values are loading.
const LOADS_MAX: usize = 256;
/// Nor does a run that is read ahead. A miss that had to queue behind runs would suspend all read-ahead.
const AHEAD_LOADS_MAX: usize = 192;
/// The bookkeeping of one value.
const SLOT_BYTES: usize = 512;

/// Why records of the remote tier cannot be returned now.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Unavailable {
    /// The partition's waiters are notified when the load ends.
    #[error("the records are still being read from the object store")]
    Loading,
    #[error("cannot read the remote tier: {0}")]
    Failed(Arc<str>),
}

/// The partition, the object's birth and nonce, and the position in it.
pub(super) type Key = (u32, u64, u64, u64);
pub(super) type Load<V> = BoxFuture<'static, Result<V, Unavailable>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    Now,
    Ahead,
}

#[derive(Debug)]
struct Slot<V> {
    /// `None` while it is queued or loading.
    result: Option<Result<Arc<V>, Unavailable>>,
    bytes: usize,
    /// When it was consumed or failed, or [`PREFERRED`] after its last lookup. The lowest is evicted first.
    rank: Instant,
    waiter: Option<Arc<Progress>>,
}

#[derive(Debug)]
struct State<V> {
    slots: BTreeMap<Key, Slot<V>>,
    /// The slots that have a result.
    ranks: BTreeSet<(Instant, Key)>,
    /// Of all slots but the queued ones.
    bytes: usize,
    queued: usize,
    loads: usize,
    /// Since when loads have been in flight without one ending.
    busy_since: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Cache<V> {
    pub(super) capacity: usize,
    store: Option<Store>,
    state: Mutex<State<V>>,
    /// Held by the first queued miss.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

fn is_protected(rank: Instant) -> bool {
    rank + GRACE > Instant::now() + PREFERRED
}

impl<V> State<V> {
    fn set_rank(&mut self, key: Key, rank: Instant) {
        let Some(slot) = self.slots.get_mut(&key) else { return };
        if self.ranks.remove(&(slot.rank, key)) {
            self.ranks.insert((rank, key));
        }
        slot.rank = rank;
    }

    fn evict(&mut self, rank: Instant, key: Key) {
        self.ranks.remove(&(rank, key));
        self.bytes -= self.slots.remove(&key).map_or(0, |slot| slot.bytes);
    }

    /// Reserves memory for a load, if evictions can bring the total down to `limit`.
    fn admit(&mut self, bytes: usize, limit: usize) -> bool {
        if self.loads >= LOADS_MAX {
            return false;
        }
        while self.bytes > 0 && self.bytes.saturating_add(bytes) > limit {
            match self.ranks.first() {
                Some(&(rank, key)) if !is_protected(rank) => self.evict(rank, key),
                _ => return false,
            }
        }
        self.bytes += bytes;
        self.loads += 1;
        self.busy_since.get_or_insert_with(Instant::now);
        true
    }

    fn miss(&self, store: Option<&Store>) -> Unavailable {
        if self.busy_since.is_some_and(|since| since.elapsed() >= STALL)
            && !store.is_some_and(|store| store.has_received_within(STALL))
        {
            return Unavailable::Failed("the object store does not respond".into());
        }
        Unavailable::Loading
    }
}

impl<V: Send + Sync + 'static> Cache<V> {
    pub(super) fn new(capacity: usize, store: Option<Store>) -> Arc<Self> {
        let (slots, ranks) = (BTreeMap::new(), BTreeSet::new());
        let state = State { slots, ranks, bytes: 0, queued: 0, loads: 0, busy_since: None };
        let (turn, freed) = (tokio::sync::Mutex::new(()), Notify::new());
        Arc::new(Self { capacity, store, state: Mutex::new(state), turn, freed })
    }

    /// The value, which takes `bytes` of memory. A miss may be dropped, so a waiting reader repeats its lookup within [`GRACE`].
    pub(super) fn get(
        self: &Arc<Self>,
        (key, bytes): (Key, usize),
        need: Need,
        waiter: &Arc<Progress>,
        load: impl FnOnce() -> Load<V>,
    ) -> Result<Arc<V>, Unavailable> {
        let (now, bytes) = (Instant::now(), bytes.saturating_add(SLOT_BYTES));
        let waiter = (need == Need::Now).then(|| Arc::clone(waiter));
        let mut state = self.state.lock();
        if let Some(slot) = state.slots.get_mut(&key) {
            let rank = slot.rank;
            match slot.result.clone() {
                Some(Err(error)) if now < rank + RETRY => return Err(error),
                Some(Err(_)) => state.evict(rank, key),
                result => {
                    slot.waiter = slot.waiter.take().or(waiter.filter(|_| result.is_none()));
                    state.set_rank(key, now + PREFERRED);
                    return result.unwrap_or_else(|| Err(state.miss(self.store.as_ref())));
                }
            }
        }
        let is_admitted = state.queued == 0 && state.admit(bytes, self.limit(need));
        let miss = state.miss(self.store.as_ref());
        if is_admitted || (need == Need::Now && state.queued < QUEUED_MAX) {
            state.queued += usize::from(!is_admitted);
            state.slots.insert(key, Slot { result: None, bytes, rank: now + PREFERRED, waiter });
            drop(state);
            let (cache, load) = (Arc::clone(self), load());
            platform::spawn(async move {
                if is_admitted || cache.wait_for_memory(key, bytes).await {
                    cache.finish(key, load.await);
                }
            });
        }
        Err(miss)
    }

    /// Reads `run` ahead. Its first consecutive misses get memory together or not at all, so that they can share a request.
    ///
    /// `load` gets their positions in `run`, and returns a load for each.
    pub(super) fn read_ahead(
        self: &Arc<Self>,
        run: &[(Key, usize)],
        load: impl FnOnce(Range<usize>) -> Vec<Load<V>>,
    ) {
        let (now, mut state) = (Instant::now(), self.state.lock());
        for &(key, _) in run {
            match state.slots.get(&key) {
                Some(&Slot { result: Some(Err(_)), rank, .. }) if now >= rank + RETRY => {
                    state.evict(rank, key);
                }
                Some(Slot { result: Some(Ok(_)), .. }) => state.set_rank(key, now + PREFERRED),
                _ => {}
            }
        }
        let is_missing = |slot: &(Key, usize)| !state.slots.contains_key(&slot.0);
        let Some(first) = run.iter().position(is_missing) else { return };
        let missing = run[first..].iter().copied().take_while(is_missing);
        let missing: Vec<_> =
            missing.map(|(key, bytes)| (key, bytes.saturating_add(SLOT_BYTES))).collect();
        let bytes = missing.iter().map(|slot| slot.1).fold(0, usize::saturating_add);
        let is_busy = state.queued > 0 || state.loads >= AHEAD_LOADS_MAX;
        if is_busy || !state.admit(bytes, self.limit(Need::Ahead)) {
            return;
        }
        state.loads += missing.len() - 1;
        for &(key, bytes) in &missing {
            state
                .slots
                .insert(key, Slot { result: None, bytes, rank: now + PREFERRED, waiter: None });
        }
        drop(state);
        let loads = load(first..first + missing.len());
        for ((key, _), load) in missing.into_iter().zip(loads) {
            let cache = Arc::clone(self);
            platform::spawn(async move { cache.finish(key, load.await) });
        }
    }

    fn limit(&self, need: Need) -> usize {
        if need == Need::Now { self.capacity } else { self.capacity / 8 * 7 }
    }

    /// False if the reader has left meanwhile.
    async fn wait_for_memory(&self, key: Key, bytes: usize) -> bool {
        let _turn = self.turn.lock().await;
        loop {
            {
                let mut state = self.state.lock();
                let is_wanted = state.slots.get(&key).is_some_and(|slot| is_protected(slot.rank));
                if !is_wanted {
                    state.slots.remove(&key);
                }
                if !is_wanted || state.admit(bytes, self.capacity) {
                    state.queued -= 1;
                    return is_wanted;
                }
            }
            let _ = timeout(GRACE / 8, self.freed.notified()).await;
        }
    }

    fn finish(&self, key: Key, result: Result<V, Unavailable>) {
        let (now, mut guard) = (Instant::now(), self.state.lock());
        let state = &mut *guard;
        state.loads -= 1;
        state.busy_since = (state.loads > 0).then_some(now);
        let Some(slot) = state.slots.get_mut(&key) else { return };
        slot.rank = now + PREFERRED;
        if result.is_err() {
            state.bytes -= slot.bytes - SLOT_BYTES;
            (slot.bytes, slot.rank) = (SLOT_BYTES, now);
        }
        slot.result = Some(result.map(Arc::new));
        state.ranks.insert((slot.rank, key));
        let waiter = slot.waiter.take();
        drop(guard);
        self.freed.notify_one();
        if let Some(waiter) = waiter {
            waiter.waiters.notify_all();
        }
    }

    /// Allows the eviction of a value that its reader is done with.
    pub(super) fn consume(&self, key: Key) {
        self.state.lock().set_rank(key, Instant::now());
        self.freed.notify_one();
    }

    /// Whether misses are waiting for memory.
    pub(super) fn is_contended(&self) -> bool {
        self.state.lock().queued > 0
    }

    /// Evicts what has not been used for `idle`.
    pub(super) fn age(&self, idle: Duration) {
        let mut state = self.state.lock();
        while let Some(&(rank, key)) = state.ranks.first()
            && rank.elapsed() >= idle
        {
            state.evict(rank, key);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const BYTES: usize = 1 << 20;

    #[tokio::test(start_paused = true)]
    async fn more_readers_than_fit_load_each_value_once_within_the_capacity() {
        let (cache, loads) = (&Cache::<u64>::new(4 * BYTES, None), &AtomicUsize::new(0));
        let read = |reader: u32| async move {
            for block in 0..5 {
                let load = || -> Load<u64> {
                    assert!(loads.fetch_add(1, Ordering::Relaxed) < 250, "a load was wasted");
                    Box::pin(async move {
                        sleep(Duration::from_millis(30)).await;
                        Ok(block)
                    })
                };
                let key = (reader, 0, 0, block);
                while cache.get((key, BYTES), Need::Now, &Arc::default(), load).is_err() {
                    assert!(cache.bytes() <= 4 * BYTES);
                    sleep(GRACE / 4).await;
                }
                cache.consume(key);
            }
        };
        join_all((0..50).map(read)).await;
        sleep(GRACE).await;
        cache.age(GRACE);
        assert_eq!((loads.load(Ordering::Relaxed), cache.bytes()), (250, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_run_is_read_ahead_once_all_its_misses_fit() {
        let (cache, mut requests) = (Cache::<u64>::new(8 * BYTES, None), Vec::new());
        let slots: Vec<_> = (0..8).map(|block| ((0, 0, 0, block), BYTES)).collect();
        for (consumed, run) in [(0, 0..1), (0, 0..4), (0, 0..4), (1, 4..8), (2, 4..8)] {
            slots[..consumed].iter().for_each(|slot| cache.consume(slot.0));
            cache.read_ahead(&slots[run], |missing| {
                requests.push((consumed, missing.clone()));
                missing.map(|_| -> Load<u64> { Box::pin(async { Ok(0) }) }).collect()
            });
            sleep(GRACE / 16).await;
        }
        assert_eq!(requests, [(0, 0..1), (0, 1..4), (2, 0..4)]);
        assert_eq!(cache.bytes(), 6 * (BYTES + SLOT_BYTES));
        assert_eq!(cache.state.lock().loads, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn misses_fail_at_once_while_the_store_hangs() {
        let cache = Cache::<u64>::new(4 * BYTES, None);
        let hang = || -> Load<u64> { Box::pin(std::future::pending()) };
        let get = |block| cache.get(((0, 0, 0, block), BYTES), Need::Now, &Arc::default(), hang);
        assert!(matches!(get(0), Err(Unavailable::Loading)));
        sleep(STALL).await;
        assert!(matches!(get(1), Err(Unavailable::Failed(_))));
    }
}
