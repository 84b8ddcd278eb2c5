//! What the sessions are told to send, without a broker. The tools suite tests the consumer against real ones.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData};
use tokio::time::Instant;
use uuid::Uuid;

use super::Acknowledgement::{Accept, Reject, Renew};
use super::acquired::{Origin, pick};
use super::state::{Fetch, SHORT_WAIT, State, Step};
use super::{Acquired, Place, ShareConfig, requests};
use crate::batch::{Builder, Identity};
use crate::metrics::Silent;
use crate::{BrokerId, Compression, Error, ErrorCode, Record, Result, TopicPartition};

const LOCK: Duration = Duration::from_secs(30);

/// Broker N leads partition N.
struct Scene {
    state: State,
    now: Instant,
}

fn place(partition: i32) -> Place {
    Place { topic_id: Uuid::from_u128(1), at: TopicPartition::new("t", partition) }
}

/// Offsets 0 to 4.
fn batch() -> Bytes {
    let mut builder = Builder::new();
    for _ in 0..5 {
        builder.push(&Record::new(None::<&str>, "job"), 0);
    }
    let identity = Identity { producer_id: 1, epoch: 0 };
    builder.seal(Compression::None, None).unwrap().stamp(identity, 0).into_bytes()
}

impl Scene {
    fn new(brokers: i32) -> Self {
        let mut state = State::default();
        for broker in 0..brokers {
            let leader = state.leader(BrokerId(broker));
            (leader.is_open, leader.places) = (true, [place(broker)].into());
        }
        Self { state, now: Instant::now() }
    }

    fn poll(&mut self, count: usize) -> Vec<Acquired> {
        self.state.begin_poll(count, self.now, self.now + LOCK);
        self.state.take(count).transpose().unwrap().unwrap_or_default()
    }

    fn step(&mut self, broker: i32) -> Step {
        self.state.next_step(BrokerId(broker), &ShareConfig::new("g"), self.now).0
    }

    fn fetch(&mut self, broker: i32) -> Option<Fetch> {
        if let Step::Fetch(fetch) = self.step(broker) { Some(fetch) } else { None }
    }

    fn deliver(&mut self, batch: Bytes, ranges: &[(i64, i64)]) -> Result<()> {
        let origin = Arc::new(Origin {
            broker: BrokerId(0),
            place: place(0),
            fetched: self.now,
            lock_duration: LOCK,
        });
        let mut data = PartitionData::default().with_records(Some(batch));
        data.acquired_records.extend(ranges.iter().map(|(first, last)| {
            AcquiredRecords::default().with_first_offset(*first).with_last_offset(*last)
        }));
        self.state.add(&origin, pick(data, &origin, &Silent)?);
        Ok(())
    }

    fn acquire(&mut self, ranges: &[(i64, i64)]) -> Vec<Acquired> {
        self.deliver(batch(), ranges).unwrap();
        self.poll(usize::MAX)
    }

    /// Confirms the next ShareAcknowledge, and returns its ranges.
    fn confirm(&mut self) -> Vec<(i64, i64, i8)> {
        self.state.flush(self.now);
        let Step::Acknowledge { acks, .. } = self.step(0) else { panic!("nothing to send") };
        assert!(self.state.take_report().is_none());
        self.state.settle(BrokerId(0), &acks, |_| Ok(self.now + LOCK));
        requests::ranges(&acks[&place(0)])
    }
}

#[test]
fn only_acquired_records_are_returned_and_offsets_without_one_are_gaps() {
    let mut scene = Scene::new(1);
    let records = scene.acquire(&[(0, 1), (3, 1 << 40)]);
    for (record, kind) in records.iter().zip([Accept, Accept, Accept, Reject]) {
        scene.state.acknowledge(record, kind, scene.now);
    }
    assert_eq!(scene.confirm(), [(0, 1, 1), (3, 3, 1), (4, 4, 3), (5, 1 << 40, 0)]);
    assert_eq!(scene.state.take_report().unwrap().confirmed, 4);
    for invalid in [&[(2, 1)][..], &[(-1, 1)], &[(0, 2), (2, 3)], &[(0, i64::MAX)]] {
        assert!(scene.deliver(batch(), invalid).is_err(), "{invalid:?}");
    }
}

#[test]
fn a_corrupt_or_truncated_batch_is_released_and_never_reported_as_a_gap() {
    let mut flipped = batch().to_vec();
    flipped[70] ^= 1;
    for bytes in [flipped.into(), batch().slice(..70)] {
        let mut scene = Scene::new(1);
        scene.deliver(bytes, &[(1, 4)]).unwrap();
        assert!(matches!(scene.state.take(9), Some(Err(Error::Corrupt { offset: 1, .. }))));
        assert_eq!(scene.confirm(), [(1, 4, 2)]);
    }
}

#[test]
fn a_stale_acknowledgement_fails_alone_and_a_renewed_lock_lasts() {
    let mut scene = Scene::new(1);
    let old = scene.acquire(&[(0, 2)]);
    scene.now += LOCK / 2;
    scene.state.acknowledge(&old[2], Renew, scene.now);
    assert_eq!(scene.confirm(), [(2, 2, 4)]);
    scene.now += LOCK / 2;
    scene.acquire(&[(0, 0)]);
    for record in &old {
        scene.state.acknowledge(record, Accept, scene.now);
    }
    assert_eq!(scene.confirm(), [(2, 2, 1)]);
    assert_eq!(scene.state.take_report().unwrap().failures[0].offsets, 0..=1);
}

#[test]
fn a_lost_session_fails_its_acknowledgements_and_drops_its_buffered_records() {
    let mut scene = Scene::new(1);
    scene.deliver(batch(), &[(0, 4)]).unwrap();
    let records = scene.poll(2);
    scene.state.acknowledge(&records[0], Accept, scene.now);
    let error = Error::refused("fetch", ErrorCode::ShareSessionNotFound);
    scene.state.lose_session(BrokerId(0), &[].into(), &error);
    scene.state.acknowledge(&records[1], Accept, scene.now);
    assert_eq!(scene.state.take_report().unwrap().unconfirmed, 2);
    assert!(scene.poll(9).is_empty());
    assert!(matches!(scene.step(0), Step::Connect(_)));
}

#[test]
fn leaders_take_turns_when_one_record_is_wanted() {
    let mut scene = Scene::new(3);
    scene.poll(1);
    for turn in [0, 1, 2, 0, 1, 2] {
        let fetch = scene.fetch(turn).unwrap();
        assert_eq!((fetch.records_max, fetch.wait), (1, SHORT_WAIT));
        assert!((0..3).filter(|other| *other != turn).all(|other| scene.fetch(other).is_none()));
        scene.state.settle(BrokerId(turn), &fetch.acks, |_| Ok(scene.now));
        assert!(scene.fetch(turn).is_none());
    }
}

#[test]
fn an_idle_leader_delays_neither_records_nor_a_commit() {
    let mut scene = Scene::new(2);
    assert!(scene.fetch(1).is_none(), "nothing is fetched without a poll");
    scene.poll(usize::MAX);
    assert!(scene.fetch(1).unwrap().wait > SHORT_WAIT);
    let records = scene.acquire(&[(0, 1)]);
    scene.state.acknowledge(&records[0], Accept, scene.now);
    scene.confirm();
    assert_eq!(scene.state.take_report().unwrap().confirmed, 1);
    scene.poll(usize::MAX);
    assert_eq!(scene.fetch(0).unwrap().wait, SHORT_WAIT, "a record is still held");
}
