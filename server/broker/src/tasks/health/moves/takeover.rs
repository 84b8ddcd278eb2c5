//! Continues a partition whose only voter was lost during a reassignment, from the replica that had copied most.
//!
//! Without a leader the logs do not change, so every member finds the same best one.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use super::{LOOK, Moves};
use crate::Broker;
use crate::tasks::repair::log_of;
use jangbu_base::platform;
use jangbu_base::protocol::proto::peer::ReadLogEnds;
use jangbu_controller::TopicPartition;
use jangbu_replication::consensus::{LogEnd, ReplicaId};
use jangbu_replication::partition::Partition;
use jangbu_replication::peer::{Lane, Request, Response};

const TIMEOUT: Duration = Duration::from_secs(5);
/// Partitions that are examined at a time.
const PARALLEL_MAX: usize = 32;

impl Moves {
    /// Starts the takeovers among `changing`.
    pub(super) fn take_over(&mut self, broker: &Arc<Broker>, changing: &[TopicPartition]) {
        let is_affected = |placed: &&TopicPartition| {
            placed.is_moving() && placed.brokers.len() == 1 && placed.is_renewing(placed.brokers[0])
        };
        let orphans = changing.iter().filter(is_affected).filter_map(|placed| {
            Some((broker.replicas.get(placed.group).filter(|it| lacks_quorum(it))?, placed))
        });
        for (partition, placed) in orphans.take(PARALLEL_MAX) {
            if self.busy.insert(placed.group) {
                let (broker, placed) = (Arc::clone(broker), placed.clone());
                self.tasks.spawn(platform::task(async move {
                    if let Err(error) = step(&broker, &partition, &placed).await {
                        jangbu_log::debug!(%error, partition = %placed.group, "takeover failed; will retry");
                    }
                    tokio::time::sleep(LOOK).await;
                    placed.group
                }));
            }
        }
    }
}

/// Whether the membership in the local log can never elect a leader.
fn lacks_quorum(partition: &Partition) -> bool {
    let is_lost = |voters: &Vec<ReplicaId>| voters.iter().all(|id| partition.is_retired(*id));
    let sets = partition.voter_sets();
    sets.is_empty() || sets.iter().any(is_lost)
}

async fn step(
    broker: &Broker,
    partition: &Partition,
    placed: &TopicPartition,
) -> Result<(), String> {
    let log = log_of(&broker.engine, placed.group).map_err(|error| error.to_string())?;
    let log = log.ok_or("the replica was deleted")?;
    let own = (log.state().last, Reverse(broker.id()));
    // Cancelling the reassignment ends the wait for a dead broker.
    let counts =
        |node: &i32| placed.target.contains(node) || broker.controller.image().lives(*node);
    for node in placed.members().map(|(node, _)| node).filter(counts).collect::<Vec<_>>() {
        if node == broker.id() {
            continue;
        }
        let (cluster_id, groups) = (broker.peers.identity().cluster_id, vec![placed.group.0]);
        let request =
            Request::ReadLogEnds(ReadLogEnds { cluster_id, groups, ..Default::default() });
        let response = broker.peers.call(node, Lane::Control, request, Vec::new(), TIMEOUT).await;
        let Response::LogEndsRead(read) = response.map_err(|error| error.to_string())? else {
            return Err("unexpected response type".to_owned());
        };
        let last = LogEnd::decode(read.ends.unwrap_or_default()).next().and_then(|end| end.last);
        if (last, Reverse(node)) > own {
            return Ok(());
        }
    }
    if log.state().last == own.0 && lacks_quorum(partition) {
        broker.replicas.take_over(log, partition.replica()).await?;
    }
    Ok(())
}
