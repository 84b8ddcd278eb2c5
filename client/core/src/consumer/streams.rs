//! A stream for each partition: a background task runs the consumer, and passes its batches on.
//!
//! Not here: one partition's stream (`streams/partition.rs`), and its transactions (`streams/transactional.rs`).

mod partition;
mod transactional;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_util::{FutureExt, Stream};
use tokio::sync::{Notify, mpsc, oneshot};

pub(super) use self::partition::Inlet;
pub use self::partition::PartitionStream;
use self::transactional::Transactional;
use super::group::{Ticket, await_close};
use super::position::Target;
use super::{Consumer, Monitor, OffsetStore, Start, TopicPartition};
use crate::task::{self, Task};
use crate::{CommitMode, Error, Result, logging};

/// New streams and errors that wait for the application.
const NEW_MAX: usize = 64;
/// The longest time between two looks at the streams. Also the pause after an error, or before a dropped stream is replaced.
const TICK: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum Command {
    Commit(oneshot::Sender<Result<Ticket>>),
    Pause(TopicPartition, bool, oneshot::Sender<Result<()>>),
    TakeSkipped(oneshot::Sender<Result<BTreeMap<TopicPartition, Range<i64>>>>),
    Close(oneshot::Sender<Result<()>>),
}

/// Yields a [`PartitionStream`] for each partition that the consumer is assigned: librdkafka's `split_partition_queue`.
///
/// The consumer runs in the background. It leaves its group, and joins again, if a stream is not polled for
/// `max.poll.interval.ms`. Dropping this ends all streams without a commit; prefer [`PartitionStreams::close`].
///
/// ```no_run
/// # async fn handle(_: jangbu_client::Received) {}
/// # async fn example(mut consumer: jangbu_client::Consumer) -> jangbu_client::Result<()> {
/// consumer.subscribe(["orders"])?;
/// let mut streams = consumer.into_partition_streams();
/// loop {
///     let mut stream = streams.next_stream().await?;
///     tokio::spawn(async move {
///         while let Some(received) = stream.next_record().await? {
///             handle(received).await;
///         }
///         jangbu_client::Result::Ok(())
///     });
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct PartitionStreams {
    new: mpsc::Receiver<Result<PartitionStream>>,
    commands: mpsc::Sender<Command>,
    wake: Arc<Notify>,
    store: OffsetStore,
    monitor: Monitor,
    close_timeout: Duration,
    driver: Task<()>,
}

impl Consumer {
    /// Turns the consumer into one owned stream per partition, for one task each. Subscribe or assign first. It must be called
    /// inside a Tokio runtime.
    pub fn into_partition_streams(mut self) -> PartitionStreams {
        // What is buffered has not been tracked.
        self.assignment().iter().for_each(|place| self.forget(place));
        (self.is_tracking, self.is_split) = (true, true);
        if self.mode == CommitMode::Transactional {
            self.defer_stability();
        }
        let ((sender, new), (commands, received)) = (mpsc::channel(NEW_MAX), mpsc::channel(1));
        let (wake, store) = (Arc::new(Notify::new()), self.offset_store());
        let (monitor, close_timeout) = (self.publisher.monitor.clone(), self.close_timeout());
        let driver = Driver {
            consumer: self,
            new: sender,
            wake: Arc::clone(&wake),
            dropped: BTreeMap::new(),
        };
        let driver = Task::spawn(driver.run(received));
        PartitionStreams { new, commands, wake, store, monitor, close_timeout, driver }
    }
}

impl PartitionStreams {
    /// The stream of the next partition that is assigned. Cancellation-safe.
    ///
    /// # Errors
    /// Those of the group, as from [`Consumer::poll`], and a listener's panic. The consumer keeps trying. A partition's errors come from its stream.
    pub async fn next_stream(&mut self) -> Result<PartitionStream> {
        let next = std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context));
        next.await.unwrap_or_else(|| Err(task::stopped()))
    }

    /// As [`Consumer::offset_store`].
    pub fn offset_store(&self) -> OffsetStore {
        self.store.clone()
    }

    /// As [`Consumer::monitor`]. Its status has the assignment and the lag.
    pub fn monitor(&self) -> Monitor {
        self.monitor.watched()
    }

    /// Makes a partition's stream wait until [`PartitionStreams::resume`] or a revocation. Meanwhile it need not be polled.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the partition is not assigned.
    pub async fn pause(&self, topic: &str, partition: i32) -> Result<()> {
        self.ask(|done| Command::Pause(TopicPartition::new(topic, partition), true, done)).await
    }

    /// Continues with a partition that was paused.
    ///
    /// # Errors
    /// Only if the runtime is shutting down.
    pub async fn resume(&self, topic: &str, partition: i32) -> Result<()> {
        self.ask(|done| Command::Pause(TopicPartition::new(topic, partition), false, done)).await
    }

    /// As [`Consumer::take_skipped`].
    ///
    /// # Errors
    /// Only if the runtime is shutting down.
    pub async fn take_skipped(&self) -> Result<BTreeMap<TopicPartition, Range<i64>>> {
        self.ask(Command::TakeSkipped).await
    }

    async fn ask<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<Result<T>>) -> Command,
    ) -> Result<T> {
        let (sender, response) = oneshot::channel();
        self.commands.send(command(sender)).await.map_err(|_| task::stopped())?;
        response.await.map_err(|_| task::stopped())?
    }

    /// Commits what the streams have processed.
    ///
    /// # Errors
    /// Those of [`Consumer::commit`]. The streams rejoin by themselves after an eviction, so the first commit after one fails with
    /// `UnknownMemberId` if processed records were not committed. Those are delivered again.
    pub async fn commit(&self) -> Result<()> {
        self.ask(Command::Commit).await?.wait().await
    }

    /// Ends all streams, waits for their current records, and continues as [`Consumer::close`]. A record is current until its
    /// stream is polled again or dropped, so call this from another task than those that read.
    ///
    /// # Errors
    /// Those of [`Consumer::close`], and [`Error::Timeout`] if a record was not finished in time. The records before it are
    /// committed as usual, and it is delivered again.
    pub async fn close(self) -> Result<()> {
        let Self { commands, driver, close_timeout, .. } = self;
        let (sender, committed) = oneshot::channel();
        let closing = async move {
            let _ = commands.send(Command::Close(sender)).await;
            let _ = driver.await;
        };
        await_close(close_timeout, closing, committed).await
    }
}

impl Stream for PartitionStreams {
    type Item = Result<PartitionStream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(self.new.poll_recv(context));
        self.wake.notify_one();
        Poll::Ready(next)
    }
}

struct Driver {
    consumer: Consumer,
    new: mpsc::Sender<Result<PartitionStream>>,
    /// Notified when a stream has space, seeks or is dropped.
    wake: Arc<Notify>,
    /// When the streams of these partitions were dropped.
    dropped: BTreeMap<TopicPartition, Instant>,
}

impl Driver {
    async fn run(mut self, mut commands: mpsc::Receiver<Command>) -> Result<()> {
        loop {
            tokio::select! {
                command = commands.recv() => match command {
                    Some(Command::Commit(started)) => drop(started.send(self.start_commit().await)),
                    Some(Command::Pause(place, paused, done)) => drop(done.send(self.pause(&place, paused))),
                    Some(Command::TakeSkipped(done)) => drop(done.send(Ok(self.consumer.take_skipped()))),
                    Some(Command::Close(done)) => {
                        self.tend(Instant::now());
                        self.consumer.finish(done).await;
                        return Ok(());
                    }
                    None => return Ok(()),
                },
                () = self.turn() => {}
            }
        }
    }

    /// Starts a commit that includes the seeks of the streams.
    async fn start_commit(&mut self) -> Result<Ticket> {
        self.consumer.check_commit()?;
        self.consumer.report_loss()?;
        self.tend(Instant::now());
        let sought = self.consumer.finish_seeks().await;
        let ticket = self.consumer.start_commit()?;
        sought.and(Ok(ticket))
    }

    fn pause(&mut self, place: &TopicPartition, paused: bool) -> Result<()> {
        self.tend(Instant::now());
        if !paused {
            self.consumer.resume(&place.topic, place.partition);
            return Ok(());
        }
        // Takes back what the stream has not returned.
        self.consumer.forget(place);
        self.consumer.pause(&place.topic, place.partition);
        self.consumer.check_calls()
    }

    async fn turn(&mut self) {
        // A listener's panic has no poll to continue in, and leaves the consumer consistent.
        let served = AssertUnwindSafe(self.serve()).catch_unwind().await;
        let panicked = |_| Err(Error::Invalid("the consumer's rebalance listener panicked".into()));
        let Err(error) = served.unwrap_or_else(panicked) else { return };
        logging::warn!(%error, "the consumer failed; retrying");
        let _ = self.new.try_send(Err(error));
        self.consumer.note_poll(Instant::now());
        tokio::time::sleep(TICK).await;
    }

    async fn serve(&mut self) -> Result<()> {
        self.consumer.catch_up().await?;
        let now = Instant::now();
        self.dispatch();
        self.tend(now);
        let wake = self.consumer.drive(now).map_or(now + TICK, |wake| wake.min(now + TICK));
        tokio::select! {
            idled = self.consumer.idle(wake) => idled,
            () = self.wake.notified() => Ok(()),
        }
    }

    /// Passes buffered batches and errors on to the streams.
    fn dispatch(&mut self) {
        let consumer = &mut self.consumer;
        while let Some(batch) = consumer.take_front() {
            let assigned = consumer.assigned.get(&batch.place);
            let inlet = assigned.and_then(|assigned| assigned.inlet.as_ref());
            inlet.expect("only partitions with a stream have buffered batches").push(batch);
        }
        for (place, error) in std::mem::take(&mut consumer.errors) {
            if let Some(inlet) = consumer.assigned.get(&place).and_then(|it| it.inlet.as_ref()) {
                inlet.fail(error);
            }
        }
    }

    /// Creates missing streams, applies seeks and drops, and tells the group whether the application is alive.
    fn tend(&mut self, now: Instant) {
        let consumer = &mut self.consumer;
        self.dropped.retain(|_, at| now.duration_since(*at) < TICK);
        let (mode, is_subscribed) = (consumer.mode, consumer.is_subscribed());
        let committer = consumer.committer().ok().filter(|_| mode == CommitMode::Transactional);
        let (mut polled, mut seeks) = (now, Vec::new());
        for (place, assigned) in &mut consumer.assigned {
            if let Some(inlet) = &mut assigned.inlet {
                let status = inlet.status(now, assigned.paused);
                polled = polled.min(status.polled);
                if status.is_dropped || status.seek.is_some() {
                    seeks.push((place.clone(), status));
                }
            } else if !self.dropped.contains_key(place)
                && let Ok(permit) = self.new.try_reserve()
            {
                let transactional = committer.clone().map(|it| {
                    Transactional::new(it, is_subscribed, assigned.may_have_pending_commit)
                });
                let (inlet, stream) =
                    partition::new(place, &assigned.tracker, &self.wake, mode, transactional);
                // This stream may be dropped while its transaction is committing.
                (assigned.inlet, assigned.may_have_pending_commit) = (Some(inlet), true);
                permit.send(Ok(stream));
            }
        }
        consumer.note_poll(polled);
        for (place, status) in seeks {
            if let Some(target) = status.seek {
                consumer.move_to(&place, target);
            }
            if status.is_dropped {
                consumer.restart_stream(&place);
                self.dropped.insert(place, now);
            }
        }
    }
}

impl Consumer {
    /// Rewinds a partition whose stream was dropped to its first unprocessed record.
    fn restart_stream(&mut self, place: &TopicPartition) {
        self.forget(place);
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        assigned.inlet = None;
        let first = assigned.tracker.lock().committable(assigned.position);
        if first < assigned.position && assigned.start == Start::At {
            assigned.tracker.lock().hold(first, Instant::now());
            self.move_to(place, Target::Rewind(first));
        }
    }
}
