//! The cluster's metadata: topics, configs, ids, brokers, users and ACLs, kept in Raft group 0.
//!
//! Every broker holds the whole image and responds from it; changes are commands of the group.
//!
//! Not here: running the partitions that the image names (`replicas.rs`), Kafka's rules for names and
//! configs (the handlers and `config/kafka.rs`).

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

pub mod access;
mod acls;
mod backup;
mod endpoint;
mod gaps;
mod healing;
mod image;
pub mod links;
mod machine;
mod members;
mod names;
mod outcomes;
mod partition;
mod placement;
mod quorum;
mod racks;
pub mod recovery;
mod renewal;
mod replace;
mod reports;
pub mod restoration;
pub mod restores;
mod sessions;
mod submit;
mod subscriptions;
pub mod successor;
mod top_up;
mod users;
mod version;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{PartitionId, PartitionLog, Term};
use jangbu_panics::sync::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

pub use names::topic_names;

pub use endpoint::Endpoint;
pub use healing::{Heal, Plan as HealingPlan, Planner as HealingPlanner};
pub(crate) use image::SharedImage;
pub use image::{Broker, Data, Holder, Image, Topic, TopicPartition};
pub use placement::{Candidate, Sizes, candidates, describe, place};
pub use renewal::lost_majority;
pub use reports::{Behind, Damaged};
pub use sessions::SessionTable;
pub use subscriptions::{SUBSCRIPTIONS_MAX, Subscriptions};
pub use top_up::plan as top_up_plan;
pub use users::CredentialChange;

use jangbu_base::protocol::proto::metadata::{self as proto, command::Command, outcome};
use jangbu_base::resources::quotas::{Entity, Kind};
use jangbu_base::security::acl::ACLS_MAX;
use jangbu_engine::rules::succession::STARTED_PRODUCERS_SPREAD;
use jangbu_replication::consensus::{self, Group, Network, ReplicaId};
use jangbu_replication::peer::Peers;
use machine::MetadataMachine;

/// The metadata group's log.
pub const METADATA: PartitionId = PartitionId(0);

/// The replica id of a partition's first assignment to a broker.
pub fn replica_id(broker: i32) -> ReplicaId {
    // Broker ids are checked not to be negative where they enter.
    ReplicaId::new(u32::try_from(broker).unwrap_or_default(), 0)
}

/// Producer ids taken from the group at a time, as Kafka's controller does (KIP-730).
const PRODUCER_ID_BLOCK: u32 = 1000;

/// Why a change was not made.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A topic of this name exists.
    #[error("a topic with this name already exists")]
    TopicExists,
    /// No such topic (any more).
    #[error("the topic does not exist")]
    UnknownTopic,
    /// What the command changes was changed while it was on its way; look again and retry.
    #[error("conflict with a concurrent change; retry")]
    Stale,
    /// Ids have run out.
    #[error("no more IDs are available")]
    Exhausted,
    /// No such broker (any more).
    #[error("the broker is not registered")]
    UnknownBroker,
    /// The broker holds replicas, or is to hold some.
    #[error("the broker still holds replicas; reassign them to other brokers first")]
    InUse,
    /// The broker id stands for another data directory.
    #[error("the broker ID is registered with a different data directory")]
    OtherDirectory,
    /// The partition is not being reassigned, or not by that reassignment.
    #[error("the partition is not being reassigned")]
    NotReassigning,
    /// No entry of the metadata group holds it.
    #[error("the change is too large for one request")]
    TooLarge,
    /// The limit on ACLs is reached.
    #[error("the cluster stores at most {} ACLs with {} MiB of names", ACLS_MAX, acls::ACL_BYTES_MAX >> 20)]
    TooManyAcls,
    /// The limit on users is reached.
    #[error("the cluster stores at most {} users", users::USERS_MAX)]
    TooManyUsers,
    /// The metadata group has no leader here at the moment.
    #[error("{}", of_metadata(.0))]
    Consensus(#[from] consensus::Error),
}

fn of_metadata(error: &consensus::Error) -> String {
    match error {
        consensus::Error::NotLeader => {
            "this broker reaches no controller; retry, and check `jangbu cluster health`".to_owned()
        }
        other => other.to_string(),
    }
}

/// A topic to create.
#[derive(Debug, Clone)]
pub struct NewTopic {
    pub name: String,
    /// Brokers of each partition.
    pub partitions: Vec<Vec<i32>>,
    pub configs: BTreeMap<String, String>,
}

/// The metadata group of this node.
#[derive(Debug)]
pub struct Controller {
    group: replace::Current,
    image: Arc<SharedImage>,
    /// The broker this runs on.
    broker: i32,
    /// The way to the node that leads the group.
    peers: Peers,
    producer_ids: Mutex<std::ops::Range<i64>>,
    /// The latest position in an outcome, which is ahead of the image while this node is cut off from the controller.
    position: AtomicU64,
    stopping: AtomicBool,
    rejoining: renewal::Rejoining,
}

impl Controller {
    /// Starts group 0 on its log.
    ///
    /// # Errors
    /// When the stored state does not decode.
    #[boxed]
    pub async fn start(
        replica: ReplicaId,
        log: PartitionLog,
        holder: Holder,
        network: &Network,
        peers: Peers,
    ) -> Result<Self, String> {
        let image = Arc::new(SharedImage::new(&holder));
        let broker = holder.broker;
        let machine = MetadataMachine::new(Arc::clone(&image), holder);
        let group = Group::start(replica, log, Box::new(machine), network).await?;
        Ok(Self {
            group: replace::Current::new(replica, group),
            image,
            broker,
            peers,
            producer_ids: Mutex::new(0..0),
            position: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            rejoining: Mutex::default(),
        })
    }

    /// Forms a new cluster with these voters if there is none yet.
    ///
    /// # Errors
    /// [`consensus::Error`].
    #[boxed]
    pub async fn bootstrap(&self, voters: &[ReplicaId]) -> Result<(), consensus::Error> {
        self.group.initialize(voters).await
    }

    /// The broker that leads the group, as far as this one knows.
    pub fn leader(&self) -> Option<i32> {
        self.group.leadership().leader.map(ReplicaId::broker)
    }

    /// Whether this broker leads the group.
    pub fn leads(&self) -> bool {
        self.group.leadership().local
    }

    /// The broker this runs on.
    pub fn broker(&self) -> i32 {
        self.broker
    }

    /// The leadership and the voter sets of the group.
    #[cfg(feature = "simulation")]
    pub fn raft_state(&self) -> (consensus::Leadership, Vec<Vec<ReplicaId>>) {
        (self.group.leadership(), self.group.voter_sets())
    }

    /// Whether a broker votes in the group.
    pub fn is_voter(&self, broker: i32) -> bool {
        self.group.members().voters.iter().any(|voter| voter.broker() == broker)
    }

    /// The brokers that vote in the group, in their order.
    pub fn voters(&self) -> Vec<i32> {
        let mut voters: Vec<i32> =
            self.group.members().voters.iter().map(|voter| voter.broker()).collect();
        voters.sort_unstable();
        voters
    }

    /// Whether the replica has stopped serving because the local disk hangs.
    pub fn has_abdicated(&self) -> bool {
        self.group.has_abdicated()
    }

    /// Waits until the group has a leader. False after `timeout`.
    #[boxed]
    pub async fn wait_for_leader(&self, timeout: Duration) -> bool {
        self.group.wait_for_leader(timeout).await
    }

    /// The metadata as applied here.
    pub fn image(&self) -> Image<'_> {
        self.image.read()
    }

    /// Changes with every change of the image.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.image.changes()
    }

    /// Gives a new cluster the current metadata version, and then its id, unless another node was faster. Ids up to
    /// `last_broker` are not given to nodes that join.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn init_cluster(&self, cluster_id: String, last_broker: i32) -> Result<(), Error> {
        self.set_version(jangbu_base::protocol::version::CURRENT).await?;
        let command = proto::InitCluster { cluster_id, last_broker };
        self.submit(Command::InitCluster(command)).await.map(|_| ())
    }

    /// Records where a broker can be reached, and returns its id. A broker with a negative id gets one, the same one
    /// for the same directory.
    ///
    /// # Errors
    /// [`Error::OtherDirectory`], [`Error::UnknownBroker`] for one that was removed, [`Error::Exhausted`],
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn register_broker(&self, broker: &Broker) -> Result<i32, Error> {
        let broker = Some(broker.to_proto());
        let command = Command::RegisterBroker(proto::RegisterBroker { broker });
        self.submit(command).await.map(|outcome| outcome.broker)
    }

    /// Records whether a broker responds.
    ///
    /// # Errors
    /// [`Error::UnknownBroker`], [`Error::Consensus`].
    #[boxed]
    pub async fn set_liveness(&self, broker: i32, dead: bool) -> Result<(), Error> {
        let command = proto::SetLiveness { broker, dead: Some(dead) };
        self.submit(Command::SetLiveness(command)).await.map(|_| ())
    }

    /// Lets a broker that holds nothing leave for ever.
    ///
    /// # Errors
    /// [`Error::InUse`], [`Error::UnknownBroker`], [`Error::Consensus`].
    #[boxed]
    pub async fn remove_broker(&self, broker: i32) -> Result<(), Error> {
        let command = proto::RemoveBroker { broker };
        self.submit(Command::RemoveBroker(command)).await.map(|_| ())
    }

    /// Creates a topic and returns its id.
    ///
    /// # Errors
    /// [`Error::TopicExists`], [`Error::Exhausted`], [`Error::Consensus`].
    #[boxed]
    pub async fn create_topic(&self, topic: NewTopic) -> Result<Uuid, Error> {
        let id = Uuid::new_v4();
        let command = proto::CreateTopic {
            name: topic.name,
            id: id.as_bytes().to_vec(),
            partitions: to_replicas(topic.partitions),
            configs: topic.configs,
        };
        self.submit(Command::CreateTopic(command)).await.map(|_| id)
    }

    /// Deletes a topic whose partitions were led in terms up to `last_term`, as far as this node knows.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::Consensus`].
    #[boxed]
    pub async fn delete_topic(&self, id: Uuid, last_term: Term) -> Result<(), Error> {
        let command = proto::DeleteTopic { id: id.as_bytes().to_vec(), last_term: last_term.0 };
        self.submit(Command::DeleteTopic(command)).await.map(drop)
    }

    /// Adds partitions to a topic that has `existing` of them.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::Stale`], [`Error::Exhausted`], [`Error::Consensus`].
    #[boxed]
    pub async fn create_partitions(
        &self,
        id: Uuid,
        existing: u32,
        partitions: Vec<Vec<i32>>,
    ) -> Result<(), Error> {
        let id_bytes = id.as_bytes().to_vec();
        let partitions = to_replicas(partitions);
        let command = proto::CreatePartitions { id: id_bytes, existing, partitions };
        self.submit(Command::CreatePartitions(command)).await.map(drop)
    }

    /// Replaces what is set on a topic, `seen` being set so far.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::Stale`], [`Error::Consensus`].
    #[boxed]
    pub async fn set_topic_configs(
        &self,
        id: Uuid,
        seen: BTreeMap<String, String>,
        configs: BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let id = id.as_bytes().to_vec();
        let command = proto::SetTopicConfigs { id, seen, configs };
        self.submit(Command::SetTopicConfigs(command)).await.map(|_| ())
    }

    /// Replaces what is set on a broker, or for `None` on every broker, `seen` being set so far.
    ///
    /// # Errors
    /// [`Error::Stale`], [`Error::Consensus`].
    #[boxed]
    pub async fn set_broker_configs(
        &self,
        broker: Option<i32>,
        seen: BTreeMap<String, String>,
        configs: BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let command = proto::SetBrokerConfigs { broker, seen, configs };
        self.submit(Command::SetBrokerConfigs(command)).await.map(|_| ())
    }

    /// Replaces what is set for a group, if it still is what the caller saw.
    ///
    /// # Errors
    /// [`Error::Stale`], [`Error::Consensus`].
    #[boxed]
    pub async fn set_group_configs(
        &self,
        group: String,
        seen: BTreeMap<String, String>,
        configs: BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let command = proto::SetGroupConfigs { group, seen, configs };
        self.submit(Command::SetGroupConfigs(command)).await.map(|_| ())
    }

    /// Sets quotas of an entity, or takes those without a limit away.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn alter_quotas(
        &self,
        of: &Entity,
        changes: &[(Kind, Option<f64>)],
    ) -> Result<(), Error> {
        let changes = changes
            .iter()
            .map(|(kind, limit)| machine::quotas::to_proto(of, *kind, *limit))
            .collect();
        let command = proto::AlterQuotas { changes };
        self.submit(Command::AlterQuotas(command)).await.map(|_| ())
    }

    /// A producer id that was never given out before.
    ///
    /// # Errors
    /// [`Error::Exhausted`], [`Error::Consensus`].
    #[boxed]
    pub async fn next_producer_id(&self) -> Result<i64, Error> {
        loop {
            let floor = self.image().producer_id_floor;
            if let Some(id) = self.producer_ids.lock().find(|id| *id >= floor) {
                return Ok(id);
            }
            let is_first = self.producer_ids.lock().end == 0;
            let skipped =
                if is_first { Uuid::new_v4().as_fields().0 % STARTED_PRODUCERS_SPREAD } else { 0 };
            let count = skipped + PRODUCER_ID_BLOCK;
            let command = Command::AllocateProducerIds(proto::AllocateProducerIds { count });
            let first = self.submit(command).await?.first_producer_id;
            let mut block = self.producer_ids.lock();
            // A concurrent caller may have fetched a block too: ids may be skipped, never reused.
            if block.is_empty() {
                *block = first + i64::from(skipped)..first + i64::from(count);
            }
        }
    }

    /// Hands the leadership of the group to another voter, if this broker leads and one `lives`.
    pub async fn hand_over(&self, lives: impl Fn(i32) -> bool, timeout: Duration) {
        if !self.leads() {
            return;
        }
        let replication = self.group.replication();
        let voters = self.group.members().voters.into_iter();
        let able = voters.filter(|v| v.broker() != self.broker && lives(v.broker()));
        let Some(to) = able.max_by_key(|v| replication.get(v).copied().flatten()) else { return };
        if let Err(error) = self.group.transfer(to, timeout).await {
            jangbu_log::debug!(%error, to = to.broker(), "failed to transfer leadership of the metadata quorum");
        }
    }

    /// Replaces old entries of this broker's metadata log by a snapshot (`consensus/adapters/tail.rs`).
    ///
    /// # Errors
    /// [`consensus::Error::Stopped`].
    #[boxed]
    pub async fn trim_log(&self) -> Result<(), consensus::Error> {
        self.group.trim().await
    }

    /// Stores a checkpoint of the metadata if it has changed, and returns about its size. May block.
    pub fn save_checkpoint(&self) -> u64 {
        self.group.save_checkpoint();
        self.image().checkpoint_bytes()
    }

    /// Like [`Controller::trim_log`], for all applied entries up to and including `upto`.
    ///
    /// # Errors
    /// [`consensus::Error::Stopped`].
    #[boxed]
    pub async fn purge_log(&self, upto: jangbu_engine::Index) -> Result<(), consensus::Error> {
        self.group.purge(upto, true).await
    }

    /// Stops the group.
    #[boxed]
    pub async fn shutdown(&self) {
        self.stopping.store(true, Ordering::Release);
        self.group.shutdown().await;
    }
}

fn to_replicas(partitions: Vec<Vec<i32>>) -> Vec<proto::Replicas> {
    partitions.into_iter().map(|brokers| proto::Replicas { brokers }).collect()
}
