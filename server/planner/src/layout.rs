//! The placement that a plan works on, with the counts that the goals need. Brokers and partitions are indexes here.
//!
//! Invariants:
//! - Every count follows from the partitions' brokers; only [`Layout::add`] and [`Layout::remove`] change either.
//! - Partitions are ordered by topic and then by size, so a range of a broker's set is one topic, the smallest first.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::shares::{Racks, Share};
use crate::{Broker, Cluster, Disk, Goal, Load, Partition, Scope, Size, State, tolerance_bytes};

/// Bounds sizes from the network, so that no sum overflows.
const SIZE_MAX: u64 = 1 << 46;

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) rack: usize,
    pub(crate) state: State,
    pub(crate) busy: u8,
    pub(crate) disk: Option<Disk>,
    /// Whether the scope lets existing replicas move onto it.
    pub(crate) is_wanted: bool,
    pub(crate) unlisted: Load,
    pub(crate) load: Load,
    /// The stored bytes of the replicas that the plan takes off it.
    pub(crate) vacated_bytes: u64,
    pub(crate) share_bytes: u64,
    pub(crate) parts: BTreeSet<usize>,
}

impl Node {
    pub(crate) fn is_active(&self) -> bool {
        self.state == State::Active
    }

    /// Its bytes minus its share.
    pub(crate) fn surplus(&self) -> i128 {
        i128::from(self.load.size.bytes) - i128::from(self.share_bytes)
    }

    pub(crate) fn tolerance(&self) -> i128 {
        tolerance_bytes(self.share_bytes).into()
    }

    /// How far its bytes would be outside the tolerance, with `gained` more.
    pub(crate) fn unevenness(&self, gained: i128) -> i128 {
        ((self.surplus() + gained).abs() - self.tolerance()).max(0)
    }

    /// How far it would be above a `mark` of its disk, with `gained` more stored bytes; negative below it.
    pub(crate) fn above(&self, mark: fn(&Disk) -> u64, gained: i128) -> i128 {
        let stored = i128::from(self.load.size.stored_bytes) + gained;
        self.disk.as_ref().map_or(i128::from(i64::MIN), |disk| stored - i128::from(mark(disk)))
    }
}

#[derive(Debug)]
pub(crate) struct Part<'a> {
    pub(crate) given: &'a Partition,
    pub(crate) topic: usize,
    /// Its position in the given topic.
    pub(crate) number: usize,
    pub(crate) size: Size,
    /// Where it was.
    pub(crate) home: Vec<usize>,
    pub(crate) nodes: Vec<usize>,
    /// Whether it had a required change.
    pub(crate) is_filled: bool,
    /// Whether a shortcut has brought one of its replicas back.
    pub(crate) is_cut_short: bool,
}

/// Counts by broker, without those that have none.
#[derive(Debug, Default)]
pub(crate) struct Counts(Vec<(usize, usize)>);

impl Counts {
    pub(crate) fn get(&self, node: usize) -> usize {
        self.0.binary_search_by_key(&node, |(of, _)| *of).map_or(0, |at| self.0[at].1)
    }

    pub(crate) fn add(&mut self, node: usize, count: usize) {
        match self.0.binary_search_by_key(&node, |(of, _)| *of) {
            Ok(at) => self.0[at].1 += count,
            Err(at) => self.0.insert(at, (node, count)),
        }
    }

    pub(crate) fn remove_one(&mut self, node: usize) {
        let at = self.0.binary_search_by_key(&node, |(of, _)| *of).expect("it was counted");
        self.0[at].1 -= 1;
    }

    pub(crate) fn max(&self) -> usize {
        self.0.iter().map(|(_, count)| *count).max().unwrap_or(0)
    }
}

#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) parts: Range<usize>,
    pub(crate) replicas: Counts,
    pub(crate) unlisted: Counts,
    /// In a plan onto some brokers, their share of the replicas where it is more than one.
    pub(crate) ceilings: Counts,
}

#[derive(Debug)]
pub(crate) struct Layout<'a> {
    pub(crate) scope: Scope<'a>,
    /// Whether a replica may take the space of one that the plan moves away.
    pub(crate) reuses_space: bool,
    pub(crate) nodes: Vec<Node>,
    /// The active brokers.
    pub(crate) active: Vec<usize>,
    pub(crate) racks: Racks,
    pub(crate) topics: Vec<Group>,
    pub(crate) parts: Vec<Part<'a>>,
    /// The highest goal that the search has improved.
    pub(crate) improved: Option<Goal>,
    /// How many partitions each two brokers share, as a square matrix.
    shared: Vec<usize>,
    /// Its sums by broker and rack, in the same form.
    shared_by_rack: Vec<usize>,
    /// By rack, the pairs of replicas of one partition in it.
    crowded: Vec<usize>,
}

impl<'a> Layout<'a> {
    pub(crate) fn new(cluster: &'a Cluster, scope: Scope<'a>, reuses_space: bool) -> Self {
        let (nodes, index) = nodes(cluster, scope);
        let mut layout = Self {
            scope,
            reuses_space,
            active: (0..nodes.len()).filter(|node| nodes[*node].is_active()).collect(),
            racks: Racks::of(&nodes),
            shared: vec![0; nodes.len() * nodes.len()],
            shared_by_rack: vec![0; nodes.len() * nodes.len()],
            crowded: vec![0; nodes.len()],
            nodes,
            topics: Vec::with_capacity(cluster.topics.len()),
            parts: Vec::new(),
            improved: None,
        };
        for (topic, given) in cluster.topics.iter().enumerate() {
            let start = layout.parts.len();
            let parts = given.partitions.iter().enumerate();
            layout.parts.extend(parts.map(|(number, given)| part(given, (topic, number), &index)));
            layout.parts[start..].sort_unstable_by_key(|part| (part.size, part.number));
            let (mut replicas, mut unlisted) = (Counts::default(), Counts::default());
            for (id, count) in &given.unlisted {
                if let Some(node) = index.get(id) {
                    replicas.add(*node, *count);
                    unlisted.add(*node, *count);
                }
            }
            let (parts, ceilings) = (start..layout.parts.len(), Counts::default());
            layout.topics.push(Group { parts, replicas, unlisted, ceilings });
        }
        for part in 0..layout.parts.len() {
            for at in 0..layout.parts[part].home.len() {
                layout.add(part, layout.parts[part].home[at]);
            }
        }
        layout
    }

    /// Appends a replica to a partition.
    pub(crate) fn add(&mut self, part: usize, node: usize) {
        let (count, of) = (self.nodes.len(), &mut self.parts[part]);
        let host = &mut self.nodes[node];
        assert!(host.parts.insert(part), "a broker holds one replica of a partition at most");
        host.load.replicas += 1;
        host.load.leaders += usize::from(of.nodes.is_empty());
        host.load.size += of.size;
        if of.home.contains(&node) {
            host.vacated_bytes = host.vacated_bytes.saturating_sub(of.size.stored_bytes);
        }
        self.topics[of.topic].replicas.add(node, 1);
        for other in &of.nodes {
            self.shared[node * count + other] += 1;
            self.shared[other * count + node] += 1;
            let (own, others) = (self.nodes[node].rack, self.nodes[*other].rack);
            self.shared_by_rack[node * count + others] += 1;
            self.shared_by_rack[other * count + own] += 1;
            self.crowded[own] += usize::from(own == others);
        }
        of.nodes.push(node);
    }

    pub(crate) fn remove(&mut self, part: usize, node: usize) {
        let (count, of) = (self.nodes.len(), &mut self.parts[part]);
        let at = of.nodes.iter().position(|held| *held == node).expect("it holds the replica");
        of.nodes.remove(at);
        if let (0, Some(next)) = (at, of.nodes.first()) {
            self.nodes[*next].load.leaders += 1;
        }
        let host = &mut self.nodes[node];
        host.parts.remove(&part);
        host.load.replicas -= 1;
        host.load.leaders -= usize::from(at == 0);
        host.load.size -= of.size;
        if of.home.contains(&node) {
            host.vacated_bytes = host.vacated_bytes.saturating_add(of.size.stored_bytes);
        }
        self.topics[of.topic].replicas.remove_one(node);
        for other in &of.nodes {
            self.shared[node * count + other] -= 1;
            self.shared[other * count + node] -= 1;
            let (own, others) = (self.nodes[node].rack, self.nodes[*other].rack);
            self.shared_by_rack[node * count + others] -= 1;
            self.shared_by_rack[other * count + own] -= 1;
            self.crowded[own] -= usize::from(own == others);
        }
    }

    /// Replaces a replica by one on `to`, in the same position.
    pub(crate) fn shift(&mut self, part: usize, from: usize, to: usize) {
        let order =
            self.parts[part].nodes.iter().map(|node| if *node == from { to } else { *node });
        let order = order.collect();
        self.remove(part, from);
        self.add(part, to);
        self.reorder(part, order);
    }

    /// Gives a partition's replicas another order.
    pub(crate) fn reorder(&mut self, part: usize, order: Vec<usize>) {
        let old = std::mem::replace(&mut self.parts[part].nodes, order);
        if let (Some(old), Some(new)) = (old.first(), self.parts[part].nodes.first()) {
            self.nodes[*old].load.leaders -= 1;
            self.nodes[*new].load.leaders += 1;
        }
    }

    /// Puts the replicas that stay into their old positions, and the new ones into those that were vacated.
    pub(crate) fn restore_order(&mut self) {
        for part in 0..self.parts.len() {
            let Part { home, nodes, given, .. } = &self.parts[part];
            if home == nodes {
                continue;
            }
            let mut new = nodes.iter().copied().filter(|node| !home.contains(node));
            let kept = |old: &usize| if nodes.contains(old) { Some(*old) } else { new.next() };
            let mut order: Vec<usize> = home.iter().filter_map(kept).collect();
            order.extend(new);
            // Without its preferred leader, a partition that shrinks prefers the current one.
            if nodes.len() < home.len() && !nodes.contains(&home[0]) {
                order.sort_by_key(|node| given.leader != Some(self.nodes[*node].id));
            }
            self.reorder(part, order);
        }
    }

    /// How many partitions `node` shares with the replicas of `part`, other than the one on `except`.
    pub(crate) fn familiarity(&self, part: usize, node: usize, except: Option<usize>) -> usize {
        let others = self.parts[part].nodes.iter().filter(|other| Some(**other) != except);
        others.map(|other| self.shared[node * self.nodes.len() + other]).sum()
    }

    /// How many of a partition's other replicas are in the rack of `node`, without the one on `except`.
    pub(crate) fn rack_mates(&self, part: usize, node: usize, except: Option<usize>) -> usize {
        let others = self.parts[part].nodes.iter().filter(|other| Some(**other) != except);
        others.filter(|other| self.nodes[**other].rack == self.nodes[node].rack).count()
    }

    /// Whether every partition of `from` is known to have a replica in the rack of `to`, and no second one in its own.
    pub(crate) fn is_walled(&self, from: usize, to: usize) -> bool {
        let (own, other) = (self.nodes[from].rack, self.nodes[to].rack);
        self.crowded[own] + self.crowded[other] == 0
            && self.shared_by_rack[from * self.nodes.len() + other] == self.nodes[from].parts.len()
    }

    pub(crate) fn topic_count(&self, part: usize, node: usize) -> usize {
        self.topics[self.parts[part].topic].replicas.get(node)
    }

    pub(crate) fn loads(&self) -> Vec<Load> {
        self.nodes.iter().map(|node| node.load).collect()
    }

    /// Works out each active broker's share of the bytes. The search moves replicas only among them, so the shares stay.
    pub(crate) fn share_out(&mut self) {
        let (unlisted, bytes) =
            (|node: usize| self.nodes[node].unlisted.size.bytes, |size: Size| size.bytes);
        let shares = self.shares(0..self.parts.len(), bytes, unlisted, &self.weights());
        for (node, share) in self.nodes.iter_mut().zip(shares) {
            node.share_bytes = share.floor;
        }
        for topic in 0..self.topics.len() {
            if self.stops_at_share() && self.topics[topic].replicas.max() > 1 {
                let shares = self.replica_shares(Some(topic));
                for node in self.active.iter().filter(|node| self.nodes[**node].is_wanted) {
                    let ceiling = usize::try_from(shares[*node].ceiling).unwrap_or(usize::MAX);
                    self.topics[topic].ceilings.add(*node, ceiling);
                }
            }
        }
    }

    /// Whether the brokers of the scope leave other new brokers their share.
    pub(crate) fn stops_at_share(&self) -> bool {
        matches!(self.scope, Scope::Onto(ids) if !ids.is_empty())
    }

    /// The partitions of one topic, or of all.
    pub(crate) fn parts_of(&self, topic: Option<usize>) -> Range<usize> {
        topic.map_or(0..self.parts.len(), |topic| self.topics[topic].parts.clone())
    }

    /// Each broker's share of the replicas of one topic, or of all.
    pub(crate) fn replica_shares(&self, topic: Option<usize>) -> Vec<Share> {
        let unlisted = |node: usize| {
            let of_topic = topic.map(|topic| self.topics[topic].unlisted.get(node));
            of_topic.unwrap_or(self.nodes[node].unlisted.replicas) as u64
        };
        self.shares(self.parts_of(topic), |_| 1, unlisted, &vec![1; self.nodes.len()])
    }

    /// The size of each broker's disk in MiB, or 1 for all if an active broker's is unknown.
    pub(crate) fn weights(&self) -> Vec<u64> {
        let weight = |node: &Node| Some((node.disk?.total_bytes >> 20).clamp(1, 1 << 32));
        let is_known = self.active.iter().all(|node| weight(&self.nodes[*node]).is_some());
        self.nodes.iter().map(|node| weight(node).filter(|_| is_known).unwrap_or(1)).collect()
    }

    /// Each broker's share of the `amount` of some partitions and of what is `unlisted`, as far as racks allow.
    fn shares(
        &self,
        parts: Range<usize>,
        amount: impl Fn(Size) -> u64,
        unlisted: impl Fn(usize) -> u64,
        weights: &[u64],
    ) -> Vec<Share> {
        let mut by_factor = BTreeMap::<usize, u128>::new();
        for part in &self.parts[parts] {
            let factor = part.nodes.iter().filter(|node| self.nodes[**node].is_active()).count();
            *by_factor.entry(factor).or_default() += u128::from(amount(part.size));
        }
        self.racks.shares(&by_factor, unlisted, weights)
    }
}

fn part<'a>(
    given: &'a Partition,
    (topic, number): (usize, usize),
    index: &BTreeMap<i32, usize>,
) -> Part<'a> {
    let mut home = Vec::with_capacity(given.replicas.len());
    for node in given.replicas.iter().map(|id| index[id]) {
        if !home.contains(&node) {
            home.push(node);
        }
    }
    let Size { bytes, stored_bytes } = given.size;
    let size = Size { bytes: bytes.min(SIZE_MAX), stored_bytes: stored_bytes.min(SIZE_MAX) };
    Part {
        given,
        topic,
        number,
        size,
        nodes: Vec::with_capacity(home.len()),
        home,
        is_filled: false,
        is_cut_short: false,
    }
}

/// The given brokers followed by the unknown ones that hold replicas, and the index of each id.
fn nodes(cluster: &Cluster, scope: Scope<'_>) -> (Vec<Node>, BTreeMap<i32, usize>) {
    let (mut nodes, mut index, mut racks) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    let mut enter = |broker: &Broker| {
        let at = nodes.len();
        if *index.entry(broker.id).or_insert(at) != at {
            return;
        }
        let is_wanted = match scope {
            Scope::Required => false,
            Scope::Onto(ids) => ids.contains(&broker.id),
            Scope::Everything => true,
        };
        // A rack is known by the index of its first broker.
        let named =
            (!broker.rack.is_empty()).then(|| *racks.entry(broker.rack.clone()).or_insert(at));
        nodes.push(Node {
            id: broker.id,
            rack: named.unwrap_or(at),
            state: broker.state,
            busy: broker.busy,
            disk: broker.disk,
            is_wanted,
            unlisted: broker.unlisted,
            load: broker.unlisted,
            vacated_bytes: 0,
            share_bytes: 0,
            parts: BTreeSet::new(),
        });
    };
    cluster.brokers.iter().for_each(&mut enter);
    for id in cluster.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.replicas)
    {
        enter(&Broker { id: *id, state: State::Closed, ..Broker::default() });
    }
    (nodes, index)
}
