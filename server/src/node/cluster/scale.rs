//! The scale test: what a metadata change costs as partitions grow tenfold, and whether a lost node and a lost rack are healed.
//!
//! Each node has the real metadata replica on a real engine, and real peer connections to the controller over loopback.
//! Placement, healing and the deltas for local replicas are the broker's own. A data replica is an entry in a map, which is
//! elected and copied at once (`scale/node.rs`).
//!
//! Work is counted as partitions visited in the images of all nodes, so no check depends on time.

mod cluster;
mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;
use jangbu_engine::Term;
use tokio::time::Instant;

use self::cluster::{Cluster, FACTOR};
use super::heal::{HEALS_MAX, Healing};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The partitions of the topic whose changes are measured.
const PROBE_PARTITIONS: usize = 10;
/// Partitions that the controller may visit to plan and start one repair.
const VISITS_PER_REPAIR_MAX: usize = 40;

/// The size of a run.
#[derive(Debug, Clone, Copy)]
pub struct Size {
    /// At least twice `racks`.
    pub nodes: i32,
    /// More than the replication factor of 3.
    pub racks: i32,
    /// At the end; changes are also measured at a tenth.
    pub topics: usize,
    /// The partitions of each topic.
    pub topic_partitions: usize,
    /// How often each change is measured.
    pub repeats: usize,
}

#[derive(Debug, Clone, Copy)]
enum Change {
    CreateTopic,
    TopicConfig,
    LeaderReport,
    IsrReport,
    Reassignment,
    DeleteTopic,
}

const CHANGES: [Change; 6] = [
    Change::CreateTopic,
    Change::TopicConfig,
    Change::LeaderReport,
    Change::IsrReport,
    Change::Reassignment,
    Change::DeleteTopic,
];

fn ensure(holds: bool, otherwise: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

/// The user and system time of this process.
fn cpu() -> Result<Duration> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u64 = fields.skip(11).take(2).flat_map(str::parse::<u64>).sum();
    Ok(Duration::from_millis(10 * ticks))
}

/// Runs the test with its stores below `dir`, and passes each line of its report to `say`.
///
/// # Errors
/// The first check or operation that failed.
pub async fn run(size: Size, dir: &Path, mut say: impl FnMut(String)) -> Result<()> {
    ensure(size.racks >= 4 && size.nodes / 2 >= size.racks, "use at least 4 racks of 2 nodes")?;
    ensure(size.topics >= 10 && size.repeats > 0, "use at least 10 topics and 1 repeat")?;
    let mut cluster = Cluster::form(dir, size).await?;
    say(format!("{} nodes in {} racks are connected", size.nodes, size.racks));
    let mut costs = Vec::new();
    for topics in [0..size.topics / 10, size.topics / 10..size.topics] {
        let partitions = topics.end * size.topic_partitions;
        let names: Vec<_> = topics.map(|number| format!("topic.{number}")).collect();
        for batch in names.chunks(20) {
            try_join_all(batch.iter().map(|name| cluster.create(name, size.topic_partitions)))
                .await?;
            cluster.settle().await?;
        }
        for change in CHANGES {
            let before = (cluster.visits(), cpu()?);
            for number in 0..size.repeats {
                make(&cluster, change, &format!("probe.{number}")).await?;
                cluster.settle().await?;
            }
            let visits = (cluster.visits() - before.0) / size.repeats;
            let time = (cpu()? - before.1) / u32::try_from(size.repeats)?;
            say(format!("{partitions} partitions, {change:?}: {visits} visits, {time:.1?} of CPU"));
            costs.push(visits);
        }
    }
    for ((change, small), large) in CHANGES.iter().zip(&costs).zip(&costs[CHANGES.len()..]) {
        ensure(
            (1..=2 * small).contains(large),
            &format!("{change:?} grew from {small} to {large} visits"),
        )?;
    }
    say(format!("lost node: {}", heal(&mut cluster, [2].into()).await?));
    let rack = (1..=size.nodes).filter(|id| id % size.racks == 0).collect();
    say(format!("lost rack: {}", heal(&mut cluster, rack).await?));
    cluster.join_by_snapshot().await?;
    say("a new node has caught up from a snapshot".to_owned());
    cluster.stop(|_| true).await;
    Ok(())
}

async fn make(cluster: &Cluster, change: Change, name: &str) -> Result<()> {
    let controller = cluster.controller();
    let probe = controller.image().topic(name).map(|topic| (topic.id, topic.partitions[0].clone()));
    let (id, placed) = probe.unwrap_or_default();
    let leader = || cluster.replica(placed.brokers[0]);
    match change {
        Change::CreateTopic => cluster.create(name, PROBE_PARTITIONS).await?,
        Change::TopicConfig => {
            let configs = [("retention.ms".to_owned(), "1000".to_owned())].into();
            controller.set_topic_configs(id, BTreeMap::new(), configs).await?;
        }
        Change::LeaderReport => leader().report_leaders(vec![(placed.group, Term(2))]).await?,
        Change::IsrReport => {
            let behind = placed.replicas().split_off(FACTOR - 1);
            leader().report_in_sync(&[(placed.group, Term(2), behind)]).await?;
        }
        Change::Reassignment => {
            let mut target = placed.brokers[..FACTOR - 1].to_vec();
            target.extend((1..i32::MAX).find(|id| !placed.brokers.contains(id)));
            controller.reassign(placed.group, placed.brokers, target).await?;
        }
        Change::DeleteTopic => controller.delete_topic(id, Term(2)).await?,
    }
    Ok(())
}

/// Stops the `lost` nodes and runs the controller's healing until it starts nothing more.
async fn heal(cluster: &mut Cluster, lost: BTreeSet<i32>) -> Result<String> {
    cluster.lose(&lost).await?;
    let (controller, before) = (cluster.controller(), cpu()?);
    let mut now = Instant::now();
    let mut healing = Healing::new(1, now);
    healing.look(&controller.image(), now);
    let (mut repairs, mut rounds, mut most, mut visits) = (0, 0, 0, 0);
    loop {
        now += Duration::from_millis(500);
        let visited = controller.image().visits.get();
        healing.repair(&controller, &BTreeSet::new(), &Default::default(), now).await;
        visits += controller.image().visits.get() - visited;
        let mut received = BTreeMap::<i32, usize>::new();
        for placed in controller.image().moving() {
            let added = placed.target.iter().filter(|id| !placed.brokers.contains(id));
            added.for_each(|id| *received.entry(*id).or_default() += 1);
        }
        ensure(received.values().all(|count| *count <= HEALS_MAX), "a node got too many repairs")?;
        let started: usize = received.values().sum();
        if started == 0 {
            break;
        }
        (repairs, rounds, most) = (repairs + started, rounds + 1, most.max(started));
        cluster.settle().await?;
    }
    let time = cpu()? - before;
    let (fewest, fullest) = cluster.verify()?;
    ensure(most > HEALS_MAX, "repairs did not run in parallel")?;
    let visits = visits / repairs;
    ensure(visits <= VISITS_PER_REPAIR_MAX, &format!("planning took {visits} visits per repair"))?;
    Ok(format!(
        "{repairs} replicas rebuilt in {rounds} rounds of up to {most}, {visits} visits to start \
         each, {time:.1?} of CPU; nodes hold {fewest} to {fullest} replicas"
    ))
}
