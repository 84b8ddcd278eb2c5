//! Streams groups (KIP-1071): the coordinator derives tasks from an application's topology and assigns them to its threads.
//!
//! Membership, reconciliation and storage are those of consumer groups (`consumer/kind.rs`), with tasks in place of partitions.
//!
//! Invariants:
//! - A task is active on one member at most, and the members of one process hold one copy of it at most.
//! - No task is assigned until every topic of the topology exists with the right partition count.
//! - A refused heartbeat changes nothing.

mod assignor;
mod create;
mod derive;
mod describe;
mod heartbeat;
mod machine;
pub(super) mod records;
mod requests;
mod tasks;
mod topology;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_wire::messages::{
    EndpointToPartitions, StreamsGroupMemberMetadataValue, TaskOffset, Topology,
};
use uuid::Uuid;

use super::consumer::group::Context;
use super::consumer::kind::{Kind, Profile};
use super::consumer::records::Piece;
use super::consumer::stored::Stored;
use super::records::Record;
use super::{Machine, consumer, table};
pub(super) use create::Creations;
use derive::Derived;
pub use heartbeat::{StreamsBeat, StreamsHeard};
pub use tasks::{Role, TaskKey};

/// The name of the only assignor.
pub const ASSIGNOR: &str = "sticky";
/// The name under which the topology is among a group's sources.
const TOPOLOGY: &str = "";

/// A streams group.
pub type Group = consumer::group::Group<Streams>;
/// One stream thread.
pub type Member = consumer::member::Member<Streams>;

/// The type of streams groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Streams;

/// What a new coordinator derives again or learns from the members.
#[derive(Debug, Default)]
pub struct StreamsState {
    derived: Derived,
    /// Covers the topics and configs that `derived` and the next assignment depend on.
    hash: Option<i64>,
    /// The member that asked the application to shut down.
    shutdown: Option<String>,
    /// The first assignment waits until then.
    delayed_until: u64,
    /// Changes with `endpoints`; 0 until a member is told.
    endpoint_epoch: i32,
    /// `None` after a change.
    endpoints: Option<Vec<EndpointToPartitions>>,
    offsets: BTreeMap<String, Offsets>,
}

/// The changelog positions that a member has reported.
#[derive(Debug, Default)]
struct Offsets {
    current: Vec<TaskOffset>,
    end: Vec<TaskOffset>,
}

/// The status codes of a heartbeat response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl Profile for StreamsGroupMemberMetadataValue {
    fn instance(&self) -> Option<&str> {
        self.instance_id.as_deref()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms
    }
}

impl Kind for Streams {
    const NAME: &str = "streams";
    const KEEPS_SOURCES: bool = true;

    type Key = TaskKey;
    type Says = StreamsGroupMemberMetadataValue;
    type Source = Arc<Topology>;
    type Own = StreamsState;

    fn groups(machine: &mut Machine) -> &mut BTreeMap<String, Group> {
        &mut machine.streams
    }

    fn stored(all: &table::Stored) -> Option<&Stored<Self>> {
        all.streams.as_deref()
    }

    fn record(group: String, piece: Piece<Self>) -> Record {
        Record::Streams { group, piece }
    }

    fn weight(piece: &Piece<Self>) -> usize {
        let (key, value) = records::encode("", piece);
        32 + key.len() + value.map_or(0, |value| value.len())
    }

    fn session_timeout_ms(group: &str, context: &Context<'_>) -> i32 {
        context.topics.streams_settings(group).session_timeout_ms
    }

    fn reads(group: &Group) -> BTreeSet<&str> {
        let inputs = group.own.derived.readers.keys().map(String::as_str);
        inputs.filter(|_| !group.members.is_empty()).collect()
    }

    fn key_of(group: &Group, topic: &str, _: Uuid) -> Option<TaskKey> {
        let subtopology = Arc::clone(group.own.derived.readers.get(topic)?);
        Some(TaskKey { role: Role::Active, subtopology })
    }
}

impl Group {
    fn topology(&self) -> Option<&Arc<Topology>> {
        self.sources.get(TOPOLOGY)
    }

    /// Kafka's name of its state.
    pub fn state_name(&self) -> &'static str {
        match self.own.derived.problem {
            Some(_) if !self.members.is_empty() => "NotReady",
            _ => self.state().name(),
        }
    }

    /// Whether it has members, and the topic is an input of its topology.
    pub(super) fn reads(&self, topic: &str) -> bool {
        !self.members.is_empty() && self.own.derived.readers.contains_key(topic)
    }
}
