//! Carries out the moves that the metadata asks for, where this node leads.
//!
//! Each time it looks, a move is at one of these steps, told by the metadata and the group's members:
//!
//! ```text
//! target in the metadata → new replicas are learners → they have caught up → (the leader is one of the target)
//!   → the target are the voters → the metadata's replicas are the target
//! ```
//! A move that is turned back has the old replicas as its target. The metadata keeps whatever may be a member, so that
//! nobody deletes what is still needed, until the group is seen to have exactly the target's members.
//!
//! Not here: holding back what is sent to learners (`catch_up.rs`), renewals (`moves/renewal.rs`), the loss of the only voter
//! (`moves/takeover.rs`).

mod headway;
mod renewal;
mod takeover;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_engine::{Index, PartitionId};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

use super::catch_up;
use crate::Broker;
use headway::Headway;
use jangbu_base::protocol::proto::peer::VerifyLog;
use jangbu_controller::TopicPartition;
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::partition::Partition;
use jangbu_replication::peer::{Lane, Request};
pub(super) use renewal::successors;

/// How often is looked while something moves. A replica has caught up when it has what was there at the last look.
const LOOK: Duration = Duration::from_millis(500);
/// How long a step that has ended is not followed by the next look.
const REST: Duration = Duration::from_millis(50);
/// How often is looked although the metadata has not changed.
const COMPARE: Duration = Duration::from_secs(30);
/// Moves under way at a time on this node as the leader; as many others may wait for brokers that are dead. Stalled ones do not count.
const MOVES_MAX: usize = 8;
/// How long a change of members may take.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long a replica may take to take over. Nothing cuts that short: a leader that has been told to hand over takes no
/// writes until somebody leads, and sees to that itself when the time is over.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// Moves that this node is working on.
#[derive(Debug, Default)]
struct Moves {
    /// The end of each log at the last look.
    seen: HashMap<PartitionId, Index>,
    headway: Headway,
    busy: HashSet<PartitionId>,
    /// The moving partitions whose last step was one of their renewal.
    renewed: HashSet<PartitionId>,
    tasks: JoinSet<PartitionId>,
}

/// Carries out moves for as long as the node runs.
pub(super) async fn run(broker: &Arc<Broker>) {
    keep_looking(broker.controller.changes(), |moves| moves.look(broker)).await;
}

/// Looks when the metadata changes, and again while anything moves, which `look` tells.
async fn keep_looking(mut changes: watch::Receiver<u64>, mut look: impl FnMut(&mut Moves) -> bool) {
    let mut moves = Moves::default();
    loop {
        changes.mark_unchanged();
        let moving = look(&mut moves);
        let pause = if moving { LOOK } else { COMPARE };
        tokio::select! {
            changed = changes.changed(), if !moving => if changed.is_err() { return },
            () = tokio::time::sleep(pause) => {}
            Some(done) = moves.tasks.join_next() => {
                moves.ended(done);
                // One that waits for a replica, which may be dead for long, ends at once each time.
                tokio::time::sleep(REST).await;
                while let Some(done) = moves.tasks.try_join_next() {
                    moves.ended(done);
                }
            }
        }
    }
}

/// How many moves are under way.
#[derive(Debug, Default)]
struct Slots {
    going: usize,
    waiting: usize,
}

impl Slots {
    /// Whether there is capacity for one more, of those that wait for something or of the others.
    fn take(&mut self, waits: bool) -> bool {
        let count = if waits { &mut self.waiting } else { &mut self.going };
        let has_capacity = *count < MOVES_MAX;
        *count += usize::from(has_capacity);
        has_capacity
    }
}

impl Moves {
    /// A step has ended, and the move can be taken on.
    fn ended(&mut self, step: Result<PartitionId, JoinError>) {
        if let Ok(id) = step {
            self.busy.remove(&id);
        }
    }

    /// Takes each move on that this node leads. Whether any partition of this node moves.
    fn look(&mut self, broker: &Arc<Broker>) -> bool {
        let moving: Vec<TopicPartition> = {
            let image = broker.controller.image();
            let renewing = image.renewing_on(broker.id()).filter(|placed| !placed.is_moving());
            image.moving_on(broker.id()).chain(renewing).cloned().collect()
        };
        broker.catch_up.set(catch_up::bounds(broker, &moving));
        let (mut ends, now) = (HashMap::new(), Instant::now());
        let (mut led, mut slots) = (HashSet::new(), Slots::default());
        self.take_over(broker, &moving);
        self.renew(broker, &moving);
        for placed in moving.iter().filter(|placed| placed.is_moving()) {
            let Some(partition) = broker.replicas.get(placed.group) else { continue };
            if !partition.leads() {
                continue;
            }
            let Some(end) = partition.last_index() else { continue };
            led.insert(placed.group);
            let lives = |id: &i32| broker.controller.image().lives(*id);
            let waits = !placed.target.iter().all(lives);
            let is_stalled = !waits && broker.stalled.of(placed.group).is_some();
            if !is_stalled && !slots.take(waits) {
                continue;
            }
            let before = self.seen.get(&placed.group).copied();
            ends.insert(placed.group, end);
            if self.headway.look(placed.group, placed.reassignment, lacks(&partition, placed), now)
            {
                warn(broker, &partition, placed);
            }
            if self.busy.insert(placed.group) {
                let (broker, placed) = (Arc::clone(broker), placed.clone());
                self.tasks.spawn(platform::task(async move {
                    step(&broker, &partition, &placed, before).await;
                    placed.group
                }));
            }
        }
        self.headway.tell(&led, &broker.stalled, now);
        self.seen = ends;
        !moving.is_empty()
    }
}

/// How many entries the new replica lacks that has least; 0 when all are level.
fn lacks(partition: &Partition, placed: &TopicPartition) -> u64 {
    let replication = partition.replication();
    let end = partition.last_index().unwrap_or_default();
    let added = catch_up::added_to(partition, placed).into_iter();
    let added = added.filter(|replica| placed.target.contains(&replica.broker()));
    let matching = |replica| replication.get(&replica).copied().flatten().unwrap_or_default();
    added.map(|replica| end.0.saturating_sub(matching(replica).0)).max().unwrap_or(0)
}

/// Says that a move makes no headway, and what to do.
fn warn(broker: &Broker, partition: &Partition, placed: &TopicPartition) {
    let image = broker.controller.image();
    let name =
        image.partition(placed.group).map(|(topic, number)| format!("{}-{number}", topic.name));
    let dead: Vec<i32> = placed.target.iter().copied().filter(|id| !image.lives(*id)).collect();
    let full = broker.full_receiver(placed);
    let to_do = match (lacks(partition, placed), full) {
        _ if !dead.is_empty() => format!(
            "brokers {dead:?} are not responding; start them, or cancel the reassignment with \
             kafka-reassign-partitions --cancel"
        ),
        (_, Some(id)) => format!(
            "the disk of broker {id} is nearly full; free space on it, or cancel the reassignment \
             with `jangbu cluster rebalance`"
        ),
        (0, None) => {
            "the membership change is waiting for a majority of replicas to respond, or for \
              the repair of a remaining replica"
                .to_owned()
        }
        (lacks, None) => format!(
            "the new replicas are {lacks} entries behind and replication is not outpacing \
             writes; raise leader.replication.throttled.rate on broker {} (currently {} \
             bytes/s) and, if set, follower.replication.throttled.rate on brokers {:?}, or \
             reduce the write rate",
            broker.id(),
            image.own_configs().leader_rate(),
            placed.target,
        ),
    };
    jangbu_log::warn!(partition = name, to = ?placed.target, "reassignment is stalled: {to_do}");
}

async fn step(
    broker: &Broker,
    partition: &Partition,
    placed: &TopicPartition,
    before: Option<Index>,
) {
    let id = partition.id();
    match go_on(broker, partition, placed, before).await {
        Ok(true) => {
            broker.metrics.moves.add(1);
            jangbu_log::info!(partition = %id, to = ?placed.target, "reassignment completed");
        }
        Ok(false) => {}
        Err(error) => {
            jangbu_log::debug!(%error, partition = %id, "reassignment step failed; will retry")
        }
    }
}

/// Waits for a change, as long as it may take.
async fn in_time<E: std::fmt::Display>(
    change: impl Future<Output = Result<(), E>>,
) -> Result<(), String> {
    match tokio::time::timeout(TIMEOUT, change).await {
        Ok(changed) => changed.map_err(|e| e.to_string()),
        Err(_) => Err("timed out".to_owned()),
    }
}

/// Takes a move on by as much as is possible now. Whether it is done.
async fn go_on(
    broker: &Broker,
    partition: &Partition,
    placed: &TopicPartition,
    before: Option<Index>,
) -> Result<bool, String> {
    let target = placed.target_replicas();
    if target.iter().any(|replica| partition.is_retired(*replica)) {
        return Ok(false);
    }
    let members = partition.members();
    for replica in &target {
        if !members.voters.contains(replica) && !members.learners.contains(replica) {
            partition.purge_tiered().await;
            in_time(partition.add_learner(*replica)).await?;
        }
    }
    let replication = partition.replication();
    let matching = |replica: &ReplicaId| replication.get(replica).copied().flatten();
    if !have_caught_up(&target, &members.voters, partition.replica(), before, matching) {
        return Ok(false);
    }
    if placed.brokers.iter().any(|id| !placed.target.contains(id)) {
        check_remaining(broker, placed).await?;
    }
    if !target.contains(&partition.replica()) {
        // Rather one that leads gladly than one that stops or is short of disk.
        let next = {
            let states = broker.peers.states();
            let states = states.borrow();
            let state = |replica: &ReplicaId| states.get(&replica.broker()).filter(|s| s.alive);
            let able = target.iter().filter(|r| state(r).is_some() && matching(r) >= before);
            let image = broker.controller.image();
            let back = |replica: &ReplicaId| {
                image.is_damaged(placed.group, *replica)
                    || state(replica).is_some_and(|state| state.steps_back)
            };
            let claim = |replica: &ReplicaId| broker.peers.claim(replica.broker(), placed.group.0);
            able.min_by_key(|replica| (back(replica), claim(replica).map_or(0, |it| it.handicap)))
                .copied()
        };
        let next = next.ok_or("no target replica can become leader yet")?;
        return pass_on(partition, &target, next).await.map(|()| false);
    }
    // Also when they are the members already: only a response says that this is committed.
    in_time(partition.change_members(&target)).await?;
    // Of targets that were given up.
    in_time(partition.remove_learners()).await?;
    let members = partition.members();
    let set = |replicas: &[ReplicaId]| replicas.iter().copied().collect::<BTreeSet<_>>();
    if set(&members.voters) != set(&target) || !members.learners.is_empty() {
        return Err(format!("the Raft group has unexpected members: {members:?}"));
    }
    renewal::finish(broker, placed, &target).await?;
    in_time(broker.controller.finish_reassignment(placed.group, placed.reassignment)).await?;
    Ok(true)
}

/// Fails while a remaining replica has unrepaired damage, because a leaving one may have the only intact copy.
async fn check_remaining(broker: &Broker, placed: &TopicPartition) -> Result<(), String> {
    let (peers, request) = (&broker.peers, VerifyLog { group: placed.group.0, known_only: true });
    for node in placed.target.iter().copied() {
        if node == broker.id() {
            super::verify_log(broker, request).await?;
        } else if peers.is_direct(node) {
            let call =
                peers.call(node, Lane::Control, Request::VerifyLog(request), Vec::new(), TIMEOUT);
            call.await.map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

/// Hands the leadership to the target first, so that nobody has to notice that the leader has left: whoever leads then
/// goes on.
async fn pass_on(
    partition: &Partition,
    target: &[ReplicaId],
    next: ReplicaId,
) -> Result<(), String> {
    let both: Vec<_> = target.iter().copied().chain([partition.replica()]).collect();
    in_time(partition.change_members(&both)).await?;
    partition.transfer(next, TRANSFER_TIMEOUT).await.map_err(|e| e.to_string())
}

/// Whether every new replica of the target, and a majority of all of it, has what was in the log at the last look. A
/// voter that stays and is dead must not keep its partition from getting replicas that live.
fn have_caught_up(
    target: &[ReplicaId],
    voters: &[ReplicaId],
    me: ReplicaId,
    before: Option<Index>,
    matching: impl Fn(&ReplicaId) -> Option<Index>,
) -> bool {
    let Some(before) = before else { return false };
    let level = |replica: &&ReplicaId| {
        **replica == me || matching(replica).is_some_and(|matching| matching >= before)
    };
    let mut added = target.iter().filter(|replica| !voters.contains(replica));
    added.all(|replica| level(&replica)) && 2 * target.iter().filter(level).count() > target.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn moves_that_wait_for_a_replica_are_looked_at_now_and_then() {
        let (_metadata, changes) = watch::channel(0);
        let mut looks = 0;
        let looking = keep_looking(changes, |moves| {
            looks += 1;
            assert!(looks < 100, "there is no pause between the looks");
            moves.tasks.spawn(async { PartitionId(1) });
            true
        });
        assert!(tokio::time::timeout(Duration::from_secs(1), looking).await.is_err());
    }

    #[test]
    fn moves_that_wait_keep_no_slots_from_others() {
        let mut slots = Slots::default();
        let taken = (0..20).filter(|_| slots.take(true)).count();
        assert_eq!((taken, slots.take(false)), (MOVES_MAX, true));
    }

    #[test]
    fn a_move_goes_on_once_every_new_replica_has_what_the_last_look_saw() {
        let [one, two, three] = [1, 2, 3].map(|broker| ReplicaId::new(broker, 0));
        let caught_up = |before: Option<u64>, two_has: Option<u64>, three_has: Option<u64>| {
            let matching =
                |replica: &ReplicaId| if *replica == two { two_has } else { three_has }.map(Index);
            have_caught_up(&[one, two, three], &[one], one, before.map(Index), matching)
        };
        assert!(caught_up(Some(10), Some(10), Some(12)));
        assert!(!caught_up(Some(10), Some(9), Some(12)));
        assert!(!caught_up(Some(10), None, Some(12)), "nothing is known of it yet");
        assert!(!caught_up(None, Some(10), Some(12)), "the first look knows of no traffic");
        let has = |replica: &ReplicaId| (*replica == three).then_some(Index(12));
        let before = Some(Index(10));
        assert!(
            have_caught_up(&[one, two, three], &[one, two], one, before, has),
            "a voter that is dead does not keep the new one waiting"
        );
        assert!(!have_caught_up(&[two, three], &[one, two], one, before, has), "no majority");
    }
}
