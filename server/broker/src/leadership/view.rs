//! Gathers the inputs of a decision from the failure detector, the peers' status and the metadata.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_engine::PartitionId;
use tokio::time::Instant;

use super::Supervisor;
use super::decide::{DEGRADED, DRAINING, ISOLATED, Member, Situation, UNFIT};
use jangbu_controller::METADATA;
use jangbu_replication::consensus::{Observation, Phase};
use jangbu_replication::peer::{Claim, Role};

/// After startup, a node that has never responded counts as reachable for this long.
const GRACE: Duration = Duration::from_millis(1500);
/// A node gets its preferred leaderships back after it has been reachable for this long.
const STABLE: Duration = Duration::from_secs(10);

/// A reachable node, or the local one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Node {
    incarnation: u64,
    since: Instant,
    stable: bool,
    steps_back: bool,
    dead: bool,
    /// `None` if it has not sent its status yet.
    reaches_back: Option<bool>,
}

/// The inputs that all groups share. When they change, every group is decided again.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    pub(super) nodes: BTreeMap<i32, Node>,
    handicap: u32,
    disk_hangs: bool,
}

impl Supervisor {
    pub(super) fn view(&self, before: &View, now: Instant) -> View {
        let (own, voters, broker) =
            (self.controller.broker(), self.controller.voters(), self.broker());
        let unfit = self.leaving.is_cancelled()
            || broker
                .as_ref()
                .is_some_and(|broker| broker.disk.is_short() || broker.is_disk_slow());
        let states = self.peers.states().borrow().clone();
        let others = states.iter().filter_map(|(id, state)| {
            let is_awaited = state.version == 0 && now < self.started + GRACE;
            (state.alive || is_awaited).then_some((*id, state.incarnation, state.steps_back))
        });
        let node = |(id, incarnation, steps_back)| {
            let known = before.nodes.get(&id).filter(|known| known.incarnation == incarnation);
            let since = known.map_or(now, |known| known.since);
            let (stable, reaches_back) = (now >= since + STABLE, self.peers.reaches(id, own));
            let dead = self.controller.image().brokers.get(&id).is_some_and(|known| known.dead);
            (id, Node { incarnation, since, stable, steps_back, dead, reaches_back })
        };
        let nodes: BTreeMap<_, _> = others.chain([(own, 0, unfit)]).map(node).collect();
        let is_linked = |id: &&i32| nodes.get(id).is_some_and(|n| n.reaches_back != Some(false));
        let isolated = 2 * voters.iter().filter(is_linked).count() <= voters.len();
        let draining = self.controller.image().brokers.get(&own).is_some_and(|own| own.draining);
        View {
            nodes,
            handicap: (ISOLATED * u32::from(isolated)) | (DRAINING * u32::from(draining)),
            disk_hangs: broker.is_some_and(|broker| broker.disk_hangs()),
        }
    }

    /// The situation of a group, without its history, and the nodes that are told the local claim.
    pub(super) fn situation(
        &self,
        view: &View,
        group: u32,
        raft: Observation,
    ) -> (Situation, Vec<i32>) {
        let (id, own) = (PartitionId(group), self.controller.broker());
        // Learners need nothing from each other.
        let mut nodes = if raft.may_stand {
            raft.members.keys().copied().collect()
        } else {
            raft.configs.concat()
        };
        if let Phase::Following(node) | Phase::Electing(node) = raft.phase {
            nodes.push(node);
        }
        let image = self.controller.image();
        let placed = image.placement(id);
        let order: Vec<_> = placed.iter().flat_map(|p| p.members()).map(|(node, _)| node).collect();
        let mut damaged: Vec<_> = image.damaged(id).map(|(replica, _)| replica.broker()).collect();
        let preferred = placed.filter(|placed| !placed.is_moving()).and(order.first());
        drop(image);
        damaged.extend(self.repairs.is_elsewhere(id).then_some(own));
        nodes.extend(order.iter().chain([&own]));
        nodes.sort_by_key(|node| (order.iter().take_while(|other| *other != node).count(), *node));
        nodes.dedup();
        let member = |node: &i32| {
            let state = view.nodes.get(node)?;
            let claim = match state.reaches_back {
                None if *node != own => Some(presumed_claim(*node, &raft, state.steps_back)),
                _ => self.peers.claim(*node, group),
            };
            Some(Member {
                node: *node,
                claim,
                unfit: state.steps_back || damaged.contains(node),
                dead: state.dead && id != METADATA,
                preferred: state.stable && preferred == Some(node),
            })
        };
        let situation = Situation {
            node: own,
            reachable: nodes.iter().filter_map(member).collect(),
            raft,
            handicap: view.handicap,
            disk_hangs: view.disk_hangs,
            ..Situation::default()
        };
        nodes.retain(|node| *node != own);
        (situation, nodes)
    }
}

/// The claim of a node whose first status has not arrived. A replica that has just started must not depose its leader.
fn presumed_claim(node: i32, raft: &Observation, steps_back: bool) -> Claim {
    let role = if raft.phase == Phase::Following(node) { Role::Leads } else { Role::Follows };
    let needs_all = raft.configs.iter().any(|voters| voters.len() <= 2);
    let handicap = (UNFIT * u32::from(steps_back)) | (DEGRADED * u32::from(needs_all));
    Claim { term: raft.term, role, handicap }
}
