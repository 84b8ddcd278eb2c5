//! Collections whose clones share their contents, so that changing a clone copies one part instead of every entry.
//!
//! Requests hold the ACL set while the controller changes it. Without sharing, adding ACLs one by one would take quadratic time.

use std::collections::HashMap;
use std::sync::Arc;

/// The entries up to which a [`SharedMap`] has one shard.
const UNSHARDED_MAX: usize = 64;
const SHARDS: usize = 256;
/// The most items in one chunk of a [`SharedSet`].
const CHUNK_MAX: usize = 512;

/// A hash map from names, in copy-on-write shards. Values should be cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct SharedMap<V> {
    /// One or [`SHARDS`].
    shards: Vec<Arc<HashMap<Arc<str>, V>>>,
}

impl<V> Default for SharedMap<V> {
    fn default() -> Self {
        Self { shards: vec![Arc::default()] }
    }
}

impl<V: Clone + Default> SharedMap<V> {
    pub(super) fn get(&self, name: &str) -> Option<&V> {
        self.shards[self.index(name)].get(name)
    }

    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut V> {
        self.shard_mut(name).get_mut(name)
    }

    /// The value of a name, inserted as the default if there is none.
    pub(super) fn or_default(&mut self, name: &str) -> &mut V {
        if self.shards.len() == 1 && self.shards[0].len() >= UNSHARDED_MAX {
            let entries = Arc::unwrap_or_clone(self.shards.remove(0));
            self.shards.resize_with(SHARDS, Arc::default);
            for (name, value) in entries {
                self.shard_mut(&name).insert(name, value);
            }
        }
        self.shard_mut(name).entry(name.into()).or_default()
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.shard_mut(name).remove(name);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.shards.iter().all(|shard| shard.is_empty())
    }

    fn index(&self, name: &str) -> usize {
        match self.shards.len() {
            1 => 0,
            _ => crc32c::crc32c(name.as_bytes()) as usize % SHARDS,
        }
    }

    fn shard_mut(&mut self, name: &str) -> &mut HashMap<Arc<str>, V> {
        let index = self.index(name);
        Arc::make_mut(&mut self.shards[index])
    }
}

/// A sorted set in copy-on-write chunks.
#[derive(Debug, Clone)]
pub(super) struct SharedSet<T> {
    /// In order, and none is empty.
    chunks: Vec<Arc<Vec<Arc<T>>>>,
    len: usize,
}

impl<T> Default for SharedSet<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }
}

impl<T: Ord> SharedSet<T> {
    /// Returns whether the item is new.
    pub(super) fn insert(&mut self, item: T) -> bool {
        let (index, Err(at)) = self.find(&item) else { return false };
        if self.chunks.is_empty() {
            self.chunks.push(Arc::default());
        }
        let chunk = Arc::make_mut(&mut self.chunks[index]);
        chunk.insert(at, Arc::new(item));
        if chunk.len() > CHUNK_MAX {
            let upper = chunk.split_off(CHUNK_MAX / 2);
            self.chunks.insert(index + 1, Arc::new(upper));
        }
        self.len += 1;
        true
    }

    /// Returns whether the item was in the set.
    pub(super) fn remove(&mut self, item: &T) -> bool {
        let (index, Ok(at)) = self.find(item) else { return false };
        Arc::make_mut(&mut self.chunks[index]).remove(at);
        if self.chunks[index].is_empty() {
            self.chunks.remove(index);
        }
        self.len -= 1;
        true
    }

    pub(super) fn contains(&self, item: &T) -> bool {
        self.find(item).1.is_ok()
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).map(Arc::as_ref)
    }

    /// The items that are not less than `first`, in order.
    pub(super) fn starting_at<'a>(&'a self, first: &T) -> impl Iterator<Item = &'a T> + use<'a, T> {
        let (index, Ok(at) | Err(at)) = self.find(first);
        self.chunks[index..].iter().flat_map(|chunk| chunk.iter()).skip(at).map(Arc::as_ref)
    }

    /// The chunk in which an item belongs, and the result of a binary search in it.
    fn find(&self, item: &T) -> (usize, Result<usize, usize>) {
        let index = self.chunks.partition_point(|chunk| *chunk[0] <= *item).saturating_sub(1);
        let chunk = self.chunks.get(index).map_or(&[][..], |chunk| chunk.as_slice());
        (index, chunk.binary_search_by(|known| T::cmp(known, item)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::{ProptestConfig, any, proptest};

    use super::*;

    #[test]
    fn a_change_to_a_clone_copies_one_part_and_leaves_the_original() {
        let (mut map, mut set) = (SharedMap::<u32>::default(), SharedSet::default());
        for number in 0..10_000_u32 {
            *map.or_default(&number.to_string()) = number;
            set.insert(number);
        }
        let (held_map, held_set) = (map.clone(), set.clone());
        map.remove("17");
        set.remove(&17);
        assert_eq!(map.shards.iter().filter(|shard| Arc::strong_count(shard) == 1).count(), 1);
        assert_eq!(set.chunks.iter().filter(|chunk| Arc::strong_count(chunk) == 1).count(), 1);
        assert_eq!((held_map.get("17"), map.get("17")), (Some(&17), None));
        assert_eq!((held_set.contains(&17), set.contains(&17)), (true, false));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn both_behave_like_a_standard_set(
            steps in vec((0..3000_u16, any::<bool>()), 0..5000), first in 0..3001_u16,
        ) {
            let (mut map, mut set) = (SharedMap::<u16>::default(), SharedSet::default());
            let mut model = BTreeSet::new();
            for (number, inserts) in steps {
                let name = number.to_string();
                assert_eq!(map.get(&name), model.get(&number));
                if inserts {
                    *map.or_default(&name) = number;
                    assert_eq!(set.insert(number), model.insert(number));
                } else {
                    map.remove(&name);
                    assert_eq!(set.remove(&number), model.remove(&number));
                }
            }
            assert!(set.iter().eq(&model));
            assert!(set.starting_at(&first).eq(model.range(first..)));
            assert_eq!((set.len(), map.is_empty()), (model.len(), model.is_empty()));
            for number in &model {
                map.remove(&number.to_string());
                assert!(set.remove(number));
            }
            assert!(map.is_empty() && set.chunks.is_empty());
        }
    }
}
