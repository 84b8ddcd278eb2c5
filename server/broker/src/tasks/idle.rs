//! What a node does beside its requests: checkpoints for all partitions, and giving back what a quiet node
//! holds: memtables are flushed, the newest batches leave memory, silent producers are forgotten.
//!
//! Nothing here is needed for correctness: whoever writes or reads finds everything as it was. Without the
//! checkpoints a restart would read all that was written to partitions that are too small to make their own.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jangbu_boxed::boxed;
use jangbu_engine::clock;

use crate::{Broker, now_ms};
use jangbu_base::platform::spawn_blocking;

/// How often is looked, as a part of the time that makes idle.
const LOOKS: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How often silent producers expire, as in Kafka. It is also the least time for which one with old timestamps is kept.
const PRODUCERS_EVERY: Duration = Duration::from_secs(600);
/// How often the read cache shrinks to what its readers need.
const READ_CACHE_EVERY: Duration = Duration::from_secs(10);
/// Partitions make checkpoints each time this much was appended over all of them: what a restart applies
/// again, at most, beside what one second brings and the size of checkpoints that are too large to repeat.
const CHECKPOINT_BYTES: u64 = 256 << 20;
/// The journal's prefilled files are deleted after this many idle periods with fewer than this many syncs. Background tasks cause a
/// few even on an idle node.
const QUIET_PERIODS: u32 = 2;
const QUIET_SYNCS: u64 = 32;

/// When the engine was last seen to change anything, and what has been done since.
struct Seen {
    appended_bytes: u64,
    changes: u64,
    since: Instant,
    rested: bool,
    /// The engine's syncs at the start of the current quiet period, and that time.
    syncs: (u64, Instant),
}

/// Looks again and again until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    let idle = Duration::from_millis(broker.config.idle_ms);
    let pause = (idle / LOOKS).clamp(PAUSE_MIN, PAUSE_MAX);
    let since = Instant::now();
    let mut looked = clock::monotonic();
    let (mut aged, mut tail_aged) = (since, looked);
    let mut seen = Seen { appended_bytes: 0, changes: 0, since, rested: true, syncs: (0, since) };
    loop {
        tokio::select! {
            () = broker.draining.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
        save_checkpoints(&broker, &mut seen).await;
        rest(&broker, &mut seen, idle).await;
        release_space(&broker, &mut seen, idle * QUIET_PERIODS).await;
        if aged.elapsed() >= READ_CACHE_EVERY {
            aged = Instant::now();
            let engine = broker.engine.clone();
            spawn_blocking(move || engine.age_read_cache());
        }
        if clock::monotonic() >= tail_aged + idle {
            tail_aged = clock::monotonic();
            let engine = broker.engine.clone();
            spawn_blocking(move || engine.age_tail_cache());
        }
        if clock::monotonic() >= looked + PRODUCERS_EVERY {
            looked = clock::monotonic();
            let broker = Arc::clone(&broker);
            // It reads the spilled producers. A panic has been reported where it happened.
            let _ = spawn_blocking(move || forget_silent_producers(&broker)).await;
        }
    }
}

fn forget_silent_producers(broker: &Broker) {
    let kept_ms = broker.controller.image().own_configs().producer_expiration_ms();
    let since_ms = now_ms().saturating_sub(kept_ms);
    broker.replicas.all().iter().for_each(|partition| partition.forget_silent_producers(since_ms));
}

async fn save_checkpoints(broker: &Arc<Broker>, seen: &mut Seen) {
    let appended_bytes = broker.engine.stats().appended_bytes;
    if appended_bytes < seen.appended_bytes + CHECKPOINT_BYTES {
        return;
    }
    seen.appended_bytes = appended_bytes;
    let partitions = broker.replicas.all();
    // The engine's queue may be full, and then this waits for capacity.
    let saving = spawn_blocking(move || {
        partitions.iter().for_each(|partition| partition.save_cheap_checkpoint());
    });
    if let Err(error) = saving.await {
        jangbu_log::error!(%error, "failed to save checkpoints; the next startup will replay more entries");
    }
}

async fn rest(broker: &Arc<Broker>, seen: &mut Seen, idle: Duration) {
    let changes = broker.engine.stats().changes;
    if changes != seen.changes {
        seen.changes = changes;
        (seen.since, seen.rested) = (Instant::now(), false);
    }
    if seen.rested || seen.since.elapsed() < idle {
        return;
    }
    let engine = broker.engine.clone();
    match spawn_blocking(move || engine.release_memory()).await {
        Ok(Ok(())) => jangbu_log::debug!("released storage engine memory while idle"),
        Ok(Err(error)) => jangbu_log::debug!(%error, "failed to release storage engine memory"),
        Err(error) => {
            jangbu_log::warn!(%error, "the task that releases storage engine memory failed")
        }
    }
    seen.rested = true;
}

async fn release_space(broker: &Arc<Broker>, seen: &mut Seen, period: Duration) {
    let (before, since) = seen.syncs;
    if since.elapsed() < period {
        return;
    }
    seen.syncs = (broker.engine.stats().syncs, Instant::now());
    if seen.syncs.0 >= before + QUIET_SYNCS {
        return;
    }
    let engine = broker.engine.clone();
    if let Ok(Err(error)) = spawn_blocking(move || engine.release_space()).await {
        jangbu_log::debug!(%error, "failed to delete the journal's prefilled files");
    }
}
