//! One lane to another node, as its callers see it: requests that wait for capacity, and those that wait for responses.
//!
//! Invariants:
//! - Requests leave in the order in which [`Channel::call`] was first polled.
//! - A connection that ends takes all requests with it, so that each of them fails at once.
//! - Requests in flight are bounded by [`Bounds`]; what nobody waits for any more is not sent.
//!
//! Not here: how the connection is made (`caller.rs`).

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use jangbu_panics::sync::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::frame::{self, CallResult, Frame};
use super::writer::Source;
use super::{Error, Request, Response};

/// The slowest transfer that timeouts allow for without a report from the receiver (`transfer.rs`).
const BYTES_PER_SECOND_MIN: usize = 2 << 20;

/// How much of one lane may be under way.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Requests sent and awaiting a response.
    pub(crate) requests: usize,
    /// Their bytes. A request that is larger is sent alone.
    pub(crate) bytes: usize,
    /// Requests that wait for capacity among those.
    pub(crate) waiting: usize,
}

/// One lane to another node.
#[derive(Debug)]
pub(super) struct Channel {
    node: i32,
    bounds: Bounds,
    inner: Mutex<Inner>,
    changed: Notify,
    opened: Notify,
    /// Told to try to connect without waiting.
    pub(super) retry: Notify,
    /// Told to give the connection up.
    pub(super) abort: Notify,
}

#[derive(Debug)]
struct Inner {
    state: State,
    /// Of the other node's process, while the connection is open.
    incarnation: Option<u64>,
    /// When a slow transfer was last seen to move.
    moved: Option<Instant>,
    sequence: u64,
    /// In the order of their sequences.
    waiting: VecDeque<Waiting>,
    flights: HashMap<u64, Flight>,
    /// Counts the responses, and the signs of a slow transfer.
    responses: u64,
    bytes: usize,
}

#[derive(Debug)]
enum State {
    /// For the first time, or again after it was lost: requests wait.
    Connecting,
    Open,
    Closed(String),
}

#[derive(Debug)]
struct Waiting {
    sequence: u64,
    frame: Frame,
    responder: oneshot::Sender<Result<Response, Error>>,
}

#[derive(Debug)]
struct Flight {
    bytes: usize,
    responder: oneshot::Sender<Result<Response, Error>>,
}

/// Takes a request out of those that wait when nobody waits for its response any more.
struct Forget<'a> {
    channel: &'a Channel,
    sequence: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        let mut inner = self.channel.inner.lock();
        let found = inner.waiting.binary_search_by_key(&self.sequence, |waiting| waiting.sequence);
        if let Ok(index) = found {
            inner.waiting.remove(index);
        }
    }
}

impl Channel {
    pub(super) fn new(node: i32, bounds: Bounds) -> Self {
        let inner = Inner {
            state: State::Connecting,
            incarnation: None,
            moved: None,
            sequence: 0,
            waiting: VecDeque::new(),
            flights: HashMap::new(),
            responses: 0,
            bytes: 0,
        };
        let (changed, retry, abort) = (Notify::new(), Notify::new(), Notify::new());
        Self {
            node,
            bounds,
            inner: Mutex::new(inner),
            changed,
            opened: Notify::new(),
            retry,
            abort,
        }
    }

    /// Sends a request and waits for its response: `timeout`, plus the time to transfer it and those in flight. The
    /// timeout starts over while a slow transfer moves.
    ///
    /// # Errors
    /// [`Error`]
    pub(super) async fn call(
        &self,
        request: Request,
        payloads: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Response, Error> {
        let sequence = self.begin()?;
        let frame = frame::encode_request(sequence, request, payloads)
            .map_err(|reason| Error::Refused { node: self.node, reason })?;
        let bytes = frame.bytes() + self.inner.lock().bytes;
        let transfer = Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64);
        let (mut receiver, mut limit) =
            (self.queue(sequence, frame)?, timeout.saturating_add(transfer));
        let _forget = Forget { channel: self, sequence };
        loop {
            if let Ok(result) = tokio::time::timeout(limit, &mut receiver).await {
                let abandoned = || self.unreachable("the connection was abandoned".to_owned());
                return result.unwrap_or_else(|_| Err(abandoned()));
            }
            let left = self.inner.lock().moved.and_then(|at| timeout.checked_sub(at.elapsed()));
            limit =
                left.filter(|left| !left.is_zero()).ok_or(Error::Timeout { node: self.node })?;
        }
    }

    /// A slow request or response is on the wire, and moves.
    pub(super) fn note_transfer(&self) {
        let mut inner = self.inner.lock();
        inner.moved = Some(Instant::now());
        inner.responses += 1;
    }

    /// The process at the other end, while there is a connection.
    pub(super) fn incarnation(&self) -> Option<u64> {
        self.inner.lock().incarnation
    }

    fn unreachable(&self, reason: String) -> Error {
        Error::Unreachable { node: self.node, reason }
    }

    /// A sequence for a request, if it can be sent at all.
    fn begin(&self) -> Result<u64, Error> {
        let mut inner = self.inner.lock();
        if let State::Closed(reason) = &inner.state {
            return Err(self.unreachable(reason.clone()));
        }
        if inner.waiting.len() >= self.bounds.waiting {
            let waiting = inner.waiting.len();
            return Err(
                self.unreachable(format!("{waiting} requests to this peer are already pending"))
            );
        }
        inner.sequence += 1;
        Ok(inner.sequence)
    }

    fn queue(
        &self,
        sequence: u64,
        frame: Frame,
    ) -> Result<oneshot::Receiver<Result<Response, Error>>, Error> {
        let (responder, receiver) = oneshot::channel();
        let mut inner = self.inner.lock();
        if let State::Closed(reason) = &inner.state {
            return Err(self.unreachable(reason.clone()));
        }
        // Of requests that are begun on several threads at once, an earlier one may come later.
        let index = inner.waiting.partition_point(|waiting| waiting.sequence < sequence);
        inner.waiting.insert(index, Waiting { sequence, frame, responder });
        drop(inner);
        self.changed.notify_one();
        Ok(receiver)
    }

    /// A connection is being made: requests wait for it.
    pub(super) fn connecting(&self) {
        self.inner.lock().state = State::Connecting;
    }

    /// There is a connection.
    pub(super) fn open(&self, incarnation: u64) {
        let mut inner = self.inner.lock();
        inner.state = State::Open;
        inner.incarnation = Some(incarnation);
        self.changed.notify_one();
        self.opened.notify_waiters();
    }

    /// Waits until there is a connection.
    pub(super) async fn until_open(&self) {
        let opened = self.opened.notified();
        if !self.is_open() {
            opened.await;
        }
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.inner.lock().state, State::Open)
    }

    /// Whether requests fail at once.
    pub(super) fn is_closed(&self) -> bool {
        matches!(self.inner.lock().state, State::Closed(_))
    }

    /// Counts the responses, and the signs of a slow transfer.
    pub(super) fn responses(&self) -> u64 {
        self.inner.lock().responses
    }

    /// The bytes of the requests that wait or are in flight.
    pub(super) fn queued_bytes(&self) -> usize {
        let inner = self.inner.lock();
        inner.bytes + inner.waiting.iter().map(|waiting| waiting.frame.bytes()).sum::<usize>()
    }

    /// There is no connection: everything that waits fails, and so does what is called from now on.
    pub(super) fn close(&self, reason: &str) {
        let mut inner = self.inner.lock();
        inner.state = State::Closed(reason.to_owned());
        (inner.bytes, inner.incarnation, inner.moved) = (0, None, None);
        let flights = std::mem::take(&mut inner.flights);
        let waiting = std::mem::take(&mut inner.waiting);
        drop(inner);
        let flights = flights.into_values().map(|flight| flight.responder);
        for responder in flights.chain(waiting.into_iter().map(|waiting| waiting.responder)) {
            let _ = responder.send(Err(self.unreachable(reason.to_owned())));
        }
    }

    /// Hands a response to whoever waits for it; `false` when no such request is under way.
    pub(super) fn complete(&self, sequence: u64, result: CallResult) -> bool {
        let mut inner = self.inner.lock();
        let Some(flight) = inner.flights.remove(&sequence) else { return false };
        inner.bytes -= flight.bytes;
        inner.responses += 1;
        let more = !inner.waiting.is_empty();
        drop(inner);
        if more {
            self.changed.notify_one();
        }
        let refused = |reason| Error::Refused { node: self.node, reason };
        let _ = flight.responder.send(result.map_err(refused));
        true
    }

    /// Requests that wait for capacity, and those under way.
    #[cfg(test)]
    pub(super) fn counts(&self) -> (usize, usize) {
        let inner = self.inner.lock();
        (inner.waiting.len(), inner.flights.len())
    }
}

impl Source for Channel {
    fn take(&self, chunks: &mut VecDeque<Bytes>) {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        while let Some(first) = inner.waiting.front() {
            let bytes = first.frame.bytes();
            let has_capacity = inner.flights.is_empty()
                || (inner.flights.len() < self.bounds.requests
                    && inner.bytes + bytes <= self.bounds.bytes);
            if !has_capacity {
                return;
            }
            let Some(Waiting { sequence, frame, responder }) = inner.waiting.pop_front() else {
                return;
            };
            if responder.is_closed() {
                continue;
            }
            inner.bytes += bytes;
            inner.flights.insert(sequence, Flight { bytes, responder });
            chunks.extend(frame.into_chunks());
        }
    }

    fn written(&self) {}

    fn changed(&self) -> &Notify {
        &self.changed
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use jangbu_base::protocol::proto::peer::Stage;

    #[tokio::test(start_paused = true)]
    async fn a_large_request_gets_time_for_its_transfer() {
        let channel = Channel::new(2, Bounds { requests: 1, bytes: 1, waiting: 1 });
        let payload_bytes = 20 << 20;
        let request = Request::Stage(Stage { payload_bytes, ..Stage::default() });
        let payloads = vec![Bytes::from(vec![0; payload_bytes as usize])];
        let mut call = Box::pin(channel.call(request, payloads, Duration::from_secs(5)));
        assert_eq!((&mut call).now_or_never(), None);
        tokio::time::advance(Duration::from_secs(14)).await;
        assert_eq!((&mut call).now_or_never(), None);
        assert_eq!(call.await, Err(Error::Timeout { node: 2 }));
    }
}
