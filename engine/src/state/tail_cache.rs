//! The bound on the tails of all logs, and the order in which their entries leave memory.
//!
//! Every append passes through the FIFO queue `recent`, which has the cache's own size. Those of leaders then move on to `kept`,
//! which lives on a loan: memory that the read cache does not use. Nothing is copied on the way.
//!
//! Invariants:
//! - An entry stays until RocksDB has it. Apart from those, the tails hold at most the cache's size plus the loan.
//! - The queues are never locked while a partition's lock is awaited.
//!
//! Not here: the entries (`tail.rs`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use jangbu_panics::sync::Mutex;

use crate::state::partition::Partition;
use crate::state::read_cache::ReadCache;
use crate::state::tail::shrink;

/// What a [`Share`] costs. It counts until it is taken out, so that their number is bounded too.
const SHARE_BYTES: usize = 32;
/// An entry leaves `kept` when this many periods have ended since its append, so that slow writes never fill the loan.
const KEPT_PERIODS: u32 = 10;

/// A command's share of the cache.
#[derive(Debug)]
struct Share {
    partition: Arc<Partition>,
    seq: u64,
    /// What it added. A truncation may have freed that since.
    bytes: usize,
    period: u32,
    is_kept: bool,
}

#[derive(Debug, Default)]
struct Queues {
    recent: VecDeque<Share>,
    recent_bytes: usize,
    kept: VecDeque<Share>,
    period: u32,
}

impl Queues {
    /// Shortens `recent` towards `bytes_max`, up to the first share that is not kept, which it returns.
    fn pop_recent(&mut self, bytes_max: usize) -> Option<Share> {
        while self.recent_bytes > bytes_max {
            let share = self.recent.pop_front()?;
            self.recent_bytes -= share.bytes;
            if !share.is_kept {
                return Some(share);
            }
            self.kept.push_back(share);
        }
        None
    }
}

/// The account of all tails.
#[derive(Debug)]
pub(crate) struct TailCache {
    queues: Mutex<Queues>,
    bytes: AtomicUsize,
    own_bytes_max: usize,
    loan_bytes_max: AtomicUsize,
}

impl TailCache {
    pub(crate) fn new(own_bytes_max: usize) -> Self {
        Self {
            queues: Mutex::default(),
            bytes: AtomicUsize::new(0),
            own_bytes_max,
            loan_bytes_max: AtomicUsize::new(0),
        }
    }

    pub(crate) fn set_loan_limit(&self, bytes_max: usize) {
        self.loan_bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    fn loan_limit(&self) -> usize {
        self.loan_bytes_max.load(Ordering::Relaxed)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The bound of [`TailCache::bytes`], with the whole loan.
    pub(crate) fn bytes_max(&self) -> usize {
        self.own_bytes_max.saturating_add(self.loan_limit())
    }

    /// Notes the bytes that command `seq` has added to and freed in a tail. The caller holds the partition's lock.
    pub(crate) fn record(&self, partition: &Arc<Partition>, seq: u64, cached: usize, freed: usize) {
        if freed > 0 {
            self.subtract(freed);
        }
        if cached == 0 {
            return;
        }
        let bytes = cached + SHARE_BYTES;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_kept = self.loan_limit() > 0 && partition.is_leader.load(Ordering::Relaxed);
        let (partition, queues) = (Arc::clone(partition), &mut *self.queues.lock());
        queues.recent_bytes += bytes;
        queues.recent.push_back(Share { partition, seq, bytes, period: queues.period, is_kept });
    }

    /// Restores the bound after appends.
    pub(crate) fn evict(&self, lender: &ReadCache) {
        self.trim_recent(self.own_bytes_max);
        self.repay(lender);
    }

    /// Gives back the memory that `lender` has begun to use.
    pub(crate) fn repay(&self, lender: &ReadCache) {
        if self.bytes() > self.own_bytes_max {
            let loan = self.loan_limit().min(lender.unused_bytes());
            let bytes_max = self.own_bytes_max.saturating_add(loan);
            self.trim_kept(|_| self.bytes() > bytes_max);
        }
    }

    /// Ends a period.
    pub(crate) fn age(&self) {
        let mut queues = self.queues.lock();
        queues.period = queues.period.wrapping_add(1);
        drop(queues);
        self.trim_kept(|periods| periods >= KEPT_PERIODS);
        self.shrink_queues();
    }

    /// Empties the cache of an idle engine, unless it was busy enough to borrow. Leaders' entries then stay until they have aged:
    /// a replay often follows a burst, and the next burst reuses their memory without page faults.
    pub(crate) fn rest(&self) {
        let has_borrowed = !self.queues.lock().kept.is_empty();
        if has_borrowed { self.trim_recent(0) } else { self.clear() }
    }

    /// Drops all entries that RocksDB has.
    pub(crate) fn clear(&self) {
        self.trim_recent(0);
        self.trim_kept(|_| true);
        self.shrink_queues();
    }

    fn trim_recent(&self, bytes_max: usize) {
        loop {
            let Some(share) = self.queues.lock().pop_recent(bytes_max) else { return };
            if !self.release(&share) {
                let mut queues = self.queues.lock();
                queues.recent_bytes += share.bytes;
                queues.recent.push_front(share);
                return;
            }
        }
    }

    /// Drops the oldest share while `leaves` holds for its age in periods.
    fn trim_kept(&self, leaves: impl Fn(u32) -> bool) {
        loop {
            let mut queues = self.queues.lock();
            let now = queues.period;
            let oldest = queues.kept.pop_front_if(|share| leaves(now.wrapping_sub(share.period)));
            drop(queues);
            let Some(share) = oldest else { return };
            if !self.release(&share) {
                self.queues.lock().kept.push_front(share);
                return;
            }
        }
    }

    /// Drops the entries of `share` and all before them in their tail. False if RocksDB does not have them yet.
    fn release(&self, share: &Share) -> bool {
        let mut state = share.partition.state.lock();
        let is_written = state.written_seq >= share.seq;
        if is_written {
            self.subtract(state.tail.evict(share.seq) + SHARE_BYTES);
        }
        is_written
    }

    fn shrink_queues(&self) {
        let mut queues = self.queues.lock();
        shrink(&mut queues.recent);
        shrink(&mut queues.kept);
    }

    fn subtract(&self, bytes: usize) {
        let cached = self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        debug_assert!(cached >= bytes, "the tail cache frees only bytes that it has counted");
    }
}
