//! The types that consensus shares with its users. None of them depends on openraft.

use bytes::Bytes;
use jangbu_engine::{EntryKind, Offset, PartitionId, Term};

/// The group of the cluster metadata.
pub(crate) const METADATA: PartitionId = PartitionId(0);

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
pub struct Committed<'a> {
    /// Whether `payload` is a record batch or a command.
    pub kind: EntryKind,
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub next_offset: Offset,
    /// A batch's fixed header, or a whole marker or command.
    pub payload: &'a [u8],
}

/// The response to a proposal once it is applied.
#[derive(Debug, Clone)]
pub struct Applied {
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// What the state machine returned for a command.
    pub reply: Bytes,
}

impl Applied {
    /// The response to what was put into the log as something that does nothing.
    pub(crate) fn nothing() -> Self {
        Self { base_offset: Offset(-1), reply: Bytes::new() }
    }

    pub(crate) fn is_nothing(&self) -> bool {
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
    /// understand gets a response, not a refusal.
    fn apply(&mut self, entry: &Committed) -> Bytes;

    /// Called when the first entry of a new leader is applied: from now on it may serve requests. That entry stands at `next_offset`.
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

/// Why a proposal or a linearizable read got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Another replica leads, or none does: the client refreshes its metadata.
    #[error("this replica is not the partition leader")]
    NotLeader,
    /// The group is stopping or has failed.
    #[error("the partition replica has stopped")]
    Stopped,
    /// Too few of the other replicas responded in time; whether it happens yet is unknown.
    #[error("timed out waiting for a majority of replicas")]
    Timeout,
    /// Members cannot change that way, or another change is under way.
    #[error("cannot change Raft membership: {0}")]
    Members(String),
}
