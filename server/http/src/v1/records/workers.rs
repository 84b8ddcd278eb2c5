//! The low-priority threads that decompress, filter and render records.
//!
//! Invariants:
//! - Filters have their own threads, so that searches delay no page and no plain tail.
//! - A decompressed batch exists only on one of these threads, so their number bounds its memory.

use std::io;
use std::sync::OnceLock;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Duration, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::filter::{self, Filter};
use crate::v1::error::ApiError;
use jangbu_base::resources::background::make_way;
use jangbu_base::resources::pool::Pool;

/// The same as for the threads that read the disk for consumers.
const NICE: i32 = 10;
/// Filters and schemas are evaluated recursively.
pub(super) const STACK_BYTES: usize = 8 << 20;
const THREADS_MAX: usize = 4;
/// Pages that are assembled at a time.
const PAGES_MAX: usize = 8;
/// How long a page waits for its turn.
const PAGE_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
pub(super) enum Lane {
    Plain,
    Filtered,
}

/// The threads start on first use and end when they are idle.
#[derive(Debug)]
pub(crate) struct Workers {
    /// By [`Lane`].
    pools: [OnceLock<io::Result<Pool>>; 2],
    pages: Semaphore,
}

impl Default for Workers {
    fn default() -> Self {
        Self { pools: Default::default(), pages: Semaphore::new(PAGES_MAX) }
    }
}

impl Workers {
    /// Runs `work`, unless the future is dropped before it has begun. Dropping it later ends its filter.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        lane: Lane,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let pool = self.pools[lane as usize].get_or_init(start).as_ref().map_err(|error| {
            ApiError::internal(format!("cannot start the threads that scan records: {error}"))
        })?;
        let abandoned = CancellationToken::new();
        let _guard = abandoned.clone().drop_guard();
        let running = AbortOnDropHandle::new(pool.spawn(move || {
            filter::stop_at(abandoned);
            let result = work();
            filter::stop_at(CancellationToken::new());
            result
        }));
        running.await.map_err(|error| ApiError::internal(format!("a scan failed: {error}")))
    }

    /// # Errors
    /// 400 for an invalid expression.
    pub(super) async fn compile(&self, source: Option<String>) -> Result<Option<Filter>, ApiError> {
        let Some(source) = source else { return Ok(None) };
        self.run(Lane::Plain, move || Filter::parse(&source)).await?.map(Some)
    }

    /// Held while a page is in memory that no other budget accounts for.
    ///
    /// # Errors
    /// 429 after a bounded wait.
    pub(super) async fn page_permit(&self) -> Result<SemaphorePermit<'_>, ApiError> {
        let permit = timeout(PAGE_WAIT, self.pages.acquire()).await.ok().and_then(Result::ok);
        permit.ok_or_else(|| ApiError::busy("too many reads are in progress; retry"))
    }
}

fn start() -> io::Result<Pool> {
    let cores = jangbu_base::platform::cores();
    Pool::new("scanner", (cores / 2).clamp(1, THREADS_MAX), |pool| {
        pool.thread_stack_size(STACK_BYTES).on_thread_start(|| make_way(NICE))
    })
}
