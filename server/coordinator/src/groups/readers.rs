//! Which groups have something stored of a topic, so that its deletion visits only them.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

/// Groups by the name or the id of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Readers<K>(BTreeMap<K, BTreeSet<String>>);

impl<K: Ord> Readers<K> {
    /// Allocates only if something changes, because every commit calls it.
    pub(super) fn set<Q>(&mut self, topic: &Q, group: &str, is_reader: bool)
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        if self.0.get(topic).is_some_and(|groups| groups.contains(group)) == is_reader {
            return;
        }
        if is_reader {
            self.0.entry(topic.to_owned()).or_default().insert(group.to_owned());
        } else if let Some(groups) = self.0.get_mut(topic) {
            groups.remove(group);
            if groups.is_empty() {
                self.0.remove(topic);
            }
        }
    }

    pub(super) fn of(&self, topic: &K) -> Option<&BTreeSet<String>> {
        self.0.get(topic)
    }
}
