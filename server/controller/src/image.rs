//! The metadata as data: what group 0's commands have built so far.
//!
//! Who leads and who is behind is kept apart from the topics: reports of ten thousand leaders copy no topic.
//!
//! Written only by applying commands (`machine.rs`); read by everybody, under a short read lock.

mod index;
mod visits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_engine::{PartitionId, Term};
use jangbu_panics::sync::{RwLock, RwLockReadGuard};
use tokio::sync::watch;
use uuid::Uuid;

use super::Endpoint;
pub use super::partition::TopicPartition;
use jangbu_base::config::kafka::share::ShareSettings;
use jangbu_base::config::kafka::{
    BrokerConfigs, BrokerValues, ExtraSettings, FOLLOWER_RATE, TopicSettings, cordoned_dirs,
    says_draining,
};
use jangbu_base::platform::hash::FastMap;
use jangbu_base::protocol::proto::metadata as proto;
use jangbu_base::protocol::version;
use jangbu_base::resources::journal::Journal;
use jangbu_base::resources::metrics::Traffic;
use jangbu_base::resources::quotas::Table;
use jangbu_base::security::acl::AclSet;
use jangbu_base::security::logins::Logins;
use jangbu_base::security::rules::Rules;
use jangbu_base::security::scram::Users;
use jangbu_replication::consensus::ReplicaId;

/// A broker, and where clients and other nodes reach it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    pub host: String,
    pub port: u16,
    pub rack: String,
    /// `host:port` for other nodes; empty for a node that listens for none.
    pub peer: String,
    /// Stands for its data directory; zeros when unknown.
    pub directory: [u8; 16],
    /// It does not respond to the leader of group 0.
    pub dead: bool,
    /// It gets no new replicas and hands over what it leads, as its config `jangbu.draining` says.
    pub draining: bool,
    /// Its listeners, from metadata version 6. If empty, `host` and `port` are its only one, named PLAINTEXT.
    pub listeners: Vec<Endpoint>,
}

impl Broker {
    pub fn to_proto(&self) -> proto::Broker {
        let known = self.directory != [0; 16];
        proto::Broker {
            id: Some(self.id).filter(|id| *id >= 0),
            host: self.host.clone(),
            port: u32::from(self.port),
            rack: self.rack.clone(),
            peer: self.peer.clone(),
            directory: if known { self.directory.to_vec() } else { Vec::new() },
            dead: self.dead,
            draining: self.draining,
            listeners: self.listeners.iter().map(Endpoint::to_proto).collect(),
        }
    }

    pub(crate) fn from_proto(broker: proto::Broker) -> Option<Self> {
        let directory = match broker.directory.as_slice() {
            [] => [0; 16],
            bytes => bytes.try_into().ok()?,
        };
        Some(Self {
            id: broker.id.unwrap_or(-1),
            host: broker.host,
            port: u16::try_from(broker.port).ok()?,
            rack: broker.rack,
            peer: broker.peer,
            directory,
            dead: broker.dead,
            draining: broker.draining,
            listeners: broker
                .listeners
                .into_iter()
                .map(Endpoint::from_proto)
                .collect::<Option<_>>()?,
        })
    }
}

/// A topic.
#[derive(Debug, Clone)]
pub struct Topic {
    pub name: String,
    pub id: Uuid,
    pub partitions: Vec<TopicPartition>,
    /// Configs set on the topic, as given.
    pub configs: BTreeMap<String, String>,
    /// What the configs and their defaults come to on this node. Worked out when one of them changes,
    /// never when it is read.
    pub settings: TopicSettings,
    /// Further settings, resolved together with `settings`.
    pub extra: ExtraSettings,
    /// After a restore, no record expires or is compacted before this time. A change of the configs for either ends that.
    pub retention_paused_until_ms: i64,
    /// Set if it is or was the mirror of a topic in another cluster.
    pub mirror: Option<Arc<proto::Mirror>>,
    /// This node's counters. They are not metadata, but live here so that counting needs no lookup and they end with the topic.
    pub traffic: Arc<Traffic>,
}

impl Topic {
    /// The partition with this index of Kafka's protocol.
    pub fn partition(&self, index: i32) -> Option<&TopicPartition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// The settings that retention follows at `now_ms`. A mirror follows its source's log start instead.
    pub fn retention_at(&self, now_ms: i64) -> TopicSettings {
        if self.is_mirror() {
            return TopicSettings { retention_ms: -1, retention_bytes: -1, ..self.settings };
        }
        if !self.is_paused_at(now_ms) {
            return self.settings;
        }
        // The restored records were within the topic's own size limit, but the default may have been lowered since.
        let has_own = self.configs.contains_key("retention.bytes");
        let retention_bytes = if has_own { self.settings.retention_bytes } else { -1 };
        TopicSettings { retention_ms: -1, retention_bytes, ..self.settings }
    }

    /// Whether a restore has paused retention and compaction.
    pub fn is_paused_at(&self, now_ms: i64) -> bool {
        now_ms < self.retention_paused_until_ms
    }

    pub(super) fn resolve(&mut self, broker: &BrokerConfigs) {
        // Values were checked when they were set; should a newer version know fewer, defaults hold.
        self.settings =
            TopicSettings::new(&self.configs, broker).unwrap_or_else(|_| TopicSettings::defaults());
        self.extra =
            ExtraSettings::new(&self.configs, broker).unwrap_or_else(|_| ExtraSettings::defaults());
    }
}

/// The node that holds the image: its broker id and what it was started with.
#[derive(Debug, Clone, Default)]
pub struct Holder {
    pub broker: i32,
    pub started: BrokerValues,
    /// Kept equal to [`Data::access`].
    pub rules: Arc<Rules>,
}

/// Everything group 0 knows.
#[derive(Debug, Default)]
pub struct Data {
    pub cluster_id: String,
    /// The version that every broker supports; see `protocol/version.rs`.
    pub metadata_version: u32,
    pub(super) outcomes: super::outcomes::Outcomes,
    pub(crate) next_group: u32,
    pub next_producer_id: i64,
    /// Brokers discard their unused producer ids below this one.
    pub(super) producer_id_floor: i64,
    pub brokers: BTreeMap<i32, Broker>,
    /// Configs set on brokers at run time; `None` is every broker.
    pub(super) broker_configs: BTreeMap<Option<i32>, BTreeMap<String, String>>,
    /// Configs set for groups of consumers.
    pub(super) group_configs: BTreeMap<String, BTreeMap<String, String>>,
    /// What they resolve to on this node, and the settings of every other group.
    share_settings: BTreeMap<String, ShareSettings>,
    share_defaults: ShareSettings,
    /// The largest id any broker has had.
    pub(super) last_broker: i32,
    /// Brokers that have left for good.
    pub removed: BTreeSet<i32>,
    /// Those of them that a recovery has left behind. They may rejoin with an empty data directory.
    pub vacant: BTreeSet<i32>,
    /// How often each broker has rejoined with an empty or salvaged data directory.
    pub(super) generations: BTreeMap<i32, u32>,
    /// The latest term in which a partition may have been led whose topic is deleted: one later than was reported. New
    /// partitions begin behind it: clients take an earlier epoch than they know for old news, and a topic that is made
    /// again has the name of the one before.
    pub last_term: Term,
    /// The quotas of clients.
    pub quotas: Arc<Table>,
    /// The client metrics subscriptions.
    pub subscriptions: Arc<super::Subscriptions>,
    /// The ACLs. A request keeps the set that it started with.
    pub acls: Arc<AclSet>,
    /// The total length of their names, principals and hosts.
    pub(super) acl_bytes: usize,
    /// Whether the ACLs are enforced, and which claims name the groups; `None` until that is recorded.
    pub access: Option<proto::AccessRules>,
    /// The SCRAM users.
    pub users: Arc<Users>,
    /// Their connections to this node. They are not metadata, but live here so that applying a command can end them.
    pub logins: Arc<Logins>,
    /// The topics that are being restored from a backup.
    pub restores: super::restores::Restores,
    /// The policy and the writer of the backup.
    pub backup: proto::Backup,
    /// The cluster links.
    pub links: super::links::Links,
    /// The console sessions.
    pub sessions: super::SessionTable,
    /// Changes with topics, placements, configs, ACLs and users; not with leaders and liveness.
    pub layout: u64,
    /// The holder's partitions that were created, deleted, moved or reconfigured.
    pub replica_changes: Journal<PartitionId>,
    /// The topics that were created or deleted, or whose partitions, replicas or configs changed.
    pub topic_changes: Journal<Uuid>,
    /// The id and name of each topic that was deleted or replaced.
    pub deletions: Journal<(Uuid, String)>,
    /// Changes whenever the settings of a group may have.
    pub group_settings_version: u64,
    pub visits: visits::Visits,
    index: index::Index,
    /// The topic names that contain a dot, each after its form with underscores.
    dotted: BTreeSet<(String, String)>,
    holder: i32,
    /// The configs of the node that holds the image.
    own_configs: BrokerConfigs,
    topics: BTreeMap<String, Arc<Topic>>,
    names: FastMap<Uuid, String>,
    /// The place of each partition: its topic, and its number there.
    groups: FastMap<PartitionId, (Uuid, usize)>,
    /// Who leads in which term, as reported last.
    leaders: FastMap<PartitionId, (i32, Term)>,
    /// Replicas that lack entries, as the leaders have reported, in order; nothing for a partition that has none.
    behind: FastMap<PartitionId, Vec<ReplicaId>>,
    /// Replicas of which something that is stored is damaged, and whether that has stopped them.
    damaged: FastMap<PartitionId, BTreeMap<ReplicaId, bool>>,
}

impl Data {
    pub(super) fn new(holder: &Holder) -> Self {
        let own_configs =
            BrokerConfigs { started: holder.started.clone(), ..BrokerConfigs::default() };
        Self {
            holder: holder.broker,
            share_defaults: ShareSettings::new(&BTreeMap::new(), &own_configs),
            own_configs,
            metadata_version: version::FIRST,
            ..Self::default()
        }
    }

    /// Replaces the image by that of a snapshot. Readers of its journals scan once.
    pub(super) fn replace(&mut self, new: Self) {
        let old = std::mem::replace(self, new);
        self.layout = old.layout + 1;
        self.group_settings_version = old.group_settings_version + 1;
        self.logins = Arc::clone(&old.logins);
        self.logins.end_outdated(&old.users, &self.users);
        let has_deletions = old.names.keys().any(|id| !self.names.contains_key(id));
        self.deletions = old.deletions;
        if has_deletions {
            self.deletions.invalidate();
        }
        (self.replica_changes, self.topic_changes) = (old.replica_changes, old.topic_changes);
        self.replica_changes.invalidate();
        self.topic_changes.invalidate();
    }

    /// Roughly the size of a checkpoint, without encoding one.
    pub(super) fn checkpoint_bytes(&self) -> u64 {
        (32 * self.groups.len() + 64 * self.topics.len() + self.acl_bytes + self.outcomes.bytes())
            as u64
    }

    /// Whether the cluster makes this node enforce ACLs.
    pub fn binds_holder(&self) -> bool {
        self.binds(self.holder)
    }

    /// The configs of this node, by the place where they were set.
    pub fn own_configs(&self) -> &BrokerConfigs {
        &self.own_configs
    }

    /// What is set at run time on a broker, or for `None` on every broker.
    pub fn set_on(&self, broker: Option<i32>) -> BTreeMap<String, String> {
        self.broker_configs.get(&broker).cloned().unwrap_or_default()
    }

    /// Whether a broker's config `cordoned.log.dirs` covers its directory.
    pub fn is_cordoned(&self, broker: i32) -> bool {
        let set = self.broker_configs.get(&Some(broker));
        set.is_some_and(|set| cordoned_dirs(set).next().is_some())
    }

    /// Whether a broker gets no new replicas, because it is draining or cordoned. Every placement asks this.
    pub fn is_closed(&self, broker: &Broker) -> bool {
        broker.draining || self.is_cordoned(broker.id)
    }

    /// Replaces what is set on a broker or on every broker. If that concerns this node, every topic's settings are resolved again.
    pub(super) fn set_broker_configs(
        &mut self,
        broker: Option<i32>,
        configs: BTreeMap<String, String>,
    ) {
        if let Some(known) = broker.and_then(|id| self.brokers.get_mut(&id)) {
            known.draining = says_draining(&configs);
        }
        if configs.is_empty() {
            self.broker_configs.remove(&broker);
        } else {
            self.broker_configs.insert(broker, configs);
        }
        if broker.is_some_and(|id| id != self.holder) {
            return;
        }
        self.visits.add(self.topics.len());
        self.replica_changes.invalidate();
        self.own_configs.own = self.set_on(Some(self.holder));
        self.own_configs.every = self.set_on(None);
        for topic in self.topics.values_mut() {
            Arc::make_mut(topic).resolve(&self.own_configs);
        }
        self.group_settings_version += 1;
        self.share_defaults = ShareSettings::new(&BTreeMap::new(), &self.own_configs);
        for (group, configs) in &self.group_configs {
            self.share_settings
                .insert(group.clone(), ShareSettings::new(configs, &self.own_configs));
        }
    }

    /// The settings of a share group on this node.
    pub fn share_settings(&self, group: &str) -> ShareSettings {
        self.share_settings.get(group).unwrap_or(&self.share_defaults).clone()
    }

    /// What is set for a group.
    pub fn set_for_group(&self, group: &str) -> BTreeMap<String, String> {
        self.group_configs.get(group).cloned().unwrap_or_default()
    }

    /// What is set for groups, by name.
    pub fn group_configs(&self) -> &BTreeMap<String, BTreeMap<String, String>> {
        &self.group_configs
    }

    /// Replaces what is set for a group.
    pub(super) fn set_group_configs(&mut self, group: String, configs: BTreeMap<String, String>) {
        self.group_settings_version += 1;
        if configs.is_empty() {
            self.group_configs.remove(&group);
            self.share_settings.remove(&group);
        } else {
            self.share_settings
                .insert(group.clone(), ShareSettings::new(&configs, &self.own_configs));
            self.group_configs.insert(group, configs);
        }
    }

    /// The bytes a second that replicas which are being added to a broker may get, if that is set.
    pub fn follower_rate(&self, broker: i32) -> Option<u64> {
        let set =
            |broker| self.broker_configs.get(&broker)?.get(FOLLOWER_RATE)?.trim().parse().ok();
        set(Some(broker)).or_else(|| set(None))
    }

    /// All topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values().inspect(|topic| self.visits.add(topic.partitions.len()))
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// A topic whose name equals `name` if dots are read as underscores.
    pub fn colliding_topic(&self, name: &str) -> Option<&Arc<Topic>> {
        let folded = name.replace('.', "_");
        let next = self.dotted.range((folded.clone(), String::new())..).next();
        self.topic(next.filter(|(key, _)| *key == folded).map_or(&folded, |(_, name)| name))
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.names.get(&id).and_then(|name| self.topics.get(name))
    }

    /// The topic of a partition, and the partition's number there.
    pub fn partition(&self, group: PartitionId) -> Option<(&Arc<Topic>, usize)> {
        self.visits.add(1);
        let (id, number) = *self.groups.get(&group)?;
        let topic = self.topic_by_id(id)?;
        (number < topic.partitions.len()).then_some((topic, number))
    }

    /// The placement of a partition.
    pub fn placement(&self, group: PartitionId) -> Option<&TopicPartition> {
        self.partition(group).and_then(|(topic, number)| topic.partitions.get(number))
    }

    /// How often a broker has rejoined with an empty or salvaged data directory.
    pub fn generation(&self, broker: i32) -> u32 {
        self.generations.get(&broker).copied().unwrap_or(0)
    }

    /// Whether a broker is known and not dead.
    pub fn lives(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|broker| !broker.dead)
    }

    /// Who leads a partition in which term, as reported; `None` before the first report.
    pub fn leader(&self, group: PartitionId) -> Option<(i32, Term)> {
        self.visits.add(1);
        self.leaders.get(&group).copied()
    }

    /// Takes note of a leader, if the partition is known and nobody led it in this term or a later one.
    pub(super) fn set_leader(&mut self, group: PartitionId, broker: i32, term: Term) {
        let newer = self.leader(group).is_none_or(|(_, known)| known < term);
        if newer && self.groups.contains_key(&group) {
            self.leaders.insert(group, (broker, term));
        }
    }

    /// The replicas of a partition that lack entries, as its leader has reported, in order.
    pub fn behind(&self, group: PartitionId) -> &[ReplicaId] {
        self.behind.get(&group).map_or(&[], Vec::as_slice)
    }

    /// Every replica that lacks entries, with its partition.
    pub fn lagging(&self) -> impl Iterator<Item = (PartitionId, ReplicaId)> {
        self.behind.iter().flat_map(|(group, behind)| behind.iter().map(|it| (*group, *it)))
    }

    /// Takes note of what the leader of a term says about who is behind, unless a later one leads. Only who may be a member
    /// of the group counts.
    pub(super) fn set_behind(&mut self, group: PartitionId, term: Term, told: &[ReplicaId]) {
        let Some(placed) = self.placement(group) else { return };
        if self.leader(group).is_some_and(|(_, known)| known > term) {
            return;
        }
        let mut behind: Vec<ReplicaId> = placed.members().map(|(_, replica)| replica).collect();
        behind.retain(|replica| told.contains(replica));
        behind.sort_unstable();
        behind.dedup();
        if behind.is_empty() {
            self.behind.remove(&group);
        } else {
            self.behind.insert(group, behind);
        }
    }

    /// Whether something that is stored of a replica is damaged.
    pub fn is_damaged(&self, group: PartitionId, replica: ReplicaId) -> bool {
        self.damaged.get(&group).is_some_and(|damaged| damaged.contains_key(&replica))
    }

    /// Whether damage has stopped a replica.
    pub fn is_stopped(&self, group: PartitionId, replica: ReplicaId) -> bool {
        self.damaged.get(&group).is_some_and(|damaged| damaged.get(&replica) == Some(&true))
    }

    /// The damaged replicas of a partition, and whether each has stopped.
    pub fn damaged(&self, group: PartitionId) -> impl Iterator<Item = (ReplicaId, bool)> {
        self.damaged
            .get(&group)
            .into_iter()
            .flatten()
            .map(|(replica, stopped)| (*replica, *stopped))
    }

    /// The partitions that have damaged replicas, in order.
    pub fn with_damaged_replicas(&self) -> impl Iterator<Item = &TopicPartition> {
        let groups: BTreeSet<_> = self.damaged.keys().copied().collect();
        groups.into_iter().filter_map(move |group| self.placement(group))
    }

    /// Takes note of damage. A replica stays damaged until it is one of the partition's no more.
    pub(super) fn set_damaged(&mut self, group: PartitionId, replica: ReplicaId, stopped: bool) {
        let is_member = |placed: &TopicPartition| placed.members().any(|(_, of)| of == replica);
        if self.placement(group).is_some_and(is_member) {
            let damaged = self.damaged.entry(group).or_default();
            *damaged.entry(replica).or_default() |= stopped;
        }
    }

    /// Forgets what was told of replicas that a partition has no more.
    pub(super) fn forget_departed(&mut self, group: PartitionId) {
        let Some(placed) = self.placement(group) else { return };
        let members: Vec<ReplicaId> = placed.members().map(|(_, replica)| replica).collect();
        if let Some(damaged) = self.damaged.get_mut(&group) {
            damaged.retain(|replica, _| members.contains(replica));
            if damaged.is_empty() {
                self.damaged.remove(&group);
            }
        }
        if let Some(behind) = self.behind.get_mut(&group) {
            behind.retain(|replica| members.contains(replica));
            if behind.is_empty() {
                self.behind.remove(&group);
            }
        }
    }

    /// All partitions.
    pub fn placements(&self) -> impl Iterator<Item = &TopicPartition> {
        self.topics().flat_map(|topic| topic.partitions.iter())
    }

    /// Adds a topic, or replaces it by one with at least its partitions; its settings are worked out here.
    pub(super) fn insert(&mut self, mut topic: Topic) {
        topic.resolve(&self.own_configs);
        self.names.insert(topic.id, topic.name.clone());
        self.topic_changes.push(topic.id);
        if topic.name.contains('.') {
            self.dotted.insert((topic.name.replace('.', "_"), topic.name.clone()));
        }
        let old = self.topics.remove(&topic.name);
        for (number, partition) in topic.partitions.iter().enumerate() {
            self.reindex(old.as_ref().and_then(|old| old.partitions.get(number)), Some(partition));
            self.groups.insert(partition.group, (topic.id, number));
        }
        self.topics.insert(topic.name.clone(), Arc::new(topic));
    }

    /// Replaces a topic with one that has the same partitions under another name and id.
    pub(super) fn rename(&mut self, id: Uuid, renamed: Topic) {
        if let Some(old) = self.names.remove(&id).and_then(|name| self.topics.remove(&name)) {
            self.topic_changes.push(id);
            self.deletions.push((id, old.name.clone()));
            self.dotted.remove(&(old.name.replace('.', "_"), old.name.clone()));
            self.topics.insert(renamed.name.clone(), old);
            self.insert(renamed);
        }
    }

    /// Removes a topic whose partitions were led in terms up to `last_term`, as far as who deletes it knows; whether it was there.
    pub(super) fn remove(&mut self, id: Uuid, last_term: Term) -> bool {
        let Some(topic) = self.names.remove(&id).and_then(|name| self.topics.remove(&name)) else {
            return false;
        };
        self.last_term = self.last_term.max(last_term).max(topic.term_floor());
        self.topic_changes.push(id);
        self.deletions.push((id, topic.name.clone()));
        self.dotted.remove(&(topic.name.replace('.', "_"), topic.name.clone()));
        for partition in &topic.partitions {
            self.reindex(Some(partition), None);
            self.groups.remove(&partition.group);
            let reported = self.leaders.remove(&partition.group).map_or(0, |(_, term)| term.0);
            self.last_term = self.last_term.max(Term(reported.saturating_add(1)));
            self.behind.remove(&partition.group);
            self.damaged.remove(&partition.group);
        }
        true
    }
}

/// A consistent view of the image; keep it only for a moment.
pub type Image<'a> = RwLockReadGuard<'a, Data>;

/// The image with a version that tells that it has changed.
#[derive(Debug)]
pub(crate) struct SharedImage {
    data: RwLock<Data>,
    version: watch::Sender<u64>,
    rules: Arc<Rules>,
}

impl SharedImage {
    pub(crate) fn new(holder: &Holder) -> Self {
        let (data, rules) = (RwLock::new(Data::new(holder)), Arc::clone(&holder.rules));
        Self { data, version: watch::Sender::new(0), rules }
    }

    pub(crate) fn read(&self) -> Image<'_> {
        self.data.read()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Changes the image and tells the watchers.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Data) -> T) -> T {
        let mut data = self.data.write();
        let result = change(&mut data);
        if let Some(stored) = &data.access {
            self.rules.adopt(stored, data.holder);
        }
        drop(data);
        self.version.send_modify(|version| *version += 1);
        result
    }
}
