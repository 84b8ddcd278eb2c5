//! Asks the coordinator, on whichever node it runs, whether a producer may write to partitions (KIP-890).
//!
//! Invariant: success means that the partition was in the producer's ongoing transaction at some time during the call.
//! Whether that transaction has ended since is for the partition to check when it appends.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep};

use super::{Coordinator, Operation, Outcome, Producer, REQUEST_TIMEOUT, check_id};
use crate::outbox::deposed;
use jangbu_base::protocol::proto::peer::{ErrorCodes, TransactionPartition, VerifyTransaction};
use jangbu_boxed::boxed;
use jangbu_replication::peer::{Request, Response};

/// How long a verification waits for a coordinator that is moving.
const RETRY_TIME: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Partitions in one request to the coordinator.
const PARTITIONS_MAX: usize = 1024;

type Results = Vec<Result<(), ResponseError>>;

/// The partitions to which a transactional producer wants to write.
#[derive(Debug, Clone)]
pub struct Verify {
    pub transactional_id: String,
    pub producer_id: i64,
    pub epoch: i16,
    pub partitions: Vec<(String, i32)>,
    /// Whether to add the partitions (transaction version 2) instead of checking that the producer has.
    pub adds: bool,
}

impl Coordinator {
    /// Returns the coordinator's result for each partition, in order: `TRANSACTION_ABORTABLE` for one that was not
    /// added, and `COORDINATOR_NOT_AVAILABLE` for every failure to reach the coordinator.
    #[boxed]
    pub async fn verify(self: &Arc<Self>, verify: Verify) -> Results {
        let mut results = Vec::with_capacity(verify.partitions.len());
        for chunk in verify.partitions.chunks(PARTITIONS_MAX) {
            let named = |(topic, index): &(String, i32)| TransactionPartition {
                topic: topic.clone(),
                index: *index,
            };
            let request = VerifyTransaction {
                transactional_id: verify.transactional_id.clone(),
                producer_id: verify.producer_id,
                producer_epoch: verify.epoch.into(),
                partitions: chunk.iter().map(named).collect(),
                add: verify.adds,
            };
            let verified = self.verify_with_retries(&request).await;
            results.extend(verified.unwrap_or_else(|error| vec![Err(error); chunk.len()]));
        }
        results
    }

    /// Serves the verification that another node has forwarded.
    #[boxed]
    pub async fn serve_verify(&self, request: VerifyTransaction) -> ErrorCodes {
        encode_results(&self.verify_here(&request).await)
    }

    async fn verify_with_retries(
        &self,
        request: &VerifyTransaction,
    ) -> Result<Results, ResponseError> {
        check_id(&request.transactional_id)?;
        let started = Instant::now();
        loop {
            let results = self.verify_at_leader(request).await;
            let is_complete = |results: &Results| {
                results.len() == request.partitions.len() && !results.iter().any(is_unavailable)
            };
            if let Some(results) = results.filter(is_complete) {
                return Ok(results);
            }
            if started.elapsed() >= RETRY_TIME || self.broker.draining.is_cancelled() {
                return Err(ResponseError::CoordinatorNotAvailable);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// `None` if the coordinator is unknown or does not respond.
    async fn verify_at_leader(&self, request: &VerifyTransaction) -> Option<Results> {
        let broker = &self.broker;
        let group = self.group(&request.transactional_id)?;
        let leader = broker.leader_of(group)?;
        if leader.broker == broker.id() {
            return Some(self.verify_here(request).await);
        }
        let request = Request::VerifyTransaction(request.clone());
        let call = broker.peers.forward(leader.broker, request, REQUEST_TIMEOUT);
        tokio::select! {
            biased;
            response = call => match response {
                Ok(Response::ErrorCodes(results)) => {
                    Some(results.codes.into_iter().map(decode_result).collect())
                }
                Ok(_) | Err(_) => None,
            },
            () = deposed(broker, group, leader) => None,
        }
    }

    async fn verify_here(&self, request: &VerifyTransaction) -> Results {
        let epoch = i16::try_from(request.producer_epoch).unwrap_or(-1);
        let producer = Producer { id: request.producer_id, epoch };
        let partitions = request.partitions.iter().map(|p| (p.topic.as_str(), p.index)).collect();
        let operation = if request.add {
            Operation::Add { producer, partitions, is_v2: true }
        } else {
            Operation::Verify { producer, partitions }
        };
        let outcome = self.call(&request.transactional_id, operation).await;
        request
            .partitions
            .iter()
            .map(|p| Outcome::of_partition(&outcome, &p.topic, p.index))
            .collect()
    }
}

impl Outcome {
    /// The result for one partition of an [`Operation::Add`] or [`Operation::Verify`].
    ///
    /// # Errors
    /// That of the operation, or `TRANSACTION_ABORTABLE` if the partition is not in the transaction.
    pub fn of_partition(
        outcome: &Result<Self, ResponseError>,
        topic: &str,
        index: i32,
    ) -> Result<(), ResponseError> {
        match outcome {
            Ok(Self::Missing(missing)) if !missing.contains(topic, index) => Ok(()),
            Ok(_) => Err(ResponseError::TransactionAbortable),
            Err(error) => Err(*error),
        }
    }
}

fn is_unavailable(result: &Result<(), ResponseError>) -> bool {
    matches!(
        result,
        Err(ResponseError::NotCoordinator
            | ResponseError::CoordinatorLoadInProgress
            | ResponseError::CoordinatorNotAvailable)
    )
}

pub(super) fn encode_results(results: &[Result<(), ResponseError>]) -> ErrorCodes {
    let code = |result: &Result<(), ResponseError>| result.err().map_or(0, |e| i32::from(e.code()));
    ErrorCodes { codes: results.iter().map(code).collect() }
}

pub(super) fn decode_result(code: i32) -> Result<(), ResponseError> {
    ResponseError::try_from_code(i16::try_from(code).unwrap_or(-1)).map_or(Ok(()), Err)
}
