//! When a broker counts as lost, and having its replicas rebuilt elsewhere. Also adds replicas to
//! the internal topics when the cluster has grown.
//!
//! Every node notes since when the metadata say that a broker is dead, by its own clock. So the time goes on when another
//! node comes to lead the metadata, and begins anew only on a node that has itself just started.
//!
//! Not here: which replicas go where (`server/controller/src/healing.rs`), carrying it out (`health/moves.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use jangbu_broker::Broker;
use jangbu_controller::{
    Controller, Data, Heal, HealingPlan, HealingPlanner, Sizes, restoration, top_up_plan,
};
use jangbu_coordinator::groups::Machine;
use jangbu_coordinator::runtime::{InternalTopic, StateMachine};
use jangbu_coordinator::{schemas, transactions};

/// How often it is looked what is to be healed.
const LOOK: Duration = Duration::from_millis(500);
/// Repairs that a broker sends at a time, and as many that it receives.
pub(super) const HEALS_MAX: usize = 8;
/// Reassignments proposed at a time, so that they share syncs and messages.
const PROPOSALS_MAX: usize = 128;

/// Since when brokers are dead.
#[derive(Debug)]
pub(super) struct Healing {
    /// `None` when nothing is rebuilt.
    after: Option<Duration>,
    since: BTreeMap<i32, Instant>,
    next: Instant,
    planner: HealingPlanner,
    /// What was said last, so that it is said once.
    said: (BTreeSet<i32>, usize, usize),
}

impl Healing {
    /// Heals brokers that are dead for `after_ms`; none when that is 0.
    pub(super) fn new(after_ms: u64, now: Instant) -> Self {
        let after = (after_ms > 0).then(|| Duration::from_millis(after_ms));
        let planner = HealingPlanner::new(if after.is_some() { HEALS_MAX } else { 0 });
        Self { after, planner, since: BTreeMap::new(), next: now, said: Default::default() }
    }

    /// Takes in what the metadata say. On every node, whether it leads or not.
    pub(super) fn look(&mut self, image: &Data, now: Instant) {
        let is_dead = |id: &i32| image.brokers.get(id).is_some_and(|broker| broker.dead);
        self.since.retain(|id, _| is_dead(id));
        for broker in image.brokers.values().filter(|broker| broker.dead) {
            self.since.entry(broker.id).or_insert(now);
        }
    }

    /// Brokers that have been dead for so long that they are not waited for any more.
    pub(super) fn lost(&self, now: Instant) -> BTreeSet<i32> {
        let Some(after) = self.after else { return BTreeSet::new() };
        let lost = self.since.iter().filter(|(_, since)| now - **since >= after);
        lost.map(|(id, _)| *id).collect()
    }

    /// Begins what is to be begun now. For the leader.
    pub(super) async fn go_on(&mut self, broker: &Broker, now: Instant) {
        if now < self.next {
            return;
        }
        self.next = now + LOOK;
        // Their disk is nearly full, or they stop.
        let mut spared: BTreeSet<i32> = {
            let states = broker.peers.states();
            let states = states.borrow();
            let back = states.iter().filter(|(_, state)| state.steps_back);
            back.map(|(id, _)| *id).collect()
        };
        if broker.steps_back() {
            spared.insert(broker.id());
        }
        let sizes = std::sync::Arc::clone(&broker.balance.sizes.lock());
        broker.metrics.heals.add(self.repair(&broker.controller, &spared, &sizes, now).await);
        top_up(broker, &Machine::TOPIC, &spared).await;
        top_up(broker, &schemas::Machine::TOPIC, &spared).await;
        top_up(broker, &transactions::Driver::TOPIC, &spared).await;
    }

    /// Plans one round of repairs, and returns how many it started. After a failure the rest wait for the next round.
    pub(super) async fn repair(
        &mut self,
        controller: &Controller,
        spared: &BTreeSet<i32>,
        sizes: &Sizes,
        now: Instant,
    ) -> u64 {
        let lost = self.lost(now);
        let mut plan = self.planner.plan(&controller.image(), &lost, spared, sizes, now);
        self.say(lost, &plan);
        plan.begin.extend(restoration::plan(&controller.image(), spared));
        let mut count = 0;
        for batch in plan.begin.chunks(PROPOSALS_MAX) {
            let started = join_all(batch.iter().map(|heal| start(controller, heal))).await;
            count += started.iter().copied().map(u64::from).sum::<u64>();
            if started.contains(&false) {
                break;
            }
        }
        count
    }

    fn say(&mut self, lost: BTreeSet<i32>, plan: &HealingPlan) {
        let said = (lost, plan.without_majority, plan.without_target);
        if said == self.said {
            return;
        }
        let (lost, before) = (&said.0, &self.said.0);
        let after = self.after.unwrap_or_default();
        for id in lost.difference(before) {
            jangbu_log::warn!(
                broker = id,
                "broker has been dead for {after:?}; re-replicating its replicas to other brokers"
            );
        }
        if plan.without_target > 0 && plan.without_target != self.said.2 {
            jangbu_log::warn!(
                partitions = plan.without_target,
                "cannot re-replicate lost replicas because no live broker is \
                 available; start the dead brokers {lost:?} or add a node"
            );
        }
        if plan.without_majority > 0 && plan.without_majority != self.said.1 {
            jangbu_log::error!(
                partitions = plan.without_majority,
                "partitions have lost a majority of their replicas and are offline; start the dead brokers"
            );
        }
        self.said = said;
    }
}

/// Whether the reassignment was committed.
async fn start(controller: &Controller, heal: &Heal) -> bool {
    let Heal { group, seen, target } = heal.clone();
    let started = controller.reassign(group, seen, target).await;
    match &started {
        Ok(()) => jangbu_log::info!(
            partition = %group, to = ?heal.target,
            "re-replicating lost replicas"
        ),
        Err(error) => {
            jangbu_log::debug!(%error, partition = %group, "failed to start re-replication; will retry");
        }
    }
    started.is_ok()
}

/// Starts the next reassignments that bring an internal topic up to its configured replication factor.
async fn top_up(broker: &Broker, topic: &InternalTopic, spared: &BTreeSet<i32>) {
    let plan = {
        let image = broker.controller.image();
        let wanted = topic.replication_factor(image.own_configs());
        top_up_plan(&image, topic.name, wanted, spared, HEALS_MAX)
    };
    for step in plan {
        let (partition, to) = (step.group, step.target.clone());
        match broker.controller.reassign(step.group, step.seen, step.target).await {
            Ok(()) => jangbu_log::info!(%partition, ?to, "adding replicas to {}", topic.name),
            Err(error) => {
                jangbu_log::debug!(%error, %partition, "failed to add replicas; will retry");
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_controller::Broker;

    fn image(dead: &[i32]) -> Data {
        let mut data = Data::default();
        for id in 1..=3 {
            let broker = Broker { id, dead: dead.contains(&id), ..Broker::default() };
            data.brokers.insert(id, broker);
        }
        data
    }

    #[test]
    fn a_broker_is_lost_once_it_was_dead_for_long_enough_without_a_break() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut healing = Healing::new(10_000, start);
        healing.look(&image(&[2]), at(0));
        healing.look(&image(&[2, 3]), at(5));
        assert_eq!(healing.lost(at(9)), BTreeSet::new());
        assert_eq!(healing.lost(at(10)), [2].into());
        healing.look(&image(&[3]), at(11));
        healing.look(&image(&[2, 3]), at(12));
        assert_eq!(healing.lost(at(21)), [3].into(), "2 was back in between");
    }

    #[test]
    fn with_a_time_of_zero_nobody_is_lost() {
        let start = Instant::now();
        let mut healing = Healing::new(0, start);
        healing.look(&image(&[2]), start);
        assert_eq!(healing.lost(start + Duration::from_secs(1_000_000)), BTreeSet::new());
    }
}
