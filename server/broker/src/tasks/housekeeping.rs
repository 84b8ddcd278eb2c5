//! What a node does from time to time: move log starts as retention says, give space back, and notice steps of the clock.
//!
//! Reclamation follows retention, and repeats while it makes progress. A pass that fails is tried again at the next.
//!
//! Not here: when a pass is due and how much is kept (the engine's `rules.rs`), which buckets can go (its `space.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jangbu_boxed::boxed;
use jangbu_controller::Topic;
use jangbu_engine::clock::monotonic_ms;
use jangbu_engine::rules::schedule::Schedule;
use jangbu_engine::{Engine, Index, Offset, PartitionId, ReclaimRules};
use jangbu_panics::sync::Mutex;
use tokio::task::JoinSet;

use super::aging::{Aging, is_misdated};
use crate::topics::mirror;
use crate::{Broker, now_ms};
use jangbu_base::platform::{self, spawn_blocking};
use jangbu_base::resources::background;
use jangbu_base::resources::pool::Pool;
use jangbu_replication::partition::Partition;
use jangbu_replication::retention::{self, Limits};

/// Partitions worked on at the same time.
const PARALLEL_MAX: usize = 16;
/// How often the task checks whether a pass is due.
const TICK: Duration = Duration::from_millis(250);

/// Runs until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    let both = async { tokio::join!(run_passes(&broker), follow_clock(&broker)) };
    broker.draining.run_until_cancelled(both).await;
}

/// Beside the passes, which can wait for long.
async fn follow_clock(broker: &Broker) {
    loop {
        tokio::time::sleep(TICK).await;
        if broker.engine.has_clock_stepped() {
            jangbu_log::warn!("the system clock was set, or the machine was suspended");
            if let Err(error) = blocking(broker, Engine::save_clock_history).await {
                jangbu_log::debug!(%error, "failed to save the steps of the clock");
            }
        }
    }
}

async fn run_passes(broker: &Arc<Broker>) {
    let period = Duration::from_millis(broker.config.retention_check_ms);
    let erase_deadline = Duration::from_millis(broker.config.erase_deadline_ms);
    let mut schedule = Schedule::new(period, erase_deadline);
    let (mut has_more, mut remote_expiry) = (true, JoinSet::new());
    let agings = Arc::new(Agings::default());
    let nice = || background::make_way(background::STORAGE_NICE);
    let reclaimer = Pool::new("reclaimer", 1, |pool| pool.on_thread_start(nice)).ok();
    tokio::time::sleep(period.min(TICK)).await;
    loop {
        let (stats, usage) = (broker.engine.stats(), broker.engine.disk_usage());
        let pressed = broker.disk.is_pressed();
        if schedule.is_expiry_due(&stats, &usage, pressed) {
            let begun = Instant::now();
            let (remote, local): (Vec<_>, Vec<_>) =
                broker.replicas.all().into_iter().partition(|one| one.has_remote_records());
            // These may wait for the object store, which must not delay the others.
            remote_expiry.try_join_next();
            if remote_expiry.is_empty() && !remote.is_empty() {
                let (broker, agings) = (Arc::clone(broker), Arc::clone(&agings));
                remote_expiry
                    .spawn(platform::task(async move { expire(&broker, remote, &agings).await }));
            }
            expire(broker, local, &agings).await;
            agings.lock().retain(|id, _| broker.replicas.get(*id).is_some_and(|one| one.leads()));
            if let Err(error) = broker.controller.trim_log().await {
                jangbu_log::debug!(%error, "metadata log purge failed; retrying at the next pass");
            }
            schedule.expired(begun, &stats);
            has_more = true;
        }
        if has_more || schedule.is_reclamation_due(&stats, &usage, pressed) {
            let begun = Instant::now();
            let reclaimer = reclaimer.as_ref().filter(|_| !pressed);
            has_more = reclaim(broker, reclaimer, pressed, erase_deadline).await.unwrap_or_else(|error| {
                jangbu_log::warn!(%error, "failed to reclaim disk space; retrying at the next pass");
                false
            });
            schedule.reclaimed(begun, &stats);
            broker.disk.look();
        }
        if !has_more {
            tokio::time::sleep(period.min(TICK)).await;
        }
    }
}

/// By led partition.
type Agings = Mutex<BTreeMap<PartitionId, Aging>>;

/// Moves the log start of those `partitions` that hold more than they may.
async fn expire(broker: &Broker, partitions: Vec<Arc<Partition>>, agings: &Agings) {
    let pressed = broker.disk.is_pressed();
    let mut tasks = JoinSet::new();
    for partition in partitions {
        let found = broker
            .controller
            .image()
            .partition(partition.id())
            .map(|(it, at)| (Arc::clone(it), at));
        let Some((topic, index)) = found else { continue };
        partition.set_class(retention::class(&retention::local(&topic.settings, &topic.extra)));
        let limits = retention::limits(&topic.retention_at(now_ms()), now_ms());
        let Some(limits) = limits.filter(|_| partition.leads()) else { continue };
        let slack_ms = retention::slack_ms(&topic.settings, &topic.extra);
        let aged = limits.expired_before_ms.and_then(|_| {
            let (end, age_ms) = (partition.bounds().high_watermark, topic.settings.retention_ms);
            agings.lock().entry(partition.id()).or_default().pass(monotonic_ms(), end, age_ms)
        });
        if tasks.len() >= PARALLEL_MAX {
            tasks.join_next().await;
        }
        tasks.spawn(platform::task(async move {
            expire_partition(&partition, (&topic, index), (limits, slack_ms), aged, pressed).await
        }));
    }
    tasks.join_all().await;
}

/// Below `aged`, the records have been committed for the retention time.
async fn expire_partition(
    partition: &Partition,
    (topic, index): (&Topic, usize),
    (limits, slack_ms): (Limits, i64),
    aged: Option<Offset>,
    pressed: bool,
) {
    let allowed = |start| if pressed { start } else { partition.holds.limit_retention(start) };
    let moved: Result<Option<Offset>, _> = async {
        let gaps = partition.gaps(&topic.partitions[index].gaps);
        let mut start = partition.expired_records(limits, slack_ms, &gaps).await?;
        let kept = start.unwrap_or_else(|| partition.bounds().log_start);
        if let Some(aged) = aged.filter(|aged| *aged > kept)
            && is_misdated(partition, &topic.settings, kept).await?
        {
            start = Some(aged);
        }
        let Some(start) = start else { return Ok(None) };
        let held = mirror::held_from(topic, index, partition, now_ms()).await?;
        let start = allowed(held.map_or(start, |held| held.min(start)));
        // A position in a gap stays valid until a record after the gap has expired.
        let before = gaps.iter().find(|gap| gap.start < start.0 && start.0 <= gap.end);
        partition.set_log_start(before.map_or(start, |gap| Offset(gap.start))).await.map(Some)
    }
    .await;
    match moved {
        Ok(Some(start)) => {
            jangbu_log::debug!(partition = %partition.id(), %start, "retention advanced the log start offset");
        }
        Ok(None) => {}
        Err(error) => {
            jangbu_log::debug!(partition = %partition.id(), %error, "retention failed; will retry");
        }
    }
}

/// One step of freeing what lies below log starts or belongs to deleted topics. Returns whether more can be done at once.
///
/// It copies and compresses on `reclaimer`, if there is one.
async fn reclaim(
    broker: &Arc<Broker>,
    reclaimer: Option<&Pool>,
    pressed: bool,
    erase_deadline: Duration,
) -> jangbu_engine::Result<bool> {
    let named = move |engine: &Engine| Ok((engine.forgettable(pressed)?, engine.erasable()));
    let (forgettable, erasable) = blocking(broker, named).await?;
    purge(broker, forgettable, pressed).await;
    purge(broker, erasable, true).await;
    let (owner, engine) = (Arc::downgrade(broker), broker.engine.clone());
    let step = move || {
        let room = &|| owner.upgrade().map_or(0, |broker| broker.disk.reclaim_room());
        let replica = |id| owner.upgrade()?.replicas.get(id);
        let last_stable = &|id| replica(id).map_or(Offset(0), |partition| partition.last_stable());
        let has_more =
            engine.reclaim(&ReclaimRules { pressed, erase_deadline, room, last_stable })?;
        engine.merge_small_files().map(|()| has_more)
    };
    let working = match reclaimer {
        Some(pool) => pool.spawn(step),
        None => spawn_blocking(step),
    };
    working.await.unwrap_or(Err(jangbu_engine::Error::Closed))
}

/// Purges logs. Unless that `is_urgent`, entries are kept for replicas that lag.
async fn purge(broker: &Broker, logs: Vec<(PartitionId, Index)>, is_urgent: bool) {
    let mut tasks = JoinSet::new();
    for (id, upto) in logs {
        let Some(partition) = broker.replicas.get(id) else { continue };
        if tasks.len() >= PARALLEL_MAX {
            tasks.join_next().await;
        }
        let replicas = Arc::clone(&broker.replicas);
        tasks.spawn(platform::task(async move {
            replicas.copy_checkpoint(&partition).await;
            if let Err(error) = partition.forget(upto, is_urgent).await {
                jangbu_log::debug!(partition = %id, %error, "log purge failed; will retry");
            }
        }));
    }
    tasks.join_all().await;
}

async fn blocking<T: Send + 'static>(
    broker: &Broker,
    work: impl FnOnce(&Engine) -> jangbu_engine::Result<T> + Send + 'static,
) -> jangbu_engine::Result<T> {
    let engine = broker.engine.clone();
    let working = spawn_blocking(move || work(&engine));
    working.await.unwrap_or(Err(jangbu_engine::Error::Closed))
}
