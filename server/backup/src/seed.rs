//! Builds a broker's replicas from a restore point, for the restore of a cluster or of a topic.
//!
//! Invariants:
//! - All replicas of a partition get the same log.
//! - Running it again resumes. An unfinished log is a valid prefix, which a learner may keep.
//!
//! Not here: the entries of the log (`server/replication/src/partition/seed.rs`).

pub mod gaps;
mod packs;

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_base::platform::spawn_blocking;
use jangbu_base::resources::disk::{Disk, Grant, Priority, RETRY};
use jangbu_controller::{Topic, replica_id};
use jangbu_coordinator::restore::{LaterGroups, epilogue};
use jangbu_engine::batch::HEADER_BYTES;
use jangbu_engine::rules::succession;
use jangbu_engine::{Engine, Offset, PartitionId, PartitionLog, Term};
use jangbu_remote::Store;
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::index::{self, CopyTarget, Index};
use jangbu_remote::proto::extent::Kind;
use jangbu_remote::proto::{Chain, Extent, Gap, Point};
use jangbu_remote::scan::scan;
use jangbu_remote::section::{Batch, SectionIndex};
use jangbu_replication::partition::{Seed, SeedPlan};
use jangbu_replication::retention;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use uuid::Uuid;

use self::packs::Sections;
use crate::upload::chain::{final_end, stored_bytes};

const PARALLEL_MAX: usize = 64;
/// So many large partitions share the memory.
const SCANS: u32 = 4;
/// So much of the end of a remote tier is read for the producers that may retry.
const RECALLED_BYTES: u64 = 16 << 20;
/// How long a write waits for disk space before the restore fails.
const SPACE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] jangbu_remote::Error),
    /// The disk is full or has failed, or the chain is no log.
    #[error("cannot restore {partition}: {reason}")]
    Local { partition: String, reason: String },
}

/// One log to build.
#[derive(Clone)]
pub struct Replica {
    topic: Arc<Topic>,
    number: usize,
    /// Its partition in the point.
    source: Key,
    chain: Arc<Chain>,
    /// The offsets that it lacks, in order.
    pub gaps: Vec<Gap>,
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
            let source = Key { topic_id: source, partition };
            let chain = catalog.chains().get(&source);
            Self {
                topic: Arc::clone(topic),
                number,
                source,
                chain: chain.cloned().unwrap_or_default(),
                gaps: Vec::new(),
                log: None,
            }
        })
        .collect()
    }

    pub fn group(&self) -> PartitionId {
        self.topic.partitions[self.number].group
    }

    pub fn key(&self) -> Key {
        Key { topic_id: self.topic.id, partition: i32::try_from(self.number).unwrap_or(i32::MAX) }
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
        if self.topic.extra.tiering.enabled { index::sealed(&self.chain.extents) } else { &[] }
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

/// Describes the offsets of `replicas` in the object that `error` is about.
pub async fn locate(
    replicas: &[Replica],
    source: &Index,
    error: &jangbu_remote::Error,
) -> Option<String> {
    let (name, mut found) = (source.store().damaged_name(error)?, Vec::new());
    for replica in replicas {
        if let Some(Extent { start, end, .. }) = source.locate(&replica.chain.extents, name).await {
            let gap = Gap { partition: replica.key().partition, start, end, epoch: 0 };
            found.push(gaps::describe(&replica.topic.name, &gap));
        }
    }
    gaps::summary(found.into_iter())
}

/// Where the segments of tiered topics are copied to; see [`CopyTarget`].
pub struct Tier {
    pub store: Store,
    pub birth: u64,
    pub salt: u64,
}

/// What the replicas of a restore share. Everything before `broker` must be the same on all brokers.
pub struct Seeder {
    pub source: Index,
    pub point: Arc<Point>,
    /// Above every leader epoch in the point.
    pub term: Term,
    pub later_groups: Arc<LaterGroups>,
    /// When the restore began. Without it the logs get no gap, as on the brokers of release 0.5.0.
    pub started_ms: Option<i64>,
    /// Without it, tiered records become local.
    pub tier: Option<Tier>,
    /// See [`SeedPlan::keeps_producers`].
    pub keeps_producers: bool,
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
        let remote = self.copy_tiered().await?;
        let mut seed = self.open(remote.clone()).await?;
        if seeder.keeps_producers && !remote.is_empty() {
            seed = Box::pin(self.recall(seed, &remote, &memory)).await?;
        }
        let offsets = seed.wanted()..chain.end;
        let (mut leaves, mut start) = (Vec::new(), offsets.start);
        for gap in self.replica.gaps.iter().filter(|gap| gap.end > offsets.start) {
            leaves.extend(seeder.source.leaves(&chain.extents, start..gap.start).await?);
            leaves.push(blank(gap));
            start = gap.end;
        }
        leaves.extend(seeder.source.leaves(&chain.extents, start..chain.end).await?);
        self.count(self.left.load(Ordering::Relaxed).saturating_sub(stored_bytes(&leaves)));
        let loaded = leaves.split_off(leaves.len().saturating_sub(sections.len()));
        for run in leaves.chunk_by(|left, right| !is_blank(left) && !is_blank(right)) {
            seed = match run {
                [lost] if is_blank(lost) => Box::pin(self.skip(seed, lost)).await?,
                _ => self.download(seed, run, offsets.clone(), &memory).await?,
            };
        }
        if !loaded.is_empty() {
            let store = seeder.source.store().clone();
            let decode = move || Ok(packs::decode(&store, sections, &offsets));
            seed = self.push(seed, self.replica.blocking(decode).await??).await?;
        }
        self.finish(seed).await?;
        self.count(u64::MAX);
        Ok(())
    }

    /// Waits for the memory to read `leaves`, and returns its size.
    async fn reserve<'a>(
        &self,
        leaves: &[Extent],
        memory: &'a Semaphore,
    ) -> (Option<SemaphorePermit<'a>>, usize) {
        let bytes = u32::try_from(leaves.iter().map(packs::memory_bytes).sum::<u64>());
        let bytes = bytes.unwrap_or(u32::MAX).min(self.seeder.memory_bytes / SCANS);
        (memory.acquire_many(bytes).await.ok(), bytes as usize)
    }

    async fn download(
        &self,
        mut seed: Seed,
        leaves: &[Extent],
        offsets: Range<i64>,
        memory: &Semaphore,
    ) -> Result<Seed, Error> {
        let (_reserved, bytes) = self.reserve(leaves, memory).await;
        let mut chunks = scan(self.seeder.source.store(), leaves.to_vec(), offsets, bytes);
        while let Some(chunk) = chunks.try_next().await? {
            seed = self.push(seed, chunk.batches).await?;
            self.count(chunk.stored_bytes);
        }
        Ok(seed)
    }

    /// Reads the last of the records that stay in the store, for their producers.
    async fn recall(
        &self,
        mut seed: Seed,
        remote: &[Extent],
        memory: &Semaphore,
    ) -> Result<Seed, Error> {
        let Some(Tier { store, .. }) = &self.seeder.tier else { return Ok(seed) };
        let (index, mut leaves) = (Index::new(store.clone()), Vec::new());
        let mut end = remote.last().map_or(0, |last| last.end);
        while stored_bytes(&leaves) < RECALLED_BYTES && leaves.len() < index::FANOUT {
            let Some(leaf) = index.leaves(remote, end - 1..end).await?.pop() else { break };
            end = leaf.start;
            leaves.insert(0, leaf);
        }
        let (_reserved, bytes) = self.reserve(&leaves, memory).await;
        let mut chunks = scan(store, leaves, index::ALL, bytes);
        while let Some(chunk) = chunks.try_next().await? {
            seed.recall(&chunk.batches);
        }
        Ok(seed)
    }

    /// Fills lost offsets. The segment before them knows how the transactions that are open there have ended.
    async fn skip(&self, mut seed: Seed, lost: &Extent) -> Result<Seed, Error> {
        let (source, chain) = (&self.seeder.source, &self.replica.chain);
        let is_after_gap = self.replica.gaps.iter().any(|gap| gap.end == lost.start);
        let mut aborted = None;
        if lost.start <= final_end(chain)
            && !is_after_gap
            && let Some(before) =
                source.leaves(&chain.extents, lost.start - 1..lost.start).await?.pop()
        {
            aborted = Some(SectionIndex::load(source.store(), &before).await?.aborted.clone());
        }
        let (offsets, epoch) = (lost.start..lost.end, lost.last_epoch);
        self.replica
            .blocking(move || seed.skip(offsets, epoch, aborted.as_deref()).map(|()| seed))
            .await
    }

    async fn open(&self, remote: Vec<Extent>) -> Result<Seed, Error> {
        let Replica { topic, number, chain, log, .. } = &self.replica;
        let log = log.clone();
        let placed = &topic.partitions[*number];
        let plan =
            SeedPlan {
                chain: Arc::clone(chain),
                remote,
                replica: replica_id(self.seeder.broker),
                voters: placed.replicas(),
                term: self.seeder.term,
                keeps_producers: self.seeder.keeps_producers,
                is_mirror: topic.is_mirror(),
                lost: (self.replica.gaps.iter().map(|gap| gap.start..gap.end))
                    .filter(|_| self.seeder.started_ms.is_some())
                    .collect(),
                continues_at: self.seeder.started_ms.filter(|_| topic.skips_lost_offsets()).map(
                    |ms| succession::offset_after(Offset(chain.end.max(placed.gaps.end())), ms),
                ),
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
        let (key, gaps) = (self.replica.key().into(), &self.replica.gaps[..]);
        let across = gaps.iter().find(|gap| gap.start < end && end < gap.end);
        let end = across.map_or(end, |gap| gap.start);
        let mut extents = source.truncate(self.replica.tiered(), end).await?;
        index::trim_extents(&mut extents, chain.start);
        let progress = &|bytes| self.count(bytes);
        Ok(source
            .copy(
                &extents,
                CopyTarget {
                    store,
                    birth: *birth,
                    salt: *salt,
                    progress,
                    gaps: Some((&key, gaps)),
                },
            )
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

    /// Waits for free space, because recent writes count twice until they are flushed and measured.
    async fn admit(&self, bytes: u64) -> Result<Grant, Error> {
        let (disk, deadline) = (&self.seeder.disk, Instant::now() + SPACE_TIMEOUT);
        loop {
            match disk.admit(Priority::Records, bytes) {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY).await,
                admitted => return admitted.map_err(|shortage| self.replica.failed(shortage)),
            }
            disk.look();
        }
    }

    async fn finish(&self, seed: Seed) -> Result<(), Error> {
        let (mut point, later) =
            (Arc::clone(&self.seeder.point), Arc::clone(&self.seeder.later_groups));
        let now_ms = self.seeder.started_ms.unwrap_or(point.time_ms);
        if gaps::lacks_end(&point, self.replica.source) {
            // What is open at its end may be an earlier transaction of a committing producer, so it is aborted.
            Arc::make_mut(&mut point).committing.clear();
        }
        let (topic, number) = (Arc::clone(&self.replica.topic), self.replica.number);
        let finish = move || {
            seed.finish(&point, |log| epilogue((&topic, number), log, now_ms, (&point, &later)))
        };
        self.replica.blocking(finish).await
    }

    fn count(&self, bytes: u64) {
        let bytes = bytes.min(self.left.load(Ordering::Relaxed));
        self.left.fetch_sub(bytes, Ordering::Relaxed);
        self.seeder.done.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// An extent that stands for a gap.
fn blank(gap: &Gap) -> Extent {
    let (start, end, last_epoch, bytes) = (gap.start, gap.end, gap.epoch, HEADER_BYTES as u64);
    Extent { kind: Kind::Segment.into(), start, end, last_epoch, bytes, ..Extent::default() }
}

/// Whether it holds only a placeholder, as after `jangbu backup accept-loss`.
fn is_blank(leaf: &Extent) -> bool {
    leaf.kind() == Kind::Segment
        && leaf.bytes == HEADER_BYTES as u64
        && leaf.max_timestamp != jangbu_engine::batch::GAP_TIMESTAMP
}
