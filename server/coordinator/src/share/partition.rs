//! One group's view of one partition, for one leader epoch: what its requests and its task share.
//!
//! Invariants:
//! - The window changes only in [`SharePartition::update`], which wakes whoever the change concerns.
//! - An event wakes one waiting fetch, the one that has waited longest. It passes the wake-up on while records remain.
//! - A closed share partition never opens again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::config::kafka::share::ShareSettings;
use jangbu_base::protocol::proto::share::Key;
use jangbu_boxed::boxed;
use jangbu_broker::isolation::Isolation;
use jangbu_engine::{Gaps, clock};
use jangbu_panics::sync::Mutex;
use jangbu_replication::mutation::{self, Mutation};
use jangbu_replication::partition::Partition;
use kafka_protocol::ResponseError;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::chunk::Chunks;
use super::window::{Acknowledgement, Window};
use super::{Deliveries, Name, Stats};

/// How long a response waits for its acknowledgements to be stored. The write is retried after that too.
const STORE_WAIT: Duration = Duration::from_secs(5);
/// How long a fetch waits for a load or check before it serves its other partitions.
const VERIFY_WAIT: Duration = Duration::from_secs(1);
/// Assumed until the first read.
const RECORD_BYTES: usize = 128;

/// What the stored state is needed for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Demand {
    None,
    /// Dead letters, overtaken or requeued records. Creates a state only if that starts at the log start.
    Upkeep,
    Fetch,
}

/// A change to a window, which [`SharePartition::durable`] waits for.
#[derive(Debug, Clone, Copy)]
pub struct Ticket {
    pub(super) owner: u64,
    pub(super) version: u64,
}

/// Requests to check the ownership of the stored state, by their numbers.
#[derive(Debug, Default)]
pub(super) struct Checks {
    pub(super) requested: u64,
    /// Nothing is delivered until this one is done.
    required: u64,
    pub(super) done: u64,
}

#[derive(Debug)]
pub(super) struct Inner {
    /// `None` until it is loaded, and after it is fenced.
    pub(super) window: Option<Window>,
    /// The latest load, and the latest version of its window that is stored.
    pub(super) stored: Ticket,
    pub(super) checks: Checks,
    /// No successor had acknowledged anything at this time.
    pub(super) confirmed: Option<Instant>,
    pub(super) settings: ShareSettings,
    pub(super) demand: Demand,
    pub(super) used: Instant,
    pub(super) closed: Option<ResponseError>,
    pub(super) waiters: VecDeque<Arc<Notify>>,
    /// The number of the latest acquisition.
    pub(super) claims: u64,
    /// The average in the latest read.
    pub(super) record_bytes: usize,
    /// Its part of the node's total.
    pub(super) window_bytes: usize,
    stats: Stats,
}

impl Inner {
    pub(super) fn isolation(&self) -> Isolation {
        Isolation::of(self.settings.read_committed.into())
    }

    /// The window, if it may deliver.
    pub(super) fn verified(&self) -> Option<&Window> {
        self.window.as_ref().filter(|_| self.checks.done >= self.checks.required)
    }

    pub(super) fn is_dirty(&self) -> bool {
        self.window.as_ref().is_some_and(|window| window.version() > self.stored.version)
    }
}

#[derive(Debug)]
pub struct SharePartition {
    pub(super) node: Arc<Deliveries>,
    pub(super) key: Key,
    pub(super) topic: Uuid,
    pub(super) topic_name: String,
    pub(super) log: Arc<Partition>,
    pub(super) epoch: i32,
    /// As of its opening. The log knows of later ones.
    gaps: Gaps,
    pub(super) inner: Mutex<Inner>,
    /// Held during a read, so that fetches do not read the same batches at once. Acknowledgements do not need it.
    pub(super) chunks: tokio::sync::Mutex<Chunks>,
    pub(super) metadata: Mutex<watch::Receiver<u64>>,
    /// There may be something to load, write or check.
    pub(super) store_due: Notify,
    /// The log or a deadline has changed.
    pub(super) upkeep_due: Arc<Notify>,
    /// A load, write or check has ended.
    pub(super) progress: Notify,
    /// The wall clock and the monotonic clock at the start.
    opened: (i64, Duration),
}

impl SharePartition {
    pub(super) fn new(
        node: &Arc<Deliveries>,
        name: &Name,
        log: Arc<Partition>,
        demand: Demand,
    ) -> Self {
        let (topic, partition, group) = name.clone();
        let metadata = Mutex::new(node.broker.controller.changes());
        let gaps = node.broker.gaps_of(log.id());
        let inner = Inner {
            window: None,
            stored: Ticket { owner: 0, version: 0 },
            checks: Checks::default(),
            confirmed: None,
            settings: node.broker.controller.image().share_settings(&group),
            demand,
            used: Instant::now(),
            closed: None,
            waiters: VecDeque::new(),
            claims: 0,
            record_bytes: RECORD_BYTES,
            window_bytes: 0,
            stats: Stats::default(),
        };
        Self {
            node: Arc::clone(node),
            key: super::store::key_of(&group, topic, partition),
            topic,
            topic_name: node
                .broker
                .topic_by_id(topic)
                .map(|it| it.name.clone())
                .unwrap_or_default(),
            epoch: log.epoch(),
            log,
            inner: Mutex::new(inner),
            chunks: tokio::sync::Mutex::default(),
            metadata,
            gaps,
            store_due: Notify::new(),
            upkeep_due: Arc::default(),
            progress: Notify::new(),
            opened: (clock::now_ms(), clock::monotonic()),
        }
    }

    /// Applies a member's acknowledgements, all or none. They are not rolled back if storing them fails.
    ///
    /// # Errors
    /// `INVALID_RECORD_STATE` for a record that the member does not hold; `INVALID_REQUEST` for one that was never acquired.
    pub fn acknowledge(
        &self,
        member: &str,
        batches: &[Acknowledgement<'_>],
    ) -> Result<Ticket, ResponseError> {
        let mut inner = self.inner.lock();
        self.check_open(&inner)?;
        let version =
            self.update(&mut inner, |window, now| window.acknowledge(member, batches, now));
        let version = version.ok_or(ResponseError::InvalidRecordState)??;
        Ok(Ticket { version, ..inner.stored })
    }

    /// Waits until a change is synced on a majority of the coordinator's replicas.
    ///
    /// # Errors
    /// After a timeout, or if the window is dropped first. The change may have been stored nevertheless.
    #[boxed]
    pub async fn durable(&self, ticket: Ticket) -> Result<(), ResponseError> {
        if mutation::is_on(Mutation::EarlyShareAck) {
            return Ok(());
        }
        timeout(STORE_WAIT, self.stored(ticket))
            .await
            .unwrap_or(Err(ResponseError::RequestTimedOut))
    }

    /// Confirms that no later leader had acknowledged anything when a request `arrived`.
    ///
    /// # Errors
    /// If this node no longer leads; the records must not be delivered then.
    #[boxed]
    pub async fn confirm(&self, arrived: Instant) -> Result<(), ResponseError> {
        let is_confirmed = self.inner.lock().confirmed > Some(arrived);
        if is_confirmed || mutation::is_on(Mutation::UnconfirmedShareFetch) {
            return self.check_open(&self.inner.lock());
        }
        let begun = Instant::now();
        self.log.linearize().await.map_err(|_| ResponseError::NotLeaderOrFollower)?;
        let mut inner = self.inner.lock();
        self.check_open(&inner)?;
        inner.confirmed = inner.confirmed.max(Some(begun));
        Ok(())
    }

    /// Releases the records of a member whose session has ended.
    pub fn release_member(&self, member: &str) {
        self.update(&mut self.inner.lock(), |window, now| window.release_member(member, now));
    }

    /// Queues a fetch for wake-ups, after each of which it must call [`SharePartition::acquire`] or drop the result.
    pub fn watch(self: &Arc<Self>, notify: &Arc<Notify>) -> Waiter {
        self.inner.lock().waiters.push_back(Arc::clone(notify));
        Waiter { share: Arc::clone(self), notify: Arc::clone(notify) }
    }

    /// Unix milliseconds that do not follow steps of the wall clock.
    pub(super) fn now(&self) -> i64 {
        let elapsed = clock::monotonic().saturating_sub(self.opened.1).as_millis();
        self.opened.0.saturating_add(i64::try_from(elapsed).unwrap_or(i64::MAX))
    }

    pub(super) fn check_open(&self, inner: &Inner) -> Result<(), ResponseError> {
        inner.closed.map_or(Ok(()), Err)?;
        self.log.check_leader(self.epoch).map_err(|_| ResponseError::NotLeaderOrFollower)
    }

    /// Keeps it from being closed as idle, and has it loaded. False if it is too late.
    pub(super) fn touch(&self, demand: Demand) -> bool {
        let mut inner = self.inner.lock();
        inner.used = Instant::now();
        if inner.demand < demand {
            inner.demand = demand;
            self.store_due.notify_one();
        }
        self.check_open(&inner).is_ok()
    }

    /// Changes the window, if it is loaded.
    pub(super) fn update<T>(
        &self,
        inner: &mut Inner,
        change: impl FnOnce(&mut Window, i64) -> T,
    ) -> Option<T> {
        let window = inner.window.as_mut()?;
        let version = window.version();
        let result = change(window, self.now());
        if window.version() > version {
            self.store_due.notify_one();
        }
        let stats = std::mem::take(&mut window.stats);
        if stats.released > 0 && inner.settings.backoff_ms > 0 {
            self.upkeep_due.notify_one();
        }
        self.count(inner, stats);
        self.wake_next(inner);
        Some(result)
    }

    pub(super) fn gaps(&self) -> Gaps {
        self.log.gaps(&self.gaps)
    }

    /// Finishes the records that are no longer in the log, and reports them as lost.
    pub(super) fn follow_log_start(&self, inner: &mut Inner, log_start: i64) {
        let gaps = self.gaps();
        if let Some(records @ 1..) =
            self.update(inner, |window, _| window.overtake(log_start, &gaps))
        {
            let (group, partition) = (self.key.group.as_str(), self.key.partition);
            let topic = self.topic_name.as_str();
            jangbu_log::warn!(
                group,
                topic,
                partition,
                records,
                log_start,
                "records were deleted before the share group finished them; raise the retention or add workers"
            );
        }
    }

    pub(super) fn count(&self, inner: &mut Inner, stats: Stats) {
        if stats != Stats::default() {
            inner.stats += stats;
            *self.node.totals.lock() += stats;
        }
    }

    pub(super) fn stats(&self) -> Stats {
        let inner = self.inner.lock();
        let (acquired, archiving) = inner.window.as_ref().map_or((0, 0), Window::in_progress);
        Stats { acquired, archiving, ..inner.stats }
    }

    /// Wakes one fetch if there are records. It goes to the back, so that a busy one cannot hold up the others.
    pub(super) fn wake_next(&self, inner: &mut Inner) {
        if let Some(first) = inner.waiters.front()
            && let Some(window) = inner.verified()
            && window.available(0..inner.isolation().end(&self.log).0).is_some()
        {
            first.notify_one();
            inner.waiters.rotate_left(1);
        }
    }

    /// Waits until `test` has a result. It runs again after each load, write and check.
    pub(super) async fn wait_for<T>(&self, test: impl Fn(&Inner) -> Option<T>) -> T {
        loop {
            let progress = self.progress.notified();
            let result = test(&self.inner.lock());
            if let Some(result) = result {
                return result;
            }
            progress.await;
        }
    }

    pub(super) async fn stored(&self, ticket: Ticket) -> Result<(), ResponseError> {
        self.wait_for(|inner| {
            let is_current = inner.stored.owner == ticket.owner;
            if is_current && inner.stored.version >= ticket.version {
                return Some(Ok(()));
            }
            let error = inner.closed.unwrap_or(ResponseError::NotLeaderOrFollower);
            (!is_current || inner.window.is_none()).then_some(Err(error))
        })
        .await
    }

    /// Has the coordinator confirm the window. Other fetches go on meanwhile, unless the caller stops waiting.
    pub(super) async fn verify(&self) -> Result<(), ResponseError> {
        let check = {
            let mut inner = self.inner.lock();
            inner.checks.requested += 1;
            inner.demand = Demand::Fetch;
            PendingCheck { share: self, number: inner.checks.requested }
        };
        self.store_due.notify_one();
        let done = self.wait_for(|inner| {
            inner.closed.map(Err).or((inner.checks.done >= check.number).then_some(Ok(())))
        });
        timeout(VERIFY_WAIT, done).await.unwrap_or(Ok(()))
    }

    /// Fails all current and later requests with `error`.
    pub(super) fn close(&self, error: ResponseError) {
        let mut inner = self.inner.lock();
        inner.closed.get_or_insert(error);
        inner.window = None;
        self.node
            .window_bytes
            .fetch_sub(std::mem::take(&mut inner.window_bytes), Ordering::Relaxed);
        inner.waiters.iter().for_each(|waiter| waiter.notify_one());
        self.progress.notify_waiters();
        self.upkeep_due.notify_one();
    }
}

struct PendingCheck<'a> {
    share: &'a SharePartition,
    number: u64,
}

impl Drop for PendingCheck<'_> {
    fn drop(&mut self) {
        let checks = &mut self.share.inner.lock().checks;
        checks.required = checks.required.max(self.number);
    }
}

/// A fetch's place in the queue. Dropping it passes on a wake-up that it has not used.
#[derive(Debug)]
pub struct Waiter {
    share: Arc<SharePartition>,
    notify: Arc<Notify>,
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut inner = self.share.inner.lock();
        if let Some(at) = inner.waiters.iter().rposition(|other| Arc::ptr_eq(other, &self.notify)) {
            inner.waiters.remove(at);
        }
        self.share.wake_next(&mut inner);
    }
}
