//! The cleaner: has the logs of compacted topics cleaned, and key indexes of logs that were there before built up.
//!
//! Every replica on this node is cleaned here, led from here or not. One partition is worked on at a time, the dirtiest
//! first; a round looks at all of them every `log.cleaner.backoff.ms`, and when appends pause.
//!
//! ```text
//! look: what is dirty, up to where ──> due? (choice.rs) ──> steps of 4 to 16 MiB, each with its pause (pace.rs) ──> look again
//! ```
//!
//! Invariants:
//! - Only records before the active segment (`uncleaned.rs`) and the last stable offset are cleaned, and none younger than the topic says.
//! - Every step is admitted by the space budget. A full disk rolls the active segments.
//! - The last record below the high watermark stays, even if it is a tombstone.
//! - The last batch of each producer stays, if need be without records.
//! - With `compact` alone nothing but `DeleteRecords` moves a log start; with `compact,delete` retention does as well.
//! - A partition that cannot be cleaned holds up no other: it is tried again later, and `/readyz` and `/metrics` say so.
//!
//! Not here: how a log is cleaned (the engine's `table.rs`), giving space back (`housekeeping.rs`).

mod ages;
pub mod background;
pub mod pace;
mod uncleaned;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::clock::monotonic_ms;
use jangbu_engine::rules::cleaning::{self, BUILD_PARTS, Pass, SMALL_STEP_BYTES, next_bytes};
use jangbu_engine::{CleanRules, Error as EngineError, KeyIndex, Offset, PartitionId};
use tokio::time::Instant;

use self::ages::Ages;
use self::pace::Work;
use self::uncleaned::{Roll, UncleanedEnd};
use super::aging::{Aging, is_misdated};
use crate::state::choice::{Dirt, due};
use crate::topics::is_internal;
use crate::{Broker, now_ms};
use jangbu_base::config::kafka::TopicSettings;
use jangbu_base::resources::disk::Priority;
use jangbu_base::resources::disk::cost::{CLEANING_FACTOR, INDEXING_FACTOR};
use jangbu_replication::partition::{Error, Partition};

/// Steps in which one partition's committed transactions are indexed before the next partition has its turn.
const INDEX_STEPS_MAX: usize = 64;
/// How often is looked whether there is a reason for a round, and how dirty all partitions are while one goes on.
const LOOK: Duration = Duration::from_millis(500);
/// The shortest pause between rounds, whatever `log.cleaner.backoff.ms` says.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// How often all are looked at for the metrics alone, while one partition is cleaned for long.
const REPORT: Duration = Duration::from_secs(2);
/// A round begins early once so much was appended since the last, over all partitions, and then nothing for a while. Never while appends
/// go on: a pass costs what stays and hardly anything for what goes, so that more of them would write the same keys more often.
const IDLE_BYTES: u64 = 16 << 20;

/// A replica with what its topic says.
struct Candidate {
    name: String,
    partition: Arc<Partition>,
    settings: TopicSettings,
    roll: Roll,
    is_internal: bool,
    /// It was restored recently.
    is_exempt: bool,
}

/// The priority of work on a topic. Coordinators depend on internal topics being cleaned on a full disk.
fn priority(is_internal: bool, otherwise: Priority) -> Priority {
    if is_internal { Priority::Upkeep } else { otherwise }
}

/// What the cleaner remembers of one replica between rounds.
#[derive(Default)]
struct Tracked {
    uncleaned: UncleanedEnd,
    /// Below this offset, the records have been committed for the minimum lag that it is paired with.
    lagged: (i64, Offset),
    aging: Aging,
    /// A high watermark, and the horizon of the expired tombstone before it. No pass removes that until more is committed.
    held: Option<(Offset, i64)>,
    /// Its current pass waits for disk space.
    is_paused: bool,
}

/// One entry for each compacted replica on this node.
type Tracking = HashMap<PartitionId, Tracked>;

/// Runs until the node drains.
async fn run(broker: Arc<Broker>) {
    let (mut last, mut seen_dropped) = (None, 0);
    let (mut appended, mut looked, mut was_busy) = (0, 0, false);
    let mut ages = Ages::load(&broker.engine).await;
    let mut tracking = restore(&broker, &ages);
    loop {
        let backoff =
            Duration::from_millis(broker.controller.image().own_configs().cleaner_backoff_ms());
        tokio::select! {
            () = broker.draining.cancelled() => return,
            () = tokio::time::sleep(backoff.clamp(BACKOFF_MIN, LOOK)) => {}
        }
        let now = broker.engine.stats().appended_bytes;
        let early = now == looked && now.saturating_sub(appended) >= IDLE_BYTES;
        // Between rounds too, so that little is left for a lookup to index. A marker is applied some time after its append.
        if std::mem::replace(&mut was_busy, now != looked) || was_busy {
            tokio::select! {
                () = broker.draining.cancelled() => return,
                () = index_committed(&broker) => {}
            }
        }
        looked = now;
        let backoff = if broker.disk.is_refusing() { backoff.min(LOOK) } else { backoff };
        // Lookups fail until a key index that a repair has dropped is built again.
        let dropped = broker.engine.key_indexes_dropped();
        let early = std::mem::replace(&mut seen_dropped, dropped) != dropped || early;
        if !early && last.is_some_and(|last: Instant| last.elapsed() < backoff) {
            continue;
        }
        appended = now;
        tokio::select! {
            () = broker.draining.cancelled() => return,
            () = round(&broker, &mut tracking) => {}
        }
        if !broker.disk.is_refusing() {
            let samples =
                tracking.iter().map(|(id, one)| (id.0, one.uncleaned.to_store())).collect();
            ages.save(&broker.engine, samples).await;
        }
        last = Some(Instant::now());
    }
}

/// What the cleaner knew of the running replicas before the restart.
fn restore(broker: &Broker, ages: &Ages) -> Tracking {
    let tracked = |partition: Arc<Partition>| {
        let uncleaned = UncleanedEnd::restored(ages.of(partition.id()), partition.end());
        (partition.id(), Tracked { uncleaned, ..Tracked::default() })
    };
    broker.replicas.keyed().into_iter().map(tracked).collect()
}

/// Works until nothing is due any more.
async fn round(broker: &Broker, tracking: &mut Tracking) {
    let mut done = HashSet::new();
    loop {
        build(broker).await;
        index_committed(broker).await;
        let dirt = look(broker, tracking).await;
        broker.compaction.saw(&dirt);
        let due = due(dirt, |id| done.contains(&id) || broker.compaction.waits(id));
        if due.is_empty() {
            return;
        }
        let looked = Instant::now();
        for next in due {
            let id = next.partition.id();
            // Each partition once: what was appended meanwhile is the next round's.
            done.insert(id);
            match clean(broker, &next, tracking).await {
                Ok(()) if tracking.get(&id).is_some_and(|tracked| tracked.is_paused) => {}
                Ok(()) => broker.compaction.cleaned(id, now_ms()),
                Err(error) => failed(broker, &next.name, id, &error),
            }
            if looked.elapsed() > LOOK {
                break;
            }
        }
    }
}

/// What says nothing about the log: it is being stopped, deleted, sent or repaired, or its index is not there yet.
fn is_passing(error: &Error) -> bool {
    matches!(error, Error::Log(error) if error.is_shared_file_damage())
        || matches!(
            error,
            Error::Stopped
                | Error::Log(
                    EngineError::Closed | EngineError::Deleted(_) | EngineError::NotKeyed(_)
                )
        )
}

fn failed(broker: &Broker, name: &str, id: PartitionId, error: &Error) {
    let is_repairing = broker.replicas.get(id).is_some_and(|one| one.is_repairing(error, None));
    if is_passing(error) || is_repairing {
        return jangbu_log::debug!(partition = name, %error, "compaction interrupted; will retry");
    }
    let retry = broker.compaction.failed(id, name, error.to_string());
    jangbu_log::error!(
        partition = name,
        %error,
        retry_seconds = retry.as_secs(),
        "compaction failed; the partition retains all records until the error is fixed"
    );
}

/// The replicas here of topics that keep an index of keys.
fn candidates(broker: &Broker) -> Vec<Candidate> {
    let partitions = broker.replicas.keyed();
    let image = broker.controller.image();
    let found = partitions.into_iter().filter_map(|partition| {
        let (topic, number) =
            image.partition(partition.id()).filter(|(topic, _)| topic.settings.keyed())?;
        let (roll, is_internal) = (Roll::of(topic), is_internal(&topic.name));
        let name = format!("{}-{number}", topic.name);
        let is_exempt = !is_internal && topic.is_paused_at(now_ms());
        let (mut settings, kept_ms) =
            (topic.settings, crate::topics::mirror::retention_min_ms(&image, topic, now_ms()));
        settings.min_compaction_lag_ms = settings.min_compaction_lag_ms.max(kept_ms);
        settings.max_compaction_lag_ms = settings.max_compaction_lag_ms.max(kept_ms);
        Some(Candidate { name, partition, settings, roll, is_internal, is_exempt })
    });
    found.collect()
}

/// Enters the records in the key index that were there before it was turned on.
async fn build(broker: &Broker) {
    let candidates = candidates(broker);
    let building = |one: &&Candidate| one.partition.key_index() == KeyIndex::Building;
    // Fixed here, because a snapshot can make another index start building meanwhile.
    let pending: Vec<_> = candidates.iter().filter(building).collect();
    let mut left = pending.len();
    let due = |one: &&Candidate| building(one) && !broker.compaction.waits(one.partition.id());
    for one in pending.into_iter().filter(due) {
        broker.compaction.building(left);
        left -= 1;
        let mut step_bytes = SMALL_STEP_BYTES / BUILD_PARTS;
        loop {
            pace::wait_for_appends(&broker.engine).await;
            let priority = priority(one.is_internal, Priority::Records);
            let step = broker.disk.admit_step(priority, step_bytes, INDEXING_FACTOR).await;
            let Some((grant, bytes)) = step else { break };
            let work = Work::begin(&broker.engine);
            let built = one.partition.build_key_index(bytes).await;
            drop(grant);
            match built {
                Ok(false) => {
                    let is_alone = work.rest(bytes, Duration::ZERO, || rate(broker)).await;
                    step_bytes = next_bytes(is_alone) / BUILD_PARTS;
                }
                Ok(true) => break,
                Err(error) => {
                    failed(broker, &one.name, one.partition.id(), &error);
                    break;
                }
            }
        }
    }
    // Some may wait for records to be committed.
    broker.compaction.building(candidates.iter().filter(building).count());
}

/// Enters the records of committed transactions in the key indexes.
async fn index_committed(broker: &Broker) {
    for one in candidates(broker) {
        let id = one.partition.id();
        if one.partition.key_index() != KeyIndex::Ready || broker.compaction.waits(id) {
            continue;
        }
        let priority = priority(one.is_internal, Priority::Cleaner);
        for _ in 0..INDEX_STEPS_MAX {
            match one.partition.index_committed(priority, SMALL_STEP_BYTES / BUILD_PARTS).await {
                Ok(true) => {
                    if !one.settings.compact {
                        broker.compaction.indexed(id);
                    }
                    break;
                }
                Ok(false) => pace::wait_for_appends(&broker.engine).await,
                Err(error) => {
                    failed(broker, &one.name, id, &error);
                    break;
                }
            }
        }
    }
}

/// How dirty the compacted replicas are.
async fn look(broker: &Broker, tracking: &mut Tracking) -> Vec<Dirt> {
    let mut compacted = candidates(broker);
    let here: HashSet<_> = compacted.iter().map(|one| one.partition.id()).collect();
    compacted.retain(|one| one.settings.compact && !one.is_exempt);
    broker.compaction.retain(|id| here.contains(&id));
    tracking.retain(|id, _| here.contains(id));
    let mut found = Vec::new();
    for one in compacted {
        let id = one.partition.id();
        if one.partition.key_index() != KeyIndex::Ready {
            // Building the index marks tombstones that no pass has seen.
            tracking.remove(&id);
            continue;
        }
        match dirt(broker, &one, tracking.entry(id).or_default()).await {
            Ok(dirt) => found.push(dirt),
            Err(_) if broker.compaction.waits(id) => {}
            Err(error) => failed(broker, &one.name, id, &error),
        }
    }
    found
}

/// How dirty one replica is before its uncleaned end.
async fn dirt(broker: &Broker, one: &Candidate, tracked: &mut Tracked) -> Result<Dirt, Error> {
    let (partition, settings) = (Arc::clone(&one.partition), one.settings);
    let seen = Pass { high_watermark: partition.bounds().high_watermark, now_ms: now_ms() };
    let Pass { high_watermark, now_ms } = seen;
    let is_full = broker.disk.is_refusing();
    if is_full {
        tracked.uncleaned.roll_now(high_watermark);
    }
    let time = (&broker.engine.clock_history(), now_ms);
    let end = tracked.uncleaned.start(&partition, one.roll, high_watermark, time).await?;
    let end = if is_pressed(broker) { end } else { partition.holds.limit_cleaning(end) };
    // Bounded by the last stable offset, and by how far committed transactions are indexed.
    let lag_ms = settings.min_compaction_lag_ms;
    if let Some(offset) = tracked.aging.pass(monotonic_ms(), high_watermark, lag_ms) {
        tracked.lagged = (lag_ms, offset);
    }
    let (mut until, mut cleanliness) = partition.dirt(end, lag_ms, now_ms).await?;
    if tracked.lagged.0 >= lag_ms
        && until < tracked.lagged.1.min(end)
        && is_misdated(&partition, &settings, until).await?
    {
        (until, cleanliness) = partition.dirt(tracked.lagged.1.min(end), 0, now_ms).await?;
    }
    if tracked.held == Some((high_watermark, cleanliness.next_horizon_ms)) {
        cleanliness.next_horizon_ms = i64::MAX;
    }
    let is_urgent = tracked.is_paused || (is_full && cleaning::may_free_space(&cleanliness));
    let (name, last_ms) = (one.name.clone(), broker.compaction.last_ms(partition.id()));
    Ok(Dirt { name, partition, settings, until, cleanliness, seen, last_ms, is_urgent })
}

/// Cleans one partition from end to end, up to where it was dirty when that began.
async fn clean(broker: &Broker, dirt: &Dirt, tracking: &mut Tracking) -> Result<(), Error> {
    let id = dirt.partition.id();
    // Read after `until`, so that it names the last batch of every producer that has none after `until`. It ends with the last
    // committed record.
    let kept = dirt.partition.read_kept(dirt.seen.high_watermark).await?;
    let (mut step_bytes, mut reported) = (SMALL_STEP_BYTES, Instant::now());
    loop {
        if reported.elapsed() > REPORT {
            broker.compaction.saw(&look(broker, tracking).await);
            reported = Instant::now();
        }
        let topic = broker.controller.image().partition(id).map(|(topic, _)| Arc::clone(topic));
        let Some(topic) = topic.filter(|topic| topic.settings.compact) else { return Ok(()) };
        pace::wait_for_appends(&broker.engine).await;
        let priority = priority(is_internal(&topic.name), Priority::Cleaner);
        let admitted = broker.disk.admit_step(priority, step_bytes, CLEANING_FACTOR).await;
        tracking.entry(id).or_default().is_paused = admitted.is_none();
        let Some((grant, bytes_max)) = admitted else { return Ok(()) };
        let rules = CleanRules {
            until: dirt.until,
            now_ms: now_ms(),
            delete_retention_ms: topic.settings.delete_retention_ms,
            kept: Arc::clone(&kept),
            bytes_max,
        };
        let work = Work::begin(&broker.engine);
        // The compacted part is being sent to another replica or uploaded: it goes on in a later round.
        let Some(step) = dirt.partition.clean_step(rules, is_pressed(broker)).await? else {
            return Ok(());
        };
        drop(grant);
        broker.compaction.stepped(&step);
        jangbu_log::debug!(partition = dirt.name, ?step, took = ?work.took(), "compaction step completed");
        let bytes = step.read_bytes + step.index_bytes + step.written_bytes;
        if step.is_finished {
            let held = step.held_horizon_ms.map(|ms| (dirt.seen.high_watermark, ms));
            tracking.entry(id).or_default().held = held;
            work.throttle(bytes, || rate(broker)).await;
            return Ok(());
        }
        step_bytes = next_bytes(work.rest(bytes, step.waited, || rate(broker)).await);
    }
}

/// Whether space is too short for the cleaner to wait for the backup.
fn is_pressed(broker: &Broker) -> bool {
    broker.disk.is_pressed() || broker.disk.is_refusing()
}

/// Bytes a second that cleaning may read and write.
fn rate(broker: &Broker) -> f64 {
    broker.controller.image().own_configs().cleaner_rate()
}
