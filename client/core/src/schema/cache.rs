//! A cache that is bounded in bytes and keeps what was used recently.
//!
//! It has two generations. When the young one reaches half of the bound, it replaces the old one. A hit in the old
//! generation moves the entry to the young one.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// What an entry costs besides its stated size.
const ENTRY_BYTES: usize = 256;

#[derive(Debug)]
pub(super) struct Cache<K, V> {
    generations: Mutex<Generations<K, V>>,
    bytes_max: usize,
    age_max: Option<Duration>,
}

#[derive(Debug)]
struct Generations<K, V> {
    young: HashMap<K, Entry<V>>,
    old: HashMap<K, Entry<V>>,
    young_bytes: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    bytes: usize,
    stored: Instant,
}

impl<K: Hash + Eq, V: Clone> Cache<K, V> {
    pub(super) fn new(bytes_max: usize, age_max: Option<Duration>) -> Self {
        let empty = Generations { young: HashMap::new(), old: HashMap::new(), young_bytes: 0 };
        Self { generations: Mutex::new(empty), bytes_max, age_max }
    }

    pub(super) fn get(&self, key: &K) -> Option<V> {
        let mut all = self.lock();
        let fresh = |entry: &Entry<V>| {
            self.age_max.is_none_or(|age| entry.stored.elapsed() < age).then(|| entry.value.clone())
        };
        if let Some(entry) = all.young.get(key) {
            return fresh(entry);
        }
        let (key, entry) = all.old.remove_entry(key)?;
        let value = fresh(&entry)?;
        self.store(&mut all, key, entry);
        Some(value)
    }

    /// An entry of more than half of the bound is not kept.
    pub(super) fn insert(&self, key: K, value: V, bytes: usize) {
        let entry = Entry { value, bytes: bytes + ENTRY_BYTES, stored: Instant::now() };
        self.store(&mut self.lock(), key, entry);
    }

    pub(super) fn remove(&self, key: &K) {
        let mut all = self.lock();
        all.young.remove(key);
        all.old.remove(key);
    }

    pub(super) fn clear(&self) {
        let mut all = self.lock();
        all.young.clear();
        all.old.clear();
        all.young_bytes = 0;
    }

    fn store(&self, all: &mut Generations<K, V>, key: K, entry: Entry<V>) {
        if entry.bytes > self.bytes_max / 2 {
            return;
        }
        if all.young_bytes + entry.bytes > self.bytes_max / 2 {
            all.old = std::mem::take(&mut all.young);
            all.young_bytes = 0;
        }
        all.young_bytes += entry.bytes;
        all.young.insert(key, entry);
    }

    fn lock(&self) -> MutexGuard<'_, Generations<K, V>> {
        self.generations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_in_use_stays_while_the_cache_keeps_its_bound() {
        let cache = Cache::new(10 * (ENTRY_BYTES + 100), None);
        for key in 0..1000 {
            cache.insert(key, key, 100);
            assert_eq!(cache.get(&0), Some(0));
            let all = cache.lock();
            assert!(all.young.len() + all.old.len() <= 10);
        }
        assert_eq!((cache.get(&999), cache.get(&500)), (Some(999), None));
        cache.insert(-1, -1, 1 << 20);
        assert_eq!(cache.get(&-1), None);
    }

    #[test]
    fn an_expired_entry_is_a_miss() {
        let cache = Cache::new(1 << 20, Some(Duration::ZERO));
        cache.insert(1, 1, 1);
        assert_eq!(cache.get(&1), None);
    }
}
