//! The order in which a plan's moves run, so that no disk fills on the way.
//!
//! A broker stores a new replica before the old one is deleted, and frees that space later still. So [`sort`] puts the moves into an
//! order that fits, and a [`Schedule`] starts each one only when its receivers have measured the free space for it.
//!
//! Invariant: a move overtakes an earlier one only with free space that the earlier one does not need, so the order always completes.
//!
//! Not here: how many moves run at a time, and whether a move still applies (`premise.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{Cluster, Move, Outcome, Plan};

/// How long a disk may take to free the space of a replica that has left. Kafka deletes its files after a minute or two.
const PATIENCE: Duration = Duration::from_secs(150);

/// Orders the moves, and sets each broker's peak. Returns false if no order keeps every disk within its limit, or within its planned
/// load if that is more.
///
/// User data comes before internal topics, the relief of a disk that is over its limit before the rest, and new leaders last.
pub(crate) fn sort(plan: &mut Plan, cluster: &Cluster) -> bool {
    let mut replay = Replay {
        cluster,
        brokers: plan
            .brokers
            .iter_mut()
            .map(|it| (it.id, (it.before.size.stored_bytes, it)))
            .collect(),
    };
    let mut classes = BTreeMap::<_, Vec<Move>>::new();
    for moved in std::mem::take(&mut plan.moves) {
        let is_internal = cluster.topics[moved.topic].is_internal;
        let class = (moved.is_reordering, is_internal, !replay.relieves(&moved));
        classes.entry(class).or_default().push(moved);
    }
    let mut pass = |waiting: &mut Vec<Move>| {
        let before = plan.moves.len();
        plan.moves.extend(waiting.extract_if(.., |moved| replay.run_if_it_fits(moved)));
        plan.moves.len() > before
    };
    while classes.values_mut().any(&mut pass) {}
    let stuck: Vec<Move> = classes.into_values().flatten().collect();
    stuck.iter().for_each(|moved| replay.run(moved));
    let fits = stuck.is_empty();
    plan.moves.extend(stuck);
    fits
}

/// Runs moves one at a time, on paper.
struct Replay<'a> {
    cluster: &'a Cluster,
    /// By id, what each broker stores at this point.
    brokers: BTreeMap<i32, (u64, &'a mut Outcome)>,
}

impl<'a> Replay<'a> {
    fn givers<'b>(&self, moved: &'b Move) -> impl Iterator<Item = &'a i32> + use<'a, 'b> {
        let old = &self.cluster.topics[moved.topic].partitions[moved.partition].replicas;
        old.iter().filter(|id| !moved.replicas.contains(id))
    }

    fn relieves(&self, moved: &Move) -> bool {
        let mut givers = self.givers(moved).filter_map(|id| self.brokers.get(id));
        givers.any(|(_, broker)| broker.is_over_limit(&broker.before))
    }

    fn run_if_it_fits(&mut self, moved: &Move) -> bool {
        let has_space = |(stored, broker): &(u64, &mut Outcome)| {
            let limit = broker.disk.map_or(u64::MAX, |disk| disk.limit_bytes());
            moved.stored_bytes <= limit.max(broker.after.size.stored_bytes).saturating_sub(*stored)
        };
        let fits = moved.receivers.iter().filter_map(|id| self.brokers.get(id)).all(has_space);
        if fits {
            self.run(moved);
        }
        fits
    }

    fn run(&mut self, moved: &Move) {
        for id in moved.receivers.iter().filter(|_| moved.stored_bytes > 0) {
            if let Some((stored, broker)) = self.brokers.get_mut(id) {
                *stored = stored.saturating_add(moved.stored_bytes);
                broker.peak_stored_bytes = broker.peak_stored_bytes.max(*stored);
            }
        }
        for id in self.givers(moved) {
            if let Some((stored, _)) = self.brokers.get_mut(id) {
                *stored = stored.saturating_sub(moved.stored_bytes);
            }
        }
    }
}

/// One measurement of the disks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Space {
    /// By broker, the bytes that it can write before it rejects writes. Space that is yet to be reclaimed does not count.
    pub free_bytes: BTreeMap<i32, u64>,
    /// By broker, the most that the reassignments in progress will still write. List them before measuring the disks.
    pub incoming_bytes: BTreeMap<i32, u64>,
}

impl Space {
    /// Notes a reassignment in progress, which will write up to `stored_bytes` on each of its `receivers`.
    pub fn expect(&mut self, receivers: impl IntoIterator<Item = i32>, stored_bytes: u64) {
        for id in receivers {
            let incoming = self.incoming_bytes.entry(id).or_default();
            *incoming = incoming.saturating_add(stored_bytes);
        }
    }
}

/// The moves of a plan that have not started, each known by its position in [`Plan::moves`].
#[derive(Debug, Default)]
pub struct Schedule {
    waiting: Vec<Waiting>,
    /// By broker whose disk is known.
    budgets: BTreeMap<i32, Budget>,
    /// How long nothing has been copied, started or freed.
    stalled: Duration,
}

#[derive(Debug)]
struct Waiting {
    position: usize,
    receivers: Vec<i32>,
    stored_bytes: u64,
}

#[derive(Debug)]
struct Budget {
    /// The free space that moves leave alone.
    margin_bytes: u64,
    /// What further moves may take.
    usable_bytes: u64,
    /// The most free space that it has had during this stall.
    best_bytes: u64,
}

impl Schedule {
    /// Until the first [measurement](Self::measure), the disks count as the plan found them.
    pub fn new(plan: &Plan) -> Self {
        let waiting = plan.moves.iter().enumerate().map(|(position, moved)| Waiting {
            position,
            receivers: moved.receivers.clone(),
            stored_bytes: moved.stored_bytes,
        });
        let budget = |broker: &Outcome| {
            let disk = broker.disk?;
            // Half of what the plan leaves free allows for sizes that have changed since.
            let spare = disk.usable_bytes.saturating_sub(broker.peak_stored_bytes) / 2;
            let margin_bytes = spare.min(disk.usable_bytes - disk.limit_bytes());
            let free = disk.usable_bytes.saturating_sub(broker.before.size.stored_bytes);
            let usable_bytes = free.saturating_sub(margin_bytes);
            Some((broker.id, Budget { margin_bytes, usable_bytes, best_bytes: 0 }))
        };
        let budgets = plan.brokers.iter().filter_map(budget).collect();
        Self { waiting: waiting.collect(), budgets, stalled: Duration::ZERO }
    }

    /// Takes a measurement. A broker that is missing from it keeps its free space. `idle` is the time since the last one, or `None`
    /// while one of the plan's moves is in progress.
    pub fn measure(&mut self, space: &Space, idle: Option<Duration>) {
        for (id, budget) in &mut self.budgets {
            let Some(free) = space.free_bytes.get(id) else { continue };
            let incoming = space.incoming_bytes.get(id).copied().unwrap_or(0);
            budget.usable_bytes = free.saturating_sub(incoming).saturating_sub(budget.margin_bytes);
        }
        let awaited = self.awaited().and_then(|id| self.budgets.get_mut(&id));
        match awaited.zip(idle) {
            Some((budget, idle)) if budget.usable_bytes <= budget.best_bytes => {
                self.stalled += idle
            }
            Some((it, _)) => (it.best_bytes, self.stalled) = (it.usable_bytes, Duration::ZERO),
            None => self.progress(),
        }
    }

    fn progress(&mut self) {
        self.stalled = Duration::ZERO;
        self.budgets.values_mut().for_each(|budget| budget.best_bytes = 0);
    }

    /// The moves that fit together now. `may_start` is asked in the plan's order, about each one that fits.
    pub fn due(&self, mut may_start: impl FnMut(usize) -> bool) -> Vec<usize> {
        let mut usable: BTreeMap<_, _> =
            self.budgets.iter().map(|(id, it)| (*id, it.usable_bytes)).collect();
        let starts = |next: &&Waiting| {
            let mut fits = true;
            // A move that waits reserves its space too.
            for id in &next.receivers {
                let Some(bytes_left) = usable.get_mut(id) else { continue };
                fits &= next.stored_bytes <= *bytes_left;
                *bytes_left = bytes_left.saturating_sub(next.stored_bytes);
            }
            fits && may_start(next.position)
        };
        self.waiting.iter().filter(starts).map(|next| next.position).collect()
    }

    /// Records that these moves have started.
    pub fn start(&mut self, positions: &[usize]) {
        for started in self.waiting.extract_if(.., |it| positions.contains(&it.position)) {
            for id in &started.receivers {
                let Some(budget) = self.budgets.get_mut(id) else { continue };
                budget.usable_bytes = budget.usable_bytes.saturating_sub(started.stored_bytes);
            }
        }
        if !positions.is_empty() {
            self.progress();
        }
    }

    /// Gives up the moves that `keep` rejects.
    pub fn retain(&mut self, mut keep: impl FnMut(usize) -> bool) {
        self.waiting.retain(|it| keep(it.position));
    }

    /// A broker that has too little free space for the next move.
    pub fn awaited(&self) -> Option<i32> {
        let next = self.waiting.first()?;
        let is_short =
            |id: &i32| self.budgets.get(id).is_some_and(|it| it.usable_bytes < next.stored_bytes);
        next.receivers.iter().copied().find(is_short)
    }

    /// The [awaited](Self::awaited) broker, once waiting is in vain: something else has taken the free space that the plan counted on.
    pub fn blocker(&self) -> Option<i32> {
        self.awaited().filter(|_| self.stalled >= PATIENCE)
    }

    /// The number of moves that wait.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether every move has started or was given up.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
