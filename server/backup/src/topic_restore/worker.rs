//! Seeds this broker's replicas of every pending topic restore, stores the positions of its groups, and reports to the metadata.
//!
//! An outage of the store or of the controller is waited out. Damage and a full disk end the restore.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use jangbu_base::platform;
use jangbu_boxed::boxed;
use jangbu_engine::Term;
use kafka_protocol::ResponseError;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use uuid::Uuid;

use super::positions::for_restore;
use crate::Backups;
use crate::seed::{self, Replica, Seeder, Tier, gaps};
use jangbu_base::resources::disk::Priority;
use jangbu_broker::Broker;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_controller::restores::{self, Positioned, Progress, Step, TopicRestore};
use jangbu_controller::{Data, Topic};
use jangbu_coordinator::groups::Coordinator;
use jangbu_remote::Store;
use jangbu_remote::catalog::{self, Catalog};
use jangbu_remote::index::Index;
use jangbu_remote::points::{self, PointId};
use jangbu_replication::retention;

/// A request is repeated for this long, before the work that is under way is dropped.
const STORE_PATIENCE: Duration = Duration::from_secs(30);
/// Between reports of progress, and between attempts.
const INTERVAL: Duration = Duration::from_secs(1);
/// The restores that seed at the same time, and how far each reads ahead.
const SEEDING_MAX: usize = 2;
const MEMORY_BYTES: u32 = 64 << 20;
/// To store the positions of a group that is committing, within an [`INTERVAL`].
const ATTEMPTS_MAX: u32 = 200;

/// Runs until the broker drains.
#[boxed]
pub async fn run(backups: Arc<Backups>, groups: Arc<Coordinator>) {
    let broker = Arc::clone(&backups.broker);
    let (mut changes, turns) = (broker.controller.changes(), Arc::new(Semaphore::new(SEEDING_MAX)));
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<Uuid, AbortHandle>::new());
    loop {
        let pending: Vec<_> =
            broker.controller.image().restores.pending.values().map(restores::id_of).collect();
        running.iter().filter(|(id, _)| !pending.contains(id)).for_each(|(_, task)| task.abort());
        running.retain(|id, _| pending.contains(id));
        while tasks.try_join_next().is_some() {}
        for id in pending {
            let (broker, groups) = (Arc::clone(&broker), Arc::clone(&groups));
            let worker = Worker {
                broker,
                backups: Arc::clone(&backups),
                groups,
                id,
                turns: Arc::clone(&turns),
            };
            running.entry(id).or_insert_with(|| tasks.spawn(platform::task(worker.run())));
        }
        if !matches!(broker.draining.run_until_cancelled(changes.changed()).await, Some(Ok(()))) {
            return tasks.shutdown().await;
        }
    }
}

enum Stop {
    Retry(String),
    Fail(String),
    /// A failure because of this object, which the backup's findings must have too.
    Damage(jangbu_remote::Error, String),
}

impl From<jangbu_remote::Error> for Stop {
    fn from(error: jangbu_remote::Error) -> Self {
        match error {
            jangbu_remote::Error::Unavailable { .. } | jangbu_remote::Error::Withheld { .. } => {
                Self::Retry(error.to_string())
            }
            _ if error.is_damage() => Self::Damage(error.clone(), error.to_string()),
            _ => Self::Fail(error.to_string()),
        }
    }
}

impl From<seed::Error> for Stop {
    fn from(error: seed::Error) -> Self {
        match error {
            seed::Error::Store(error) => error.into(),
            local => Self::Fail(local.to_string()),
        }
    }
}

impl From<jangbu_controller::Error> for Stop {
    fn from(error: jangbu_controller::Error) -> Self {
        Self::Retry(error.to_string())
    }
}

impl From<jangbu_engine::Error> for Stop {
    fn from(error: jangbu_engine::Error) -> Self {
        Self::Fail(error.to_string())
    }
}

struct Worker {
    broker: Arc<Broker>,
    backups: Arc<Backups>,
    groups: Arc<Coordinator>,
    id: Uuid,
    turns: Arc<Semaphore>,
}

impl Worker {
    /// Is aborted when the restore ends.
    async fn run(self) {
        let mut attempts = 0_u64;
        loop {
            let advanced = self.advance().await;
            // First, because the failure aborts this task.
            if let (Err(Stop::Damage(error, _)), Some(store)) = (&advanced, &self.broker.store) {
                self.backups.report_unreadable(store, error).await;
            }
            match advanced {
                Ok(()) => {}
                Err(_) if self.broker.is_stopping() => {}
                Err(Stop::Retry(error)) => {
                    attempts += 1;
                    if attempts.is_power_of_two() {
                        jangbu_log::warn!(%error, topic = %self.id, "topic restore is delayed; retrying");
                    }
                }
                Err(Stop::Fail(error) | Stop::Damage(_, error)) => {
                    let reason = format!("{error} (reported by broker {})", self.broker.id());
                    jangbu_log::error!(%error, topic = %self.id, "topic restore failed");
                    while self.submit(Step::Failure(reason.clone())).await.is_err() {
                        sleep(INTERVAL).await;
                    }
                }
            }
            sleep(INTERVAL).await;
        }
    }

    async fn submit(&self, step: Step) -> Result<(), Stop> {
        Ok(self.broker.controller.restore_topic(self.id, step).await?)
    }

    fn read<T>(&self, read: impl FnOnce(&Data, &TopicRestore) -> T) -> Result<T, Stop> {
        let image = self.broker.controller.image();
        let restore = image.restores.get(self.id);
        Ok(read(&image, restore.ok_or(jangbu_controller::Error::UnknownTopic)?))
    }

    async fn advance(&self) -> Result<(), Stop> {
        let own = self.broker.id();
        if let Some(lost) = self.read(lost_broker)? {
            return Err(Stop::Fail(format!("broker {lost} was removed or has lost its disk")));
        }
        Box::pin(self.position()).await?;
        if self.read(|image, restore| is_due(image, restore, own))? {
            fail::fail_point!(
                "topic-restore-of-held",
                self.broker.controller.image().restores.reserves("held"),
                |_| Ok(())
            );
            return self.seed().await;
        }
        // The last broker that it waited for has died.
        let last_report = |image: &Data, restore: &TopicRestore| {
            restore.progress.get(&own).copied().filter(|_| image.is_restored(restore))
        };
        match self.read(last_report)? {
            Some(report) => self.submit(Step::Progress(report)).await,
            None => Ok(()),
        }
    }

    fn store(&self) -> Result<Store, Stop> {
        let store = self.broker.store.as_ref().map(|store| store.patient(STORE_PATIENCE));
        store.ok_or_else(|| Stop::Fail("no object store is configured".to_owned()))
    }

    /// Stores the positions of the groups that this broker coordinates, so that a running consumer finds them with the topic.
    async fn position(&self) -> Result<(), Stop> {
        let mut shards = self.groups.led_shards();
        self.read(|_, restore| shards.retain(|shard| restore.unpositioned.contains(shard)))?;
        if shards.is_empty() {
            return Ok(());
        }
        let (restore, topic) =
            self.read(|image, r| (r.clone(), Arc::new(image.restored_topic(r))))?;
        let count = self.broker.topic(OFFSETS_TOPIC).map_or(0, |it| it.partitions.len());
        let source = Uuid::from_slice(&restore.source_id).unwrap_or_default();
        let (store, readers) = (self.store()?, self.groups.known_readers(&topic.name, source));
        let found = match for_restore(&store, &restore, (&shards, count), readers).await {
            Err(error) if error.is_damage() => {
                return Err(Stop::Damage(
                    error.clone(),
                    format!(
                        "cannot read the groups' positions: {error}; restore without them (--no-positions), and reset the groups"
                    ),
                ));
            }
            found => found?,
        };
        for ((group, is_share), offsets) in &found {
            let mut attempts = 0;
            while let Err(code) =
                self.groups.restore_positions((group, *is_share), &topic, offsets).await
            {
                attempts += 1;
                // A commit of the group's other topics is in flight.
                if code != ResponseError::CoordinatorLoadInProgress || attempts == ATTEMPTS_MAX {
                    return Err(Stop::Retry(format!(
                        "cannot store the positions of {group}: {code}"
                    )));
                }
                sleep(INTERVAL / ATTEMPTS_MAX).await;
            }
        }
        self.submit(Step::Positioned(Positioned { shards: shards.into_iter().collect() })).await
    }

    async fn seed(&self) -> Result<(), Stop> {
        let (broker, _turn) = (&self.broker, self.turns.acquire().await);
        broker.controller.linearize().await.map_err(jangbu_controller::Error::from)?;
        let store = &self.store()?;
        let (restore, topic) =
            self.read(|image, r| (r.clone(), Arc::new(image.restored_topic(r))))?;
        let source = Uuid::from_slice(&restore.source_id).unwrap_or_default();
        let catalog = Catalog::load_at(store, restore.manifest).await?;
        let catalog =
            jangbu_remote::rebuild::catalog(catalog, &|key| key.topic_id == source).await?;
        let mut replicas = Replica::of(&topic, broker.id(), &catalog, source);
        drop(catalog);
        for replica in &mut replicas {
            let partition = replica.key().partition;
            replica.gaps.extend(restore.gaps.iter().filter(|gap| gap.partition == partition));
        }
        let report = Progress {
            broker: broker.id(),
            generation: broker.controller.image().generation(broker.id()),
            total: replicas.iter().map(Replica::stored_bytes).sum(),
            ..Progress::default()
        };
        // Before any log exists, so that a salvaged one is noticed.
        self.submit(Step::Progress(report)).await?;
        let seeder = self.seeder(store, &restore).await?;
        let replicas = self.open(&topic, replicas).await?;
        let logs: Vec<_> = replicas.iter().filter_map(|replica| replica.log.clone()).collect();
        let seeded = tokio::select! {
            biased;
            seeded = seeder.seed(replicas.clone()) => seeded,
            never = self.keep_reporting(report, &seeder.done) => match never {},
        };
        match seeded {
            Err(seed::Error::Store(error)) if error.is_damage() => {
                let lost = seed::locate(&replicas, &seeder.source, &error).await;
                return Err(Stop::Damage(error.clone(), gaps::advice(&error, lost)));
            }
            seeded => seeded?,
        }
        let finishing: Vec<_> =
            logs.into_iter().map(|log| broker.replicas.finish_seeding(log)).collect();
        try_join_all(finishing).await?;
        self.submit(Step::Progress(Progress { done: report.total, seeded: true, ..report })).await
    }

    async fn seeder(&self, store: &Store, restore: &TopicRestore) -> Result<Seeder, Stop> {
        if restore.birth.is_none() {
            // The floor stays at or below any version that was the newest while the restore is pending.
            let newest = catalog::sequences(store).await?.pop().unwrap_or(restore.manifest);
            self.submit(Step::Birth(newest)).await?;
        }
        let birth =
            self.read(|_, restore| restore.birth)?.ok_or(jangbu_controller::Error::Stale)?;
        let point = PointId { manifest: restore.manifest, time_ms: restore.time_ms };
        Ok(Seeder {
            point: Arc::new(points::load(store, point).await?),
            source: Index::new(store.clone()),
            term: Term(restore.term.saturating_add(1)),
            later_groups: Arc::default(),
            started_ms: restore.started_ms,
            tier: Some(Tier { store: store.clone(), birth, salt: self.id.as_u64_pair().0 }),
            keeps_producers: restore.keeps_producers,
            broker: self.broker.id(),
            engine: self.broker.engine.clone(),
            disk: Arc::clone(&self.broker.disk),
            memory_bytes: MEMORY_BYTES,
            done: Arc::default(),
        })
    }

    /// The incomplete replicas with their logs, unless they would fill the disk.
    async fn open(&self, topic: &Topic, mut replicas: Vec<Replica>) -> Result<Vec<Replica>, Stop> {
        let needed: u64 = replicas
            .iter()
            .filter(|replica| self.broker.engine.replica(replica.group()).is_none())
            .map(|replica| replica.stored_bytes().saturating_sub(replica.tiered_bytes()))
            .sum();
        let free_bytes = self.broker.disk.room(Priority::Records);
        if needed > free_bytes {
            let (needed, free_bytes) = (needed.div_ceil(1 << 20), free_bytes >> 20);
            return Err(Stop::Fail(format!(
                "it needs {needed} MiB of disk space, but {free_bytes} MiB are available"
            )));
        }
        let class = retention::class(&retention::local(&topic.settings, &topic.extra));
        for replica in &mut replicas {
            replica.log = self.broker.replicas.begin_seeding(replica.group(), class).await?;
        }
        replicas.retain(|replica| replica.log.is_some());
        Ok(replicas)
    }

    async fn keep_reporting(&self, mut report: Progress, done: &AtomicU64) -> Infallible {
        loop {
            sleep(INTERVAL).await;
            let next = Progress { done: done.load(Ordering::Relaxed), ..report };
            if next != report && self.submit(Step::Progress(next)).await.is_ok() {
                report = next;
            }
        }
    }
}

/// A broker that can no longer complete its replicas.
fn lost_broker(image: &Data, restore: &TopicRestore) -> Option<i32> {
    restores::brokers(restore).into_iter().find(|id| {
        !image.brokers.contains_key(id)
            || restore.progress.get(id).is_some_and(|told| told.generation != image.generation(*id))
    })
}

/// Whether `broker` should seed now. The lowest live broker of a tiered partition goes first, so
/// that the others find its segments copied.
fn is_due(image: &Data, restore: &TopicRestore, broker: i32) -> bool {
    if image.has_seeded(restore, broker) || !restores::brokers(restore).contains(&broker) {
        return false;
    }
    let topic = image.restored_topic(restore);
    let own = topic.partitions.iter().filter(|placed| placed.brokers.contains(&broker));
    let mut copiers =
        own.filter_map(|p| p.brokers.iter().copied().filter(|id| image.lives(*id)).min());
    !topic.extra.tiering.enabled || copiers.all(|id| id >= broker || image.has_seeded(restore, id))
}
