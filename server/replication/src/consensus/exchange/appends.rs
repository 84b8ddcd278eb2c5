//! What leaders send to one replica, in the order in which it came.
//!
//! A quiesced replica takes an append on the spot. Otherwise a task per group feeds openraft's pipeline.
//! The pipeline ends with the first append that cannot be taken in; then
//! whatever is in it gets an error response, its leader sends it again from where the logs match, and a new
//! pipeline begins.
//!
//! Invariants:
//! - Appends reach openraft in the order of [`Appends::put`], and each gets one response.
//! - What waits is bounded: beyond that an append is refused, and its leader sends it again later.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::StreamExt;
use jangbu_base::platform;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::mpsc;

use super::remote::{AppendResponses, Remote};
use super::responder::{Append, Responder};
use crate::consensus::shared::types::Types;

/// Appends that wait for one replica.
const WAITING_MAX: usize = 64;
/// Appends in openraft's pipeline.
const PIPELINE_MAX: usize = 64;

/// The queue of one replica. Its task ends with it.
#[derive(Debug)]
pub(crate) struct Appends {
    /// Boxed, as in `runtime.rs`.
    queue: mpsc::Sender<Box<Append>>,
    /// Appends that the task has not handed to the replica yet.
    queued: Arc<AtomicUsize>,
}

impl Appends {
    /// Begins to feed `remote`.
    pub(crate) fn start(remote: Arc<dyn Remote>) -> Self {
        let ((queue, appends), queued) = (mpsc::channel(WAITING_MAX), Arc::default());
        platform::spawn(run(remote, appends, Arc::clone(&queued)));
        Self { queue, queued }
    }

    /// Hands an append to `remote`, and returns whether it had to be queued. The queue takes the entries out of `request`.
    pub(crate) fn put(
        &self,
        remote: &dyn Remote,
        request: &mut AppendEntriesRequest<Types>,
        responder: Responder,
    ) -> bool {
        let is_next = self.queued.load(Ordering::Acquire) == 0;
        let left = if is_next { remote.try_append(request, responder) } else { Some(responder) };
        let Some(responder) = left else { return false };
        match self.queue.try_reserve() {
            Ok(permit) => {
                self.queued.fetch_add(1, Ordering::AcqRel);
                let entries = std::mem::take(&mut request.entries);
                let request = AppendEntriesRequest { entries, ..*request };
                permit.send(Box::new(Append { request, responder }));
            }
            Err(_) => {
                responder.send(Err("the append queue of this replica is full; retry".to_owned()))
            }
        }
        true
    }
}

/// Appends on their way through openraft, and its responses.
struct Pipeline {
    requests: mpsc::Sender<Box<AppendEntriesRequest<Types>>>,
    responses: AppendResponses,
    waiting: VecDeque<Responder>,
}

impl Pipeline {
    /// `None` if `first` was handled without an instance.
    async fn begin(remote: Arc<dyn Remote>, first: Box<Append>) -> Option<Self> {
        let (requests, mut input) = mpsc::channel::<Box<_>>(PIPELINE_MAX);
        let input = futures_util::stream::poll_fn(move |cx| input.poll_recv(cx));
        let (first, responses) =
            remote.appends(*first, Box::pin(input.map(|request| *request))).await?;
        let mut pipeline = Self { requests, responses, waiting: VecDeque::new() };
        pipeline.put(first);
        Some(pipeline)
    }

    fn put(&mut self, Append { request, responder }: Append) {
        match self.requests.try_send(Box::new(request)) {
            Ok(()) => self.waiting.push_back(responder),
            Err(_) => responder.send(Err("the replica has stopped".to_owned())),
        }
    }

    /// Hands a response on; whether more can come.
    fn pass_on(&mut self, result: AppendResult<Types>) -> bool {
        let goes_on = result.is_ok();
        if let Some(responder) = self.waiting.pop_front() {
            responder.send(Ok(result));
        }
        goes_on
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        for responder in self.waiting.drain(..) {
            responder.send(Err("a preceding append was not accepted; retry".to_owned()));
        }
    }
}

async fn run(
    remote: Arc<dyn Remote>,
    mut appends: mpsc::Receiver<Box<Append>>,
    queued: Arc<AtomicUsize>,
) {
    while let Some(first) = appends.recv().await {
        let pipeline = Pipeline::begin(Arc::clone(&remote), first).await;
        queued.fetch_sub(1, Ordering::AcqRel);
        if let Some(pipeline) = pipeline {
            feed(pipeline, &*remote, &mut appends, &queued).await;
        }
    }
}

/// Feeds a pipeline until it ends, the replica quiesces or nothing more comes.
async fn feed(
    mut pipeline: Pipeline,
    remote: &dyn Remote,
    appends: &mut mpsc::Receiver<Box<Append>>,
    queued: &AtomicUsize,
) {
    let mut is_open = true;
    while is_open || !pipeline.waiting.is_empty() {
        tokio::select! {
            biased;
            () = remote.quiescing().notified(), if is_open => is_open = false,
            next = appends.recv(), if is_open && pipeline.waiting.len() < PIPELINE_MAX => {
                let Some(append) = next else { return };
                pipeline.put(*append);
                queued.fetch_sub(1, Ordering::AcqRel);
            }
            response = pipeline.responses.next() => {
                let Some(Ok(result)) = response else { return };
                if !pipeline.pass_on(result) {
                    return;
                }
            }
        }
    }
}
