//! Memory for large responses that clients have not taken yet, over all connections: mostly what fetches have read.
//!
//! A client that does not read its responses would otherwise hold as much memory as it asks for, as often as it
//! connects.
//!
//! Invariants:
//! - Memory is taken before records are read, or for another response before it is written, and given back when the last byte is. Only the batch that a
//!   response must begin with may be larger than the memory taken for it.
//! - Whoever waits longest for memory gets it first. Nobody waits who holds some.
//! - No response takes more than half of the memory.
//!
//! Not here: what is read (`handlers/fetch.rs`), and that nobody keeps memory from others by not reading
//! (`connection/output.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::resources::demand::Demand;

/// One permit stands for this many bytes.
const UNIT_BYTES: usize = 1 << 10;
/// A fetch may have this much however many others wait.
const SHARE_BYTES_MIN: usize = 256 << 10;

/// The bound on bytes of responses.
#[derive(Debug, Clone)]
pub struct ResponseMemory {
    permits: Arc<Semaphore>,
    demand: Arc<Demand>,
    units: usize,
    /// The largest batch of late, over all clients.
    largest_batch: Arc<AtomicUsize>,
}

/// Memory that one response holds.
#[derive(Debug, Default)]
pub struct Reserved(Option<OwnedSemaphorePermit>);

impl ResponseMemory {
    pub fn new(bytes_max: usize) -> Self {
        let units = bytes_max / UNIT_BYTES;
        let permits = Arc::new(Semaphore::new(units));
        Self { permits, demand: Arc::default(), units, largest_batch: Arc::default() }
    }

    /// How large batches are likely to be before one was looked at: as in the responses before. 0 at first.
    pub fn batch_bytes(&self) -> usize {
        self.largest_batch.load(Ordering::Relaxed)
    }

    /// Notes the largest batch of a response that has any. A larger one is forgotten by and by.
    pub fn note_batch(&self, bytes: usize) {
        if bytes > 0 {
            let before = self.batch_bytes();
            self.largest_batch.store(bytes.max(before - before / 8), Ordering::Relaxed);
        }
    }

    /// The bound.
    pub fn bytes_max(&self) -> usize {
        self.units * UNIT_BYTES
    }

    /// Bytes that are reserved.
    pub fn taken_bytes(&self) -> usize {
        (self.units - self.permits.available_permits()) * UNIT_BYTES
    }

    /// The most that one response may hold.
    pub(crate) fn response_bytes_max(&self) -> usize {
        self.bytes_max() / 2
    }

    /// Whether somebody waits for memory.
    pub fn is_wanted(&self) -> bool {
        self.demand.is_waiting()
    }

    /// The responses that wait for memory.
    pub fn demand(&self) -> &Demand {
        &self.demand
    }

    /// The most that a fetch should read now. It shrinks as the queue for memory grows, so that a burst of large fetches
    /// delays the clients behind it by little.
    pub fn share_bytes(&self) -> usize {
        let waiting = usize::try_from(self.demand.count()).unwrap_or(usize::MAX).max(1);
        (self.bytes_max() / waiting)
            .saturating_mul(2)
            .max(SHARE_BYTES_MIN)
            .min(self.response_bytes_max())
    }

    /// Waits for memory for `bytes`, at most what one response may hold.
    pub async fn reserve(&self, bytes: usize) -> Reserved {
        if let Some(reserved) = self.reserve_now(bytes) {
            return reserved;
        }
        let _waiter = self.demand.add();
        // The semaphore is never closed.
        Reserved(Arc::clone(&self.permits).acquire_many_owned(self.units_of(bytes)).await.ok())
    }

    /// Memory for `bytes` if there is any, and if nobody else waits for it.
    pub fn reserve_now(&self, bytes: usize) -> Option<Reserved> {
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(self.units_of(bytes)).ok()?;
        Some(Reserved(Some(permit)))
    }

    fn units_of(&self, bytes: usize) -> u32 {
        let units = bytes.min(self.response_bytes_max()).div_ceil(UNIT_BYTES);
        u32::try_from(units).unwrap_or(u32::MAX)
    }
}

impl Reserved {
    /// Gives back what is not needed for `bytes`.
    pub fn shrink(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.0 {
            let unneeded = permit.num_permits().saturating_sub(bytes.div_ceil(UNIT_BYTES));
            drop(permit.split(unneeded));
        }
    }

    /// Holds what `other` holds, too.
    pub fn add(&mut self, other: Self) {
        match (&mut self.0, other.0) {
            (Some(permit), Some(other)) => permit.merge(other),
            (empty, other) => *empty = other.or(empty.take()),
        }
    }

    /// Whether anything is held.
    pub fn is_some(&self) -> bool {
        self.0.as_ref().is_some_and(|permit| permit.num_permits() > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1 << 10;

    #[tokio::test]
    async fn memory_is_released_when_it_is_not_needed_and_when_the_response_is_gone() {
        let memory = ResponseMemory::new(100 * KIB);
        let mut reserved = memory.reserve(40 * KIB).await;
        reserved.shrink(10 * KIB - 1);
        assert_eq!(memory.taken_bytes(), 10 * KIB);
        reserved.shrink(20 * KIB);
        assert_eq!(memory.taken_bytes(), 10 * KIB, "shrinking never grows");
        reserved.add(memory.reserve(5 * KIB).await);
        assert_eq!(memory.taken_bytes(), 15 * KIB);
        drop(reserved);
        assert_eq!(memory.taken_bytes(), 0);
    }

    #[tokio::test]
    async fn one_response_gets_half_of_it_and_a_third_waits() {
        let memory = ResponseMemory::new(100 * KIB);
        let (first, second) = (memory.reserve(usize::MAX).await, memory.reserve(usize::MAX).await);
        assert_eq!(memory.taken_bytes(), 100 * KIB);
        assert!(memory.reserve_now(1).is_none());
        assert!(memory.reserve_now(0).is_some(), "0 bytes need no memory");
        let third = tokio::spawn({
            let memory = memory.clone();
            async move { memory.reserve(KIB).await }
        });
        while !memory.is_wanted() {
            tokio::task::yield_now().await;
        }
        drop(first);
        assert!(third.await.unwrap().is_some());
        assert!(!memory.is_wanted());
        drop(second);
        assert_eq!(memory.taken_bytes(), 0);
    }

    #[test]
    fn fetches_read_less_while_many_wait() {
        let memory = ResponseMemory::new(16 << 20);
        let share = |waiting| {
            let _waiters: Vec<_> = (0..waiting).map(|_| memory.demand().add()).collect();
            memory.share_bytes()
        };
        assert_eq!([0, 4, 32, 1000].map(share), [8 << 20, 8 << 20, 1 << 20, SHARE_BYTES_MIN]);
    }

    #[test]
    fn a_large_batch_is_remembered_for_some_responses() {
        let memory = ResponseMemory::new(KIB);
        memory.note_batch(0);
        assert_eq!(memory.batch_bytes(), 0, "a response without batches says nothing");
        memory.note_batch(80 * KIB);
        memory.note_batch(KIB);
        assert_eq!(memory.batch_bytes(), 70 * KIB);
        (0..100).for_each(|_| memory.note_batch(KIB));
        assert_eq!(memory.batch_bytes(), KIB);
    }

    #[tokio::test]
    async fn a_wait_that_is_given_up_is_no_longer_counted() {
        let memory = ResponseMemory::new(2 * KIB);
        let _held = (memory.reserve(KIB).await, memory.reserve(KIB).await);
        {
            let waiting = memory.reserve(KIB);
            tokio::pin!(waiting);
            tokio::select! {
                biased;
                _ = &mut waiting => panic!("there is no memory"),
                () = std::future::ready(()) => {}
            }
            assert!(memory.is_wanted());
        }
        assert!(!memory.is_wanted());
    }
}
