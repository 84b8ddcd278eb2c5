//! Lets a node with many sole replicas serve before it has started them all. Those that clients ask for start first.
//!
//! Replicated partitions always start before the node serves, because their leaders wait for that.

use std::collections::BTreeSet;

use jangbu_engine::PartitionId;

use super::{PARALLEL_MAX, Replicas};
use crate::topics::is_internal;

/// So many sole replicas start before the node serves. If there are more, none does.
const EAGER_MAX: usize = 128;

/// The replicas that wait for their start.
#[derive(Debug, Default)]
pub(super) struct Queue {
    asked: BTreeSet<PartitionId>,
    others: BTreeSet<PartitionId>,
    is_open: bool,
}

impl Queue {
    pub(super) fn contains(&self, id: PartitionId) -> bool {
        self.asked.contains(&id) || self.others.contains(&id)
    }

    /// Those to start next; none at the first call.
    pub(super) fn release(&mut self) -> Vec<PartitionId> {
        if !std::mem::replace(&mut self.is_open, true) {
            return Vec::new();
        }
        let from = if self.asked.is_empty() { &mut self.others } else { &mut self.asked };
        std::iter::from_fn(|| from.pop_first()).take(PARALLEL_MAX).collect()
    }
}

impl Replicas {
    /// Leaves the sole replicas to the reconciliations after the first, unless they are few or may have lost entries.
    pub fn defer_sole(&self) {
        if self.network().floors.has_resumed() {
            return;
        }
        let image = self.controller.image();
        let sole = image.hosted(self.broker).filter(|placed| {
            placed.members().count() == 1
                && placed.renewing.is_empty()
                && image.partition(placed.group).is_some_and(|(topic, _)| !is_internal(&topic.name))
        });
        let sole: BTreeSet<_> = sole.map(|placed| placed.group).collect();
        if sole.len() > EAGER_MAX {
            self.queue.lock().others = sole;
        }
    }

    /// Whether some replicas wait for a further reconciliation.
    pub fn has_deferred(&self) -> bool {
        let queue = self.queue.lock();
        !queue.asked.is_empty() || !queue.others.is_empty()
    }

    /// Notes that a client needs a partition that does not run.
    pub(crate) fn ask_for(&self, id: PartitionId) {
        let mut queue = self.queue.lock();
        if queue.others.remove(&id) {
            queue.asked.insert(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_asked_for_starts_first_and_everything_once() {
        let others = (0..100).map(PartitionId).collect();
        let mut queue = Queue { asked: [PartitionId(500)].into(), others, is_open: false };
        let rounds = [(); 5].map(|()| queue.release().len());
        assert_eq!(rounds, [0, 1, PARALLEL_MAX, 100 - PARALLEL_MAX, 0]);
    }
}
