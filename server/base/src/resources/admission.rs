//! The bound on request memory, over all connections.
//!
//! Not here: how a request gets and releases its share (`input.rs`).

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};

use super::demand::Demand;

/// Frames up to this size are not counted against the bytes admitted, nor responses against response memory.
pub const SMALL_FRAME_BYTES: usize = 16 << 10;

/// One permit of the admission stands for this many bytes.
const ADMISSION_UNIT_BYTES: usize = 1 << 10;

/// Bounds the bytes of requests taken in and awaiting a response, over all connections.
#[derive(Debug, Clone)]
pub struct Admission {
    permits: Arc<Semaphore>,
    total: usize,
    demand: Arc<Demand>,
}

impl Admission {
    pub fn new(bytes_max: usize) -> Self {
        let total = bytes_max / ADMISSION_UNIT_BYTES;
        let permits = Arc::new(Semaphore::new(total));
        Self { permits, total, demand: Arc::default() }
    }

    /// The bound.
    pub fn bytes_max(&self) -> usize {
        self.total * ADMISSION_UNIT_BYTES
    }

    /// Bytes that are admitted and awaiting a response.
    pub fn taken_bytes(&self) -> usize {
        (self.total - self.permits.available_permits()) * ADMISSION_UNIT_BYTES
    }

    /// The requests that wait for memory.
    pub fn demand(&self) -> &Demand {
        &self.demand
    }

    /// Waits until somebody waits for memory, if a request of `bytes` has any.
    pub async fn wanted_of(&self, bytes: usize) {
        if bytes <= SMALL_FRAME_BYTES {
            return std::future::pending().await;
        }
        self.demand.waiting().await;
    }

    /// Memory for a request of `bytes` if there is any, and if nobody else is waiting for it.
    pub fn admit_now(&self, bytes: usize) -> Result<Option<OwnedSemaphorePermit>, TryAcquireError> {
        let Some(units) = self.units(bytes) else { return Ok(None) };
        Arc::clone(&self.permits).try_acquire_many_owned(units).map(Some)
    }

    /// Waits for memory. Whoever waits longest gets it first, and a connection waits for one request at a
    /// time: so those that send much get no more than those that send little.
    pub async fn admit(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let units = self.units(bytes)?;
        let _waiter = self.demand.add();
        Arc::clone(&self.permits).acquire_many_owned(units).await.ok()
    }

    /// Permits for a request of `bytes`; none for a small one, which is not counted.
    fn units(&self, bytes: usize) -> Option<u32> {
        if bytes <= SMALL_FRAME_BYTES {
            return None;
        }
        let units = bytes.div_ceil(ADMISSION_UNIT_BYTES).min(self.total);
        Some(u32::try_from(units).unwrap_or(u32::MAX))
    }
}

/// No more of `permit` than stands for `bytes`.
pub fn shrunk(mut permit: OwnedSemaphorePermit, bytes: usize) -> OwnedSemaphorePermit {
    permit.split(bytes.div_ceil(ADMISSION_UNIT_BYTES)).unwrap_or(permit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn whoever_waits_longest_for_memory_gets_it_first() {
        let admission = Admission::new(1 << 20);
        let all = admission.admit(1 << 20).await;
        assert_eq!(admission.taken_bytes(), 1 << 20);
        let large = admission.admit(800 << 10);
        tokio::pin!(large);
        tokio::select! {
            biased;
            _ = &mut large => panic!("there is no memory"),
            () = std::future::ready(()) => {}
        }
        drop(all);
        assert!(admission.admit_now(300 << 10).is_err(), "the one that waits is not overtaken");
        let large = large.await;
        assert!(admission.admit_now(100 << 10).unwrap().is_some(), "there is memory beside it");
        drop(large);
        assert!(admission.admit_now(2 << 20).unwrap().is_some(), "one that is too large, alone");
        assert!(admission.admit_now(100).unwrap().is_none(), "a small one is not counted");
    }
}
