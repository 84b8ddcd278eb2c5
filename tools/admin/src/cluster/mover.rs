//! Carries out a plan while the cluster changes, and finds out what came of it.
//!
//! Invariants:
//! - A move starts only if its partition is still as it was planned, and changes the replication factor only if that is its purpose.
//! - Moves start in the plan's order, and only onto disks that have free space for them now.
//! - A reassignment onto a broker that has begun to drain, is cordoned, stays dead, or whose disk has filled up, is cancelled. The others go on.
//! - Afterwards a plan holds only the moves that the cluster shows as made.
//!
//! Not here: planning (`plan.rs`), what a command does about the moves that were not made (`moves.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::bail;
use jangbu_cli::Brokers;
use jangbu_client::{Broker, BrokerId, Client, Move, Moving};
use jangbu_planner::{Premise, Schedule};
use jangbu_terminal::output;
use jangbu_terminal::progress::{Progress, Unit};

use super::plan::{Disks, Planned};
use super::sizes::{cordoned, space, storage};
use super::status::awaited;
use super::view::{Placed, View};
use super::{LOOK, METADATA_TIMEOUT};

/// Moves that are in progress at the same time, so that they do not all copy at once.
pub(super) const MOVES_AT_A_TIME: usize = 50;
/// The disks are checked whenever no move has ended for this long.
const DISK_CHECK: Duration = Duration::from_secs(5);
/// How often the disks are measured while a move waits for free space, and otherwise.
const MEASURE_SOON: Duration = Duration::from_secs(1);
const MEASURE_LATER: Duration = Duration::from_secs(30);
/// How long a broker may take to report its free space.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a dead broker keeps its reassignments, so that a restart does not discard what it has copied.
const DEAD_PATIENCE: Duration = Duration::from_secs(60);

/// Someone else has cancelled the drain that the command was carrying out.
#[derive(Debug)]
pub(super) struct DrainCancelled(i32);

impl fmt::Display for DrainCancelled {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the drain of broker {} was cancelled meanwhile; it is not drained", self.0)
    }
}

impl std::error::Error for DrainCancelled {}

/// Makes the moves of one command.
pub(super) struct Mover<'a> {
    client: &'a Client,
    flags: &'a Brokers,
    /// The brokers that the command has marked as draining. It follows every reassignment off them, whoever started it.
    drained: &'a [i32],
    /// The brokers that the command adds. It follows every reassignment onto them too.
    added: &'a [i32],
    /// The partitions whose reassignment it follows without having started it.
    adopted: BTreeSet<(String, i32)>,
    /// The brokers whose disk was full at some time, or never had the planned free space. They get nothing for the rest of the command, so that it ends.
    pub(super) full: BTreeSet<i32>,
    /// The brokers that were cordoned at the last measurement.
    cordoned: BTreeSet<i32>,
    /// The brokers whose disk space it has said that it waits for.
    cramped: BTreeSet<i32>,
    /// Since when each receiver has been dead.
    dead: BTreeMap<i32, Instant>,
    /// Why moves were given up, by receiver.
    obstacles: BTreeMap<i32, String>,
    /// The partitions whose move is known to be cancelled or replaced, so that no metadata will show it.
    given_up: BTreeSet<(String, i32)>,
    /// Those of them whose move was not started, because they had changed since the plan.
    outdated: BTreeSet<(String, i32)>,
}

/// What came of a plan.
pub(super) struct Outcome {
    /// The cluster afterwards.
    pub(super) view: View,
    /// Says how many moves were not made, and why.
    pub(super) shortfall: Option<String>,
    /// The partitions that need another plan: they changed before their turn, or were being reassigned by someone else.
    pub(super) unplanned: usize,
}

impl Outcome {
    /// Says why the plan's goal was not reached, if so.
    pub(super) fn failure(&self) -> Option<String> {
        let count = output::counted(self.unplanned, "partition");
        let changed = (self.unplanned > 0).then(|| format!("someone else has reassigned {count}"));
        self.shortfall.clone().or(changed)
    }
}

impl<'a> Mover<'a> {
    pub(super) fn new(client: &'a Client, flags: &'a Brokers, drained: &'a [i32]) -> Self {
        let (adopted, full, dead, obstacles, given_up, outdated) = Default::default();
        Self {
            client,
            flags,
            drained,
            added: &[],
            adopted,
            full,
            cordoned: BTreeSet::new(),
            cramped: BTreeSet::new(),
            dead,
            obstacles,
            given_up,
            outdated,
        }
    }

    pub(super) fn adding(client: &'a Client, flags: &'a Brokers, added: &'a [i32]) -> Self {
        Self { added, ..Self::new(client, flags, &[]) }
    }

    /// Makes the moves, waits for them, and reduces `planned` to those that were made.
    ///
    /// # Errors
    /// [`DrainCancelled`], and those of the client.
    pub(super) async fn carry_out(&mut self, planned: &mut Planned) -> anyhow::Result<Outcome> {
        (self.obstacles, self.given_up, self.outdated, self.cordoned) = Default::default();
        self.adopt().await?;
        planned.deferred = planned.deferred.saturating_sub(self.adopted.len());
        let total = planned.moves.len() + self.adopted.len();
        let mut progress = Progress::new(planned.moves.len() as u64, Unit::Partitions);
        let ended = self.follow(planned, &mut progress).await;
        progress.finish();
        ended?;
        let view = self.await_metadata(planned).await?;
        let is_outdated = |it: &&Move| self.outdated.contains(&(it.topic.clone(), it.partition));
        let outdated = planned.missed(&view).filter(is_outdated).count();
        let dropped =
            self.adopted.intersection(&self.given_up).filter(|it| !self.outdated.contains(*it));
        let missed = planned.missed(&view).count() - outdated + dropped.count();
        planned.keep_made(&view);
        let mut reasons: Vec<_> = self.obstacles.values().map(String::as_str).collect();
        if reasons.is_empty() {
            reasons.push("someone else has cancelled or replaced them");
        }
        let total = output::counted(total, "reassignment");
        let shortfall = format!("{missed} of {total} did not complete: {}", reasons.join(", and "));
        let unplanned = outdated + planned.deferred;
        Ok(Outcome { view, shortfall: (missed > 0).then_some(shortfall), unplanned })
    }

    /// Waits for the reassignments that are in progress now, except those that a dead broker or a full disk blocks.
    /// Returns the cluster afterwards.
    pub(super) async fn await_others(&mut self) -> anyhow::Result<View> {
        let key = |it: &Moving| (it.topic.clone(), it.partition);
        let mut left: BTreeSet<_> = self.client.moving().await?.iter().map(key).collect();
        announce(left.len());
        let mut disks_due = Instant::now();
        while !left.is_empty() {
            tokio::time::sleep(LOOK).await;
            if disks_due <= Instant::now() {
                self.full.extend(Disks::fetch(self.flags).await.full);
                disks_due = Instant::now() + DISK_CHECK;
            }
            let brokers = self.client.describe_cluster_at_controller().await?.brokers;
            let can_end = |it: &&Moving| {
                let all = it.to.iter().chain(&it.removing).copied();
                let dead: BTreeSet<_> = all.filter(|id| !is_alive(&brokers, id.0)).collect();
                awaited(it, true, &dead).is_none()
                    && !it.adding.iter().any(|id| self.full.contains(&id.0))
            };
            let moving = self.client.moving().await?;
            let running: BTreeSet<_> = moving.iter().filter(can_end).map(key).collect();
            left.retain(|it| running.contains(it));
        }
        self.look().await
    }

    /// The cluster now.
    ///
    /// # Errors
    /// [`DrainCancelled`], and those of the client.
    pub(super) async fn look(&self) -> anyhow::Result<View> {
        let view = View::of(self.client).await?;
        self.check_drain(&view.cluster.brokers)?;
        Ok(view)
    }

    /// Whether the command waits for a reassignment, whoever started it.
    fn follows(&self, moving: &Moving) -> bool {
        moving.removing.iter().any(|id| self.drained.contains(&id.0))
            || moving.adding.iter().any(|id| self.added.contains(&id.0))
    }

    /// Records and announces the reassignments to follow that are already in progress.
    async fn adopt(&mut self) -> anyhow::Result<()> {
        let mut moving = self.client.moving().await?;
        moving.retain(|it| self.follows(it));
        self.adopted = moving.into_iter().map(|it| (it.topic, it.partition)).collect();
        announce(self.adopted.len());
        Ok(())
    }

    /// Returns once none of the moves is in progress.
    async fn follow(&mut self, planned: &Planned, progress: &mut Progress) -> anyhow::Result<()> {
        let (mut waiting, mut measured) = (Schedule::new(&planned.plan), Instant::now());
        waiting.measure(&planned.space, None);
        let (mut active, mut quiet_since) = (Vec::<&Move>::new(), Instant::now());
        loop {
            let brokers = self.client.describe_cluster_at_controller().await?.brokers;
            if let Err(cancelled) = self.check_drain(&brokers) {
                // These may have started after the other command has cancelled what was in progress.
                let moving = self.client.moving().await?;
                let is_live = |id: &BrokerId| is_alive(&brokers, id.0);
                let own = moving.iter().filter(|it| active.iter().any(|own| is_same(own, it)));
                cancel(self.client, own.filter(|it| it.removing.iter().all(is_live))).await?;
                return Err(cancelled);
            }
            let pause = if waiting.awaited().is_some() { MEASURE_SOON } else { MEASURE_LATER };
            if !waiting.is_empty() && measured.elapsed() >= pause {
                let idle = active.is_empty().then(|| measured.elapsed());
                self.measure(planned, &mut waiting, idle, &brokers).await?;
                measured = Instant::now();
            }
            self.start_due(planned, &mut waiting, &mut active, &brokers).await?;
            let moving = self.client.moving().await?;
            let is_own =
                |it: &&Moving| self.follows(it) || active.iter().any(|own| is_same(own, it));
            let mut own: Vec<_> = moving.iter().filter(is_own).collect();
            let is_busy = !own.is_empty();
            own.iter().try_for_each(|it| self.check_cancelled(it, &brokers))?;
            own.retain(|it| self.gives_up((&it.topic, it.partition), it.adding.iter(), &brokers));
            cancel(self.client, own.into_iter()).await?;
            let before = active.len();
            self.drop_ended(&mut active, &moving);
            if active.is_empty() && waiting.is_empty() && !is_busy {
                return Ok(());
            }
            if active.len() < before {
                quiet_since = Instant::now();
            } else if quiet_since.elapsed() >= DISK_CHECK {
                self.full.extend(Disks::fetch(self.flags).await.full);
                quiet_since = Instant::now();
            }
            if progress.is_due() && !planned.moves.is_empty() {
                let ended = planned.moves.len() - waiting.len() - active.len();
                progress.show(ended.saturating_sub(self.given_up.len()) as u64, 0);
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Tells the schedule how much free space the brokers have now. One that it has waited for in vain counts as full.
    async fn measure(
        &mut self,
        planned: &Planned,
        waiting: &mut Schedule,
        idle: Option<Duration>,
        brokers: &[Broker],
    ) -> anyhow::Result<()> {
        let moving = self.client.moving().await?;
        let storage = storage(self.client, brokers, MEASURE_TIMEOUT, &[]).await;
        let disks = planned.plan.brokers.iter().map(|it| (it.id, it.disk));
        waiting.measure(&space(&storage, &moving, disks), idle);
        self.cordoned = cordoned(&storage);
        self.full.extend(waiting.blocker());
        if let Some(id) = idle.and(waiting.awaited()).filter(|id| self.cramped.insert(*id)) {
            output::note(&format!("waiting for free disk space on broker {id}"));
        }
        Ok(())
    }

    /// Gives up the waiting moves that a receiver no longer accepts, and starts those whose turn has come.
    async fn start_due<'p>(
        &mut self,
        planned: &'p Planned,
        waiting: &mut Schedule,
        active: &mut Vec<&'p Move>,
        brokers: &[Broker],
    ) -> anyhow::Result<()> {
        let step = |at: usize| (&planned.moves[at], &planned.origins[at]);
        waiting.retain(|at| {
            let (planned, from) = step(at);
            !self.gives_up((&planned.topic, planned.partition), added(planned, from), brokers)
        });
        let mut slots = MOVES_AT_A_TIME - active.len();
        let due = waiting.due(|at| {
            let starts = slots > 0 && !self.must_wait(step(at).0, brokers);
            slots -= usize::from(starts);
            starts
        });
        let mut next: Vec<_> = due.iter().copied().map(step).collect();
        if self.start(&mut next).await? {
            waiting.start(&due);
            active.extend(next.iter().map(|it| it.0));
        }
        Ok(())
    }

    /// The controller refuses a target without a running majority, so a move waits for brokers that may be restarting.
    fn must_wait(&mut self, planned: &Move, brokers: &[Broker]) -> bool {
        let to = planned.to.as_deref().unwrap_or_default();
        let awaited =
            to.iter().filter(|id| !self.stays_dead(id.0, brokers) && !is_alive(brokers, id.0));
        2 * awaited.count() >= to.len().max(1)
    }

    /// Starts the moves whose premise holds, and removes the others from `steps`. False if a broker has just died or been
    /// closed to new replicas, so that the moves must be looked at again. Some may have started.
    async fn start(&mut self, steps: &mut Vec<(&Move, &Placed)>) -> anyhow::Result<bool> {
        self.drop_outdated(steps).await?;
        if steps.is_empty() {
            return Ok(true);
        }
        let moves: Vec<Move> = steps.iter().map(|it| it.0.clone()).collect();
        let changes_factor = steps.iter().any(|(planned, from)| {
            planned.to.as_ref().is_some_and(|to| to.len() != from.replicas.len())
        });
        let error = match self.client.try_move_partitions(&moves, changes_factor).await {
            Ok(refused) => {
                for at in refused {
                    steps.retain(|it| it.1.topic != *at.topic || it.1.partition != at.partition);
                    self.skip(&at.topic, at.partition);
                }
                return Ok(true);
            }
            Err(error) => error,
        };
        let brokers = self.client.describe_cluster_at_controller().await?.brokers;
        self.cordoned = cordoned(&storage(self.client, &brokers, MEASURE_SOON, &[]).await);
        let is_closed =
            |id: &BrokerId| self.cordoned.contains(&id.0) || is_draining(&brokers, id.0);
        if steps.iter().any(|(planned, from)| added(planned, from).any(is_closed))
            || moves.iter().any(|it| self.must_wait(it, &brokers))
        {
            Ok(false)
        } else {
            Err(error.into())
        }
    }

    /// Removes the moves whose partition was deleted or reassigned since the plan.
    async fn drop_outdated(&mut self, steps: &mut Vec<(&Move, &Placed)>) -> anyhow::Result<()> {
        if steps.is_empty() {
            return Ok(());
        }
        let names: BTreeSet<&str> = steps.iter().map(|it| it.1.topic.as_str()).collect();
        let view = View::of_topics(self.client, &names).await?;
        let placed = view.by_name();
        steps.retain(|(planned, from)| {
            let now = placed.get(&(from.topic.as_str(), from.partition)).copied();
            let applies = match from.premise(now) {
                Premise::Holds => true,
                Premise::Deleted => false,
                // An earlier attempt may have started this very move.
                Premise::Changed => now.map(|it| &it.replicas) == planned.to.as_ref(),
            };
            if !applies {
                self.skip(&from.topic, from.partition);
            }
            applies
        });
        Ok(())
    }

    fn skip(&mut self, topic: &str, partition: i32) {
        self.given_up.insert((topic.to_owned(), partition));
        self.outdated.insert((topic.to_owned(), partition));
    }

    /// Keeps the `active` moves whose partition is `moving`, and records those that now go elsewhere.
    fn drop_ended(&mut self, active: &mut Vec<&Move>, moving: &[Moving]) {
        let left: BTreeMap<_, _> =
            moving.iter().map(|it| ((it.topic.as_str(), it.partition), it)).collect();
        active.retain(|own| {
            let now = left.get(&(own.topic.as_str(), own.partition));
            if now.is_some_and(|now| !is_same(own, now)) {
                self.given_up.insert((own.topic.clone(), own.partition));
            }
            now.is_some()
        });
    }

    /// Whether one of the `added` brokers no longer accepts replicas, which is then recorded.
    fn gives_up<'b>(
        &mut self,
        (topic, partition): (&str, i32),
        mut added: impl Iterator<Item = &'b BrokerId>,
        brokers: &[Broker],
    ) -> bool {
        let obstacle = added.find_map(|&BrokerId(id)| {
            if self.full.contains(&id) {
                Some((id, format!("the disk of broker {id} has filled up")))
            } else if self.cordoned.contains(&id) {
                Some((id, format!("broker {id} is cordoned")))
            } else if self.stays_dead(id, brokers) {
                Some((id, format!("broker {id} is dead")))
            } else {
                is_draining(brokers, id).then(|| (id, format!("broker {id} is being drained")))
            }
        });
        let Some((id, reason)) = obstacle else { return false };
        if !self.obstacles.contains_key(&id) {
            output::note(&format!("{reason}; cancelling the reassignments onto it"));
        }
        self.obstacles.insert(id, reason);
        self.given_up.insert((topic.to_owned(), partition));
        true
    }

    /// Fails if a reassignment cannot even be cancelled without its dead receiver, which a sole replica was being handed over to.
    fn check_cancelled(&self, moving: &Moving, brokers: &[Broker]) -> anyhow::Result<()> {
        let Moving { topic, partition, adding, removing, .. } = moving;
        let is_lost = |id: &&BrokerId| {
            self.dead.get(&id.0).is_some_and(|since| since.elapsed() >= 2 * DEAD_PATIENCE)
                && !is_alive(brokers, id.0)
        };
        match adding.iter().chain(removing).find(is_lost) {
            Some(BrokerId(id)) if self.given_up.contains(&(topic.clone(), *partition)) => bail!(
                "the reassignment of {topic}-{partition} cannot be cancelled without broker {id}; start that broker, \
                 with an empty data directory if its disk is lost"
            ),
            _ => Ok(()),
        }
    }

    fn stays_dead(&mut self, id: i32, brokers: &[Broker]) -> bool {
        if is_alive(brokers, id) {
            self.dead.remove(&id);
            return false;
        }
        let since = self.dead.entry(id).or_insert_with(|| {
            let seconds = DEAD_PATIENCE.as_secs();
            output::note(&format!(
                "broker {id} is dead; its reassignments wait {seconds} s for it"
            ));
            Instant::now()
        });
        since.elapsed() >= DEAD_PATIENCE
    }

    fn check_drain(&self, brokers: &[Broker]) -> anyhow::Result<()> {
        let is_cancelled = |it: &&Broker| !it.draining && self.drained.contains(&it.id.0);
        match brokers.iter().find(is_cancelled) {
            Some(broker) => bail!(DrainCancelled(broker.id.0)),
            None => Ok(()),
        }
    }

    /// The cluster once it shows the moves that have ended. Kafka's metadata can lag behind its list of reassignments.
    async fn await_metadata(&self, planned: &Planned) -> anyhow::Result<View> {
        let started = Instant::now();
        let is_given_up = |it: &Move| self.given_up.contains(&(it.topic.clone(), it.partition));
        loop {
            let view = self.look().await?;
            if planned.missed(&view).all(is_given_up) || started.elapsed() >= METADATA_TIMEOUT {
                return Ok(view);
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// The brokers that a move gives a replica.
fn added<'a>(planned: &'a Move, from: &'a Placed) -> impl Iterator<Item = &'a BrokerId> {
    planned.to.iter().flatten().filter(|id| !from.replicas.contains(id))
}

fn announce(count: usize) {
    if count > 0 {
        let count = output::counted(count, "reassignment");
        output::note(&format!(
            "waiting for {count} already in progress; see `jangbu cluster status`"
        ));
    }
}

fn is_alive(brokers: &[Broker], id: i32) -> bool {
    brokers.iter().any(|broker| broker.id.0 == id && broker.alive)
}

fn is_draining(brokers: &[Broker], id: i32) -> bool {
    brokers.iter().any(|broker| broker.id.0 == id && broker.draining)
}

/// Whether `moving` is the reassignment that `planned` has started.
fn is_same(planned: &Move, moving: &Moving) -> bool {
    planned.partition == moving.partition
        && planned.topic == moving.topic
        && planned.to.as_ref() == Some(&moving.to)
}

/// Cancels reassignments, unless they have ended or their topic was deleted meanwhile.
pub(super) async fn cancel(
    client: &Client,
    moving: impl Iterator<Item = &Moving>,
) -> anyhow::Result<()> {
    let back = |it: &Moving| Move { topic: it.topic.clone(), partition: it.partition, to: None };
    for some in moving.map(back).collect::<Vec<_>>().chunks(MOVES_AT_A_TIME) {
        client.try_move_partitions(some, true).await?;
    }
    Ok(())
}
