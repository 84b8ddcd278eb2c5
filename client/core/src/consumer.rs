//! Reads partitions: assigned ones, or its share of the topics that a group subscribes to.
//!
//! ```text
//! assign ──────────────► assigned ──► Fetch, one per broker ──► buffer ──► poll, records, batches
//! subscribe ─► group ────┘  (drive)       (fetch.rs)          (buffer.rs)    or streams.rs
//! ```
//!
//! Invariants:
//! - Requests, commits and listeners run in tasks. A method only starts them and applies their results, each in one
//!   synchronous step, so dropping its future undoes nothing.
//! - Records of a partition are returned in offset order, each once.
//! - An error of a partition comes before records of others, and after those of its own that were fetched before it.
//! - A position moves only past records that have been returned, and no commit passes it.
//! - A group that starts at the end of a partition commits that start before it returns a record.

mod batch;
mod buffer;
mod config;
mod fetch;
mod group;
mod isolation;
mod position;
mod progress;
mod skipped;
mod status;
mod streams;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream};
use tokio::task::JoinSet;

use crate::cluster::NO_EPOCH;
use crate::deadline::after;
use crate::{Client, Error, Position, Received, Result};

pub use batch::{RecordBatch, TopicPartition};
use buffer::Buffer;
pub use config::{CommitMode, ConsumerConfig, OffsetReset};
use fetch::{Fetched, Fetcher};
#[cfg(feature = "share")]
pub(crate) use group::coordinator::Coordinator;
pub use group::{
    Assignor, Committer, GroupConfig, GroupMetadata, GroupProtocol, ListenerError, ListenerFuture,
    ListenerResult, NewAssignment, RebalanceListener, Revocation,
};
use group::{Joined, Membership};
#[cfg(feature = "admin")]
pub(crate) use group::{decode_assignment, flat};
pub use isolation::Isolation;
use position::{Assigned, Reason, Start};
pub use progress::OffsetStore;
pub(crate) use progress::Tracker;
use status::Publisher;
pub use status::{ConsumerStatus, GroupState, Monitor, PartitionStatus};
pub use streams::{PartitionStream, PartitionStreams};

/// Decompressed bytes of batches after which [`Consumer::poll`] decompresses no further one.
const POLL_BYTES: usize = 1 << 20;

/// One wait of those that have no end.
const LONG: Duration = Duration::from_secs(3600);

/// The longest wait within a poll, so that the status shows a waiting consumer as polling.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// The result of a task.
#[derive(Debug)]
enum Event {
    Fetched(Fetched),
    Found { place: TopicPartition, at: Position, result: Result<i64> },
    StartCommitted { place: TopicPartition, offset: i64, result: Result<()> },
    Refreshed { topic: Arc<str>, result: Result<()> },
    Joined { turn: u64, result: Result<Joined> },
}

/// Reads partitions, alone or in a group.
///
/// Every method is cancellation-safe: under `select!` or `timeout`, no record is lost, and commits, rebalances and listeners
/// that have started still finish.
///
/// ```no_run
/// # async fn example(client: jangbu_client::Client) -> jangbu_client::Result<()> {
/// use jangbu_client::{ConsumerConfig, GroupConfig, OffsetReset};
///
/// let config = ConsumerConfig::default().with_offset_reset(OffsetReset::Earliest);
/// let mut consumer = client.consumer(config.with_group(GroupConfig::new("billing")));
/// consumer.subscribe(["orders"])?;
/// for _ in 0..100 {
///     println!("{:?}", consumer.next_record().await?.record.value);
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
    fetcher: Fetcher,
    buffer: Buffer,
    /// The newest of each partition, until it is reported.
    errors: BTreeMap<TopicPartition, Error>,
    /// The offsets that resets have passed over, one range per partition, until the application takes them.
    skipped: BTreeMap<TopicPartition, Range<i64>>,
    store: OffsetStore,
    mode: CommitMode,
    /// The error of a seek or a pause, until it is reported.
    refusal: Option<Error>,
    /// When the application was last polling.
    polled: Arc<Mutex<Instant>>,
    publisher: Publisher,
    /// Whether records stay unprocessed until they are marked.
    is_tracking: bool,
    /// Whether records go to partition streams.
    is_split: bool,
}

impl Consumer {
    pub(crate) fn new(client: Client, config: ConsumerConfig) -> Self {
        let mode = config.commit_mode.unwrap_or_default();
        let store = OffsetStore::new(mode == CommitMode::Processed);
        let polled = Arc::new(Mutex::new(Instant::now()));
        let group = config.group.clone().map(|mut group| {
            group.auto_commit.take_if(|_| mode == CommitMode::Transactional);
            Membership::new(&client, group, config.rack.clone(), &store, &polled)
        });
        let committer = group.as_ref().map(Membership::committer);
        Self {
            publisher: Publisher::new(&client, &store, committer, &polled, config.isolation),
            mode,
            refusal: None,
            polled,
            is_tracking: mode != CommitMode::Returned,
            is_split: false,
            client,
            config,
            assigned: BTreeMap::new(),
            group,
            tasks: JoinSet::new(),
            fetcher: Fetcher::default(),
            buffer: Buffer::default(),
            errors: BTreeMap::new(),
            skipped: BTreeMap::new(),
            store,
        }
    }

    /// The next records, at most [`ConsumerConfig::max_poll_records`], or none after `timeout`. Lost
    /// connections, new leaders and rebalances are handled inside. A running listener is awaited beyond the timeout.
    /// An outage and a missing subscribed topic are no errors: [`Consumer::monitor`] shows them.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`], [`Error::Corrupt`], [`Error::UnknownTopic`], [`Error::UnknownPartition`], and refusals that
    /// a retry does not change. Positions stay where they are.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<Received>> {
        let deadline = after(Instant::now(), timeout);
        while self.wait(deadline).await? {
            let records = self.take_records()?;
            self.drive(Instant::now());
            if !records.is_empty() {
                return Ok(records);
            }
        }
        Ok(Vec::new())
    }

    fn take_records(&mut self) -> Result<Vec<Received>> {
        let records_max = self.config.max_poll_records.max(1);
        let (mut all, mut bytes) = (Vec::new(), 0);
        while all.len() < records_max
            && bytes < POLL_BYTES
            && let Some(batch) = self.buffer.ready.front_mut()
        {
            match batch.take(&mut all, records_max) {
                // The records before it are returned first; the next poll meets the error again.
                Err(_) if !all.is_empty() => break,
                decoded => decoded?,
            }
            if batch.is_exhausted() {
                bytes += batch.plain_bytes();
                self.take_front();
            }
        }
        self.show_position();
        Ok(all)
    }

    /// The next batch, or none after `timeout`; otherwise as [`Consumer::poll`].
    ///
    /// # Errors
    /// Those of [`Consumer::poll`], except that records are not decoded.
    pub async fn poll_batch(&mut self, timeout: Duration) -> Result<Option<RecordBatch>> {
        let deadline = after(Instant::now(), timeout);
        while self.wait(deadline).await? {
            let batch = self.take_front();
            self.drive(Instant::now());
            if let Some(batch) = batch.filter(|batch| !batch.batch.aborted) {
                return Ok(Some(batch.into_public()));
            }
        }
        Ok(None)
    }

    /// The next record, however long that takes; otherwise as [`Consumer::poll`].
    ///
    /// # Errors
    /// Those of [`Consumer::poll`].
    pub async fn next_record(&mut self) -> Result<Received> {
        loop {
            let is_open = self.buffer.ready.front().is_some_and(RecordBatch::is_open);
            if (!is_open || self.is_wanted()) && !self.wait(Instant::now() + LONG).await? {
                continue;
            }
            if let Some(received) = self.take_record()? {
                return Ok(received);
            }
        }
    }

    fn take_record(&mut self) -> Result<Option<Received>> {
        let Some(batch) = self.buffer.ready.front_mut() else { return Ok(None) };
        let received = batch.next_record()?;
        if batch.is_exhausted() {
            self.take_front();
            self.drive(Instant::now());
        } else {
            self.show_position();
        }
        Ok(received)
    }

    /// An endless stream of [`Consumer::next_record`]. It borrows the consumer, and can be dropped between two records.
    /// [`Consumer::into_partition_streams`] gives owned streams.
    pub fn records(&mut self) -> impl Stream<Item = Result<Received>> + '_ {
        stream::unfold(self, async |consumer| Some((consumer.next_record().await, consumer)))
    }

    /// An endless stream of batches; otherwise as [`Consumer::records`].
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

    /// The handle that marks records as processed. Marking requires [`CommitMode::Processed`].
    pub fn offset_store(&self) -> OffsetStore {
        self.store.clone()
    }

    /// Waits until a batch is buffered. False if there is none by `deadline`.
    fn wait(&mut self, deadline: Instant) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let mut is_over = false;
            loop {
                self.note_poll(Instant::now());
                self.catch_up().await?;
                let wake = self.drive(Instant::now());
                if let Some(error) = self.take_error() {
                    return Err(error);
                }
                if !self.buffer.ready.is_empty() {
                    // Other futures of the task get their turn even if there is always something to read.
                    tokio::task::coop::consume_budget().await;
                    return Ok(true);
                }
                if is_over {
                    return Ok(false);
                }
                self.idle(wake.map_or(deadline, |wake| wake.min(deadline))).await?;
                is_over = Instant::now() >= deadline;
            }
        })
    }

    /// Waits until a task ends, the group needs attention, or `until`.
    async fn idle(&mut self, until: Instant) -> Result<()> {
        let now = Instant::now();
        let until = self.next_turn(now).map_or(until, |turn| turn.min(until)).min(now + IDLE_MAX);
        tokio::select! {
            Some(done) = self.tasks.join_next() => self.handle(done)?,
            () = group::signalled(&mut self.group) => {}
            () = tokio::time::sleep_until(until.into()) => {}
        }
        Ok(())
    }

    /// Starts an automatic commit if it is due, applies the results of tasks, and takes the next steps of a rebalance.
    async fn catch_up(&mut self) -> Result<()> {
        self.publisher.watch();
        self.check_calls()?;
        self.auto_commit();
        while let Some(done) = self.tasks.try_join_next() {
            self.handle(done)?;
        }
        self.rebalance().await.inspect_err(|error| self.publisher.rebalance_failed(error))?;
        // A listener's seeks have been applied by now.
        self.check_calls()
    }

    /// Reports a seek, a pause or a mark that could not take effect.
    fn check_calls(&mut self) -> Result<()> {
        self.refusal.take().map_or_else(|| self.store.check_use(), Err)
    }

    /// The error of a partition that has no buffered record before it. A partition that keeps failing waits for an empty buffer, so
    /// that it cannot starve the others.
    fn take_error(&mut self) -> Option<Error> {
        let is_due = |place: &&TopicPartition| {
            let is_repeated = self.assigned.get(*place).is_some_and(|it| it.has_reported_error);
            self.is_drained(place) && (!is_repeated || self.buffer.ready.is_empty())
        };
        let place = self.errors.keys().find(is_due)?.clone();
        if let Some(assigned) = self.assigned.get_mut(&place) {
            assigned.has_reported_error = true;
        }
        self.errors.remove(&place)
    }

    fn handle(&mut self, done: std::result::Result<Event, tokio::task::JoinError>) -> Result<()> {
        let done = match done {
            // The lookup for an assignment that has been superseded.
            Err(error) if error.is_cancelled() => return Ok(()),
            done => {
                done.map_err(|error| Error::Invalid(format!("consumer task failed: {error}")))?
            }
        };
        match done {
            Event::Fetched(response) => self.fetched(response),
            Event::Found { place, at, result } => self.found(&place, at, result),
            Event::StartCommitted { place, offset, result } => {
                self.start_committed(&place, offset, result)
            }
            Event::Refreshed { topic, result } => self.refreshed(&topic, result),
            Event::Joined { turn, result } => self
                .joined(turn, result)
                .inspect_err(|error| self.publisher.rebalance_failed(error))?,
        }
        Ok(())
    }
}
