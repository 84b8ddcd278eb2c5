//! Keeps a replica that has lost entries, and still runs under its Raft id, from helping to elect a leader that lacks them.
//!
//! Its *floor* is the end of another replica's log that includes whatever this one may have confirmed. Until its own log gets there,
//! it neither stands nor votes for a candidate below it, as if it still had those entries.
//!
//! Invariant: a floor is durable before the entries are dropped or the replica starts.
//!
//! Not here: where floors come from (`server/src/node/cluster/resume.rs`, `server/broker/src/tasks/conflicts.rs`).

use std::collections::BTreeMap;

use jangbu_base::protocol::proto::peer::LogEnds;
use jangbu_engine::{Engine, Index, LogId, PartitionId, PartitionLog, Result, Term};
use jangbu_panics::sync::Mutex;
use prost::Message;

use super::force;
use crate::consensus::shared::api::ReplicaId;
use crate::peer::NO_NODE;

const NODE_VALUE: &str = "replica.floors";
/// The group of the entry that says that the whole node has resumed.
const RESUMED: PartitionId = PartitionId(u32::MAX);

/// How far one node's log of a group reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEnd {
    pub group: PartitionId,
    /// [`NO_NODE`] if the floor holds whatever becomes of the other replicas.
    pub node: i32,
    /// Of its vote.
    pub term: Term,
    pub last: Option<LogId>,
}

impl LogEnd {
    pub fn of(node: i32, log: &PartitionLog) -> Self {
        let term = log.vote().and_then(|vote| force::vote_term(&vote).ok()).unwrap_or_default();
        Self { group: log.id(), node, term, last: log.state().last }
    }

    /// The floor of a log that is emptied to follow the leader of `term`, who has all that it should keep.
    pub fn before_reset(log: &PartitionLog, term: Term) -> Self {
        let own = Self::of(NO_NODE, log);
        Self { term: own.term.max(term), last: Some(LogId { term, index: Index(0) }), ..own }
    }

    pub fn encode(all: impl IntoIterator<Item = Self>) -> LogEnds {
        let mut ends = LogEnds::default();
        for end in all {
            ends.groups.push(end.group.0);
            ends.nodes.push(end.node);
            ends.terms.push(end.term.0);
            ends.last_terms.push(end.last.map_or(0, |last| last.term.0));
            ends.ends.push(end.last.map_or(0, |last| last.index.0.saturating_add(1)));
        }
        ends
    }

    pub fn decode(ends: LogEnds) -> impl Iterator<Item = Self> {
        let id = |(term, end): (u64, u64)| {
            Some(LogId { term: Term(term), index: Index(end.checked_sub(1)?) })
        };
        let lasts = ends.last_terms.into_iter().zip(ends.ends).map(id);
        let all = ends.groups.into_iter().zip(ends.nodes).zip(ends.terms).zip(lasts);
        all.map(|(((group, node), term), last)| Self {
            group: PartitionId(group),
            node,
            term: Term(term),
            last,
        })
    }
}

/// The floors of this node's replicas. Usually there are none.
#[derive(Debug, Default)]
pub struct Floors {
    groups: Mutex<BTreeMap<PartitionId, Vec<LogEnd>>>,
    /// Keeps an older state from replacing a newer one.
    storing: Mutex<()>,
}

impl Floors {
    /// # Errors
    /// Those of the engine.
    pub fn load(&self, engine: &Engine) -> Result<()> {
        let stored = engine.node_value(NODE_VALUE)?.unwrap_or_default();
        self.add(LogEnd::decode(LogEnds::decode(&*stored).unwrap_or_default()));
        Ok(())
    }

    /// Blocks until they are durable.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn store(&self, engine: &Engine) -> Result<()> {
        let _storing = self.storing.lock();
        let ends = LogEnd::encode(self.groups.lock().values().flatten().copied());
        engine.set_node_value(NODE_VALUE, &ends.encode_to_vec())
    }

    pub fn add(&self, ends: impl IntoIterator<Item = LogEnd>) {
        let mut groups = self.groups.lock();
        ends.into_iter().for_each(|end| groups.entry(end.group).or_default().push(end));
    }

    /// Notes that any log of this node may have lost entries.
    pub fn resume(&self) {
        self.add([LogEnd { group: RESUMED, node: NO_NODE, term: Term(0), last: None }]);
    }

    /// Whether the node has resumed, and some replica has not caught up yet.
    pub fn has_resumed(&self) -> bool {
        self.groups.lock().contains_key(&RESUMED)
    }

    /// Ends that state once no floor is left. Returns whether it did.
    pub fn end_resumption(&self) -> bool {
        let mut groups = self.groups.lock();
        groups.len() == 1 && groups.remove(&RESUMED).is_some()
    }

    /// The groups that have a floor.
    pub fn groups(&self) -> Vec<PartitionId> {
        self.groups.lock().keys().copied().filter(|group| *group != RESUMED).collect()
    }

    /// Drops the floors of a group that `last` reaches, and those from nodes that `votes` rejects. Returns whether there were any.
    pub fn lift(
        &self,
        group: PartitionId,
        last: Option<LogId>,
        votes: impl Fn(i32) -> bool,
    ) -> bool {
        let mut groups = self.groups.lock();
        let Some(ends) = groups.get_mut(&group) else { return false };
        let count = ends.len();
        ends.retain(|end| end.last > last && (end.node == NO_NODE || votes(end.node)));
        let has_changed = ends.len() < count;
        if ends.is_empty() {
            groups.remove(&group);
        }
        has_changed
    }

    /// Drops all floors of a group. Returns whether there were any.
    pub fn forget(&self, group: PartitionId) -> bool {
        self.groups.lock().remove(&group).is_some()
    }

    /// Whether a replica with this last entry may be elected with the local one's help.
    pub fn permit(&self, group: PartitionId, last: Option<LogId>) -> bool {
        self.groups.lock().get(&group).is_none_or(|ends| ends.iter().all(|end| end.last <= last))
    }

    /// Raises the term of a log that is about to start past the votes that it may have forgotten, and to `announced`.
    ///
    /// # Errors
    /// If the engine has failed.
    pub fn raise_term(
        &self,
        log: &PartitionLog,
        replica: ReplicaId,
        announced: Term,
    ) -> std::io::Result<()> {
        let highest = self
            .groups
            .lock()
            .get(&log.id())
            .and_then(|ends| ends.iter().map(|end| end.term).max());
        let highest = highest.or(self.has_resumed().then_some(announced));
        match highest.map(|term| term.max(announced)) {
            Some(term) if term > LogEnd::of(NO_NODE, log).term => {
                force::raise_term(log, replica, term)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_floor_holds_until_the_log_reaches_it_or_its_source_loses_its_vote() {
        let id = |term, index| Some(LogId { term: Term(term), index: Index(index) });
        let (floors, group) = (Floors::default(), PartitionId(7));
        let end = |node, last| LogEnd { group, node, term: Term(3), last };
        let ends = [end(1, id(2, 90)), end(2, id(3, 50)), end(3, None)];
        floors.add(LogEnd::decode(LogEnd::encode(ends)));
        floors.resume();
        assert!(floors.permit(group, id(3, 50)) && floors.permit(PartitionId(8), None));
        assert!(!floors.permit(group, id(3, 49)) && !floors.permit(group, id(2, 99)));
        assert!(floors.lift(group, id(2, 10), |node| node != 2) && !floors.end_resumption());
        assert!(floors.permit(group, id(2, 90)) && !floors.permit(group, id(2, 89)));
        assert!(floors.lift(group, id(2, 90), |_| true) && floors.end_resumption());
    }
}
