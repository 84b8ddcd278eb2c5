//! The queues of a transactional producer, driven without a broker.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Addition, Gate, Session};
use crate::batch::Identity;
use crate::cluster::{BrokerId, Topic};
use crate::producer::outgoing::Outcome;
use crate::producer::queue::{BatchResponse, Lease, Limits};
use crate::producer::queues::Queues;
use crate::transaction::Coordinator;
use crate::{Client, Error, ErrorCode, ProducerConfig, Record, TransactionProtocol};

fn queues(protocol: TransactionProtocol) -> Queues {
    let coordinator = Arc::new(Coordinator::of_transaction(Client::alone().cluster(), "id"));
    let lease = Lease { identity: Identity { producer_id: 7, epoch: 0 }, generation: 1 };
    let mut queues = Queues::new(ProducerConfig::default());
    queues.gate = Some(Gate::new(Session { coordinator, protocol }, lease));
    queues.learn(&Topic::of("t", &[Some(BrokerId(1)); 2]));
    queues
}

fn gate(queues: &mut Queues) -> &mut Gate {
    queues.gate.as_mut().unwrap()
}

fn push(queues: &mut Queues, partition: i32) {
    let record = [Record::new(None::<&str>, "value")];
    queues.push("t", Some(partition), &record, 100, |_, _| {}).unwrap();
}

/// Sends a record to partition 0 and files the response. Returns the batch's epoch and sequence.
fn exchange(queues: &mut Queues, response: BatchResponse) -> (u8, u8) {
    push(queues, 0);
    let (lease, mut outcome) = (gate(queues).admit(0).unwrap(), Outcome::default());
    let taken = queues.take(0, BrokerId(1), lease, &mut outcome).unwrap();
    let delivery_timeout = Duration::from_secs(3600);
    let limits = Limits { now: Instant::now(), delivery_timeout, backoff: &|_| Duration::ZERO };
    queues.file_response(0, taken.id, response, &limits, &mut outcome);
    let bytes = taken.batch.into_bytes();
    (bytes[52], bytes[56])
}

#[test]
fn in_v1_a_batch_waits_until_its_partition_is_added() {
    let (mut queues, now) = (queues(TransactionProtocol::V1), Instant::now());
    push(&mut queues, 1);
    assert!(gate(&mut queues).admit(1).is_none());
    assert!(matches!(queues.next_addition(now), Addition::Now(_, places) if places.len() == 1));
    assert!(!queues.settled(0), "an abort must not overtake the request");

    let concurrent = Error::refused("add", ErrorCode::ConcurrentTransactions);
    gate(&mut queues).added(Err(concurrent), now);
    let Addition::At(later) = queues.next_addition(now) else { panic!("no pause") };
    assert!(matches!(queues.next_addition(later), Addition::Now(..)));
    gate(&mut queues).added(Ok(()), later);
    assert!(gate(&mut queues).admit(1).is_some() && gate(&mut queues).admit(0).is_none());

    queues.reset(None, &mut Outcome::default());
    assert!(gate(&mut queues).admit(1).is_none(), "each transaction adds it again");
}

#[test]
fn a_sequence_error_fails_the_transaction_and_drops_what_was_not_sent() {
    let mut queues = queues(TransactionProtocol::V2);
    push(&mut queues, 1);
    let code = ErrorCode::OutOfOrderSequenceNumber;
    exchange(&mut queues, BatchResponse::OutOfOrder(Error::refused("produce", code)));
    assert_eq!(gate(&mut queues).failure.as_ref().and_then(Error::code), Some(code));
    assert!(gate(&mut queues).admit(1).is_none());

    let (target, mut outcome) = (queues.flush(), Outcome::default());
    queues.discard(&mut outcome);
    assert_eq!((outcome.reports[0].stats.failed, queues.settled(target)), (1, true));
    queues.reset(Some(Identity { producer_id: 7, epoch: 1 }), &mut outcome);
    assert_eq!(exchange(&mut queues, BatchResponse::Acknowledged(Some(0))), (1, 0));
}

#[test]
fn sequences_continue_over_transactions_until_the_epoch_changes() {
    let mut queues = queues(TransactionProtocol::V2);
    let mut sent = Vec::new();
    for next in [None, Some(Identity { producer_id: 7, epoch: 1 }), None] {
        sent.push(exchange(&mut queues, BatchResponse::Acknowledged(Some(0))));
        queues.reset(next, &mut Outcome::default());
    }
    assert_eq!(sent, [(0, 0), (0, 1), (1, 0)]);
}
