//! Writes one data directory of a new cluster from a restore point. Offline.
//!
//! Invariants:
//! - The source is opened read-only, and the new cluster has an id of its own.
//! - Each node restores only its own replicas, from a plan that all of them compute alike (`restore/plan.rs`).
//! - A directory is marked before anything else is written to it, and no node starts on a marked one (`restore/marker.rs`).
//!
//! Not here: the logs (`server/backup/src/seed.rs`), the metadata (`server/controller/src/successor.rs`).

pub(super) mod marker;
mod plan;
mod source;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::rules::succession;
use jangbu_engine::{Engine, Index, RetentionClass};

use self::plan::Plan;
use self::source::Source;
pub use self::source::choose_cluster;
use super::cluster::{Directory, Standing};
use super::parts;
use jangbu_backup::seed::{self, Replica, Seeder, Tier, gaps};
use jangbu_base::config::memory::Sizes;
use jangbu_base::config::{Config, Role, voter_count};
use jangbu_base::platform::{spawn_blocking, volume};
use jangbu_base::protocol::proto::metadata::BackupPolicy;
use jangbu_base::protocol::version;
use jangbu_base::resources::disk::{self, Disk};
use jangbu_controller::{Broker, Data, METADATA, replica_id, successor};
use jangbu_coordinator::restore::required_topics;
use jangbu_remote::{PATIENCE, Store, catalog, index, names};
use jangbu_replication::consensus::force;

const READ_AHEAD_BYTES_MAX: u32 = 256 << 20;

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory holds something other than an unfinished restore.
    #[error("{} is not empty; restore into a new directory", .0.display())]
    NotEmpty(PathBuf),
    /// There is no such backup or point.
    #[error("{0}")]
    NotFound(String),
    /// The store has failed, or an object is damaged or missing.
    #[error(transparent)]
    Store(#[from] jangbu_remote::Error),
    /// The request is invalid, or the disk has failed.
    #[error("{0}")]
    Failed(String),
}

fn failed(error: impl fmt::Display) -> Error {
    Error::Failed(error.to_string())
}

/// What to restore, and where.
#[derive(Debug, Clone)]
pub struct Request {
    /// The new node: its directory, id, cluster list and object store. Without a store, tiered records become local.
    pub node: Config,
    /// The settings of the store with the backup.
    pub from: Config,
    /// The id of the original cluster, if the store has several.
    pub source: Option<String>,
    /// Chooses the newest point at or before this time.
    pub to_ms: Option<i64>,
    /// Chooses the point of this manifest.
    pub manifest: Option<u64>,
    /// The racks of the new nodes.
    pub racks: BTreeMap<i32, String>,
    /// How long retention and compaction are paused.
    pub pause_retention_ms: u64,
    /// [`Summary::plan`] of the first node.
    pub plan: Option<String>,
}

impl Request {
    /// For the newest point, with retention paused for a day.
    #[must_use]
    pub fn new(node: Config, from: Config) -> Self {
        Self {
            node,
            from,
            source: None,
            to_ms: None,
            manifest: None,
            racks: BTreeMap::new(),
            pause_retention_ms: 86_400_000,
            plan: None,
        }
    }

    fn node_id(&self) -> i32 {
        self.node.node.unwrap_or(1)
    }

    /// The brokers of the new cluster. Each completes its entry when it starts; until then, clients are not sent to it.
    fn brokers(&self) -> Result<Vec<Broker>, Error> {
        self.node.validate().map_err(failed)?;
        let nodes = match self.node.role().map_err(failed)? {
            Role::Member(nodes) => nodes,
            _ => BTreeMap::from([(self.node_id(), String::new())]),
        };
        let mut named = self.racks.keys().copied().chain([self.node_id()]);
        if let Some(id) = named.find(|id| !nodes.contains_key(id)) {
            return Err(failed(format!("node {id} is not listed in --cluster")));
        }
        let (dead, rack) = (nodes.len() > 1, |id| self.racks.get(&id).cloned().unwrap_or_default());
        let broker = |(id, peer)| Broker { id, peer, dead, rack: rack(id), ..Broker::default() };
        Ok(nodes.into_iter().map(broker).collect())
    }
}

/// What a restore writes on this node.
#[derive(Debug, Clone)]
pub struct Summary {
    /// Gives the other nodes the same point and cluster id.
    pub plan: String,
    /// The id of the original cluster.
    pub source: String,
    /// The id of the new cluster.
    pub cluster_id: String,
    /// The time of the point.
    pub time_ms: i64,
    /// The other nodes of the new cluster.
    pub others: Vec<i32>,
    /// Without the internal ones.
    pub topics: usize,
    /// Including those of internal topics.
    pub replicas: usize,
    /// Their size in the store.
    pub bytes: u64,
    /// The part of that which is copied to the new cluster's store instead of the disk.
    pub tiered_bytes: u64,
    /// When retention and compaction resume.
    pub retention_paused_until_ms: i64,
    /// Whether an earlier run has begun it.
    pub resumes: bool,
}

/// A restore that is checked and ready to run.
pub struct Restore {
    /// What it will write.
    pub summary: Summary,
    request: Request,
    source: Source,
    target: Option<Store>,
    started_ms: i64,
    metadata: Data,
    allows_gaps: bool,
    done: Arc<AtomicU64>,
}

impl fmt::Debug for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.summary.fmt(f)
    }
}

impl Restore {
    /// Chooses the point, or finds that of an interrupted run. Writes nothing.
    ///
    /// # Errors
    /// [`Error`].
    #[boxed]
    pub async fn prepare(request: Request) -> Result<Self, Error> {
        Self::prepare_with(request, None).await
    }

    /// As [`Self::prepare`], for a restore without the records whose objects are lost; see [`Self::gaps`]. It reads the whole point
    /// first, so that all nodes leave out the same. `progress` gets the checked and the total bytes.
    ///
    /// # Errors
    /// [`Error`].
    #[boxed]
    pub async fn prepare_with_gaps(
        request: Request,
        progress: &(dyn Fn(u64, u64) + Sync),
    ) -> Result<Self, Error> {
        Self::prepare_with(request, Some(progress)).await
    }

    async fn prepare_with(
        request: Request,
        search: Option<&(dyn Fn(u64, u64) + Sync)>,
    ) -> Result<Self, Error> {
        let (brokers, allows_gaps) = (request.brokers()?, search.is_some());
        let begun = marker::read(&request)?;
        let mismatch = || plan::mismatch(&request, begun.is_some());
        let given = begun.as_ref().or(request.plan.as_ref());
        let given = given.map(|text| Plan::parse(text).ok_or_else(mismatch)).transpose()?;
        if !allows_gaps && given.as_ref().is_some_and(|plan| !plan.fits(&request, &[])) {
            return Err(mismatch());
        }
        let source = Source::load(&request, given.as_ref(), search).await?;
        // A single node may begin without gaps, and resume with them.
        let shared =
            if allows_gaps && brokers.len() > 1 { source.describe_gaps() } else { Vec::new() };
        let plan = given.unwrap_or_else(|| Plan::new(&request, &source, &shared));
        if !plan.fits(&request, &shared) {
            return Err(mismatch());
        }
        let target = Store::open(&request.node)?.map(|root| root.patient(PATIENCE));
        if begun.is_none() {
            for root in target.iter().chain([&source.root]) {
                check_unused(root, &plan.cluster_id, request.node_id()).await?;
            }
        }
        let paused_until_ms = plan.started_ms.saturating_add_unsigned(request.pause_retention_ms);
        let metadata = successor::plan(
            &source.metadata,
            &plan.cluster_id,
            &brokers,
            plan.started_ms,
            paused_until_ms,
            &required_topics(&source.metadata, &source.later_groups),
        );
        let mut metadata = metadata.map_err(failed)?;
        // A node of this release serves no older one.
        metadata.metadata_version = metadata.metadata_version.max(version::OLDEST);
        if let Some(root) = &target {
            // The nodes may reach it through different endpoints.
            let store = root.for_cluster(&plan.cluster_id).address().0;
            metadata.backup.policy = Some(BackupPolicy { store, ..BackupPolicy::default() });
        }
        let replicas = source.replicas(&metadata, request.node_id());
        let names = metadata.topics().map(|topic| &topic.name);
        let summary = Summary {
            plan: plan.to_string(),
            source: plan.source,
            cluster_id: plan.cluster_id,
            time_ms: source.point.time_ms,
            others: brokers
                .iter()
                .map(|one| one.id)
                .filter(|id| *id != request.node_id())
                .collect(),
            topics: names.filter(|name| !jangbu_broker::topics::is_internal(name)).count(),
            replicas: replicas.len(),
            bytes: replicas.iter().map(Replica::stored_bytes).sum(),
            tiered_bytes: target.iter().flat_map(|_| &replicas).map(Replica::tiered_bytes).sum(),
            retention_paused_until_ms: paused_until_ms,
            resumes: begun.is_some(),
        };
        check_space(&request.node, &summary)?;
        let (started_ms, done) = (plan.started_ms, Arc::default());
        Ok(Self { summary, request, source, target, started_ms, metadata, allows_gaps, done })
    }

    /// The id of the point.
    #[must_use]
    pub fn point_id(&self) -> u64 {
        self.source.point.manifest
    }

    /// Whether the restored cluster enforces ACLs, so that its nodes need `--authorize`.
    #[must_use]
    pub fn enforces_acls(&self) -> bool {
        self.metadata.binds(self.request.node_id())
    }

    /// The ranges of offsets that the point is known to lack, described. Only [`Self::prepare_with_gaps`] finds all.
    #[must_use]
    pub fn gaps(&self) -> Vec<String> {
        self.source.describe_gaps()
    }

    /// Fails as [`Self::run`] would because of the known gaps.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn check_gaps(&self) -> Result<(), Error> {
        self.source
            .gaps
            .error
            .clone()
            .filter(|_| !self.allows_gaps)
            .map_or(Ok(()), |error| Err(error.into()))
    }

    /// Describes the offsets that an error of this restore costs, if it is about a lost object with records.
    #[boxed]
    pub async fn lost_offsets(&self, error: &Error) -> Option<String> {
        let Error::Store(error) = error else { return None };
        if self.source.gaps.error.as_ref() == Some(error) {
            return gaps::summary(self.gaps().into_iter());
        }
        let replicas = self.source.replicas(&self.metadata, self.request.node_id());
        seed::locate(&replicas, &index::Index::new(self.source.catalog.store().clone()), error)
            .await
    }

    /// How many of [`Summary::bytes`] are restored.
    #[must_use]
    pub fn done_bytes(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// Writes the directory. After a failure or an interruption, the same request resumes.
    ///
    /// # Errors
    /// [`Error`].
    #[boxed]
    pub async fn run(&self) -> Result<(), Error> {
        self.check_gaps()?;
        if let Some(root) = &self.target {
            root.check().await?;
            root.for_cluster(&self.summary.cluster_id).create_directory().await?;
        }
        marker::write(&self.request, &self.summary.plan)?;
        let config = self.request.node.clone();
        let (engine, disk) = spawn_blocking(move || open(&config)).await.map_err(failed)??;
        let written = self.write(&engine, disk).await;
        let close = move || {
            let flushed = engine.flush();
            engine.close().and(flushed)
        };
        // After a failed write, this has the cause.
        spawn_blocking(close).await.map_err(failed)?.map_err(failed)?;
        written?;
        // The next restore, however soon, then gets higher leader epochs.
        let wait_ms = succession::same_term_ms(self.started_ms, jangbu_broker::now_ms());
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        marker::remove(&self.request.node.data)
    }

    async fn write(&self, engine: &Engine, disk: Disk) -> Result<(), Error> {
        let store = self.target.as_ref().map(|root| root.for_cluster(&self.summary.cluster_id));
        let memory = u32::try_from(Sizes::of(&self.request.node).memory).unwrap_or(u32::MAX);
        let seeder = Seeder {
            source: index::Index::new(self.source.catalog.store().clone()),
            point: Arc::clone(&self.source.point),
            term: self.metadata.last_term,
            later_groups: Arc::clone(&self.source.later_groups),
            started_ms: Some(self.started_ms),
            tier: store.map(|store| Tier { store, birth: 0, salt: 0 }),
            keeps_producers: true,
            broker: self.request.node_id(),
            engine: engine.clone(),
            disk: Arc::new(disk),
            memory_bytes: memory.min(READ_AHEAD_BYTES_MAX),
            done: Arc::clone(&self.done),
        };
        match seeder.seed(self.source.replicas(&self.metadata, seeder.broker)).await {
            Err(seed::Error::Store(error)) => return Err(error.into()),
            Err(error) if seeder.disk.is_pressed() => {
                return Err(failed(format!(
                    "{error}; free some space, and run the same command to resume"
                )));
            }
            seeded => seeded.map_err(failed)?,
        }
        self.write_metadata(engine).map_err(failed)?;
        self.write_identity(engine).map_err(failed)
    }

    fn write_metadata(&self, engine: &Engine) -> std::io::Result<()> {
        let log = engine.log(METADATA, RetentionClass::from_retention_ms(-1));
        let (log, term) = (log.map_err(std::io::Error::other)?, self.metadata.last_term);
        let members: Vec<_> = self.metadata.brokers.keys().copied().map(replica_id).collect();
        let voters = &members[..voter_count(members.len())];
        force::raise_term(&log, replica_id(self.request.node_id()), term)?;
        force::install(&log, (term, Index(1)), (voters, &members), self.metadata.encode().into())
    }

    fn write_identity(&self, engine: &Engine) -> Result<(), super::Error> {
        let (directory, config) = (Directory::open(engine.clone())?, &self.request.node);
        let (node, cluster_id) = (self.request.node_id(), self.summary.cluster_id.clone());
        engine.set_node_value(super::store::RESTORE_ID, &directory.id)?;
        if let Role::Member(nodes) = config.role()? {
            return directory.settle(&Standing { node, cluster_id, voters: Vec::new(), nodes });
        }
        // This stores the node id.
        directory.standing(config, &Role::Alone)?;
        directory.set_cluster_id(&cluster_id)
    }
}

fn open(config: &Config) -> Result<(Engine, Disk), Error> {
    let options = parts::engine_options(config, &Sizes::of(config)).map_err(failed)?;
    // A failure also fails every later write, and closing.
    let engine = Engine::open(&config.data, options, Arc::new(|_| {})).map_err(failed)?;
    let disk = parts::open_disk(config, &Sizes::of(config), engine.clone());
    Ok((engine, disk))
}

/// Using a plan twice would give two clusters the same objects. The plan's other nodes may have started already.
async fn check_unused(root: &Store, id: &str, node: i32) -> Result<(), Error> {
    // A store that does not exist yet cannot be listed. Any other failure shows at its next use.
    let exists = root.clusters().await.is_ok_and(|ids| ids.iter().any(|found| found == id));
    if !exists {
        return Ok(());
    }
    let (store, claim) = (root.for_cluster(id), super::store::claim_name(node));
    let claims = store.list(names::RESTORED).await?;
    // Points are no obstacle if their writers have claims: the nodes without one are then no majority.
    if claims.iter().any(|object| object.name == claim)
        || claims.is_empty() && !catalog::sequences(&store).await?.is_empty()
    {
        return Err(failed(format!(
            "cluster {id} of this plan has already run; start this node in a new directory \
             to replicate from the others, or omit --plan to restore another cluster"
        )));
    }
    Ok(())
}

fn check_space(config: &Config, summary: &Summary) -> Result<(), Error> {
    let dir = std::path::absolute(&config.data).map_err(failed)?;
    let existing = dir.ancestors().find(|dir| dir.exists()).unwrap_or(&dir);
    let found = volume(existing).map_err(failed)?;
    let (free, reserve) =
        (found.free, disk::sizing(config, &Sizes::of(config)).reserve_bytes(found.total));
    let needed = (summary.bytes - summary.tiered_bytes).saturating_add(reserve);
    if summary.resumes || !found.is_limited() || needed <= free {
        return Ok(());
    }
    Err(failed(format!(
        "{} has {} MiB free, but needs at least {} MiB, including a reserve of {} MiB \
         (--disk-reserve); use a larger disk or more nodes, or \
         --object-store to keep tiered records off the disk",
        dir.display(),
        free >> 20,
        needed.div_ceil(1 << 20),
        reserve >> 20
    )))
}
