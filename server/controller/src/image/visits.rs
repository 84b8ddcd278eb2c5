//! Counts the partitions that readers and writers of an image visit: the scale test's measure of work.
//!
//! Without the `simulation` feature this compiles to nothing.

#[cfg(feature = "simulation")]
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Debug, Default)]
pub struct Visits(#[cfg(feature = "simulation")] AtomicUsize);

#[cfg(feature = "simulation")]
impl Visits {
    pub(super) fn add(&self, count: usize) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(not(feature = "simulation"))]
impl Visits {
    pub(super) fn add(&self, _count: usize) {}
}
