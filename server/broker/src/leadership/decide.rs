//! The one function that decides whether a replica leads, follows, stands or transfers, for partitions and the metadata alike.
//!
//! - A leader that lacks a majority or cannot commit *yields*. It stays in place, so nothing is lost if no other replica can win.
//! - A follower supports a leader that it reaches and that claims to lead. Otherwise it grants pre-votes, and stands in its turn.
//! - Each replica computes its own handicap, and a leader transfers to a lower one. All compare the same numbers, so leadership
//!   cannot circle.

#[cfg(test)]
mod tests;

use std::time::Duration;

use jangbu_replication::consensus::{Observation, Phase, TICK};
use jangbu_replication::peer::{Claim, Role};

// The bits of a handicap. They are part of the peer protocol.
/// Its majority needs a node that steps back.
pub(super) const DEGRADED: u32 = 1;
/// Its broker is being emptied.
pub(super) const DRAINING: u32 = 2;
/// It reaches no majority of the metadata voters. Two nodes that do have a common neighbour, which can forward between them.
pub(super) const ISOLATED: u32 = 4;
/// It is stopping or damaged, its disk is full or slow, or it recently failed to commit. Nothing is transferred to it.
pub(super) const UNFIT: u32 = 8;
pub(super) const NO_QUORUM: u32 = 16;

/// How long a passing condition is tolerated. Nodes notice a failure or a recovery at different times.
const SETTLE: Duration = Duration::from_millis(1500);
/// How long the first claim about a new group or term may take to arrive.
const CLAIM_DELAY: Duration = Duration::from_secs(5);
/// A leader yields after committing nothing for this long, which outlasts the replacement of a silent connection.
const STALL: Duration = Duration::from_secs(8);
/// Between the turns of two candidates, so that they do not split the vote.
const STAGGER: Duration = Duration::from_millis(150);
/// The same in a group that never had a leader. Its replicas start at different times.
const FIRST_STAGGER: Duration = Duration::from_secs(3);
/// How long an election is left undisturbed. It doubles with each failed one, up to 16 times.
const ELECTION: Duration = Duration::from_millis(250);
/// The CPU time of one election, with the start of its Raft instances.
const ELECTION_COST: Duration = Duration::from_millis(1);
/// The waits above cover this many elections at once.
const ELECTIONS_COVERED: usize = 32;
const BACKLOG_MAX: Duration = Duration::from_secs(3);
/// A log that lacks at most this many entries is level.
pub(super) const LAG_MAX: u64 = 64;

/// The local node or one that it reaches, with its replica of the group.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Member {
    pub(super) node: i32,
    /// `None` if it reports no running replica, and for the local node.
    pub(super) claim: Option<Claim>,
    /// It steps back, or its replica is damaged.
    pub(super) unfit: bool,
    /// The controller has marked it dead, so clients are not sent to it.
    pub(super) dead: bool,
    /// The replica should lead if nothing speaks against it, and its node has been up for a while.
    pub(super) preferred: bool,
}

/// Everything that a decision depends on.
#[derive(Debug, Clone, Default)]
pub(super) struct Situation {
    pub(super) node: i32,
    pub(super) raft: Observation,
    /// In the order of the assignment.
    pub(super) reachable: Vec<Member>,
    /// The bits of the local handicap that do not depend on other replicas.
    pub(super) handicap: u32,
    pub(super) disk_hangs: bool,
    /// The time since the term or the phase changed.
    pub(super) age: Duration,
    /// Whether the leader has claimed this term before.
    pub(super) confirmed: bool,
    /// For how long entries have been waiting while none was applied.
    pub(super) stuck: Duration,
    /// Terms that have ended without a leader, in a row.
    pub(super) failed_elections: u32,
    /// See [`backlog`].
    pub(super) backlog: Duration,
}

/// Why a replica wants another leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    NoLeader,
    ElectionFailed,
    LeaderYields,
    LeaderUnconfirmed,
    LeaderMarkedDead,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Action {
    /// Go on leading or following, and refuse pre-votes.
    #[default]
    Stay,
    /// Grant pre-votes, and stand when it is this replica's turn.
    Replace(Cause),
    /// Transfer the leadership to the replica on this node.
    Transfer(i32),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) claim: Claim,
    pub(super) action: Action,
    /// The action applies once it has been decided for this long without a break.
    pub(super) delay: Duration,
    /// How much later the replica stands; `None` if it cannot win.
    pub(super) turn: Option<Duration>,
    /// Another replica's term or commit index differs from the leader's.
    pub(super) heartbeat: bool,
    /// The replica stops serving without waiting for its disk.
    pub(super) abdicate: bool,
}

/// How long an election may queue behind the node's other `elections`. Retrying it, or standing against it, would only add work.
pub(super) fn backlog(elections: usize) -> Duration {
    let queued = u32::try_from(elections.saturating_sub(ELECTIONS_COVERED)).unwrap_or(u32::MAX);
    (ELECTION_COST * queued).min(BACKLOG_MAX)
}

pub(super) fn decide(situation: &Situation) -> Decision {
    let Situation { raft, .. } = situation;
    let handicap = situation.own_handicap();
    let can_do_without = |(_, claim): (_, Claim)| claim.handicap & (DEGRADED | UNFIT) == 0;
    let abdicate = situation.disk_hangs && situation.other_voters().any(can_do_without);
    let mut decision = Decision {
        claim: Claim { term: raft.term, role: Role::Follows, handicap },
        action: Action::Stay,
        delay: Duration::ZERO,
        turn: None,
        heartbeat: false,
        abdicate,
    };
    match raft.phase {
        _ if abdicate => {}
        Phase::Syncing => {}
        Phase::Leading => lead(situation, &mut decision),
        _ => follow(situation, &mut decision),
    }
    decision
}

fn lead(situation: &Situation, decision: &mut Decision) {
    let (raft, handicap) = (&situation.raft, decision.claim.handicap);
    // The response to a heartbeat deposes this leader if that replica has a higher term.
    decision.heartbeat = situation.claims().any(|(_, claim)| claim.term > raft.term);
    if handicap & NO_QUORUM != 0 || situation.stuck >= STALL || !raft.may_stand {
        decision.claim.role = Role::Yields;
        decision.action = Action::Replace(Cause::LeaderYields);
        decision.delay = SETTLE;
        return;
    }
    decision.claim.role = Role::Leads;
    let waits = |(_, claim): (_, Claim)| claim.term < raft.term || claim.role == Role::Waits;
    decision.heartbeat |= situation.age >= TICK && situation.claims().any(waits);

    let successors = situation.other_voters().filter_map(|(member, claim)| {
        let excess = raft.members.get(&member.node)?.as_ref()?.saturating_sub(LAG_MAX);
        let is_better = claim.handicap < handicap
            || (claim.handicap == handicap && member.preferred && excess == 0);
        let is_able = claim.handicap < UNFIT && !member.unfit && !member.dead;
        (is_better && is_able).then_some(((excess, claim.handicap), member.node))
    });
    if let Some((_, node)) = successors.min_by_key(|(cost, _)| *cost) {
        decision.action = Action::Transfer(node);
        decision.delay = if handicap >= UNFIT { Duration::ZERO } else { SETTLE };
    }
}

fn follow(situation: &Situation, decision: &mut Decision) {
    let Situation { raft, node, .. } = situation;
    let (followed, candidate) = match raft.phase {
        Phase::Following(leader) => (situation.member(leader), None),
        Phase::Electing(candidate) => (None, situation.member(candidate)),
        _ => (None, None),
    };
    if followed.is_none() || raft.heard.is_none() || situation.stuck >= TICK {
        decision.claim.role = Role::Waits;
    }
    let leaders = situation.claims().filter(|(_, claim)| {
        claim.term >= raft.term && matches!(claim.role, Role::Leads | Role::Yields)
    });
    let has_metadata =
        situation.handicap & ISOLATED == 0 && situation.member(*node).is_some_and(|own| !own.dead);
    let (cause, patience) = match leaders.max_by_key(|(_, claim)| claim.term) {
        Some((_, claim)) if claim.role == Role::Yields => (Cause::LeaderYields, SETTLE),
        Some((leader, _)) if leader.dead && has_metadata => (Cause::LeaderMarkedDead, SETTLE),
        Some(_) => return,
        None if followed.is_some() && !situation.confirmed => {
            (Cause::LeaderUnconfirmed, CLAIM_DELAY)
        }
        None if candidate.is_some() => {
            let patience = ELECTION * (1 << situation.failed_elections.min(4));
            (Cause::ElectionFailed, patience + situation.backlog)
        }
        // A sole voter elects itself when it starts.
        None if raft.configs == [[*node]] => (Cause::ElectionFailed, SETTLE),
        None => (Cause::NoLeader, Duration::ZERO),
    };
    decision.action = Action::Replace(cause);
    decision.delay = if patience.is_zero() { patience } else { patience + 4 * raft.latency };
    if raft.may_stand && decision.claim.handicap & NO_QUORUM == 0 {
        decision.turn = situation.turn();
    }
}

impl Situation {
    fn member(&self, node: i32) -> Option<&Member> {
        self.reachable.iter().find(|member| member.node == node)
    }

    fn claims(&self) -> impl Iterator<Item = (&Member, Claim)> {
        self.reachable.iter().filter_map(|member| Some((member, member.claim?)))
    }

    fn is_voter(&self, node: i32) -> bool {
        self.raft.configs.iter().any(|voters| voters.contains(&node))
    }

    fn other_voters(&self) -> impl Iterator<Item = (&Member, Claim)> {
        self.claims().filter(|(member, _)| self.is_voter(member.node))
    }

    /// Whether this replica and the others that `count` are a majority of each set of voters.
    fn has_majority(&self, count: impl Fn(&Member) -> bool) -> bool {
        let counts = |node: &&i32| **node == self.node || self.member(**node).is_some_and(&count);
        self.raft.configs.iter().all(|all| 2 * all.iter().filter(counts).count() > all.len())
    }

    fn own_handicap(&self) -> u32 {
        let supports = |member: &Member| {
            self.raft.phase != Phase::Leading
                || member.claim.map_or(self.age < CLAIM_DELAY, |claim| claim.term <= self.raft.term)
        };
        let bits = [
            (DEGRADED, !self.has_majority(|member| !member.unfit)),
            (UNFIT, self.member(self.node).is_some_and(|own| own.unfit)),
            (NO_QUORUM, !self.has_majority(supports)),
        ];
        bits.iter().filter(|(_, applies)| *applies).fold(self.handicap, |all, (bit, _)| all | bit)
    }

    /// Candidates stand in the order of the assignment, those that would lead badly last.
    fn turn(&self) -> Option<Duration> {
        let is_new = self.raft.last.is_none_or(|last| last.0 == 0);
        let stands = |member: &&Member| {
            let runs = (is_new || member.claim.is_some()) && self.is_voter(member.node);
            member.node == self.node || (runs && self.raft.phase != Phase::Following(member.node))
        };
        let mut candidates: Vec<_> = self.reachable.iter().filter(stands).collect();
        candidates.sort_by_key(|member| member.unfit || member.dead);
        let (_, rank) = candidates.iter().zip(0..).find(|(member, _)| member.node == self.node)?;
        let stagger = if is_new { FIRST_STAGGER } else { STAGGER };
        Some((stagger + 2 * self.raft.latency + self.backlog) * rank)
    }
}
