//! Batches small messages for other nodes into peer requests: transaction markers and the state of share groups.
//!
//! Items leave as soon as their task yields; while [`IN_FLIGHT_MAX`] requests of a queue are pending, they accumulate.
//!
//! Invariant: an item whose sender has stopped waiting is not sent, so a queue holds little more than one item for
//! each waiting task.

use std::collections::{HashMap, VecDeque};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_engine::PartitionId;
use jangbu_panics::sync::Mutex;
use tokio::sync::oneshot;

use jangbu_broker::{Broker, Leader};
use jangbu_replication::peer::{Peers, Request, Response};

/// Requests of one queue at the same time. More than one, so that a slow partition does not delay all others.
const IN_FLIGHT_MAX: usize = 16;
/// Items in one request.
pub(crate) const ITEMS_MAX: usize = 1024;
/// A request takes no further item once it has this size.
const BATCH_BYTES: usize = 256 << 10;
/// How often a request to another node checks that the node still leads.
const LEADER_CHECK_EVERY: Duration = Duration::from_millis(50);

/// A message of which a peer request carries many.
pub(crate) trait Item: prost::Message + Sized + 'static {
    type Reply: Debug + Send;
    /// Longer than the receiver works on an item, so that a slow one does not hide the replies to the others.
    const TIMEOUT: Duration;

    fn request(items: Vec<Self>) -> Request;

    /// The replies in the order of the items.
    fn replies(response: Response) -> Option<Vec<Self::Reply>>;
}

/// Selects a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Route {
    pub(crate) node: i32,
    /// If set, the item shares requests only with those for the same partition, and so never waits for another one.
    pub(crate) partition: Option<PartitionId>,
}

impl Route {
    pub(crate) fn to(node: i32) -> Self {
        Self { node, partition: None }
    }
}

type Queued<T> = (T, oneshot::Sender<<T as Item>::Reply>);

#[derive(Debug)]
struct Queue<T: Item> {
    items: VecDeque<Queued<T>>,
    /// Tasks that send from this queue.
    senders: usize,
}

/// The queues for one kind of item.
#[derive(Debug)]
pub(crate) struct Outbox<T: Item> {
    peers: Peers,
    queues: Mutex<HashMap<Route, Queue<T>>>,
}

impl<T: Item> Outbox<T> {
    pub(crate) fn new(peers: Peers) -> Arc<Self> {
        Arc::new(Self { peers, queues: Mutex::default() })
    }

    /// Sends an item once. Returns `None` if the request failed.
    pub(crate) async fn send(self: &Arc<Self>, route: Route, item: T) -> Option<T::Reply> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut queues = self.queues.lock();
            let queue = queues.entry(route).or_insert(Queue { items: VecDeque::new(), senders: 0 });
            // A queue that is not empty has a task that will take it, or no capacity for another task.
            if queue.items.is_empty() && queue.senders < IN_FLIGHT_MAX {
                queue.senders += 1;
                platform::spawn(Arc::clone(self).flush(route));
            }
            queue.items.push_back((item, sender));
        }
        receiver.await.ok()
    }

    async fn flush(self: Arc<Self>, route: Route) {
        while let Some(batch) = self.take(route) {
            let (items, senders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let response = self.peers.forward(route.node, T::request(items), T::TIMEOUT).await;
            let replies = response.ok().and_then(T::replies).unwrap_or_default();
            for (sender, reply) in senders.into_iter().zip(replies) {
                // The sender may have been deposed meanwhile.
                let _ = sender.send(reply);
            }
        }
    }

    /// The next request's items. If there are none, the calling task must end.
    fn take(&self, route: Route) -> Option<Vec<Queued<T>>> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&route)?;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < ITEMS_MAX
            && bytes < BATCH_BYTES
            && let Some((item, sender)) = queue.items.pop_front()
        {
            if !sender.is_closed() {
                bytes += item.encoded_len();
                batch.push((item, sender));
            }
        }
        if !batch.is_empty() {
            return Some(batch);
        }
        queue.senders -= 1;
        if queue.senders == 0 {
            queues.remove(&route);
        }
        None
    }
}

/// Returns when `leader` no longer leads `group`. A paused node would otherwise hold a request until its timeout.
pub(crate) async fn deposed(broker: &Broker, group: PartitionId, leader: Leader) {
    while broker.leader_of(group) == Some(leader) {
        tokio::time::sleep(LEADER_CHECK_EVERY).await;
    }
}
