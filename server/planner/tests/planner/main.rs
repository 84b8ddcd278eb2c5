//! The planner through its one function: examples by hand, and skewed random clusters by its invariants.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod balancing;
mod creation;
mod invariants;
mod obstacles;
mod required;
mod schedule;
mod worth;

use jangbu_planner::{Broker, Cluster, Partition, Plan, Scope, Size, Topic, plan};

const MIB: u64 = 1 << 20;

/// Brokers from 1 on.
fn brokers(racks: &[&str]) -> Vec<Broker> {
    let broker =
        |(id, rack): (i32, &&str)| Broker { id, rack: (*rack).into(), ..Broker::default() };
    (1..).zip(racks).map(broker).collect()
}

fn topic(partitions: Vec<Partition>) -> Topic {
    Topic { partitions, ..Topic::default() }
}

fn on(count: usize) -> Cluster {
    Cluster { brokers: brokers(&vec![""; count]), topics: Vec::new() }
}

/// A topic whose partitions each have one replica: its broker, and its size in MiB.
fn placed(partitions: &[(i32, u64)]) -> Topic {
    let partition = |(id, size): &(i32, u64)| Partition {
        size: Size::plain(size * MIB),
        ..Partition::on(vec![*id])
    };
    topic(partitions.iter().map(partition).collect())
}

/// One topic on these replicas.
fn cluster(racks: &[&str], replicas: &[&[i32]]) -> Cluster {
    let partitions = replicas.iter().map(|ids| Partition::on(ids.to_vec())).collect();
    Cluster { brokers: brokers(racks), topics: vec![topic(partitions)] }
}

/// Creates a topic whose partitions then grow to these sizes in MiB.
fn create(cluster: &mut Cluster, factor: usize, sizes: &[u64]) {
    cluster.topics.push(topic(vec![Partition::new(factor); sizes.len()]));
    run(cluster, Scope::Required);
    for (partition, size) in cluster.topics.last_mut().unwrap().partitions.iter_mut().zip(sizes) {
        partition.size = Size::plain(size * MIB);
    }
}

fn join(cluster: &mut Cluster, rack: &str) {
    let id = cluster.brokers.iter().map(|broker| broker.id).max().unwrap() + 1;
    cluster.brokers.push(Broker { id, rack: rack.into(), ..Broker::default() });
}

/// Plans and applies, and checks that a second plan is empty.
fn run(cluster: &mut Cluster, scope: Scope<'_>) -> Plan {
    let first = plan(cluster, scope);
    cluster.apply(&first);
    if !first.is_partial {
        assert_eq!(plan(cluster, scope).moves, [], "a second plan is empty");
    }
    first
}

fn targets(plan: &Plan) -> Vec<Vec<i32>> {
    plan.moves.iter().map(|it| it.replicas.clone()).collect()
}

/// By broker, the replicas of one topic.
fn held(cluster: &Cluster, topic: usize) -> Vec<usize> {
    let partitions = &cluster.topics[topic].partitions;
    let count =
        |broker: &Broker| partitions.iter().filter(|it| it.replicas.contains(&broker.id)).count();
    cluster.brokers.iter().map(count).collect()
}

/// By broker, the preferred leaderships of one topic.
fn led(cluster: &Cluster, topic: usize) -> Vec<usize> {
    let partitions = &cluster.topics[topic].partitions;
    let count =
        |broker: &Broker| partitions.iter().filter(|it| it.replicas[0] == broker.id).count();
    cluster.brokers.iter().map(count).collect()
}

fn spread(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

/// The fewest other brokers that any broker shares a partition with.
fn fewest_neighbours(cluster: &Cluster) -> usize {
    let neighbours = |broker: &Broker| {
        let all = cluster.topics.iter().flat_map(|topic| &topic.partitions).map(|it| &it.replicas);
        let with = all.filter(|ids| ids.contains(&broker.id)).flatten();
        with.collect::<std::collections::BTreeSet<_>>().len().saturating_sub(1)
    };
    cluster.brokers.iter().map(neighbours).min().unwrap()
}
