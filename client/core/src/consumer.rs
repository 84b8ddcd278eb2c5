//! Reads partitions: assigned ones, or its share of the topics that a group subscribes to.
//!
//! ```text
//! assign ──────────────► assigned ──► Fetch, one per broker ──► buffer ──► poll, records, batches
//! subscribe ─► group ────┘  (drive)       (fetch.rs)          (bounded)        positions move
//! ```
//!
//! Everything moves while a method is awaited; only heartbeats go on by themselves. Dropping the future of any
//! method loses nothing.
//!
//! Invariants:
//! - Records of a partition come in the order of their offsets, each once. Brokers answer with whole
//!   batches, so those below the position are skipped.
//! - An error of a partition comes before records of others, and behind those of its own that were fetched before it.
//! - A position moves only past records that have been handed out (or are none, such as markers), and only
//!   such records are committed.

mod batch;
mod fetch;
mod group;
mod isolation;
mod position;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{self, Stream};
use tokio::task::JoinSet;

use crate::cluster::BrokerId;
use crate::config::LONGEST;
use crate::setters::setters;
use crate::{Client, Error, Position, Received, Result};

pub use batch::{RecordBatch, TopicPartition};
use fetch::Fetched;
#[cfg(feature = "share")]
pub(crate) use group::coordinator::Coordinator;
pub use group::{
    Assignor, Committer, GroupConfig, GroupMetadata, GroupProtocol, ListenerFuture,
    RebalanceListener,
};
use group::{Joined, Membership};
#[cfg(feature = "admin")]
pub(crate) use group::{decode_assignment, flat};
pub use isolation::Isolation;

/// Bytes of batches that one [`Consumer::poll`] hands out, except that one batch is always whole.
const POLL_BYTES: usize = 1 << 20;

/// A leader epoch that is not known.
const NO_EPOCH: i32 = -1;

/// How a consumer asks.
#[derive(Debug, Clone)]
pub struct ConsumerConfig {
    /// How long a broker may wait for new records before it answers. Default: 500 ms.
    pub wait_max: Duration,
    /// Bytes for which a broker waits. Default: 1.
    pub bytes_min: i32,
    /// Most bytes in one answer, except that one batch is always whole. Default: 16 MiB.
    pub bytes_max: i32,
    /// Most bytes of one partition in one answer. Default: 1 MiB; more at a time leave the processor's caches before they are
    /// looked at.
    pub partition_bytes_max: i32,
    /// Bytes fetched ahead of the application at which no more is asked for; an answer of each broker may come on
    /// top. Default: 32 MiB.
    pub prefetch_bytes_max: usize,
    /// Where to go on when the group has committed nothing, or the offset asked for is not there. Default:
    /// [`OffsetReset::Error`]; a group without commits then begins with the latest. Partitions that are created after
    /// [`Consumer::subscribe`] always begin with the earliest.
    pub offset_reset: OffsetReset,
    /// What is read of transactions. Default: [`Isolation::Uncommitted`].
    pub isolation: Isolation,
    /// The rack of this client: leaders then name a replica in it to be read instead. Default: none.
    pub rack: Option<String>,
    /// The group for [`Consumer::subscribe`] and for commits. Default: none.
    pub group: Option<GroupConfig>,
}

/// Where a partition is read from when there is no offset to go on from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    /// Nowhere: [`Error::OffsetOutOfRange`] is returned.
    #[default]
    Error,
    /// The first record there still is.
    Earliest,
    /// Behind the last record.
    Latest,
}

setters! { ConsumerConfig:
    field with_wait_max wait_max: Duration,
    field with_bytes_min bytes_min: i32,
    field with_bytes_max bytes_max: i32,
    field with_partition_bytes_max partition_bytes_max: i32,
    field with_prefetch_bytes_max prefetch_bytes_max: usize,
    field with_offset_reset offset_reset: OffsetReset,
    field with_isolation isolation: Isolation,
    some with_rack rack: String,
    some with_group group: GroupConfig,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            wait_max: Duration::from_millis(500),
            bytes_min: 1,
            bytes_max: 16 << 20,
            partition_bytes_max: 1 << 20,
            prefetch_bytes_max: 32 << 20,
            offset_reset: OffsetReset::Error,
            isolation: Isolation::Uncommitted,
            rack: None,
            group: None,
        }
    }
}

/// How it is known where to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    /// At the offset that is next.
    At,
    /// A broker has to be asked.
    LookUp(Position),
    /// It is being asked.
    LookingUp(Position),
}

/// Where one partition stands.
#[derive(Debug)]
struct Assigned {
    /// The next offset to hand out, but for what [`Consumer::position_of`] says.
    position: i64,
    /// The first position that was known.
    first: Option<i64>,
    /// The next offset to fetch.
    next: i64,
    /// The leader epoch of the last record fetched, by which a broker sees that the log has been cut behind it (KIP-320); -1 after a
    /// seek.
    last_epoch: i32,
    start: Start,
    /// Whether a time in `start` is that of the subscription, and stands for the records that are new since then.
    wants_new: bool,
    paused: bool,
    /// The position that was last given to a commit, or that the group began with; none if that is not known.
    committed: Option<i64>,
    /// The end of what may be read, as of the last answer.
    readable_end: Option<i64>,
    /// The offset of the Fetch that is under way.
    in_flight: Option<i64>,
    /// A replica that the leader named, and until when it is read.
    follower: Option<(BrokerId, Instant)>,
    failures: u32,
    not_before: Option<Instant>,
}

impl Assigned {
    fn new(offset: i64, start: Start) -> Self {
        Self {
            position: offset,
            first: (start == Start::At).then_some(offset),
            next: offset,
            last_epoch: NO_EPOCH,
            start,
            wants_new: false,
            paused: false,
            committed: None,
            readable_end: None,
            in_flight: None,
            follower: None,
            failures: 0,
            not_before: None,
        }
    }

    fn seek(&mut self, offset: i64) {
        self.start = Start::At;
        self.first.get_or_insert(offset);
        (self.position, self.next, self.last_epoch) = (offset, offset, NO_EPOCH);
        self.not_before = None;
    }
}

/// A batch of which some records have been handed out.
#[derive(Debug)]
struct Current {
    place: TopicPartition,
    /// What is left.
    records: std::vec::IntoIter<Received>,
    /// The next offset to hand out, which the partition's own position follows when the batch is done.
    position: i64,
    end: i64,
}

/// Something that was started and is done.
#[derive(Debug)]
enum Event {
    Fetched(Fetched),
    Found { place: TopicPartition, at: Position, result: Result<i64> },
    Refreshed { topic: Arc<str>, result: Result<()> },
    Joined { turn: u64, result: Result<Joined> },
}

/// Reads partitions, alone or in a group.
///
/// ```no_run
/// # async fn example(client: jangbu_client::Client) -> jangbu_client::Result<()> {
/// use futures_util::StreamExt;
/// use jangbu_client::{ConsumerConfig, GroupConfig, OffsetReset};
///
/// let mut consumer = client.consumer(ConsumerConfig {
///     group: Some(GroupConfig::new("billing")),
///     offset_reset: OffsetReset::Earliest,
///     ..ConsumerConfig::default()
/// });
/// consumer.subscribe(&["orders"])?;
/// {
///     let mut records = std::pin::pin!(consumer.records());
///     while let Some(received) = records.next().await {
///         println!("{:?}", received?.record.value);
///     }
/// }
/// consumer.close().await
/// # }
/// ```
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    config: ConsumerConfig,
    assigned: BTreeMap<TopicPartition, Assigned>,
    group: Option<Membership>,
    tasks: JoinSet<Event>,
    busy: HashSet<BrokerId>,
    stale: HashSet<Arc<str>>,
    refreshing: HashSet<Arc<str>>,
    refresh_failures: u32,
    turn: usize,
    buffer: VecDeque<RecordBatch>,
    buffered_bytes: usize,
    /// The batch that is being handed out one by one.
    current: Option<Current>,
    /// The newest of each partition, until it is reported.
    errors: BTreeMap<TopicPartition, Error>,
}

impl Consumer {
    pub(crate) fn new(client: Client, config: ConsumerConfig) -> Self {
        let group = config.group.clone();
        let group = group.map(|group| Membership::new(&client, group, config.rack.clone()));
        Self {
            client,
            config,
            assigned: BTreeMap::new(),
            group,
            tasks: JoinSet::new(),
            busy: HashSet::new(),
            stale: HashSet::new(),
            refreshing: HashSet::new(),
            refresh_failures: 0,
            turn: 0,
            buffer: VecDeque::new(),
            buffered_bytes: 0,
            current: None,
            errors: BTreeMap::new(),
        }
    }

    /// The next records, or none if there are none within `timeout`. Lost connections, moved leaders,
    /// restarting brokers and rebalances are waited out. Dropping the future loses nothing.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`], [`Error::Corrupt`], [`Error::UnknownTopic`], and refusals that
    /// asking again does not change. Positions stay where they are.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<Received>> {
        let deadline = Instant::now() + timeout.min(LONGEST);
        loop {
            let mut all = self.finish_current();
            if !all.is_empty() {
                return Ok(all);
            }
            if !self.wait(deadline).await? {
                return Ok(all);
            }
            let mut bytes = 0;
            while let Some(batch) = self.buffer.front().filter(|_| bytes < POLL_BYTES) {
                match batch.append_to(&mut all) {
                    // What came before is handed out first; the error comes again with the next poll.
                    Err(_) if !all.is_empty() => break,
                    decoded => decoded?,
                }
                bytes += batch.bytes().len();
                self.take_front();
            }
            self.drive(Instant::now());
            if !all.is_empty() {
                return Ok(all);
            }
        }
    }

    /// The next batch, or none if there is none within `timeout`, otherwise as [`Consumer::poll`].
    ///
    /// # Errors
    /// Those of [`Consumer::poll`], except that records are not looked at.
    pub async fn poll_batch(&mut self, timeout: Duration) -> Result<Option<RecordBatch>> {
        // What is left of a batch that was handed out record by record comes again as a whole.
        let left = self.current.take_if(|current| current.records.len() > 0);
        self.finish_current();
        if let Some(Current { place, position, .. }) = left {
            self.forget(&place);
            if let Some(assigned) = self.assigned.get_mut(&place) {
                (assigned.position, assigned.next) = (position, position);
                assigned.last_epoch = NO_EPOCH;
            }
        }
        let deadline = Instant::now() + timeout.min(LONGEST);
        loop {
            let found = self.wait(deadline).await?;
            let batch = if found { self.take_front() } else { None };
            self.drive(Instant::now());
            if batch.as_ref().is_none_or(|batch| !batch.batch.aborted) {
                return Ok(batch);
            }
        }
    }

    /// The next record, however long that takes, otherwise as [`Consumer::poll`].
    ///
    /// # Errors
    /// Those of [`Consumer::poll`].
    pub async fn next_record(&mut self) -> Result<Received> {
        loop {
            self.note_poll();
            if self.is_wanted() {
                self.catch_up().await?;
            }
            if let Some(current) = &mut self.current
                && let Some(received) = current.records.next()
            {
                current.position = received.offset + 1;
                return Ok(received);
            }
            self.finish_current();
            if !self.wait(Instant::now() + LONG).await? {
                continue;
            }
            let Some(batch) = self.buffer.front() else { continue };
            let records = batch.records()?.into_iter();
            if let Some(batch) = self.pop_front() {
                let (position, end) = (batch.from, batch.end_offset());
                self.current = Some(Current { place: batch.place, records, position, end });
            }
            self.drive(Instant::now());
        }
    }

    /// The records, one by one, without an end. Between two of them the stream can be dropped, the consumer used, and
    /// another one be made.
    pub fn records(&mut self) -> impl Stream<Item = Result<Received>> + '_ {
        stream::unfold(self, async |consumer| Some((consumer.next_record().await, consumer)))
    }

    /// The batches, one by one, without an end; otherwise as [`Consumer::records`].
    pub fn batches(&mut self) -> impl Stream<Item = Result<RecordBatch>> + '_ {
        stream::unfold(self, async |consumer| {
            loop {
                match consumer.poll_batch(LONG).await {
                    Ok(None) => {}
                    Ok(Some(batch)) => return Some((Ok(batch), consumer)),
                    Err(error) => return Some((Err(error), consumer)),
                }
            }
        })
    }

    /// Waits until a batch is buffered. False if there is none by `deadline`.
    async fn wait(&mut self, deadline: Instant) -> Result<bool> {
        loop {
            self.note_poll();
            self.catch_up().await?;
            let wake = self.drive(Instant::now());
            if let Some(error) = self.take_error() {
                return Err(error);
            }
            if !self.buffer.is_empty() {
                // Others of the same task have their turn also while there is always something to read.
                tokio::task::coop::consume_budget().await;
                return Ok(true);
            }
            let wakes = [wake, self.next_turn(Instant::now()), Some(deadline)];
            let until = wakes.into_iter().flatten().min().unwrap_or(deadline);
            tokio::select! {
                Some(done) = self.tasks.join_next() => self.handle(done)?,
                () = group::signalled(&mut self.group) => {}
                () = tokio::time::sleep_until(until.into()) => {
                    if Instant::now() >= deadline {
                        return Ok(false);
                    }
                }
            }
        }
    }

    /// Commits if it is time, files what has come meanwhile, and takes the next steps of a rebalance.
    async fn catch_up(&mut self) -> Result<()> {
        self.commit_by_itself().await;
        while let Some(done) = self.tasks.try_join_next() {
            self.handle(done)?;
        }
        self.rebalance().await
    }

    /// The error of a partition of which nothing is buffered that lies before it.
    fn take_error(&mut self) -> Option<Error> {
        let is_next = |place: &&TopicPartition| self.buffer.iter().all(|one| one.place != **place);
        let place = self.errors.keys().find(is_next)?.clone();
        self.errors.remove(&place)
    }

    fn handle(&mut self, done: std::result::Result<Event, tokio::task::JoinError>) -> Result<()> {
        let done = match done {
            // What an assignment that counts no more was looked up for.
            Err(error) if error.is_cancelled() => return Ok(()),
            done => {
                done.map_err(|error| Error::Invalid(format!("consumer task failed: {error}")))?
            }
        };
        match done {
            Event::Fetched(answer) => self.fetched(answer),
            Event::Found { place, at, result } => self.found(&place, at, result),
            Event::Refreshed { topic, result } => self.refreshed(&topic, result),
            Event::Joined { turn, result } => self.joined(turn, result)?,
        }
        Ok(())
    }

    /// Takes the first batch off the buffer.
    fn pop_front(&mut self) -> Option<RecordBatch> {
        let batch = self.buffer.pop_front()?;
        self.buffered_bytes -= batch.bytes().len();
        Some(batch)
    }

    /// The same, and moves the position behind it.
    fn take_front(&mut self) -> Option<RecordBatch> {
        let batch = self.pop_front()?;
        if let Some(assigned) = self.assigned.get_mut(&batch.place) {
            assigned.position = batch.end_offset();
        }
        Some(batch)
    }

    /// Moves the position behind the batch that was handed out one by one, and returns what is left of it.
    fn finish_current(&mut self) -> Vec<Received> {
        let Some(current) = self.current.take() else { return Vec::new() };
        if let Some(assigned) = self.assigned.get_mut(&current.place) {
            assigned.position = current.end;
        }
        current.records.collect()
    }

    /// The next offset of a partition to hand out.
    fn position_of(&self, place: &TopicPartition, assigned: &Assigned) -> i64 {
        let current = self.current.as_ref().filter(|current| current.place == *place);
        current.map_or(assigned.position, |current| current.position)
    }

    /// Drops what is buffered of a partition, and what was wrong with it.
    fn forget(&mut self, place: &TopicPartition) {
        self.errors.remove(place);
        self.buffer.retain(|batch| batch.place != *place);
        self.buffered_bytes = self.buffer.iter().map(|batch| batch.bytes().len()).sum();
        if let Some(current) = self.current.take_if(|current| current.place == *place)
            && let Some(assigned) = self.assigned.get_mut(place)
        {
            assigned.position = current.position;
        }
    }
}

/// One wait of those that have no end.
const LONG: Duration = Duration::from_secs(3600);
