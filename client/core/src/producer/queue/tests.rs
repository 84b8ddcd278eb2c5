//! The way of batches through a queue, step by step: order, sequences, gaps and deadlines.

use bytes::BytesMut;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use kafka_protocol::records::RecordBatchDecoder;
use proptest::prelude::{Strategy, any, proptest};

use super::{BatchResponse, Gap, Lease, Limits, Queue};
use crate::batch::Identity;
use crate::producer::outgoing::{Batch, Outcome, Taken};
use crate::producer::{Delivered, Delivery, ProducerConfig};
use crate::{Error, ErrorCode, Record, Result};

const TIMEOUT: Duration = Duration::from_secs(120);

fn lease(generation: u64) -> Lease {
    let producer_id = i64::try_from(generation).unwrap() * 100;
    Lease { identity: Identity { producer_id, epoch: 0 }, generation }
}

fn refusal(code: ErrorCode) -> Error {
    Error::refused("produce", code)
}

fn lost(in_doubt: bool) -> BatchResponse {
    BatchResponse::TryAgain { error: refusal(ErrorCode::NetworkException), in_doubt }
}

fn out_of_order() -> BatchResponse {
    BatchResponse::OutOfOrder(refusal(ErrorCode::OutOfOrderSequenceNumber))
}

/// A queue, driven as the sender drives it.
struct Driver {
    queue: Queue,
    waiters: Vec<Delivery>,
    outcome: Outcome,
    now: Instant,
    generation: u64,
}

impl Driver {
    /// A queue with `batches` of one record each.
    fn new(batches: u64) -> Self {
        let (queue, now) = (Queue::new(Arc::from("t"), 0), Instant::now());
        let (waiters, outcome) = (Vec::new(), Outcome::default());
        let mut driver = Self { queue, waiters, outcome, now, generation: 1 };
        (0..batches).for_each(|id| driver.push(id, 1));
        driver
    }

    /// Adds a batch of so many records.
    fn push(&mut self, id: u64, records: usize) {
        let mut batch = Batch::new(id, BytesMut::new());
        for _ in 0..records {
            let record = Record::new(None::<&str>, id.to_string());
            let (promise, index) = batch.push(&record, 10, 0);
            self.waiters.push(promise.delivery(index));
        }
        self.queue.open = Some(batch);
        self.queue.seal();
        self.now = Instant::now();
    }

    /// A queue whose first batch, of one more than `batches`, has been acknowledged.
    fn proven(batches: u64) -> Self {
        let mut driver = Self::new(batches + 1);
        assert_eq!(driver.take().unwrap().sequence, 0);
        assert_eq!(driver.take(), None, "the first batch goes alone");
        driver.respond(0, BatchResponse::Acknowledged(Some(69)));
        driver
    }

    fn take(&mut self) -> Option<Sent> {
        if self.queue.is_blocked() {
            return None;
        }
        self.queue.settle();
        while !self.queue.adopt(lease(self.generation)) {
            self.generation += 1;
        }
        let taken = self.queue.take(&ProducerConfig::default(), &mut self.outcome)?;
        Some(Sent::read(taken))
    }

    fn respond(&mut self, id: u64, response: BatchResponse) {
        let at = self.queue.in_flight.iter().position(|batch| batch.id == id).unwrap();
        let batch = self.queue.in_flight.remove(at);
        let backoff = |_| Duration::ZERO;
        let limits = Limits { now: self.now, delivery_timeout: TIMEOUT, backoff: &backoff };
        self.queue.file(batch, response, &limits, &mut self.outcome);
        if self.queue.in_flight.is_empty() {
            self.queue.close_gap(TIMEOUT, &mut self.outcome);
        }
    }

    fn result(&mut self, id: usize) -> Option<Result<Delivered>> {
        let mut context = Context::from_waker(Waker::noop());
        match Pin::new(&mut self.waiters[id]).poll(&mut context) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }
}

/// A batch as the broker sees it.
#[derive(Debug, PartialEq, Eq, Clone, Copy)]
struct Sent {
    id: u64,
    producer_id: i64,
    sequence: i32,
}

impl Sent {
    fn read(taken: Taken) -> Self {
        let Taken { id, batch, .. } = taken;
        let set = RecordBatchDecoder::decode(&mut batch.into_bytes()).unwrap();
        let first = &set.records[0];
        Self { id, producer_id: first.producer_id, sequence: first.sequence }
    }
}

#[test]
fn a_failed_batch_and_those_behind_it_are_sent_again_in_order_with_their_sequences() {
    let mut driver = Driver::proven(3);
    let first: Vec<Sent> = (0..3).map(|_| driver.take().unwrap()).collect();
    driver.respond(1, lost(true));
    assert_eq!(driver.take(), None, "two responses are still to come");
    driver.respond(3, out_of_order());
    driver.respond(2, out_of_order());
    let again: Vec<Sent> = (0..3).map(|_| driver.take().unwrap()).collect();
    assert_eq!(first, again);
    for id in 1..4 {
        driver.respond(id, BatchResponse::Acknowledged(Some(69 + i64::try_from(id).unwrap())));
    }
    assert_eq!(driver.result(3).unwrap().unwrap(), Delivered { partition: 0, offset: Some(72) });
    assert_eq!((driver.outcome.delivered, driver.outcome.released), (4, 40));
}

#[test]
fn batches_follow_each_other_without_waiting_for_responses_once_the_first_is_acknowledged() {
    let mut driver = Driver::new(4);
    driver.take().unwrap();
    assert!(!driver.queue.has_next());
    driver.respond(0, BatchResponse::Acknowledged(Some(69)));
    let follows =
        (1..4).map(|id| (driver.take().unwrap().id, driver.queue.has_next()) == (id, id < 3));
    assert!(follows.collect::<Vec<_>>().iter().all(|follows| *follows));
}

#[test]
fn after_a_refused_batch_the_rest_starts_again_under_a_new_identity() {
    let mut driver = Driver::proven(3);
    driver.take().unwrap();
    driver.take().unwrap();
    driver.respond(1, BatchResponse::Refused(refusal(ErrorCode::MessageTooLarge)));
    assert_eq!(driver.take(), None, "batch 2 needs its response first");
    driver.respond(2, out_of_order());
    assert!(driver.result(1).unwrap().is_err());
    assert_eq!(driver.take(), Some(Sent { id: 2, producer_id: 200, sequence: 0 }));
    driver.respond(2, BatchResponse::Acknowledged(Some(70)));
    assert_eq!(driver.take(), Some(Sent { id: 3, producer_id: 200, sequence: 1 }));
}

#[test]
fn a_batch_that_is_too_large_is_sent_in_parts_before_what_follows_it() {
    let too_large = || BatchResponse::TooLarge(refusal(ErrorCode::MessageTooLarge));
    let mut driver = Driver::proven(0);
    driver.push(1, 4);
    driver.push(2, 1);
    let sent = |id, producer_id, sequence| Some(Sent { id, producer_id, sequence });
    assert_eq!((driver.take(), driver.take()), (sent(1, 100, 1), sent(2, 100, 5)));
    driver.respond(1, too_large());
    driver.respond(2, out_of_order());
    assert_eq!((driver.take(), driver.take()), (sent(1, 100, 1), None), "half of it");
    driver.respond(1, BatchResponse::Acknowledged(Some(70)));
    assert_eq!((driver.take(), driver.take()), (sent(1, 100, 3), None), "the other half");
    driver.respond(1, too_large());
    assert_eq!((driver.take(), driver.take()), (sent(1, 100, 3), None), "its first record");
    driver.respond(1, too_large());
    assert_eq!((driver.take(), driver.take()), (sent(1, 200, 0), None), "its last record");
    driver.respond(1, BatchResponse::Acknowledged(Some(72)));
    assert_eq!(driver.take(), sent(2, 200, 1));
    let mut offset = |record| driver.result(record).unwrap().map(|delivered| delivered.offset);
    assert_eq!((offset(1).unwrap(), offset(2).unwrap()), (Some(70), Some(71)));
    assert_eq!(offset(3).unwrap_err().code(), Some(ErrorCode::MessageTooLarge));
    assert_eq!(offset(4).unwrap(), Some(72));
    assert_eq!((driver.outcome.delivered, driver.outcome.failed), (4, 1));
}

#[test]
fn a_batch_of_a_request_that_was_too_large_is_sent_again_whole_and_in_order() {
    let mut driver = Driver::proven(0);
    driver.push(1, 4);
    driver.push(2, 1);
    let first = (driver.take(), driver.take());
    driver.respond(1, BatchResponse::RequestTooLarge(refusal(ErrorCode::MessageTooLarge)));
    assert_eq!(driver.take(), None, "batch 2 needs its response first");
    driver.respond(2, out_of_order());
    assert_eq!((driver.take(), driver.take()), first);
    assert_eq!(driver.outcome.failed, 0);
}

#[test]
fn a_batch_that_may_be_in_the_log_is_never_sent_under_another_identity() {
    let mut driver = Driver::proven(3);
    for _ in 0..2 {
        driver.take().unwrap();
    }
    driver.respond(2, lost(true));
    driver.now += TIMEOUT;
    driver.respond(1, lost(true));
    for id in 1..3 {
        let error = driver.result(id).unwrap().unwrap_err();
        assert!(matches!(error, Error::Undelivered { in_doubt: true, .. }), "{error}");
    }
    assert_eq!(driver.take(), Some(Sent { id: 3, producer_id: 200, sequence: 0 }));
}

#[test]
fn the_refusal_of_a_later_batch_does_not_clear_the_doubt_about_an_earlier_one() {
    let mut driver = Driver::proven(3);
    for _ in 0..3 {
        driver.take().unwrap();
    }
    driver.respond(1, lost(true));
    driver.respond(2, BatchResponse::Refused(refusal(ErrorCode::InvalidRecord)));
    driver.respond(3, lost(true));
    let error = driver.result(1).unwrap().unwrap_err();
    assert!(matches!(error, Error::Undelivered { in_doubt: true, .. }), "{error}");
    assert_eq!(driver.take(), Some(Sent { id: 3, producer_id: 200, sequence: 0 }));
}

#[test]
fn a_batch_that_was_overtaken_is_given_up_rather_than_written_too_late() {
    let mut driver = Driver::proven(2);
    driver.take().unwrap();
    driver.take().unwrap();
    driver.respond(1, lost(false));
    driver.respond(2, BatchResponse::Acknowledged(Some(70)));
    driver.take().unwrap();
    driver.respond(1, out_of_order());
    assert!(driver.result(1).unwrap().is_err());
}

#[test]
fn a_broker_that_forgot_the_producer_gets_a_new_identity_unless_a_repeat_is_possible() {
    let mut driver = Driver::new(1);
    driver.take().unwrap();
    driver.respond(0, out_of_order());
    assert_eq!(driver.take(), Some(Sent { id: 0, producer_id: 200, sequence: 0 }));
    driver.respond(0, lost(true));
    driver.take().unwrap();
    driver.respond(0, out_of_order());
    assert!(driver.result(0).unwrap().is_err(), "it may be in the log already");
}

#[test]
fn what_was_never_sent_is_given_up_at_its_deadline_without_a_gap() {
    let mut driver = Driver::new(2);
    let now = driver.now + TIMEOUT + Duration::from_secs(1);
    let backoff = |_| Duration::ZERO;
    let limits = Limits { now, delivery_timeout: TIMEOUT, backoff: &backoff };
    driver.queue.expire(&limits, &mut driver.outcome);
    let error = driver.result(0).unwrap().unwrap_err();
    assert!(matches!(error, Error::Undelivered { in_doubt: false, .. }), "{error}");
    assert!(error.is_retriable());
    assert_eq!(driver.queue.gap, None::<Gap>);
    assert_eq!(driver.outcome.failed, 2);
}

#[test]
fn whoever_waits_is_told_how_the_last_attempt_ended() {
    let mut driver = Driver::new(1);
    for code in [ErrorCode::NotLeaderOrFollower, ErrorCode::NotEnoughReplicas] {
        assert!(driver.result(0).is_none());
        driver.take().unwrap();
        driver.now += TIMEOUT / 2;
        driver.respond(0, BatchResponse::TryAgain { error: refusal(code), in_doubt: false });
    }
    let error = driver.result(0).unwrap().unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::NotEnoughReplicas), "{error}");
}

#[test]
fn without_an_identity_a_batch_that_is_given_up_holds_nothing_up() {
    let mut driver = Driver::new(3);
    let nobody = Lease { identity: Identity::NONE, generation: u64::MAX };
    for id in 0..3 {
        assert!(driver.queue.generation() <= nobody.generation);
        assert!(driver.queue.adopt(nobody));
        let taken = driver.queue.take(&ProducerConfig::default(), &mut driver.outcome).unwrap();
        assert_eq!(taken.id, id);
        driver.respond(id, BatchResponse::Refused(refusal(ErrorCode::MessageTooLarge)));
    }
    assert_eq!(driver.outcome.failed, 3);
}

#[test]
fn a_batch_in_flight_fails_at_its_deadline_and_its_response_decides_what_follows() {
    for (response, producer_id, sequence) in
        [(BatchResponse::Acknowledged(Some(70)), 100, 2), (lost(true), 200, 0)]
    {
        let mut driver = Driver::proven(2);
        driver.take().unwrap();
        // The second one came later.
        driver.queue.ready[0].created += TIMEOUT;
        driver.now += TIMEOUT + Duration::from_secs(1);
        let backoff = |_| Duration::ZERO;
        let limits = Limits { now: driver.now, delivery_timeout: TIMEOUT, backoff: &backoff };
        driver.queue.expire(&limits, &mut driver.outcome);
        let error = driver.result(1).unwrap().unwrap_err();
        assert!(matches!(error, Error::Undelivered { in_doubt: true, .. }), "{error}");
        assert_eq!(
            (driver.outcome.failed, driver.outcome.released),
            (1, 10),
            "it may take space yet"
        );
        driver.respond(1, response);
        assert_eq!((driver.outcome.failed, driver.outcome.released), (1, 20));
        assert_eq!(driver.take(), Some(Sent { id: 2, producer_id, sequence }));
    }
}

/// A broker that keeps Kafka's rule for sequences, and a network that loses requests and responses.
#[derive(Default)]
struct Model {
    log: Vec<u64>,
    next: std::collections::HashMap<i64, i32>,
}

impl Model {
    fn append(&mut self, sent: Sent) -> BatchResponse {
        // Kafka takes any first sequence of a producer it does not know.
        let next = self.next.entry(sent.producer_id).or_insert(sent.sequence);
        if sent.sequence < *next {
            let at = self.log.iter().position(|id| *id == sent.id).expect("a repeat is in the log");
            return BatchResponse::Acknowledged(Some(i64::try_from(at).unwrap()));
        }
        if sent.sequence > *next {
            return out_of_order();
        }
        *next += 1;
        self.log.push(sent.id);
        BatchResponse::Acknowledged(Some(i64::try_from(self.log.len() - 1).unwrap()))
    }
}

/// What the network does to one request.
fn fate() -> impl Strategy<Value = u8> {
    any::<u8>().prop_map(|byte| byte % 8)
}

proptest! {
    #[test]
    fn whatever_is_lost_every_batch_is_in_the_log_once_and_in_order(
        batches in 1_u64..12,
        window in 1_usize..6,
        fates in proptest::collection::vec(fate(), 0..60),
    ) {
        let mut driver = Driver::new(batches);
        let mut model = Model::default();
        let mut fates = fates.into_iter().chain(std::iter::repeat(7));
        while driver.outcome.delivered < usize::try_from(batches).unwrap() {
            let mut responses = Vec::new();
            while responses.len() < window {
                let Some(sent) = driver.take() else { break };
                responses.push((sent.id, match fates.next().unwrap() {
                    0 => lost(true),
                    1 => { model.append(sent); lost(true) }
                    2 => BatchResponse::TryAgain { error: refusal(ErrorCode::NotLeaderOrFollower), in_doubt: false },
                    _ => model.append(sent),
                }));
            }
            assert!(!responses.is_empty(), "the queue is stuck");
            for (id, response) in responses {
                driver.respond(id, response);
            }
        }
        assert_eq!(model.log, (0..batches).collect::<Vec<_>>());
    }
}
