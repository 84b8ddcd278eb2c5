//! Who belongs to the metadata group: every broker hears it, and 1, 3 or 5 of them vote, as many as the cluster has grown
//! to.
//!
//! Votes are added only while everybody concerned lives and the new voters have the group's log, so that no change makes
//! the cluster depend on a node that may not come. Deaths take no votes away, since the dead may come back; a removal does.
//! A voter that stays dead leaves its vote to a broker that lives, one at a time. Voters are spread over racks (`racks.rs`).
//! Draining brokers give their votes up once the others have no majority without them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::Index;

use super::racks::Racks;
use super::{Broker, Controller};
use crate::replica_id;
use jangbu_base::config::voter_count;
use jangbu_replication::consensus::{self, Members, ReplicaId};
use jangbu_replication::mutation::{self, Mutation};
use jangbu_replication::peer::PeerState;

/// Entries of the metadata group that a new voter may still lack.
const LAG_MAX: u64 = 1000;
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// One step towards the members there should be.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    AddLearner(ReplicaId),
    ChangeVoters(Vec<ReplicaId>),
    RemoveLearner(ReplicaId),
}

/// What is known of the brokers.
struct Seen<'a> {
    /// The one that leads the group.
    own: i32,
    /// Those that are registered.
    brokers: &'a [&'a Broker],
    removed: &'a BTreeSet<i32>,
    /// Those that are not waited for any more.
    lost: &'a BTreeSet<i32>,
    /// Those that respond.
    alive: BTreeSet<i32>,
    /// Those that have nearly all of the group's log.
    level: BTreeSet<i32>,
}

impl Controller {
    /// Makes the next change of members that is due; `lost` are brokers that stay dead. For the leader.
    ///
    /// # Errors
    /// [`consensus::Error`]; it is to be tried again.
    #[boxed]
    pub async fn level_members(
        &self,
        seen: &BTreeMap<i32, PeerState>,
        lost: &BTreeSet<i32>,
    ) -> Result<(), consensus::Error> {
        let members = self.group.members();
        if let Some(voters) = self.voters_with_successors(&members) {
            return self.change_voters(&members.voters, &voters).await;
        }
        let alive = seen.iter().filter(|(_, state)| state.alive).map(|(id, _)| *id);
        let alive = alive.chain([self.broker]).collect();
        let last = self.group.last_index().unwrap_or_default();
        let level =
            |at: &Option<Index>| at.is_some_and(|at| last.0.saturating_sub(at.0) <= LAG_MAX);
        let replication = self.group.replication();
        let level = replication.iter().filter(|(_, at)| level(at)).map(|(id, _)| id.broker());
        let level = level.collect();
        let step = {
            let image = self.image();
            let brokers: Vec<&Broker> = image.brokers.values().collect();
            let (brokers, removed) = (brokers.as_slice(), &image.removed);
            step(&members, &Seen { own: self.broker, brokers, removed, lost, alive, level })
        };
        match step {
            Some(Step::AddLearner(replica)) => self.group.add_learner(replica).await,
            Some(Step::ChangeVoters(voters)) => self.change_voters(&members.voters, &voters).await,
            Some(Step::RemoveLearner(replica)) => self.group.remove_learner(replica).await,
            None => Ok(()),
        }
    }

    async fn change_voters(
        &self,
        old: &[ReplicaId],
        new: &[ReplicaId],
    ) -> Result<(), consensus::Error> {
        let brokers: Vec<i32> = new.iter().map(|voter| voter.broker()).collect();
        if !brokers.contains(&self.broker) {
            // A successor can make the change without a time in which nobody leads.
            let stays = |id| brokers.contains(&id) && self.peers.is_direct(id);
            self.hand_over(stays, HAND_OVER_TIMEOUT).await;
            if !self.leads() {
                return Ok(());
            }
        }
        jangbu_log::info!(?brokers, "changing the metadata quorum voters");
        self.group.change_members(new).await?;
        if !brokers.contains(&self.broker) {
            // The successor adds the observers.
            return Ok(());
        }
        // A former voter has left the group, and needs the log as an observer.
        for former in old {
            let id = former.broker();
            if !brokers.contains(&id) && self.image().brokers.contains_key(&id) {
                self.group.add_learner(*former).await?;
            }
        }
        Ok(())
    }
}

fn step(members: &Members, seen: &Seen<'_>) -> Option<Step> {
    let all = || members.voters.iter().chain(&members.learners);
    let known = |replica: &ReplicaId| all().any(|member| member.broker() == replica.broker());
    let unheard = seen.brokers.iter().map(|broker| replica_id(broker.id)).find(|id| !known(id));
    if let Some(replica) = unheard.filter(|_| !mutation::is_on(Mutation::IgnoreJoiner)) {
        return Some(Step::AddLearner(replica));
    }
    let removed = |replica: &&ReplicaId| {
        seen.removed.contains(&replica.broker()) || is_replaced(**replica, all())
    };
    let mut voters = voters(members, seen);
    voters.sort_by_key(|voter| voter.broker());
    let is_same = voters.len() == members.voters.len()
        && voters.iter().all(|voter| members.voters.contains(voter));
    if !voters.is_empty() && (!is_same || members.joint) {
        return Some(Step::ChangeVoters(voters));
    }
    members.learners.iter().find(removed).copied().map(Step::RemoveLearner)
}

/// Whether one of `members` is a later replica on the same broker (`replace.rs`).
fn is_replaced<'a>(replica: ReplicaId, mut members: impl Iterator<Item = &'a ReplicaId>) -> bool {
    members.any(|other| other.broker() == replica.broker() && *other > replica)
}

/// Who is to vote next.
fn voters(members: &Members, seen: &Seen<'_>) -> Vec<ReplicaId> {
    let (able, racks) = (able(members, seen), Racks::of(seen.brokers.iter().copied()));
    let stays = |voter: &&ReplicaId| {
        !seen.removed.contains(&voter.broker()) && !is_replaced(**voter, members.voters.iter())
    };
    let mut voters: Vec<ReplicaId> = members.voters.iter().filter(stays).copied().collect();
    voters.sort_by_key(|voter| (seen.rank(*voter), seen.drains(*voter), voter.broker()));
    // Adds the best of `from` until there are `wanted`.
    let fill = |voters: &mut Vec<ReplicaId>, from: &[ReplicaId], wanted: usize| {
        while voters.len() < wanted {
            let free = from.iter().copied().filter(|one| !voters.contains(one));
            let cost = |one: &ReplicaId| {
                (seen.rank(*one), seen.drains(*one), racks.crowding(*one, voters))
            };
            let Some(best) = free.min_by_key(cost) else { return };
            voters.push(best);
        }
    };
    // A change that was broken off leaves the voters of both sides.
    if voters.len() < members.voters.len() || members.joint {
        let (wanted, mut next) = (voter_count(seen.brokers.len()), Vec::new());
        fill(&mut next, &voters, wanted.max(1));
        fill(&mut next, &able, wanted);
        return next;
    }
    let lives = |voter: &ReplicaId| seen.alive.contains(&voter.broker());
    let staying = || seen.brokers.iter().filter(|one| !one.draining).map(|one| one.id);
    let wanted = voter_count(staying().filter(|id| seen.alive.contains(id)).count());
    let gone = voters.iter().position(|voter| seen.lost.contains(&voter.broker()));
    if let Some(gone) = gone.filter(|_| !able.is_empty()) {
        voters.remove(gone);
        fill(&mut voters, &able, members.voters.len());
        return voters;
    }
    let (kept, leaving): (Vec<_>, Vec<_>) = voters.iter().partition(|one| !seen.drains(**one));
    let spare: Vec<_> = able.iter().copied().filter(|one| !seen.drains(*one)).collect();
    let is_ready = |one: &ReplicaId| {
        lives(one) && (one.broker() == seen.own || seen.level.contains(&one.broker()))
    };
    if kept.len() <= leaving.len() {
        let wanted = voter_count(staying().filter(|id| !seen.lost.contains(id)).count());
        let (kept, mut next) = (Vec::from_iter(kept.into_iter().filter(is_ready)), Vec::new());
        fill(&mut next, &kept, wanted);
        fill(&mut next, &spare, wanted);
        if wanted == 0 || next.len() < wanted {
            return voters;
        }
        // The leader can hand over only to a voter, so it stays for this step.
        if kept.is_empty() {
            next.truncate((wanted - 1).max(1));
            next.push(voters[0]);
        }
        return next;
    }
    let mut next = voters.clone();
    if voters.iter().all(lives) && voters.len() + spare.len() >= wanted {
        fill(&mut next, &spare, wanted);
    }
    // The rack of a broker is unknown until it registers.
    if voters.iter().all(|voter| seen.brokers.iter().any(|one| one.id == voter.broker())) {
        racks.spread(&mut next, &spare);
        next = racks.reduced(&next).unwrap_or(next);
    }
    if next.iter().all(is_ready) { next } else { voters }
}

impl Seen<'_> {
    /// Lower for a replica that should rather vote.
    fn rank(&self, replica: ReplicaId) -> (bool, bool, bool) {
        let id = replica.broker();
        (id != self.own, self.lost.contains(&id), !self.alive.contains(&id))
    }

    fn drains(&self, replica: ReplicaId) -> bool {
        self.brokers.iter().any(|broker| broker.id == replica.broker() && broker.draining)
    }
}

/// Learners that could vote.
fn able(members: &Members, seen: &Seen<'_>) -> Vec<ReplicaId> {
    let fits = |replica: &&ReplicaId| {
        let id = replica.broker();
        // A broker has two replicas while one replaces the other; it gets one vote at most.
        let is_only = members
            .voters
            .iter()
            .chain(&members.learners)
            .all(|other| other == *replica || other.broker() != id);
        is_only
            && seen.alive.contains(&id)
            && seen.level.contains(&id)
            && !seen.removed.contains(&id)
    };
    members.learners.iter().filter(fits).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicas(ids: &[i32]) -> Vec<ReplicaId> {
        ids.iter().map(|id| replica_id(*id)).collect()
    }

    /// Brokers that are registered, removed, dead, and dead for long. Whoever lives has the log; 1 leads.
    #[derive(Default)]
    struct Brokers<'a> {
        registered: &'a [i32],
        removed: &'a [i32],
        dead: &'a [i32],
        lost: &'a [i32],
        draining: &'a [i32],
        /// One letter for each broker from 1 on; a space for no rack.
        racks: &'a str,
    }

    fn next(voters: &[i32], learners: &[i32], of: &Brokers<'_>) -> Option<Step> {
        step_of(voters, learners, of, false)
    }

    fn step_of(voters: &[i32], learners: &[i32], of: &Brokers<'_>, joint: bool) -> Option<Step> {
        let members = Members { voters: replicas(voters), learners: replicas(learners), joint };
        step_for(&members, of)
    }

    fn step_for(members: &Members, of: &Brokers<'_>) -> Option<Step> {
        let rack = |id: i32| {
            let letter = (1..).zip(of.racks.chars()).find(|(at, rack)| *at == id && *rack != ' ');
            letter.map(|(_, rack)| rack.to_string()).unwrap_or_default()
        };
        let broker = |id: &i32| {
            let draining = of.draining.contains(id);
            Broker { id: *id, rack: rack(*id), draining, ..Broker::default() }
        };
        let brokers: Vec<_> = of.registered.iter().map(broker).collect();
        let brokers: Vec<_> = brokers.iter().collect();
        let set = |ids: &[i32]| ids.iter().copied().collect::<BTreeSet<_>>();
        let alive = &set(of.registered) - &set(of.dead);
        let (removed, lost) = (&set(of.removed), &set(of.lost));
        let level = alive.clone();
        step(members, &Seen { own: 1, brokers: &brokers, removed, lost, alive, level })
    }

    fn all(registered: &[i32]) -> Brokers<'_> {
        Brokers { registered, ..Brokers::default() }
    }

    fn vote(ids: &[i32]) -> Option<Step> {
        Some(Step::ChangeVoters(replicas(ids)))
    }

    #[test]
    fn every_broker_hears_the_metadata() {
        assert_eq!(next(&[1, 2, 3], &[], &all(&[1, 2, 3])), None);
        let learner = Step::AddLearner(replica_id(4));
        assert_eq!(next(&[1, 2, 3], &[], &all(&[1, 2, 3, 4])), Some(learner));
        assert_eq!(next(&[1, 2, 3], &[4], &all(&[1, 2, 3, 4])), None);
    }

    #[test]
    fn votes_grow_with_the_cluster_to_one_three_and_five() {
        assert_eq!(next(&[1], &[2], &all(&[1, 2])), None);
        assert_eq!(next(&[1], &[2, 3], &all(&[1, 2, 3])), vote(&[1, 2, 3]));
        assert_eq!(next(&[1, 2, 3], &[4], &all(&[1, 2, 3, 4])), None);
        assert_eq!(next(&[1, 2, 3], &[4, 5], &all(&[1, 2, 3, 4, 5])), vote(&[1, 2, 3, 4, 5]));
        assert_eq!(next(&[1, 2, 3, 4, 5], &[6], &all(&[1, 2, 3, 4, 5, 6])), None);
        let draining = Brokers { draining: &[8], ..all(&[1, 2, 3, 8]) };
        assert_eq!(next(&[1], &[8, 2, 3], &draining), vote(&[1, 2, 3]));
    }

    #[test]
    fn after_any_drain_the_other_brokers_have_a_majority() {
        for (count, mask) in (2..=7).flat_map(|n| (0..(1 << n) - 1).map(move |mask| (n, mask))) {
            let registered: Vec<i32> = (1..=count).collect();
            let (draining, staying): (Vec<i32>, Vec<i32>) =
                registered.iter().partition(|id| mask & (1 << (**id - 1)) != 0);
            let of = Brokers { draining: &draining, ..all(&registered) };
            let mut voters = registered[..voter_count(registered.len())].to_vec();
            for steps in 0.. {
                let others = registered.iter().copied().filter(|id| !voters.contains(id));
                let step = next(&voters, &others.collect::<Vec<_>>(), &of);
                let Some(Step::ChangeVoters(changed)) = step else { break };
                let changed: Vec<i32> = changed.into_iter().map(ReplicaId::broker).collect();
                assert!(steps < 2 && changed.iter().any(|id| voters.contains(id)), "{draining:?}");
                voters = changed;
            }
            let kept = voters.iter().filter(|id| staying.contains(id)).count();
            assert!(2 * kept > voters.len() && voters.len() % 2 == 1, "{draining:?}: {voters:?}");
        }
    }

    #[test]
    fn a_drain_takes_no_votes_away_because_a_broker_is_down() {
        let of = Brokers { draining: &[1, 2, 3], dead: &[6], ..all(&[1, 2, 3, 4, 5, 6]) };
        assert_eq!(next(&[1, 2, 3, 4, 5], &[6], &of), None);
        assert_eq!(next(&[1, 2, 3, 4, 5], &[6], &Brokers { dead: &[], ..of }), vote(&[4, 5, 6]));
    }

    #[test]
    fn votes_grow_only_while_everybody_concerned_lives_and_deaths_take_none_away() {
        let dead = |dead| Brokers { registered: &[1, 2, 3, 4, 5], dead, ..Brokers::default() };
        assert_eq!(next(&[1, 2, 3], &[4, 5], &dead(&[3])), None);
        assert_eq!(next(&[1, 2, 3], &[4, 5], &dead(&[5])), None);
        assert_eq!(next(&[1, 2, 3, 4, 5], &[], &dead(&[3, 4, 5])), None);
        let six = Brokers { registered: &[1, 2, 3, 4, 5, 6], dead: &[3], ..Brokers::default() };
        assert_eq!(
            next(&[1, 2, 3], &[4, 5, 6], &six),
            None,
            "with 3 dead, 5 voters need all others"
        );
        let two = Brokers { registered: &[1, 2, 3], dead: &[3], ..Brokers::default() };
        assert_eq!(next(&[1], &[2, 3], &two), None);
    }

    #[test]
    fn a_voter_that_stays_dead_leaves_its_vote_to_a_broker_that_lives() {
        let lost = Brokers {
            registered: &[1, 2, 3, 4, 5],
            dead: &[3, 4],
            lost: &[3, 4],
            ..Brokers::default()
        };
        assert_eq!(next(&[1, 2, 3], &[4, 5], &lost), vote(&[1, 2, 5]));
        assert_eq!(next(&[1, 2, 5], &[3, 4], &lost), None);
        let alone =
            Brokers { registered: &[1, 2, 3], dead: &[3], lost: &[3], ..Brokers::default() };
        assert_eq!(next(&[1, 2, 3], &[], &alone), None, "nobody could take it");
    }

    #[test]
    fn a_voter_that_was_removed_leaves_its_vote_to_a_broker_that_lives() {
        let after = |registered, removed| Brokers { registered, removed, ..Brokers::default() };
        let dead = Brokers { dead: &[9], ..after(&[1, 2, 4, 9], &[3]) };
        assert_eq!(next(&[1, 2, 3], &[9, 4], &dead), vote(&[1, 2, 4]));
        assert_eq!(next(&[1, 2, 3], &[], &after(&[1, 2], &[3])), vote(&[1]), "two need both");
        assert_eq!(next(&[2, 1, 3], &[], &after(&[1, 2], &[3])), vote(&[1]), "the leader stays");
        assert_eq!(next(&[1, 2, 3, 4, 5], &[], &after(&[1, 2, 3, 4], &[5])), vote(&[1, 2, 3]));
        assert_eq!(next(&[1], &[], &after(&[], &[1])), None, "somebody has to vote");
    }

    #[test]
    fn a_change_of_voters_that_was_broken_off_is_brought_to_an_end() {
        let lost =
            Brokers { registered: &[1, 2, 3, 4], dead: &[3], lost: &[3], ..Brokers::default() };
        assert_eq!(step_of(&[1, 2, 3, 4], &[], &lost, true), vote(&[1, 2, 4]));
        assert_eq!(step_of(&[1, 2, 3], &[], &all(&[1, 2, 3]), true), vote(&[1, 2, 3]));
        assert_eq!(step_of(&[1, 2, 3], &[], &all(&[1, 2, 3]), false), None);
    }

    #[test]
    fn a_rebuilt_replica_takes_the_place_of_its_predecessor_and_of_no_other() {
        let ([a, old, c], new) = ([1, 2, 3].map(replica_id), ReplicaId::new(2, 1));
        let next = |voters: &[ReplicaId], learners: &[ReplicaId], joint| {
            let members = Members { voters: voters.to_vec(), learners: learners.to_vec(), joint };
            step_for(&members, &all(&[1, 2, 3]))
        };
        assert_eq!(next(&[a, new, c], &[], false), None);
        assert_eq!(next(&[a, old, c], &[new], false), None);
        assert_eq!(next(&[a, old, new, c], &[], true), Some(Step::ChangeVoters(vec![a, new, c])));
        assert_eq!(next(&[a], &[old, new, c], false), Some(Step::RemoveLearner(old)));
    }

    #[test]
    fn a_broker_that_was_removed_hears_the_metadata_no_longer() {
        let gone = Some(Step::RemoveLearner(replica_id(4)));
        let of = Brokers { registered: &[1, 2, 3, 5], removed: &[4], ..Brokers::default() };
        assert_eq!(next(&[1, 2, 3], &[4, 5], &of), gone);
    }

    /// The voters after one step, which must be the last.
    fn settled(racks: &str, voters: &[i32], dead: &[i32], lost: &[i32]) -> Vec<i32> {
        let registered: Vec<i32> = (1..).take(racks.len()).collect();
        let of = Brokers { racks, dead, lost, ..all(&registered) };
        let step = |voters: &[i32]| {
            let others = registered.iter().copied().filter(|id| !voters.contains(id));
            next(voters, &others.collect::<Vec<_>>(), &of)
        };
        let Some(Step::ChangeVoters(changed)) = step(voters) else { return voters.to_vec() };
        let changed: Vec<i32> = changed.into_iter().map(ReplicaId::broker).collect();
        assert_eq!(step(&changed), None, "{racks:?} from {voters:?}");
        changed
    }

    #[test]
    fn voters_spread_over_racks_among_the_brokers_that_are_up() {
        assert_eq!(settled("aabc", &[1, 2, 3], &[], &[]), [1, 3, 4]);
        assert_eq!(settled("  bc", &[1, 2, 3], &[], &[]), [1, 3, 4]);
        assert_eq!(settled("aaabc", &[1, 2, 3, 4, 5], &[], &[]), [1, 4, 5]);
        assert_eq!(settled("aaa  ", &[1, 2, 3, 4, 5], &[], &[]), [1, 2, 3, 4, 5]);
        assert_eq!(settled("aaabcc", &[1, 4, 5], &[], &[]), [1, 2, 4, 5, 6]);
        assert_eq!(settled("aabc", &[1, 2, 3], &[4], &[]), [1, 2, 3]);
        assert_eq!(settled("aaabc", &[1, 2, 3, 4, 5], &[5], &[]), [1, 2, 3, 4, 5]);
        assert_eq!(settled("aabc", &[1, 3, 4], &[4], &[]), [1, 3, 4]);
        assert_eq!(settled("aabbcac", &[1, 2, 3, 4, 5], &[5], &[5]), [1, 2, 3, 4, 7]);
    }

    #[test]
    fn every_layout_settles_in_one_step_and_with_three_racks_none_holds_a_majority() {
        for (count, code) in
            (3..=6).flat_map(|n| (0..1_usize << (2 * n)).map(move |code| (n, code)))
        {
            let racks: String =
                (0..count).map(|at| ['a', 'b', 'c', ' '][(code >> (2 * at)) & 3]).collect();
            for initial in [1, 3, voter_count(count)] {
                let voters = settled(&racks, &[1, 2, 3, 4, 5][..initial], &[], &[]);
                assert!(voters.contains(&1) && [3, 5].contains(&voters.len()), "{racks:?}");
                let held = |rack| {
                    (1..)
                        .zip(racks.chars())
                        .filter(|(id, of)| *of == rack && voters.contains(id))
                        .count()
                };
                if "abc".chars().all(|rack| racks.contains(rack)) {
                    assert!("abc".chars().all(|rack| 2 * held(rack) < voters.len()), "{racks:?}");
                }
            }
        }
    }
}
