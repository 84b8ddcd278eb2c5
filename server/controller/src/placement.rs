//! Describes the metadata to the planner (`server/planner`), which decides where replicas go. Pure.
//!
//! A new topic or a repair lists only its own partitions, so its cost does not depend on the size of the cluster.
//!
//! Not here: whether there are enough brokers (`server/broker/src/topics.rs`), moving replicas (`health/moves.rs`).

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::config::kafka::is_internal;
use jangbu_base::platform::hash::FastMap;
use jangbu_engine::PartitionId;
use jangbu_planner::{self as planner, Cluster, Disk, Load, Partition, Scope, Size, State, plan};
use uuid::Uuid;

use super::healing::Heal;
use super::image::{Data, TopicPartition};

/// A broker that may get replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Candidate {
    pub id: i32,
    /// Empty when it has none: then it is one by itself.
    pub rack: String,
    /// It is alive.
    pub usable: bool,
    /// It gets no new replicas: it is draining or cordoned.
    pub closed: bool,
    /// Partitions over all topics that prefer it as leader.
    pub leaders: usize,
    /// Replicas over all topics.
    pub replicas: usize,
}

impl Candidate {
    /// `otherwise` is its state unless it is usable.
    fn describe(&self, otherwise: State) -> planner::Broker {
        planner::Broker {
            id: self.id,
            rack: self.rack.clone(),
            state: match (self.closed, self.usable) {
                (true, _) => State::Closed,
                (false, true) => State::Active,
                (false, false) => otherwise,
            },
            unlisted: Load { replicas: self.replicas, leaders: self.leaders, ..Load::default() },
            ..planner::Broker::default()
        }
    }
}

/// What the brokers have reported of their disks and replicas. Without it, plans go by counts.
#[derive(Debug, Clone, Default)]
pub struct Sizes {
    /// The largest replica of each partition.
    pub partitions: FastMap<PartitionId, Size>,
    /// By broker: its replicas in all, and its disk if that is known.
    pub brokers: BTreeMap<i32, (Size, Option<Disk>)>,
}

impl Sizes {
    fn of(&self, group: PartitionId) -> Size {
        self.partitions.get(&group).copied().unwrap_or_default()
    }
}

/// The brokers of the cluster with what they hold.
pub fn candidates(data: &Data) -> Vec<Candidate> {
    let candidate = |broker: &super::Broker| {
        let (replicas, leaders) = data.load(broker.id);
        Candidate {
            id: broker.id,
            rack: broker.rack.clone(),
            usable: !broker.dead,
            closed: data.is_closed(broker),
            leaders,
            replicas,
        }
    };
    data.brokers.values().map(candidate).collect()
}

/// Replicas for `count` more partitions of a topic that has `existing` ones. There are as many replicas each as
/// asked for, or as candidates if those are fewer.
pub fn place(
    candidates: &[Candidate],
    existing: &[Vec<i32>],
    replication_factor: usize,
    count: usize,
) -> Vec<Vec<i32>> {
    let mut brokers: Vec<_> = candidates.iter().map(|it| it.describe(State::LastResort)).collect();
    existing.iter().for_each(|replicas| tally(&mut brokers, replicas, Size::default(), false));
    let mut partitions: Vec<_> = existing.iter().cloned().map(Partition::on).collect();
    partitions.resize(existing.len() + count, Partition::new(replication_factor));
    let topics = vec![planner::Topic { partitions, ..planner::Topic::default() }];
    let mut cluster = Cluster { brokers, topics };
    cluster.apply(&plan(&cluster, Scope::Required));
    cluster.topics[0].partitions.drain(existing.len()..).map(|placed| placed.replicas).collect()
}

/// Adds a partition to what the brokers hold of unlisted ones, or takes it out.
fn tally(brokers: &mut [planner::Broker], replicas: &[i32], size: Size, is_added: bool) {
    let step = if is_added { 1 } else { -1 };
    for broker in brokers.iter_mut().filter(|broker| replicas.contains(&broker.id)) {
        let load = &mut broker.unlisted;
        load.replicas = load.replicas.saturating_add_signed(step);
        if replicas[0] == broker.id {
            load.leaders = load.leaders.saturating_add_signed(step);
        }
        if is_added { load.size += size } else { load.size -= size }
    }
}

/// The whole cluster, and the Raft group of each partition in the same order. A partition stays as it is if it `is_pinned`,
/// is being reassigned, or has a replica on a dead broker.
pub fn describe(
    data: &Data,
    sizes: &Sizes,
    is_pinned: impl Fn(&TopicPartition) -> bool,
) -> (Cluster, Vec<Vec<PartitionId>>) {
    let broker = |candidate: &Candidate| planner::Broker {
        disk: sizes.brokers.get(&candidate.id).and_then(|(_, disk)| *disk),
        unlisted: Load::default(),
        ..candidate.describe(State::Closed)
    };
    let partition = |placed: &TopicPartition| Partition {
        size: sizes.of(placed.group),
        is_pinned: placed.is_moving()
            || !placed.brokers.iter().all(|id| data.lives(*id))
            || is_pinned(placed),
        ..Partition::on(placed.heading().to_vec())
    };
    let topics = data.topics().map(|topic| {
        let partitions = topic.partitions.iter().map(partition).collect();
        let groups = topic.partitions.iter().map(|placed| placed.group).collect();
        let is_internal = is_internal(&topic.name);
        (planner::Topic { partitions, unlisted: Vec::new(), is_internal }, groups)
    });
    let (topics, groups) = topics.unzip();
    (Cluster { brokers: candidates(data).iter().map(broker).collect(), topics }, groups)
}

/// Chooses new replicas for one partition after another. Each choice sees those that were [taken](Refill::take) before.
pub(crate) struct Refill<'a> {
    data: &'a Data,
    sizes: &'a Sizes,
    pub(crate) brokers: Vec<planner::Broker>,
    /// For the topics that were planned, the replicas by broker.
    topics: BTreeMap<Uuid, BTreeMap<i32, usize>>,
}

impl<'a> Refill<'a> {
    /// The replicas on `lost` brokers are replaced, and `spared` ones receive nothing.
    pub(crate) fn new(
        data: &'a Data,
        sizes: &'a Sizes,
        lost: &BTreeSet<i32>,
        spared: &BTreeSet<i32>,
    ) -> Self {
        let broker = |candidate: &Candidate| {
            let mut broker = candidate.describe(State::Closed);
            (broker.unlisted.size, broker.disk) =
                sizes.brokers.get(&broker.id).copied().unwrap_or_default();
            let is_full = |disk: Disk| disk.usable_bytes <= broker.unlisted.size.stored_bytes;
            if lost.contains(&broker.id) {
                broker.state = State::Leaving;
            } else if spared.contains(&broker.id) || broker.disk.is_some_and(is_full) {
                broker.state = State::Closed;
            }
            broker
        };
        let brokers = candidates(data).iter().map(broker).collect();
        Self { data, sizes, brokers, topics: BTreeMap::new() }
    }

    /// Counts the bytes that a reassignment in progress is still copying.
    pub(crate) fn expect(&mut self, placed: &TopicPartition) {
        for broker in &mut self.brokers {
            if placed.target.contains(&broker.id) && !placed.brokers.contains(&broker.id) {
                broker.unlisted.size += self.sizes.of(placed.group);
            }
        }
    }

    /// The brokers that accept new replicas.
    pub(crate) fn usable(&self) -> impl Iterator<Item = i32> {
        self.brokers.iter().filter(|broker| broker.state == State::Active).map(|broker| broker.id)
    }

    /// The replicas of a partition with up to `factor` of them, and without the lost ones. `None` if nothing can change.
    pub(crate) fn target(&mut self, placed: &TopicPartition, factor: usize) -> Option<Vec<i32>> {
        let (replicas, size) = (placed.heading(), self.sizes.of(placed.group));
        self.usable().find(|id| !replicas.contains(id))?;
        let others =
            |(id, count): (&i32, &usize)| (*id, count.saturating_sub(replicas.contains(id).into()));
        let unlisted = self.topic_counts(placed)?.iter().map(others).collect();
        let partitions = vec![Partition { factor, size, ..Partition::on(replicas.to_vec()) }];
        let mut brokers = self.brokers.clone();
        tally(&mut brokers, replicas, size, false);
        let topic = planner::Topic { partitions, unlisted, ..planner::Topic::default() };
        let cluster = Cluster { brokers, topics: vec![topic] };
        plan(&cluster, Scope::Required).moves.pop().map(|moved| moved.replicas)
    }

    /// The reassignment that gives a partition up to `factor` replicas.
    pub(crate) fn grow(&mut self, placed: &TopicPartition, factor: usize) -> Option<Heal> {
        let target = self.target(placed, factor.max(placed.heading().len()))?;
        self.take(placed, &target);
        Some(Heal { group: placed.group, seen: placed.brokers.clone(), target })
    }

    /// Notes that a partition is about to move to `target`.
    pub(crate) fn take(&mut self, placed: &TopicPartition, target: &[i32]) {
        let size = self.sizes.of(placed.group);
        for (replicas, is_added) in [(placed.heading(), false), (target, true)] {
            tally(&mut self.brokers, replicas, size, is_added);
            let Some(counts) = self.topic_counts(placed) else { continue };
            for id in replicas {
                let count = counts.entry(*id).or_default();
                *count = count.saturating_add_signed(if is_added { 1 } else { -1 });
            }
        }
    }

    fn topic_counts(&mut self, placed: &TopicPartition) -> Option<&mut BTreeMap<i32, usize>> {
        let (topic, _) = self.data.partition(placed.group)?;
        Some(self.topics.entry(topic.id).or_insert_with(|| {
            let mut counts = BTreeMap::new();
            for id in topic.partitions.iter().flat_map(TopicPartition::heading) {
                *counts.entry(*id).or_default() += 1;
            }
            counts
        }))
    }
}
