//! The clock that retention, compaction, bucket rolling and expiry read.
//!
//! It is the system's clock plus an offset that only [`advance`] changes, so that a test can run months of a node's life
//! in minutes. The offset applies to the whole process: such a test needs a test binary of its own.
//!
//! Not here: timeouts and latencies, which use `Instant` and are never advanced.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

static OFFSET_MS: AtomicU64 = AtomicU64::new(0);
static FIRST_READ: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Wall-clock time in ms since the Unix epoch.
#[must_use]
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from((since + offset()).as_millis()).unwrap_or(i64::MAX)
}

/// Monotonic time since an arbitrary start, for scheduling periodic expiry.
#[must_use]
pub fn monotonic() -> Duration {
    FIRST_READ.elapsed() + offset()
}

/// Moves both clocks forward for the whole process. For tests: records expire by this clock.
pub fn advance(by: Duration) {
    OFFSET_MS.fetch_add(u64::try_from(by.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
}

fn offset() -> Duration {
    Duration::from_millis(OFFSET_MS.load(Ordering::Relaxed))
}

/// [`now_ms`] as the stored rows hold it.
pub(crate) fn unsigned_ms() -> u64 {
    u64::try_from(now_ms()).unwrap_or(0)
}
