//! Measures the node's load, and applies the compression effort that follows from it.
//!
//! Not here: the decision (`resources/effort.rs`), compression before the sync (`server/produce/src/at_rest.rs`).

use std::sync::Arc;
use std::time::Instant;

use jangbu_boxed::boxed;
use jangbu_engine::{BackgroundCompression, EngineStats};

use crate::Broker;
use jangbu_base::platform::{cores, is_simulated, spawn_blocking};
use jangbu_base::resources::cpu::{CpuTimes, FlushThreads};
use jangbu_base::resources::effort::{Controller, Effort, Load, WINDOW};

/// Space is short with less than this above the reserve, or less than this part of the disk.
const FREE_BYTES_MIN: u64 = 1 << 30;
const FREE_PART: u64 = 32;
/// A node without writes updates its engine once in this many windows.
const IDLE_WINDOWS: u64 = 5;

/// The node's counters at one time.
struct Counts {
    at: Instant,
    engine: EngineStats,
    fetched_bytes: u64,
    /// With the times of the flush threads. Not read while there is no traffic.
    cpu: Option<(CpuTimes, [u64; 2])>,
}

impl Counts {
    fn of(broker: &Broker, flushes: &FlushThreads, before: Option<&Self>) -> Self {
        let (engine, fetched_bytes) = (broker.engine.stats(), broker.metrics.fetched_bytes.get());
        let is_idle = before.is_some_and(|old| {
            (old.engine.appended_bytes, old.fetched_bytes) == (engine.appended_bytes, fetched_bytes)
        });
        let cpu = if is_idle { None } else { CpuTimes::read().map(|cpu| (cpu, flushes.times())) };
        Self { at: Instant::now(), engine, fetched_bytes, cpu }
    }

    fn since(&self, before: &Self, cores: u64) -> Load {
        let (new, old) = (&self.engine, &before.engine);
        let ms = u64::try_from((self.at - before.at).as_millis()).unwrap_or(u64::MAX).max(1);
        let (rate, percent) = (|bytes: u64| bytes * 1000 / ms, |nanos: u64| nanos / 10_000 / ms);
        let synced = new.group_bytes.sum - old.group_bytes.sum;
        let cpu = self.cpu.zip(before.cpu);
        let flush_percent =
            |at: usize| cpu.map_or(0, |(new, old)| percent(new.1[at].saturating_sub(old.1[at])));
        Load {
            append_rate: rate(new.appended_bytes - old.appended_bytes),
            fetch_rate: rate(self.fetched_bytes - before.fetched_bytes),
            cpu_percent: cpu.map_or(0, |(new, old)| new.0.busy_percent(old.0, cores)),
            flush_percent: flush_percent(0),
            flush_wait_percent: flush_percent(1),
            is_stalled: new.flush_wait_nanos > old.flush_wait_nanos,
            syncing_percent: percent(new.sync.sum - old.sync.sum),
            sync_rate: rate(synced),
            sync_bytes: synced / (new.syncs - old.syncs).max(1),
            is_space_short: false,
        }
    }
}

/// Runs until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    if is_simulated() {
        *broker.effort.lock() = Effort::Full;
        return;
    }
    broker.draining.run_until_cancelled(control(&broker)).await;
}

async fn control(broker: &Broker) {
    let (cores, disk, flushes) = (cores() as u64, &broker.disk, FlushThreads::find());
    let (mut controller, mut before) = (Controller::new(cores), Counts::of(broker, &flushes, None));
    for window in 0..u64::MAX {
        let counts = Counts::of(broker, &flushes, Some(&before));
        let (free_bytes, total) =
            (disk.free_bytes().saturating_sub(disk.reserve_bytes()), disk.total_bytes());
        let is_space_short = total > 0 && free_bytes < FREE_BYTES_MIN.max(total / FREE_PART);
        let load = Load { is_space_short, ..counts.since(&before, cores) };
        let effort = controller.observe(load);
        jangbu_log::trace!(?effort, ?load, "chose the compression effort");
        *broker.effort.lock() = effort;
        let mode = match effort {
            _ if controller.catches_up() => BackgroundCompression::CatchUp,
            Effort::Deferred => BackgroundCompression::Deferred,
            Effort::Normal | Effort::Full => BackgroundCompression::Flushes,
        };
        let is_due =
            counts.engine.changes != before.engine.changes || window.is_multiple_of(IDLE_WINDOWS);
        if is_due {
            let engine = broker.engine.clone();
            if let Ok(Err(error)) = spawn_blocking(move || engine.tune_compression(mode)).await {
                jangbu_log::debug!(%error, "failed to tune compression");
            }
        }
        before = counts;
        tokio::time::sleep(WINDOW).await;
    }
}
