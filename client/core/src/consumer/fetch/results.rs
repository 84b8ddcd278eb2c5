//! Applies the results of fetches, offset lookups and metadata refreshes to the assigned partitions.
//!
//! Invariants:
//! - Batches of a partition enter the buffer in offset order, each once: a response counts only for the next offset to fetch.
//! - A position jumps only over a gap, or with a warning or an error, and only after the buffered records before it have been returned.
//! - A leader that is known to be deposed never moves a position. If no epoch shows whether it is, other brokers are asked first.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::of_topic;
use super::request::{Asked, Fetched, Part};
use crate::cluster::BrokerId;
use crate::consumer::position::{Target, is_deleted};
use crate::consumer::progress::SeenTopic;
use crate::consumer::{Assigned, Consumer, NO_EPOCH, OffsetReset, Reason, RecordBatch, Start};
use crate::deadline::after;
use crate::error::About;
use crate::metrics::{Count, Metrics, Subject};
use crate::{Error, ErrorCode, Position, Result, TopicPartition, logging};

/// How long a follower is read that the leader named (KIP-392).
const FOLLOWER_TIME: Duration = Duration::from_secs(300);
/// The failures in a row after which a disputed leader epoch is checked with other brokers. It is common during an election.
const EPOCH_FAILURES_MIN: u32 = 2;

impl Consumer {
    /// Applies a metadata refresh. A broker that cannot be reached is no error: the fetch is retried.
    pub(in crate::consumer) fn refreshed(&mut self, topic: &Arc<str>, result: Result<()>) {
        self.fetcher.refreshing.remove(topic);
        let Err(error) = result else { return };
        logging::debug!(%topic, %error, "metadata refresh failed; retrying");
        let missing = match error {
            Error::UnknownPartition { partition, .. } => Some(partition),
            _ => None,
        };
        // One of a group's topics may be gone; the group continues with the others.
        let mut is_reported = error.is_retriable() || (self.group.is_some() && missing.is_none());
        let config = &self.client.cluster().config;
        for (place, assigned) in self.assigned.range_mut(of_topic(topic)) {
            if missing.is_some_and(|missing| missing != place.partition) {
                continue;
            }
            let failures = if error.is_retriable() { assigned.failures } else { u32::MAX };
            assigned.not_before = Some(after(Instant::now(), config.backoff(failures)));
            self.fetcher.touch(place);
            if !std::mem::replace(&mut is_reported, true) {
                self.errors.insert(place.clone(), error.clone().asking(|| fetch_from(place)));
            }
        }
    }

    /// Buffers what a broker returned.
    pub(in crate::consumer) fn fetched(&mut self, fetched: Fetched) {
        let Fetched { broker, channel, sent, mut asked, result } = fetched;
        self.fetcher.sources.put_back(broker, channel);
        let parts = match result {
            Ok(parts) => parts,
            Err(error) => {
                logging::warn!(broker = broker.0, %error, "fetch failed; retrying");
                asked.retain(|one| !self.fetcher.sources.has_left(&one.place, broker));
                self.try_later_together(&asked);
                if let Some(first) =
                    asked.iter().find(|one| !error.is_retriable() && self.wants(one))
                {
                    let error = error.asking(|| fetch_from(&first.place).offset(first.offset));
                    self.errors.insert(first.place.clone(), error);
                }
                return;
            }
        };
        for mut part in parts {
            let asked = &asked[part.index];
            self.fetcher.touch(&asked.place);
            if !self.wants(asked) {
                self.note_end(asked, &part);
                continue;
            }
            if let Some(gaps) = part.gaps.take()
                && let Some(assigned) = self.assigned.get_mut(&asked.place)
            {
                (assigned.gaps, assigned.gaps_until) = (gaps, part.readable_end);
            }
            match (ErrorCode::try_from_code(part.code), part.cut_at) {
                (None, None) => self.file(asked, part, broker, sent),
                _ if self.fetcher.sources.has_left(&asked.place, broker) => {}
                _ if self.is_superseded(asked) => self.redirect(&asked.place),
                // A follower may lag behind what the leader has returned; the leader decides.
                _ if asked.is_follower => self.try_later(&asked.place),
                (Some(code), _) => self.refused(asked, code, broker),
                (None, Some(end)) => self.cut(&asked.place, end),
            }
        }
    }

    /// Whether a request was for the next offset. One from before a seek was not, nor is one whose stream is gone.
    fn wants(&self, asked: &Asked) -> bool {
        let assigned = self.assigned.get(&asked.place);
        assigned.is_some_and(|it| {
            it.start == Start::At
                && it.next == asked.offset
                && it.inlet.is_some() == self.is_split
                && !it.is_truncated
        })
    }

    /// Keeps the end offset of a response that is discarded: a session does not report it again.
    fn note_end(&mut self, asked: &Asked, part: &Part) {
        if let Some(assigned) = self.assigned.get_mut(&asked.place)
            && assigned.readable_end.is_some()
            && assigned.topic_id == asked.topic_id
            && part.code == 0
        {
            assigned.readable_end = Some(part.readable_end);
            assigned.tracker.lock().ends_at(part.readable_end, None);
        }
    }

    /// Whether a later leader is known than the one that was asked, for example from its own hint.
    fn is_superseded(&self, asked: &Asked) -> bool {
        let Some(assigned) = self.assigned.get(&asked.place) else { return false };
        let topic = self.client.cluster().cached(&asked.place.topic);
        let current = assigned.leader_epoch(topic.as_deref(), asked.place.partition);
        (0..current.max(assigned.least_epoch)).contains(&asked.leader_epoch)
    }

    /// Fetches from the later leader without a backoff. That cannot loop, because the epoch rises each time.
    fn redirect(&mut self, place: &TopicPartition) {
        self.assigned.entry(place.clone()).and_modify(|assigned| assigned.follower = None);
        // A hint has neither the replicas nor the other partitions.
        self.fetcher.stale.insert(Arc::clone(&place.topic));
    }

    fn file(&mut self, asked: &Asked, part: Part, broker: BrokerId, sent: Instant) {
        // The request may have been sent for an earlier assignment, whose name records must not share.
        let found = self.assigned.range_mut(&asked.place..=&asked.place).next();
        let Some((place, assigned)) = found else { return };
        if assigned.is_ahead_of(asked.leader_epoch) {
            return;
        }
        (assigned.failures, assigned.not_before, assigned.doubted_since) = (0, None, None);
        assigned.least_epoch = assigned.least_epoch.max(asked.leader_epoch);
        assigned.has_reported_error &= part.corrupt.is_some();
        assigned.readable_end = Some(part.readable_end);
        if part.follower >= 0 && part.follower != broker.0 {
            logging::debug!(%place, broker = part.follower, "switching to the preferred read replica");
            assigned.follower = Some((BrokerId(part.follower), Instant::now() + FOLLOWER_TIME));
        }
        count(&*self.client.cluster().config.metrics, Subject::Topic(&place.topic), &part);
        let mut progress = assigned.tracker.lock();
        progress.ends_at(part.readable_end, Some(&assigned.gaps));
        (progress.stalled_since, progress.error) = (None, None);
        if !asked.topic_id.is_nil() {
            (assigned.topic_id, assigned.is_id_refused) = (asked.topic_id, false);
            progress.topic = Some(SeenTopic { id: asked.topic_id, at: sent });
        }
        let mut batches = Vec::with_capacity(part.batches.len());
        for batch in part.batches {
            let offsets = assigned.next..batch.end_offset;
            (assigned.next, assigned.last_epoch) = (offsets.end, batch.header.leader_epoch);
            progress.fetched(offsets.clone(), assigned.last_epoch);
            let is_tracked = self.is_tracking && !batch.is_control() && !batch.aborted;
            if is_tracked {
                progress.track(offsets.clone());
            }
            let tracker = is_tracked.then(|| assigned.tracker.clone());
            batches.push(RecordBatch::new(place.clone(), offsets.start, batch, tracker));
        }
        drop(progress);
        if let Some(reason) = part.corrupt {
            let (topic, partition) = (place.topic.to_string(), place.partition);
            let error = Error::Corrupt { topic, partition, offset: assigned.next, reason };
            self.fail(&asked.place, error);
        }
        self.buffer(&asked.place, batches);
    }

    /// The reset policy in effect. Without a group, `Auto` leaves an offset that is out of range to the application.
    fn reset_policy(&self) -> OffsetReset {
        match self.config.offset_reset {
            OffsetReset::Auto if self.group.is_none() => OffsetReset::Error,
            policy => policy,
        }
    }

    /// Continues where the log was truncated, if records after that were returned; others are fetched again.
    fn cut(&mut self, place: &TopicPartition, end: i64) {
        self.forget(place);
        let policy = self.config.offset_reset;
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        let offset = assigned.position;
        if offset > end && policy == OffsetReset::Error {
            return self.fail(place, out_of_range(place, offset));
        }
        if offset > end {
            logging::warn!(%place, offset, end, "log truncation detected: records already consumed are no longer in the log");
        }
        assigned.seek(offset.min(end));
    }

    fn refused(&mut self, asked: &Asked, code: ErrorCode, broker: BrokerId) {
        let place = &asked.place;
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        if code == ErrorCode::OffsetOutOfRange {
            return self.offset_refused(asked);
        }
        if !code.is_retriable() {
            let error = Error::refused(fetch_from(place).offset(asked.offset), code);
            let address = self.client.cluster().address(broker);
            return self.fail(place, address.iter().fold(error, |error, at| error.at(at)));
        }
        logging::debug!(%place, %code, "fetch failed; retrying");
        assigned.is_id_refused |= !assigned.topic_id.is_nil()
            && matches!(code, ErrorCode::UnknownTopicId | ErrorCode::InconsistentTopicId);
        if matches!(code, ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch)
            && assigned.failures >= EPOCH_FAILURES_MIN
        {
            let since = assigned.doubt();
            return self.survey_later(place, since);
        }
        self.try_later(place);
    }

    /// Rules out the harmless causes of `OFFSET_OUT_OF_RANGE`.
    fn offset_refused(&mut self, asked: &Asked) {
        let (place, is_drained) = (&asked.place, self.is_drained(&asked.place));
        let confirmed = self.client.cluster().confirmation(&place.topic);
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        // The log start has passed the position, but perhaps no record.
        let after_gap = assigned.gaps.skip(asked.offset);
        if after_gap > asked.offset {
            return if is_drained { assigned.seek(after_gap) } else { self.try_later(place) };
        }
        // Kafka also says so of an epoch that it does not know, such as one committed on another cluster.
        if assigned.readable_end.is_none() && assigned.last_epoch != NO_EPOCH {
            assigned.last_epoch = NO_EPOCH;
            return;
        }
        // An offset without an epoch, as after a seek, may be from a later leader than this one.
        if assigned.last_epoch == NO_EPOCH && asked.leader_epoch != NO_EPOCH {
            let since = assigned.doubt();
            if confirmed.is_none_or(|confirmed| confirmed.at < since) {
                return self.survey_later(place, since);
            }
        }
        self.out_of_range(place, asked.offset);
    }

    /// Applies the reset policy to an offset that is not in the log.
    pub(super) fn out_of_range(&mut self, place: &TopicPartition, offset: i64) {
        let reset = match self.reset_policy() {
            OffsetReset::Error => return self.fail(place, out_of_range(place, offset)),
            _ if !self.is_drained(place) => return self.try_later(place),
            OffsetReset::Auto | OffsetReset::Earliest => Position::Earliest,
            OffsetReset::Latest => Position::Latest,
        };
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        (assigned.start, assigned.reason) = (Start::LookUp(reset), Reason::Reset(offset));
        self.fetcher.touch(place);
    }

    /// Starts at the beginning of a topic that was deleted and created again: all of its records are new. Without a group or a
    /// reset policy, the application decides.
    pub(super) fn recreated(&mut self, place: &TopicPartition) {
        let Some(assigned) = self.assigned.get(place) else { return };
        if !self.is_drained(place) {
            return self.try_later(place);
        }
        let has_policy = self.is_subscribed()
            || matches!(self.config.offset_reset, OffsetReset::Earliest | OffsetReset::Latest);
        if !has_policy && assigned.position > 0 {
            return self.fail(place, out_of_range(place, assigned.position));
        }
        logging::warn!(%place, "the topic was deleted and created again; reading from its beginning");
        let restarted = Assigned::new(Target::Position(Position::Earliest));
        self.add(place.clone(), Assigned { paused: assigned.paused, ..restarted });
    }

    /// Reports an error of a partition, and fetches it again later.
    fn fail(&mut self, place: &TopicPartition, error: Error) {
        self.try_later(place);
        self.assigned.get(place).inspect(|it| it.tracker.lock().error = Some(error.clone()));
        self.errors.insert(place.clone(), error);
    }

    pub(super) fn try_later(&mut self, place: &TopicPartition) {
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        assigned.failures = assigned.failures.saturating_add(1);
        assigned.follower = None;
        assigned.tracker.lock().stalled_since.get_or_insert_with(Instant::now);
        let pause = self.client.cluster().config.backoff(assigned.failures);
        assigned.not_before = Some(after(Instant::now(), pause));
        self.fetcher.stale.insert(Arc::clone(&place.topic));
        self.fetcher.touch(place);
    }

    /// The same for the partitions of a request, with one backoff, so that the next request has all of them again.
    fn try_later_together(&mut self, all: &[Asked]) {
        all.iter().for_each(|asked| self.try_later(&asked.place));
        let earliest = all.iter().filter_map(|it| self.assigned.get(&it.place)?.not_before).min();
        for asked in all {
            self.assigned.entry(asked.place.clone()).and_modify(|it| it.not_before = earliest);
        }
    }

    /// Continues at an offset that was looked up.
    pub(in crate::consumer) fn found(
        &mut self,
        place: &TopicPartition,
        at: Position,
        result: Result<i64>,
    ) {
        self.fetcher.touch(place);
        let (is_subscribed, commits_start) = (self.is_subscribed(), self.commits_start());
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        if assigned.start != Start::LookingUp(at) {
            return;
        }
        let error = match (result, assigned.reason) {
            (Ok(_), Reason::UncommittedStart(offset)) => return self.commit_start(place, offset),
            (Ok(offset), Reason::NewRecords) if commits_start => {
                return self.commit_start(place, offset);
            }
            (Ok(offset), Reason::Reset(from)) => return self.reset(place, from, offset),
            (Ok(offset), _) => return assigned.seek(offset),
            (Err(error), _) => error,
        };
        assigned.start = Start::LookUp(at);
        if error.is_retriable() || (is_subscribed && is_deleted(&error)) {
            self.try_later(place);
        } else {
            self.fail(place, error);
        }
    }

    /// Continues at `to`, because `from` is out of range. `Auto` does not repeat a whole log for an offset beyond its end.
    fn reset(&mut self, place: &TopicPartition, from: i64, to: i64) {
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        if to < from && self.config.offset_reset == OffsetReset::Auto {
            assigned.start = Start::At;
            return self.fail(place, out_of_range(place, from));
        }
        assigned.seek(to);
        if from < to {
            self.note_skipped(place, from, to);
        } else {
            logging::warn!(%place, from, to, "offset is out of range; resetting");
        }
    }

    /// Begins to read once the start is committed. After a failure, the same offset is committed again.
    pub(in crate::consumer) fn start_committed(
        &mut self,
        place: &TopicPartition,
        offset: i64,
        result: Result<()>,
    ) {
        self.fetcher.touch(place);
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        let Start::LookingUp(at) = assigned.start else { return };
        if assigned.reason != Reason::UncommittedStart(offset) {
            return;
        }
        let Err(error) = result else {
            assigned.committed = Some(offset);
            return assigned.seek(offset);
        };
        assigned.start = Start::LookUp(at);
        if error.code() == Some(ErrorCode::UnknownTopicId) {
            return self.recreated(place);
        }
        // The heartbeat learns of these too, and the member rejoins.
        let is_rebalancing = matches!(
            error.code(),
            Some(
                ErrorCode::RebalanceInProgress
                    | ErrorCode::IllegalGeneration
                    | ErrorCode::UnknownMemberId
                    | ErrorCode::StaleMemberEpoch
                    | ErrorCode::FencedMemberEpoch
            )
        );
        if is_rebalancing || error.is_retriable() {
            self.try_later(place);
        } else {
            self.fail(place, error);
        }
    }
}

fn count(metrics: &dyn Metrics, topic: Subject<'_>, part: &Part) {
    if !part.batches.is_empty() {
        let records = part.batches.iter().map(|batch| u64::try_from(batch.count()).unwrap_or(0));
        metrics.add(topic, Count::RecordsFetched, records.sum());
        metrics.add(topic, Count::BatchesFetched, part.batches.len() as u64);
        let bytes = part.batches.iter().map(|batch| batch.bytes.len() as u64);
        metrics.add(topic, Count::BytesFetched, bytes.sum());
    }
}

fn fetch_from(place: &TopicPartition) -> About {
    About::of("fetch from", &place.topic, Some(place.partition))
}

fn out_of_range(place: &TopicPartition, offset: i64) -> Error {
    Error::OffsetOutOfRange { topic: place.topic.to_string(), partition: place.partition, offset }
}
