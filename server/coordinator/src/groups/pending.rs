//! The offsets that open transactions have committed for one group (KIP-447).
//!
//! Invariants:
//! - The later record wins, not the later marker. Compaction keeps the later record, so any other rule would make replicas
//!   disagree. The offsets of a partition are kept in log order, and one that a later record has beaten is marked.
//! - A superseded offset keeps its partition unstable until its transaction ends. A deleted one does not, as in Kafka.

use std::collections::BTreeMap;

use super::offsets::Committed;

/// The approximate memory of a pending offset and its index entry, without their strings.
const OVERHEAD_BYTES: usize = 256;

/// The offset of one transaction for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PendingOffset {
    pub(super) producer_id: i64,
    pub(super) value: Committed,
    /// A later record for the partition is committed, so this one never takes effect.
    pub(super) is_superseded: bool,
}

/// The pending offsets of one group, by topic and partition: at most one for each producer, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pending {
    topics: BTreeMap<String, BTreeMap<i32, Vec<PendingOffset>>>,
}

/// What a pending offset counts towards the limit.
pub(super) fn bytes(group: &str, topic: &str, value: &Committed) -> usize {
    OVERHEAD_BYTES + group.len() + topic.len() + value.metadata.len()
}

impl Pending {
    /// Whether an open transaction has an offset for the partition.
    pub fn contains(&self, topic: &str, partition: i32) -> bool {
        !self.get(topic, partition).is_empty()
    }

    pub(super) fn get(&self, topic: &str, partition: i32) -> &[PendingOffset] {
        let offsets = self.topics.get(topic).and_then(|partitions| partitions.get(&partition));
        offsets.map(Vec::as_slice).unwrap_or_default()
    }

    /// The partitions that have pending offsets.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, i32)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            partitions.keys().map(move |partition| (topic.as_str(), *partition))
        })
    }

    /// The partitions of one topic that have pending offsets.
    pub(super) fn of(&self, topic: &str) -> Option<&BTreeMap<i32, Vec<PendingOffset>>> {
        self.topics.get(topic)
    }

    /// Adds the newest offset of a partition. Returns the producer's earlier one, which it replaces.
    pub(super) fn add(
        &mut self,
        producer_id: i64,
        topic: &str,
        partition: i32,
        value: Committed,
    ) -> Option<Committed> {
        let partitions = self.topics.entry(topic.to_owned()).or_default();
        let offsets = partitions.entry(partition).or_insert_with(|| Vec::with_capacity(1));
        let earlier = offsets.iter().position(|offset| offset.producer_id == producer_id);
        let replaced = earlier.map(|at| offsets.remove(at).value);
        offsets.push(PendingOffset { producer_id, value, is_superseded: false });
        replaced
    }

    /// Applies a plain commit, which is later than every pending offset of its partition.
    pub(super) fn supersede(&mut self, topic: &str, partition: i32) {
        for offset in self.get_mut(topic, partition).into_iter().flatten() {
            offset.is_superseded = true;
        }
    }

    /// Applies a tombstone. Returns the pending offsets that it deletes.
    pub(super) fn delete(&mut self, topic: &str, partition: i32) -> Vec<PendingOffset> {
        let Some(partitions) = self.topics.get_mut(topic) else { return Vec::new() };
        let deleted = partitions.remove(&partition).unwrap_or_default();
        if partitions.is_empty() {
            self.topics.remove(topic);
        }
        deleted
    }

    /// Removes the offset of a transaction that ends. If it commits, it supersedes the earlier offsets of the partition.
    pub(super) fn end(
        &mut self,
        producer_id: i64,
        topic: &str,
        partition: i32,
        is_commit: bool,
    ) -> Option<PendingOffset> {
        let offsets = self.get_mut(topic, partition)?;
        let at = offsets.iter().position(|offset| offset.producer_id == producer_id)?;
        for earlier in &mut offsets[..at] {
            earlier.is_superseded |= is_commit;
        }
        let ended = offsets.remove(at);
        if offsets.is_empty() {
            self.delete(topic, partition);
        }
        Some(ended)
    }

    fn get_mut(&mut self, topic: &str, partition: i32) -> Option<&mut Vec<PendingOffset>> {
        self.topics.get_mut(topic)?.get_mut(&partition)
    }
}
