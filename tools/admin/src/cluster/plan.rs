//! Describes a cluster, jangbu or Kafka, to the planner (`server/planner`), and turns its plan into reassignments.
//!
//! Where a partition is moving counts, not where it is: plans made one after the other do not undo each other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::bail;
use futures_util::future::LocalBoxFuture;
use jangbu_base::config::kafka::is_internal;
use jangbu_cli::Brokers;
use jangbu_client::{
    BrokerDisk, BrokerId, BrokerStorage, Client, ClusterHealth, ErrorCode, HealthStatus, Move,
    TopicStorage,
};
use jangbu_planner::{
    Broker, Cluster, Disk, Load, Outcome, Partition, Plan, Premise, Scope, Size, Space, State,
    Topic, plan,
};
use jangbu_terminal::output;

use super::sizes::{cordoned, space, storage};
use super::view::{Placed, View};

/// How long a broker may take to report its sizes, for a plan that is carried out.
const SIZES_TIMEOUT: Duration = Duration::from_secs(30);
/// Of the topics that brokers store and the metadata omits, so many are looked up. They may only just have been created or deleted.
const LOOKUPS_MAX: usize = 8;

/// A cluster as the planner sees it.
pub(super) struct Model<'a> {
    cluster: Cluster,
    /// In the order of the cluster's topics and partitions.
    placed: Vec<&'a [Placed]>,
    /// The brokers that reject writes.
    pub(super) full: BTreeSet<i32>,
    /// The brokers whose `cordoned.log.dirs` covers all their directories.
    pub(super) cordoned: BTreeSet<i32>,
    space: Space,
    /// As in [`Disks`].
    pub(super) outages: Vec<String>,
    /// The live brokers that have not reported their sizes.
    pub(super) silent: Vec<i32>,
    /// What each of the others stores now, before compression at rest.
    pub(super) bytes: BTreeMap<i32, u64>,
    /// By broker, the replicas of topics that the caller may not describe.
    pub(super) hidden: BTreeMap<i32, Load>,
    /// Whether `hidden` also covers the brokers that have not reported. Only jangbu lists their replicas.
    has_health: bool,
    dead: BTreeSet<BrokerId>,
}

/// A plan with the names of its partitions.
pub(super) struct Planned {
    pub(super) plan: Plan,
    /// In the order of the plan's moves.
    pub(super) moves: Vec<Move>,
    /// The partition of each move, as it was when the plan was made.
    pub(super) origins: Vec<Placed>,
    /// The disks when the plan was made.
    pub(super) space: Space,
    /// The partitions that balancing leaves for a later plan, because they are being reassigned.
    pub(super) deferred: usize,
    /// The partitions that balancing leaves out, because they have a replica on a dead broker.
    pub(super) stranded: usize,
}

impl Planned {
    /// Adds a plan that was made after this one was carried out.
    pub(super) fn extend(&mut self, later: Self) {
        for broker in &mut self.plan.brokers {
            let then = later.plan.brokers.iter().find(|it| it.id == broker.id);
            *broker = then.map_or(*broker, |then| Outcome { before: broker.before, ..*then });
        }
        self.plan.is_partial = later.plan.is_partial;
        self.plan.moves.extend(later.plan.moves);
        self.moves.extend(later.moves);
        self.origins.extend(later.origins);
        (self.deferred, self.stranded) = (later.deferred, later.stranded);
    }

    /// For each move, whether `view` shows it as made; `None` if its topic was deleted.
    fn made(&self, view: &View) -> Vec<Option<bool>> {
        let placed = view.by_name();
        let made = |(planned, from): (&Move, &Placed)| {
            let now = placed.get(&(from.topic.as_str(), from.partition)).copied();
            let now = now.filter(|_| from.premise(now) != Premise::Deleted)?;
            Some(is_made(&from.replicas, planned.to.as_ref()?, &now.replicas))
        };
        self.moves.iter().zip(&self.origins).map(made).collect()
    }

    /// Says what balancing leaves out, if anything.
    pub(super) fn omission(&self) -> Option<String> {
        let count = output::counted(self.stranded, "partition");
        (self.stranded > 0).then(|| {
            format!(
                "balancing leaves out {count} with a replica on a dead broker; start or remove that broker, \
                 then run the command again"
            )
        })
    }

    /// The number of partitions that keep their replication factor, but will span fewer racks.
    pub(super) fn narrowed(&self, view: &View) -> usize {
        let racks: BTreeMap<_, _> =
            view.cluster.brokers.iter().map(|it| (it.id, it.rack.as_deref())).collect();
        // A broker without a rack counts as one of its own.
        let span = |ids: &[BrokerId]| {
            let rack = |id: &BrokerId| {
                racks.get(id).copied().flatten().filter(|rack| !rack.is_empty()).ok_or(*id)
            };
            ids.iter().map(rack).collect::<BTreeSet<_>>().len()
        };
        let is_narrowed = |(planned, from): &(&Move, &Placed)| {
            let to = planned.to.as_deref().unwrap_or_default();
            to.len() == from.replicas.len() && span(to) < span(&from.replicas)
        };
        self.moves.iter().zip(&self.origins).filter(is_narrowed).count()
    }

    /// The moves that `view` does not show as made.
    pub(super) fn missed(&self, view: &View) -> impl Iterator<Item = &Move> {
        let all = self.moves.iter().zip(self.made(view));
        all.filter(|(_, made)| *made == Some(false)).map(|(planned, _)| planned)
    }

    /// Keeps only the moves that were made, and takes the brokers' counts from `view`.
    pub(super) fn keep_made(&mut self, view: &View) {
        fn keep<T>(items: &mut Vec<T>, made: &[Option<bool>]) {
            let mut made = made.iter();
            items.retain(|_| made.next() == Some(&Some(true)));
        }
        let made = self.made(view);
        keep(&mut self.plan.moves, &made);
        keep(&mut self.moves, &made);
        keep(&mut self.origins, &made);
        for broker in &mut self.plan.brokers {
            let id = BrokerId(broker.id);
            let held = || view.placed.iter().filter(move |it| it.replicas.contains(&id));
            broker.after.replicas = held().count();
            broker.after.leaders = held().filter(|it| it.replicas[0] == id).count();
        }
    }
}

/// Whether a partition that is on `now` has moved as planned. The controller may have replaced or added other replicas.
fn is_made(from: &[BrokerId], to: &[BrokerId], now: &[BrokerId]) -> bool {
    let mut added = to.iter().filter(|id| !from.contains(id)).peekable();
    if added.peek().is_some() { added.all(|id| now.contains(id)) } else { now == to }
}

/// What only jangbu's health reports, mostly of its disks.
#[derive(Default)]
pub(super) struct Disks {
    all: Vec<BrokerDisk>,
    /// The brokers that reject writes.
    pub(super) full: BTreeSet<i32>,
    /// Describes the partitions that are unavailable. Metadata can still name a leader for them.
    outages: Vec<String>,
    health: Option<ClusterHealth>,
}

impl Disks {
    pub(super) async fn fetch(flags: &Brokers) -> Self {
        let Some(health) = jangbu_connection::health(flags).await else { return Self::default() };
        let checks = health.checks();
        let critical = |name: &'static str| {
            let named = checks.iter().filter(move |check| check.name == name);
            named.flat_map(|it| &it.findings).filter(|it| it.status == HealthStatus::Critical)
        };
        let full = critical("disks").flat_map(|it| &it.brokers).map(|id| id.0).collect();
        let outages = critical("offline_partitions").map(|it| it.reason.clone()).collect();
        Self { all: health.disks(), full, outages, health: Some(health) }
    }

    fn describe(&self, id: BrokerId, storage: &BrokerStorage) -> Option<Disk> {
        let (total, free) =
            storage.total_bytes.filter(|total| *total > 0).zip(storage.free_bytes)?;
        let known = self.all.iter().find(|disk| disk.broker == id);
        let reserve = known.and_then(|disk| disk.reserve_bytes).unwrap_or(0);
        let reclaimable = known.and_then(|disk| disk.space.as_ref()).map(|it| it.reclaimable_bytes);
        let free = free.saturating_add(reclaimable.unwrap_or(0));
        let free = if self.full.contains(&id.0) { free.min(reserve) } else { free };
        let stored = storage.partitions.values().map(|it| it.compressed.live_bytes);
        Some(Disk::new(total, free, reserve, stored.fold(0, u64::saturating_add)))
    }
}

impl<'a> Model<'a> {
    /// For a plan that is to be carried out. Says which brokers get no replicas.
    pub(super) async fn for_moves(client: &Client, flags: &Brokers, view: &'a View) -> Self {
        let (storage, disks) = tokio::join!(
            storage(client, &view.cluster.brokers, SIZES_TIMEOUT, &[]),
            Disks::fetch(flags)
        );
        let hidden = hidden(client, view, &storage, &disks).await;
        let mut model = Self::new(view, &storage, disks, hidden);
        for id in &model.full {
            output::note(&format!("broker {id} gets no new replicas: its disk is nearly full"));
        }
        for id in &model.cordoned {
            output::note(&format!("broker {id} gets no new replicas: it is cordoned"));
        }
        if storage.is_empty() {
            output::note("no broker has reported its sizes, so this goes by counts alone");
            return model;
        }
        for id in model.silent.clone() {
            output::note(&format!(
                "broker {id} gets no new replicas: it has not reported its sizes"
            ));
            model.set_state(&[id], State::Closed);
        }
        model
    }

    /// For a quick look: each broker has `timeout` to report.
    pub(super) async fn for_status(
        client: &Client,
        flags: &Brokers,
        view: &'a View,
        timeout: Duration,
    ) -> Self {
        let disks = tokio::time::timeout(timeout, Disks::fetch(flags));
        let (storage, disks) =
            tokio::join!(storage(client, &view.cluster.brokers, timeout, &[]), disks);
        let disks = disks.unwrap_or_default();
        let hidden = hidden(client, view, &storage, &disks).await;
        Self::new(view, &storage, disks, hidden)
    }

    fn new(
        view: &'a View,
        storage: &BTreeMap<BrokerId, BrokerStorage>,
        disks: Disks,
        hidden: BTreeMap<i32, Load>,
    ) -> Self {
        let cordoned = cordoned(storage);
        let broker = |broker: &jangbu_client::Broker| Broker {
            id: broker.id.0,
            rack: broker.rack.clone().unwrap_or_default(),
            state: match broker.alive && !broker.draining && !cordoned.contains(&broker.id.0) {
                true => State::Active,
                false => State::Closed,
            },
            disk: storage.get(&broker.id).and_then(|storage| disks.describe(broker.id, storage)),
            unlisted: hidden.get(&broker.id.0).copied().unwrap_or_default(),
            ..Broker::default()
        };
        let mut sizes = BTreeMap::<(&str, i32), Size>::new();
        for (id, TopicStorage { logical, compressed, .. }) in
            storage.values().flat_map(|it| &it.partitions)
        {
            let size = sizes.entry((&id.topic, id.partition)).or_default();
            *size = size
                .or_larger(Size { bytes: logical.live_bytes, stored_bytes: compressed.live_bytes });
        }
        let (dead, ids) = (view.dead(), |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect());
        let partition = |placed: &Placed| Partition {
            size: sizes.get(&(&placed.topic, placed.partition)).copied().unwrap_or_default(),
            is_pinned: placed.moving || placed.replicas.iter().any(|id| dead.contains(id)),
            leader: placed.leader.map(|id| id.0),
            lagging: ids(&placed.lagging),
            ..Partition::on(ids(&placed.replicas))
        };
        let placed: Vec<_> = view.placed.chunk_by(|one, next| one.topic == next.topic).collect();
        let topic = |placed: &&[Placed]| Topic {
            partitions: placed.iter().map(partition).collect(),
            unlisted: Vec::new(),
            is_internal: is_internal(&placed[0].topic),
        };
        let brokers = &view.cluster.brokers;
        let silent = brokers.iter().filter(|it| it.alive && !storage.contains_key(&it.id));
        let bytes = |of: &BrokerStorage| {
            of.partitions.values().map(|it| it.logical.live_bytes).fold(0, u64::saturating_add)
        };
        let cluster = Cluster {
            brokers: brokers.iter().map(broker).collect(),
            topics: placed.iter().map(topic).collect(),
        };
        Self {
            space: space(storage, &view.moving, cluster.brokers.iter().map(|it| (it.id, it.disk))),
            cluster,
            cordoned,
            silent: silent.map(|broker| broker.id.0).collect(),
            bytes: storage.iter().map(|(id, of)| (id.0, bytes(of))).collect(),
            has_health: disks.health.is_some(),
            dead,
            full: disks.full,
            outages: disks.outages,
            hidden,
            placed,
        }
    }

    /// Describes the replicas that the caller cannot see, if there are any.
    pub(super) fn hidden_note(&self) -> Option<String> {
        let count: usize = self.hidden.values().map(|load| load.replicas).sum();
        let replicas = output::counted(count, "replica");
        (count > 0)
            .then(|| format!("the cluster holds {replicas} of topics that you may not describe"))
    }

    /// Fails unless all topics and the sizes of all live brokers are known, which balancing needs.
    pub(super) fn ensure_complete(&self) -> anyhow::Result<()> {
        if let Some(note) = self.hidden_note() {
            bail!("{note}; balancing needs Describe on all of them");
        }
        if let Some(id) = self.silent.first() {
            bail!(
                "broker {id} has not reported its sizes, which balancing needs; check `jangbu cluster health`, then retry"
            );
        }
        Ok(())
    }

    pub(super) fn set_state(&mut self, ids: &[i32], state: State) {
        for broker in self.cluster.brokers.iter_mut().filter(|broker| ids.contains(&broker.id)) {
            broker.state = state;
        }
    }

    /// Counts the space of the replicas that an `earlier` plan has moved away. For a while, it is neither listed nor free.
    pub(super) fn expect_space(&mut self, earlier: &Plan) {
        for broker in self.cluster.brokers.iter_mut().filter(|it| !self.full.contains(&it.id)) {
            let then = earlier.brokers.iter().find(|it| it.id == broker.id).and_then(|it| it.disk);
            if let Some((disk, then)) = broker.disk.as_mut().zip(then) {
                disk.usable_bytes = disk.usable_bytes.max(then.usable_bytes);
            }
        }
    }

    pub(super) fn set_factor(&mut self, topic: &str, factor: usize) {
        let mut topics = self.placed.iter().zip(&mut self.cluster.topics);
        if let Some((_, topic)) = topics.find(|(placed, _)| placed[0].topic == topic) {
            topic.partitions.iter_mut().for_each(|partition| partition.factor = factor);
        }
    }

    /// Empties brokers. Other replicas move only if that alone would leave an even cluster with uneven bytes.
    pub(super) fn drain(mut self, ids: &[i32]) -> anyhow::Result<Planned> {
        ensure_visible(&self.hidden, ids)?;
        let may_hide = |id: &&i32| {
            self.silent.contains(*id) || (!self.hidden.is_empty() && !self.bytes.contains_key(*id))
        };
        if let Some(id) = ids.iter().find(may_hide).filter(|_| !self.has_health) {
            bail!(
                "broker {id} has not reported its replicas, and may hold some of topics that you may not describe; \
                 a drain needs Describe on the cluster and on all topics"
            );
        }
        let now = plan(&self.cluster, Scope::Required).brokers;
        let was_even = now.iter().all(|it| !it.is_uneven(&it.before, 2))
            && now.iter().all(|it| it.share_bytes.is_some() || !ids.contains(&it.id));
        self.set_state(ids, State::Leaving);
        let least = self.plan(Scope::Onto(&[]))?;
        if was_even && least.plan.brokers.iter().any(|it| it.is_uneven(&it.after, 1)) {
            // The brokers are emptied in full, whatever the balancing leaves out.
            return Ok(Planned { deferred: 0, stranded: 0, ..self.plan(Scope::Everything)? });
        }
        Ok(least)
    }

    /// # Errors
    /// If a replica that has to be placed finds no broker, or no disk with free space.
    pub(super) fn plan(&self, scope: Scope<'_>) -> anyhow::Result<Planned> {
        let plan = plan(&self.cluster, scope);
        if let Some((topic, number)) = plan.incomplete.first().copied() {
            let Placed { topic: name, partition, .. } = &self.placed[topic][number];
            let Partition { factor, replicas, .. } = &self.cluster.topics[topic].partitions[number];
            let is_available = |broker: &&Broker| match broker.state {
                State::Leaving => false,
                State::Active if !self.full.contains(&broker.id) => true,
                _ => replicas.contains(&broker.id),
            };
            let available = self.cluster.brokers.iter().filter(is_available).count();
            bail!(
                "replication factor {factor} needs {factor} brokers, but only {available} are available for \
                 {name}-{partition}; new replicas need live brokers that are not draining, cordoned or full, so start or add a broker first"
            );
        }
        if let Some(broker) = plan.brokers.iter().find(|broker| broker.overflows()) {
            bail!(
                "the replicas do not fit: broker {} would store {}, but its disk has room for {}; free disk space or add a broker first",
                broker.id,
                output::human_bytes(broker.peak_stored_bytes),
                output::human_bytes(broker.disk.map_or(0, |disk| disk.usable_bytes))
            );
        }
        let moves = plan.moves.iter().map(|moved| {
            let placed = &self.placed[moved.topic][moved.partition];
            let to = Some(moved.replicas.iter().copied().map(BrokerId).collect());
            (Move { topic: placed.topic.clone(), partition: placed.partition, to }, placed.clone())
        });
        let (moves, origins) = moves.unzip();
        let is_balancing = !matches!(scope, Scope::Required | Scope::Onto([]));
        let (mut deferred, mut stranded) = (0, 0);
        for placed in self.placed.iter().copied().flatten().filter(|_| is_balancing) {
            let has_dead = placed.replicas.iter().any(|id| self.dead.contains(id));
            stranded += usize::from(has_dead);
            deferred += usize::from(placed.moving && !has_dead);
        }
        Ok(Planned { plan, moves, origins, space: self.space.clone(), deferred, stranded })
    }
}

/// Fails if one of the brokers stores a replica that `view` omits for lack of permission.
pub(super) async fn ensure_none_hidden(
    client: &Client,
    flags: &Brokers,
    view: &View,
    ids: &[i32],
) -> anyhow::Result<()> {
    let (storage, disks) = tokio::join!(
        storage(client, &view.cluster.brokers, SIZES_TIMEOUT, ids),
        Disks::fetch(flags)
    );
    ensure_visible(&hidden(client, view, &storage, &disks).await, ids)
}

/// Whether ACLs hide a topic from the caller, apart from the `known` ones. `None` if no broker lists its replicas.
pub fn hides_topics<'a>(
    client: &'a Client,
    flags: &'a Brokers,
    known: &'a BTreeSet<&'a str>,
) -> LocalBoxFuture<'a, Option<bool>> {
    Box::pin(async move {
        let brokers = client.describe_cluster().await.ok()?.brokers;
        let (storage, disks) =
            tokio::join!(storage(client, &brokers, SIZES_TIMEOUT, &[]), Disks::fetch(flags));
        let loads = hidden_beside(client, known, &brokers, &storage, &disks).await;
        (!storage.is_empty()).then_some(!loads.is_empty())
    })
}

fn ensure_visible(hidden: &BTreeMap<i32, Load>, ids: &[i32]) -> anyhow::Result<()> {
    if let Some((id, load)) = hidden.iter().find(|(id, _)| ids.contains(id)) {
        bail!(
            "broker {id} holds {} of topics that you may not describe; a drain needs Describe on all of them",
            output::counted(load.replicas, "replica")
        );
    }
    Ok(())
}

/// By broker, the replicas of topics that ACLs hide from the caller. DescribeLogDirs lists them, as in Kafka, and Metadata does not.
/// Health lists those of the brokers that have not reported.
async fn hidden(
    client: &Client,
    view: &View,
    storage: &BTreeMap<BrokerId, BrokerStorage>,
    disks: &Disks,
) -> BTreeMap<i32, Load> {
    let visible: BTreeSet<&str> = view.placed.iter().map(|placed| placed.topic.as_str()).collect();
    hidden_beside(client, &visible, &view.cluster.brokers, storage, disks).await
}

async fn hidden_beside(
    client: &Client,
    visible: &BTreeSet<&str>,
    brokers: &[jangbu_client::Broker],
    storage: &BTreeMap<BrokerId, BrokerStorage>,
    disks: &Disks,
) -> BTreeMap<i32, Load> {
    let (mut loads, mut topics) = (BTreeMap::<i32, Load>::new(), BTreeSet::new());
    for (broker, storage) in storage {
        for (id, size) in storage.partitions.iter().filter(|it| !visible.contains(&*it.0.topic)) {
            let load = loads.entry(broker.0).or_default();
            load.replicas += 1;
            load.size +=
                Size { bytes: size.logical.live_bytes, stored_bytes: size.compressed.live_bytes };
            topics.insert(id.topic.clone());
        }
    }
    for broker in brokers.iter().filter(|broker| !storage.contains_key(&broker.id)) {
        let held = disks.health.iter().flat_map(|health| health.replicas_on(broker.id));
        for id in held.filter(|id| !visible.contains(&*id.topic)) {
            loads.entry(broker.id.0).or_default().replicas += 1;
            topics.insert(id.topic);
        }
    }
    for topic in topics.into_iter().take(LOOKUPS_MAX) {
        let refusal = client.topic(&topic).await.err().and_then(|error| error.code());
        if refusal == Some(ErrorCode::TopicAuthorizationFailed) {
            return loads;
        }
    }
    BTreeMap::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_is_made_if_its_new_replicas_are_there() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let is_made = |to: &[i32], now: &[i32]| is_made(&ids(&[1, 2, 3]), &ids(to), &ids(now));
        assert!(is_made(&[1, 2, 4], &[1, 5, 4]), "a dead broker was replaced too");
        assert!(!is_made(&[1, 2, 4], &[1, 2, 3]), "it was cancelled");
        assert!(!is_made(&[1, 2, 4], &[1, 2, 5]), "it was replaced");
        assert!(is_made(&[2, 1, 3], &[2, 1, 3]));
        assert!(!is_made(&[1], &[1, 2, 3]));
    }
}
