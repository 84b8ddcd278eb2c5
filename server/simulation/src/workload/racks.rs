//! In a healed cluster, no rack holds a majority of the metadata voters if another choice of voters avoids it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::run::Run;
use crate::oracle::quorums::holds_majority;
use crate::oracle::{Checked, ensure};
use crate::world;

const DEADLINE: Duration = Duration::from_secs(30);

pub(super) async fn check(run: &Run) -> Checked {
    let mut racks = BTreeMap::<_, BTreeSet<_>>::new();
    for node in run.context.nodes.iter() {
        let Some(rack) = &node.rack else { return Ok(()) };
        racks.entry(rack).or_default().insert(node.id);
    }
    let is_concentrated = |voters: &BTreeSet<i32>| {
        let minority = voters.len().saturating_sub(1) / 2;
        let capacity: usize = racks.values().map(|rack| rack.len().min(minority)).sum();
        capacity >= voters.len() && racks.values().any(|rack| holds_majority(rack, voters))
    };
    let start = Instant::now();
    loop {
        let replicas = run.context.nodes.iter().flat_map(|node| world::replicas(node.id));
        let metadata = replicas.filter(|replica| replica.partition.is_none());
        let Some(voters) = metadata.flat_map(|replica| replica.voters).find(is_concentrated) else {
            return Ok(());
        };
        ensure!(
            start.elapsed() < DEADLINE,
            "liveness/racks",
            "one of the racks {racks:?} holds a majority of the metadata voters {voters:?}"
        );
        sleep(Duration::from_secs(1)).await;
    }
}
