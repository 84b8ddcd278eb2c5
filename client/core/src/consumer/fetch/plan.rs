//! Decides for one partition whether it is fetched, from which broker, and in which leader epoch (KIP-320).
//!
//! Invariants:
//! - A partition is neither fetched nor looked up while the metadata has a lower leader epoch than its position.
//! - One broker's metadata never ends that wait, and never restarts a partition: a survey of several must confirm it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::look_up;
use super::request::Asked;
use crate::cluster::{BrokerId, Cluster, EPOCH_WAIT, NO_EPOCH, Topic};
use crate::consumer::{Assigned, Consumer, Reason, Start};
use crate::deadline::after;
use crate::{TopicPartition, logging};

/// The backoff doubles only this often while a partition has no leader, because it adds to the time of a failover.
const LEADERLESS_FAILURES_MAX: u32 = 3;
/// How long a partition waits for current metadata before that is logged.
const DOUBT_WARNING: Duration = Duration::from_secs(5);

impl Consumer {
    /// Where to fetch a partition. If it is not fetched, it is on the agenda or an event will put it there.
    pub(super) fn plan(
        &mut self,
        place: &TopicPartition,
        topic: Option<&Topic>,
        now: Instant,
    ) -> Option<(BrokerId, Asked)> {
        let assigned = self.assigned.get_mut(place)?;
        if let Some(at) = assigned.not_before.filter(|at| *at > now) {
            self.fetcher.agenda.add_at(place, at);
            return None;
        }
        if self.is_split && assigned.inlet.is_none() {
            self.fetcher.backlogged.insert(place.clone(), None);
        }
        match assigned.start {
            Start::LookingUp(_) => return None,
            Start::At if assigned.paused => return None,
            Start::At | Start::LookUp(_) => {}
        }
        let leader_epoch = assigned.leader_epoch(topic, place.partition);
        if assigned.is_ahead_of(leader_epoch) {
            self.await_epoch(place, leader_epoch);
            return None;
        }
        let cluster = self.client.cluster();
        let source = assigned.source(cluster, topic, place, now);
        if let Start::LookUp(at) = assigned.start
            && (source.is_some() || assigned.least_epoch == NO_EPOCH)
        {
            assigned.start = Start::LookingUp(at);
            let (client, isolation) = (self.client.clone(), self.config.isolation);
            let wants_new = assigned.reason == Reason::NewRecords;
            self.tasks.spawn(look_up(client, place.clone(), at, isolation, wants_new));
            return None;
        }
        let current_id = topic.map_or(Uuid::nil(), |topic| topic.id);
        if assigned.is_id_refused && assigned.is_other_topic(current_id) {
            self.await_recreation(place, current_id);
            return None;
        }
        let Some(broker) = source else {
            self.fetcher.stale.insert(Arc::clone(&place.topic));
            assigned.tracker.lock().stalled_since.get_or_insert(now);
            assigned.failures = assigned.failures.saturating_add(1).min(LEADERLESS_FAILURES_MAX);
            let at = after(now, cluster.config.backoff(assigned.failures));
            self.fetcher.agenda.add_at(place, *assigned.not_before.insert(at));
            return None;
        };
        let asked = assigned.asked(place, current_id, leader_epoch);
        if assigned.is_truncated {
            self.out_of_range(place, asked.offset);
            return None;
        }
        if let Some((_, until)) = assigned.follower {
            self.fetcher.agenda.add_at(place, until);
        }
        (!(self.is_split || self.is_tracking) || self.admit(place, broker, now))
            .then_some((broker, asked))
    }

    /// Whether the application can take more of a partition.
    fn admit(&mut self, place: &TopicPartition, broker: BrokerId, now: Instant) -> bool {
        let share = self.config.prefetch_bytes_max / self.assigned.len().max(1);
        let Some(assigned) = self.assigned.get_mut(place) else { return false };
        if self.is_split && !assigned.inlet.as_ref().is_some_and(|inlet| inlet.has_capacity(share))
        {
            self.fetcher.backlogged.insert(place.clone(), Some(broker));
            return false;
        }
        if self.is_tracking && assigned.tracker.lock().is_full() {
            logging::warn!(%place, "fetching is suspended: too many records are not marked as processed");
            let at = after(now, self.client.cluster().config.backoff_max);
            self.fetcher.agenda.add_at(place, *assigned.not_before.insert(at));
            return false;
        }
        true
    }

    /// Waits for the metadata to reach the epoch of a position, until it is certain that this cluster does not have it.
    ///
    /// A committed epoch is then from another cluster, and its offset is all that can be used. A fetched one belongs to
    /// records that the log has lost, so the position is out of range even if the log has grown past it again.
    fn await_epoch(&mut self, place: &TopicPartition, leader_epoch: i32) {
        let confirmed = self.client.cluster().confirmation(&place.topic);
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        let (since, epoch) = (assigned.doubt(), assigned.least_epoch);
        if confirmed.is_none_or(|confirmed| confirmed.at < since + EPOCH_WAIT) {
            return self.survey_later(place, since);
        }
        logging::warn!(
            %place, offset = assigned.position, epoch, leader_epoch,
            "no broker knows the leader epoch of the position; it is from another cluster, or the log was rolled back"
        );
        assigned.is_truncated =
            assigned.readable_end.is_some() && assigned.last_epoch > leader_epoch;
        assigned.forget_epochs();
        self.fetcher.touch(place);
    }

    /// Restarts a partition once several brokers agree that its topic has this new id.
    fn await_recreation(&mut self, place: &TopicPartition, topic_id: Uuid) {
        let confirmed = self.client.cluster().confirmation(&place.topic);
        let Some(since) = self.assigned.get_mut(place).map(Assigned::doubt) else { return };
        match confirmed {
            Some(it) if it.at >= since && it.topic_id == topic_id => self.recreated(place),
            _ => self.survey_later(place, since),
        }
    }

    /// Retries a partition after a survey of the brokers. Its metadata has been in doubt `since` then.
    pub(super) fn survey_later(&mut self, place: &TopicPartition, since: tokio::time::Instant) {
        self.fetcher.doubted.insert(Arc::clone(&place.topic));
        self.try_later(place);
        let is_quiet = self.fetcher.warned.is_some_and(|at| at.elapsed() < EPOCH_WAIT);
        if since.elapsed() >= DOUBT_WARNING && !is_quiet {
            self.fetcher.warned = Some(tokio::time::Instant::now());
            logging::warn!(%place, "fetching is suspended: the metadata may be stale; waiting for the current leader");
        }
    }
}

impl Assigned {
    /// The broker to be read: a follower that the leader named, or the leader.
    fn source(
        &mut self,
        cluster: &Cluster,
        topic: Option<&Topic>,
        place: &TopicPartition,
        now: Instant,
    ) -> Option<BrokerId> {
        self.follower =
            self.follower.filter(|(broker, until)| *until > now && cluster.lists(*broker));
        let follower = self.follower.map(|(broker, _)| broker);
        follower.or_else(|| topic?.partitions.get(usize::try_from(place.partition).ok()?)?.leader)
    }

    fn asked(&self, place: &TopicPartition, current_id: Uuid, leader_epoch: i32) -> Asked {
        Asked {
            place: place.clone(),
            topic_id: if self.topic_id.is_nil() { current_id } else { self.topic_id },
            offset: self.next,
            last_epoch: self.last_epoch,
            leader_epoch,
            gaps_until: self.gaps_until,
            is_follower: self.follower.is_some(),
            is_new: self.readable_end.is_none(),
        }
    }
}
