//! A bounded list of the keys that changed, which any number of readers follow at their own pace.
//!
//! Invariant: a reader gets every key that changed since its last read, or is told to scan everything.

use std::collections::{BTreeSet, VecDeque};

/// Changes kept. A reader that falls further behind pays for one scan.
const CHANGES_MAX: usize = 16_384;

/// A reader's position. The default has read nothing, and starts with a scan.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cursor(Option<u64>);

/// The latest changes.
#[derive(Debug, Default)]
pub struct Journal<K> {
    keys: VecDeque<K>,
    /// The position after the last key.
    end: u64,
}

impl<K: Clone + Ord> Journal<K> {
    pub fn push(&mut self, key: K) {
        if self.keys.len() == CHANGES_MAX {
            self.keys.pop_front();
        }
        self.keys.push_back(key);
        self.end += 1;
    }

    /// Makes every reader scan.
    pub fn invalidate(&mut self) {
        self.keys.clear();
        self.end += 1;
    }

    /// The keys that changed after `cursor`, which advances. `None` if any key may have changed.
    pub fn since(&self, cursor: &mut Cursor) -> Option<BTreeSet<K>> {
        let unread = self.end.checked_sub(cursor.0.replace(self.end)?)?;
        let first = self.keys.len().checked_sub(usize::try_from(unread).ok()?)?;
        Some(self.keys.range(first..).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_every_change_or_must_scan() {
        let (mut journal, mut cursor) = (Journal::<usize>::default(), Cursor::default());
        assert_eq!(journal.since(&mut cursor), None);
        let mut slow = cursor;
        (0..CHANGES_MAX).for_each(|key| journal.push(key));
        assert_eq!(journal.since(&mut cursor), Some((0..CHANGES_MAX).collect()));
        journal.push(7);
        assert_eq!(journal.since(&mut cursor), Some([7].into()));
        assert_eq!(journal.since(&mut slow), None);
        journal.invalidate();
        assert_eq!(journal.since(&mut cursor), None);
        assert_eq!(journal.since(&mut cursor), Some(BTreeSet::new()));
    }
}
