//! Reads topics as a queue, as a member of a share group (KIP-932).
//!
//! ```text
//! heartbeats ─► routing ─► a session per leader ◄─► state ◄─► poll, acknowledge, commit
//! (member.rs)  (routing.rs)    (session.rs)       (state.rs)
//! ```
//!
//! Invariants:
//! - Only background tasks do I/O, so dropping the future of `poll` or `commit` loses nothing.
//! - No record is accepted or rejected unless the application says so.

mod acquired;
mod member;
mod report;
mod requests;
mod routing;
mod session;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

pub use self::acquired::{Acknowledgement, Acquired};
pub use self::report::{CommitReport, Unconfirmed};
use self::state::State;
use crate::cluster::Cluster;
use crate::consumer::Coordinator;
use crate::deadline::after;
use crate::error::About;
use crate::setters::setters;
use crate::{Client, Error, Result, TopicPartition};

/// How long closing waits for the sessions to end, and then for the coordinator. Brokers time both out anyway.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A partition, with the id by which share requests name its topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    topic_id: Uuid,
    at: TopicPartition,
}

/// How a share consumer fetches. The start offset, isolation level, lock duration and delivery limit are configs of the
/// group: see [`Client::alter_configs`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ShareConfig {
    /// The share group.
    pub group: String,
    /// Most records in one poll, and in one fetch from each leader. They should take less than the lock duration to
    /// process. Default: 500.
    pub records_max: usize,
    /// Most bytes in one response, except that one batch is always whole. Default: 16 MiB.
    pub bytes_max: i32,
    /// How long a broker may wait for records before it responds. Default: 500 ms.
    pub wait_max: Duration,
}

impl ShareConfig {
    /// The defaults for a member of `group`.
    pub fn new(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            records_max: 500,
            bytes_max: 16 << 20,
            wait_max: Duration::from_millis(500),
        }
    }

    /// The same with another [`ShareConfig::records_max`].
    #[must_use]
    pub fn with_records_max(self, records_max: usize) -> Self {
        Self { records_max, ..self }
    }
}

setters! { ShareConfig:
    field with_bytes_max bytes_max: i32,
    field with_wait_max wait_max: Duration,
}

/// What a consumer and its tasks have in common.
#[derive(Debug)]
struct Shared {
    cluster: Arc<Cluster>,
    coordinator: Coordinator,
    config: ShareConfig,
    member_id: StrBytes,
    state: Mutex<State>,
    /// Wakes everything that waits for `state`.
    changed: Notify,
    /// Tells the routing task that the assignment or a leader may have changed.
    reroute: Notify,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while it holds this lock")
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state());
        self.changed.notify_waiters();
        result
    }

    async fn wait_for<T>(&self, mut find: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = find(&mut self.state()) {
                return found;
            }
            changed.await;
        }
    }

    fn about(&self, what: &str, at: &TopicPartition) -> About {
        About::of(what, &at.topic, Some(at.partition)).group(&self.config.group)
    }
}

/// A member of a share group. Each record goes to one member at a time, until one accepts or rejects it.
///
/// Dropping it without [`ShareConsumer::close`] discards the acknowledgements that are not sent yet. Its records are
/// released, but it stays a member until its session times out.
#[derive(Debug)]
pub struct ShareConsumer {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

impl Client {
    /// Joins a share group in the background, subscribed to `topics`, which need not exist yet.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a group name or a topic, or if a limit is not positive.
    pub fn share_consumer(
        &self,
        config: ShareConfig,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<ShareConsumer> {
        let topics: BTreeSet<String> =
            topics.into_iter().map(|topic| topic.as_ref().to_owned()).collect();
        if config.group.is_empty() || topics.is_empty() {
            return Err(Error::Invalid("a share consumer needs a group name and a topic".into()));
        }
        if config.records_max == 0 || config.bytes_max <= 0 {
            return Err(Error::Invalid("records_max and bytes_max must be positive".into()));
        }
        let shared = Arc::new(Shared {
            cluster: Arc::clone(self.cluster()),
            coordinator: Coordinator::new(Arc::clone(self.cluster()), config.group.clone()),
            config,
            // Kafka's text form of a UUID.
            member_id: URL_SAFE_NO_PAD.encode(Uuid::new_v4().as_bytes()).into(),
            state: Mutex::default(),
            changed: Notify::new(),
            reroute: Notify::new(),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(member::run(Arc::clone(&shared), topics));
        tasks.spawn(routing::run(Arc::clone(&shared)));
        Ok(ShareConsumer { shared, tasks })
    }
}

impl ShareConsumer {
    /// Acquires records, or returns none after `timeout`. Earlier ones need not be acknowledged first. Cancellation-safe.
    ///
    /// # Errors
    /// A refusal that retrying does not resolve, such as a denied topic or a group of another type, and
    /// [`Error::Corrupt`] for records that were released because they do not decode. The consumer stays usable.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<Acquired>> {
        self.poll_at_most(usize::MAX, timeout).await
    }

    /// The same, but asks all leaders together for no more than `count` records. For a worker that has so many free
    /// slots, or stops after so many: a record that is acquired in vain uses up one of its deliveries.
    ///
    /// # Errors
    /// As [`ShareConsumer::poll`].
    pub async fn poll_at_most(&mut self, count: usize, timeout: Duration) -> Result<Vec<Acquired>> {
        let (shared, now) = (&*self.shared, Instant::now());
        let deadline = after(now, timeout);
        shared.update(|state| state.begin_poll(count, now, deadline));
        let _polling = Polling { shared, begun: now };
        let count = count.min(shared.config.records_max);
        let records = shared.wait_for(|state| state.take(count));
        timeout_at(deadline, records).await.unwrap_or_else(|_| Ok(Vec::new()))
    }

    /// Queues an acknowledgement. It is sent with the next fetch or commit, or after 100 ms; a renewal at once.
    /// [`ShareConsumer::commit`] reports the outcome.
    pub fn acknowledge(&self, record: &Acquired, acknowledgement: Acknowledgement) {
        if self.shared.state().acknowledge(record, acknowledgement, Instant::now()) {
            self.shared.changed.notify_waiters();
        }
    }

    /// Sends the queued acknowledgements, and reports on all since the previous commit. Cancellation-safe.
    pub async fn commit(&mut self) -> CommitReport {
        self.shared.update(|state| state.flush(Instant::now()));
        self.shared.wait_for(State::take_report).await
    }

    /// The partitions that it fetches from: those that are assigned and have a leader. Other members may have them too.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        let state = self.shared.state();
        let places = state.leaders.values().flat_map(|leader| &leader.places);
        let mut all: Vec<_> = places.map(|place| place.at.clone()).collect();
        all.sort();
        all
    }

    /// Commits, releases the records that are not acknowledged, and leaves the group. Once polled, it finishes even if its
    /// future is dropped. Acknowledgements without a response after [`Config::close_timeout`](crate::Config::close_timeout) are
    /// reported as unconfirmed.
    pub async fn close(self) -> CommitReport {
        match crate::task::detached(self.finish()).await {
            Ok(report) => report,
            // The runtime is shutting down, and an empty report would claim success.
            Err(_) => std::future::pending().await,
        }
    }

    async fn finish(mut self) -> CommitReport {
        self.shared.update(|state| state.is_closing = true);
        let limit = self.shared.cluster.config.close_timeout;
        let deadline = after(Instant::now(), limit);
        let Ok(report) = timeout_at(deadline, self.commit()).await else {
            let error =
                Error::Timeout { about: None, what: "the last acknowledgements", after: limit };
            return self.shared.state().give_up(&error);
        };
        let step_end = || deadline.min(Instant::now() + CLOSE_TIMEOUT);
        let ended = self
            .shared
            .wait_for(|state| state.leaders.values().all(|leader| !leader.is_open).then_some(()));
        let _ = timeout_at(step_end(), ended).await;
        self.tasks.shutdown().await;
        let _ = timeout_at(step_end(), member::leave(&self.shared)).await;
        report
    }
}

/// Stops the fetching when a poll ends or is cancelled.
struct Polling<'a> {
    shared: &'a Shared,
    begun: Instant,
}

impl Drop for Polling<'_> {
    fn drop(&mut self) {
        self.shared.state().end_poll(self.begun);
    }
}
