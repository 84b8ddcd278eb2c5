//! The reads that are filling the engine's read cache, so that concurrent misses wait for one of them.
//!
//! Invariant: a load is listed from before it is queued until it has ended or was cancelled. Each belongs to a request, or to the
//! prefetch budget.

use std::collections::BTreeMap;
use std::sync::Arc;

use jangbu_engine::{Offset, PartitionId};
use jangbu_panics::sync::Mutex;
use tokio_util::sync::CancellationToken;

type Key = (PartitionId, Offset);

#[derive(Debug, Default)]
struct Running {
    ends: BTreeMap<Key, CancellationToken>,
    prefetch_bytes: usize,
}

/// The loads of all partitions.
#[derive(Debug, Default)]
pub struct Loads(Mutex<Running>);

/// A listed load. Dropping it wakes those who wait for it.
#[derive(Debug)]
pub(super) struct Load {
    loads: Arc<Loads>,
    key: Key,
    prefetch_bytes: usize,
}

impl Loads {
    /// Lists a load, which takes `prefetch_bytes` of the prefetch budget.
    ///
    /// # Errors
    /// If one is listed at this offset: a token that is cancelled at its end.
    pub(super) fn begin(
        self: &Arc<Self>,
        key: Key,
        prefetch_bytes: usize,
    ) -> Result<Load, CancellationToken> {
        let mut running = self.0.lock();
        if let Some(end) = running.ends.get(&key) {
            return Err(end.clone());
        }
        running.ends.insert(key, CancellationToken::new());
        running.prefetch_bytes += prefetch_bytes;
        Ok(Load { loads: Arc::clone(self), key, prefetch_bytes })
    }

    /// The bytes that are being prefetched.
    pub(super) fn prefetch_bytes(&self) -> usize {
        self.0.lock().prefetch_bytes
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let mut running = self.loads.0.lock();
        running.prefetch_bytes -= self.prefetch_bytes;
        let end = running.ends.remove(&self.key);
        drop(running);
        if let Some(end) = end {
            end.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_miss_waits_until_the_first_is_dropped() {
        let (loads, key) = (Arc::new(Loads::default()), (PartitionId(1), Offset(7)));
        let first = loads.begin(key, 40).unwrap();
        let end = loads.begin(key, 5).unwrap_err();
        let _other = loads.begin((PartitionId(2), Offset(7)), 2).unwrap();
        assert_eq!((end.is_cancelled(), loads.prefetch_bytes()), (false, 42));
        drop(first);
        assert_eq!((end.is_cancelled(), loads.prefetch_bytes()), (true, 2));
        assert!(loads.begin(key, 0).is_ok());
    }
}
