//! Turns queued writes into record batches and appends them.
//!
//! Consecutive plain writes share a batch. A transactional write gets its own, because a batch has one producer. All
//! batches are proposed before the first is awaited, so that concurrent transactions share a sync.
//!
//! Invariants:
//! - Batches reach the log in order. When one fails, so do those behind it.
//! - The exception is a transactional batch that the partition refuses, which fails alone.

use std::time::Duration;

use jangbu_engine::Offset;
use jangbu_engine::batch::Header;
use kafka_protocol::ResponseError;

use super::batch::{self, Pair};
use super::queue::Queued;
use super::shard::Shard;
use super::{Error, StateMachine, tail};
use jangbu_base::resources::disk::Grant;
use jangbu_broker::error_codes::partition_code;
use jangbu_replication::partition::{self, Appended, Appending};
use jangbu_replication::producers::Refused;

/// `offsets.commit.timeout.ms`: how long a write may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How much of that it may wait for compaction to free disk space.
const SPACE_TIMEOUT: Duration = Duration::from_secs(4);

/// Why a write did not succeed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Failure {
    Runtime(Error),
    /// The partition refused the producer. Nothing was stored.
    Refused(ResponseError),
}

/// The result of proposing one batch.
enum Proposal {
    /// Its writes have no records.
    Empty,
    InFlight(Appending),
    Failed(Failure),
}

/// Appends the writes and waits until the table has them. Returns one result for each write.
pub(super) async fn store<M: StateMachine>(
    shard: &Shard<M>,
    epoch: i32,
    writes: &[Queued<M>],
) -> Vec<Result<(), Failure>> {
    let batches: Vec<&[Queued<M>]> =
        writes.chunk_by(|a, b| a.transaction.is_none() && b.transaction.is_none()).collect();
    let mut results = Vec::with_capacity(writes.len());
    let storing = store_batches(shard, epoch, &batches, &mut results);
    let ended = tokio::select! {
        stored = tokio::time::timeout(TIMEOUT, storing) => stored.unwrap_or(Err(Error::Timeout)),
        () = shard.ended.cancelled() => Err(Error::NotLeader),
    };
    assert!(
        ended.is_err() || results.len() == writes.len(),
        "a write is reported as stored only after its batch is"
    );
    results.resize(writes.len(), ended.map_err(Failure::Runtime));
    results
}

/// Pushes the results of the writes in order, up to the first runtime error, which it returns.
async fn store_batches<M: StateMachine>(
    shard: &Shard<M>,
    epoch: i32,
    mut batches: &[&[Queued<M>]],
    results: &mut Vec<Result<(), Failure>>,
) -> Result<(), Error> {
    while !batches.is_empty() {
        let proposals = propose(shard, epoch, batches).await;
        let (proposed, rest) = batches.split_at(proposals.len());
        for (writes, proposal) in proposed.iter().zip(proposals) {
            let result = match proposal {
                Proposal::Empty => Ok(()),
                Proposal::InFlight(appending) => {
                    apply(shard, writes, appending).await?;
                    Ok(())
                }
                Proposal::Failed(Failure::Runtime(error)) => return Err(error),
                Proposal::Failed(refused) => Err(refused),
            };
            results.extend(std::iter::repeat_n(result, writes.len()));
        }
        batches = rest;
    }
    Ok(())
}

/// Proposes a non-empty prefix of `batches` such that each is stored only if those before it are.
async fn propose<M: StateMachine>(
    shard: &Shard<M>,
    epoch: i32,
    batches: &[&[Queued<M>]],
) -> Vec<Proposal> {
    let (mut proposals, mut after) = (Vec::with_capacity(batches.len()), None);
    for writes in batches {
        let pairs = pairs(writes);
        if pairs.is_empty() {
            proposals.push(Proposal::Empty);
            continue;
        }
        let transaction = writes.first().and_then(|queued| queued.transaction);
        let producer = transaction.map(|write| (write.producer_id, write.producer_epoch));
        let batch = batch::encode(&pairs, producer, shard.now().wall_ms);
        let (header, _grant) = match admit(shard, &batch).await {
            Ok(admitted) => admitted,
            Err(error) => {
                proposals.push(Proposal::Failed(Failure::Runtime(error)));
                break;
            }
        };
        let guard = transaction.and_then(|write| write.guard);
        match shard.partition.append_guarded(epoch, after, guard, batch, &header).await {
            Ok(appending) => {
                after = Some(appending.round());
                proposals.push(Proposal::InFlight(appending));
            }
            // It was not proposed. It can be once the earlier batches are known to be stored.
            Err(partition::Error::Interrupted) if after.is_some() => break,
            Err(error @ partition::Error::Refused(_)) if transaction.is_some() => {
                proposals.push(Proposal::Failed(Failure::Refused(refusal(&error))));
            }
            Err(error) => {
                proposals.push(Proposal::Failed(Failure::Runtime(failure(&error))));
                break;
            }
        }
    }
    proposals
}

fn pairs<M: StateMachine>(writes: &[Queued<M>]) -> Vec<&Pair> {
    writes.iter().flat_map(|queued| &queued.pairs).collect()
}

async fn admit<M: StateMachine>(shard: &Shard<M>, batch: &[u8]) -> Result<(Header, Grant), Error> {
    let header = Header::parse(batch).map_err(|_| Error::Unencodable)?;
    let disk = &shard.broker.disk;
    match disk.admit_coordinator(disk.cost_of(batch, true), SPACE_TIMEOUT).await {
        Ok(grant) => Ok((header, grant)),
        Err(cause) => {
            disk.refuse(M::TOPIC.name, cause);
            Err(Error::DiskFull)
        }
    }
}

/// Waits until the batch of `writes` is committed and in the table.
async fn apply<M: StateMachine>(
    shard: &Shard<M>,
    writes: &[Queued<M>],
    appending: Appending,
) -> Result<(), Error> {
    let Appended { offset, .. } = appending.appended().await.map_err(|error| failure(&error))?;
    let producer_id = writes.first().and_then(|queued| Some(queued.transaction?.producer_id));
    let written = pairs(writes);
    if tail::take_written(shard, offset, producer_id, &written) {
        return Ok(());
    }
    let count = i64::try_from(written.len()).map_err(|_| Error::Unencodable)?;
    shard.wait_for(Offset(offset.0 + count)).await
}

fn refusal(error: &partition::Error) -> ResponseError {
    match error {
        // A marker arrived after the verification, but it may be a duplicate. A retry is verified again.
        partition::Error::Refused(Refused::Unverified { .. }) => {
            ResponseError::CoordinatorLoadInProgress
        }
        _ => partition_code(error),
    }
}

fn failure(error: &partition::Error) -> Error {
    match error {
        partition::Error::Timeout => Error::Timeout,
        _ => Error::NotLeader,
    }
}
