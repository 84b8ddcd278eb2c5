//! Builds a broker's replicas from a restore point, for the restore of a cluster or of a topic.
//!
//! Invariants:
//! - All replicas of a partition get the same log.
//! - Running it again resumes. An unfinished log is a valid prefix, which a learner may keep.
//!
//! Not here: the entries of the log (`server/replication/src/partition/seed.rs`).

mod packs;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_base::platform::spawn_blocking;
use jangbu_base::resources::disk::{Disk, Grant, Priority, RETRY};
use jangbu_controller::{Topic, replica_id};
use jangbu_coordinator::restore::epilogue;
use jangbu_engine::{Engine, PartitionId, PartitionLog, Term};
use jangbu_remote::Store;
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::index::{self, CopyTarget, Index};
use jangbu_remote::proto::{Chain, Extent, Point};
use jangbu_remote::scan::scan;
use jangbu_remote::section::Batch;
use jangbu_replication::partition::{Seed, SeedPlan};
use jangbu_replication::retention;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use uuid::Uuid;

use self::packs::Sections;
use crate::upload::chain::stored_bytes;

const PARALLEL_MAX: usize = 64;
/// So many large partitions share the memory.
const SCANS: u32 = 4;
/// How long a write waits for disk space before the restore fails.
const ROOM_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] jangbu_remote::Error),
    /// The disk is full or has failed, or the chain is no log.
    #[error("cannot restore {partition}: {reason}")]
    Local { partition: String, reason: String },
}

/// One log to build.
pub struct Replica {
    topic: Arc<Topic>,
    number: usize,
    chain: Arc<Chain>,
    /// A running broker opens it beforehand, so that a late seeder cannot reach a running replica.
    pub log: Option<PartitionLog>,
}

impl Replica {
    /// The replicas of `topic` on `broker`. `source` is the topic's id in `catalog`.
    pub fn of(topic: &Arc<Topic>, broker: i32, catalog: &Catalog, source: Uuid) -> Vec<Self> {
        let numbers = (0..topic.partitions.len()).zip(0..);
        let here =
            numbers.filter(|(number, _)| topic.partitions[*number].brokers.contains(&broker));
        here.map(|(number, partition)| {
            let chain = catalog.chains().get(&Key { topic_id: source, partition });
            Self {
                topic: Arc::clone(topic),
                number,
                chain: chain.cloned().unwrap_or_default(),
                log: None,
            }
        })
        .collect()
    }

    pub fn group(&self) -> PartitionId {
        self.topic.partitions[self.number].group
    }

    /// What it adds to [`Seeder::done`].
    pub fn stored_bytes(&self) -> u64 {
        stored_bytes(&self.chain.extents)
    }

    /// The part of [`Self::stored_bytes`] that a [`Seeder::tier`] keeps off the disk, about.
    pub fn tiered_bytes(&self) -> u64 {
        stored_bytes(self.tiered())
    }

    fn tiered(&self) -> &[Extent] {
        let is_raw = self.chain.compacted_end <= self.chain.start;
        if self.topic.extra.tiering.enabled && is_raw {
            index::sealed(&self.chain.extents)
        } else {
            &[]
        }
    }

    fn failed(&self, reason: impl ToString) -> Error {
        let partition = format!("{}-{}", self.topic.name, self.number);
        Error::Local { partition, reason: reason.to_string() }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        spawn_blocking(work).await.map_err(|e| self.failed(e))?.map_err(|e| self.failed(e))
    }
}

/// Where the segments of tiered topics are copied to; see [`CopyTarget`].
pub struct Tier {
    pub store: Store,
    pub birth: u64,
    pub salt: u64,
}

/// What the replicas of a restore share. `point`, `term`, `now_ms` and `tier` must be the same on all brokers.
pub struct Seeder {
    pub source: Index,
    pub point: Arc<Point>,
    /// Above every leader epoch in the point.
    pub term: Term,
    /// When the restore began. Only internal topics use it.
    pub now_ms: i64,
    /// Without it, tiered records become local.
    pub tier: Option<Tier>,
    pub broker: i32,
    pub engine: Engine,
    pub disk: Arc<Disk>,
    /// For reading ahead.
    pub memory_bytes: u32,
    /// Stored bytes that are restored, including those of earlier attempts.
    pub done: Arc<AtomicU64>,
}

impl Seeder {
    /// Builds the logs, which are durable with the engine's next sync.
    pub fn seed(&self, mut replicas: Vec<Replica>) -> BoxFuture<'_, Result<(), Error>> {
        // Packs have their sections in this order.
        replicas.sort_by_key(|replica| replica.topic.partitions[replica.number].group);
        let memory = Arc::new(Semaphore::new(self.memory_bytes as usize));
        let waves = stream::iter(packs::waves(replicas, (self.memory_bytes / SCANS).into()));
        let loaded = waves.then(|wave| packs::load(self.source.store().clone(), wave));
        let jobs = loaded.map_ok(|wave| stream::iter(wave).map(Ok::<_, Error>)).try_flatten();
        Box::pin(jobs.try_for_each_concurrent(PARALLEL_MAX, move |(replica, sections)| {
            let job = Job { seeder: self, left: replica.stored_bytes().into(), replica };
            job.run(sections, Arc::clone(&memory))
        }))
    }
}

struct Job<'a> {
    seeder: &'a Seeder,
    replica: Replica,
    /// Stored bytes that are not counted as done yet.
    left: AtomicU64,
}

impl Job<'_> {
    async fn run(self, sections: Sections, memory: Arc<Semaphore>) -> Result<(), Error> {
        let (seeder, chain) = (self.seeder, &self.replica.chain);
        let mut seed = self.open().await?;
        let offsets = seed.wanted()..chain.end;
        let mut leaves = seeder.source.leaves(&chain.extents, offsets.clone()).await?;
        self.count(self.left.load(Ordering::Relaxed).saturating_sub(stored_bytes(&leaves)));
        let loaded = leaves.split_off(leaves.len().saturating_sub(sections.len()));

        let bytes = u32::try_from(leaves.iter().map(packs::memory_bytes).sum::<u64>());
        let bytes = bytes.unwrap_or(u32::MAX).min(seeder.memory_bytes / SCANS);
        let reserved = memory.acquire_many(bytes).await;
        let mut chunks = scan(seeder.source.store(), leaves, offsets.clone(), bytes as usize);
        while let Some(chunk) = chunks.try_next().await? {
            seed = self.push(seed, chunk.batches).await?;
            self.count(chunk.stored_bytes);
        }
        drop(reserved);
        if !loaded.is_empty() {
            let store = seeder.source.store().clone();
            let decode = move || Ok(packs::decode(&store, sections, &offsets));
            seed = self.push(seed, self.replica.blocking(decode).await??).await?;
        }
        self.finish(seed).await?;
        self.count(u64::MAX);
        Ok(())
    }

    async fn open(&self) -> Result<Seed, Error> {
        let Replica { topic, number, chain, log } = &self.replica;
        let log = log.clone();
        let placed = &topic.partitions[*number];
        let plan = SeedPlan {
            chain: Arc::clone(chain),
            remote: self.copy_tiered().await?,
            replica: replica_id(self.seeder.broker),
            voters: placed.replicas(),
            term: self.seeder.term,
        };
        let class = retention::class(&retention::local(&topic.settings, &topic.extra));
        let (engine, group, keyed) =
            (self.seeder.engine.clone(), placed.group, topic.settings.keyed());
        let open = move || {
            let log = log.map_or_else(|| engine.log(group, class), Ok).map_err(io::Error::other)?;
            if keyed {
                log.set_keyed(true).map_err(io::Error::other)?;
            }
            Seed::open(log, plan)
        };
        self.replica.blocking(open).await
    }

    /// Copies the segments that list all their aborted transactions, and returns the extents of the copies.
    async fn copy_tiered(&self) -> Result<Vec<Extent>, Error> {
        let Some(Tier { store, birth, salt }) = &self.seeder.tier else { return Ok(Vec::new()) };
        let (source, chain) = (&self.seeder.source, &self.replica.chain);
        let provisional = chain.upload.as_ref().and_then(|upload| upload.provisional_start);
        let end = chain.stable.min(provisional.unwrap_or(chain.end));
        let mut extents = source.truncate(self.replica.tiered(), end).await?;
        index::trim_extents(&mut extents, chain.start);
        let progress = &|bytes| self.count(bytes);
        Ok(source
            .copy(&extents, CopyTarget { store, birth: *birth, salt: *salt, progress })
            .await?)
    }

    async fn push(&self, mut seed: Seed, batches: Vec<Batch>) -> Result<Seed, Error> {
        let (disk, keyed) = (Arc::clone(&self.seeder.disk), self.replica.topic.settings.keyed());
        let measure = move || {
            Ok((
                batches.iter().map(|batch| disk.cost_of(&batch.stored, keyed)).sum::<u64>(),
                batches,
            ))
        };
        let (bytes, batches) = self.replica.blocking(measure).await?;
        let _grant = self.admit(bytes).await?;
        self.replica.blocking(move || seed.push(batches).map(|()| seed)).await
    }

    /// Waits for room, because recent writes count twice until they are flushed and measured.
    async fn admit(&self, bytes: u64) -> Result<Grant, Error> {
        let (disk, deadline) = (&self.seeder.disk, Instant::now() + ROOM_TIMEOUT);
        loop {
            match disk.admit(Priority::Records, bytes) {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY).await,
                admitted => return admitted.map_err(|shortage| self.replica.failed(shortage)),
            }
            disk.look();
        }
    }

    async fn finish(&self, seed: Seed) -> Result<(), Error> {
        let (point, now_ms) = (Arc::clone(&self.seeder.point), self.seeder.now_ms);
        let topic = Arc::clone(&self.replica.topic);
        let finish =
            move || seed.finish(&point, |log| epilogue(&topic.name, log, now_ms, &point.metadata));
        self.replica.blocking(finish).await
    }

    fn count(&self, bytes: u64) {
        let bytes = bytes.min(self.left.load(Ordering::Relaxed));
        self.left.fetch_sub(bytes, Ordering::Relaxed);
        self.seeder.done.fetch_add(bytes, Ordering::Relaxed);
    }
}
