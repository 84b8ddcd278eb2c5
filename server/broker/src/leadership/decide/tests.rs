//! Single decisions. The cluster simulation checks that they add up to progress.

use jangbu_engine::Index;
use proptest::prelude::*;

use super::*;

const TERM: u64 = 7;

/// Node `node` of three level replicas, of which node 1 leads.
fn healthy(node: i32) -> Situation {
    let member = |id| {
        let role = if id == 1 { Role::Leads } else { Role::Follows };
        let claim = (id != node).then_some(Claim { term: TERM, role, handicap: 0 });
        Member { node: id, claim, preferred: id == 1, ..Member::default() }
    };
    let raft = Observation {
        term: TERM,
        phase: if node == 1 { Phase::Leading } else { Phase::Following(1) },
        configs: vec![vec![1, 2, 3]],
        members: (1..=3).map(|id| (id, Some(0))).collect(),
        may_stand: true,
        last: Some(Index(9)),
        applied: Some(Index(9)),
        heard: Some(Duration::ZERO),
        latency: Duration::ZERO,
    };
    let reachable = (1..=3).map(member).collect();
    Situation { node, raft, reachable, age: STALL, confirmed: true, ..Situation::default() }
}

fn after(node: i32, change: impl FnOnce(&mut Situation)) -> Decision {
    let mut situation = healthy(node);
    change(&mut situation);
    decide(&situation)
}

fn claim(situation: &mut Situation, node: usize) -> &mut Claim {
    situation.reachable[node - 1].claim.as_mut().unwrap()
}

#[test]
fn a_healthy_group_is_at_rest() {
    for decision in [1, 2, 3].map(|node| decide(&healthy(node))) {
        assert_eq!(
            (decision.action, decision.turn, decision.heartbeat),
            (Action::Stay, None, false)
        );
    }
}

#[test]
fn followers_of_an_unreachable_leader_stand_in_turn_if_they_can_win() {
    let turn = |node, unfit| {
        let decision = after(node, |it| {
            it.reachable.remove(0);
            it.reachable[0].unfit = unfit;
        });
        decision.turn.map(|turn| decision.delay + turn)
    };
    assert_eq!([turn(2, false), turn(3, false)], [Some(Duration::ZERO), Some(STAGGER)]);
    assert_eq!([turn(2, true), turn(3, true)], [Some(STAGGER), Some(Duration::ZERO)]);
    assert_eq!(after(2, |it| it.reachable.retain(|member| member.node == 2)).turn, None);
}

#[test]
fn a_leader_that_cannot_commit_yields() {
    let changes: [fn(&mut Situation); 4] = [
        |it| it.reachable.truncate(1),
        |it| it.stuck = STALL,
        |it| it.reachable.iter_mut().for_each(|member| member.claim = None),
        |it| it.raft.configs.push(vec![1, 4, 5]),
    ];
    assert_eq!(changes.map(|change| after(1, change).claim.role), [Role::Yields; 4]);
    let follower = after(2, |it| claim(it, 1).role = Role::Yields);
    assert_eq!((follower.action, follower.delay), (Action::Replace(Cause::LeaderYields), SETTLE));
}

#[test]
fn a_late_claim_is_awaited_but_a_withdrawn_one_is_not() {
    let delay =
        |confirmed| after(2, |it| (it.confirmed, it.reachable[0].claim) = (confirmed, None)).delay;
    assert_eq!([delay(false), delay(true)], [CLAIM_DELAY, Duration::ZERO]);
}

#[test]
fn a_leader_sends_a_heartbeat_when_a_replica_disagrees() {
    assert!(after(1, |it| claim(it, 2).term += 1).heartbeat);
    assert!(after(1, |it| claim(it, 2).term -= 1).heartbeat);
    let waiting = after(2, |it| it.stuck = TICK).claim;
    assert!(after(1, |it| *claim(it, 2) = waiting).heartbeat);
}

#[test]
fn only_current_metadata_deposes_a_leader_that_is_marked_dead() {
    let action =
        |handicap| after(2, |it| (it.handicap, it.reachable[0].dead) = (handicap, true)).action;
    assert_eq!(
        [action(0), action(ISOLATED)],
        [Action::Replace(Cause::LeaderMarkedDead), Action::Stay]
    );
}

#[test]
fn a_leader_on_a_hung_disk_abdicates_only_if_the_others_can_do_without_it() {
    let abdicates = |handicap| {
        after(1, |it| {
            (it.disk_hangs, claim(it, 2).handicap, claim(it, 3).handicap) =
                (true, handicap, handicap)
        })
        .abdicate
    };
    assert_eq!([abdicates(0), abdicates(DEGRADED)], [true, false]);
}

proptest! {
    #[test]
    fn one_transfer_reaches_the_best_replica(handicaps in [0..UNFIT, 0..UNFIT, 0..UNFIT], first in 1..=3) {
        let of = |node: i32| handicaps[usize::try_from(node - 1).unwrap()];
        let next = |leader| {
            let decision = after(leader, |it| {
                (it.raft.phase, it.handicap) = (Phase::Leading, of(leader));
                for member in &mut it.reachable {
                    member.claim = member.claim.map(|claim| Claim { handicap: of(member.node), ..claim });
                }
            });
            if let Action::Transfer(to) = decision.action { to } else { leader }
        };
        prop_assert_eq!(Some(of(next(first))), handicaps.into_iter().min());
        prop_assert_eq!(next(next(first)), next(first));
    }
}

#[test]
fn a_mass_failover_delays_only_the_later_candidates() {
    let turn = |node, elections| {
        let decision = after(node, |it| {
            it.reachable.remove(0);
            it.backlog = backlog(elections);
        });
        decision.delay + decision.turn.unwrap()
    };
    assert_eq!(turn(2, 1_000_000), Duration::ZERO);
    assert_eq!(turn(3, ELECTIONS_COVERED), STAGGER);
    assert_eq!(turn(3, ELECTIONS_COVERED + 500), STAGGER + 500 * ELECTION_COST);
    assert_eq!(turn(3, 1_000_000), STAGGER + BACKLOG_MAX);
}
