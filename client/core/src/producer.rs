//! Writes records: batched per partition, and by default exactly once and in order.
//!
//! ```text
//! send ─► queue per partition ─► sender task ─► one Produce per broker, up to 5 in flight
//!  ▲        (queues.rs)           (sender.rs)                 │
//!  └─ waits while buffer is full      ◄── responses, retries ─┘
//! ```
//!
//! Invariants:
//! - Records of one partition are written in the order of their `send`, also through lost connections
//!   and restarted brokers: each batch has a sequence number, by which the broker recognises repeats. A producer that
//!   is not idempotent has none: what it sends again may be there twice, or behind what came later.
//! - Every record that `send` took gets exactly one result: its offset or an error.

mod acks;
mod config;
mod delivery;
mod gate;
mod outgoing;
mod queue;
mod queues;
mod request;
mod returning;
mod sender;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, SemaphorePermit, TryAcquireError};

use crate::batch::encoded_bytes_max;
use crate::cluster::{CURRENT, Cluster, Scope, Topic};
use crate::error::About;
use crate::{Client, Error, Record, Result};

pub use acks::Acks;
pub use config::ProducerConfig;
use delivery::Promise;
pub use delivery::{BatchDelivery, Delivered, DeliveredRange, Delivery};
use gate::Gate;
use queues::Queues;
pub use returning::{ReturningDelivery, SendError};
use sender::Sender;

/// A broker that creates a topic because it was asked about it still calls it unknown for a while.
const CREATION_WAIT: Duration = Duration::from_secs(5);

/// Bytes of records that are taken under one lock.
const CHUNK_BYTES: usize = 64 << 10;

/// What a producer has done so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Stats {
    /// Records acknowledged.
    pub records: u64,
    /// Batches acknowledged.
    pub batches: u64,
    /// Bytes of acknowledged batches on the wire.
    pub bytes: u64,
    /// Batches sent again.
    pub retries: u64,
    /// Records given up.
    pub failed: u64,
}

impl Stats {
    fn add(&mut self, more: Self) {
        self.records += more.records;
        self.batches += more.batches;
        self.bytes += more.bytes;
        self.retries += more.retries;
        self.failed += more.failed;
    }
}

/// Writes records. Clones share its queues.
///
/// When the last clone is dropped, what was taken is still sent, as long as the runtime lives;
/// [`Producer::close`] waits for that.
#[derive(Debug)]
pub struct Producer {
    shared: Arc<Shared>,
    last: Arc<Last>,
    /// How many failed records this handle's flushes have reported.
    reported: AtomicU64,
}

impl Clone for Producer {
    fn clone(&self) -> Self {
        let reported = AtomicU64::new(self.shared.reported.load(Ordering::Relaxed));
        Self { shared: Arc::clone(&self.shared), last: Arc::clone(&self.last), reported }
    }
}

/// Closes the producer with its last clone.
#[derive(Debug)]
struct Last(Arc<Shared>);

impl Drop for Last {
    fn drop(&mut self) {
        self.0.queues().begin_closing();
        self.0.wake.notify_one();
    }
}

#[derive(Debug)]
struct Shared {
    cluster: Arc<Cluster>,
    config: ProducerConfig,
    queues: Mutex<Queues>,
    /// Wakes the sender.
    wake: Notify,
    /// Wakes whoever flushes.
    settled: Notify,
    /// Bytes that may still be taken.
    budget: Semaphore,
    /// How many failed records any flush has reported.
    reported: AtomicU64,
}

fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("the buffer is at most u32::MAX")
}

impl Shared {
    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().expect("no code panics while it holds this lock")
    }
}

impl Producer {
    pub(crate) fn start(client: &Client, config: ProducerConfig) -> Self {
        Self::start_with(client, config, None)
    }

    fn start_with(client: &Client, config: ProducerConfig, gate: Option<Gate>) -> Self {
        let mut config = client.complete(config);
        config.idempotent &= config.acks == Acks::All;
        config.in_flight_max = config.in_flight_max.clamp(1, 5);
        config.buffer_bytes = config.buffer_bytes.min(u32::MAX as usize);
        let budget = Semaphore::new(config.buffer_bytes);
        let mut queues = Queues::new(config.clone());
        queues.gate = gate;
        let shared = Arc::new(Shared {
            cluster: Arc::clone(client.cluster()),
            queues: Mutex::new(queues),
            wake: Notify::new(),
            settled: Notify::new(),
            budget,
            reported: AtomicU64::new(0),
            config,
        });
        tokio::spawn(Sender::new(Arc::clone(&shared)).run());
        Self { last: Arc::new(Last(Arc::clone(&shared))), shared, reported: AtomicU64::new(0) }
    }

    /// Queues a record for the partition of its key, or for any partition if it has none. Waits while the buffer is full.
    /// Await the [`Delivery`] for the broker's acknowledgement; dropping it does not stop the record.
    ///
    /// If this future is dropped before it returns, the record is not sent.
    ///
    /// # Errors
    /// [`Error::RecordTooLarge`]; [`Error::UnknownTopic`] if the brokers neither have nor create it.
    pub async fn send(&self, topic: &str, record: Record) -> Result<Delivery> {
        self.send_to(topic, None, record).await
    }

    /// Like [`Producer::send`], to a partition of the caller's choice.
    ///
    /// # Errors
    /// Those of [`Producer::send`], and [`Error::UnknownPartition`].
    pub async fn send_to(
        &self,
        topic: &str,
        partition: Option<i32>,
        record: Record,
    ) -> Result<Delivery> {
        self.enqueue(topic, partition, &record).await
    }

    async fn enqueue(
        &self,
        topic: &str,
        partition: Option<i32>,
        record: &Record,
    ) -> Result<Delivery> {
        #[cfg(feature = "opentelemetry")]
        let record = &crate::trace::inject(std::slice::from_ref(record))[0];
        let bytes = self.judge(topic, partition, record)?;
        // The usual case takes the lock once: the topic is known, and the buffer has space.
        if self.shared.config.custom_partitioner.is_none()
            && let Ok(permit) = self.shared.budget.try_acquire_many(permits(bytes))
        {
            match self.push_one(topic, partition, record, permit) {
                Err(Error::UnknownTopic { .. } | Error::UnknownPartition { .. }) => {}
                pushed => return pushed,
            }
        }
        Box::pin(async {
            let count = self.learn(topic, partition).await?;
            let partition = self.choose(topic, partition, record, count)?;
            self.push_one(topic, partition, record, self.reserve(bytes).await?)
        })
        .await
    }

    fn push_one(
        &self,
        topic: &str,
        partition: Option<i32>,
        record: &Record,
        permit: SemaphorePermit<'_>,
    ) -> Result<Delivery> {
        let (mut delivery, one) = (None, std::slice::from_ref(record));
        let take = |promise: &Promise, at| delivery = Some(promise.delivery(at));
        self.push(topic, partition, one, permit, take)?;
        delivery.ok_or(Error::Closed)
    }

    /// Queues records, which keep `permit` until they are acknowledged or fail.
    fn push(
        &self,
        topic: &str,
        partition: Option<i32>,
        records: &[Record],
        permit: SemaphorePermit<'_>,
        take: impl FnMut(&Promise, i32),
    ) -> Result<()> {
        let wake =
            self.shared.queues().push(topic, partition, records, permit.num_permits(), take)?;
        permit.forget();
        if wake {
            self.shared.wake.notify_one();
        }
        Ok(())
    }

    /// The caller's partition, or else that of the custom partitioner. No lock is held while it runs.
    fn choose(
        &self,
        topic: &str,
        partition: Option<i32>,
        record: &Record,
        count: usize,
    ) -> Result<Option<i32>> {
        let (None, Some(custom)) = (partition, &self.shared.config.custom_partitioner) else {
            return Ok(partition);
        };
        let end = i32::try_from(count).expect("partition counts are i32");
        match (custom.0)(topic, record, end) {
            Some(partition) if !(0..end).contains(&partition) => {
                Err(Error::UnknownPartition { topic: topic.to_owned(), partition, count })
            }
            chosen => Ok(chosen),
        }
    }

    /// Queues many records at a fraction of the cost of sending each. Waits while the buffer is full.
    ///
    /// If this future is dropped before it returns, none of them is sent, unless together they exceed the whole buffer.
    ///
    /// ```no_run
    /// # async fn example(producer: jangbu_client::Producer) -> jangbu_client::Result<()> {
    /// use jangbu_client::Record;
    ///
    /// let lines = ["one", "two", "three"].map(Record::from_value);
    /// for part in producer.send_batch("lines", None, &lines).await?.await? {
    ///     println!("{} in partition {} from {:?}", part.count, part.partition, part.first_offset);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Producer::send_to`]. None of the records is taken if one is too large, or the topic or
    /// partition unknown.
    pub async fn send_batch(
        &self,
        topic: &str,
        partition: Option<i32>,
        records: &[Record],
    ) -> Result<BatchDelivery> {
        #[cfg(feature = "opentelemetry")]
        let records = &*crate::trace::inject(records);
        let mut total = 0_usize;
        for record in records {
            total = total.saturating_add(self.judge(topic, partition, record)?);
        }
        let count = self.learn(topic, partition).await?;
        // Runs of records with the same choice of partition.
        let mut runs = vec![(partition, records.len())];
        if partition.is_none() && self.shared.config.custom_partitioner.is_some() {
            let chosen = records.iter().map(|record| self.choose(topic, None, record, count));
            let chosen = chosen.collect::<Result<Vec<_>>>()?;
            runs = chosen.chunk_by(|a, b| a == b).map(|run| (run[0], run.len())).collect();
        }
        let fits = total <= self.shared.config.buffer_bytes;
        let mut reserved = self.reserve(if fits { total } else { 0 }).await?;
        let (mut all, mut later) = (BatchDelivery::default(), records);
        for (partition, length) in runs {
            let mut rest = later.split_off(..length).unwrap_or_default();
            while !rest.is_empty() {
                let (chunk, bytes) = self.chunk(rest);
                rest = &rest[chunk.len()..];
                let permit = match reserved.split(bytes) {
                    Some(permit) => permit,
                    None => self.reserve(bytes).await?,
                };
                self.push(topic, partition, chunk, permit, |promise, at| all.add(promise, at))?;
            }
        }
        Ok(all)
    }

    /// The first of `records`, which are taken under one lock, and what they may take.
    fn chunk<'a>(&self, records: &'a [Record]) -> (&'a [Record], usize) {
        let limit = CHUNK_BYTES.min(self.shared.config.buffer_bytes);
        let mut bytes = 0;
        for (count, record) in records.iter().enumerate() {
            let more = encoded_bytes_max(record);
            if count > 0 && bytes + more > limit {
                return (&records[..count], bytes.min(self.shared.config.buffer_bytes));
            }
            bytes += more;
        }
        (records, bytes.min(self.shared.config.buffer_bytes))
    }

    /// The most bytes a record may take, which is what is reserved for it.
    fn judge(&self, topic: &str, partition: Option<i32>, record: &Record) -> Result<usize> {
        let bytes = encoded_bytes_max(record);
        let limit = self.shared.config.record_bytes_max;
        if bytes > limit {
            let topic = topic.to_owned();
            return Err(Error::RecordTooLarge { topic, partition, bytes, limit });
        }
        Ok(bytes.min(self.shared.config.buffer_bytes))
    }

    /// Waits for space in the buffer.
    async fn reserve(&self, bytes: usize) -> Result<SemaphorePermit<'_>> {
        let (permits, budget) = (permits(bytes), &self.shared.budget);
        match budget.try_acquire_many(permits) {
            Err(TryAcquireError::NoPermits) => {
                budget.acquire_many(permits).await.map_err(|_| Error::Closed)
            }
            taken => taken.map_err(|_| Error::Closed),
        }
    }

    /// Makes sure that the topic's queues exist, and returns its partition count. A partition that is not known may have been
    /// added a moment ago.
    async fn learn(&self, topic: &str, partition: Option<i32>) -> Result<usize> {
        let count = self.shared.queues().partitions(topic);
        let is_known = count > 0;
        if is_known && partition.is_none_or(|at| usize::try_from(at).is_ok_and(|at| at < count)) {
            return Ok(count);
        }
        let cluster = &self.shared.cluster;
        let asked = tokio::time::Instant::now();
        let mut failures = 0;
        let known = loop {
            let error = match self.describe(topic, partition, is_known).await {
                Ok(known) => break known,
                Err(error) => error.asking(|| About::of("produce to", topic, partition)),
            };
            let patience = match error {
                Error::UnknownTopic { .. } if !is_known => CREATION_WAIT,
                _ if error.is_retriable() => cluster.config.request_timeout,
                _ => return Err(error),
            };
            if asked.elapsed() >= patience {
                return Err(error);
            }
            failures += 1;
            tokio::time::sleep(cluster.config.backoff(failures)).await;
        };
        self.shared.queues().learn(&known);
        Ok(known.partitions.len())
    }

    /// The topic's metadata, with `partition` if one is named. Only a topic that is new to the producer may be created.
    async fn describe(
        &self,
        topic: &str,
        partition: Option<i32>,
        is_known: bool,
    ) -> Result<Arc<Topic>> {
        let cluster = &self.shared.cluster;
        let scope = if is_known { Scope::Existing(topic) } else { Scope::OrCreate(topic) };
        // With an outdated partition count, keys would go to other partitions than every other producer's.
        let known = cluster.topic_within(scope, CURRENT).await?;
        match partition {
            Some(partition) => cluster.topic_with(topic, partition).await,
            None => Ok(known),
        }
    }

    /// Waits until every record taken before this call is acknowledged or has failed.
    ///
    /// # Errors
    /// That of the last record which has failed since the previous flush, whether or not its [`Delivery`] was awaited. Each
    /// clone reports a failure once, so give each task its own.
    pub async fn flush(&self) -> Result<()> {
        let reported = self.reported.load(Ordering::Relaxed);
        self.drain().await;
        let queues = self.shared.queues();
        let failed = queues.stats.failed;
        self.reported.fetch_max(failed, Ordering::Relaxed);
        self.shared.reported.fetch_max(failed, Ordering::Relaxed);
        queues.last_error.clone().filter(|_| failed > reported).map_or(Ok(()), Err)
    }

    /// [`Producer::flush`] for a caller that learns of failures otherwise.
    pub(crate) async fn drain(&self) {
        let target = self.shared.queues().flush();
        self.wait(target).await;
    }

    /// Takes no more records, here and in all clones, and waits until every record is acknowledged or has failed. The rest
    /// fail once none has been acknowledged for [`Config::close_timeout`](crate::Config::close_timeout). Check
    /// [`Stats::failed`], or call [`Producer::flush`] afterwards for the error.
    pub async fn close(&self) -> Stats {
        let timeout = self.shared.cluster.config.close_timeout;
        let target = self.shared.queues().close_within(timeout);
        self.wait(target).await;
        self.stats()
    }

    /// Waits until every batch older than `target` is completed.
    async fn wait(&self, target: u64) {
        self.shared.wake.notify_one();
        loop {
            let settled = self.shared.settled.notified();
            tokio::pin!(settled);
            settled.as_mut().enable();
            if self.shared.queues().settled(target) {
                return;
            }
            settled.await;
        }
    }

    /// What has been done so far.
    pub fn stats(&self) -> Stats {
        self.shared.queues().stats
    }
}
