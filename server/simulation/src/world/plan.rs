//! What a seed decides before the run: the cluster, its settings, and which faults can happen.

use std::collections::BTreeSet;

use jangbu_server::Config;
use jangbu_server::config::security::PeerAuthMode;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use super::disk;
use super::faults::{KINDS, Kind};
use super::machine::Power;
use crate::context::NodeInfo;
use crate::network::address;
use crate::scenario::{self, BACKUP_RETENTION_MS, CARELESS_RETENTION_MS, Incident, Scenario};

/// Lower seeds have no [`Plan::last_faults`], so those in `seeds.txt` keep their scenarios.
const COMPOUND_FROM: u64 = 1000;

/// How faults are scheduled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Schedule {
    /// One permanent fault, at the end of the fault phase.
    Single,
    /// One permanent fault, at a moment that the workload suggests.
    Hinted,
    /// One rack of a settled cluster fails for good.
    RackLoss,
    /// Overlapping faults, this far apart on average.
    Storm { interval_ms: u64 },
}

#[derive(Debug)]
pub(super) struct Plan {
    pub scenario: Scenario,
    pub incident: Option<Incident>,
    /// The nodes whose disks the incident loses or turns back.
    pub forgetful: BTreeSet<i32>,
    pub nodes: i32,
    /// The rack of each node; empty if there are none.
    pub racks: Vec<i32>,
    pub round_trip_ms: u64,
    pub schedule: Schedule,
    pub faults_ms: u64,
    /// Further faults, mostly broken links, that begin together at the end of the fault phase.
    pub last_faults: u32,
    /// A random subset, since some faults hide others (swarm testing). Not empty.
    pub kinds: Vec<Kind>,
    /// Whether replicas go idle, leave the ISR and are replaced within a run. Otherwise these settings have their defaults.
    pub has_short_timeouts: bool,
    /// `None` without an object store.
    pub backup_interval_ms: Option<u64>,
}

/// One of `items`, which must not be empty.
pub(super) fn pick<T: Clone>(random: &mut StdRng, items: &[T]) -> T {
    items[random.random_range(0..items.len())].clone()
}

impl Plan {
    pub(super) fn draw(seed: u64, random: &mut StdRng) -> Self {
        let schedule = match random.random_range(0..20) {
            0..7 => Schedule::Single,
            7..10 => Schedule::Hinted,
            10 => Schedule::RackLoss,
            _ => Schedule::Storm { interval_ms: pick(random, &[700, 2000, 5000]) },
        };
        let (nodes, rack_count, faults_ms) = match schedule {
            Schedule::RackLoss => (pick(random, &[5, 6, 7, 7]), 3, 30_000),
            _ => (
                pick(random, &[3, 3, 3, 3, 4, 5, 5, 5, 6, 7]),
                pick(random, &[0, 0, 2, 3]),
                random
                    .random_range(5000..if schedule == Schedule::Single { 12_000 } else { 40_000 }),
            ),
        };
        let mut racks: Vec<_> =
            (0..nodes).filter_map(|index: i32| index.checked_rem(rack_count)).collect();
        if random.random_bool(0.7) {
            racks.sort_unstable();
        }
        let mut kinds: Vec<_> = KINDS.into_iter().filter(|_| random.random_bool(0.3)).collect();
        kinds.push(pick(random, &KINDS));
        let round_trip_ms = pick(random, &[0, 0, 0, 0, 0, 0, 0, 20, 100, 300]);
        let has_short_timeouts = round_trip_ms < 100 && random.random_bool(0.3);
        let is_compound =
            seed >= COMPOUND_FROM && schedule != Schedule::RackLoss && random.random();
        let last_faults = if is_compound { random.random_range(1..=6) } else { 0 };
        let plan = Self {
            scenario: Scenario::of(seed),
            incident: Incident::of(seed),
            forgetful: BTreeSet::new(),
            last_faults,
            nodes,
            racks,
            round_trip_ms,
            schedule,
            faults_ms,
            kinds,
            has_short_timeouts,
            backup_interval_ms: None,
        };
        let plan = if scenario::has_backup(seed) { plan.with_backup(random) } else { plan };
        let plan = if plan.incident.is_some() { plan.with_incident(random) } else { plan };
        if plan.scenario == Scenario::Intact { plan } else { plan.with_damage(random) }
    }

    /// Keeps the cluster small, and gives the incident time.
    fn with_incident(mut self, random: &mut StdRng) -> Self {
        let (nodes, forgetful) = match self.incident {
            Some(Incident::LostDisks) => pick(random, &[(5, 2), (5, 2), (5, 1), (4, 1)]),
            Some(Incident::OldCopy) => (pick(random, &[3, 3, 4, 5]), 1),
            Some(Incident::Membership | Incident::Snapshots) => (pick(random, &[3, 3, 4, 5]), 0),
            Some(Incident::JointLoss) => (5, 0),
            Some(Incident::Careless) => (pick(random, &[1, 1, 3]), 0),
            _ => (3, 0),
        };
        if self.incident == Some(Incident::Careless) {
            self.backup_interval_ms = Some(pick(random, &[3000, 3_600_000]));
        }
        self.nodes = nodes;
        // The last node stays intact, so that an incident can take it down for good.
        self.forgetful = (1..nodes).sample(random, forgetful).into_iter().collect();
        self.racks.clear();
        self.round_trip_ms = self.round_trip_ms.min(100);
        // Re-replication could give a partition a majority on the lost disks.
        self.has_short_timeouts &=
            !matches!(self.incident, Some(Incident::LostDisks | Incident::Balancing));
        self.schedule = Schedule::Storm { interval_ms: pick(random, &[2000, 5000, 10_000]) };
        self.kinds.extend(random.random_bool(0.4).then_some(Kind::ThinLinks));
        self.faults_ms = match self.incident {
            Some(Incident::OldCopy | Incident::LostDisks | Incident::Membership) => {
                random.random_range(10_000..30_000)
            }
            Some(Incident::PowerCuts) => 30_000,
            _ => 4000,
        };
        self
    }

    /// Makes faults overlap with many rounds of the backup.
    fn with_backup(mut self, random: &mut StdRng) -> Self {
        // Enough to move a replica; these runs are long.
        self.nodes = self.nodes.min(4);
        self.racks.truncate(4);
        self.backup_interval_ms = Some(pick(random, &[2000, 3000, 4000]));
        self.schedule = Schedule::Storm { interval_ms: pick(random, &[2000, 5000]) };
        self.faults_ms = random.random_range(25_000..40_000);
        self
    }

    /// Makes crashes and leader changes overlap with the repairs.
    fn with_damage(mut self, random: &mut StdRng) -> Self {
        self.schedule = Schedule::Storm { interval_ms: pick(random, &[2000, 5000]) };
        self.kinds.extend([
            Kind::Process(Power::Killed),
            Kind::Process(Power::Crashed),
            Kind::Isolate,
        ]);
        self.faults_ms = random.random_range(25_000..40_000);
        self.last_faults = 0;
        if matches!(self.scenario, Scenario::Subsets { .. }) {
            self.nodes = 3;
            self.racks.clear();
            self.round_trip_ms = self.round_trip_ms.min(20);
        }
        self
    }

    /// Whether a clock can be wrong at any time of the run.
    pub(super) fn has_clock_jumps(&self) -> bool {
        self.last_faults > 0 || self.kinds.iter().any(|kind| matches!(kind, Kind::ClockJump))
    }

    pub(super) fn ids(&self) -> Vec<i32> {
        (1..=self.nodes).collect()
    }

    fn rack(&self, id: i32) -> Option<i32> {
        self.racks.get(usize::try_from(id - 1).ok()?).copied()
    }

    /// The nodes in the rack of `id`; without racks, only that one.
    pub(super) fn rack_mates(&self, id: i32) -> Vec<i32> {
        let Some(rack) = self.rack(id) else { return vec![id] };
        (1..=self.nodes).filter(|other| self.rack(*other) == Some(rack)).collect()
    }

    pub(super) fn node(&self, id: i32) -> NodeInfo {
        let rack = self.rack(id).map(|rack| format!("rack-{rack}"));
        NodeInfo { id, kafka: address(id, 9092), http: address(id, 9600), rack }
    }

    /// The settings of a process on a further host, which knows the cluster only by the address of `contact`.
    pub(super) fn joiner_settings(&self, host: i32, contact: i32) -> Config {
        let mut settings = self.settings(host, None);
        (settings.node, settings.cluster) = (None, None);
        settings.join = Some(address(contact, 9093).to_string());
        settings.peer_listen = Some(address(host, 9093));
        settings
    }

    /// The settings of a copy of node `id` on `host`. Its list has the hosts of the other copies, or else those of the original.
    pub(super) fn copy_settings(&self, id: i32, host: i32, has_own_list: bool) -> Config {
        let mut settings = self.settings(host, None);
        (settings.node, settings.peer_listen) = (Some(id), Some(address(host, 9093)));
        if has_own_list {
            let member = |other: i32| format!("{other}@{}", address(host - id + other, 9093));
            settings.cluster =
                Some(self.ids().into_iter().map(member).collect::<Vec<_>>().join(","));
        }
        settings
    }

    pub(super) fn settings(&self, id: i32, store_url: Option<String>) -> Config {
        let node = self.node(id);
        let members: Vec<_> =
            (1..=self.nodes).map(|id| format!("{id}@{}", address(id, 9093))).collect();
        let mut settings = Config {
            data: disk::directory(id),
            listen: vec![node.kafka.to_string()],
            http: node.http,
            node: Some(id),
            cluster: Some(members.join(",")),
            rack: node.rack.unwrap_or_default(),
            memory: Some(512 << 20),
            ..Config::default()
        };
        if self.has_short_timeouts {
            settings.idle_ms = 3000;
            settings.replica_lag_max_ms = 5000;
            settings.heal_after_ms = 10_000;
            settings.retention_check_ms = 5000;
        }
        if self.incident.is_some() {
            settings.retention_check_ms = 2000;
        }
        if let Some(interval_ms) = self.backup_interval_ms {
            settings.object_store = store_url;
            settings.backup_interval_ms = interval_ms;
            settings.backup_retention_ms = BACKUP_RETENTION_MS;
            settings.retention_check_ms = 1000;
        }
        if self.incident == Some(Incident::Careless) {
            settings.backup_retention_ms = CARELESS_RETENTION_MS;
            // So that a copy can run on another host.
            settings.cluster.take_if(|_| self.nodes == 1);
        }
        settings.authorize = true;
        settings.peer_auth = Some(PeerAuthMode::Optional);
        settings.super_users = vec!["User:ANONYMOUS".to_owned()];
        settings
    }
}
