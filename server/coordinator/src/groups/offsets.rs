//! The offsets that a group has committed, and when they expire.
//!
//! Not here: who may commit (`sync.rs`), storing (`table.rs`).

use std::collections::BTreeMap;

use uuid::Uuid;

/// A committed offset, as given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub offset: i64,
    /// Of the last record that was read; -1 is unknown.
    pub leader_epoch: i32,
    pub metadata: String,
    pub committed_ms: i64,
    /// When it expires, where the client has said so (until version 4 of the commit).
    pub expires_ms: Option<i64>,
    /// The topic as it was then; zero is unknown.
    pub topic_id: Uuid,
}

impl Committed {
    /// Whether it was committed for this topic, and not for an earlier one of the same name, as far as is known.
    pub fn is_of(&self, topic: Uuid) -> bool {
        self.topic_id.is_nil() || self.topic_id == topic
    }
}

/// The offsets of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Offsets {
    topics: BTreeMap<String, BTreeMap<i32, Committed>>,
}

impl Offsets {
    pub fn get(&self, topic: &str, partition: i32) -> Option<&Committed> {
        self.topics.get(topic)?.get(&partition)
    }

    pub(super) fn set(&mut self, topic: &str, partition: i32, value: Option<Committed>) {
        match value {
            Some(value) => {
                self.topics.entry(topic.to_owned()).or_default().insert(partition, value);
            }
            None => {
                let Some(partitions) = self.topics.get_mut(topic) else { return };
                partitions.remove(&partition);
                if partitions.is_empty() {
                    self.topics.remove(topic);
                }
            }
        }
    }

    /// The offsets by topic and partition.
    pub(super) fn topics(&self) -> &BTreeMap<String, BTreeMap<i32, Committed>> {
        &self.topics
    }

    /// All of them, in the order of topics and partitions.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i32, &Committed)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(partition, value)| (topic.as_str(), *partition, value))
        })
    }
}
