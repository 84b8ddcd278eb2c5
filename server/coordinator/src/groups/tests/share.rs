//! Share groups: membership, the shared namespace, and the fencing of delivery state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_base::protocol::proto::share::{Load, Range, State};
use kafka_protocol::ResponseError::{
    self, CoordinatorNotAvailable, FencedStateEpoch, GroupIdNotFound, NonEmptyGroup,
};
use proptest::prelude::*;
use uuid::Uuid;

use super::world::{World, asks};
use crate::groups::consumer::{Assignment, Beat, Heard};
use crate::groups::effects::Effects;
use crate::groups::records::Record;
use crate::groups::share::{KEYS, Resetter, Rules};
use crate::groups::{Kept, Machine, ShareBeat, Table, Token};

type Outcome<T> = Result<T, ResponseError>;

pub(super) fn beat(member: &str, epoch: i32, topics: &[&str]) -> ShareBeat {
    let topics = (!topics.is_empty()).then(|| topics.iter().map(|it| (*it).to_owned()).collect());
    ShareBeat {
        group: "g".to_owned(),
        member_id: member.to_owned(),
        epoch,
        topics,
        ..ShareBeat::default()
    }
}

pub(super) fn load(leader_epoch: i32, owner: u64) -> Load {
    Load { leader_epoch, owner, start: Some(100), ..Load::default() }
}

pub(super) fn state(owner: u64, sequence: u64, next: i64) -> State {
    State { next, owner, sequence, ..State::default() }
}

/// Requests to the share group `g`.
impl World {
    fn request<R>(
        &mut self,
        work: impl FnOnce(&mut Machine, Token, &mut Effects) -> Outcome<R>,
    ) -> Outcome<(Token, R)> {
        let (token, mut fx) = (self.token(), Effects::default());
        let result = work(&mut self.machine, token, &mut fx);
        assert!(result.is_ok() || fx.writes.is_empty(), "a refused request writes nothing");
        self.take(fx);
        Ok((token, result?))
    }

    pub(super) fn ask_share_beat(&mut self, beat: &ShareBeat) -> Outcome<Token> {
        let (kept, now) = (Kept::new(1 << 20), self.now);
        Ok(self
            .request(|m, token, fx| {
                m.share_beat(beat, &kept, token, now, fx).map_err(|it| it.code)
            })?
            .0)
    }

    pub(super) fn share_beat(
        &mut self,
        member: &str,
        epoch: i32,
        topics: &[&str],
    ) -> Outcome<Heard> {
        let token = self.ask_share_beat(&beat(member, epoch, topics))?;
        self.store_all();
        self.heard(token).unwrap()
    }

    fn t(&self) -> Uuid {
        self.catalog.id("t").unwrap()
    }

    pub(super) fn ask_load(&mut self, index: i32, load: Load) -> Outcome<(Token, State)> {
        let partition = (self.t(), index);
        self.request(|m, token, fx| {
            m.load_share_state("g", partition, &load, token, fx).map_err(|it| it.code)
        })
    }

    pub(super) fn ask_write(&mut self, state: State) -> Outcome<Token> {
        let partition = (self.t(), 0);
        Ok(self.request(|m, token, fx| m.write_share_state("g", partition, state, token, fx))?.0)
    }

    pub(super) fn ask_reset(&mut self, offset: i64) -> Outcome<Token> {
        self.ask_reset_by(Resetter::Operator, offset)
    }

    fn ask_reset_by(&mut self, by: Resetter, offset: i64) -> Outcome<Token> {
        let offsets = [(self.t(), 0, offset)];
        Ok(self
            .request(|m, token, fx| {
                m.reset_share_offsets("g", (&offsets, by), token, fx).map_err(|it| it.code)
            })?
            .0)
    }

    fn ask_delete_offsets(&mut self) -> Outcome<Token> {
        let topics = BTreeSet::from([self.t()]);
        Ok(self
            .request(|m, token, fx| {
                m.delete_share_offsets("g", &topics, token, fx).map_err(|it| it.code)
            })?
            .0)
    }

    /// The committed state of the first partition that has one.
    pub(super) fn committed_state(&self) -> Option<State> {
        Some(self.table.get("g")?.share_states().next()?.2.clone())
    }

    fn set_rules(&mut self, rules: Rules) {
        Arc::make_mut(&mut self.catalog).share_defaults = rules;
        self.machine.learn(Arc::clone(&self.catalog));
    }

    /// The partitions of `t` that each member has after one more heartbeat.
    fn converge(&mut self) -> BTreeMap<String, BTreeSet<i32>> {
        let members = self.machine.share("g").unwrap().describe(&self.catalog).members;
        let told = members.into_iter().map(|it| {
            let assigned = self.share_beat(&it.member.id, it.epoch, &["t"]).unwrap().assignment;
            (it.member.id, assigned.unwrap().remove(&self.t()).unwrap())
        });
        told.collect()
    }
}

pub(super) fn with_topic(partitions: i32) -> World {
    let mut world = World::new();
    world.topic("t", partitions);
    world
}

/// A group without members, whose state belongs to owner 1 in leader epoch 5.
fn loaded() -> World {
    let mut world = with_topic(1);
    world.ask_reset(10).unwrap();
    world.ask_load(0, load(5, 1)).unwrap();
    world.store_all();
    world
}

#[test]
fn the_first_response_has_the_assignment_and_a_failover_keeps_it() {
    let mut world = with_topic(2);
    let token = world.ask_share_beat(&beat("a", 0, &["t"])).unwrap();
    assert_eq!(world.heard(token), None);
    world.store_all();
    let heard = world.heard(token).unwrap().unwrap();
    assert_eq!(heard.assignment, Some(Assignment::from([(world.t(), [0, 1].into())])));
    world.fail_over();
    let token = world.ask_share_beat(&beat("a", heard.epoch, &[])).unwrap();
    assert_eq!(world.heard(token), Some(Ok(Heard { assignment: None, ..heard })));
    assert_eq!(world.queued_records().count(), 0);
    assert_eq!(world.share_beat("a", 9, &[]), Err(ResponseError::FencedMemberEpoch));
    world.pass(45_000);
    assert_eq!(world.share_beat("a", 2, &[]), Err(ResponseError::UnknownMemberId));
}

#[test]
fn a_join_writes_three_records_up_to_the_size_limit() {
    let mut world = with_topic(50);
    for member in 0..200 {
        world.ask_share_beat(&beat(&member.to_string(), 0, &["t"])).unwrap();
    }
    assert_eq!(world.queued_records().count(), 3 * 200 + 1);
    assert_eq!(world.share_beat("late", 0, &["t"]), Err(ResponseError::GroupMaxSizeReached));
}

#[test]
fn a_join_moves_only_the_partitions_of_the_new_member() {
    let (mut world, mut before) = (with_topic(7), BTreeMap::<String, BTreeSet<i32>>::new());
    for member in 0..20 {
        world.share_beat(&member.to_string(), 0, &["t"]).unwrap();
        let after = world.converge();
        assert!(before.iter().all(|(id, had)| after[id].is_subset(had)), "{before:?} {after:?}");
        before = after;
    }
}

#[test]
fn the_assignment_interval_delays_everything_but_joins() {
    let mut world = with_topic(2);
    world.set_rules(Rules { assignment_interval_ms: 1_000, ..Rules::default() });
    world.share_beat("a", 0, &["t"]).unwrap();
    let b = world.share_beat("b", 0, &["t"]).unwrap();
    assert_eq!(b.assignment.unwrap()[&world.t()].len(), 1);
    world.share_beat("a", -1, &[]).unwrap();
    assert_eq!(world.share_beat("b", b.epoch, &[]).unwrap().assignment, None);
    world.pass(1_000);
    assert_eq!(
        world.share_beat("b", b.epoch, &[]).unwrap().assignment.unwrap()[&world.t()].len(),
        2
    );
}

#[test]
fn a_member_beyond_the_memory_budget_leaves_nothing_behind() {
    let (mut world, kept) = (with_topic(1), Kept::new(100));
    let (join, mut fx) = (beat("a", 0, &["t"]), Effects::default());
    let refused = world.machine.share_beat(&join, &kept, 1, world.now, &mut fx).unwrap_err();
    assert_eq!(refused.code, CoordinatorNotAvailable);
    assert!(!world.machine.contains("g"));
}

#[test]
fn an_id_belongs_to_one_type_of_group() {
    let mut world = loaded();
    let joined = world.join_first("g", asks("")).unwrap();
    assert_eq!(joined.code, Some(ResponseError::InconsistentGroupProtocol));
    let token = world.beat("g", &Beat::default());
    assert_eq!(world.heard(token), Some(Err(GroupIdNotFound)));
    assert_eq!(world.commit("g", "", -1, 1), Err(GroupIdNotFound));
    assert_eq!(world.machine.may_delete_offsets("g", "t"), Err(GroupIdNotFound));
    assert_eq!(world.delete("g"), Ok(()));
    assert_eq!(world.ask_load(0, load(5, 2)), Err(GroupIdNotFound));
    assert_eq!(world.table, Table::default());
    assert_eq!(world.commit("g", "", -1, 1), Ok(()));
    assert_eq!(world.share_beat("a", 0, &["t"]), Err(GroupIdNotFound));
    assert_eq!(world.ask_reset(0), Err(GroupIdNotFound));
}

#[test]
fn partitions_created_after_the_subscription_start_at_the_log_start() {
    let mut world = with_topic(1);
    world.share_beat("a", 0, &["t"]).unwrap();
    assert_eq!(world.ask_reset(0), Err(NonEmptyGroup));
    world.share_beat("a", -1, &[]).unwrap();
    world.topic("t", 2);
    world.fail_over();
    let unstarted = world.machine.share("g").unwrap().unstarted(&world.catalog);
    assert_eq!(Vec::from_iter(unstarted.iter().map(|it| it.is_added)), [false, true]);
    let restored = world.table.positions("t", world.t(), 2);
    assert_eq!(Vec::from_iter(restored.iter().map(|it| (it.partition, it.offset))), [(1, 0)]);
    let unset = Load { start: None, log_start: 7, ..load(1, 1) };
    assert_eq!(world.ask_load(0, unset), Err(ResponseError::OffsetNotAvailable));
    assert_eq!(world.ask_load(0, load(1, 1)).unwrap().1.next, 100);
    assert_eq!(world.ask_load(1, unset).unwrap().1.next, 7);
    world.ask_delete_offsets().unwrap();
    assert_eq!(world.ask_load(1, load(1, 3)), Err(ResponseError::OffsetNotAvailable));
    world.share_beat("a", 0, &["t"]).unwrap();
    assert_eq!(world.ask_load(1, load(1, 2)).unwrap().1.next, 100);
    world.topic("t", 0);
    world.expire_offsets();
    world.topic("t", 1);
    assert_eq!(world.ask_load(0, unset).unwrap().1.next, 7);
}

#[test]
fn queued_loads_resets_and_deletions_fence_even_if_their_write_fails() {
    let fences: [fn(&mut World) -> Token; 4] = [
        |world| world.ask_load(0, load(5, 2)).unwrap().0,
        |world| world.ask_reset(3).unwrap(),
        |world| world.ask_delete_offsets().unwrap(),
        |world| world.ask_delete("g"),
    ];
    for fence in fences {
        let mut world = loaded();
        assert_eq!(world.machine.check_share_state("g", (world.t(), 0), 1), Ok(()));
        fence(&mut world);
        assert_eq!(world.ask_write(state(1, 1, 20)), Err(FencedStateEpoch));
        world.store_none(CoordinatorNotAvailable);
        assert_eq!(world.ask_write(state(1, 1, 20)), Err(FencedStateEpoch));
        world.pass(1_000);
        world.store_all();
        world.fail_over();
        assert_eq!(world.machine.check_share_state("g", (world.t(), 0), 1), Err(FencedStateEpoch));
    }
}

#[test]
fn an_older_write_is_confirmed_by_storing_the_newer_one() {
    let mut world = loaded();
    world.ask_write(state(1, 2, 30)).unwrap();
    world.store_none(CoordinatorNotAvailable);
    let older = world.ask_write(state(1, 1, 20)).unwrap();
    assert_eq!(world.stored(older), None);
    world.store_all();
    assert_eq!(world.stored(older), Some(Ok(())));
    assert_eq!(world.committed_state().unwrap().next, 30);
}

#[test]
fn a_state_is_compact_and_bounded() {
    let (mut world, base) = (loaded(), 1_i64 << 50);
    let range = |at: i64| Range {
        first: base + 3 * at,
        last: base + 3 * at + 1,
        delivery_count: 2,
        not_before_ms: (1 << 41) - at,
        archiving: [None, Some(0), Some(1)][usize::try_from(at % 3).unwrap()],
        redrives: 0,
    };
    let with = |unfinished| State {
        unfinished,
        leader_epoch: 5,
        written_epoch: 4,
        ..state(1, 1, 2 * base)
    };
    for bad in [vec![range(1), range(0)], vec![range(base)], (0..20_001).map(range).collect()] {
        assert_eq!(world.ask_write(with(bad)), Err(ResponseError::InvalidRequest));
    }
    let good = with((0..1_000).map(range).collect());
    world.ask_write(good.clone()).unwrap();
    assert!(world.queued_records().next().unwrap().encode().1.unwrap().len() < 5_100);
    world.store_all();
    assert_eq!(world.committed_state(), Some(good));

    let ranges = vec![range(0), Range { redrives: 3, ..range(1) }];
    let extended = State { sequence: 2, overtaken: 1 << 40, ..with(ranges) };
    world.ask_write(extended.clone()).unwrap();
    world.store_all();
    assert_eq!(world.committed_state(), Some(extended));
}

#[test]
fn parked_records_survive_a_failover_and_a_reset_that_does_not_repeat_them() {
    let (mut world, mut parked) = (loaded(), crate::groups::share::Parked::default());
    parked.add(3..9);
    world.ask_write(State { parked: parked.encode(), ..state(1, 1, 20) }).unwrap();
    world.store_all();
    world.fail_over();
    assert_eq!(world.committed_state().unwrap().parked, parked.encode());
    world.ask_reset(5).unwrap();
    world.store_all();
    parked.keep(0..5);
    assert_eq!(world.committed_state().unwrap().parked, parked.encode());
}

#[test]
fn a_large_reset_is_stored_whole_or_not_at_all_also_when_it_is_retried() {
    let mut world = with_topic(30_000);
    let offsets: Vec<_> = (0..30_000).map(|index| (world.t(), index, 7)).collect();
    let reset = |m: &mut Machine, token, fx: &mut Effects| {
        m.reset_share_offsets("g", (&offsets, Resetter::Operator), token, fx).map_err(|it| it.code)
    };
    world.request(reset).unwrap();
    world.store_none(CoordinatorNotAvailable);
    world.pass(1_000);
    assert!(world.store_one(Ok(())));
    world.fail_over();
    assert_eq!(world.table.get("g").unwrap().share_states().count(), offsets.len());
}

#[test]
fn waiting_dead_letters_block_deletions_until_the_config_is_unset() {
    let mut world = loaded();
    world.set_rules(Rules { has_dead_letter_topic: true, ..Rules::default() });
    let unfinished = vec![Range { archiving: Some(0), ..Range::default() }];
    world.ask_write(State { unfinished, ..state(1, 1, 20) }).unwrap();
    assert_eq!(world.ask_reset(0), Err(NonEmptyGroup));
    assert_eq!(world.ask_delete_offsets(), Err(NonEmptyGroup));
    assert_eq!(world.delete("g"), Err(NonEmptyGroup));
    world.set_rules(Rules::default());
    assert_eq!(world.delete("g"), Ok(()));
}

#[test]
fn a_group_that_a_reset_has_created_reads_an_added_partition_from_its_start() {
    for by in [Resetter::Link, Resetter::Operator] {
        let mut world = with_topic(1);
        world.ask_reset_by(by, 10).unwrap();
        world.store_all();
        world.topic("t", 2);
        world.share_beat("a", 0, &["t"]).unwrap();
        assert_eq!(world.ask_load(1, Load { log_start: 7, ..load(1, 1) }).unwrap().1.next, 7);
    }
}

#[test]
fn a_link_moves_a_group_back_although_dead_letters_wait() {
    let mut world = loaded();
    world.set_rules(Rules { has_dead_letter_topic: true, ..Rules::default() });
    let unfinished = vec![Range { first: 15, last: 15, archiving: Some(0), ..Range::default() }];
    world.ask_write(State { unfinished, ..state(1, 1, 20) }).unwrap();
    world.ask_reset_by(Resetter::Link, 10).unwrap();
    world.store_all();
    let state = world.committed_state().unwrap();
    assert_eq!((state.next, state.unfinished.len()), (10, 0));
}

#[test]
fn state_and_redrive_progress_expire_only_with_their_topic() {
    let mut world = loaded();
    world.commit("jangbu-redrive-g", "", -1, 4).unwrap();
    world.pass(100_000_000);
    world.expire_offsets();
    assert_eq!(world.committed_state().unwrap().next, 10);
    assert_eq!(world.offset("jangbu-redrive-g"), Some(4));
    world.delete_topic("t");
    assert_eq!((world.committed_state(), world.offset("jangbu-redrive-g")), (None, None));
}

#[test]
fn a_restore_removes_members_and_admits_lower_leader_epochs() {
    let mut world = loaded();
    world.share_beat("a", 0, &["t"]).unwrap();
    assert_eq!(world.ask_load(0, load(4, 2)), Err(ResponseError::FencedLeaderEpoch));
    for record in world.table.after_restore(0, |_, _| Some(0), |_| Some(0)) {
        world.table.apply(record);
    }
    world.fail_over();
    assert_eq!(world.machine.share("g").unwrap().state(), "Empty");
    assert_eq!(world.ask_load(0, load(1, 2)).unwrap().1.next, 10);
}

proptest! {
    #[test]
    fn a_record_that_decodes_survives_a_round_trip(
        kind in prop::sample::select(KEYS.to_vec()),
        value in prop::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..80),
    ) {
        let key = [&kind.to_be_bytes()[..], b"\0\x01g", &[0; 20]].concat();
        if let Ok(record) = Record::decode(&key, Some(&[&[0, 0], &value[..]].concat())) {
            let (key, value) = record.encode();
            prop_assert_eq!(Record::decode(&key, value.as_deref()), Ok(record));
        }
    }
}

#[test]
fn a_late_load_does_not_fence_a_later_one_of_the_same_process() {
    let mut world = loaded();
    world.ask_load(0, load(5, 3)).unwrap();
    assert_eq!(world.ask_load(0, load(5, 2)), Err(ResponseError::FencedStateEpoch));
    for restarted in [2 << 32, 1 << 32] {
        world.ask_load(0, load(5, restarted)).unwrap();
    }
}
