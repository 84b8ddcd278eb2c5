//! Commits a group's offsets in a background task, one request at a time.
//!
//! Invariants:
//! - Commits take effect in the order in which they were started, whether or not anyone waits for them. Those that are started
//!   while a request is in flight are merged into the next one.
//! - An evicted member commits nothing, and after it has joined again nothing for the partitions that it lost.
//!
//! Not here: the requests (`offsets.rs`), and which offsets a consumer commits (`commits.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::watch;
use tracing::Instrument;

use super::coordinator::Coordinator;
use super::recreated::SeenTopics;
use super::{GroupConfig, GroupProtocol};
use crate::consumer::progress::SeenTopic;
use crate::consumer::{NO_EPOCH, OffsetStore};
use crate::error::About;
use crate::{Error, ErrorCode, Result, TopicPartition, logging, task};

/// Who commits: a member in a generation, or no member (-1), which a group accepts only while it is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) member: String,
    pub(super) generation: i32,
    pub(super) instance: Option<String>,
}

impl Identity {
    pub(super) fn nobody(instance: Option<String>) -> Self {
        Self { member: String::new(), generation: -1, instance }
    }
}

/// An offset to commit.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub(super) offset: i64,
    pub(super) epoch: i32,
    /// The topic that it was read from.
    pub(super) topic: Option<SeenTopic>,
    /// How many memberships had ended when it was started.
    ended: u64,
}

pub(super) type Entries = BTreeMap<TopicPartition, Entry>;
pub(super) type Failures = BTreeMap<TopicPartition, Error>;

/// One request with its retries.
#[derive(Debug, Default)]
struct Commit {
    entries: Entries,
    outcome: watch::Sender<Option<Arc<Failures>>>,
}

#[derive(Debug)]
struct State {
    identity: Identity,
    /// How many memberships have ended.
    ended: u64,
    is_evicted: bool,
    /// The consumer has made its last commit.
    is_closed: bool,
    /// Partition streams wait for pending transactions themselves, so an assignment need not.
    defers_stability: bool,
    /// The partitions that were lost in an eviction, and not assigned since.
    lost: BTreeSet<TopicPartition>,
    running: Option<Commit>,
    waiting: Option<Commit>,
}

/// Commits and reads the offsets of a group, from any task. Clones are the same member.
#[derive(Debug, Clone)]
pub struct Committer {
    pub(crate) coordinator: Arc<Coordinator>,
    pub(in crate::consumer) store: OffsetStore,
    /// The member keeps its partitions from one generation to the next.
    pub(super) is_cooperative: bool,
    state: Arc<Mutex<State>>,
}

/// A commit that has been started.
#[derive(Debug, Clone)]
pub(in crate::consumer) struct Ticket {
    pub(super) offsets: BTreeMap<TopicPartition, i64>,
    outcome: watch::Receiver<Option<Arc<Failures>>>,
    /// Whether the offsets of a deleted topic may be dropped without an error.
    pub(super) ignores_deleted: bool,
}

impl Ticket {
    /// The partitions that have failed, once the commit has ended.
    pub(super) fn failures(&self) -> Option<Arc<Failures>> {
        let is_abandoned = self.outcome.has_changed().is_err();
        let stopped =
            || self.offsets.keys().map(|place| (place.clone(), task::stopped())).collect();
        self.outcome.borrow().clone().or_else(|| is_abandoned.then(|| Arc::new(stopped())))
    }

    /// The first error among its own partitions.
    pub(super) fn result(&self, failures: &Failures) -> Result<()> {
        let mut errors = self.offsets.keys().filter_map(|place| failures.get(place));
        let is_deleted = |error: &Error| {
            matches!(
                error.code(),
                Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
            )
        };
        errors
            .find(|error| !(self.ignores_deleted && is_deleted(error)))
            .cloned()
            .map_or(Ok(()), Err)
    }

    pub(in crate::consumer) async fn wait(mut self) -> Result<()> {
        let _ = self.outcome.wait_for(Option::is_some).await;
        self.result(&self.failures().unwrap_or_default())
    }
}

impl Committer {
    pub(super) fn new(coordinator: Coordinator, config: &GroupConfig, store: OffsetStore) -> Self {
        let state = State {
            identity: Identity::nobody(config.instance_id.clone()),
            ended: 0,
            is_evicted: false,
            is_closed: false,
            defers_stability: false,
            lost: BTreeSet::new(),
            running: None,
            waiting: None,
        };
        let is_cooperative = config.protocol == GroupProtocol::Classic && config.is_cooperative();
        Self {
            coordinator: Arc::new(coordinator),
            is_cooperative,
            store,
            state: Arc::new(Mutex::new(state)),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while it holds this lock")
    }

    pub(super) fn identity(&self) -> Identity {
        self.state().identity.clone()
    }

    pub(super) fn become_member(&self, identity: Identity) {
        let mut state = self.state();
        state.ended += u64::from(state.identity.generation >= 0 && identity.generation < 0);
        state.is_evicted &= identity.generation < 0;
        state.identity = identity;
    }

    /// Refuses all commits until the member has joined again, and those of `partitions` until they are assigned again.
    pub(super) fn evict(&self, partitions: &[TopicPartition]) {
        let mut state = self.state();
        state.is_evicted |= state.identity.generation >= 0;
        state.lost.extend(partitions.iter().cloned());
    }

    /// Refuses all later commits. A group without members would accept them, over the offsets of later owners.
    pub(super) fn close(&self) {
        self.state().is_closed = true;
    }

    pub(in crate::consumer) fn is_evicted(&self) -> bool {
        self.state().is_evicted
    }

    pub(super) fn defer_stability(&self) {
        self.state().defers_stability = true;
    }

    pub(super) fn defers_stability(&self) -> bool {
        self.state().defers_stability
    }

    pub(super) fn regain(&self, partition: &TopicPartition) {
        self.state().lost.remove(partition);
    }

    /// Commits the offsets of the next records to be read. A partition that fails does not stop the others.
    ///
    /// Once polled, the commit finishes even if its future is dropped. Commits take effect in the order of their calls.
    ///
    /// # Errors
    /// [`Error::Broker`], for instance with `UnknownMemberId`, `IllegalGeneration` or `FencedMemberEpoch` after the group has
    /// evicted this member, or `UnknownTopicOrPartition`; those of the connection after the request timeout.
    /// [`Error::Invalid`] once its consumer has been closed.
    pub async fn commit(&self, offsets: &BTreeMap<TopicPartition, i64>) -> Result<()> {
        self.check_fencing()?;
        if self.state().is_closed {
            return Err(Error::Invalid("the consumer is closed; commit before `close`".into()));
        }
        self.start(offsets.clone()).wait().await
    }

    pub(super) fn check_fencing(&self) -> Result<()> {
        self.coordinator.fenced().cloned().map_or(Ok(()), Err)
    }

    /// Queues a commit. One that repeats the request in flight, as after a cancellation, waits for that instead.
    pub(super) fn start(&self, offsets: BTreeMap<TopicPartition, i64>) -> Ticket {
        self.start_in(offsets, &SeenTopics::new())
    }

    /// The same, with the `topics` of partitions that are not assigned.
    pub(super) fn start_in(
        &self,
        offsets: BTreeMap<TopicPartition, i64>,
        topics: &SeenTopics,
    ) -> Ticket {
        let ticket = |offsets, outcome| Ticket { offsets, outcome, ignores_deleted: false };
        if offsets.is_empty() {
            return ticket(offsets, watch::channel(Some(Arc::default())).1);
        }
        let mut state = self.state();
        let ended = state.ended;
        if let (Some(running), None) = (&state.running, &state.waiting)
            && offsets.iter().all(|(place, offset)| {
                running
                    .entries
                    .get(place)
                    .is_some_and(|it| (it.offset, it.ended) == (*offset, ended))
            })
        {
            return ticket(offsets, running.outcome.subscribe());
        }
        let is_idle = state.running.is_none() && state.waiting.is_none();
        // An entry of an evicted member must not become valid by waiting until it has joined again.
        let ended = if state.is_evicted { u64::MAX } else { ended };
        let waiting = state.waiting.get_or_insert_default();
        for (place, &offset) in &offsets {
            let (epoch, topic) = self.store.get(place).map_or((NO_EPOCH, None), |tracker| {
                let progress = tracker.lock();
                (progress.epoch_before(offset), progress.topic)
            });
            let topic = topic.or_else(|| topics.get(&place.topic).copied());
            waiting.entries.insert(place.clone(), Entry { offset, epoch, topic, ended });
        }
        let outcome = waiting.outcome.subscribe();
        drop(state);
        if is_idle {
            tokio::spawn(Sending(Some(self.clone())).run().in_current_span());
        }
        ticket(offsets, outcome)
    }

    /// Waits for the commits that have been started.
    pub(super) async fn flush(&self) {
        let last = {
            let state = self.state();
            state.waiting.as_ref().or(state.running.as_ref()).map(|it| it.outcome.subscribe())
        };
        if let Some(mut outcome) = last {
            let _ = outcome.wait_for(Option::is_some).await;
        }
    }

    /// The identity for the next attempt. Entries that it may not commit move to `failures`: they could overwrite the offsets
    /// of the partitions' new owners.
    pub(super) fn admit(&self, entries: &mut Entries, failures: &mut Failures) -> Identity {
        let state = self.state();
        entries.retain(|place, entry| {
            if !state.is_evicted && entry.ended == state.ended && !state.lost.contains(place) {
                return true;
            }
            let about = About::of("commit offsets for", &place.topic, Some(place.partition));
            let error = Error::Broker {
                about: Box::new(about.offset(entry.offset).group(&self.coordinator.group)),
                code: ErrorCode::UnknownMemberId,
                message: Some("the group membership ended before the commit succeeded".into()),
            };
            failures.insert(place.clone(), self.coordinator.fenced().cloned().unwrap_or(error));
            false
        });
        state.identity.clone()
    }
}

/// The task that sends the queued commits. If the runtime drops it, they are abandoned, so that later ones get a new task.
struct Sending(Option<Committer>);

impl Sending {
    async fn run(mut self) {
        let mut failures = None;
        while let Some(committer) = &self.0 {
            let entries = {
                let mut state = committer.state();
                if let Some(ended) = state.running.take() {
                    ended.outcome.send_replace(failures.take());
                }
                state.running = state.waiting.take();
                state.running.as_ref().map(|commit| commit.entries.clone())
            };
            let Some(entries) = entries else { break };
            let tracked = entries.iter().filter_map(|(place, entry)| {
                Some((place.clone(), entry.offset, committer.store.get(place)?))
            });
            let tracked: Vec<_> = tracked.collect();
            tracked.iter().for_each(|(.., tracker)| tracker.lock().begin_commit());
            let failed = committer.send(entries).await;
            for (place, offset, tracker) in tracked {
                if !failed.contains_key(&place) {
                    tracker.lock().end_commit(offset);
                }
            }
            if let Some(error) = failed.values().next() {
                logging::warn!(%error, partitions = failed.len(), "offset commit failed");
            }
            failures = Some(Arc::new(failed));
        }
        self.0 = None;
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        if let Some(committer) = &self.0
            && let Ok(mut state) = committer.state.lock()
        {
            (state.running, state.waiting) = (None, None);
        }
    }
}
