//! A FIFO queue of groups, each at most once.

use std::collections::{BTreeSet, VecDeque};

#[derive(Debug, Default)]
pub(super) struct Line {
    order: VecDeque<u32>,
    members: BTreeSet<u32>,
}

impl Line {
    /// A group that is in line keeps its place.
    pub(super) fn push(&mut self, group: u32) {
        if self.members.insert(group) {
            self.order.push_back(group);
        }
    }

    /// Removes the first `count` groups, or all.
    pub(super) fn take(&mut self, count: usize) -> Vec<u32> {
        let taken = self.order.drain(..count.min(self.order.len()));
        taken.filter(|group| self.members.remove(group)).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_is_pushed_again_neither_repeats_nor_overtakes() {
        let mut line = Line::default();
        [9, 2, 9, 5].into_iter().for_each(|group| line.push(group));
        assert_eq!(line.take(2), [9, 2]);
        line.push(2);
        assert_eq!(line.take(10), [5, 2]);
        assert!(line.is_empty());
    }
}
