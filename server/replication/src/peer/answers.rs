//! The responses of one connection that another node opened: what was taken in, and what is to be written.
//!
//! Invariants:
//! - Each request gets one response, with an error when its [`Reply`] is dropped.
//! - A request counts as held until its response has been written, so that a node that does not read its responses is not
//!   read from either.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;

use super::frame::{self, Frame};
use super::writer::Source;
use jangbu_base::protocol::proto::peer::{Receiving, Response, response};

/// How much of one connection may be taken in and awaiting a response.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    pub requests: usize,
    pub bytes: usize,
}

/// What is held, and the responses to be written.
#[derive(Debug)]
pub(super) struct Responses {
    bounds: Bounds,
    inner: Mutex<Inner>,
    changed: Notify,
    released: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// Responses, with the bytes of their requests.
    queue: VecDeque<(Frame, usize)>,
    /// The latest notice that is not written yet.
    notice: Option<Frame>,
    held: Count,
    /// Those of `held` whose responses are being written.
    writing: Count,
    closed: bool,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Count {
    requests: usize,
    bytes: usize,
}

impl Responses {
    pub(super) fn new(bounds: Bounds) -> Arc<Self> {
        let (changed, released) = (Notify::new(), Notify::new());
        Arc::new(Self { bounds, inner: Mutex::default(), changed, released })
    }

    /// Waits until a request of `bytes` may be taken in. One that is larger than the bound is taken in alone.
    pub(super) async fn reserve(self: &Arc<Self>, bytes: usize) -> Slot {
        loop {
            if self.try_reserve(bytes) {
                return Slot { responses: Arc::clone(self), bytes };
            }
            self.released.notified().await;
        }
    }

    fn try_reserve(&self, bytes: usize) -> bool {
        let mut inner = self.inner.lock();
        let held = inner.held;
        let has_capacity = held.requests < self.bounds.requests
            && (held.requests == 0 || held.bytes + bytes <= self.bounds.bytes);
        if has_capacity {
            inner.held.requests += 1;
            inner.held.bytes += bytes;
        }
        has_capacity
    }

    /// Waits until everything taken in has a response.
    pub(super) async fn idle(&self) {
        while self.inner.lock().held.requests > 0 {
            self.released.notified().await;
        }
    }

    /// The connection has ended: responses go nowhere from now on.
    pub(super) fn close(&self) {
        let mut inner = self.inner.lock();
        inner.closed = true;
        inner.queue.clear();
    }

    /// Tells the other node that its request is arriving (`transfer.rs`).
    pub(super) fn notify_receiving(&self, delay: Duration) {
        let delay_ms = u32::try_from(delay.as_millis()).unwrap_or(u32::MAX);
        self.inner.lock().notice =
            encode(0, Ok(response::Body::Receiving(Receiving { delay_ms }))).ok();
        self.changed.notify_one();
    }

    fn push(&self, frame: Frame, request_bytes: usize) {
        let mut inner = self.inner.lock();
        if !inner.closed {
            inner.queue.push_back((frame, request_bytes));
            drop(inner);
            self.changed.notify_one();
        }
    }
}

impl Source for Responses {
    fn take(&self, chunks: &mut VecDeque<Bytes>) {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        chunks.extend(inner.notice.take().into_iter().flat_map(Frame::into_chunks));
        for (frame, request_bytes) in inner.queue.drain(..) {
            inner.writing.requests += 1;
            inner.writing.bytes += request_bytes;
            chunks.extend(frame.into_chunks());
        }
    }

    fn written(&self) {
        let mut inner = self.inner.lock();
        let writing = std::mem::take(&mut inner.writing);
        inner.held.requests -= writing.requests;
        inner.held.bytes -= writing.bytes;
        drop(inner);
        self.released.notify_one();
    }

    fn changed(&self) -> &Notify {
        &self.changed
    }
}

/// Capacity for one request.
#[derive(Debug)]
pub(super) struct Slot {
    responses: Arc<Responses>,
    bytes: usize,
}

impl Slot {
    /// The reply to the request that was read into the slot.
    pub(super) fn reply(self, sequence: u64) -> Reply {
        Reply { responses: self.responses, sequence, request_bytes: self.bytes, open: true }
    }
}

/// Responds to one request; dropping it responds with an error.
#[derive(Debug)]
pub struct Reply {
    responses: Arc<Responses>,
    sequence: u64,
    request_bytes: usize,
    open: bool,
}

impl Reply {
    /// Responds, or says why the request was not carried out.
    pub fn send(mut self, response: Result<response::Body, String>) {
        self.respond(response);
    }

    fn respond(&mut self, response: Result<response::Body, String>) {
        if !std::mem::take(&mut self.open) {
            return;
        }
        let frame = encode(self.sequence, response);
        match frame.or_else(|reason| encode(self.sequence, Err(reason))) {
            Ok(frame) => self.responses.push(frame, self.request_bytes),
            Err(error) => {
                jangbu_log::error!(%error, "failed to encode the response to a peer request")
            }
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.respond(Err("the request was dropped without a response".to_owned()));
    }
}

fn encode(sequence: u64, response: Result<response::Body, String>) -> Result<Frame, String> {
    let (error, body) = match response {
        Ok(body) => (String::new(), Some(body)),
        Err(reason) if reason.is_empty() => ("no reason given".to_owned(), None),
        Err(reason) => (reason, None),
    };
    frame::encode(&Response { sequence, error, body }, Vec::new())
}
