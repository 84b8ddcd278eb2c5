//! Hash maps for the path of a record, where SipHash would cost more than the rest of a lookup.
//!
//! Each map has a random seed, so clients cannot choose colliding keys. It comes from the system, which a simulation replaces.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};

use foldhash::SharedSeed;
use foldhash::fast::FoldHasher;

pub type FastMap<K, V> = HashMap<K, V, Seed>;

#[derive(Debug, Clone)]
pub struct Seed(u64);

impl Default for Seed {
    fn default() -> Self {
        Self(RandomState::new().hash_one(()))
    }
}

impl BuildHasher for Seed {
    type Hasher = FoldHasher<'static>;

    #[inline]
    fn build_hasher(&self) -> Self::Hasher {
        FoldHasher::with_seed(self.0, SharedSeed::global_fixed())
    }
}

/// A hash without a seed, for values whose collisions harm only the client that sent them.
pub fn fingerprint(value: impl Hash) -> u64 {
    foldhash::quality::FixedState::default().hash_one(value)
}
