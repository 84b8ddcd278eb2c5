//! A member of a consumer group: what it says of itself, and where it is on its way to its share.
//!
//! Not here: the way (`reconcile.rs`).

use std::collections::BTreeSet;

use uuid::Uuid;

use super::kind::{Consumer, Key, Kind, Profile};
use super::{Assignment, Owned, partitions};
use crate::groups::Now;
use crate::groups::member::Protocol;

/// A static member that has left for a while keeps its place under this epoch.
pub(crate) const AWAY: i32 = -2;

/// What a member says of itself; it is stored as one record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: BTreeSet<String>,
    pub regex: Option<String>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<String>,
    /// Of a member that follows the classic protocol in this group.
    pub classic: Option<ClassicSide>,
}

/// What is known of a member that follows the classic protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicSide {
    pub session_timeout_ms: i32,
    pub protocols: Vec<Protocol>,
}

/// Reserved in a member's record for its ids and names.
const NAMES_BYTES: usize = 64 << 10;

/// Whether what a member says for its protocols is too much for a consumer group, whose record has its topics twice.
pub(super) fn is_too_large(protocols: &[Protocol], topics: &super::Catalog) -> bool {
    let bytes = protocols.iter().map(|own| own.name.len() + own.metadata.len());
    2 * bytes.sum::<usize>() + NAMES_BYTES > topics.write_limit.0
}

/// Where a member is on its way to its target. The numbers are Kafka's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Progress {
    /// It has all that it shall have as of its epoch.
    #[default]
    Stable,
    /// It has to give something up first.
    Unrevoked,
    /// What it shall get is still somebody else's.
    Unreleased,
    /// Stored by a later version of Kafka.
    Unknown,
}

impl Progress {
    pub(super) fn number(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::Unrevoked => 1,
            Self::Unreleased => 2,
            Self::Unknown => 127,
        }
    }

    pub(super) fn from_number(number: i8) -> Self {
        match number {
            0 => Self::Stable,
            1 => Self::Unrevoked,
            2 => Self::Unreleased,
            _ => Self::Unknown,
        }
    }
}

/// A member's epoch and what it has; it is stored as one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Current<K = Uuid> {
    pub epoch: i32,
    /// The epoch before: a response with a new one may be lost.
    pub(crate) previous_epoch: i32,
    pub progress: Progress,
    pub assigned: Owned<K>,
    /// What it must give up and may still use.
    pub(crate) revoking: Owned<K>,
}

impl<K> Default for Current<K> {
    fn default() -> Self {
        Self {
            epoch: 0,
            previous_epoch: -1,
            progress: Progress::Stable,
            assigned: Owned::new(),
            revoking: Owned::new(),
        }
    }
}

impl<K: Key> Current<K> {
    /// Whether nothing is left to do until the target changes.
    pub(in crate::groups) fn is_at(&self, target_epoch: i32) -> bool {
        self.progress == Progress::Stable && self.epoch == target_epoch
    }

    /// Goes to an epoch, from which the one before is the one of now.
    pub(super) fn at(&self, epoch: i32) -> Self {
        Self { epoch, previous_epoch: self.epoch, ..self.clone() }
    }

    /// The epoch at which it got a partition that it may use.
    pub(in crate::groups) fn since(&self, topic: &K, partition: i32) -> Option<i32> {
        let of = |owned: &Owned<K>| owned.get(topic)?.get(&partition).copied();
        of(&self.assigned).or_else(|| of(&self.revoking))
    }

    /// The partitions that it may use.
    pub(super) fn used(&self) -> impl Iterator<Item = (K, i32)> {
        let owned = self.assigned.iter().chain(&self.revoking);
        owned.flat_map(|(topic, parts)| parts.keys().map(|partition| (topic.clone(), *partition)))
    }
}

/// A member as it is now.
#[derive(Debug, Clone)]
pub struct Member<P: Kind = Consumer> {
    pub id: String,
    pub says: P::Says,
    pub current: Current<P::Key>,
    /// When it is taken for gone, unless it is heard before.
    pub(super) deadline: u64,
    /// Until when it must have given up what it has to; if it follows the classic protocol, until when it must have joined again
    /// or asked for its assignment.
    pub(super) rebalance_deadline: Option<u64>,
}

impl<P: Kind> Member<P> {
    pub(in crate::groups) fn new(id: String, says: P::Says, current: Current<P::Key>) -> Self {
        Self { id, says, current, deadline: u64::MAX, rebalance_deadline: None }
    }

    /// Whether it follows the classic protocol.
    pub fn is_classic(&self) -> bool {
        self.says.classic_timeout_ms().is_some()
    }

    /// What it shall use as of now.
    pub fn assignment(&self) -> Assignment<P::Key> {
        partitions(&self.current.assigned)
    }

    /// What it may use until it has given up what it must.
    pub(super) fn used(&self) -> Assignment<P::Key> {
        let mut used = Assignment::new();
        for (topic, partition) in self.current.used() {
            used.entry(topic).or_default().insert(partition);
        }
        used
    }

    /// Gives a member of the classic protocol its rebalance time-out to join or to ask for its assignment, unless that runs.
    pub(super) fn await_rebalance(&mut self, now: Now) {
        let timeout = u64::try_from(self.says.rebalance_timeout_ms()).unwrap_or(0);
        self.rebalance_deadline.get_or_insert(now.ms.saturating_add(timeout));
    }

    pub(in crate::groups) fn heard(&mut self, now_ms: u64, session_timeout_ms: i32) {
        let own = self.says.classic_timeout_ms();
        let timeout = u64::try_from(own.unwrap_or(session_timeout_ms)).unwrap_or(0);
        self.deadline = now_ms.saturating_add(timeout);
    }
}
