//! Copies one partition while this node leads its mirror.
//!
//! Invariants:
//! - The log's end is the only cursor, so an attempt can stop anywhere.
//! - Each attempt first finds that end in the source's log, by its leader epoch and by its last batch.
//!
//! Not here: sharing a connection (`fetcher.rs`), what a batch means (`batches.rs`), writing it (`copier/append.rs`).

mod append;
mod schemas;

use std::sync::Arc;
use std::time::Duration;

use jangbu_base::protocol::proto::links::State;
use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use jangbu_engine::Offset;
use jangbu_engine::batch::Header;
use jangbu_panics::sync::Mutex;
use jangbu_replication::partition::{self, MirrorTail, Partition};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

pub(crate) use self::schemas::SchemaGate;
use crate::fetcher::{Fetched, Slot, Target};
use crate::follow::enforcement::SOURCE_SECURED;
use crate::layout::{self, Bound, Layout, Leader, Place, topic_name};
use crate::progress::Progress;
use crate::runner::Runner;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// A source must report a shorter log for this long, because a deposed leader may do so too.
const TRUNCATION_PATIENCE: Duration = Duration::from_secs(5);
/// A partition without a majority gives its memory back after this.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why an attempt ends.
#[derive(Debug)]
enum Stop {
    Retry(String),
    /// The source's log seems to end before the mirror's.
    Shorter(String),
    /// It does, or it has other records.
    Diverged(String),
    /// This cluster cannot store the next batch.
    Unsupported(String),
}

impl From<String> for Stop {
    fn from(reason: String) -> Self {
        Self::Retry(reason)
    }
}

impl From<partition::Error> for Stop {
    fn from(error: partition::Error) -> Self {
        Self::Retry(error.to_string())
    }
}

pub(crate) struct Copier {
    pub(crate) runner: Arc<Runner>,
    /// As it was when the copier started.
    pub(crate) topic: Arc<Topic>,
    pub(crate) generation: u32,
    pub(crate) place: Place,
    pub(crate) partition: Arc<Partition>,
    pub(crate) progress: Arc<Mutex<Progress>>,
}

/// One attempt.
struct Cursor {
    tail: MirrorTail,
    leader: Leader,
    /// The offset to fetch: below the tail for a probe, and above it if the source starts there.
    position: Offset,
    /// The last batch when the attempt began, if it could be read.
    last: Option<Header>,
}

impl Cursor {
    fn is_probing(&self) -> bool {
        self.position < self.tail.next()
    }
}

impl Copier {
    pub(crate) async fn run(self) {
        let (mut backoff, mut shorter_since) = (BACKOFF_MIN, None);
        loop {
            let deposed = CancellationToken::new();
            let stop = match deposed.run_until_cancelled(self.copy(&deposed)).await {
                Some(Err(stop)) => stop,
                None => Stop::Retry("the partition has a new leader on the source".to_owned()),
            };
            if self.progress.lock().is_verified() {
                (backoff, shorter_since) = (BACKOFF_MIN, None);
            }
            let mut is_lasting =
                || shorter_since.get_or_insert_with(Instant::now).elapsed() >= TRUNCATION_PATIENCE;
            let (reason, has_diverged) = match stop {
                Stop::Shorter(reason) if is_lasting() => (reason, Some(true)),
                Stop::Retry(reason) | Stop::Shorter(reason) => (reason, None),
                Stop::Diverged(reason) => (reason, Some(true)),
                Stop::Unsupported(reason) => (reason, Some(false)),
            };
            let (topic, partition) = &self.place;
            jangbu_log::debug!(topic, partition, reason, "mirroring was interrupted");
            self.progress.lock().disconnect(reason.clone());
            if let Some(has_diverged) = has_diverged {
                self.runner.fail(&self.topic, &reason, has_diverged).await;
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    async fn copy(&self, deposed: &CancellationToken) -> Result<std::convert::Infallible, Stop> {
        let (name, index) = &self.place;
        let layout = self.runner.layout(Instant::now()).await?;
        let id = layout.source_of(&self.topic).ok_or_else(|| layout::missing(name))?.id;
        let leader = layout.leader(name, *index)?;
        self.progress.lock().attempt = Some((leader.epoch, deposed.clone()));
        let mut cursor = self.resume(leader).await?;
        let checks_schemas = self.runner.checks_schemas().await;
        let target =
            Target { name: topic_name(name), id, index: *index, leader_epoch: leader.epoch };
        let mut slot = Slot::new(self.runner.fetcher(leader.broker).await?, target);
        let mut appended = None;
        loop {
            let commit = self.commit(cursor.tail.commit(), cursor.tail.next(), appended.take());
            let fetch = async { Ok(slot.fetch(cursor.position.0).await?) };
            let (mut fetched, ()) = tokio::try_join!(fetch, commit)?;
            if self.runner.is_paused() {
                // The runner stops its copiers only a moment later.
                return Err(Stop::Retry("the link is paused".to_owned()));
            }
            if fetched.is_guarded {
                // Its memory is released first, because that may take long.
                drop(fetched);
                self.runner.begin_enforcement().await?;
                return Err(Stop::Retry(SOURCE_SECURED.to_owned()));
            }
            if fetched.error_code == ResponseError::OffsetOutOfRange.code() {
                cursor.position = self.start_of_source(&layout, &cursor).await?;
                continue;
            }
            layout::check(fetched.error_code, &self.place)?;
            self.progress
                .lock()
                .fetched(fetched.high_watermark, fetched.at.unwrap_or_else(Instant::now));
            self.progress.lock().source_start = Some(fetched.log_start);
            let batches = self.split(&mut fetched, cursor.position)?;
            if checks_schemas {
                self.runner.await_schemas(&batches).await?;
            }
            let appending = self.append(&mut cursor, batches, fetched.high_watermark);
            let appending = timeout(3 * COMMIT_TIMEOUT, appending);
            appending.await.map_err(|_| partition::Error::Timeout)??;
            let mut progress = self.progress.lock();
            if !cursor.is_probing() {
                progress.connect(&slot.fetcher.contact);
            } else if fetched.high_watermark < cursor.tail.next().0 {
                progress.disconnect(self.shorter(fetched.high_watermark, cursor.tail.next()));
            }
            appended = Some(fetched);
        }
    }

    /// Waits for what was appended of `fetched`, and then follows the source's log start.
    async fn commit(
        &self,
        commit: partition::MirrorCommit,
        end: Offset,
        fetched: Option<Fetched>,
    ) -> Result<(), Stop> {
        timeout(COMMIT_TIMEOUT, commit.applied())
            .await
            .map_err(|_| partition::Error::Timeout)??;
        let Some(log_start) = fetched.map(|it| Offset(it.log_start).min(end)) else {
            return Ok(());
        };
        if self.progress.lock().is_verified() {
            follow_start(&self.runner, &self.partition, log_start).await?;
        }
        self.progress.lock().advance(end.0);
        Ok(())
    }

    async fn resume(&self, leader: Leader) -> Result<Cursor, Stop> {
        let tail = self.partition.begin_mirror(self.generation).await?;
        let end = tail.next();
        self.progress.lock().advance(end.0.min(self.partition.bounds().high_watermark.0));
        if self.partition.bounds().log_start >= end {
            return Ok(Cursor { tail, leader, position: end, last: None });
        }
        if let Some(epoch) = tail.source_epoch() {
            self.check_epoch(leader, epoch, end).await?;
        }
        let position = Offset(end.0 - 1);
        let batches = self.partition.read(position, 1).await.unwrap_or_default();
        let last = batches.first().and_then(|batch| Header::parse_stored(&batch.payload).ok());
        Ok(Cursor { tail, leader, position, last })
    }

    /// KIP-320.
    async fn check_epoch(&self, leader: Leader, epoch: i32, end: Offset) -> Result<(), Stop> {
        let partition = OffsetForLeaderPartition::default()
            .with_partition(self.place.1)
            .with_current_leader_epoch(leader.epoch)
            .with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default().with_topic(topic_name(&self.place.0));
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let response = self.runner.source().await?.epoch_ends(leader.broker, &request).await?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        let found = found.ok_or_else(|| "the source returned no leader epoch".to_owned())?;
        layout::check(found.error_code, &self.place)?;
        let (name, index) = &self.place;
        match found.end_offset {
            ..0 if leader.epoch < epoch => Err(Stop::Shorter(format!(
                "the source was truncated: {name}-{index} no longer has leader epoch {epoch}"
            ))),
            source_end @ 0.. if source_end < end.0 => {
                Err(Stop::Shorter(self.shorter(source_end, end)))
            }
            _ => Ok(()),
        }
    }

    /// Where to fetch after OFFSET_OUT_OF_RANGE.
    async fn start_of_source(&self, layout: &Layout, cursor: &Cursor) -> Result<Offset, Stop> {
        let (source, places) = (self.runner.source().await?, std::slice::from_ref(&self.place));
        let offset = async |bound| {
            layout.offsets(&*source, places, bound).await.into_values().next().unwrap_or(Ok(0))
        };
        let start = Offset(offset(Bound::Start).await?);
        if start > cursor.position {
            return Ok(start);
        }
        match offset(Bound::End).await? {
            end if end < cursor.tail.next().0 => {
                Err(Stop::Shorter(self.shorter(end, cursor.tail.next())))
            }
            _ => Err(Stop::Retry(format!(
                "offset {} is out of range on the source",
                cursor.position
            ))),
        }
    }

    fn shorter(&self, source_end: i64, end: Offset) -> String {
        let (name, index) = &self.place;
        format!(
            "the source was truncated: {name}-{index} agrees with it only below offset {source_end}, but ends at {end}"
        )
    }

    /// Records a loss that does not stop mirroring: the first of all, and the first that `is_expiry`.
    async fn warn(&self, warning: String, is_expiry: bool) -> Result<(), Stop> {
        let is_expiry = is_expiry && self.runner.is_upgraded();
        let is_new = self.runner.change_mirror(&self.topic, |mirror| {
            let is_new = mirror.warning.is_empty() || (is_expiry && !mirror.has_expired_records);
            (is_new && mirror.state() == State::Mirroring).then(|| {
                let separator = if mirror.warning.is_empty() { "" } else { "; " };
                mirror.warning = format!("{}{separator}{warning}", mirror.warning);
                mirror.has_expired_records |= is_expiry;
            })
        });
        if is_new.await? {
            jangbu_log::warn!(link = self.runner.link.name, "{warning}");
        }
        Ok(())
    }
}

/// Moves a mirror's log start to the source's, as far as the link's minimum retention allows.
pub(crate) async fn follow_start(
    runner: &Runner,
    partition: &Partition,
    mut start: Offset,
) -> Result<(), partition::Error> {
    let (own, kept_ms) = (partition.bounds().log_start, runner.link.spec.retention_min_ms);
    if start > own && kept_ms > 0 {
        start = start.min(partition.first_younger(kept_ms, now_ms()).await?);
    }
    if start > own {
        partition.delete_before(Some(start)).await?;
    }
    Ok(())
}
