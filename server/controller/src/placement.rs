//! Which brokers hold a partition's replicas, and which of them is preferred as leader. Pure.
//!
//! In this order: brokers that are alive and not draining, then as many racks as possible, then the same number of
//! replicas (and of leaders) of this topic on each broker, then brokers that share few of its partitions, then the same load over
//! all topics, then in turns. So each broker has many neighbours, which heal it in parallel.
//!
//! Invariant: a partition's replicas are on different brokers.
//!
//! Not here: whether there are enough brokers (`server/broker/src/topics.rs`), moving replicas (`health/moves.rs`).

use std::collections::{BTreeSet, HashMap};

use super::image::Data;

/// A broker that may get replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Candidate {
    pub id: i32,
    /// Empty when it has none: then it is one by itself.
    pub rack: String,
    /// It is alive and not draining.
    pub usable: bool,
    pub draining: bool,
    /// Partitions over all topics that prefer it as leader.
    pub leaders: usize,
    /// Replicas over all topics.
    pub replicas: usize,
}

/// The brokers of the cluster with what they hold.
pub fn candidates(data: &Data) -> Vec<Candidate> {
    let candidate = |broker: &super::Broker| {
        let (replicas, leaders) = data.load(broker.id);
        Candidate {
            id: broker.id,
            rack: broker.rack.clone(),
            usable: !broker.dead && !broker.draining,
            draining: broker.draining,
            leaders,
            replicas,
        }
    };
    data.brokers.values().map(candidate).collect()
}

/// Replicas for `count` more partitions of a topic that has `existing` ones. There are as many replicas each as
/// asked for, or as candidates if those are fewer.
pub fn place(
    candidates: &[Candidate],
    existing: &[Vec<i32>],
    replication_factor: usize,
    count: usize,
) -> Vec<Vec<i32>> {
    let mut round = Round::new(candidates, existing);
    (0..count).map(|done| round.next(replication_factor, count - done)).collect()
}

/// The replicas with those that are lost replaced by usable brokers, each in its place; the candidates take note of it.
/// Those for which there is no broker stay. `None` when that is all of them.
pub(crate) fn replace(
    candidates: &mut [Candidate],
    replicas: &[i32],
    lost: impl Fn(i32) -> bool,
) -> Option<Vec<i32>> {
    let replaced = replacement(candidates, replicas, lost, |_| ())?;
    count_added(candidates, replicas, &replaced);
    Some(replaced)
}

/// Counts the replicas that a move from `replicas` to `target` adds.
pub(super) fn count_added(candidates: &mut [Candidate], replicas: &[i32], target: &[i32]) {
    for candidate in candidates {
        candidate.replicas +=
            usize::from(target.contains(&candidate.id) && !replicas.contains(&candidate.id));
    }
}

/// What [`replace`] would choose. A low `rank` counts for less than a free rack, and for more than a low load.
pub(super) fn replacement<R: Ord>(
    candidates: &[Candidate],
    replicas: &[i32],
    lost: impl Fn(i32) -> bool,
    rank: impl Fn(i32) -> R,
) -> Option<Vec<i32>> {
    let mut replaced = replicas.to_vec();
    for place in 0..replaced.len() {
        if !lost(replaced[place]) {
            continue;
        }
        let rack = |id: &i32| candidates.iter().find(|c| c.id == *id).map(|c| c.rack.as_str());
        let stay = replaced.iter().filter(|id| !lost(**id));
        let racks: BTreeSet<&str> = stay.filter_map(rack).filter(|rack| !rack.is_empty()).collect();
        let free = |at: &usize| {
            let candidate = &candidates[*at];
            candidate.usable && !lost(candidate.id) && !replaced.contains(&candidate.id)
        };
        let best = (0..candidates.len()).filter(free).min_by_key(|at| {
            let candidate = &candidates[*at];
            (
                racks.contains(candidate.rack.as_str()),
                rank(candidate.id),
                candidate.replicas,
                candidate.id,
            )
        });
        if let Some(best) = best {
            replaced[place] = candidates[best].id;
        }
    }
    (replaced != replicas).then_some(replaced)
}

/// The replicas followed by usable brokers, up to `replication_factor` in all: on other racks first, then the least loaded.
/// The candidates' replica counts are updated.
pub(crate) fn extend(
    candidates: &mut [Candidate],
    replicas: &[i32],
    replication_factor: usize,
) -> Vec<i32> {
    let mut extended = replicas.to_vec();
    while extended.len() < replication_factor {
        let held = candidates.iter().filter(|c| extended.contains(&c.id) && !c.rack.is_empty());
        let racks: BTreeSet<String> = held.map(|candidate| candidate.rack.clone()).collect();
        let free = candidates.iter_mut().filter(|c| c.usable && !extended.contains(&c.id));
        let best = free.min_by_key(|c| (racks.contains(&c.rack), c.replicas, c.id));
        let Some(best) = best else { break };
        best.replicas += 1;
        extended.push(best.id);
    }
    extended
}

/// What one topic's partitions have got so far, by the position of the broker among the candidates.
struct Round<'a> {
    candidates: &'a [Candidate],
    leaders: Vec<usize>,
    replicas: Vec<usize>,
    /// How many partitions two brokers share, in both orders.
    shared: HashMap<(usize, usize), usize>,
    /// The leader of the partition before.
    last: Option<usize>,
}

impl<'a> Round<'a> {
    fn new(candidates: &'a [Candidate], existing: &[Vec<i32>]) -> Self {
        let nothing = vec![0; candidates.len()];
        let (leaders, shared) = (nothing.clone(), HashMap::new());
        let mut round = Self { candidates, leaders, replicas: nothing, shared, last: None };
        let at = |id: &i32| candidates.iter().position(|candidate| candidate.id == *id);
        for partition in existing {
            let places: Vec<usize> = partition.iter().filter_map(at).collect();
            round.take(&places);
        }
        round
    }

    fn take(&mut self, places: &[usize]) {
        if let Some(leader) = places.first() {
            self.leaders[*leader] += 1;
            self.last = Some(*leader);
        }
        for place in places {
            self.replicas[*place] += 1;
            for other in places {
                *self.shared.entry((*place, *other)).or_default() += 1;
            }
        }
    }

    /// The replicas of the first of `left` more partitions.
    fn next(&mut self, replication_factor: usize, left: usize) -> Vec<i32> {
        let Some(leader) = self.leader() else { return Vec::new() };
        let mut places = vec![leader];
        while places.len() < replication_factor.min(self.candidates.len()) {
            let Some(next) = self.follower(&places, replication_factor, left) else { break };
            places.push(next);
        }
        self.take(&places);
        places.into_iter().map(|place| self.candidates[place].id).collect()
    }

    fn leader(&self) -> Option<usize> {
        let count = self.candidates.len();
        // The first one is the candidate behind the last leader.
        let turn =
            |place: usize| self.last.map_or(place, |last| (place + count - last - 1) % count);
        (0..count).min_by_key(|place| {
            let candidate = &self.candidates[*place];
            let here = (self.leaders[*place], candidate.leaders, candidate.replicas);
            (!candidate.usable, here, turn(*place))
        })
    }

    fn follower(&self, places: &[usize], replication_factor: usize, left: usize) -> Option<usize> {
        let count = self.candidates.len();
        let leader = *places.first()?;
        let racks: BTreeSet<&str> = places.iter().map(|p| self.rack(*p)).collect();
        // Each time a broker leads, another one stands behind it: if it dies, all of them share what it led.
        let earlier = if count > replication_factor { self.candidates[leader].leaders } else { 0 };
        let led = self.leaders[leader] + earlier;
        let turn = |place: usize| {
            let distance = (place + count - leader) % count;
            let others = (count - 1).max(1);
            (distance + others - 1 + led % others) % others
        };
        // Until the last lap every broker gets its turn anyway, and the load would pair the same ones in each topic.
        let is_last_lap = left * replication_factor <= count || count <= replication_factor;
        (0..count).filter(|place| !places.contains(place)).min_by_key(|place| {
            let candidate = &self.candidates[*place];
            let shares_rack = !candidate.rack.is_empty() && racks.contains(self.rack(*place));
            let shared = places.iter().filter_map(|other| self.shared.get(&(*place, *other)));
            let load = if is_last_lap { candidate.replicas } else { 0 };
            let here = (self.replicas[*place], shared.sum::<usize>(), load);
            (!candidate.usable, shares_rack, here, turn(*place))
        })
    }

    fn rack(&self, place: usize) -> &'a str {
        &self.candidates[place].rack
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn brokers(racks: &[&str]) -> Vec<Candidate> {
        let candidate = |(id, rack): (i32, &&str)| Candidate {
            id,
            rack: (*rack).to_owned(),
            usable: true,
            ..Candidate::default()
        };
        (1..).zip(racks).map(candidate).collect()
    }

    #[test]
    fn leaders_take_turns_and_so_do_those_behind_them() {
        let placed = place(&brokers(&[""; 3]), &[], 3, 6);
        assert_eq!(placed[..3], [[1, 2, 3], [2, 3, 1], [3, 1, 2]]);
        assert_eq!(placed[3..], [[1, 3, 2], [2, 1, 3], [3, 2, 1]]);
    }

    #[test]
    fn added_partitions_go_on_where_the_others_ended() {
        assert_eq!(place(&brokers(&[""; 3]), &[vec![1], vec![2]], 1, 2), [[3], [1]]);
    }

    #[test]
    fn topics_of_one_partition_go_to_the_broker_that_leads_least() {
        let mut brokers = brokers(&[""; 3]);
        (brokers[0].leaders, brokers[1].leaders) = (2, 1);
        assert_eq!(place(&brokers, &[], 1, 1), [[3]]);
    }

    #[test]
    fn a_new_broker_does_not_get_all_partitions_of_the_next_topic() {
        let mut brokers = brokers(&[""; 3]);
        for old in &mut brokers[..2] {
            (old.leaders, old.replicas) = (1000, 1000);
        }
        assert_eq!(place(&brokers, &[], 1, 3), [[3], [1], [2]]);
    }

    #[test]
    fn a_broker_that_is_dead_or_drains_is_the_last_resort_and_leads_nothing() {
        let mut brokers = brokers(&[""; 3]);
        brokers[0].usable = false;
        assert!(place(&brokers, &[], 2, 9).iter().all(|replicas| !replicas.contains(&1)));
        assert!(place(&brokers, &[], 3, 9).iter().all(|replicas| replicas[2] == 1));
    }

    #[test]
    fn a_lost_replica_goes_to_a_free_rack_and_there_to_the_broker_that_holds_least() {
        let mut brokers = brokers(&["a", "b", "c", "a", "b", "b"]);
        brokers[2].usable = false;
        (brokers[1].replicas, brokers[5].replicas) = (2, 1);
        let lost = |id| id == 3;
        assert_eq!(
            replace(&mut brokers, &[3, 1], lost),
            Some(vec![5, 1]),
            "b is free, and 5 empty"
        );
        assert_eq!(brokers[4].replicas, 1);
        assert_eq!(replace(&mut brokers, &[1, 3, 2], lost), Some(vec![1, 4, 2]), "no rack is free");
        assert_eq!(replace(&mut brokers[..3], &[1, 3, 2], lost), None, "no broker is free");
        assert_eq!(replace(&mut brokers, &[1, 2], lost), None, "nothing is lost");
    }

    #[test]
    fn a_broker_shares_its_partitions_with_most_others() {
        for (count, topics, partitions) in [(12, 1, 240), (12, 240, 1), (12, 20, 12), (30, 1, 600)]
        {
            let (mut brokers, mut all) = (brokers(&vec![""; count]), Vec::new());
            for (broker, replicas) in brokers.iter_mut().zip(0..) {
                broker.replicas = replicas;
            }
            for _ in 0..topics {
                for replicas in place(&brokers, &[], 3, partitions) {
                    for broker in &mut brokers {
                        broker.leaders += usize::from(replicas[0] == broker.id);
                        broker.replicas += usize::from(replicas.contains(&broker.id));
                    }
                    all.push(replicas);
                }
            }
            for Candidate { id, .. } in &brokers {
                let with: BTreeSet<_> = all.iter().filter(|it| it.contains(id)).flatten().collect();
                assert!(4 * with.len() > 3 * count, "{topics} x {partitions}: {id} has {with:?}");
            }
        }
    }

    fn clusters() -> impl Strategy<Value = (Vec<Candidate>, usize, usize)> {
        let broker = ("[abc]?", any::<bool>(), 0..50_usize, 0..50_usize);
        let brokers = proptest::collection::vec(broker, 1..9).prop_map(|brokers| {
            let candidate =
                |(id, (rack, usable, leaders, more)): (i32, (String, bool, usize, usize))| {
                    Candidate {
                        id,
                        rack,
                        usable,
                        leaders,
                        replicas: leaders + more,
                        draining: false,
                    }
                };
            (1..).zip(brokers).map(candidate).collect::<Vec<_>>()
        });
        (brokers, 1..6_usize, 1..60_usize)
    }

    fn spread(
        candidates: &[Candidate],
        among: impl Fn(&Candidate) -> bool,
        of: impl Fn(i32) -> usize,
    ) -> usize {
        let counts: Vec<usize> = candidates.iter().filter(|c| among(c)).map(|c| of(c.id)).collect();
        counts.iter().max().unwrap_or(&0) - counts.iter().min().unwrap_or(&0)
    }

    proptest! {
        #[test]
        fn every_partition_has_different_brokers_and_a_usable_leader_if_there_is_one(
            (candidates, factor, count) in clusters(),
        ) {
            let placed = place(&candidates, &[], factor, count);
            prop_assert_eq!(placed.len(), count);
            let usable: BTreeSet<i32> = candidates.iter().filter(|c| c.usable).map(|c| c.id).collect();
            for replicas in placed {
                let distinct: BTreeSet<i32> = replicas.iter().copied().collect();
                prop_assert_eq!(distinct.len(), factor.min(candidates.len()));
                prop_assert_eq!(replicas.len(), distinct.len());
                prop_assert!(usable.is_empty() || usable.contains(&replicas[0]));
                let used = distinct.intersection(&usable).count();
                prop_assert_eq!(used, factor.min(usable.len()), "a dead broker before a live one");
            }
        }

        #[test]
        fn leaders_are_even_over_usable_brokers((candidates, factor, count) in clusters()) {
            let placed = place(&candidates, &[], factor, count);
            let led = |id| placed.iter().filter(|replicas| replicas[0] == id).count();
            prop_assert!(spread(&candidates, |c| c.usable, led) <= 1);
        }

        #[test]
        fn replicas_are_even_without_racks(
            (mut candidates, factor, count) in clusters(),
        ) {
            for candidate in &mut candidates {
                (candidate.rack, candidate.usable) = (String::new(), true);
            }
            let placed = place(&candidates, &[], factor, count);
            let held = |id| placed.iter().filter(|replicas| replicas.contains(&id)).count();
            prop_assert!(spread(&candidates, |_| true, held) <= 2);
        }

        #[test]
        fn replicas_are_on_as_many_racks_as_there_are((candidates, factor, count) in clusters()) {
            let mut candidates = candidates;
            candidates.iter_mut().for_each(|c| c.usable = true);
            let rack = |id: i32| {
                let found = candidates.iter().find(|c| c.id == id).unwrap();
                if found.rack.is_empty() { id.to_string() } else { found.rack.clone() }
            };
            let racks: BTreeSet<String> = candidates.iter().map(|c| rack(c.id)).collect();
            for replicas in place(&candidates, &[], factor, count) {
                let on: BTreeSet<String> = replicas.iter().map(|id| rack(*id)).collect();
                prop_assert_eq!(on.len(), replicas.len().min(racks.len()));
            }
        }
    }
}
