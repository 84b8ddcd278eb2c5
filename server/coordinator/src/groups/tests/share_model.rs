//! Share groups under seeded schedules in which writes commit, fail, fail after committing, or die with the coordinator.
//!
//! - Progress that was confirmed is in every later load and in the log, however late or often old writes arrive.
//! - No member is fenced or forgotten, and what the members were told ends up complete and balanced.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::protocol::proto::share::State;
use kafka_protocol::ResponseError;

use super::share::{beat, load, with_topic};
use super::world::World;
use crate::groups::Token;
use crate::groups::consumer::{Assignment, Heard};

const SEEDS: u64 = 150;
const STEPS: u64 = 200;

/// A linear congruential generator.
struct Dice(u64);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % end
    }
}

/// Lets the log or the clock take one step.
fn disturb(world: &mut World, dice: &mut Dice) {
    match dice.below(12) {
        0 => world.fail_over(),
        1 => world.store_in_doubt(),
        2 => world.store_none(ResponseError::CoordinatorNotAvailable),
        3 => world.pass(500),
        4..8 => world.store_all(),
        _ => _ = world.store_one(Ok(())),
    }
}

/// Leaders and resets only move `next` forward here, so it must never fall below a confirmed value.
#[test]
fn confirmed_progress_is_never_lost() {
    let mut confirmations = 0;
    for seed in 0..SEEDS {
        let (mut world, mut dice) = (with_topic(1), Dice(seed));
        world.ask_reset(0).unwrap();
        world.store_all();
        let (mut leaders, mut sent) = (Vec::<State>::new(), Vec::<State>::new());
        let (mut loads, mut writes) = (Vec::<(Token, State)>::new(), Vec::<(Token, i64)>::new());
        let mut confirmed = 0;
        for step in 1..STEPS {
            match dice.below(20) {
                0 | 1 => {
                    let epoch = i32::try_from(leaders.len() + dice.below(3)).unwrap();
                    loads.extend(world.ask_load(0, load(epoch, step)));
                }
                2 => {
                    let next = 1_000 * step.cast_signed();
                    writes.push((world.ask_reset(next).unwrap(), next));
                }
                3..8 if !leaders.is_empty() => {
                    let at = leaders.len().saturating_sub(1 + dice.below(4) / 3);
                    leaders[at].sequence += 1;
                    leaders[at].next += 1;
                    sent.push(leaders[at].clone());
                }
                8..14 if !sent.is_empty() => {
                    let state = &sent[sent.len().saturating_sub(1 + dice.below(4))];
                    writes.extend(world.ask_write(state.clone()).map(|token| (token, state.next)));
                }
                _ => disturb(&mut world, &mut dice),
            }
            for (_, state) in loads.extract_if(.., |it| world.stored(it.0) == Some(Ok(()))) {
                assert!(state.next >= confirmed, "seed {seed}, step {step}: a stale load");
                leaders.push(state);
            }
            for (_, next) in writes.extract_if(.., |it| world.stored(it.0) == Some(Ok(()))) {
                confirmed = confirmed.max(next);
                confirmations += 1;
            }
            assert!(world.committed_state().unwrap().next >= confirmed, "seed {seed}, step {step}");
        }
    }
    assert!(confirmations > 5 * SEEDS, "{confirmations} confirmations prove little");
}

#[derive(Default)]
struct Client {
    epoch: i32,
    topics: &'static [&'static str],
    /// Whether the coordinator has confirmed `topics`.
    is_subscribed: bool,
    assigned: Assignment,
    /// Its latest heartbeat. The responses to earlier ones are lost.
    waits: Option<Token>,
}

impl Client {
    fn send(&mut self, id: usize, world: &mut World) -> Result<(), ResponseError> {
        let topics = if self.is_subscribed { &[] } else { self.topics };
        self.waits = Some(world.ask_share_beat(&beat(&id.to_string(), self.epoch, topics))?);
        Ok(())
    }

    fn receive(&mut self, world: &World) {
        if let Some(Ok(Heard { epoch, assignment, .. })) = self.waits.and_then(|it| world.heard(it))
        {
            (self.epoch, self.is_subscribed) = (epoch, true);
            if let Some(assigned) = assignment {
                self.assigned = assigned;
            }
        }
    }
}

#[test]
fn members_stay_and_reach_a_balanced_assignment() {
    const SUBSCRIPTIONS: [&[&str]; 3] = [&["t"], &["u"], &["t", "u"]];
    for seed in 0..SEEDS {
        let (mut world, mut dice) = (with_topic(1), Dice(seed));
        let mut clients = BTreeMap::<usize, Client>::new();
        for step in 0..STEPS {
            let id = dice.below(7);
            match dice.below(20) {
                0 => world.topic(["t", "u"][id % 2], dice.below(12).try_into().unwrap()),
                1 if clients.remove(&id).is_some() => {
                    // It is unknown if its join was lost.
                    let _ = world.share_beat(&id.to_string(), -1, &[]);
                }
                2 | 3 => {
                    let client = clients.entry(id).or_default();
                    (client.topics, client.is_subscribed, client.waits) =
                        (SUBSCRIPTIONS[dice.below(3)], false, None);
                }
                4..10 if let Some(client) = clients.get_mut(&id) => {
                    assert_eq!(client.send(id, &mut world), Ok(()), "seed {seed}, step {step}");
                }
                10..14 => clients.values_mut().for_each(|client| client.receive(&world)),
                _ => disturb(&mut world, &mut dice),
            }
        }
        for _ in 0..2 {
            for (id, client) in &mut clients {
                assert_eq!(client.send(*id, &mut world), Ok(()), "seed {seed}");
                world.store_all();
                client.receive(&world);
            }
        }
        for name in ["t", "u"] {
            check_balance(&world, name, &clients, seed);
        }
    }
}

fn check_balance(world: &World, name: &str, clients: &BTreeMap<usize, Client>, seed: u64) {
    let Some(facts) = world.catalog.get(name) else { return };
    for client in clients.values() {
        assert_eq!(
            client.assigned.contains_key(&facts.id),
            client.topics.contains(&name),
            "seed {seed}"
        );
    }
    let held: Vec<_> = clients.values().filter_map(|it| it.assigned.get(&facts.id)).collect();
    if held.is_empty() {
        return;
    }
    let by_member: BTreeSet<usize> = held.iter().map(|partitions| partitions.len()).collect();
    let holders = |index| held.iter().filter(|partitions| partitions.contains(&index)).count();
    for counts in [by_member, (0..facts.partitions).map(holders).collect()] {
        let (min, max) = (*counts.first().unwrap(), *counts.last().unwrap());
        assert!(min > 0 && max - min <= 1, "seed {seed}: {held:?}");
    }
}
