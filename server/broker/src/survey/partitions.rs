//! Combines the nodes' reports with the assignments in the metadata into the state of each partition.

use std::collections::{BTreeMap, HashMap, HashSet};

use jangbu_engine::PartitionId;

use super::poll::Polled;
use super::report::replica_key;
use jangbu_base::protocol::proto::health::{Partition, Topic};
use jangbu_controller::{Data, TopicPartition};

/// From this sync latency on, the client reports a slow disk, which explains slow commits.
const SYNC_SLOW_MS: u64 = 500;

/// A node's report, indexed.
#[derive(Debug)]
struct Indexed {
    /// A node that is down or starting names no leaders.
    has_routing: bool,
    is_disk_slow: bool,
    stalled: HashSet<u32>,
    changing: HashSet<u32>,
    out_of_sync: HashSet<u64>,
    catching_up: HashSet<u64>,
    corrupt: HashSet<u32>,
    incomplete: HashSet<u32>,
    stopped: HashSet<u32>,
}

#[derive(Debug)]
struct Reports<'a> {
    image: &'a Data,
    /// Whether the quorum has just confirmed the image.
    is_current: bool,
    /// The term and node of each group's latest leader.
    leaders: HashMap<PartitionId, (u64, i32)>,
    /// By group and node: the leader that the node claims to be, or names instead of the recorded one.
    named: BTreeMap<(u32, i32), i32>,
    nodes: BTreeMap<i32, Indexed>,
}

pub(super) fn topics(image: &Data, is_current: bool, polled: &BTreeMap<i32, Polled>) -> Vec<Topic> {
    let reports = Reports::new(image, is_current, polled);
    let topics = image.topics().map(|topic| Topic {
        name: topic.name.clone(),
        min_insync_replicas: u32::try_from(topic.settings.min_insync_replicas).unwrap_or(1),
        partitions: topic.partitions.iter().map(|placed| reports.partition(placed)).collect(),
    });
    topics.collect()
}

impl<'a> Reports<'a> {
    fn new(image: &'a Data, is_current: bool, polled: &BTreeMap<i32, Polled>) -> Self {
        let (mut leaders, mut nodes) = (HashMap::new(), BTreeMap::new());
        let mut named = BTreeMap::new();
        for (node, Polled { report, .. }) in polled {
            let rerouted = report.rerouted.iter().zip(&report.rerouted_to);
            named.extend(rerouted.map(|(group, leader)| ((*group, *node), *leader)));
            for (group, term) in report.led.iter().zip(&report.terms) {
                named.entry((*group, *node)).or_insert(*node);
                let latest = leaders.entry(PartitionId(*group)).or_insert((*term, *node));
                *latest = (*term, *node).max(*latest);
            }
            let indexed = Indexed {
                has_routing: report.vitals.is_some(),
                is_disk_slow: report.vitals.as_ref().is_some_and(|v| v.sync_ms >= SYNC_SLOW_MS),
                stalled: report.stalled.iter().copied().collect(),
                changing: report.changing.iter().copied().collect(),
                out_of_sync: report.out_of_sync.iter().copied().collect(),
                catching_up: report.catching_up.iter().copied().collect(),
                corrupt: report.corrupt.iter().copied().collect(),
                incomplete: report.incomplete.iter().copied().collect(),
                stopped: report.stopped.iter().copied().collect(),
            };
            nodes.insert(*node, indexed);
        }
        Self { image, is_current, leaders, named, nodes }
    }

    /// The nodes that do not send the clients of `group` to `leader`.
    fn misrouting(&self, group: PartitionId, leader: i32) -> Vec<i32> {
        let named = self.named.range((group.0, i32::MIN)..=(group.0, i32::MAX));
        let mut wrong: Vec<i32> =
            named.filter(|(_, named)| **named != leader).map(|((_, node), _)| *node).collect();
        if self.image.leader(group).is_none_or(|(recorded, _)| recorded != leader) {
            let nodes = self.nodes.iter().filter(|(_, own)| own.has_routing).map(|(node, _)| *node);
            wrong.extend(nodes.filter(|node| !self.named.contains_key(&(group.0, *node))));
        }
        wrong
    }

    fn partition(&self, placed: &TopicPartition) -> Partition {
        let (image, group) = (self.image, placed.group);
        let leader = self.leaders.get(&group).map(|(_, node)| *node);
        let led = leader.and_then(|node| self.nodes.get(&node));
        let mut partition = Partition {
            replicas: placed.brokers.clone(),
            leader,
            restore_to: u32::try_from(placed.restore_to).unwrap_or(u32::MAX),
            ..Partition::default()
        };
        let is_slow = |node: &i32| self.nodes.get(node).is_some_and(|own| own.is_disk_slow);
        partition.stalled = led.is_some_and(|led| led.stalled.contains(&group.0))
            && !placed.brokers.iter().any(is_slow);
        if let Some(leader) = leader.filter(|_| self.is_current) {
            partition.misrouting = self.misrouting(group, leader);
        }
        if led.is_none_or(|led| led.changing.contains(&group.0)) {
            partition.target.clone_from(&placed.target);
        }
        let members: BTreeMap<_, _> = placed.members().collect();
        for (node, replica) in members {
            let own = self.nodes.get(&node);
            let stopped = image.is_stopped(group, replica)
                || own.is_some_and(|own| own.stopped.contains(&group.0));
            let corrupt = stopped
                || image.is_damaged(group, replica)
                || own.is_some_and(|own| own.corrupt.contains(&group.0));
            partition.stopped.extend(stopped.then_some(node));
            let incomplete = own.is_some_and(|own| own.incomplete.contains(&group.0));
            partition.corrupt.extend((corrupt || incomplete).then_some(node));
            let Some(led) = led.filter(|_| !corrupt) else { continue };
            // Clients and min.insync.replicas go by the ISR in the metadata, so that counts too unless it is stale.
            let excluded = self.is_current
                && leader != Some(node)
                && (!image.lives(node)
                    || placed.is_renewing(node)
                    || image.behind(group).contains(&replica));
            let key = replica_key(group, node);
            let stalled = partition.stalled && leader != Some(node);
            if !(excluded || stalled || led.out_of_sync.contains(&key)) {
                partition.in_sync.push(node);
                partition.catching_up.extend(led.catching_up.contains(&key).then_some(node));
            }
        }
        partition
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::protocol::proto::health::{Report, Vitals};
    use jangbu_controller::Broker;

    const GROUP: PartitionId = PartitionId(7);

    fn leading(term: u64) -> Report {
        let vitals = Some(Vitals::default());
        Report { led: vec![GROUP.0], terms: vec![term], vitals, ..Report::default() }
    }

    /// The state of a partition on nodes 1 to 3, of which the metadata marks node 3 as dead.
    fn partition(is_current: bool, reports: [Report; 3]) -> Partition {
        let mut image = Data::default();
        for id in 1..=3 {
            image.brokers.insert(id, Broker { id, dead: id == 3, ..Broker::default() });
        }
        let polled = reports.map(|report| Polled { report, refuses_leadership: false });
        let polled = (1..).zip(polled).collect();
        let placed = TopicPartition::new(GROUP, vec![1, 2, 3]);
        Reports::new(&image, is_current, &polled).partition(&placed)
    }

    #[test]
    fn the_claim_with_the_latest_term_decides_who_leads_and_who_lags() {
        let deposed = Report { out_of_sync: vec![replica_key(GROUP, 1)], ..leading(4) };
        let leader = Report { catching_up: vec![replica_key(GROUP, 2)], ..leading(5) };
        let found = partition(true, [leader, deposed, Report::default()]);
        assert_eq!(
            (found.leader, found.in_sync, found.catching_up),
            (Some(1), vec![1, 2], vec![2])
        );
    }

    #[test]
    fn stale_metadata_does_not_override_the_leader() {
        let found = partition(false, [leading(5), Report::default(), Report::default()]);
        assert_eq!(found.in_sync, [1, 2, 3]);
        let unclaimed = partition(false, Default::default());
        assert_eq!((unclaimed.leader, unclaimed.in_sync), (None, vec![]));
    }

    #[test]
    fn corruption_counts_before_the_metadata_records_it() {
        let corrupt = Report { corrupt: vec![GROUP.0], ..Report::default() };
        let stopped = Report { stopped: vec![GROUP.0], ..Report::default() };
        let found = partition(false, [leading(5), corrupt, stopped]);
        assert_eq!((found.in_sync, found.corrupt, found.stopped), (vec![1], vec![2, 3], vec![3]));
    }

    #[test]
    fn a_leader_that_commits_nothing_has_no_follower_in_sync() {
        let stalled = Report { stalled: vec![GROUP.0], ..leading(5) };
        let found = partition(true, [stalled, Report::default(), Report::default()]);
        assert_eq!((found.stalled, found.in_sync), (true, vec![1]));
    }

    #[test]
    fn nodes_that_do_not_name_the_leader_or_compete_with_it_are_found() {
        let unaware = Report { led: Vec::new(), ..leading(0) };
        let naming =
            |id| Report { rerouted: vec![GROUP.0], rerouted_to: vec![id], ..unaware.clone() };
        for wrong in [naming(-1), naming(2), leading(4), unaware.clone()] {
            assert_eq!(partition(true, [leading(5), naming(1), wrong]).misrouting, [3]);
        }
    }
}
