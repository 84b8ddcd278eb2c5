//! The engine's space budget, for a node: writers wait on the runtime, and a task measures the disk.
//!
//! Not here: the thresholds and the ballast (`engine/src/maintenance/disk.rs`), the priority of a replica's appends
//! (`server/broker/src/space.rs`).

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jangbu_boxed::boxed;
pub use jangbu_engine::disk::{
    Ballast, Grant, NEARLY_FULL, Priority, RETRY, Shortage, Sizing, cost,
};
use jangbu_engine::disk::{Budget, PERIOD, STEP_PATIENCE};
use jangbu_engine::{Engine, Options};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::config::memory::Sizes;
pub use crate::platform::volume;
use crate::platform::{is_simulated, spawn_blocking};

/// Below the cleaner's floor a coordinator's write is delayed by this much per byte of its cost, and at most by ...
const THROTTLE_MICROS: u64 = 4;
/// ... this part of its patience.
const THROTTLE_PARTS: u32 = 4;

/// What a node is configured with, whatever its volume.
pub fn sizing(config: &Config, sizes: &Sizes) -> Sizing {
    let engine = Options { accept_loss: config.accept_loss, ..sizes.engine() };
    Sizing { engine, reserve: config.disk_reserve_bytes }
}

/// The data directory's file system.
#[derive(Debug)]
pub struct Disk(Budget);

impl Deref for Disk {
    type Target = Budget;

    fn deref(&self) -> &Budget {
        &self.0
    }
}

impl Disk {
    /// See [`Budget::new`].
    pub fn new(dir: PathBuf, sizing: Sizing, engine: Option<Engine>) -> Self {
        // RocksDB's sizes differ between runs, and a simulated volume has no blocks for a ballast.
        Self(Budget::new(dir, sizing, engine.filter(|_| !is_simulated()), volume))
    }

    /// Admits a coordinator's write within `patience`. Coordinators slow down before they use the space in which their topics
    /// are compacted, so that compaction keeps up.
    ///
    /// # Errors
    /// The last [`Shortage`].
    pub async fn admit_coordinator(
        &self,
        bytes: u64,
        patience: Duration,
    ) -> Result<Grant, Shortage> {
        let delay = Duration::from_micros(bytes * THROTTLE_MICROS).min(patience / THROTTLE_PARTS);
        match self.admit_within(Priority::Cleaner, bytes, delay).await {
            Ok(grant) => Ok(grant),
            Err(_) => self.admit_within(Priority::Coordinator, bytes, patience - delay).await,
        }
    }

    /// As [`Budget::admit`], but waits up to `patience` for free space.
    async fn admit_within(
        &self,
        priority: Priority,
        bytes: u64,
        patience: Duration,
    ) -> Result<Grant, Shortage> {
        let deadline = Instant::now() + patience;
        loop {
            match self.admit(priority, bytes) {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY).await,
                result => return result,
            }
        }
    }

    /// Admits a step of background work that writes up to `factor` times what it reads. Returns how much it may read, at most
    /// `bytes_max`, or `None` if the work must pause.
    pub async fn admit_step(
        &self,
        priority: Priority,
        bytes_max: u64,
        factor: u64,
    ) -> Option<(Grant, u64)> {
        let deadline = Instant::now() + STEP_PATIENCE;
        while self.is_contended() && Instant::now() < deadline {
            tokio::time::sleep(RETRY).await;
            self.look();
        }
        let (bytes, patience) = self.size_step(priority, bytes_max, factor);
        let grant = self.admit_within(priority, bytes * factor, patience).await;
        grant.ok().map(|grant| (grant, bytes))
    }

    /// Measures periodically until the node drains.
    #[boxed]
    pub async fn watch(self: Arc<Self>, draining: CancellationToken) {
        let watching = async {
            loop {
                tokio::time::sleep(PERIOD).await;
                let disk = Arc::clone(&self);
                let looking = spawn_blocking(move || {
                    disk.look();
                    disk.resize_engine();
                });
                if looking.await.is_err() {
                    return;
                }
            }
        };
        draining.run_until_cancelled(watching).await;
    }
}
