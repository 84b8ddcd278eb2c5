//! What a node observes of its replicas, and what it can make them do. Groups have no timers of their own.
//!
//! Nothing here affects safety: Raft allows an election or a heartbeat at any time, and no read relies on a lease.
//!
//! Not here: the decisions (`server/broker/src/leadership/decide.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::Index;

/// How often a group is observed while its log changes.
pub const TICK: Duration = Duration::from_millis(500);

/// Where a replica stands in its term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Phase {
    /// It knows neither a leader nor an election in progress.
    #[default]
    Vacant,
    /// Its vote is not durable yet.
    Syncing,
    /// It has voted for the replica on this node.
    Electing(i32),
    /// It follows the replica on this node.
    Following(i32),
    Leading,
}

/// The state of a running replica. Other replicas are named by their nodes.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    pub term: u64,
    pub phase: Phase,
    /// The voters; two sets during a membership change. A retired voter is on no node, unless it has a proxy on this one.
    pub configs: Vec<Vec<i32>>,
    /// Voters and learners. On the leader, with the entries that each is known to lack.
    pub members: BTreeMap<i32, Option<u64>>,
    /// Whether it is a voter, or its removal is not committed.
    pub may_stand: bool,
    pub last: Option<Index>,
    pub applied: Option<Index>,
    /// How long ago a leader last sent it something, if one has since it started.
    pub heard: Option<Duration>,
    /// See [`crate::consensus::Group::sync_latency`]. During an election, at least the candidate's round trip and sync time.
    pub latency: Duration,
}

/// A replica, whatever its state machine. No method waits.
pub trait Control: Send + Sync {
    /// `None` if it does not run, and for a quiesced sole voter, which needs no supervision.
    fn observe(&self) -> Option<Observation>;

    /// See [`crate::consensus::Group::has_quorum`] and [`crate::consensus::Group::has_abdicated`].
    fn restrict(&self, has_quorum: bool, abdicated: bool);

    /// Starts an election with a pre-vote.
    fn stand(self: Arc<Self>);

    /// Sends the term and the commit index to the followers, if it leads.
    fn send_heartbeat(self: Arc<Self>);
    /// Truncates the faulty entries that the repair has found to be uncommitted. A leader steps down.
    fn discard_uncommitted(self: Arc<Self>);
}
