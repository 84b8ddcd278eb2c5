//! Decides when faults begin and end, and chooses the core that must make progress.
//!
//! It reads the nodes' state to aim faults and to find a valid core. It never acts on a Raft group.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::disk::{Damage, Harm, Target};
use super::faults::{Fault, KINDS, Kind};
use super::machine::{Condition, Machine, Power, SHUTDOWN_MS_MAX};
use super::plan::{Plan, Schedule, pick};
use crate::context::Hint;
use crate::network::{self, Conditions};
use crate::oracle::quorums::holds_majority;
use crate::scenario::Scenario;
use crate::system::now_ms;

const NEVER: u64 = u64::MAX;

pub(super) struct Nemesis {
    pub plan: Plan,
    random: StdRng,
    /// With the time at which each ends.
    active: Vec<(u64, Fault)>,
    /// The hint to follow next, and when.
    hinted: Option<(u64, Hint)>,
    next_ms: u64,
    next_damage_ms: u64,
    end_ms: u64,
}

impl Nemesis {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let plan = Plan::draw(seed, &mut random);
        Self {
            plan,
            random,
            active: Vec::new(),
            hinted: None,
            next_ms: 0,
            next_damage_ms: 0,
            end_ms: NEVER,
        }
    }

    /// Starts the fault phase.
    pub(super) fn begin(&mut self) {
        self.end_ms = now_ms() + self.plan.faults_ms;
    }

    pub(super) fn hint(&mut self, hint: Hint) {
        let follows = match self.plan.schedule {
            Schedule::Single | Schedule::RackLoss => false,
            Schedule::Hinted => self.active.is_empty() && matches!(hint, Hint::Node(_)),
            // A node that is down would keep the records in its WAL.
            Schedule::Storm { .. } => !matches!(self.plan.scenario, Scenario::Subsets { .. }),
        };
        if follows && self.hinted.is_none() && self.random.random_bool(0.3) {
            let delay = match hint {
                Hint::Node(_) => self.random.random_range(0..=30 + 3 * self.plan.round_trip_ms),
                Hint::MetadataChange(_) => 0,
            };
            self.hinted = Some((now_ms() + delay, hint));
        }
    }

    /// Runs one millisecond of the fault phase. Returns the core when that is over.
    pub(super) fn step(&mut self, machines: &mut [Machine]) -> Option<BTreeSet<i32>> {
        let now = now_ms();
        if self.active.iter().any(|(end, _)| *end <= now) {
            self.heal(machines, |end, _| end <= now);
        }
        if now >= self.next_damage_ms {
            self.next_damage_ms = self.damage(machines);
        }
        if let Some((_, hint)) = self.hinted.take_if(|(at, _)| *at <= now) {
            self.follow(machines, hint);
        }
        if let Schedule::Storm { interval_ms } = self.plan.schedule
            && now >= self.next_ms
        {
            self.next_ms = now + self.random.random_range(1..2 * interval_ms);
            let faults = self.draw(machines);
            self.inject(machines, faults);
        }
        (now >= self.end_ms).then(|| self.finish(machines))
    }

    /// Restarts nodes with damaged files. Returns when to do so again.
    fn damage(&mut self, machines: &mut [Machine]) -> u64 {
        let (now, scenario) = (now_ms(), self.plan.scenario);
        if scenario == Scenario::Intact {
            return NEVER;
        }
        if matches!(scenario, Scenario::Subsets { .. }) && self.next_damage_ms == 0 {
            // Recovery moves the records out of the WAL, where damage to one would take all later ones with it.
            let kill = |node| (now + 1, Fault::Process { node, power: Power::Killed });
            self.active.extend(self.plan.ids().into_iter().map(kill));
            self.apply(machines);
            self.next_ms = now + self.random.random_range(200..4000);
            return self.next_ms;
        }
        let power = pick(&mut self.random, &[Power::Stopped, Power::Killed, Power::Crashed]);
        let (mut end, mut next) = (now + self.random.random_range(10..1000), NEVER);
        for machine in &mut *machines {
            let node = machine.id;
            if scenario == Scenario::FailingDisk(node) {
                let damage = self.draw_damage(machine.disk.can_return());
                tracing::info!("damage: node {node} {power:?}, {damage:?}");
                machine.disk.pending.push(damage);
                let longest = pick(&mut self.random, &[500, 3000, 15_000, 30_000]);
                next = end + self.random.random_range(1..longest);
            } else if let Scenario::Subsets { .. } = scenario {
                tracing::info!("damage: node {node} {power:?}, subsets of the records");
                machine.disk.pending.push(Damage::Records(scenario.damaged_on(node)));
                // No node may start while another still has intact copies in memory.
                end = end.max(now + if power == Power::Stopped { SHUTDOWN_MS_MAX + 10 } else { 0 });
                self.next_ms = end;
            } else {
                continue;
            }
            self.active.push((end, Fault::Process { node, power }));
        }
        self.apply(machines);
        next
    }

    fn draw_damage(&mut self, can_return: bool) -> Damage {
        let random = &mut self.random;
        if can_return && random.random() {
            return Damage::Return;
        }
        if random.random_bool(0.25) {
            return Damage::Loss;
        }
        let targets =
            [Target::Payload, Target::Bucket, Target::Wal, Target::Manifest, Target::Meta];
        let harms = [Harm::Flip, Harm::Zero, Harm::Truncate, Harm::Remove];
        Damage::File(pick(random, &targets), pick(random, &harms), random.random_range(0..1 << 30))
    }

    fn follow(&mut self, machines: &mut [Machine], hint: Hint) {
        let (node, kinds) = match hint {
            Hint::Node(node) => {
                (node, [Kind::Process(Power::Killed), Kind::Process(Power::Crashed), Kind::Isolate])
            }
            Hint::MetadataChange(node) => {
                (node, [Kind::LostReplies, Kind::LostReplies, Kind::SilentPair])
            }
        };
        let peer = self.victim(machines, Some(node), 1.0);
        let faults = pick(&mut self.random, &kinds).draw(&mut self.random, &self.plan, node, peer);
        self.inject(machines, faults);
        if self.plan.schedule == Schedule::Hinted {
            self.end_ms = now_ms() + 1000;
        }
    }

    /// A node other than `except`: the controller with probability `bias`, and otherwise any.
    fn victim(&mut self, machines: &mut [Machine], except: Option<i32>, bias: f64) -> i32 {
        machines.iter_mut().for_each(Machine::observe);
        let views = machines.iter().filter_map(|machine| machine.metadata.as_ref());
        let controller = views.map(|view| (view.term, view.leader)).max().and_then(|(_, id)| id);
        let ids: Vec<_> = self.plan.ids().into_iter().filter(|id| Some(*id) != except).collect();
        let aimed = controller.filter(|id| ids.contains(id) && self.random.random_bool(bias));
        aimed.unwrap_or_else(|| pick(&mut self.random, &ids))
    }

    fn draw(&mut self, machines: &mut [Machine]) -> Vec<Fault> {
        let kind = match self.plan.schedule {
            Schedule::RackLoss => Kind::RackFailure,
            _ => pick(&mut self.random, &self.plan.kinds),
        };
        let node = self.victim(machines, None, 0.3);
        let peer = self.victim(machines, Some(node), 0.2);
        kind.draw(&mut self.random, &self.plan, node, peer)
    }

    fn inject(&mut self, machines: &mut [Machine], faults: Vec<Fault>) {
        let end = match self.plan.schedule {
            Schedule::Storm { .. } => {
                let longest = pick(&mut self.random, &[500, 4000, 4000, 20_000]);
                now_ms() + self.random.random_range(10..longest)
            }
            _ => NEVER,
        };
        if !faults.is_empty() {
            tracing::info!("fault: {}", list(&faults));
        }
        self.active.extend(faults.into_iter().map(|fault| (end, fault)));
        self.apply(machines);
    }

    /// Ends the fault phase: heals a core, and leaves the other faults as they are.
    fn finish(&mut self, machines: &mut [Machine]) -> BTreeSet<i32> {
        let is_storm = matches!(self.plan.schedule, Schedule::Storm { .. });
        if self.active.is_empty() || (is_storm && self.random.random()) {
            let faults = self.draw(machines);
            self.inject(machines, faults);
        }
        for _ in 0..self.plan.last_faults {
            let kind = if self.random.random_bool(0.6) {
                Kind::CutLink
            } else {
                pick(&mut self.random, &KINDS)
            };
            let node = self.victim(machines, None, 0.5);
            let peer = self.victim(machines, Some(node), 0.0);
            let faults = kind.draw(&mut self.random, &self.plan, node, peer);
            self.inject(machines, faults);
        }
        machines.iter_mut().for_each(Machine::observe);
        let mut cores = self.cores(machines);
        cores.shuffle(&mut self.random);
        // The more faults stay and the larger the core, the more is demanded.
        if !is_storm || self.random.random_bool(0.7) {
            let kept =
                |core: &_| self.active.iter().filter(|(_, fault)| fault.spares(core)).count();
            cores.sort_by_key(|core| (kept(core), core.len()));
        }
        let core = cores.pop().unwrap_or_else(|| self.plan.ids().into_iter().collect());
        self.heal(machines, |_, fault| !fault.spares(&core));
        core
    }

    /// The majorities of the nodes that include a quorum of every metadata configuration that any node holds.
    fn cores(&self, machines: &[Machine]) -> Vec<BTreeSet<i32>> {
        let all: BTreeSet<_> = self.plan.ids().into_iter().collect();
        // The only intact copy may be on any node, and a node that has lost data has no vote.
        if self.plan.scenario != Scenario::Intact {
            return vec![all];
        }
        let (mut sets, forgetful) = (vec![&all], &self.plan.forgetful);
        // It is the cluster's duty to place its voters so that it survives the loss of a rack.
        if self.plan.schedule != Schedule::RackLoss {
            let views = machines.iter().filter_map(|machine| machine.metadata.as_ref());
            sets.extend(views.flat_map(|view| &view.voters).filter(|voters| !voters.is_empty()));
        }
        (0..1 << all.len())
            .map(|bits: u32| all.iter().copied().filter(|id| bits >> (id - 1) & 1 == 1).collect())
            // A node that has lost data must be renewed, by a majority that does not count it.
            .filter(|core| forgetful.is_subset(core))
            .filter(|core| sets.iter().all(|set| holds_majority(&(core - forgetful), set)))
            .collect()
    }

    /// Adds faults that last until they are healed.
    pub(super) fn impose(&mut self, machines: &mut [Machine], faults: &[Fault]) {
        tracing::info!("fault: {}", list(faults));
        self.active.extend(faults.iter().map(|fault| (NEVER, fault.clone())));
        self.apply(machines);
    }

    /// Ends the faults that `ends` selects, given their scheduled end.
    pub(super) fn heal(&mut self, machines: &mut [Machine], ends: impl Fn(u64, &Fault) -> bool) {
        let ended = self.active.extract_if(.., |(end, fault)| ends(*end, fault));
        let ended: Vec<_> = ended.map(|(_, fault)| fault).collect();
        if !ended.is_empty() {
            tracing::info!("healed: {}", list(&ended));
        }
        for fault in ended {
            if let Fault::LostReplies { connections, .. } = fault {
                network::with(|network| connections.into_iter().for_each(|id| network.reset(id)));
            }
        }
        self.apply(machines);
    }

    /// Makes the network and the machines match the active faults.
    pub(super) fn apply(&self, machines: &mut [Machine]) {
        let mut links =
            Conditions { latency_ms: self.plan.round_trip_ms / 2, ..Conditions::default() };
        for (_, fault) in &self.active {
            match fault {
                Fault::Process { node, power: Power::Crashed } => links.dead_hosts.extend([node]),
                Fault::Cut { from, to } => links.cuts.extend([(*from, *to)]),
                Fault::Delay { from, to, ms } => links.delays_ms.extend([((*from, *to), *ms)]),
                Fault::Thin { from, to, bytes_per_second } => {
                    links.rates.extend([((*from, *to), *bytes_per_second)]);
                }
                Fault::Silent { connections, .. } => {
                    links.silent.extend(connections.iter().flat_map(|id| [*id, id.other()]))
                }
                Fault::LostReplies { connections, .. } => {
                    links.silent.extend(connections.iter().map(|id| id.other()))
                }
                _ => {}
            }
        }
        network::with(|network| network.set_conditions(links));
        for machine in machines {
            machine.set_condition(self.condition(machine.id));
        }
    }

    fn condition(&self, id: i32) -> Condition {
        let mut sum = Condition::default();
        for (_, fault) in &self.active {
            match *fault {
                Fault::Process { node, power } if node == id => sum.power = sum.power.max(power),
                Fault::Skew { node, ms } if node == id => sum.skew_ms = ms,
                Fault::SlowDisk { node, ms } if node == id => {
                    sum.sync_delay_ms = sum.sync_delay_ms.max(ms)
                }
                Fault::HungDisk { node } if node == id => sum.sync_delay_ms = NEVER,
                Fault::FullDisk { node } if node == id => sum.is_full = true,
                _ => {}
            }
        }
        sum
    }

    /// The active faults.
    pub(super) fn describe(&self) -> String {
        match self.active.as_slice() {
            [] => "none".to_owned(),
            active => list(active.iter().map(|(_, fault)| fault)),
        }
    }
}

fn list<'a>(faults: impl IntoIterator<Item = &'a Fault>) -> String {
    faults.into_iter().map(Fault::to_string).collect::<Vec<_>>().join(", ")
}
