//! What groups have to know of topics, and of their own configs, at one moment.
//!
//! Invariant: two catalogs with the same layout are the same.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_base::config::kafka::streams::StreamsSettings;
use uuid::Uuid;

use super::shared_map::SharedMap;
use crate::groups::share::Rules;
use crate::runtime::WriteLimit;

/// A topic as assignors see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicFacts {
    pub id: Uuid,
    pub partitions: i32,
    /// The racks in which each partition has a replica; nothing where no broker tells its rack.
    pub racks: Vec<BTreeSet<Arc<str>>>,
}

impl TopicFacts {
    /// Whether a partition has a replica in this rack.
    pub(super) fn is_in(&self, partition: i32, rack: &str) -> bool {
        let at = usize::try_from(partition).unwrap_or(usize::MAX);
        self.racks.get(at).is_some_and(|racks| racks.contains(rack))
    }
}

/// What is set for one group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Overrides {
    pub session_timeout_ms: Option<i32>,
    pub(crate) heartbeat_interval_ms: Option<i32>,
    pub(crate) assignment_interval_ms: Option<i32>,
}

/// Topics by name, and what is set for groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalog {
    /// Grows with each change.
    pub layout: u64,
    /// ACLs are enforced, so a member may not see every topic (`visibility.rs`).
    pub(crate) is_restricted: bool,
    /// Of `__consumer_offsets`.
    pub(crate) write_limit: WriteLimit,
    topics: SharedMap<String, Arc<TopicFacts>>,
    names: SharedMap<Uuid, String>,
    /// The names and ids of the topics that are being restored, or copied again by a link. They do not exist yet, but their positions stay.
    pub(crate) restoring: BTreeMap<String, Uuid>,
    pub(crate) overrides: Arc<BTreeMap<String, Overrides>>,
    /// For the share groups that have configs of their own.
    pub(crate) share_overrides: Arc<BTreeMap<String, Rules>>,
    pub(crate) share_defaults: Rules,
    /// For the groups that have streams configs of their own.
    pub(crate) streams_overrides: Arc<BTreeMap<String, StreamsSettings>>,
    pub(crate) streams_defaults: StreamsSettings,
}

impl Catalog {
    pub fn new(layout: u64, topics: BTreeMap<String, TopicFacts>) -> Self {
        let mut catalog = Self { layout, ..Self::default() };
        topics.into_iter().for_each(|(name, facts)| catalog.insert(name, facts));
        catalog
    }

    pub fn insert(&mut self, name: String, facts: TopicFacts) {
        self.names.insert(facts.id, name.clone());
        self.topics.insert(name, Arc::new(facts));
    }

    pub fn remove(&mut self, id: Uuid) {
        if let Some(name) = self.names.remove(&id) {
            self.topics.remove(&name);
        }
    }

    pub(in crate::groups) fn get(&self, name: &str) -> Option<&TopicFacts> {
        self.topics.get(name).map(Arc::as_ref)
    }

    pub(super) fn by_id(&self, id: Uuid) -> Option<&TopicFacts> {
        self.names.get(&id).and_then(|name| self.topics.get(name)).map(Arc::as_ref)
    }

    /// The name of a topic that exists.
    pub fn name(&self, id: Uuid) -> Option<&str> {
        self.names.get(&id).map(String::as_str)
    }

    /// The id of the topic that has this name.
    pub(in crate::groups) fn id(&self, name: &str) -> Option<Uuid> {
        self.topics.get(name).map(|facts| facts.id)
    }

    /// The names of all topics.
    pub(super) fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(String::as_str)
    }

    /// What is set for a group.
    pub(crate) fn overrides(&self, group: &str) -> Overrides {
        self.overrides.get(group).copied().unwrap_or_default()
    }

    pub(in crate::groups) fn share_rules(&self, group: &str) -> Rules {
        self.share_overrides.get(group).copied().unwrap_or(self.share_defaults)
    }

    pub(in crate::groups) fn streams_settings(&self, group: &str) -> &StreamsSettings {
        self.streams_overrides.get(group).unwrap_or(&self.streams_defaults)
    }

    /// The ids of those topics that exist.
    pub(super) fn ids<'a>(&self, names: impl Iterator<Item = &'a str>) -> BTreeSet<Uuid> {
        names.filter_map(|name| self.topics.get(name)).map(|facts| facts.id).collect()
    }

    /// A number that differs when any of these topics does: whether it exists, its id, its partitions, their racks. It is
    /// the same on every node, and 0 when there is none of them.
    pub(in crate::groups) fn hash<'a>(&self, names: impl Iterator<Item = &'a str>) -> i64 {
        let mut hash = Fnv::default();
        let mut known = false;
        for (name, facts) in names.filter_map(|name| Some((name, self.topics.get(name)?))) {
            known = true;
            hash.add(name.as_bytes());
            hash.add(facts.id.as_bytes());
            hash.add(&facts.partitions.to_be_bytes());
            for (number, racks) in facts.racks.iter().enumerate() {
                hash.add(&number.to_be_bytes());
                racks.iter().for_each(|rack| hash.add(rack.as_bytes()));
            }
        }
        if known { i64::from_be_bytes(hash.0.to_be_bytes()) } else { 0 }
    }
}

/// FNV-1a of 64 bits: the hash is stored, so it may not change with a library.
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Fnv {
    /// Adds bytes, and that they end here.
    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes.iter().copied().chain([0xff]) {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(partitions: i32, racks: &[&str]) -> TopicFacts {
        let racks = (0..partitions).map(|_| racks.iter().map(|rack| Arc::from(*rack)).collect());
        TopicFacts { id: Uuid::from_u128(7), partitions, racks: racks.collect() }
    }

    fn catalog(topics: &[(&str, TopicFacts)]) -> Catalog {
        let topics = topics.iter().map(|(name, facts)| ((*name).to_owned(), facts.clone()));
        Catalog::new(1, topics.collect())
    }

    #[test]
    fn whatever_changes_with_a_topic_changes_the_hash_and_nothing_else_does() {
        let hash = |catalog: &Catalog| catalog.hash(["a", "b"].into_iter());
        let one = catalog(&[("a", facts(2, &[]))]);
        let same = catalog(&[("a", facts(2, &[])), ("other", facts(9, &[]))]);
        assert_eq!(hash(&one), hash(&same));
        let other_id = TopicFacts { id: Uuid::from_u128(8), ..facts(2, &[]) };
        for changed in [
            catalog(&[]),
            catalog(&[("a", facts(3, &[]))]),
            catalog(&[("a", facts(2, &["r"]))]),
            catalog(&[("a", other_id)]),
            catalog(&[("a", facts(2, &[])), ("b", facts(2, &[]))]),
        ] {
            assert_ne!(hash(&one), hash(&changed));
        }
        assert_eq!(hash(&catalog(&[])), 0);
    }
}
