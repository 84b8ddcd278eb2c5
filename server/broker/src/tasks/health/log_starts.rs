//! Copies the leaders' log start offsets to the followers on a node that is short of disk space.
//!
//! A log start moves by a Raft entry, which a follower that refuses the batches before it never receives. A leader's log start
//! is committed, so applying it early deletes nothing that the entry would keep.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use crate::Broker;

const PERIOD: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(super) async fn run(broker: &Broker) {
    loop {
        tokio::time::sleep(PERIOD).await;
        if !broker.disk.is_pressed() {
            continue;
        }
        let mut by_leader: BTreeMap<i32, Vec<u32>> = BTreeMap::new();
        for partition in broker.replicas.all() {
            let leader = broker.leader_of(partition.id()).map(|leader| leader.broker);
            if let Some(leader) = leader.filter(|leader| *leader != broker.id()) {
                by_leader.entry(leader).or_default().push(partition.id().0);
            }
        }
        join_all(by_leader.iter().map(|(leader, groups)| follow(broker, *leader, groups))).await;
    }
}

async fn follow(broker: &Broker, leader: i32, groups: &[u32]) {
    for (id, start, local_start) in broker.reported_log_starts(leader, groups).await {
        let Some(partition) = broker.replicas.get(id) else { continue };
        if let Err(error) = partition.follow_starts(start, local_start).await {
            jangbu_log::debug!(partition = %id, %error, "failed to advance the log start offset; will retry");
        }
    }
}
