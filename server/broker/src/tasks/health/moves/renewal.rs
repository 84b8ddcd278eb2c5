//! Carries out renewals where this node leads: removes the retired members, and promotes their successors.
//!
//! Retired voters are removed at once, however long the refill takes. The remaining voters then have every committed entry
//! between them as before, and the group survives the loss of another disk (`consensus/shared/retired.rs`).
//!
//! A successor does not wait for a reassignment of its partition: the steps of the two alternate.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Moves, in_time};
use crate::Broker;
use jangbu_base::platform;
use jangbu_controller::TopicPartition;
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::mutation::{self, Mutation};
use jangbu_replication::partition::Partition;

/// Partitions that one leader refills at a time. Each may hold a mebibyte while it waits for the throttle.
const REFILLS_MAX: usize = 64;
/// Partitions whose retired members are being removed at a time.
const REMOVALS_MAX: usize = 32;
/// A replica that is at most this far behind has caught up.
const CATCH_UP: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);

impl Moves {
    /// Starts the next step of the renewals among `changing`.
    pub(super) fn renew(&mut self, broker: &Arc<Broker>, changing: &[TopicPartition]) {
        let (mut refills, mut removals) = (0, 0);
        let had_turn =
            self.renewed.extract_if(|id| !self.busy.contains(id)).collect::<HashSet<_>>();
        let changing = changing.iter().filter(|placed| !had_turn.contains(&placed.group));
        for placed in changing.filter(|placed| !placed.renewing.is_empty()) {
            let partition =
                broker.replicas.get(placed.group).filter(|one| one.leads() && one.has_quorum());
            let Some(partition) = partition else { continue };
            partition.set_placed(placed.members().map(|(_, replica)| replica));
            let mut successors = running_successors(broker, &partition, placed);
            if !successors.is_empty() && refills < REFILLS_MAX {
                refills += 1;
            } else if removals < REMOVALS_MAX
                && partition.members().voters.iter().any(|id| partition.is_retired(*id))
            {
                removals += 1;
                successors.clear();
            } else {
                continue;
            }
            if !partition.is_retired(partition.replica()) && self.busy.insert(placed.group) {
                self.renewed.extend(placed.is_moving().then_some(placed.group));
                let (broker, placed) = (Arc::clone(broker), placed.clone());
                self.tasks.spawn(platform::task(async move {
                    if let Err(error) = step(&broker, &partition, &placed, &successors).await {
                        jangbu_log::debug!(%error, partition = %placed.group, "renewal step failed; will retry");
                    }
                    placed.group
                }));
            }
        }
    }
}

/// The renewed replicas that are to get their predecessors' votes. One that is leaving does not once the whole target votes, because
/// the reassignment may be complete by then.
pub(in crate::tasks::health) fn successors(
    partition: &Partition,
    placed: &TopicPartition,
) -> Vec<ReplicaId> {
    let voters = partition.members().voters;
    let is_ending =
        placed.is_moving() && placed.target_replicas().iter().all(|id| voters.contains(id));
    let is_wanted =
        |id: &&i32| placed.brokers.contains(id) && (!is_ending || placed.target.contains(id));
    placed.renewing.iter().filter(is_wanted).filter_map(|id| placed.replica_of(*id)).collect()
}

/// Those that can be sent the log now.
fn running_successors(
    broker: &Broker,
    partition: &Partition,
    placed: &TopicPartition,
) -> Vec<ReplicaId> {
    if mutation::is_on(Mutation::RenewalNeedsAllNodes)
        && broker.controller.image().brokers.values().any(|it| it.dead)
    {
        return Vec::new();
    }
    let runs = |id: i32| {
        id == broker.id()
            || broker.peers.is_direct(id) && broker.peers.claim(id, placed.group.0).is_some()
    };
    successors(partition, placed).into_iter().filter(|replica| runs(replica.broker())).collect()
}

async fn step(
    broker: &Broker,
    partition: &Partition,
    placed: &TopicPartition,
    successors: &[ReplicaId],
) -> Result<(), String> {
    let members = partition.members();
    let mut voters = members.voters.clone();
    voters.retain(|voter| !partition.is_retired(*voter));
    if voters != members.voters {
        in_time(partition.change_members(&voters)).await?;
    }
    for learner in members.learners.iter().filter(|id| partition.is_retired(**id)) {
        in_time(partition.remove_learner(*learner)).await?;
    }
    for successor in successors {
        if !members.learners.contains(successor) {
            partition.purge_tiered().await;
        }
        in_time(partition.add_learner(*successor)).await?;
    }
    let level = caught_up(partition, successors).await;
    if level.is_empty() {
        return Ok(());
    }
    voters = partition.members().voters;
    voters.extend(level);
    voters.retain(|voter| !partition.is_retired(*voter));
    // Also if they vote already: only a response shows that the membership is committed.
    in_time(partition.change_members(&voters)).await?;
    finish(broker, placed, &voters).await
}

/// Those of `replicas` that reach the current end of the log within [`CATCH_UP`].
async fn caught_up(partition: &Partition, replicas: &[ReplicaId]) -> Vec<ReplicaId> {
    let (end, deadline) = (partition.last_index(), Instant::now() + CATCH_UP);
    loop {
        let replication = partition.replication();
        let is_level = |id: &ReplicaId| {
            *id == partition.replica() || replication.get(id).is_some_and(|at| *at >= end)
        };
        if replicas.iter().all(is_level) || Instant::now() >= deadline {
            return replicas.iter().copied().filter(is_level).collect();
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Reports the renewed replicas among the committed `voters` to the controller.
pub(super) async fn finish(
    broker: &Broker,
    placed: &TopicPartition,
    voters: &[ReplicaId],
) -> Result<(), String> {
    if voters.iter().any(|voter| placed.is_renewing(voter.broker())) {
        in_time(broker.controller.finish_renewal(placed.group, voters)).await?;
        broker.metrics.heals.add(1);
    }
    Ok(())
}
