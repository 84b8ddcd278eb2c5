//! What alerts are built on: the metadata quorum, partition availability, the disk, and the series limit.
//!
//! Without a quorum the metadata cannot mark a broker as dead, so availability is judged by this node's own peer connections.

use super::families::{Family, gauge};
use jangbu_broker::Broker;
use jangbu_controller::TopicPartition;

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_metadata_has_leader",
        "1 if this node reaches the leader and a majority of the metadata quorum, otherwise 0.",
        |from, page| page.value(has_metadata_leader(from.broker).into()),
    ),
    gauge("jangbu_metadata_is_leader", "1 on the active controller, otherwise 0.", |from, page| {
        let is_leader = from.broker.controller.leads() && has_metadata_leader(from.broker);
        page.value(is_leader.into());
    }),
    gauge(
        "jangbu_metadata_voters_reachable",
        "Voters in the metadata quorum that this node reaches, including itself.",
        |from, page| {
            let voters = from.broker.controller.voters();
            page.value(count_reachable(from.broker, &voters) as u64);
        },
    ),
    gauge(
        "jangbu_metadata_rack_majority",
        "1 if one of several racks holds a majority of the metadata voters, otherwise 0.",
        |from, page| page.value(from.broker.controller.one_rack_holds_majority().into()),
    ),
    gauge(
        "jangbu_metadata_version",
        "The cluster's metadata version; it rises once every broker supports a newer one.",
        |from, page| page.value(from.broker.controller.image().metadata_version.into()),
    ),
    gauge(
        "jangbu_metadata_version_supported",
        "The highest metadata version that this node supports.",
        |_, page| page.value(jangbu_base::protocol::version::CURRENT.into()),
    ),
    gauge(
        "jangbu_brokers_unreachable",
        "Registered brokers that this node does not reach.",
        |from, page| {
            let brokers: Vec<_> = from.broker.controller.image().brokers.keys().copied().collect();
            page.value((brokers.len() - count_reachable(from.broker, &brokers)) as u64);
        },
    ),
    gauge(
        "jangbu_partitions_offline",
        "Partitions in the cluster for which this node does not reach a leader and a majority \
         of the replicas; unlike jangbu_partitions_leaderless, it needs no metadata quorum.",
        |from, page| page.value(offline(from.broker) as u64),
    ),
    gauge(
        "jangbu_partitions_under_min_isr",
        "Partitions led by this node that reject acks=all because fewer than \
         min.insync.replicas replicas are in sync.",
        |from, page| page.value(under_min_isr(from.broker) as u64),
    ),
    gauge(
        "jangbu_disk_sync_latency_seconds",
        "Recent duration of disk syncs, or the age of a sync that hangs.",
        |from, page| page.labelled(&[], from.broker.sync_latency().as_secs_f64()),
    ),
    gauge(
        "jangbu_disk_slow",
        "1 while this node gives up leadership because its disk is slow, otherwise 0.",
        |from, page| page.value(from.broker.is_disk_slow().into()),
    ),
    gauge(
        "jangbu_metrics_series_limit",
        "Limit on the series of each kind (topic, group, partition, client): jangbu.metrics.max.series.",
        |from, page| page.value(from.series_max as u64),
    ),
    gauge(
        "jangbu_metrics_series_omitted",
        "Series left out of this scrape because of a limit, by kind: topic, group, partition or client.",
        |from, page| {
            page.labelled(&["topic"], from.topics.omitted);
            page.labelled(&["group"], from.lag.omitted + from.shares.omitted);
            page.labelled(&["partition"], from.transactions.omitted);
            page.labelled(&["client"], from.clients.omitted);
        },
    ).labels(&["kind"]),
];

fn count_reachable(broker: &Broker, nodes: &[i32]) -> usize {
    let states = broker.peers.states();
    let states = states.borrow();
    let is_alive = |id: &i32| states.get(id).is_some_and(|state| state.alive);
    nodes.iter().filter(|id| **id == broker.id() || is_alive(id)).count()
}

/// Whether this node reaches `leader` and a majority of `voters`, not counting those that have `stopped`.
fn is_available(broker: &Broker, leader: Option<i32>, voters: &[i32], stopped: &[i32]) -> bool {
    let running = |nodes: &[i32]| {
        let nodes: Vec<_> = nodes.iter().copied().filter(|id| !stopped.contains(id)).collect();
        count_reachable(broker, &nodes)
    };
    running(leader.as_slice()) == 1 && 2 * running(voters) > voters.len()
}

fn has_metadata_leader(broker: &Broker) -> bool {
    is_available(broker, broker.controller.leader(), &broker.controller.voters(), &[])
}

/// The brokers whose replica has stopped because it is corrupt.
fn stopped_replicas(broker: &Broker, placed: &TopicPartition) -> Vec<i32> {
    let image = broker.controller.image();
    let stopped = image.damaged(placed.group).filter(|(_, stopped)| *stopped);
    stopped.map(|(replica, _)| replica.broker()).collect()
}

fn offline(broker: &Broker) -> usize {
    let topics: Vec<_> = broker.controller.image().topics().cloned().collect();
    let placements = topics.iter().flat_map(|topic| &topic.partitions);
    let offline = placements.filter(|placed| {
        let leader = broker.leader_of(placed.group).map(|leader| leader.broker);
        // A sole replica that is corrupt is still recorded as the leader.
        let is_fenced = leader == Some(broker.id()) && broker.replicas.is_fenced(placed.group);
        // During a reassignment, the group may already have the voters of the target.
        let stopped = stopped_replicas(broker, placed);
        let has_quorum = |voters: &[i32]| is_available(broker, leader, voters, &stopped);
        is_fenced || !(has_quorum(&placed.brokers) || has_quorum(&placed.target))
    });
    offline.count()
}

fn under_min_isr(broker: &Broker) -> usize {
    let topics: Vec<_> = broker.controller.image().topics().cloned().collect();
    let mut count = 0;
    for topic in &topics {
        let configured = usize::try_from(topic.settings.min_insync_replicas).unwrap_or(1);
        let under = topic.partitions.iter().filter(|placed| {
            broker.replicas.get(placed.group).is_some_and(|replica| replica.leads())
                && broker.in_sync_here(placed) < configured.min(placed.brokers.len())
        });
        count += under.count();
    }
    count
}
