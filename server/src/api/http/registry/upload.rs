//! Reads request bodies within a size limit, a time limit and a shared memory budget.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use futures_util::StreamExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::coordinator::schemas::{Code, Error};

/// Room for the largest schema with its JSON escapes, references and metadata.
const BODY_BYTES_MAX: usize = 4 << 20;
/// Bodies up to this size need no share of the budget: the connection limit bounds them.
const SMALL_BYTES: usize = 64 << 10;
/// All larger bodies of requests in progress.
const BUDGET_BYTES: usize = 32 << 20;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The memory budget of request bodies.
#[derive(Debug, Clone)]
pub(in crate::api::http) struct Uploads(Arc<Semaphore>);

/// A body, which holds its share of the budget.
pub(super) struct Upload {
    pub(super) bytes: Vec<u8>,
    _share: Option<OwnedSemaphorePermit>,
}

impl Default for Uploads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BUDGET_BYTES)))
    }
}

impl Uploads {
    pub(super) async fn read(&self, body: Body) -> Result<Upload, Error> {
        if body.is_end_stream() {
            return Ok(Upload { bytes: Vec::new(), _share: None });
        }
        let slow = |_| Code::BadRequest.error("the request body did not arrive within 30 s");
        tokio::time::timeout(TIMEOUT, self.collect(body)).await.map_err(slow)?
    }

    async fn collect(&self, body: Body) -> Result<Upload, Error> {
        let declared = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
        let (mut bytes, mut share) = (Vec::new(), None);
        let mut total = 0_usize;
        let mut chunks = body.into_data_stream();
        // An oversized body is read and discarded, or a client that is still sending would not see the error.
        while let Some(chunk) = chunks.next().await {
            let broken = |error| Code::BadRequest.error(format!("cannot read the body: {error}"));
            let chunk = chunk.map_err(broken)?;
            total = total.saturating_add(chunk.len());
            if declared.unwrap_or(total) > BODY_BYTES_MAX {
                (bytes, share) = (Vec::new(), None);
                continue;
            }
            if total > SMALL_BYTES && share.is_none() {
                let size = u32::try_from(declared.unwrap_or(BODY_BYTES_MAX)).unwrap_or(u32::MAX);
                share = Arc::clone(&self.0).acquire_many_owned(size).await.ok();
            }
            bytes.extend_from_slice(&chunk);
        }
        if total > BODY_BYTES_MAX {
            return Err(Code::InvalidSchema.error(format!(
                "Invalid schema: the request has {total} bytes; the limit is {BODY_BYTES_MAX}"
            )));
        }
        Ok(Upload { bytes, _share: share })
    }
}
