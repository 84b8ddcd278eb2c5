//! Classic groups do what Kafka's do, and go on after their coordinator has died.
//!
//! Not here: groups of the consumer protocol (`tests/consumer.rs`).

mod consumer;
mod consumer_model;
mod migration;
mod migration_model;
mod mixed;
mod model;
mod share;
mod share_model;
mod streams;
mod streams_model;
mod transactions;
mod transactions_model;
mod visibility;
mod world;

use kafka_protocol::ResponseError;

use super::Join;
use super::group::State;
use super::table::Table;
use world::{World, asks, named};

/// The first rebalance waits three seconds, and three more when somebody else comes meanwhile.
const PATIENT_MS: u64 = 6_000;

#[test]
fn members_join_once_they_have_an_id_and_the_leader_is_told_all_of_them() {
    let mut world = World::new();
    let refused = world.join_first("g", asks("")).unwrap();
    assert_eq!(refused.code, Some(ResponseError::MemberIdRequired));
    let a = world.join("g", asks(&refused.member_id));
    let b = world.join_new("g");
    assert_eq!(world.joined(a), None, "the first rebalance waits for more members");
    world.pass(PATIENT_MS);
    let (a, b) = (world.joined(a).unwrap(), world.joined(b).unwrap());
    assert_eq!((a.generation, b.generation), (1, 1));
    assert_eq!(a.leader, b.leader);
    let (leader, follower) = if a.member_id == a.leader { (a, b) } else { (b, a) };
    assert_eq!((leader.members.len(), follower.members.len()), (2, 0));
    let waits = world.sync("g", &follower, &[]);
    assert_eq!(world.synced(waits), None, "the leader has not assigned anything");
    let given = [(leader.member_id.as_str(), "0"), (follower.member_id.as_str(), "1")];
    let leads = world.sync("g", &leader, &given);
    assert_eq!(world.synced(leads), None, "the assignment is not stored");
    world.store_all();
    assert_eq!(world.synced(leads).unwrap().unwrap(), "0");
    assert_eq!(world.synced(waits).unwrap().unwrap(), "1");
    assert_eq!(world.state("g"), Some(State::Stable));
}

#[test]
fn whoever_is_silent_for_its_session_timeout_is_replaced() {
    let mut world = World::new();
    let members = world.settled("g", 2);
    world.pass(6_000);
    assert_eq!(world.heartbeat("g", &members[0]), Ok(()));
    world.pass(6_000);
    assert_eq!(world.heartbeat("g", &members[0]), Err(ResponseError::RebalanceInProgress));
    assert_eq!(world.heartbeat("g", &members[1]), Err(ResponseError::UnknownMemberId));
    let again = world.join("g", asks(&members[0].member_id));
    let joined = world.joined(again).unwrap();
    assert_eq!((joined.generation, joined.members.len()), (2, 1));
}

#[test]
fn a_rebalance_ends_without_those_who_do_not_come() {
    let mut world = World::new();
    let members = world.settled("g", 3);
    assert_eq!(world.leave("g", &members[2].member_id), Ok(()));
    let comes = world.join("g", asks(&members[0].member_id));
    assert_eq!(world.joined(comes), None, "the other one may still come");
    for _ in 0..20 {
        world.pass(3_000);
        let _ = world.heartbeat("g", &members[1]);
    }
    let joined = world.joined(comes).unwrap();
    assert_eq!((joined.generation, joined.members.len()), (2, 1));
    assert_eq!(world.heartbeat("g", &members[1]), Err(ResponseError::UnknownMemberId));
}

#[test]
fn the_first_rebalance_waits_longer_while_members_come() {
    let mut world = World::new();
    let first = world.join_new("g");
    world.pass(2_000);
    let second = world.join_new("g");
    world.pass(2_000);
    assert_eq!(world.joined(first), None);
    world.pass(2_000);
    assert_eq!(world.joined(first).unwrap().generation, 1);
    assert_eq!(world.joined(second).unwrap().generation, 1);
}

#[test]
fn a_static_member_that_comes_back_gets_what_it_had_and_fences_the_one_before() {
    let mut world = World::new();
    let one = world.join("g", named("", "one"));
    let two = world.join("g", named("", "two"));
    world.pass(PATIENT_MS);
    let (one, two) = (world.joined(one).unwrap(), world.joined(two).unwrap());
    let (leader, follower) = if one.member_id == one.leader { (&one, &two) } else { (&two, &one) };
    let given = [(leader.member_id.as_str(), "L"), (follower.member_id.as_str(), "F")];
    let _ = world.sync("g", leader, &given);
    let _ = world.sync("g", follower, &[]);
    world.store_all();
    let instance = if std::ptr::eq(follower, &one) { "one" } else { "two" };
    let back = world.join("g", named("", instance));
    assert_eq!(world.joined(back), None, "its new id is not stored");
    world.store_all();
    let back = world.joined(back).unwrap();
    assert_eq!((back.code, back.generation), (None, 1), "nobody else had to join again");
    assert_ne!(back.member_id, follower.member_id);
    let synced = world.sync("g", &back, &[]);
    assert_eq!(world.synced(synced).unwrap().unwrap(), "F");
    let fenced = world.heartbeat_as("g", &follower.member_id, Some(instance), 1);
    assert_eq!(fenced, Err(ResponseError::FencedInstanceId));
    assert_eq!(world.heartbeat_as("g", &back.member_id, Some(instance), 1), Ok(()));
    let unknown = world.heartbeat_as("g", &back.member_id, Some("three"), 1);
    assert_eq!(unknown, Err(ResponseError::UnknownMemberId));
}

#[test]
fn a_pending_member_cannot_join_under_the_instance_id_of_another() {
    let mut world = World::new();
    let owner = world.join("g", named("", "one"));
    let pending = world.new_member("g");
    let refused = world.join_first("g", named(&pending, "one")).unwrap();
    assert_eq!(refused.code, Some(ResponseError::FencedInstanceId));
    world.pass(PATIENT_MS);
    assert_eq!(world.joined(owner).unwrap().members.len(), 1);
}

#[test]
fn a_static_member_whose_new_id_cannot_be_stored_keeps_the_old_one() {
    let mut world = World::new();
    let one = world.join("g", named("", "one"));
    world.pass(PATIENT_MS);
    let one = world.joined(one).unwrap();
    let _ = world.sync("g", &one, &[(one.member_id.as_str(), "all")]);
    world.store_all();
    let back = world.join("g", named("", "one"));
    world.store_none(ResponseError::CoordinatorNotAvailable);
    assert_eq!(world.joined(back).unwrap().code, Some(ResponseError::CoordinatorNotAvailable));
    assert_eq!(world.heartbeat_as("g", &one.member_id, Some("one"), 1), Ok(()));
}

#[test]
fn a_static_member_that_comes_twice_to_its_first_rebalance_is_waited_for() {
    let mut world = World::new();
    let members = world.settled("g", 1);
    let _ = world.join("g", named("", "one"));
    let again = world.join("g", named("", "one"));
    for _ in 0..4 {
        world.pass(world::SESSION_MS / 2);
        let _ = world.heartbeat("g", &members[0]);
    }
    assert_eq!(world.joined(again), None, "the other one may still come");
}

#[test]
fn absent_members_without_a_rebalance_timeout_hold_up_nobody() {
    let mut world = World::new();
    let one = world.join("g", Join { rebalance_timeout_ms: 0, ..named("", "one") });
    let two = world.join("g", named("", "two"));
    world.pass(PATIENT_MS);
    let (one, two) = (world.joined(one).unwrap(), world.joined(two).unwrap());
    assert_eq!(world.leave_as("g", &two.member_id, Some("two")), Ok(()));
    world.pass(world::SESSION_MS / 2);
    let told = world.heartbeat_as("g", &one.member_id, Some("one"), 1);
    assert_eq!(told, Err(ResponseError::RebalanceInProgress));
}

#[test]
fn a_group_takes_no_more_members_than_it_may_have() {
    let mut world = World::new();
    world.limits.members_max = 2;
    let _ = world.settled("g", 2);
    let third = world.join_first("g", named("", "third")).unwrap();
    assert_eq!(third.code, Some(ResponseError::GroupMaxSizeReached));
    assert_eq!(third.member_id, "");
}

#[test]
fn whoever_finds_the_group_full_is_not_waited_for() {
    let mut world = World::new();
    world.limits.members_max = 2;
    let members = world.settled("g", 1);
    let (second, third) = (world.new_member("g"), world.new_member("g"));
    let second = world.join("g", asks(&second));
    let _ = world.join("g", asks(&members[0].member_id));
    assert_eq!(world.joined(second), None, "the third one may still come");
    let third = world.join_first("g", asks(&third)).unwrap();
    assert_eq!(third.code, Some(ResponseError::GroupMaxSizeReached));
    assert_eq!(world.joined(second).unwrap().generation, 2);
}

#[test]
fn protocols_must_have_something_in_common() {
    let mut world = World::new();
    let _ = world.settled("g", 1);
    let mut other = named("", "x");
    other.protocols[0].name = "roundrobin".to_owned();
    let refused = world.join_first("g", other).unwrap();
    assert_eq!(refused.code, Some(ResponseError::InconsistentGroupProtocol));
    let mut connect = named("", "x");
    connect.protocol_type = "connect".to_owned();
    let refused = world.join_first("g", connect).unwrap();
    assert_eq!(refused.code, Some(ResponseError::InconsistentGroupProtocol));
}

#[test]
fn the_protocol_is_the_one_that_most_prefer_of_those_that_all_support() {
    let mut world = World::new();
    let ask = |names: &[&str], id: &str| {
        let mut ask = asks(id);
        ask.protocols = names
            .iter()
            .map(|name| super::Protocol { name: (*name).to_owned(), metadata: Default::default() })
            .collect();
        ask
    };
    let ids: Vec<String> = (0..3).map(|_| world.new_member("g")).collect();
    let tokens = [
        world.join("g", ask(&["sticky", "range", "old"], &ids[0])),
        world.join("g", ask(&["range", "old"], &ids[1])),
        world.join("g", ask(&["old", "range"], &ids[2])),
    ];
    world.pass(PATIENT_MS);
    for token in tokens {
        assert_eq!(world.joined(token).unwrap().protocol.as_deref(), Some("range"));
    }
}

#[test]
fn commits_are_taken_from_members_of_this_generation_and_from_nobody_else() {
    let mut world = World::new();
    let members = world.settled("g", 1);
    let id = members[0].member_id.as_str();
    assert_eq!(world.commit("g", id, 1, 10), Ok(()));
    assert_eq!(world.commit("g", id, 0, 11), Err(ResponseError::IllegalGeneration));
    assert_eq!(world.commit("g", "somebody", 1, 11), Err(ResponseError::UnknownMemberId));
    assert_eq!(world.commit("g", "", -1, 11), Err(ResponseError::UnknownMemberId));
    assert_eq!(world.offset("g"), Some(10));
    assert_eq!(world.commit("new", "m", 3, 1), Err(ResponseError::IllegalGeneration));
    assert_eq!(world.commit("new", "", -1, 1), Ok(()), "a consumer without a group");
    let joining = world.join_new("g");
    let again = world.join("g", asks(id));
    assert_eq!(world.joined(again).unwrap().generation, 2);
    assert_eq!(world.joined(joining).unwrap().generation, 2);
    assert_eq!(world.commit("g", id, 2, 12), Err(ResponseError::RebalanceInProgress));
}

#[test]
fn members_go_on_after_their_coordinator_has_died() {
    let mut world = World::new();
    let members = world.settled("g", 2);
    assert_eq!(world.commit("g", &members[0].member_id, 1, 7), Ok(()));
    world.pass(9_000);
    world.fail_over();
    world.pass(9_000);
    for member in &members {
        assert_eq!(world.heartbeat("g", member), Ok(()), "sessions began anew");
        let synced = world.sync("g", member, &[]);
        assert!(world.synced(synced).unwrap().is_ok());
    }
    assert_eq!(world.offset("g"), Some(7));
    assert_eq!(world.commit("g", &members[1].member_id, 1, 8), Ok(()));
}

#[test]
fn a_group_without_members_is_forgotten_when_its_offsets_expire() {
    let mut world = World::new();
    world.topic("t", 1);
    let members = world.settled("g", 1);
    assert_eq!(world.commit("g", &members[0].member_id, 1, 7), Ok(()));
    for _ in 0..10 {
        world.pass(6_000);
        assert_eq!(world.heartbeat("g", &members[0]), Ok(()));
    }
    world.expire_offsets();
    assert_eq!(world.offset("g"), Some(7), "it is in use");
    assert_eq!(world.leave("g", &members[0].member_id), Ok(()));
    world.store_all();
    assert_eq!(world.state("g"), Some(State::Empty));
    world.pass(world.limits.retention_ms.unsigned_abs() / 2);
    world.expire_offsets();
    assert_eq!(world.offset("g"), Some(7));
    world.pass(world.limits.retention_ms.unsigned_abs() / 2);
    world.expire_offsets();
    assert_eq!((world.offset("g"), world.state("g")), (None, None));
    world.fail_over();
    assert_eq!(world.state("g"), None);
}

#[test]
fn offsets_of_a_wrong_clock_expire_neither_early_nor_late_after_the_correction() {
    for (error_ms, fails_over) in [(1 << 35, false), (-900_000, false), (1 << 35, true)] {
        let mut world = World::new();
        world.topic("t", 1);
        world.now.wall_ms += error_ms;
        if !fails_over {
            world.expire_offsets();
        }
        assert_eq!(world.commit("g", "", -1, 7), Ok(()));
        world.now.wall_ms -= error_ms;
        if fails_over {
            world.fail_over();
        }
        for (ms, left) in [(0, Some(7)), (world.limits.retention_ms - 1, Some(7)), (1, None)] {
            world.pass(ms.unsigned_abs());
            world.expire_offsets();
            assert_eq!(world.offset("g"), left, "{error_ms} {fails_over}");
        }
    }
}

#[test]
fn offsets_go_with_their_topic_though_the_group_commits() {
    let mut world = World::new();
    world.topic("t", 1);
    assert_eq!(world.commit("g", "", -1, 7), Ok(()));
    let _ = world.ask_commit("g", "", -1, 8).unwrap();
    world.topic("t", 0);
    world.expire_offsets();
    assert_eq!(world.offset("g"), None);
    world.expire_offsets();
    assert_eq!(world.state("g"), None, "nothing is left of the group");
}

#[test]
fn a_deletion_visits_only_the_offsets_of_its_topic() {
    let mut world = World::new();
    ["t", "u", "v"].into_iter().for_each(|name| world.topic(name, 1));
    for group in ["both", "only"] {
        assert_eq!(world.commit(group, "", -1, 7), Ok(()));
    }
    let mut value = world.table.get("both").unwrap().offsets.get("t", 0).unwrap().clone();
    value.topic_id = uuid::Uuid::nil();
    let (group, topic) = ("both".to_owned(), "u".to_owned());
    world.table.apply(super::records::Record::Offset {
        group,
        topic,
        partition: 0,
        value: Some(value),
    });
    // A visit would find every offset expired.
    world.pass(world.limits.retention_ms.unsigned_abs());
    world.delete_topic("v");
    assert_eq!((world.offset("both"), world.offset("only")), (Some(7), Some(7)));
    world.delete_topic("t");
    assert_eq!((world.offset("both"), world.state("only")), (None, None));
    assert!(world.table.get("both").unwrap().offsets.get("u", 0).is_some());
    world.delete_topic("u");
    assert_eq!(world.table, super::Table::default());
}

#[test]
fn offsets_of_a_topic_that_was_created_again_go_unless_they_are_new() {
    let mut world = World::new();
    for (commits, left) in [(false, None), (true, Some(8))] {
        world.topic("t", 1);
        assert_eq!(world.commit("g", "", -1, 7), Ok(()));
        world.topic("t", 0);
        world.topic("t", 1);
        if commits {
            let _ = world.ask_commit("g", "", -1, 8).unwrap();
        }
        world.expire_offsets();
        assert_eq!(world.offset("g"), left);
    }
}

#[test]
fn only_a_group_without_members_is_deleted() {
    let mut world = World::new();
    let members = world.settled("g", 1);
    assert_eq!(world.commit("g", &members[0].member_id, 1, 7), Ok(()));
    assert_eq!(world.delete("g"), Err(ResponseError::NonEmptyGroup));
    assert_eq!(world.leave("g", &members[0].member_id), Ok(()));
    assert_eq!(world.delete("g"), Ok(()));
    assert_eq!(world.delete("g"), Err(ResponseError::GroupIdNotFound));
    assert_eq!(world.offset("g"), None);
}

#[test]
fn a_group_that_could_not_be_deleted_is_there_yet() {
    let mut world = World::new();
    assert_eq!(world.commit("g", "", -1, 7), Ok(()));
    let asked = world.ask_delete("g");
    world.store_none(ResponseError::NotCoordinator);
    assert_eq!(world.stored(asked), Some(Err(ResponseError::NotCoordinator)));
    assert_eq!(world.state("g"), Some(State::Empty));
    assert_eq!(world.delete("g"), Ok(()));
    assert_eq!((world.state("g"), world.offset("g")), (None, None));
}

#[test]
fn a_group_that_is_deleted_while_it_is_written_does_not_come_back() {
    let mut world = World::new();
    let members = world.settled("g", 1);
    world.store_all();
    assert_eq!(world.leave("g", &members[0].member_id), Ok(()));
    assert_eq!(world.delete("g"), Ok(()));
    assert_eq!(world.state("g"), None);
    assert_eq!(world.table, Table::default());
}

#[test]
fn an_id_that_nobody_comes_with_leaves_nothing_behind() {
    let mut world = World::new();
    let _ = world.new_member("g");
    assert_eq!(world.state("g"), Some(State::Empty));
    world.pass(world::SESSION_MS);
    assert_eq!(world.state("g"), None);
    assert_eq!(world.machine.next_deadline(), None);
}
