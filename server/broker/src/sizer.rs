//! Measures local replicas without letting a slow disk hold up a response.
//!
//! Invariant: at most [`THREADS_MAX`] blocking threads measure at a time, even if the disk hangs.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use jangbu_base::platform::spawn_blocking;
use jangbu_boxed::boxed;
use jangbu_replication::partition::Partition;

const THREADS_MAX: usize = 2;
/// Sizes are cached, but the first measurement after a start or a deletion reads the disk.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The size of one replica.
#[derive(Debug, Clone, Copy)]
pub struct Size {
    /// The batches from the log start on, as DescribeLogDirs reports them.
    pub log_bytes: u64,
    /// The same after compression at rest.
    pub retained_bytes: u64,
    /// After compression at rest, including deleted batches that still take space.
    pub stored_bytes: u64,
}

/// A node's budget for measuring.
#[derive(Debug)]
pub struct Sizer(Arc<Semaphore>);

impl Default for Sizer {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(THREADS_MAX)))
    }
}

impl Sizer {
    /// The size of each replica that is neither corrupt nor being deleted; `None` after [`TIMEOUT`].
    #[boxed]
    pub async fn measure(
        &self,
        replicas: Vec<Option<Arc<Partition>>>,
    ) -> Option<Vec<Option<Size>>> {
        let measuring = async {
            let permit = Arc::clone(&self.0).acquire_owned().await.ok()?;
            let measure_all = move || {
                let _permit = permit;
                replicas.into_iter().map(size).collect::<Vec<_>>()
            };
            spawn_blocking(measure_all).await.ok()
        };
        tokio::time::timeout(TIMEOUT, measuring).await.ok().flatten()
    }
}

fn size(replica: Option<Arc<Partition>>) -> Option<Size> {
    let (plain, compressed) = replica?.sizes_blocking().ok()?;
    Some(Size {
        log_bytes: plain.live_bytes,
        retained_bytes: compressed.live_bytes,
        stored_bytes: compressed.stored_bytes,
    })
}
