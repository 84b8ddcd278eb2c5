//! Sends the appends of all quiesced leaders to one node, many groups in a frame.
//!
//! An outbox holds no entries, only the groups that have some. They are pulled when a frame can leave, so frames grow with the load.
//! Commit indexes ride along, and get a frame of their own only on a quiet link.
//!
//! Bounds: a group is queued at most once for each [`Urgency`], about [`FRAMES_MAX`] frames are in flight, and their bytes count
//! in the node's window (`window.rs`).

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use jangbu_base::platform;
use jangbu_engine::plug;
use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::consensus::exchange::disks::Disks;
use crate::consensus::exchange::transport::Transport;
use crate::consensus::exchange::window::{Credit, Path, Window, Windows};
use crate::peer::{self, Lane, Request, Response};
use jangbu_base::protocol::proto::peer as proto;

/// Entries of one append, and roughly the entries and appends of one frame.
pub(crate) const ENTRIES_MAX: u64 = 2048;
/// A frame is full with this much payload. Two batches of 1 MB do not share one.
const FRAME_BYTES: usize = 768 << 10;
const FRAMES_MAX: usize = 32;
/// A new frame has space for the groups that are queued, up to this many.
const RESERVED_MAX: usize = 256;
/// A commit index waits for another frame for between one and two of these.
const LINGER: Duration = Duration::from_millis(3);
/// The pause after a lost frame.
const RETRY: Duration = Duration::from_millis(20);
/// How often a wait for the connection starts over, since the peer may be replaced meanwhile.
const RECONNECT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    Now,
    Soon,
}

/// Identifies an append to its leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sent {
    pub(crate) slot: usize,
    pub(crate) attempt: u32,
    pub(crate) previous: u64,
    pub(crate) last: u64,
}

/// One group's share of a frame, without its payloads.
pub(crate) struct Part {
    pub(crate) append: proto::Append,
    pub(crate) sent: Sent,
    pub(crate) feed: Arc<dyn Feed>,
}

#[derive(Debug, Clone)]
pub(crate) enum Outcome {
    Appended(proto::Appended),
    Refused(String),
    /// The request or its response.
    Lost,
}

/// A leader, whatever its state machine. No method waits.
pub(crate) trait Feed: Send + Sync {
    /// What its follower on `node` is to be sent next: at least one entry, or with a `bytes_max` of 0 only the commit index.
    /// The entries' payloads go into `payloads`, which is empty.
    fn pull(
        self: Arc<Self>,
        node: i32,
        urgency: Urgency,
        bytes_max: usize,
        payloads: &mut Vec<Bytes>,
    ) -> Option<Part>;
    fn complete(self: Arc<Self>, sent: Sent, outcome: Outcome);
}

type Feeds = VecDeque<Weak<dyn Feed>>;

#[derive(Debug, Default)]
struct Queues {
    /// By [`Urgency`].
    feeds: [Feeds; 2],
    /// Whether the task's timer runs, so that it need not be woken for a commit index.
    lingers: bool,
}

/// The groups that have something for one node.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queues: Mutex<Queues>,
    filled: Notify,
}

impl Outbox {
    pub(crate) fn queue(&self, feed: Weak<dyn Feed>, urgency: Urgency) {
        let mut queues = self.queues.lock();
        let feeds = &mut queues.feeds[urgency as usize];
        feeds.push_back(feed);
        if feeds.len() == 1 && (urgency == Urgency::Now || !queues.lingers) {
            drop(queues);
            self.filled.notify_one();
        }
    }

    fn has(&self, urgency: Urgency) -> bool {
        !self.queues.lock().feeds[urgency as usize].is_empty()
    }

    /// Whether a commit index waits. If so, the caller runs a timer.
    fn linger(&self) -> bool {
        let mut queues = self.queues.lock();
        queues.lingers = !queues.feeds[Urgency::Soon as usize].is_empty();
        queues.lingers
    }

    /// Pulls a frame's worth of appends. Relaxed topics get a frame of their own, whose response waits for no sync.
    fn pull(&self, node: i32, bytes_max: usize, scratch: &mut Scratch) -> [Frame; 2] {
        let Scratch { feeds, payloads } = scratch;
        let (mut frames, mut bytes, mut elements) = (<[Frame; 2]>::default(), 0, 0);
        for urgency in [Urgency::Now, Urgency::Soon] {
            while elements < ENTRIES_MAX && (bytes < bytes_max || urgency == Urgency::Soon) {
                if feeds.is_empty() {
                    std::mem::swap(feeds, &mut self.queues.lock().feeds[urgency as usize]);
                }
                let Some(feed) = feeds.pop_front() else { break };
                let bytes_left = bytes_max.saturating_sub(bytes);
                let part =
                    feed.upgrade().and_then(|feed| feed.pull(node, urgency, bytes_left, payloads));
                let Some(part) = part else {
                    payloads.clear();
                    continue;
                };
                // The receiver divides a frame's payloads among the groups by these counts.
                assert_eq!(payloads.len(), part.append.entries.len(), "one payload per entry");
                bytes += payloads.iter().map(Bytes::len).sum::<usize>();
                elements += 1 + payloads.len() as u64;
                frames[usize::from(part.append.strict)].push(part, payloads, feeds.len());
            }
            self.put_back(feeds, urgency);
        }
        frames
    }

    /// Returns the groups that did not fit into a frame, ahead of those that were queued meanwhile. Leaves `feeds` empty.
    fn put_back(&self, feeds: &mut Feeds, urgency: Urgency) {
        if !feeds.is_empty() {
            let mut queues = self.queues.lock();
            let queued = &mut queues.feeds[urgency as usize];
            feeds.append(queued);
            std::mem::swap(feeds, queued);
        }
    }
}

/// The buffers that [`Outbox::pull`] reuses. They are empty between its calls.
#[derive(Default)]
struct Scratch {
    /// A whole queue, which is taken under one lock.
    feeds: Feeds,
    /// Of one append.
    payloads: Vec<Bytes>,
}

#[derive(Default)]
struct Frame {
    appends: Vec<proto::Append>,
    payloads: Vec<Bytes>,
    senders: Vec<(Arc<dyn Feed>, Sent)>,
}

impl Frame {
    /// Adds a group's share and moves its `payloads`. `queued` groups may follow.
    fn push(&mut self, part: Part, payloads: &mut Vec<Bytes>, queued: usize) {
        if self.appends.is_empty() {
            let groups = RESERVED_MAX.min(1 + queued);
            self.appends.reserve(groups);
            self.senders.reserve(groups);
            self.payloads.reserve(groups * usize::from(!payloads.is_empty()));
        }
        self.appends.push(part.append);
        self.payloads.append(payloads);
        self.senders.push((part.feed, part.sent));
    }
}

type Running = (Arc<Outbox>, AbortOnDropHandle<()>);

/// The outbox of each node. Sending ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Outboxes {
    transport: Transport,
    disks: Arc<Disks>,
    windows: Arc<Windows>,
    nodes: Mutex<BTreeMap<i32, Running>>,
}

impl Outboxes {
    pub(crate) fn new(transport: Transport, disks: Arc<Disks>, windows: Arc<Windows>) -> Self {
        Self { transport, disks, windows, nodes: Mutex::default() }
    }

    pub(crate) fn of(&self, node: i32) -> Arc<Outbox> {
        let start = || {
            let (transport, disks) = (self.transport.clone(), Arc::clone(&self.disks));
            let window = self.windows.of(node, false);
            let sender = Sender { node, outbox: Arc::default(), transport, disks, window };
            let outbox = Arc::clone(&sender.outbox);
            let task = platform::spawn(async move { plug::around(pin!(sender.run())).await });
            (outbox, AbortOnDropHandle::new(task))
        };
        Arc::clone(&self.nodes.lock().entry(node).or_insert_with(start).0)
    }
}

/// The task of one outbox.
struct Sender {
    node: i32,
    outbox: Arc<Outbox>,
    transport: Transport,
    disks: Arc<Disks>,
    window: Arc<Window>,
}

impl Sender {
    async fn run(self) {
        if !self.transport.takes_appends(self.node) {
            self.reconnected().await;
        }
        // Futures are first polled in the order of their insertion, which is the order of the frames on the connection.
        let mut flights = FuturesUnordered::new();
        let mut scratch = Scratch::default();
        let mut timer = pin!(sleep(LINGER));
        let (mut lingers, mut has_sent, mut is_due) = (false, false, false);
        loop {
            // Without credit, frames are in flight, and their responses end the wait below.
            while flights.len() < FRAMES_MAX
                && (is_due || self.outbox.has(Urgency::Now))
                && self.transport.takes_appends(self.node)
                && let Some(credit) = self.window.try_take(Path::Quiesced)
            {
                let bytes_max = credit.bytes().min(FRAME_BYTES);
                let frames = self.outbox.pull(self.node, bytes_max, &mut scratch);
                for frame in frames.into_iter().filter(|frame| !frame.appends.is_empty()) {
                    let share = credit.split(frame.payloads.iter().map(Bytes::len).sum());
                    flights.push(self.send(frame, share));
                }
                (has_sent, is_due) = (true, false);
            }
            if !lingers && !is_due && self.outbox.linger() {
                (lingers, has_sent) = (true, false);
                timer.as_mut().reset(Instant::now() + LINGER);
            }
            let mut is_lost = false;
            tokio::select! {
                biased;
                () = std::future::ready(()), if !self.transport.takes_appends(self.node) => {}
                Some(outcome) = flights.next() => is_lost = outcome,
                () = self.outbox.filled.notified() => {}
                () = &mut timer, if lingers => (lingers, is_due) = (false, !has_sent),
            }
            while let Some(Some(outcome)) = flights.next().now_or_never() {
                is_lost |= outcome;
            }
            if is_lost || !self.transport.takes_appends(self.node) {
                let responses = async {
                    while flights.next().await.is_some() {}
                    std::future::pending().await
                };
                tokio::select! {
                    biased;
                    () = responses => {}
                    () = self.reconnected() => {}
                }
            }
        }
    }

    /// Nothing is pulled for a node that is down or starting, so its leaders stay quiesced.
    async fn reconnected(&self) {
        sleep(RETRY).await;
        self.window.restart();
        let ready = async || {
            while !self.transport.takes_appends(self.node) {
                self.transport.until_open(self.node).await;
                sleep(RETRY).await;
            }
        };
        while timeout(RECONNECT, ready()).await.is_err() {
            for feeds in &mut self.outbox.queues.lock().feeds {
                feeds.retain(|feed| feed.strong_count() > 0);
            }
        }
    }

    /// Sends a frame and hands each leader its outcome. Returns whether the frame was lost.
    async fn send(&self, Frame { appends, payloads, senders }: Frame, credit: Credit) -> bool {
        let (node, request) = (self.node, Request::Appends(proto::Appends { appends }));
        let timeout = self.transport.append_timeout(node, Lane::Append, &self.disks);
        let response = self.transport.call(node, Lane::Append, request, payloads, timeout).await;
        let outcome = match response {
            Ok(Response::Heartbeats(all)) if all.results.len() == senders.len() => {
                credit.confirm(self.disks.sync_of(node));
                for ((feed, sent), result) in senders.into_iter().zip(all.results) {
                    feed.complete(
                        sent,
                        result.appended.map_or(Outcome::Refused(result.error), Outcome::Appended),
                    );
                }
                return false;
            }
            Ok(_) => Outcome::Refused("unexpected response type".to_owned()),
            Err(peer::Error::Refused { reason, .. }) => Outcome::Refused(reason),
            Err(peer::Error::Timeout { .. } | peer::Error::Unreachable { .. }) => Outcome::Lost,
        };
        senders.into_iter().for_each(|(feed, sent)| feed.complete(sent, outcome.clone()));
        matches!(outcome, Outcome::Lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group that always has an entry of one byte, which is its id.
    struct Group(u8);

    impl Feed for Group {
        fn pull(
            self: Arc<Self>,
            _: i32,
            _: Urgency,
            _: usize,
            payloads: &mut Vec<Bytes>,
        ) -> Option<Part> {
            payloads.push(Bytes::from(vec![self.0]));
            let entries = vec![proto::Entry::default()];
            let append = proto::Append { entries, ..proto::Append::default() };
            let sent = Sent { slot: 0, attempt: 0, previous: 0, last: 1 };
            // This one gives up after it has added a payload.
            (self.0 != 1).then_some(Part { append, sent, feed: self })
        }

        fn complete(self: Arc<Self>, _: Sent, _: Outcome) {}
    }

    #[test]
    fn groups_that_do_not_fit_into_a_frame_keep_their_turn() {
        let (outbox, mut scratch) = (Outbox::default(), Scratch::default());
        let groups: Vec<_> = (0..6).map(|id| Arc::new(Group(id))).collect();
        let queue = |group: &Arc<Group>| outbox.queue(Arc::<Group>::downgrade(group), Urgency::Now);
        let mut pull = || outbox.pull(1, 2, &mut scratch)[0].payloads.concat();
        groups[..5].iter().for_each(queue);
        assert_eq!(pull(), [0, 2]);
        queue(&groups[5]);
        assert_eq!(pull(), [3, 4]);
        assert_eq!(pull(), [5]);
        assert!(!outbox.has(Urgency::Now));
    }
}
