//! What a node does beside its requests: checkpoints for all partitions, and giving back what a quiet node
//! holds: memtables are flushed, the newest batches leave memory, silent producers are forgotten.
//!
//! Nothing here is needed for correctness: whoever writes or reads finds everything as it was. Without the
//! checkpoints a restart would read all that was written to partitions that are too small to make their own.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jangbu_boxed::boxed;
use jangbu_engine::{Engine, clock};

use crate::{Broker, now_ms};
use jangbu_base::platform::spawn_blocking;

/// How often is looked, as a part of the time that makes idle.
const LOOKS: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How often is looked for producers that have been silent for long, as in Kafka.
const PRODUCERS_EVERY: Duration = Duration::from_secs(600);
/// How often the read cache shrinks to what its readers need.
const READ_CACHE_EVERY: Duration = Duration::from_secs(10);
/// Partitions make checkpoints each time this much was appended over all of them: what a restart applies
/// again, at most, beside what one second brings.
const CHECKPOINT_BYTES: u64 = 256 << 20;
/// Disk space is released after this many idle periods, because the next burst has to prefill the journal again.
const SPACE_PERIODS: u32 = 4;

/// When the engine was last seen to change anything, and what has been done since.
struct Seen {
    appended_bytes: u64,
    changes: u64,
    since: Instant,
    /// How many of the steps of `rest` are done.
    released: usize,
}

/// Looks again and again until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    let idle = Duration::from_millis(broker.config.idle_ms);
    let pause = (idle / LOOKS).clamp(PAUSE_MIN, PAUSE_MAX);
    let since = Instant::now();
    let mut looked = clock::monotonic();
    let mut aged = since;
    let mut seen = Seen { appended_bytes: 0, changes: 0, since, released: usize::MAX };
    loop {
        tokio::select! {
            () = broker.draining.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
        save_checkpoints(&broker, &mut seen).await;
        rest(&broker, &mut seen, idle).await;
        if aged.elapsed() >= READ_CACHE_EVERY {
            aged = Instant::now();
            let engine = broker.engine.clone();
            spawn_blocking(move || engine.age_read_cache());
        }
        if clock::monotonic() >= looked + PRODUCERS_EVERY {
            looked = clock::monotonic();
            forget_silent_producers(&broker);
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
    // The engine's queue may be full, and then this waits for room.
    let saving = spawn_blocking(move || {
        partitions.iter().for_each(|partition| partition.save_checkpoint());
    });
    if let Err(error) = saving.await {
        jangbu_log::error!(%error, "failed to save checkpoints; the next startup will replay more entries");
    }
}

async fn rest(broker: &Arc<Broker>, seen: &mut Seen, idle: Duration) {
    type Release = fn(&Engine) -> jangbu_engine::Result<()>;
    const STEPS: [(u32, &str, Release); 2] = [
        (1, "memory", Engine::release_memory),
        (SPACE_PERIODS, "disk space", Engine::release_space),
    ];
    let changes = broker.engine.stats().changes;
    if changes != seen.changes {
        seen.changes = changes;
        (seen.since, seen.released) = (Instant::now(), 0);
    }
    let Some(&(periods, what, release)) = STEPS.get(seen.released) else { return };
    if seen.since.elapsed() < idle * periods {
        return;
    }
    let engine = broker.engine.clone();
    match spawn_blocking(move || release(&engine)).await {
        Ok(Ok(())) => jangbu_log::debug!("released storage engine {what} while idle"),
        Ok(Err(error)) => jangbu_log::debug!(%error, "failed to release storage engine {what}"),
        Err(error) => {
            jangbu_log::warn!(%error, "the task that releases storage engine {what} failed")
        }
    }
    seen.released += 1;
}
