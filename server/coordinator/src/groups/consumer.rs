//! Groups of the consumer protocol (KIP-848): the coordinator shares out the partitions, and each member is brought to its
//! share by itself.
//!
//! ```text
//!  heartbeat ─ what the member says now ─ epoch ─ target assignment ─ reconcile ─ response, once what changed is stored
//!              (subscription, regex)      │       (uniform, range)    one member towards its target
//!                                         └ grows with whatever changes who should have what
//! ```
//!
//! Pure, as the classic groups are: the time and what the metadata says of topics are arguments.
//!
//! Invariants:
//! - A partition belongs to one member at a time: nobody gets it before whoever had it has given it up or is gone.
//! - The epochs of the group and of its target assignment only grow.
//! - What a member is told, is stored.
//!
//! Members of the classic protocol may be in such a group, and groups change their protocol (`hosting.rs`, `migration.rs`,
//! `classic.rs`).
//!
//! Streams groups use the parts that are generic over `kind.rs`.
//!
//! Not here: which protocol a group follows (`machine.rs`), reading and writing the log (`shard.rs`).

mod assignor;
mod catalog;
mod classic;
pub mod group;
mod heartbeat;
mod hosting;
pub mod kind;
mod leave;
pub(super) mod machine;
pub mod member;
pub(super) mod membership;
mod migration;
mod range;
pub(super) mod reconcile;
pub(super) mod records;
mod regex;
mod shared_map;
pub(super) mod stored;
mod target;
mod uniform;
mod visibility;

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use uuid::Uuid;

pub use assignor::Assignor;
pub use catalog::Catalog;
pub(crate) use catalog::{Overrides, TopicFacts};
pub use heartbeat::Beat;
pub(crate) use migration::Policy;
pub use visibility::Visibility;

/// Partitions by topic.
pub type Assignment<K = Uuid> = BTreeMap<K, BTreeSet<i32>>;

/// Partitions that a member has, by topic, each with the epoch at which it got it.
pub type Owned<K = Uuid> = BTreeMap<K, BTreeMap<i32, i32>>;

/// What the configs say about these groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerLimits {
    /// `group.consumer.max.size`.
    pub(crate) members_max: usize,
    /// `group.consumer.session.timeout.ms`, and its bounds for a single group.
    pub session_timeout_ms: Bounded,
    /// `group.consumer.heartbeat.interval.ms`, and its bounds for a single group.
    pub(crate) heartbeat_interval_ms: Bounded,
    /// `group.consumer.assignment.interval.ms`, and its bounds for a single group.
    pub(crate) assignment_interval_ms: Bounded,
    /// The first of `group.consumer.assignors`.
    pub assignor: Assignor,
    /// Whether `group.consumer.assignors` names uniform, and range.
    pub assignors: (bool, bool),
    /// `group.consumer.migration.policy`.
    pub(crate) migration: Policy,
}

/// A value and what it may be for a single group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounded {
    pub value: i32,
    pub min: i32,
    pub max: i32,
}

impl Bounded {
    /// What a group has: its own value within the bounds, or that of all groups.
    pub fn of(self, own: Option<i32>) -> i32 {
        match own {
            Some(own) => own.max(self.min).min(self.max),
            None => self.value,
        }
    }
}

impl Default for ConsumerLimits {
    fn default() -> Self {
        Self {
            members_max: i32::MAX.unsigned_abs() as usize,
            session_timeout_ms: Bounded { value: 45_000, min: 45_000, max: 60_000 },
            heartbeat_interval_ms: Bounded { value: 5_000, min: 5_000, max: 15_000 },
            assignment_interval_ms: Bounded { value: 0, min: 0, max: 15_000 },
            assignor: Assignor::Uniform,
            assignors: (true, true),
            migration: Policy::default(),
        }
    }
}

/// The response to a member's heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heard {
    pub member_id: String,
    pub epoch: i32,
    pub interval_ms: i32,
    /// What it shall have, where it has to be told.
    pub assignment: Option<Assignment>,
}

/// Why something is refused, in the words that Kafka has for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub code: ResponseError,
    pub message: String,
}

impl Refusal {
    pub fn new(code: ResponseError, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<ResponseError> for Refusal {
    fn from(code: ResponseError) -> Self {
        Self::new(code, code.to_string())
    }
}

/// The partitions without the epochs.
pub fn partitions<K: kind::Key>(owned: &Owned<K>) -> Assignment<K> {
    owned.iter().map(|(key, parts)| (key.clone(), parts.keys().copied().collect())).collect()
}

/// Whether `owned` has the partition, or a greater claim on it.
fn covers<K: kind::Key>(owned: &Owned<K>, key: &K, partition: i32) -> bool {
    let has = |parts: &BTreeMap<i32, i32>| parts.contains_key(&partition);
    owned.get(key).is_some_and(has)
        || key.greater().and_then(|greater| owned.get(&greater)).is_some_and(has)
}
