//! What a commit needs to know of each assigned partition: unprocessed records, leader epochs and the topic id.
//! Its status is read from there too.
//!
//! Invariant: where records are tracked, each one is unprocessed from the moment it is buffered until it is marked. Offsets
//! without a record, such as transaction markers and compacted records, never hold a commit back.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::NO_EPOCH;
use crate::{Error, Gaps, PartitionStatus, Received, Result, TopicPartition};

/// Leader epochs that are remembered for a partition.
const EPOCHS_MAX: usize = 64;
/// Separate runs of unprocessed records at which a partition is no longer fetched.
const RUNS_MAX: usize = 100_000;

/// One assignment of one partition.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Disjoint runs of offsets, from start to end.
    unprocessed: BTreeMap<i64, i64>,
    /// The first offset that was fetched in each leader epoch, and the end of the last.
    epochs: VecDeque<(i64, i32)>,
    fetched_end: i64,
    /// The topic that the offsets belong to.
    pub(super) topic: Option<SeenTopic>,
    /// The end of what may be read, and the gaps before it.
    end: Option<(i64, Gaps)>,
    /// When that was reported.
    end_seen: Option<Instant>,
    /// The error that a poll has reported of it since its last successful fetch.
    pub(super) error: Option<Error>,
    pub(super) is_paused: bool,
    pub(super) stalled_since: Option<Instant>,
    /// The offset after the last record that the application has marked.
    marked_end: i64,
    committed: Option<i64>,
    /// When the first commit since the last successful one was sent.
    committing_since: Option<Instant>,
    /// The first unprocessed record, and when a status first showed it.
    held: Option<(i64, Instant)>,
    /// The same for one that has records after it, whether or not it was returned.
    waiting: Option<(i64, Instant)>,
}

/// A topic's id, and when its leader last accepted that. Only the id is compared.
#[derive(Debug, Clone, Copy, Eq)]
pub(super) struct SeenTopic {
    pub(super) id: Uuid,
    pub(super) at: Instant,
}

impl PartialEq for SeenTopic {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Progress {
    /// Adds records, which follow all that are there.
    pub(super) fn track(&mut self, offsets: Range<i64>) {
        self.marked_end = self.marked_end.min(offsets.start);
        match self.unprocessed.last_entry() {
            Some(mut last) if *last.get() == offsets.start => *last.get_mut() = offsets.end,
            _ => drop(self.unprocessed.insert(offsets.start, offsets.end)),
        }
    }

    /// Removes offsets, whether or not they are unprocessed.
    pub(super) fn clear(&mut self, offsets: Range<i64>) {
        while let Some((&start, &end)) = self.unprocessed.range(..offsets.end).next_back()
            && end > offsets.start
            && !offsets.is_empty()
        {
            if start < offsets.start {
                self.unprocessed.insert(start, offsets.start);
            } else {
                self.unprocessed.remove(&start);
            }
            if end > offsets.end {
                self.unprocessed.insert(offsets.end, end);
            }
        }
    }

    /// The offset to commit, if everything before `position` has been returned.
    pub(super) fn committable(&self, position: i64) -> i64 {
        self.unprocessed.keys().next().map_or(position, |first| position.min(*first))
    }

    /// Whether records after the first unprocessed one have been marked, and are repeated all the same.
    pub(super) fn repeats_marked(&self) -> bool {
        self.unprocessed.keys().next().is_some_and(|first| *first < self.marked_end)
    }

    /// Notes the end of what may be read. Without `gaps`, the known ones stay.
    pub(super) fn ends_at(&mut self, end: i64, gaps: Option<&Gaps>) {
        let known = self.end.take().map_or(Gaps::NONE, |(_, gaps)| gaps);
        self.end = Some((end, gaps.cloned().unwrap_or(known)));
        self.end_seen = Some(Instant::now());
    }

    pub(super) fn end_seen(&self) -> Option<Instant> {
        self.end_seen
    }

    /// Notes that the record at `offset` was returned and is not processed. That lasts while it is returned again and again.
    pub(super) fn hold(&mut self, offset: i64, now: Instant) {
        self.held = self.held.filter(|(held, _)| *held == offset).or(Some((offset, now)));
    }

    pub(super) fn begin_commit(&mut self) {
        self.committing_since.get_or_insert_with(Instant::now);
    }

    pub(super) fn end_commit(&mut self, offset: i64) {
        (self.committed, self.committing_since) = (Some(offset), None);
    }

    pub(super) fn is_full(&self) -> bool {
        self.unprocessed.len() >= RUNS_MAX
    }

    /// Notes the leader epoch of fetched records.
    pub(super) fn fetched(&mut self, offsets: Range<i64>, epoch: i32) {
        if offsets.start != self.fetched_end {
            self.epochs.clear();
        }
        if self.epochs.back().is_none_or(|(_, last)| *last != epoch) {
            self.epochs.drain(..self.epochs.len().saturating_sub(EPOCHS_MAX - 1));
            self.epochs.push_back((offsets.start, epoch));
        }
        self.fetched_end = offsets.end;
    }

    /// The leader epoch of the record before `offset`, which a commit of `offset` carries (KIP-320).
    pub(super) fn epoch_before(&self, offset: i64) -> i32 {
        let found = self.epochs.iter().rev().find(|(start, _)| *start < offset);
        found.filter(|_| offset <= self.fetched_end).map_or(NO_EPOCH, |(_, epoch)| *epoch)
    }
}

/// A shared [`Progress`]. Two are equal if they belong to the same assignment.
#[derive(Debug, Clone)]
pub(crate) struct Tracker(Arc<Tracked>);

#[derive(Debug)]
struct Tracked {
    progress: Mutex<Progress>,
    /// The next offset that the application gets; negative if it is unknown. Outside the lock, since each record moves it.
    position: AtomicI64,
}

impl PartialEq for Tracker {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Tracker {}

impl Default for Tracker {
    fn default() -> Self {
        Self(Arc::new(Tracked { progress: Mutex::default(), position: AtomicI64::new(-1) }))
    }
}

impl Tracker {
    pub(super) fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.progress.lock().expect("no code panics while it holds this lock")
    }

    #[inline]
    pub(super) fn show_position(&self, position: i64) {
        self.0.position.store(position, Ordering::Relaxed);
    }

    /// The next offset that the application gets, if it is known.
    pub(super) fn position(&self) -> Option<i64> {
        Some(self.0.position.load(Ordering::Relaxed)).filter(|position| *position >= 0)
    }

    /// Notes that a transaction has committed `offset`, so that the records before it are processed.
    pub(crate) fn transaction_committed(&self, offset: i64) {
        let mut progress = self.lock();
        progress.clear(i64::MIN..offset);
        progress.end_commit(offset);
    }

    pub(super) fn status(&self, partition: TopicPartition, now: Instant) -> PartitionStatus {
        let position = self.position();
        let mut progress = self.lock();
        let processed = position.map(|position| progress.committable(position));
        progress.held.take_if(|(held, _)| Some(*held) != processed);
        if let Some(first) = processed.filter(|_| processed < position) {
            progress.hold(first, now);
        }
        let age = |since: Option<Instant>| since.map_or(Duration::ZERO, |since| now - since);
        let lag = |(first, (end, gaps)): (i64, &(i64, Gaps))| {
            jangbu_wire::lag::remaining(Some(first), &(0..*end), gaps)
        };
        let lag = processed.zip(progress.end.as_ref()).map(lag);
        progress.waiting =
            processed.filter(|_| lag > Some(0) && !progress.is_paused).map(|first| {
                progress.waiting.filter(|(offset, _)| *offset == first).unwrap_or((first, now))
            });
        let held_for = age(progress.held.map(|(_, since)| since));
        PartitionStatus {
            partition,
            position,
            processed,
            committed: progress.committed,
            lag,
            unprocessed_for: age(progress.waiting.map(|(_, since)| since)),
            is_paused: progress.is_paused,
            commit_held_for: held_for.max(age(progress.committing_since)),
            stalled_for: age(progress.stalled_since),
            error: progress.error.clone(),
        }
    }
}

/// Marks a consumer's records as processed, from any task and in any order: librdkafka's `store_offset`.
///
/// With [`CommitMode::Processed`](crate::CommitMode::Processed), each partition is committed up to its first record that is not
/// marked. So mark every record, also those that you skip. Marks for a partition that is no longer assigned are ignored.
///
/// In any other mode a mark would have no effect. After one, the consumer therefore commits nothing, and its polls fail.
///
/// ```no_run
/// # async fn handle(_: &jangbu_client::Received) {}
/// # async fn example(client: jangbu_client::Client) -> jangbu_client::Result<()> {
/// use jangbu_client::{CommitMode, ConsumerConfig, GroupConfig};
///
/// let config = ConsumerConfig::default().with_commit_mode(CommitMode::Processed);
/// let mut consumer = client.consumer(config.with_group(GroupConfig::new("billing")));
/// consumer.subscribe(["orders"])?;
/// let (received, store) = (consumer.next_record().await?, consumer.offset_store());
/// tokio::spawn(async move {
///     handle(&received).await;
///     store.mark_processed(&received);
/// });
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct OffsetStore(Arc<Store>);

#[derive(Debug)]
struct Store {
    assignments: Mutex<Assignments>,
    takes_marks: bool,
    /// A record was marked although marks do not count.
    is_misused: AtomicBool,
}

/// Each assignment of a partition has its own allocation of the topic's name, which its records share. So a late mark can be told
/// from one for a record that has the same offset in a recreated topic.
#[derive(Debug, Default)]
struct Assignments {
    current: HashMap<TopicPartition, Tracker>,
    /// The names of assignments that have ended, by address, as long as records hold them.
    ended: HashMap<usize, Weak<str>>,
}

fn address(name: &Arc<str>) -> usize {
    Arc::as_ptr(name).addr()
}

impl Assignments {
    fn end(&mut self, place: &TopicPartition) {
        let Some((place, _)) = self.current.remove_entry(place) else { return };
        if self.ended.len() == self.ended.capacity() {
            self.ended.retain(|_, name| name.strong_count() > 0);
        }
        self.ended.insert(address(&place.topic), Arc::downgrade(&place.topic));
    }
}

impl OffsetStore {
    pub(super) fn new(takes_marks: bool) -> Self {
        let (assignments, is_misused) = Default::default();
        Self(Arc::new(Store { assignments, takes_marks, is_misused }))
    }

    fn lock(&self) -> MutexGuard<'_, Assignments> {
        self.0.assignments.lock().expect("no code panics while it holds this lock")
    }

    pub(super) fn is_misused(&self) -> bool {
        self.0.is_misused.load(Ordering::Relaxed)
    }

    /// Fails once the application has marked a record in a mode that would commit unmarked ones.
    pub(super) fn check_use(&self) -> Result<()> {
        let reason = "records were marked as processed, which requires `CommitMode::Processed` \
            (enable.auto.offset.store=false); this consumer commits nothing more";
        if self.is_misused() { Err(Error::Invalid(reason.into())) } else { Ok(()) }
    }

    fn mark(&self, tracker: Option<&Tracker>, offsets: Range<i64>) {
        if !self.0.takes_marks {
            self.0.is_misused.store(true, Ordering::Relaxed);
        } else if let Some(tracker) = tracker {
            let mut progress = tracker.lock();
            progress.marked_end = progress.marked_end.max(offsets.end);
            progress.clear(offsets);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.lock().current.len()
    }

    /// The assigned partitions, in no order.
    pub(super) fn all(&self) -> Vec<(TopicPartition, Tracker)> {
        self.lock().current.iter().map(|(place, it)| (place.clone(), it.clone())).collect()
    }

    pub(super) fn topics(&self) -> BTreeSet<Arc<str>> {
        let mut topics = BTreeSet::new();
        topics.extend(self.lock().current.keys().map(|place| Arc::clone(&place.topic)));
        topics
    }

    /// Begins an assignment, and returns the partition as its records must name it.
    pub(super) fn insert(&self, place: &TopicPartition, tracker: Tracker) -> TopicPartition {
        let (mut all, own) = (self.lock(), TopicPartition::new(&*place.topic, place.partition));
        all.end(place);
        all.current.insert(own.clone(), tracker);
        own
    }

    /// Removes a partition, unless it has been assigned again.
    pub(super) fn remove(&self, place: &TopicPartition, tracker: &Tracker) {
        let mut all = self.lock();
        if all.current.get(place) == Some(tracker) {
            all.end(place);
        }
    }

    pub(super) fn get(&self, place: &TopicPartition) -> Option<Tracker> {
        self.lock().current.get(place).cloned()
    }

    /// Marks one record. Earlier ones still hold the commit back until they are marked. A record from an earlier assignment of
    /// the partition, or from a deleted topic of the same name, is ignored.
    pub fn mark_processed(&self, received: &Received) {
        let place = TopicPartition::new(Arc::clone(&received.topic), received.partition);
        let all = self.lock();
        let is_current = !all.ended.contains_key(&address(&received.topic));
        let tracker = all.current.get(&place).filter(|_| is_current);
        self.mark(tracker, received.offset..received.offset.saturating_add(1));
    }

    /// Marks the records in a range of offsets, such as those of a [`RecordBatch`](crate::RecordBatch). It applies to the
    /// current assignment, also to records that have not been returned yet.
    pub fn mark_range_processed(&self, partition: &TopicPartition, offsets: Range<i64>) {
        self.mark(self.get(partition).as_ref(), offsets);
    }

    /// The same for every record before `offset`.
    pub fn mark_processed_before(&self, partition: &TopicPartition, offset: i64) {
        self.mark_range_processed(partition, i64::MIN..offset);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::proptest;

    use super::{NO_EPOCH, Progress};

    proptest! {
        #[test]
        fn the_commit_stops_at_the_first_unprocessed_record(
            steps in vec((proptest::bool::ANY, 0..60_i64, 0..8_i64), 0..60)
        ) {
            let (mut progress, mut model, mut end) = (Progress::default(), BTreeSet::new(), 0);
            for (is_new, at, count) in steps {
                if is_new {
                    let offsets = end + at % 2..end + at % 2 + count + 1;
                    end = offsets.end;
                    progress.track(offsets.clone());
                    model.extend(offsets);
                } else {
                    progress.clear(at..at + count);
                    model.retain(|offset| !(at..at + count).contains(offset));
                }
                assert_eq!(progress.committable(end), model.first().copied().unwrap_or(end));
                let runs = progress.unprocessed.iter().flat_map(|(start, end)| *start..*end);
                assert!(runs.eq(model.iter().copied()));
            }
        }
    }

    #[test]
    fn a_commit_has_the_epoch_of_the_record_before_it() {
        let mut progress = Progress::default();
        progress.fetched(10..15, 3);
        progress.fetched(15..20, 5);
        let epochs = [10, 11, 15, 16, 20, 21].map(|offset| progress.epoch_before(offset));
        assert_eq!(epochs, [NO_EPOCH, 3, 3, 5, 5, NO_EPOCH]);
        progress.fetched(40..45, 7);
        assert_eq!(progress.epoch_before(30), NO_EPOCH, "a seek skipped it");
    }
}
