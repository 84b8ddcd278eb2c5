//! Writes the markers of a prepared transaction to the leaders of its partitions, then completes it.
//!
//! Each marker is retried until it is written or its partition is deleted. The work ends early only when this node is
//! deposed; the next coordinator starts it again.
//!
//! A late V1 marker would end the producer's next transaction. So every attempt carries the time of the Prepare, by which
//! the partition recognizes a repetition.
//!
//! Not here: batching by node (`server/coordinator/src/outbox.rs`).

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use jangbu_engine::batch::Marker;
use kafka_protocol::ResponseError;
use tokio::time::{sleep, timeout};

use super::Coordinator;
use super::driver::{Driver, Job};
use super::state::State;
use super::verify::{decode_result, encode_results};
use crate::outbox::{Item, Route, deposed};
use jangbu_base::protocol::proto::peer::{ErrorCodes, TransactionMarker, WriteMarkers};
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::{Broker, now_ms};
use jangbu_replication::peer::{Request, Response};

/// Markers of one transaction or request that are written at the same time.
const CONCURRENT_MAX: usize = 1024;
/// How long a leader waits for a marker to commit.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between attempts doubles from the first to the second.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(250));
/// A marker that keeps failing is logged once in so many attempts.
const WARN_EVERY: u64 = 240;

impl Item for TransactionMarker {
    /// Kafka's error code.
    type Reply = i32;
    const TIMEOUT: Duration = APPEND_TIMEOUT.saturating_mul(2);

    fn request(markers: Vec<Self>) -> Request {
        Request::WriteMarkers(WriteMarkers { markers })
    }

    fn replies(response: Response) -> Option<Vec<i32>> {
        let Response::ErrorCodes(results) = response else { return None };
        Some(results.codes)
    }
}

impl Coordinator {
    pub(super) async fn complete(self: Arc<Self>, job: Job) {
        tokio::select! {
            biased;
            () = job.deposed.cancelled() => {}
            () = self.write_markers(&job) => {}
        }
    }

    async fn write_markers(&self, job: &Job) {
        let transaction = &job.transaction;
        let marker = TransactionMarker {
            producer_id: transaction.producer.id,
            producer_epoch: transaction.producer.epoch.into(),
            coordinator_epoch: self.coordinator_epoch(job).await,
            commit: transaction.state == State::PrepareCommit,
            v2: transaction.is_v2,
            decided_ms: Some(transaction.updated_ms),
            ..TransactionMarker::default()
        };
        let mut writing = FuturesUnordered::new();
        for (topic, indexes) in transaction.partitions.topics() {
            for index in indexes {
                if writing.len() >= CONCURRENT_MAX {
                    writing.next().await;
                }
                writing.push(self.deliver(marker, topic, *index));
            }
        }
        while writing.next().await.is_some() {}
        let report =
            || self.shards.find(&job.id)?.act(|request| Driver::markers_written(request, job));
        while report().is_err() {
            sleep(BACKOFF.1).await;
        }
    }

    /// The leader epoch of the job's state machine.
    async fn coordinator_epoch(&self, job: &Job) -> i32 {
        loop {
            // Epochs only grow, and a state machine runs only in its own. So if it still runs, this was its epoch.
            let epoch = self.partition(&job.id).map(|partition| partition.epoch());
            let shard = self.shards.find(&job.id);
            let runs = shard.and_then(|shard| shard.act(|_| !job.deposed.is_cancelled()));
            if let (Some(epoch), Ok(true)) = (epoch, runs) {
                return epoch;
            }
            sleep(BACKOFF.1).await;
        }
    }

    /// Returns when the partition has the marker, or needs none.
    async fn deliver(&self, marker: TransactionMarker, topic: &str, index: i32) {
        let (producer_id, mut pause) = (marker.producer_id, BACKOFF.0);
        for attempt in 1_u64.. {
            let error = match self.attempt(marker, topic, index).await {
                Ok(()) => return,
                Err(ResponseError::InvalidProducerEpoch) => {
                    jangbu_log::warn!(
                        topic,
                        index,
                        producer_id,
                        "skipping a transaction marker: the partition has a newer producer epoch"
                    );
                    return;
                }
                Err(error) => error,
            };
            if attempt.is_multiple_of(WARN_EVERY) {
                jangbu_log::warn!(topic, index, producer_id, %error, "cannot write a transaction marker; retrying");
            }
            sleep(pause).await;
            pause = (2 * pause).min(BACKOFF.1);
        }
    }

    async fn attempt(
        &self,
        marker: TransactionMarker,
        topic: &str,
        index: i32,
    ) -> Result<(), ResponseError> {
        let (broker, moved) = (&self.broker, ResponseError::NotLeaderOrFollower);
        let find = || Some(broker.topic(topic)?.partition(index)?.group);
        if find().is_none() {
            // Metadata that lags would take a new partition for a deleted one.
            broker.controller.linearize().await.map_err(|_| ResponseError::NotController)?;
            if find().is_none() {
                return Ok(());
            }
        }
        let group = find().ok_or(moved)?;
        let leader = broker.leader_of(group).ok_or(ResponseError::LeaderNotAvailable)?;
        let marker = TransactionMarker { group: group.0, ..marker };
        if leader.broker == broker.id() {
            return append(broker, marker).await;
        }
        tokio::select! {
            biased;
            code = self.outbox.send(Route::to(leader.broker), marker) => code.map_or(Err(moved), decode_result),
            () = deposed(broker, group, leader) => Err(moved),
        }
    }
}

/// Serves the markers that the coordinators of another node have sent.
#[boxed]
pub async fn serve_markers(broker: &Broker, request: WriteMarkers) -> ErrorCodes {
    encode_results(&append_markers(broker, &request.markers).await)
}

/// Appends markers to partitions that this node leads. Returns the result of each, in order.
#[boxed]
pub async fn append_markers(
    broker: &Broker,
    markers: &[TransactionMarker],
) -> Vec<Result<(), ResponseError>> {
    let mut results = Vec::with_capacity(markers.len());
    for chunk in markers.chunks(CONCURRENT_MAX) {
        let mut appends = Vec::with_capacity(chunk.len());
        for marker in chunk {
            appends.push(append(broker, *marker));
        }
        results.extend(join_all(appends).await);
    }
    results
}

async fn append(broker: &Broker, sent: TransactionMarker) -> Result<(), ResponseError> {
    let producer_epoch = i16::try_from(sent.producer_epoch).ok();
    let producer_epoch = producer_epoch.filter(|epoch| *epoch >= 0 && sent.producer_id >= 0);
    let marker = Marker {
        producer_id: sent.producer_id,
        producer_epoch: producer_epoch.ok_or(ResponseError::InvalidRequest)?,
        coordinator_epoch: sent.coordinator_epoch,
        is_commit: sent.commit,
    };
    let partition = broker.replicas.get(PartitionId(sent.group));
    // Without a majority the append would only delay the other markers of its request.
    let partition = partition.filter(|partition| broker.hears_majority(partition));
    let partition = partition.ok_or(ResponseError::NotLeaderOrFollower)?;
    let appending = async {
        match sent.decided_ms {
            Some(decided_ms) => partition.append_decision(marker, sent.v2, decided_ms).await,
            None => partition.append_marker(marker, sent.v2, now_ms()).await,
        }
    };
    match timeout(APPEND_TIMEOUT, appending).await {
        Ok(appended) => appended.map_err(|error| partition_code(&error)),
        Err(_) => Err(ResponseError::RequestTimedOut),
    }
}
