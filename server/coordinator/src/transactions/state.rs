//! The stored state of a transactional id, and the table of all ids of one partition.
//!
//! ```text
//!  Empty ──> Ongoing ──> PrepareCommit ──> CompleteCommit ──> Ongoing or Empty
//!               └──────> PrepareAbort  ──> CompleteAbort  ──> Ongoing or Empty
//! ```
//! In transaction version 2, an abort also leads from Empty and Complete to PrepareAbort.
//!
//! Not here: the transitions (`rules.rs`), the bytes (`records.rs`).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::records::Record;

/// Estimated memory of a table entry without its id and partitions.
const ENTRY_BYTES: usize = 256;
/// Estimated memory of a topic in a transaction, beyond its stored size.
const TOPIC_BYTES: usize = 160;

/// A producer id and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

impl Producer {
    /// How the protocol writes the absence of a producer.
    pub const NONE: Self = Self { id: -1, epoch: -1 };
}

/// Kafka's transaction states, with the numbers that its records use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    /// Every state that is stored.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// The name in ListTransactions and DescribeTransactions.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the result is decided and markers are still to be written.
    pub(super) fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether a partition may hold undecided records of the producer.
    pub(super) fn is_open(self) -> bool {
        self == Self::Ongoing || self.is_prepared()
    }

    /// Whether one decision can lead from this state to `next`.
    pub(super) fn leads_to(self, next: Self) -> bool {
        match self {
            Self::Ongoing => next.is_open(),
            Self::PrepareCommit => next == Self::CompleteCommit,
            Self::PrepareAbort => next == Self::CompleteAbort,
            Self::Empty | Self::CompleteCommit | Self::CompleteAbort => {
                next == self || matches!(next, Self::Empty | Self::Ongoing | Self::PrepareAbort)
            }
        }
    }
}

/// A set of topic partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partitions(BTreeMap<String, BTreeSet<i32>>);

impl Partitions {
    pub fn contains(&self, topic: &str, index: i32) -> bool {
        self.0.get(topic).is_some_and(|indexes| indexes.contains(&index))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The partition indexes of each topic, by name.
    pub fn topics(&self) -> &BTreeMap<String, BTreeSet<i32>> {
        &self.0
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, i32)> {
        self.0.iter().flat_map(|(topic, all)| all.iter().map(|index| (topic.as_str(), *index)))
    }

    /// The partitions that `other` does not contain.
    pub(super) fn without(&self, other: &Self) -> Self {
        self.iter().filter(|(topic, index)| !other.contains(topic, *index)).collect()
    }

    /// An upper bound of their size in a record.
    pub(super) fn stored_bytes(&self) -> usize {
        self.0.iter().map(|(topic, indexes)| topic.len() + 8 + 4 * indexes.len()).sum()
    }

    /// Their estimated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        2 * self.stored_bytes() + TOPIC_BYTES * self.0.len()
    }
}

impl<'a> Extend<(&'a str, i32)> for Partitions {
    fn extend<T: IntoIterator<Item = (&'a str, i32)>>(&mut self, partitions: T) {
        for (topic, index) in partitions {
            if let Some(indexes) = self.0.get_mut(topic) {
                indexes.insert(index);
            } else {
                self.0.insert(topic.to_owned(), BTreeSet::from([index]));
            }
        }
    }
}

impl<'a> FromIterator<(&'a str, i32)> for Partitions {
    fn from_iter<T: IntoIterator<Item = (&'a str, i32)>>(partitions: T) -> Self {
        let mut all = Self::default();
        all.extend(partitions);
        all
    }
}

/// The state of one transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub producer: Producer,
    /// What the producer had before the last epoch bump, while it may still retry the request that caused it.
    pub(super) previous: Option<Producer>,
    /// The producer id that replaces an exhausted one when the prepared transaction completes.
    pub(super) next_id: Option<i64>,
    pub timeout_ms: i32,
    pub state: State,
    pub partitions: Partitions,
    pub(super) updated_ms: i64,
    /// When the first partition was added; -1 in [`State::Empty`].
    pub started_ms: i64,
    /// Whether the last transition used transaction version 2.
    pub(super) is_v2: bool,
}

/// The estimated memory of a table entry.
pub(super) fn entry_bytes(id: &str, transaction: &Transaction) -> usize {
    ENTRY_BYTES + id.len() + transaction.partitions.memory_bytes()
}

/// The committed state of every transactional id of one partition.
#[derive(Debug, Default)]
pub struct Table {
    ids: HashMap<Arc<str>, Arc<Transaction>>,
    bytes: usize,
    partition_bytes: usize,
}

impl Table {
    pub(super) fn get(&self, id: &str) -> Option<&Arc<Transaction>> {
        self.ids.get(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Transaction>)> {
        self.ids.iter()
    }

    /// Its estimated memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The part of [`Self::bytes`] that the partitions of transactions take.
    pub(super) fn partition_bytes(&self) -> usize {
        self.partition_bytes
    }

    /// Completes every transaction as the markers of a restore do, and fences every producer. One may have any epoch by now,
    /// except the last.
    pub(crate) fn after_restore(&self, now_ms: i64) -> Vec<Record> {
        let fenced = |old: &Transaction| Transaction {
            producer: Producer { epoch: i16::MAX, ..old.producer },
            previous: None,
            next_id: None,
            state: match old.state {
                State::PrepareCommit => State::CompleteCommit,
                State::Ongoing | State::PrepareAbort => State::CompleteAbort,
                ended => ended,
            },
            partitions: Partitions::default(),
            updated_ms: now_ms,
            ..*old
        };
        let sorted = BTreeMap::from_iter(&self.ids).into_iter();
        sorted
            .map(|(id, old)| Record { id: Arc::clone(id), state: Some(Arc::new(fenced(old))) })
            .collect()
    }

    /// Sets the state of `id`, or removes the id.
    pub(super) fn set(&mut self, id: Arc<str>, state: Option<Arc<Transaction>>) {
        let replaced = match state {
            Some(state) => {
                self.bytes += entry_bytes(&id, &state);
                self.partition_bytes += state.partitions.memory_bytes();
                self.ids.insert(Arc::clone(&id), state)
            }
            None => self.ids.remove(&id),
        };
        if let Some(replaced) = replaced {
            self.bytes -= entry_bytes(&id, &replaced);
            self.partition_bytes -= replaced.partitions.memory_bytes();
        }
    }
}
