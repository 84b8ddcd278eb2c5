//! How many repairs each broker sends and receives, and which brokers can take another. Pure.
//!
//! The controller cannot tell a stuck repair from a large one. So overdue repairs give up their slots gradually: one more set
//! each time the age of the oldest doubles. Stuck repairs then block nothing for long, and slow ones do not pile up.

use std::collections::BTreeMap;
use std::time::Duration;

/// A repair that takes this long may be stuck.
pub(super) const OVERDUE: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, Default)]
struct Taken {
    all: usize,
    overdue: usize,
    oldest: Duration,
}

/// The repairs of every broker in one direction.
#[derive(Debug)]
pub(super) struct Slots {
    per_broker: usize,
    taken: BTreeMap<i32, Taken>,
}

impl Slots {
    pub(super) fn new(per_broker: usize) -> Self {
        Self { per_broker, taken: BTreeMap::new() }
    }

    /// Counts a repair that began `age` ago.
    pub(super) fn take(&mut self, broker: i32, age: Duration) {
        let taken = self.taken.entry(broker).or_default();
        taken.all += 1;
        taken.overdue += usize::from(age >= OVERDUE);
        taken.oldest = taken.oldest.max(age);
    }

    /// How many more repairs a broker may take part in.
    pub(super) fn free(&self, broker: i32) -> usize {
        let taken = self.taken.get(&broker).copied().unwrap_or_default();
        let doublings = (1 + taken.oldest.as_secs() / OVERDUE.as_secs()).ilog2() as usize;
        let excused = taken.overdue.min(doublings * self.per_broker);
        self.per_broker.saturating_sub(taken.all - excused)
    }

    /// Orders brokers: first those with a free slot, and of these first those without an overdue repair.
    pub(super) fn rank(&self, broker: i32) -> u8 {
        let has_overdue = self.taken.get(&broker).is_some_and(|taken| taken.overdue > 0);
        2 * u8::from(self.free(broker) == 0) + u8::from(has_overdue)
    }
}
