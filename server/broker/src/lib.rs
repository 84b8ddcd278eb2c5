//! Layer 7: the replicas that run on this node, and [`Broker`], which every handler and task works with.
//!
//! Nothing here knows consumer groups, requests or connections.

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

pub mod access;
pub mod acls;
pub mod balance;
pub mod client_quotas;
pub mod configs;
pub mod copies;
pub mod endpoints;
pub mod error_codes;
pub mod fetch_sessions;
pub mod ignored_configs;
pub mod isolation;
pub mod leadership;
pub mod load;
pub mod logins;
pub mod lookup;
pub mod offsets;
pub mod replicas;
mod sizer;
pub mod slow_clients;
pub mod space;
mod state;
mod stranded;
pub mod survey;
pub mod tables;
pub mod tasks;
pub mod telemetry;
pub mod throughput;
pub mod topics;
pub mod usage;
pub mod users;
mod watermarks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub use jangbu_engine::clock::now_ms;
use jangbu_engine::{Engine, Gaps, PartitionId, Term};
use jangbu_panics::sync::{Mutex, RwLock};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::endpoints::ListenerView;
use crate::fetch_sessions::FetchSessions;
use crate::replicas::Replicas;
pub use crate::state::backup;
use crate::state::scrub::Scrub;
use crate::state::{BehindHere, Report, Stalled};
use jangbu_base::config::Config;
use jangbu_base::resources::admission::Admission;
use jangbu_base::resources::disk::Disk;
use jangbu_base::resources::effort::Effort;
use jangbu_base::resources::metrics::Metrics;
use jangbu_base::resources::pool::Pool;
use jangbu_base::resources::quotas::{self, Account, Quotas, Table};
use jangbu_base::resources::responses::ResponseMemory;
use jangbu_base::resources::spill::Spill;
use jangbu_base::security::Security;
use jangbu_controller::{Controller, Topic, TopicPartition};
use jangbu_replication::consensus::{ReplicaId, Throttle};
use jangbu_replication::partition::{Partition, epoch_of};
use jangbu_replication::peer::{Peers, Role};
use jangbu_replication::repair::Repairs;

/// For so long a dead broker is still listed, from the first client on that asks.
const LISTED: Duration = Duration::from_secs(10);
/// A slow disk counts as hung from this latency on.
const HUNG: Duration = Duration::from_secs(2);

/// This node, as the handlers see it.
#[derive(Debug)]
pub struct Broker {
    /// This node's id.
    pub node: i32,
    pub config: Config,
    /// This cluster's part of the object store, if one is configured.
    pub store: Option<jangbu_remote::Store>,
    pub security: Arc<Security>,
    /// One for each Kafka listener.
    pub views: Vec<ListenerView>,
    pub engine: Engine,
    pub controller: Arc<Controller>,
    pub replicas: Arc<Replicas>,
    pub supervisor: Arc<leadership::Supervisor>,
    /// The ways to the other nodes.
    pub peers: Peers,
    /// Which replicas of what this node leads are not in sync.
    pub in_sync: BehindHere,
    /// Which of the moves that this node carries out make no headway.
    pub stalled: Stalled,
    /// What the cleaner does.
    pub compaction: Report,
    /// The records that its replicas have set aside.
    pub conflicts: tasks::conflicts::Store,
    /// What the scrub has verified and found.
    pub scrub: Scrub,
    pub backup: backup::BackupState,
    /// Whether the disk hangs or is far slower than those of the other brokers.
    pub disk_slow: AtomicBool,
    /// Whether a majority of the metadata voters has become unreachable.
    pub isolated: AtomicBool,
    /// How fast replicas that are being added are sent the log.
    pub catch_up: Arc<Throttle>,
    pub disk: Arc<Disk>,
    pub sessions: FetchSessions,
    /// Memory for requests that are taken in and awaiting a response.
    pub admission: Admission,
    /// Memory for records that are read and not taken by their clients.
    pub response_memory: ResponseMemory,
    /// Where the requests and responses of slow clients go when others need their memory.
    pub spill: Spill,
    /// Silent nodes that are not merely stalled.
    pub lost_nodes: RwLock<BTreeSet<i32>>,
    pub metrics: Arc<Metrics>,
    /// The clients that push their metrics here.
    pub telemetry: telemetry::Telemetry,
    /// The last known high watermarks, for consumer lag.
    pub watermarks: watermarks::Watermarks,
    /// What clients with quotas have taken of late.
    pub quotas: Quotas,
    /// Bounds how many batches are decompressed at a time.
    pub recoding: Semaphore,
    /// How much is compressed at rest now.
    pub effort: jangbu_panics::sync::Mutex<Effort>,
    /// Validates record payloads. These threads are few and long-lived because each caches compiled XML schemas.
    pub validators: Pool,
    pub surveys: survey::Surveys,
    pub sizer: sizer::Sizer,
    pub load: load::Samplers,
    pub balance: balance::Balance,
    pub tables: tables::HostSlot,
    /// When a client was first not told a dead broker's death.
    pub departed: Mutex<BTreeMap<i32, Instant>>,
    /// Cancelled when the connections that clients have now are to be closed.
    pub clients: Mutex<CancellationToken>,
    /// Whether the node is about to stop: it serves on, and others are to lead.
    pub stopping: AtomicBool,
    /// Cancelled when the node begins to drain.
    pub draining: CancellationToken,
}

impl Broker {
    /// This node's id.
    pub fn id(&self) -> i32 {
        self.node
    }

    /// How the repair of this node's faults stands.
    pub fn repairs(&self) -> &Repairs {
        &self.replicas.network().repairs
    }

    /// Ends with the node, or when clients are sent away before.
    pub fn clients(&self) -> CancellationToken {
        self.clients.lock().clone()
    }

    /// Closes the connections that clients have now. Those that have no other one look for other brokers then.
    pub(crate) fn send_clients_away(&self) {
        let next = self.draining.child_token();
        std::mem::replace(&mut *self.clients.lock(), next).cancel();
    }

    /// Whether this broker cannot learn of new leaders, because it is isolated or its disk hangs.
    pub fn has_stale_metadata(&self) -> bool {
        self.isolated.load(Ordering::Acquire) || self.controller.has_abdicated()
    }

    /// Whether the node has been told to stop.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Whether others should lead what this node could lead: it is about to stop, or takes no more records because its
    /// disk is nearly full, or its disk is slow.
    pub fn steps_back(&self) -> bool {
        self.stopping.load(Ordering::Acquire) || self.disk.is_short() || self.is_disk_slow()
    }

    /// How long WAL syncs currently take here, or how long one has been hanging.
    pub fn sync_latency(&self) -> Duration {
        self.engine.sync_latency()
    }

    /// Whether this broker gives up leadership because its disk hangs or is far slower than the others'.
    pub fn is_disk_slow(&self) -> bool {
        self.disk_slow.load(Ordering::Acquire)
    }

    /// Whether the disk is too slow even for a leadership transfer.
    pub(crate) fn disk_hangs(&self) -> bool {
        self.is_disk_slow() && self.sync_latency() >= HUNG
    }

    /// The quotas of clients, if there are any.
    pub fn quotas_set(&self) -> Option<Arc<Table>> {
        let image = self.controller.image();
        (!image.quotas.is_empty()).then(|| Arc::clone(&image.quotas))
    }

    /// The account of a client's fetches or mutations, if it has that quota.
    pub fn quota(&self, kind: quotas::Kind, client: quotas::Client<'_>) -> Option<Account<'_>> {
        self.quotas.of_client(&*self.quotas_set()?, kind, client)
    }

    /// The topic of this name.
    pub fn topic(&self, name: &str) -> Option<Arc<Topic>> {
        self.controller.image().topic(name).cloned()
    }

    /// The topic with this id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<Arc<Topic>> {
        self.controller.image().topic_by_id(id).cloned()
    }

    /// Who leads a partition, by what its leaders have reported and by what the replica here knows: the larger
    /// term. `None` while nobody is known to lead, or when the one who does is dead.
    pub fn leader_of(&self, group: PartitionId) -> Option<Leader> {
        let running = self.replicas.get(group);
        let known = running.as_ref().and_then(|partition| {
            let leadership = partition.leadership();
            let broker = leadership.leader?.broker();
            // Whoever was elected and has not applied an entry of its own term yet may not serve requests.
            let is_ready = leadership.local || broker != self.id();
            is_ready.then_some((broker, leadership.term))
        });
        let image = self.controller.image();
        let newest = image.leader(group).into_iter().chain(known).max_by_key(|(_, term)| *term);
        let (broker, term) = newest?;
        let lives = if broker == self.id() {
            running.is_none_or(|partition| self.hears_majority(&partition))
        } else {
            image.lives(broker)
        };
        lives.then_some(Leader { broker, epoch: epoch_of(term) })
    }

    /// The latest term of a leader of a topic's partitions that the replicas here know.
    pub(crate) fn last_term_of(&self, topic: &Topic) -> Term {
        let replicas = topic.partitions.iter().filter_map(|p| self.replicas.get(p.group));
        replicas.map(|replica| replica.leadership().term).max().unwrap_or_default()
    }

    /// The gaps of a partition. A replica here knows of one before the metadata does.
    pub fn gaps(&self, placed: &TopicPartition) -> Gaps {
        let led = self.replicas.get(placed.group).filter(|replica| replica.leads());
        led.map_or_else(|| placed.gaps.clone(), |replica| replica.gaps(&placed.gaps))
    }

    /// [`Self::gaps`] by the id of a partition. It reads the metadata image, which the caller must not hold.
    pub fn gaps_of(&self, id: PartitionId) -> Gaps {
        let placed = self.controller.image().placement(id).cloned();
        placed.map_or(Gaps::NONE, |placed| self.gaps(&placed))
    }

    /// Whether enough of a partition's voters respond for this broker to lead it. Where they do not, another one may lead
    /// by now, which this one cannot know: it must neither name itself nor give out what it has as the newest.
    pub fn hears_majority(&self, partition: &Partition) -> bool {
        partition.has_quorum()
    }

    /// Whether another broker leads a partition, responds, and has neither yielded nor moved on to a later term.
    pub fn hears_leader(&self, partition: &Partition) -> bool {
        let leadership = partition.leadership();
        let Some(leader) = leadership.leader.map(ReplicaId::broker) else { return false };
        let claim = self.peers.claim(leader, partition.id().0);
        self.peers.is_direct(leader)
            && claim
                .is_none_or(|claim| claim.role != Role::Yields && claim.term <= leadership.term.0)
    }

    /// Whether another broker responds and says that it leads a partition with a majority. The local replica need not run.
    pub fn is_led_elsewhere(&self, group: PartitionId) -> bool {
        let placed = self.controller.image().placement(group).cloned();
        let leads = |node| self.peers.claim(node, group.0).is_some_and(|it| it.role == Role::Leads);
        placed.is_some_and(|placed| {
            placed.members().any(|(node, _)| self.peers.is_direct(node) && leads(node))
        })
    }

    /// Which replicas of a partition clients are told, and which of them are in sync: those on live brokers that are not
    /// behind, as the leader has reported. Replicas that are added count once they are members.
    pub fn replicas_of(&self, placed: &TopicPartition) -> Placed {
        let added = placed.target.iter().filter(|broker| !placed.brokers.contains(broker));
        let image = self.controller.image();
        let lives = |id: &i32| *id == self.id() || image.lives(*id);
        let (behind, leader) = (image.behind(placed.group), image.leader(placed.group));
        // Who has come to lead has all of it and says so a little later; who leads although it is damaged serves what is
        // whole until another one leads.
        let leads =
            |replica: &ReplicaId| leader.is_some_and(|(leader, _)| leader == replica.broker());
        let failed =
            |replica: &ReplicaId| image.is_damaged(placed.group, *replica) && !leads(replica);
        let lags = |replica: &ReplicaId| {
            behind.contains(replica) && !leads(replica)
                || placed.is_renewing(replica.broker()) && !placed.is_restarting()
        };
        let replicas = placed.replicas().into_iter();
        let (broken, sound): (Vec<_>, Vec<_>) = replicas.partition(failed);
        let in_sync = sound.into_iter().filter(|one| lives(&one.broker()) && !lags(one));
        let all: Vec<i32> = placed.brokers.iter().chain(added).copied().collect();
        let is_broken = |id: &i32| broken.iter().any(|replica| replica.broker() == *id);
        Placed {
            in_sync: in_sync.map(ReplicaId::broker).collect(),
            offline: all.iter().filter(|id| !lives(id) || is_broken(id)).copied().collect(),
            all,
        }
    }

    /// How many replicas of a partition that this node leads are in sync, by what this node itself sees.
    pub fn in_sync_here(&self, placed: &TopicPartition) -> usize {
        let states = self.peers.states_now();
        let image = self.controller.image();
        let behind = image.behind(placed.group);
        let seen = self.in_sync.0.read();
        let behind_here = seen.get(&placed.group).map_or(&[][..], Vec::as_slice);
        let is_in_sync = |replica: &ReplicaId| {
            let id = replica.broker();
            id == self.id()
                || states.get(&id).is_none_or(|state| state.alive)
                    && image.lives(id)
                    && !behind.contains(replica)
                    && !placed.is_renewing(id)
                    && !image.is_damaged(placed.group, *replica)
                    && !behind_here.contains(replica)
        };
        placed.iter_replicas().filter(is_in_sync).count()
    }

    /// The broker that leads the metadata group, to which clients send what changes the cluster. Every broker passes
    /// such requests on, so another one does as well.
    pub fn controller_id(&self) -> i32 {
        let leader = self.controller.leader().unwrap_or(self.id());
        let image = self.controller.image();
        if image.lives(leader) { leader } else { self.id() }
    }

    /// The brokers that clients are told: those that are alive, and for a moment those that were. librdkafka gives up a
    /// broker that is listed no more, with the partitions it takes to be there, and then needs a second longer to find who
    /// leads them.
    pub fn listed_brokers(&self) -> Vec<jangbu_controller::Broker> {
        let image = self.controller.image();
        let now = Instant::now();
        let mut departed = self.departed.lock();
        departed.retain(|id, _| image.brokers.get(id).is_some_and(|broker| broker.dead));
        let mut is_listed = |broker: &&jangbu_controller::Broker| {
            !broker.dead
                || broker.id == self.id()
                || now - *departed.entry(broker.id).or_insert(now) < LISTED
        };
        let current = image.brokers.values().filter(|broker| !self.is_at_former_address(broker));
        current.filter(&mut is_listed).cloned().collect()
    }

    /// Whether a broker has not registered since the cluster moved. In a copy, its addresses are those of the original.
    fn is_at_former_address(&self, broker: &jangbu_controller::Broker) -> bool {
        broker.id != self.id() && self.peers.is_former_address(&broker.peer)
    }

    /// The brokers that are alive.
    pub fn live_brokers(&self) -> Vec<jangbu_controller::Broker> {
        let image = self.controller.image();
        let lives = |broker: &&jangbu_controller::Broker| !broker.dead || broker.id == self.id();
        let current = image.brokers.values().filter(|broker| !self.is_at_former_address(broker));
        current.filter(lives).cloned().collect()
    }

    /// The partition of a topic, if the topic has it and it runs here.
    pub fn partition(&self, topic: &Topic, index: i32) -> Lookup {
        let found = topic.partition(index);
        match found {
            None => Lookup::Unknown,
            Some(partition) => match self.replicas.get(partition.group) {
                Some(running) => Lookup::Here(running),
                None if self.replicas.is_fenced(partition.group) => Lookup::Fenced,
                None if self.repairs().is_held_by_loss(partition.group) => Lookup::Fenced,
                None => {
                    if self.replicas.ask_for(partition.group, replicas::Waiter::Client) {
                        self.supervisor.expedite(partition.group);
                    }
                    Lookup::Elsewhere
                }
            },
        }
    }
}

/// Who leads a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    pub broker: i32,
    /// Kafka's leader epoch.
    pub epoch: i32,
}

/// Brokers of a partition's replicas, as clients are told them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    pub all: Vec<i32>,
    pub in_sync: Vec<i32>,
    /// Those on brokers that are dead, and those that are damaged, as if their log directory had failed.
    pub offline: Vec<i32>,
}

/// Where a partition is.
#[derive(Debug)]
pub enum Lookup {
    /// It runs here.
    Here(Arc<Partition>),
    /// It belongs here, but what is stored of it is damaged, so that it cannot run.
    Fenced,
    /// The topic has it, but it does not run here (yet).
    Elsewhere,
    /// The topic has no such partition.
    Unknown,
}
