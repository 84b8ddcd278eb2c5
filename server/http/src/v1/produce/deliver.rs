//! Takes batches to the leaders of their partitions, in rounds of one call per leader.
//!
//! Invariants:
//! - A batch is sent again only if it is certainly not in the log.
//! - A batch is not sent after an earlier one of its partition has failed in a way that its client would retry.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::append::{self, Append, Author, Failure, Outcome};
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use jangbu_ingest::batches::Batch;

/// How long after a request's start a round may begin.
const ROUNDS_TIME: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// What a call may take beyond the leader's own timeout.
const RELAY_TIME: Duration = Duration::from_secs(3);
/// A call takes no further batch beyond these.
const CALL_BYTES: usize = 4 << 20;
const CALL_BATCHES: usize = 256;

/// The batches for one leader in one round.
#[derive(Default)]
struct Call {
    /// Ascending indexes of batches.
    batches: Vec<usize>,
    bytes: usize,
}

/// How far a request has come.
struct Progress<'a> {
    batches: &'a [Batch],
    /// For each partition, the batches that are still to be sent.
    pending: Vec<Range<usize>>,
    /// The latest outcome of each batch.
    outcomes: Vec<Option<Outcome>>,
}

/// Writes `batches`, which are sorted by partition, and returns the outcome of each.
pub(super) async fn deliver(
    context: &Context,
    author: Author,
    topic: Uuid,
    batches: &[Batch],
) -> Vec<Outcome> {
    let (broker, deadline) = (&context.broker, Instant::now() + ROUNDS_TIME);
    let mut progress = Progress::new(batches);
    loop {
        let Some(current) = broker.topic_by_id(topic) else {
            return progress.finish(&ApiError::not_found("the topic was deleted"));
        };
        let calls = progress.plan(|partition| {
            let placed = current.partition(partition)?;
            broker.leader_of(placed.group).map(|leader| leader.broker)
        });
        let sending: Vec<_> = calls
            .iter()
            .map(|(node, call)| send(context, (author, topic), *node, batches, call))
            .collect();
        let mut has_advanced = false;
        for (call, outcomes) in calls.values().zip(join_all(sending).await) {
            has_advanced |= progress.record(call, outcomes);
        }
        if progress.is_done() || Instant::now() >= deadline || broker.draining.is_cancelled() {
            let text = "not written: the partition has no leader that accepted the record in time";
            return progress.finish(&ApiError::unavailable(text));
        }
        if !has_advanced {
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn send(
    context: &Context,
    (author, topic): (Author, Uuid),
    node: i32,
    batches: &[Batch],
    call: &Call,
) -> Vec<Outcome> {
    let chosen: Vec<(i32, Bytes)> = call
        .batches
        .iter()
        .map(|at| (batches[*at].partition, batches[*at].bytes.clone()))
        .collect();
    let result = if node == context.broker.id() {
        append::here(context.clone(), author, topic, chosen).await
    } else {
        let sizes = chosen.iter().map(|(partition, bytes)| (*partition, bytes.len())).collect();
        let payload = match chosen.as_slice() {
            [(_, only)] => only.clone(),
            all => all.iter().map(|(_, bytes)| &bytes[..]).collect::<Vec<_>>().concat().into(),
        };
        let (operation, timeout) =
            (Append { author, topic, batches: sizes }, append::TIMEOUT + RELAY_TIME);
        context.call(node, operation, payload, timeout).await.map(|(outcomes, _)| outcomes)
    };
    let error = match result {
        Ok(outcomes) if outcomes.len() == call.batches.len() => return outcomes,
        Ok(_) => ApiError::internal(format!("broker {node} sent a malformed response")).in_doubt(),
        Err(error) => error,
    };
    vec![Err(error.into()); call.batches.len()]
}

impl<'a> Progress<'a> {
    fn new(batches: &'a [Batch]) -> Self {
        let mut end = 0;
        let pending = batches.chunk_by(|a, b| a.partition == b.partition).map(|partition| {
            end += partition.len();
            end - partition.len()..end
        });
        Self { batches, pending: pending.collect(), outcomes: vec![None; batches.len()] }
    }

    fn is_done(&self) -> bool {
        self.pending.iter().all(Range::is_empty)
    }

    fn plan(&self, leader_of: impl Fn(i32) -> Option<i32>) -> BTreeMap<i32, Call> {
        let mut calls = BTreeMap::<i32, Call>::new();
        for pending in self.pending.iter().filter(|pending| pending.start < pending.end) {
            let Some(leader) = leader_of(self.batches[pending.start].partition) else { continue };
            let call = calls.entry(leader).or_default();
            for at in pending.clone() {
                if call.bytes >= CALL_BYTES || call.batches.len() >= CALL_BATCHES {
                    break;
                }
                call.batches.push(at);
                call.bytes += self.batches[at].bytes.len();
            }
        }
        calls
    }

    /// Takes the outcomes of a call, and returns whether any batch is settled by them.
    fn record(&mut self, call: &Call, outcomes: Vec<Outcome>) -> bool {
        let mut has_advanced = false;
        for (at, outcome) in call.batches.iter().copied().zip(outcomes) {
            let partition = self.pending.partition_point(|pending| pending.end <= at);
            let pending = &mut self.pending[partition];
            let is_transient = outcome.as_ref().is_err_and(Failure::is_transient);
            let is_settled = outcome.as_ref().err().is_none_or(Failure::is_final);
            if is_settled && pending.start == at {
                pending.start += 1;
            } else if !is_transient {
                self.outcomes[at + 1..pending.end].fill(Some(Err(Failure::skipped())));
                pending.start = pending.end;
            }
            has_advanced |= !is_transient;
            self.outcomes[at] = Some(outcome);
        }
        has_advanced
    }

    fn finish(self, unsent: &ApiError) -> Vec<Outcome> {
        let unsent = || Err(unsent.clone().into());
        self.outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(unsent)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batches(partitions: &[i32], bytes: usize) -> Vec<Batch> {
        let bytes = Bytes::from(vec![0; bytes]);
        let batch =
            |partition: &i32| Batch { partition: *partition, records: 0..0, bytes: bytes.clone() };
        partitions.iter().map(batch).collect()
    }

    /// Responds to the next round, in which one node leads every partition, and returns what the one after it sends.
    fn respond(progress: &mut Progress<'_>, outcomes: Vec<Outcome>) -> Vec<usize> {
        let call = progress.plan(|_| Some(1)).remove(&1).unwrap();
        assert_eq!(call.batches.len(), outcomes.len());
        progress.record(&call, outcomes);
        progress.plan(|_| Some(1)).remove(&1).unwrap_or_default().batches
    }

    #[test]
    fn a_partition_resumes_at_its_first_unwritten_batch_unless_one_is_in_doubt() {
        let failed = |error: ApiError| Err(Failure::from(error));
        let moved = || failed(ApiError::unavailable("moved"));
        let invalid = failed(ApiError::invalid_record("no key"));
        let lost = failed(ApiError::unavailable("lost").in_doubt());
        let batches = batches(&[0, 0, 0, 0, 1, 1], 1);
        let mut progress = Progress::new(&batches);
        let first = vec![Ok(0), invalid, moved(), Err(Failure::skipped()), lost, moved()];
        assert_eq!(respond(&mut progress, first), [2, 3]);
        assert!(respond(&mut progress, vec![Ok(1), Ok(2)]).is_empty());
        let outcomes = progress.finish(&ApiError::unavailable("unsent")).into_iter();
        let statuses: Vec<_> = outcomes.map(|o| o.map_err(|f| f.error.status().as_u16())).collect();
        assert_eq!(statuses, [Ok(0), Err(422), Ok(1), Ok(2), Err(504), Err(503)]);
    }

    #[test]
    fn a_call_is_bounded_and_the_rest_follows_in_order() {
        let batches = batches(&[0, 0, 0, 1], CALL_BYTES / 2);
        let mut progress = Progress::new(&batches);
        assert_eq!(respond(&mut progress, vec![Ok(0), Ok(1)]), [2, 3]);
        assert!(progress.plan(|_| None).is_empty() && !progress.is_done());
    }
}
