//! Which transactional batches and markers a leader admits, whether earlier ones are committed or still in flight.

use super::*;
use crate::fixtures::{budget, header, marker};
use crate::producers::checkpoint;

const ID: i64 = 7;
const TIME: MarkerTime = MarkerTime::Decided(0);
const UNVERIFIED: Result<Judgement, Refused> = Err(Refused::Unverified { producer_id: ID });
const APPEND: Result<Judgement, Refused> = Ok(Judgement::Append);

enum Proposal {
    Batch(Header),
    Marker(Marker),
}

/// A leader that applies each proposal at once, or none until it is told to.
struct Leader {
    tables: Tables,
    is_prompt: bool,
    in_flight: Vec<Proposal>,
    next_offset: i64,
}

impl Leader {
    fn both() -> [Self; 2] {
        [true, false].map(|is_prompt| {
            let mut tables = Tables::default();
            assert!(tables.enter(Term(1)));
            Self { tables, is_prompt, in_flight: Vec::new(), next_offset: 0 }
        })
    }

    fn guard(&self, epoch: i16) -> Option<Guard> {
        self.tables.verification(ID, epoch).unwrap()
    }

    fn append(&mut self, batch: Header, guard: Option<Guard>) -> Result<Judgement, Refused> {
        let judgement = self.tables.judge(&batch, guard, || false)?;
        if judgement == Judgement::Append {
            self.proposed(Proposal::Batch(batch));
        }
        Ok(judgement)
    }

    /// With a fresh guard, if it needs one.
    fn send(&mut self, epoch: i16, sequence: i32) -> Result<Judgement, Refused> {
        self.append(header(ID, epoch, sequence), self.tables.verification(ID, epoch)?)
    }

    fn end(&mut self, marker: Marker, is_v2: bool) -> Result<(), Refused> {
        self.tables.judge_marker(&marker, is_v2)?;
        self.proposed(Proposal::Marker(marker));
        Ok(())
    }

    fn proposed(&mut self, proposal: Proposal) {
        self.in_flight.push(proposal);
        if self.is_prompt {
            self.apply(1);
        }
    }

    /// Applies at most `count` proposals.
    fn apply(&mut self, count: usize) {
        for proposal in self.in_flight.drain(..count.min(self.in_flight.len())) {
            let offset = Offset(self.next_offset);
            self.next_offset += 1;
            match proposal {
                Proposal::Batch(batch) => self.tables.apply(&batch, offset),
                Proposal::Marker(marker) => _ = self.tables.apply_marker(&marker, TIME, offset),
            }
        }
    }
}

#[test]
fn only_the_first_batch_of_a_transaction_needs_a_guard() {
    for mut leader in Leader::both() {
        assert_eq!(leader.append(header(ID, 0, 0), None), UNVERIFIED);
        assert_eq!(leader.send(0, 0), APPEND);
        assert_eq!(leader.guard(0), None);
        assert_eq!(leader.append(header(ID, 0, 1), None), APPEND);
        assert_eq!(leader.append(header(ID, 1, 0), None), UNVERIFIED, "another epoch");
        leader.end(marker(ID, 0, true), false).unwrap();
        assert_eq!(leader.append(header(ID, 0, 2), None), UNVERIFIED);
        assert_eq!(leader.send(0, 2), APPEND, "sequences continue across a V1 marker");
        leader.apply(usize::MAX);
        assert!(!leader.tables.producers.entry(ID).has_in_flight());
    }
}

#[test]
fn a_marker_between_verification_and_append_refuses_the_batch() {
    for mut leader in Leader::both() {
        let guard = leader.guard(0);
        leader.end(marker(ID + 1, 0, false), false).unwrap();
        leader.end(marker(ID, 0, false), false).unwrap();
        assert_eq!(leader.append(header(ID, 0, 0), guard), UNVERIFIED);
        let guard = leader.guard(0);
        leader.end(marker(ID + 1, 0, false), false).unwrap();
        assert_eq!(leader.append(header(ID, 0, 0), guard), APPEND, "only another producer's came");
    }
}

#[test]
fn a_marker_in_flight_still_counts_when_the_batch_before_it_is_applied() {
    let [_, mut leader] = Leader::both();
    assert_eq!(leader.send(0, 0), APPEND);
    leader.end(marker(ID, 0, true), false).unwrap();
    leader.apply(1);
    assert_eq!(leader.append(header(ID, 0, 1), None), UNVERIFIED);
}

#[test]
fn a_guard_expires_with_its_term() {
    let [mut leader, _] = Leader::both();
    let guard = leader.guard(0);
    assert!(leader.tables.enter(Term(3)));
    assert_eq!(leader.append(header(ID, 0, 0), guard), Ok(Judgement::Retry));
    assert!(!leader.tables.enter(Term(1)));
}

#[test]
fn a_v2_marker_fences_its_transaction_and_spares_the_next() {
    for mut leader in Leader::both() {
        let old = leader.guard(0);
        assert_eq!(leader.send(0, 0), APPEND);
        let next = leader.guard(1).map(Guard::for_v2);
        let refused = leader.end(marker(ID, 0, true), true);
        assert!(matches!(refused, Err(Refused::StaleEpoch { .. })), "its epoch is not bumped");
        leader.end(marker(ID, 1, true), true).unwrap();
        leader.end(marker(ID, 1, true), true).unwrap();
        assert!(matches!(leader.append(header(ID, 0, 1), old), Err(Refused::StaleEpoch { .. })));
        assert!(matches!(leader.append(header(ID, 1, 1), next), Err(Refused::OutOfOrder { .. })));
        assert_eq!(leader.append(header(ID, 1, 0), next), APPEND);
        let resent = leader.end(marker(ID, 1, true), true);
        assert!(matches!(resent, Err(Refused::StaleEpoch { .. })), "KAFKA-19999");
    }
}

#[test]
fn an_unknown_v2_producer_starts_at_sequence_zero() {
    let [mut leader, _] = Leader::both();
    let guard = leader.guard(0);
    let refused = leader.append(header(ID, 0, 5), guard.map(Guard::for_v2));
    assert!(matches!(refused, Err(Refused::OutOfOrder { .. })));
    assert_eq!(leader.append(header(ID, 0, 5), guard), APPEND);
}

#[test]
fn a_duplicate_after_its_marker_is_never_appended() {
    let [mut leader, _] = Leader::both();
    for sequence in 0..6 {
        assert_eq!(leader.send(0, sequence), APPEND);
    }
    leader.end(marker(ID, 0, true), false).unwrap();
    let seen = Seen { offset: Offset(5), timestamp: 0 };
    assert_eq!(leader.send(0, 5), Ok(Judgement::Duplicate(seen)));
    assert!(matches!(leader.send(0, 0), Err(Refused::OutOfOrder { .. })), "too old to be known");
    leader.end(marker(ID, 1, false), false).unwrap();
    assert!(matches!(leader.send(0, 5), Err(Refused::StaleEpoch { .. })));
    assert_eq!(leader.tables.open.first(), None);
}

#[test]
fn a_replaced_coordinator_is_fenced() {
    for mut leader in Leader::both() {
        let of = |coordinator_epoch| Marker { coordinator_epoch, ..marker(ID, 0, true) };
        leader.end(of(4), false).unwrap();
        let refused = Refused::StaleCoordinator { producer_id: ID, epoch: 3, current: 4 };
        assert_eq!(leader.end(of(3), false), Err(refused));
        leader.end(of(4), false).unwrap();
    }
}

#[test]
fn a_plain_batch_is_refused_during_a_transaction() {
    for mut leader in Leader::both() {
        let plain = Header { attributes: 0, ..header(ID, 0, 1) };
        assert_eq!(leader.send(0, 0), APPEND);
        assert_eq!(leader.append(plain, None), Err(Refused::InTransaction { producer_id: ID }));
        leader.end(marker(ID, 0, true), false).unwrap();
        assert_eq!(leader.append(plain, None), APPEND);
    }
}

#[test]
fn a_coordinators_batches_have_no_sequence() {
    for mut leader in Leader::both() {
        assert_eq!(leader.append(header(ID, 1, -1), None), UNVERIFIED);
        assert_eq!([leader.send(1, -1), leader.send(1, -1)], [APPEND; 2]);
        assert!(matches!(leader.send(0, -1), Err(Refused::StaleEpoch { .. })));
        leader.apply(usize::MAX);
        assert!(!leader.tables.producers.entry(ID).has_in_flight());
        assert_eq!(leader.tables.open.first(), Some(Offset(0)));
    }
}

#[test]
fn a_silent_producer_is_kept_until_its_transaction_ends() {
    let [mut leader, _] = Leader::both();
    assert_eq!(leader.send(0, 0), APPEND);
    leader.tables.forget_silent(Offset(9), i64::MAX);
    assert!(leader.tables.producers.get(ID).is_some());
    leader.end(marker(ID, 0, true), false).unwrap();
    leader.tables.forget_silent(Offset(9), i64::MAX);
    assert!(leader.tables.producers.get(ID).is_none());
}

fn plain(producer_id: i64, sequence: i32) -> Header {
    Header { attributes: 0, ..header(producer_id, 0, sequence) }
}

#[test]
fn without_memory_no_producer_is_refused_and_every_retry_is_known_until_it_expires() {
    const COUNT: i64 = 2000;
    let dir = tempfile::tempdir().unwrap();
    let budget = budget(dir.path(), 0);
    let new = || Tables::new(Arc::clone(&budget));
    let (mut leader, mut follower, mut restarted) = (new(), new(), new());
    for id in 0..COUNT {
        assert_eq!(leader.judge(&plain(id, 0), None, || false), APPEND);
        leader.apply(&plain(id, 0), Offset(id));
        follower.apply(&plain(id, 0), Offset(id));
    }
    let stored = checkpoint::encode(&leader.producers, &Default::default());
    let (producers, _) = checkpoint::decode(&stored, Arc::clone(&budget)).unwrap();
    restarted.replace(producers, OpenTransactions::default());
    assert_eq!(budget.used_bytes(), 0);
    for tables in [&mut leader, &mut follower, &mut restarted] {
        tables.expire(0);
        tables.expire(0);
        for id in (0..COUNT).step_by(7) {
            let seen = Seen { offset: Offset(id), timestamp: 0 };
            assert_eq!(tables.judge(&plain(id, 0), None, || false), Ok(Judgement::Duplicate(seen)));
        }
        assert_eq!(tables.judge(&plain(0, 1), None, || false), APPEND);
        tables.expire(1);
        assert_eq!(tables.producers.described(&tables.open).len(), 1);
    }
    assert_eq!(budget.spilled_bytes(), 0);
}

#[test]
fn a_batch_at_an_offset_that_was_rolled_back_is_not_taken_for_old() {
    let mut tables = Tables::default();
    tables.apply(&plain(1, 0), Offset(5));
    tables.expire(i64::MAX);
    tables.producers.truncate(Offset(3));
    tables.apply(&plain(2, 0), Offset(3));
    tables.expire(i64::MAX);
    assert!(tables.producers.get(2).is_some());
}
