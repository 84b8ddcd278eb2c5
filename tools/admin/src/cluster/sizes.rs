//! Collects what the brokers store and how much free space they have, for a plan and while it runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_client::{
    Broker, BrokerId, BrokerStorage, Client, Error, ErrorCode, Moving, TopicPartition,
};
use jangbu_planner::{Disk, Space};

use super::LOOK;

/// What the live brokers report in time: those in `only`, or all if it is empty.
pub(super) async fn storage(
    client: &Client,
    brokers: &[Broker],
    timeout: Duration,
    only: &[i32],
) -> BTreeMap<BrokerId, BrokerStorage> {
    let is_asked = |id: BrokerId| only.is_empty() || only.contains(&id.0);
    let live = brokers.iter().filter(|broker| broker.alive && is_asked(broker.id));
    let reports = live.map(async |broker| {
        let report = tokio::time::timeout(timeout, storage_of(client, broker.id)).await;
        Some((broker.id, report.ok()??))
    });
    join_all(reports).await.into_iter().flatten().collect()
}

/// Asks until the broker reports, or never will. One that has just started can fail at first.
async fn storage_of(client: &Client, id: BrokerId) -> Option<BrokerStorage> {
    loop {
        match client.storage_of_broker(id).await {
            Ok(storage) => return Some(storage),
            Err(Error::Unsupported { .. }) => return None,
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                return None;
            }
            Err(_) => tokio::time::sleep(LOOK).await,
        }
    }
}

pub(super) fn cordoned(storage: &BTreeMap<BrokerId, BrokerStorage>) -> BTreeSet<i32> {
    storage.iter().filter(|(_, it)| it.is_cordoned).map(|(id, _)| id.0).collect()
}

/// The free space on the `disks`, and what the reassignments that were `moving` before the brokers reported have yet to copy.
pub(super) fn space(
    storage: &BTreeMap<BrokerId, BrokerStorage>,
    moving: &[Moving],
    disks: impl Iterator<Item = (i32, Option<Disk>)>,
) -> Space {
    let free = |(id, disk): (i32, Option<Disk>)| {
        Some((id, storage.get(&BrokerId(id))?.free_bytes?.saturating_sub(disk?.reserve_bytes)))
    };
    let mut space = Space { free_bytes: disks.filter_map(free).collect(), ..Space::default() };
    for moving in moving {
        let partition = TopicPartition::new(moving.topic.as_str(), moving.partition);
        let stored = |id: &BrokerId| {
            let size = storage.get(id).and_then(|it| it.partitions.get(&partition));
            size.map_or(0, |size| size.compressed.live_bytes)
        };
        let whole = moving.to.iter().chain(&moving.removing).map(stored).max().unwrap_or(0);
        for id in &moving.adding {
            space.expect([id.0], whole.saturating_sub(stored(id)));
        }
    }
    space
}
