//! What several handlers share about the topics that a request names: duplicates.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// What a request names more than once: none of it is done, as nobody can tell which is meant.
pub(super) fn named_twice<T: Ord + Clone>(names: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(name.clone())).collect()
}

/// What a request asks for, each thing by its key once and in order, and whether it is named more than once.
pub(super) fn each_once<T, K: Ord>(
    asked: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<(T, bool)> {
    let (mut places, mut found) = (BTreeMap::new(), Vec::new());
    for one in asked {
        match places.entry(key(&one)) {
            Entry::Vacant(place) => {
                place.insert(found.len());
                found.push((one, false));
            }
            Entry::Occupied(place) => found[*place.get()].1 = true,
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_named_again_is_told_of_the_first() {
        let asked = [("b", 1), ("a", 2), ("b", 3), ("c", 4), ("b", 5)];
        let found = each_once(asked, |(name, _)| *name);
        assert_eq!(found, [(("b", 1), true), (("a", 2), false), (("c", 4), false)]);
    }
}
