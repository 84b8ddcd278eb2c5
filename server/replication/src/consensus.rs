//! One Raft group: propose, learn what is committed, know who leads.
//!
//! This is the only place that names openraft. What leaves it are the library-neutral types of this
//! file, so that the library can be replaced (`server/replication/DESIGN.md`, "openraft").
//!
//! Invariants:
//! - An answer to a proposal means: durable on a majority, and applied here.
//! - Proposals of one caller are appended in the order in which `propose` returned.
//!
//! Not here: what is proposed and what applying does (`partition.rs`, `controller`), bytes on disk
//! (the engine), frames between nodes.

mod appends;
mod beats;
mod begin;
mod boundary;
mod chunks;
mod codec;
mod config;
mod control;
mod disks;
mod divergence;
mod faults;
mod flags;
mod floors;
pub mod force;
mod group;
mod instance;
mod lease;
mod log;
mod log_store;
mod members;
mod network;
mod outbox;
mod purge;
mod reads;
pub mod repaired;
mod replica;
mod responder;
mod retired;
mod router;
mod runtime;
pub(crate) mod seed;
#[cfg(test)]
mod simulation;
mod space;
mod staging;
mod state_machine;
mod steady;
#[cfg(test)]
mod suite;
mod tail;
#[cfg(test)]
mod tests;
mod throttle;
mod to_the_end;
mod transfer;
mod transport;
mod turns;
mod types;
mod window;
mod wire;
mod write_gate;

use bytes::Bytes;
use jangbu_engine::{EntryKind, Index, Offset, Term};

pub use begin::begin;
pub use control::{Observation, Phase, TICK};
pub use divergence::{Conflict, Conflicts, fingerprint};
pub use faults::committed;
pub use floors::{Floors, LogEnd};
pub use group::{Group, Proposal};
pub use log::Log;
pub use network::Network;
pub use router::Router;
pub use space::ReplicaBudget;
pub use throttle::{Bounds, Held, Throttle};

/// What a stored checkpoint holds: the index of the last entry in it, the offset behind that, and the state
/// machine's own bytes; `None` when it does not decode.
pub fn stored_checkpoint(bytes: &[u8]) -> Option<(Option<Index>, Offset, Bytes)> {
    let stored = codec::Checkpoint::decode(bytes).ok()?;
    let index = stored.applied.map(|applied| Index(applied.index));
    Some((index, Offset(stored.next_offset), stored.machine))
}

/// One replica of one group: the broker in the upper half, a number that the controller never
/// reuses in the lower half, so that a broker that returns to a partition is a new Raft node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

impl ReplicaId {
    /// The replica of `broker` with the given epoch.
    pub fn new(broker: u32, epoch: u32) -> Self {
        Self(u64::from(broker) << 32 | u64::from(epoch))
    }

    /// Which of the broker's replicas of the group, over time.
    pub fn epoch(self) -> u32 {
        u32::try_from(self.0 & u64::from(u32::MAX)).unwrap_or(u32::MAX)
    }

    /// The broker it is on.
    pub fn broker(self) -> i32 {
        // Broker ids are not negative where they enter; another one is no broker that anybody knows.
        i32::try_from(self.0 >> 32).unwrap_or(-1)
    }
}

/// Who belongs to a group, by the newest configuration in this replica's log, committed or not.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// Those whose majority commits; of both sides while the configuration is a joint one.
    pub voters: Vec<ReplicaId>,
    /// Those that are only sent the log.
    pub learners: Vec<ReplicaId>,
    /// Whether the configuration is a joint one: a change of voters that is not done.
    pub joint: bool,
}

/// What a state machine is given to apply: a committed batch or command.
#[derive(Debug, Clone)]
pub struct Committed {
    /// Whether `payload` is a record batch or a command.
    pub kind: EntryKind,
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub next_offset: Offset,
    /// A batch's fixed header, or a whole marker or command.
    pub payload: Bytes,
}

/// The answer to a proposal once it is applied.
#[derive(Debug, Clone)]
pub struct Applied {
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// What the state machine answered to a command.
    pub reply: Bytes,
}

impl Applied {
    /// The answer to what was put into the log as something that does nothing.
    fn nothing() -> Self {
        Self { base_offset: Offset(-1), reply: Bytes::new() }
    }

    fn is_nothing(&self) -> bool {
        self.base_offset < Offset(0)
    }
}

/// Deterministic state built from the committed entries of a group. Same entries, same state.
///
/// A group holds it as a trait object, so that openraft is compiled once for all machines.
pub trait StateMachine: std::fmt::Debug + Send + Sync + 'static {
    /// Whether applying an entry that the state has in it already changes nothing. Snapshots of such a machine stand
    /// where its log was purged up to, and their state may be newer than that, so that a follower gets all
    /// entries from there. Snapshots of another machine stand at the entry applied last.
    fn is_idempotent(&self) -> bool {
        false
    }

    /// Whether a replica stops its Raft instance while the group is stable (`steady.rs`).
    fn quiesces(&self) -> bool {
        false
    }

    /// Applies one entry and returns the reply for its proposer. Must not fail: an entry it does not
    /// understand is answered, not refused.
    fn apply(&mut self, entry: &Committed) -> Bytes;

    /// Called when the first entry of a new leader is applied: from now on it may answer. That entry stands at `next_offset`.
    fn new_term(&mut self, _term: Term, _next_offset: Offset) {}

    /// Forgets the batches from `next_offset` on, which a power cut has taken from the leader. False if it cannot.
    fn roll_back(&mut self, _next_offset: Offset) -> bool {
        false
    }

    /// Whether a snapshot belongs to another history than the applied entries, as far as its state shows.
    fn contradicts(&self, _snapshot: &[u8]) -> bool {
        false
    }

    /// The state as bytes, so that a restart need not apply everything again.
    fn checkpoint(&self) -> Bytes;

    /// Roughly the size of a checkpoint, if it can be large. Large ones are taken less often.
    fn checkpoint_bytes(&self) -> u64 {
        0
    }

    /// Replaces the state by that of a checkpoint taken where the log's next offset was `next_offset`.
    fn restore(&mut self, checkpoint: &[u8], next_offset: Offset) -> Result<(), String>;

    /// Called with a stored snapshot before the log is reset to it. [`StateMachine::restore`] follows.
    fn before_reset(&mut self, _snapshot: &[u8]) {}

    /// Takes a snapshot into an idempotent machine that has applied the entries up to it from its own log.
    fn merge(&mut self, snapshot: &[u8], next_offset: Offset) -> Result<(), String> {
        self.restore(snapshot, next_offset)
    }
}

/// Who leads the group, as this replica sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The Raft term, which is the Kafka leader epoch.
    pub term: Term,
    /// The leader, if one is known.
    pub leader: Option<ReplicaId>,
    /// Whether it is this replica.
    pub local: bool,
}

/// Why a proposal or a linearizable read got no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Another replica leads, or none does: the client refreshes its metadata.
    #[error("this replica is not the partition leader")]
    NotLeader,
    /// The group is stopping or has failed.
    #[error("the partition replica has stopped")]
    Stopped,
    /// Too few of the other replicas answered in time; whether it happens yet is unknown.
    #[error("timed out waiting for a majority of replicas")]
    Timeout,
    /// Members cannot change that way, or another change is under way.
    #[error("cannot change Raft membership: {0}")]
    Members(String),
}
