//! Batches the transaction markers for each other node into peer requests.
//!
//! Markers leave as soon as their task yields; while [`IN_FLIGHT_MAX`] requests to a node are pending, they accumulate.
//!
//! Invariant: a marker whose sender has stopped waiting is not sent, so a queue holds little more than one marker for
//! each partition of a prepared transaction.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::markers::APPEND_TIMEOUT;
use jangbu_base::protocol::proto::peer::{TransactionMarker, WriteMarkers};
use jangbu_replication::peer::{Peers, Request, Response};

/// Requests to one node at the same time. More than one, so that a slow partition does not delay all others.
const IN_FLIGHT_MAX: usize = 16;
/// Markers in one request.
const MARKERS_MAX: usize = 1024;
/// Longer than the leader waits, so that a slow partition does not hide the results of the others.
const TIMEOUT: Duration = APPEND_TIMEOUT.saturating_mul(2);

type Queued = (TransactionMarker, oneshot::Sender<i32>);

#[derive(Debug, Default)]
struct Queue {
    markers: VecDeque<Queued>,
    /// Tasks that send from this queue.
    senders: usize,
}

/// The queues by node id.
#[derive(Debug)]
pub(super) struct Outbox {
    peers: Peers,
    queues: Mutex<HashMap<i32, Queue>>,
}

impl Outbox {
    pub(super) fn new(peers: Peers) -> Self {
        Self { peers, queues: Mutex::default() }
    }

    /// Sends a marker to `node`. Returns its error code, or `None` if the request failed.
    pub(super) async fn send(
        self: &Arc<Self>,
        node: i32,
        marker: TransactionMarker,
    ) -> Option<i32> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut queues = self.queues.lock();
            let queue = queues.entry(node).or_default();
            // A queue that is not empty has a task that is about to take it, or no room for another task.
            if queue.markers.is_empty() && queue.senders < IN_FLIGHT_MAX {
                queue.senders += 1;
                tokio::spawn(Arc::clone(self).flush(node));
            }
            queue.markers.push_back((marker, sender));
        }
        receiver.await.ok()
    }

    async fn flush(self: Arc<Self>, node: i32) {
        while let Some(batch) = self.take(node) {
            let (markers, senders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let request = Request::WriteMarkers(WriteMarkers { markers });
            let response = self.peers.forward(node, request, TIMEOUT).await;
            if let Ok(Response::ErrorCodes(results)) = response {
                for (sender, code) in senders.into_iter().zip(results.codes) {
                    // The coordinator may have been deposed meanwhile.
                    let _ = sender.send(code);
                }
            }
        }
    }

    /// The next request's markers. If there are none, the calling task must end.
    fn take(&self, node: i32) -> Option<Vec<Queued>> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&node)?;
        let queued = std::iter::from_fn(|| queue.markers.pop_front());
        let wanted = queued.filter(|(_, sender)| !sender.is_closed());
        let batch: Vec<Queued> = wanted.take(MARKERS_MAX).collect();
        if !batch.is_empty() {
            return Some(batch);
        }
        queue.senders -= 1;
        if queue.senders == 0 {
            queues.remove(&node);
        }
        None
    }
}
