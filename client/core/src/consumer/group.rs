//! A consumer as a member of a group.
//!
//! ```text
//! classic   subscribe ─► Join ─► Joining ─► Adopting ─► Stable
//!                         ▲                    │ gave something up   │ signal: rebalance, lost
//!                         └────────────────────┴─────────────────────┘
//!
//! consumer  subscribe ─► Join ─► Stable ◄──────────────── Adopting: gives up, takes, says what it has
//!                         ▲        │ signal: assigned         ▲
//!                         │        └────────────────────► Resolving
//!                         └── signal: lost, from either
//! ```
//!
//! Not here: the transitions (`rebalance.rs`), the listener's calls (`steps.rs`), commits (`commits.rs`), the requests to the
//! coordinator (`member.rs`, `heartbeat.rs`, `offsets.rs`), and assignors (`assignors.rs`).

mod assignors;
mod commits;
mod committer;
mod config;
pub(super) mod coordinator;
mod heartbeat;
mod listener;
mod member;
mod metadata;
mod offsets;
mod pattern;
mod protocol;
mod rebalance;
mod recreated;
mod resolve;
mod starts;
mod steps;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::{Consumer, GroupState, OffsetStore};
use crate::{Client, Error, Result, TopicPartition, task};
pub use assignors::Assignor;
pub use committer::Committer;
use committer::Identity;
pub(super) use committer::Ticket;
pub use config::{GroupConfig, GroupProtocol};
use coordinator::Coordinator;
use heartbeat::{Assignment, Says};
use listener::{Listener, Silent};
pub use listener::{
    ListenerError, ListenerFuture, ListenerResult, NewAssignment, RebalanceListener, Revocation,
};
pub(super) use member::Joined;
use member::{Heartbeat, Last, Link, Signal};
pub use metadata::GroupMetadata;
use pattern::Pattern;
#[cfg(feature = "admin")]
pub(crate) use protocol::{decode_assignment, flat};

/// What `close` keeps of its time for the last commit.
const COMMIT_TIME: Duration = Duration::from_secs(2);

#[derive(Debug)]
enum Phase {
    /// Nothing is subscribed to, or the member is fenced.
    Out,
    Join,
    /// What the coordinator says is being waited for, the attempt of this number.
    Joining(u64),
    /// What was assigned is being looked up.
    Resolving(u64, tokio::task::AbortHandle),
    Adopting(Joined),
    Stable,
}

/// A member's state.
pub(super) struct Membership {
    link: Link,
    phase: Phase,
    listener: Arc<dyn Listener>,
    has_listener: bool,
    heartbeat: Option<Heartbeat>,
    /// What was signalled and not dealt with yet.
    pending: Option<Signal>,
    /// What a member of the consumer protocol says in its heartbeats.
    says: watch::Sender<Says>,
    /// What its coordinator last wanted it to read.
    target: Option<Assignment>,
    /// The newest assignment of the classic protocol.
    last: Last,
    /// Attempts to join or to look up an assignment.
    turn: u64,
    /// When the last of them began.
    began: Instant,
    next_commit: Instant,
    /// The consumer's last commit, until its outcome has been noted.
    committing: Option<Ticket>,
    /// The offsets that were not committed when the membership was lost, until the next assignment.
    forfeited: BTreeMap<TopicPartition, i64>,
    /// One of those partitions, until a commit of the partition streams has reported it.
    unreported_loss: Option<TopicPartition>,
    /// The listener's call that is running.
    step: Option<JoinHandle<steps::Outcome>>,
    /// Partitions were revoked since the last join or completed rebalance.
    has_revoked: bool,
    /// Calls of the listener's `on_assign` since one last succeeded.
    adoptions: u32,
    /// How long a revocation waits for partition streams.
    drain_timeout: Duration,
    /// The next revocation is the last.
    is_closing: bool,
}

impl std::fmt::Debug for Membership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Membership").field("link", &self.link).field("phase", &self.phase).finish()
    }
}

impl Membership {
    pub(super) fn new(
        client: &Client,
        config: GroupConfig,
        rack: Option<String>,
        store: &OffsetStore,
        polled: &Arc<Mutex<Instant>>,
    ) -> Self {
        let coordinator = Coordinator::new(Arc::clone(client.cluster()), config.id.clone());
        let committer = Committer::new(coordinator, &config, store.clone());
        let link = Link {
            committer,
            config: Arc::new(config),
            topics: Arc::new(BTreeSet::new()),
            pattern: None,
            matcher: None,
            baseline: topics::Baseline::default(),
            rack,
            polled: Arc::clone(polled),
        };
        Self {
            drain_timeout: link.config.revocation_timeout,
            link,
            phase: Phase::Out,
            listener: Arc::new(Silent),
            has_listener: false,
            heartbeat: None,
            pending: None,
            says: watch::Sender::default(),
            target: None,
            last: None,
            turn: 0,
            began: Instant::now(),
            next_commit: Instant::now(),
            committing: None,
            forfeited: BTreeMap::new(),
            unreported_loss: None,
            step: None,
            has_revoked: false,
            adoptions: 0,
            is_closing: false,
        }
    }

    pub(super) fn committer(&self) -> Committer {
        self.link.committer.clone()
    }

    fn is_modern(&self) -> bool {
        self.link.config.protocol == GroupProtocol::Consumer
    }

    /// Whether the member is reading its partitions, so that automatic commits continue.
    fn is_reading(&self) -> bool {
        matches!(self.phase, Phase::Stable | Phase::Resolving(..))
    }

    fn stop_heartbeat(&mut self) {
        self.heartbeat = None;
        self.pending = None;
        self.target = None;
    }

    /// Takes note of what the heartbeat has signalled.
    fn hear(&mut self) {
        let Some(heartbeat) = &mut self.heartbeat else { return };
        let signal = heartbeat.borrow_and_update();
        if signal.has_changed() {
            self.pending.clone_from(&signal);
        }
    }
}

impl Drop for Membership {
    /// Leaves the group in the background, after the listener's call and the commits that have started.
    fn drop(&mut self) {
        let (link, step, heartbeat) = (self.link.clone(), self.step.take(), self.heartbeat.take());
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        runtime.spawn(async move {
            if let Some(step) = step {
                let _ = step.await;
            }
            link.committer.flush().await;
            drop(heartbeat);
            link.leave().await;
        });
    }
}

/// Waits until the heartbeat has something to tell; for ever without a group.
pub(super) async fn signalled(group: &mut Option<Membership>) {
    if let Some(group) = group
        && let Some(heartbeat) = &mut group.heartbeat
        && heartbeat.changed().await.is_ok()
    {
        group.pending = heartbeat.borrow().clone();
        return;
    }
    std::future::pending().await
}

impl Consumer {
    /// Reads the group's share of these topics from now on, instead of what was subscribed to before. Partitions are
    /// assigned by polling. A topic need not exist yet: partitions that are created after this call are read from their start.
    ///
    /// # Errors
    /// [`Error::Invalid`] without [`super::ConsumerConfig::group`], or for a name with a character that no topic can have.
    pub fn subscribe(&mut self, topics: impl IntoIterator<Item: AsRef<str>>) -> Result<()> {
        let topics: BTreeSet<String> = topics.into_iter().map(|it| it.as_ref().into()).collect();
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if let Some(name) = topics.iter().find(|name| !name.bytes().all(is_legal)) {
            let hint = "for a regular expression, call `subscribe_pattern`";
            return Err(Error::Invalid(format!("invalid topic name {name:?}; {hint}")));
        }
        self.want(topics, None)
    }

    /// The same for all topics whose whole name a regular expression matches, also those that are created later.
    ///
    /// With [`GroupProtocol::Consumer`] the broker matches the names, in RE2's syntax. A classic group needs the `regex`
    /// feature, and finds further topics within [`Config::metadata_age_max`](crate::Config::metadata_age_max).
    ///
    /// ```no_run
    /// # fn example(mut consumer: jangbu_client::Consumer) -> jangbu_client::Result<()> {
    /// consumer.subscribe_pattern("orders-.*")
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Invalid`] without a group, and in a classic group for an invalid expression or without the feature. An
    /// expression that the broker refuses is an error of the next poll.
    pub fn subscribe_pattern(&mut self, pattern: &str) -> Result<()> {
        self.want(BTreeSet::new(), Some(Arc::from(pattern)))
    }

    fn want(&mut self, topics: BTreeSet<String>, pattern: Option<Arc<str>>) -> Result<()> {
        let group = self.group.as_mut().ok_or_else(no_group)?;
        let classic = pattern.as_deref().filter(|_| !group.is_modern());
        group.link.matcher = classic.map(Pattern::new).transpose()?;
        group.link.baseline.subscribe(&self.client, &topics, pattern.is_some());
        // The coordinator keeps a pattern until a heartbeat with an empty one succeeds.
        let pattern = pattern.or_else(|| group.link.pattern.as_ref().map(|_| Arc::from("")));
        (group.link.topics, group.link.pattern) = (Arc::new(topics), pattern);
        if let Phase::Resolving(_, task) = &group.phase {
            task.abort();
        }
        match group.phase {
            // It is joining for others than these, and joins once more when that is done.
            Phase::Joining(_) => group.pending = Some(Signal::Rebalance),
            _ => group.phase = Phase::Join,
        }
        self.publish();
        Ok(())
    }

    /// Shows the membership in the status.
    fn publish(&self) {
        let Some(group) = &self.group else { return };
        let state = match group.phase {
            Phase::Out => GroupState::Unsubscribed,
            // A member of the consumer protocol has this phase from its first heartbeat on.
            Phase::Stable if !group.is_modern() || group.target.is_some() => GroupState::Stable,
            _ => GroupState::Rebalancing,
        };
        self.publisher.publish(state, &group.link.topics);
    }

    /// Sets the listener that is told which partitions are assigned and revoked.
    ///
    /// # Errors
    /// As [`Consumer::subscribe`].
    pub fn listen(&mut self, listener: Arc<impl RebalanceListener + 'static>) -> Result<()> {
        let group = self.group.as_mut().ok_or_else(no_group)?;
        (group.listener, group.has_listener) = (listener, true);
        Ok(())
    }

    /// Lets each new stream wait for its partition's pending transaction, which the producer of its task may be the one to abort.
    /// A listener must see stable offsets, so with one the whole assignment waits.
    pub(super) fn defer_stability(&self) {
        let group = self.group.as_ref().filter(|group| !group.has_listener);
        group.inspect(|group| group.link.committer.defer_stability());
    }

    /// A handle that commits and reads the group's offsets from any task.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a group.
    pub fn committer(&self) -> Result<Committer> {
        Ok(self.group.as_ref().ok_or_else(no_group)?.link.committer.clone())
    }

    /// Revokes all partitions, with a commit if that is automatic, and leaves the group.
    ///
    /// It returns within [`Config::close_timeout`](crate::Config::close_timeout). If that passes or its future is dropped, the
    /// work continues as long as the runtime lives.
    ///
    /// # Errors
    /// Those of the commit, and [`Error::Timeout`] if it or a listener has not ended in time. The group is left all the same.
    pub async fn close(mut self) -> Result<()> {
        if self.group.is_none() {
            self.fetcher.close().await;
            return self.check_calls();
        }
        let (timeout, (sender, committed)) = (self.close_timeout(), oneshot::channel());
        await_close(timeout, self.finish(sender), committed).await
    }

    pub(super) fn close_timeout(&self) -> Duration {
        self.client.cluster().config.close_timeout
    }

    /// Sends the result of the last commit, and leaves the group.
    pub(super) fn finish(mut self, done: oneshot::Sender<Result<()>>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.note_poll(Instant::now());
            let earlier = self.finish_step().await.unwrap_or(Ok(()));
            let earlier = self.check_calls().and(earlier);
            // The commit needs some of the time, also if a stream's task is stuck.
            let drain_max = self.close_timeout() - (self.close_timeout() / 2).min(COMMIT_TIME);
            let Some(group) = &mut self.group else { return drop(done.send(earlier)) };
            let link = group.link.clone();
            (group.drain_timeout, group.is_closing) = (group.drain_timeout.min(drain_max), true);
            group.hear();
            if matches!(group.pending, Some(Signal::Lost(_) | Signal::Refused(_))) {
                link.committer.evict(&[]);
            }
            self.revoke(self.assignment(), self.is_subscribed());
            let committed = self.finish_step().await.flatten();
            link.committer.close();
            let _ = done.send(committed.and(earlier));
            // Only now, since a commit needs the newest epoch.
            self.group.iter_mut().for_each(Membership::stop_heartbeat);
            tokio::join!(link.leave(), self.fetcher.close());
        })
    }

    /// Whether the group assigns the partitions.
    pub(super) fn is_subscribed(&self) -> bool {
        self.group.as_ref().is_some_and(|group| !matches!(group.phase, Phase::Out))
    }

    /// Forgets what was known of an earlier assignment of the partition.
    pub(super) fn note_assigned(&mut self, place: &TopicPartition) {
        let Some(group) = &mut self.group else { return };
        group.link.committer.regain(place);
        if let Some(ticket) = &mut group.committing {
            ticket.offsets.remove(place);
        }
    }

    /// Notes a poll, and tells whether a rebalance or a commit is due. It is called for each record.
    pub(super) fn is_wanted(&self) -> bool {
        if self.refusal.is_some() || self.store.is_misused() {
            return true;
        }
        let Some(group) = &self.group else { return false };
        let now = Instant::now();
        self.note_poll(now);
        match group.phase {
            _ if group.step.is_some() || group.link.committer.coordinator.fenced().is_some() => {
                true
            }
            Phase::Out => false,
            Phase::Stable => {
                let commits = group.link.config.auto_commit.is_some();
                group.pending.is_some()
                    || group.heartbeat.as_ref().is_none_or(|it| it.has_changed().unwrap_or(true))
                    || (commits && group.next_commit <= now)
            }
            _ => true,
        }
    }

    /// Tells the heartbeat and the status when the application last polled.
    pub(super) fn note_poll(&self, at: Instant) {
        *self.polled.lock().expect("no code panics while it holds this lock") = at;
    }
}

/// Runs `closing` in a task, and waits up to `timeout` for its end. Only a late commit is an error: a member that does not
/// leave is removed when its session expires.
pub(super) async fn await_close(
    timeout: Duration,
    closing: impl Future<Output = ()> + Send + 'static,
    mut committed: oneshot::Receiver<Result<()>>,
) -> Result<()> {
    let ended = tokio::time::timeout(timeout, task::detached(closing)).await;
    committed.try_recv().unwrap_or_else(|_| match ended {
        Ok(_) => Err(task::stopped()),
        Err(_) => Err(Error::Timeout { about: None, what: "the last commit", after: timeout }),
    })
}

fn no_group() -> Error {
    Error::Invalid("the consumer has no group: set `group` in its configuration".into())
}

#[cfg(test)]
mod tests;
