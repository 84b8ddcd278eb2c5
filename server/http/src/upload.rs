//! Reads request bodies within a size limit, a time limit and a shared memory budget.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// Bodies up to this size need no share of the budget: the connection limit bounds them.
const SMALL_BYTES: usize = 64 << 10;
/// The bounds of the budget for all larger bodies of requests in progress.
const BUDGET_BYTES_MIN: usize = 16 << 20;
const BUDGET_BYTES_MAX: usize = 32 << 20;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Why a body was not read.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("the request has {bytes} bytes; the limit is {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error("the request body did not arrive within 30 s")]
    Slow,
    #[error("other request bodies took up the node's memory for 30 s; retry")]
    Busy,
    #[error("cannot read the body: {0}")]
    Broken(axum::Error),
}

/// The memory budget of request bodies.
#[derive(Debug, Clone)]
pub(super) struct Uploads(Arc<Semaphore>);

/// A body, which holds its share of the budget.
#[derive(Debug, Default)]
pub(crate) struct Upload {
    pub(crate) bytes: Bytes,
    _share: Option<OwnedSemaphorePermit>,
}

impl Uploads {
    /// `bytes` is the node's memory for requests.
    pub(super) fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes.clamp(BUDGET_BYTES_MIN, BUDGET_BYTES_MAX))))
    }

    pub(super) async fn read(&self, body: Body, limit: usize) -> Result<Upload, Failure> {
        if body.is_end_stream() {
            return Ok(Upload::default());
        }
        let deadline = Instant::now() + TIMEOUT;
        let declared = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
        let (mut bytes, mut share) = (Vec::new(), None);
        let mut total = 0_usize;
        let mut chunks = body.into_data_stream();
        // An oversized body is read and discarded, or a client that is still sending would not see the error.
        while let Some(chunk) = timeout_at(deadline, chunks.next()).await.or(Err(Failure::Slow))? {
            let chunk = chunk.map_err(Failure::Broken)?;
            total = total.saturating_add(chunk.len());
            if declared.unwrap_or(total) > limit {
                (bytes, share) = (Vec::new(), None);
                continue;
            }
            if total > SMALL_BYTES && share.is_none() {
                let size = u32::try_from(declared.unwrap_or(limit)).unwrap_or(u32::MAX);
                let waiting = timeout_at(deadline, Arc::clone(&self.0).acquire_many_owned(size));
                share = waiting.await.or(Err(Failure::Busy))?.ok();
                bytes.reserve_exact(declared.unwrap_or(0).saturating_sub(bytes.len()));
            }
            bytes.extend_from_slice(&chunk);
        }
        if total > limit {
            return Err(Failure::TooLarge { bytes: total, limit });
        }
        Ok(Upload { bytes: bytes.into(), _share: share })
    }
}
