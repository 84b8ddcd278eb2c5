//! The steps of a rebalance that call the listener. Each runs in a task, so that a cancelled poll neither stops nor repeats it.
//!
//! Invariants:
//! - There is at most one step. No record is returned, and no other step starts, until its outcome has been applied.
//! - A partition stops being read before its step starts, and starts being read after its step has ended.
//!
//! Not here: which step is next (`rebalance.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tracing::Instrument;

use super::commits::ignore_deleted;
use super::listener::{Addition, Listener};
use super::{Identity, Joined, NewAssignment, Phase, Revocation, Signal};
use crate::consumer::position::{Target, resolve_seeks};
use crate::consumer::{Assigned, Consumer, OffsetReset, Reason, TopicPartition};
use crate::deadline::after;
use crate::metrics::{Count, Event, Subject};
use crate::{Client, Error, ErrorCode, Isolation, Position, Result, logging, task};

/// How a step has ended.
pub(super) enum Outcome {
    /// With the result of the automatic commit.
    Revoked(Result<()>),
    Assigned(Box<Joined>, NewAssignment),
    /// With the error for the poll, if there is one.
    Stopped(Result<()>),
}

/// What a revocation does besides calling the listener.
struct Release {
    revocation: Revocation,
    listener: Option<Arc<dyn Listener>>,
    commits: bool,
    is_subscribed: bool,
    client: Client,
    isolation: Isolation,
    drain_timeout: Duration,
    /// Streams that have not finished by then are an error, not only logged.
    is_closing: bool,
}

impl Release {
    async fn run(mut self) -> Result<()> {
        let is_drained = timeout(self.drain_timeout, self.revocation.drain()).await.is_ok();
        if !is_drained {
            logging::warn!("revoking partitions whose streams have not finished their records");
        }
        let sought = self.finish_seeks().await;
        let committed = self.commit().await.and(sought);
        let committer = self.revocation.committer.clone();
        match &self.listener {
            Some(listener) if committer.is_evicted() => {
                listener.lost(&self.revocation.partitions()).await
            }
            Some(listener) => listener.on_revoke(&self.revocation).await,
            None => {}
        }
        // The listener may have waited for workers, which have marked more records.
        let committed = self.commit().await.and(committed);
        // A commit that succeeded later could overwrite that of the next owner.
        committer.flush().await;
        for (place, assigned) in &self.revocation.partitions {
            committer.store.remove(place, &assigned.tracker);
            let progress = assigned.tracker.lock();
            if progress.repeats_marked() {
                let offset = progress.committable(assigned.position);
                logging::warn!(%place, offset, "a record was not marked as processed; the marked ones after it will be delivered again");
            }
        }
        if self.is_closing && !is_drained {
            let what = "the partition streams to finish their records";
            return committed.and(Err(Error::Timeout {
                about: None,
                what,
                after: self.drain_timeout,
            }));
        }
        committed
    }

    /// Looks up pending seeks, if the automatic commit or the listener may commit them.
    async fn finish_seeks(&mut self) -> Result<()> {
        if !self.commits && self.listener.is_none() {
            return Ok(());
        }
        let partitions = &mut self.revocation.partitions;
        resolve_seeks(partitions, &self.client, self.isolation, self.is_subscribed).await.map(drop)
    }

    /// Commits the offsets that have moved since the last attempt.
    async fn commit(&mut self) -> Result<()> {
        if !self.commits {
            return Ok(());
        }
        self.revocation.committer.store.check_use()?;
        let mut offsets = self.revocation.offsets();
        offsets.retain(|place, offset| {
            let assigned = self.revocation.partitions.get_mut(place);
            assigned.is_some_and(|it| it.committed.replace(*offset) != Some(*offset))
        });
        let ticket = self.revocation.committer.start(offsets);
        ignore_deleted(ticket, self.is_subscribed).wait().await
    }
}

impl Consumer {
    fn start_step(&mut self, step: impl Future<Output = Outcome> + Send + 'static) {
        let Some(group) = &mut self.group else { return };
        assert!(group.step.is_none(), "the steps of a rebalance do not overlap");
        group.step = Some(tokio::spawn(step.in_current_span()));
    }

    /// Waits for the running step, if there is one, and applies its outcome. Returns the result of a revocation's commit.
    pub(super) fn finish_step(&mut self) -> BoxFuture<'_, Result<Result<()>>> {
        Box::pin(async move {
            let Some(group) = &mut self.group else { return Ok(Ok(())) };
            let Some(step) = &mut group.step else { return Ok(Ok(())) };
            let outcome = step.await;
            group.step = None;
            match outcome.map_err(task::ended)? {
                Outcome::Revoked(committed) => return Ok(committed),
                Outcome::Assigned(joined, added) => self.adopted(*joined, added),
                Outcome::Stopped(result) => result?,
            }
            Ok(Ok(()))
        })
    }

    /// Stops reading partitions, commits them if that is automatic, and tells the listener if `tells` is set.
    pub(super) fn revoke(&mut self, places: Vec<TopicPartition>, tells: bool) {
        self.settle_commit();
        let mut partitions = BTreeMap::new();
        for place in places {
            self.forget(&place);
            let Some(assigned) = self.assigned.remove(&place) else { continue };
            assigned.inlet.iter().for_each(|inlet| inlet.end());
            partitions.insert(place, assigned);
        }
        let is_subscribed = self.is_subscribed();
        let Some(group) = &mut self.group else { return };
        (group.committing, group.has_revoked) = (None, true);
        let release = Release {
            listener: (tells && !partitions.is_empty()).then(|| Arc::clone(&group.listener)),
            revocation: Revocation { partitions, committer: group.link.committer.clone() },
            commits: group.link.config.auto_commit.is_some(),
            is_subscribed,
            client: self.client.clone(),
            isolation: self.config.isolation,
            drain_timeout: group.drain_timeout,
            is_closing: group.is_closing,
        };
        self.start_step(async move { Outcome::Revoked(release.run().await) });
    }

    /// Offers the new partitions of an assignment to the listener.
    pub(super) fn adopt(&mut self, joined: Joined) {
        let Some(group) = &mut self.group else { return };
        let new = joined.assigned.iter().filter(|place| !self.assigned.contains_key(place));
        let addition = |place: &TopicPartition| {
            let committed = joined.committed.get(place).copied();
            (place.clone(), Addition { committed, target: None, is_paused: false })
        };
        let mut added = NewAssignment::new(new.map(addition).collect());
        added.new.keys().for_each(|place| group.link.committer.regain(place));
        let (listener, id) = (Arc::clone(&group.listener), group.link.config.id.clone());
        let backoff =
            (group.adoptions > 0).then(|| self.client.cluster().config.backoff(group.adoptions));
        group.adoptions = group.adoptions.saturating_add(1);
        let span = logging::debug_span!("adopt", group = id, assigned = joined.assigned.len());
        let (client, isolation) = (self.client.clone(), self.config.isolation);
        let link = (self.config.offset_reset == OffsetReset::Auto).then(|| group.link.clone());
        let step = async move {
            if let Some(backoff) = backoff {
                tokio::time::sleep(backoff).await;
            }
            if let Err(error) = listener.on_assign(&mut added).await {
                let reason = format!("the rebalance listener of group {id} failed: {error}");
                return Outcome::Stopped(Err(Error::Invalid(reason)));
            }
            if let Some(link) = &link
                && let Err(error) =
                    link.choose_starts(&client, isolation, &joined.topics, &mut added).await
            {
                return Outcome::Stopped(Err(error));
            }
            Outcome::Assigned(Box::new(joined), added)
        };
        self.start_step(step.instrument(span));
    }

    /// Starts to read the added partitions, and completes the rebalance.
    fn adopted(&mut self, joined: Joined, added: NewAssignment) {
        let may_have_pending_commit = self.committer().is_ok_and(|it| it.defers_stability());
        for (place, addition) in added.new {
            let topic = joined.topics.get(&place.topic).copied();
            let assigned = Assigned {
                paused: addition.is_paused,
                topic_id: topic.map(|topic| topic.id).unwrap_or_default(),
                may_have_pending_commit,
                ..self.begin_at(&place, &addition)
            };
            assigned.tracker.lock().topic = topic;
            self.add(place, assigned);
        }
        for (place, change) in added.others {
            change.target.into_iter().for_each(|target| self.move_to(&place, target));
            if change.is_paused {
                self.pause(&place.topic, place.partition);
            }
        }
        let Some(group) = &mut self.group else { return };
        let (has_revoked, config) = (std::mem::take(&mut group.has_revoked), &group.link.config);
        group.adoptions = 0;
        group.forfeited.clear();
        logging::debug!(group = config.id, assigned = ?joined.assigned, "rebalance complete");
        let metrics = &self.client.cluster().config.metrics;
        metrics.add(Subject::Group(&config.id), Count::Rebalances, 1);
        metrics.observe(Subject::Group(&config.id), Event::Rebalanced(group.began.elapsed()));
        // The subscription may have changed while the listener ran.
        let mut rejoins = matches!(group.phase, Phase::Join);
        if let Some(owned) = joined.held {
            // Topics that the metadata did not have yet are looked up again.
            let unresolved = group.target.clone().filter(|target| *target != owned);
            group.pending = group.pending.take().or_else(|| unresolved.map(Signal::Assigned));
            group.says.send_modify(|says| {
                says.owned = owned;
                says.acknowledge();
            });
        } else {
            group.last = Some((joined.assigned, group.link.committer.identity().generation));
            group.next_commit = after(Instant::now(), config.auto_commit.unwrap_or_default());
            // The new owners get the revoked partitions in another rebalance (KIP-429).
            rejoins |= has_revoked && config.is_cooperative();
        }
        group.phase = if rejoins { Phase::Join } else { Phase::Stable };
    }

    fn begin_at(&self, place: &TopicPartition, addition: &Addition) -> Assigned {
        let cluster = self.client.cluster();
        match (addition.target, addition.committed, self.config.offset_reset) {
            (Some(target), ..) => Assigned::new(target),
            (None, Some((offset, epoch)), _) => Assigned::committed(offset, epoch),
            (None, None, OffsetReset::Earliest) => {
                Assigned::new(Target::Position(Position::Earliest))
            }
            (None, None, _) => {
                let start = self.group.as_ref().map(|it| it.link.baseline.start(place, cluster));
                let start = Target::Position(start.unwrap_or(Position::Latest));
                Assigned { reason: Reason::NewRecords, ..Assigned::new(start) }
            }
        }
    }

    /// Drops all partitions after the group has evicted this member, and tells the listener. Then the poll returns `result`.
    pub(super) fn lose(&mut self, result: Result<()>) {
        self.settle_commit();
        self.publisher.keep_stall();
        let (all, uncommitted) = (self.assignment(), self.moved());
        all.iter().for_each(|place| self.remove(place));
        let Some(group) = &mut self.group else { return };
        group.forfeited.extend(uncommitted);
        if let Some(place) = group.forfeited.keys().next() {
            group.unreported_loss = Some(place.clone());
        }
        if let Phase::Resolving(_, task) = &group.phase {
            task.abort();
        }
        let mut identity = group.link.committer.identity();
        if let Some(Signal::Lost(error)) = &group.pending {
            let metrics = &self.client.cluster().config.metrics;
            metrics.add(Subject::Group(&group.link.config.id), Count::MembershipsLost, 1);
            logging::warn!(group = group.link.config.id, %error, "group membership lost; rejoining");
            if error.code() == Some(ErrorCode::UnknownMemberId) {
                identity = Identity::nobody(identity.instance);
            }
        }
        group.link.committer.evict(&all);
        group.link.committer.become_member(Identity { generation: -1, ..identity });
        group.stop_heartbeat();
        (group.phase, group.committing, group.has_revoked) = (Phase::Join, None, false);
        let listener = Arc::clone(&group.listener);
        self.start_step(async move {
            if !all.is_empty() {
                listener.lost(&all).await;
            }
            Outcome::Stopped(result)
        });
    }
}
