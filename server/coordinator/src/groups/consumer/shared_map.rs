//! A map whose clones share their contents. A change copies only the shard that holds its key.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

const SHARDS: usize = 256;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SharedMap<K, V>(Vec<Arc<BTreeMap<K, V>>>);

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self(std::iter::repeat_n(Arc::default(), SHARDS).collect())
    }
}

fn shard(key: &[u8]) -> usize {
    crc32c::crc32c(key) as usize % SHARDS
}

impl<K: AsRef<[u8]> + Clone + Ord, V: Clone> SharedMap<K, V> {
    pub(super) fn get<Q: AsRef<[u8]> + Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0[shard(key.as_ref())].get(key)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        Arc::make_mut(&mut self.0[shard(key.as_ref())]).insert(key, value);
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        Arc::make_mut(&mut self.0[shard(key.as_ref())]).remove(key)
    }

    /// In no particular order.
    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.iter().flat_map(|shard| shard.keys())
    }
}
