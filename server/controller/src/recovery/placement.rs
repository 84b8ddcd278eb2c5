//! Chooses the surviving log that each partition continues from, and places its replicas on the survivors.
//!
//! The source is the most up-to-date log by Raft's election rule (Raft paper, section 5.4.1), so it has every committed entry
//! that any survivor has. Copies close to it vote at once. The others join by a reassignment, so that writes do not wait for them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use jangbu_engine::rules::succession;
use jangbu_engine::{Offset, PartitionId, RetentionClass, Term};

use super::super::image::{Data, Topic, TopicPartition};
use super::meets_every_majority;
use jangbu_base::protocol::proto::recovery::{Log, Survey};
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::retention;

/// Entries that a copy may lack and still vote at once.
const LAG_MAX: u64 = 1000;

/// What a recovery may lose of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Every majority of the replicas includes a survivor, so no acknowledged record is lost.
    Nothing,
    /// The lost replicas may have acknowledged records from the end offset on.
    Tail,
    /// No replica survives. The partition restarts empty.
    All,
}

/// The recovery of one partition.
#[derive(Debug)]
pub struct PartitionPlan {
    pub topic: String,
    pub number: usize,
    pub class: RetentionClass,
    pub before: TopicPartition,
    pub after: TopicPartition,
    /// The broker whose log continues, or that starts an empty one.
    pub source: i32,
    /// The brokers that have a usable log, the source first.
    pub holders: Vec<i32>,
    /// The survivors whose replica cannot be read.
    pub unreadable: Vec<i32>,
    pub end_offset: i64,
    pub loss: Loss,
    /// The offset of the first new record, if a gap precedes it.
    pub continues_at: Option<Offset>,
}

/// The logs of the survivors, and the survivors whose store was salvaged.
#[derive(Debug)]
pub(super) struct Logs<'a>(BTreeMap<PartitionId, Vec<(i32, &'a Log)>>, Vec<i32>);

impl<'a> Logs<'a> {
    pub(super) fn of(surveys: &'a [Survey]) -> Self {
        let mut logs = BTreeMap::<_, Vec<_>>::new();
        for survey in surveys {
            for log in &survey.logs {
                logs.entry(PartitionId(log.group)).or_default().push((survey.node, log));
            }
        }
        Self(logs, surveys.iter().filter(|s| s.salvaged).map(|s| s.node).collect())
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = PartitionId> {
        self.0.keys().copied()
    }
}

/// Places every partition on the brokers of `data`, which are the survivors.
pub(super) fn place_all(
    data: &mut Data,
    logs: &Logs<'_>,
    term: Term,
    now_ms: i64,
) -> Vec<PartitionPlan> {
    let (mut plans, salvaged) = (Vec::new(), &logs.1);
    for topic in data.topics() {
        for (number, placed) in topic.partitions.iter().enumerate() {
            let logs = logs.0.get(&placed.group).map_or(&[][..], Vec::as_slice);
            let mut plan = place(data, (topic, number), placed, logs, salvaged);
            if plan.loss != Loss::Nothing && topic.skips_lost_offsets() {
                let end = Offset(plan.end_offset.max(placed.gaps.end()));
                plan.continues_at = Some(succession::offset_after(end, now_ms));
            }
            plans.push(plan);
        }
    }
    for plan in &plans {
        let group = plan.after.group;
        let damaged: Vec<i32> = data.damaged(group).map(|(replica, _)| replica.broker()).collect();
        data.change_placement(group, |placed| placed.clone_from(&plan.after));
        data.forget_departed(group);
        let kept = damaged.into_iter().filter(|broker| plan.holders.contains(broker));
        for replica in kept.filter_map(|broker| plan.after.replica_of(broker)) {
            data.set_damaged(group, replica, false);
        }
        data.set_leader(group, plan.source, term);
    }
    plans
}

fn place(
    data: &Data,
    (topic, number): (&Topic, usize),
    before: &TopicPartition,
    logs: &[(i32, &Log)],
    salvaged: &[i32],
) -> PartitionPlan {
    let is_damaged = |id| before.replica_of(id).is_some_and(|r| data.is_damaged(before.group, r));
    let mut usable: Vec<_> =
        logs.iter().filter_map(|(id, log)| Some((*id, log.last?, log.end_offset))).collect();
    usable.sort_by_key(|(id, last, _)| {
        let preference = before.heading().iter().position(|broker| broker == id);
        (
            Reverse((last.term, last.index)),
            is_damaged(*id) || salvaged.contains(id),
            preference.unwrap_or(usize::MAX),
            *id,
        )
    });
    let holders: Vec<i32> = usable.iter().map(|(id, ..)| *id).collect();
    let is_placed =
        |id, log: &Log| before.replica_of(id).map(ReplicaId::epoch) == Some(log.replica);
    let unreadable = logs.iter().filter(|(id, log)| log.unreadable && is_placed(*id, log));
    let unreadable: Vec<i32> = unreadable.map(|(id, _)| *id).collect();

    let factor = before.heading().len().max(before.restore_to);
    let mut goal = before.heading().to_vec();
    goal.retain(|id| data.brokers.contains_key(id));
    let source = holders.first().or(goal.first()).copied().unwrap_or_else(|| any(data, before));
    for id in std::iter::once(source).chain(holders.iter().copied()) {
        if goal.len() < factor && !goal.contains(&id) {
            goal.push(id);
        }
    }
    let newest = usable.first().map_or(0, |(_, last, _)| last.index);
    let close = usable.iter().filter(|(_, last, _)| newest.saturating_sub(last.index) <= LAG_MAX);
    let close: Vec<i32> = close.map(|(id, ..)| *id).collect();
    let mut voters = goal.clone();
    voters.retain(|id| *id == source || close.contains(id));
    if !voters.contains(&source) {
        voters.push(source);
    }
    let epoch = logs.iter().map(|(_, log)| log.replica).fold(before.next_epoch, u32::max);
    let survives = |id| {
        data.brokers.contains_key(&id)
            && !unreadable.contains(&id)
            && !is_damaged(id)
            && !salvaged.contains(&id)
            && !before.is_renewing(id)
    };
    PartitionPlan {
        topic: topic.name.clone(),
        number,
        class: retention::class(&retention::local(&topic.settings, &topic.extra)),
        before: before.clone(),
        after: moved(
            before,
            (voters, goal),
            factor,
            epoch.saturating_add(succession::LOST_REPLICAS),
        ),
        source,
        end_offset: usable.first().map_or(0, |(.., end_offset)| *end_offset),
        loss: loss(before, !holders.is_empty(), survives),
        continues_at: None,
        holders,
        unreadable,
    }
}

/// A survivor for a partition that has none, spread by group and preferring those that take new replicas.
fn any(data: &Data, placed: &TopicPartition) -> i32 {
    let all_closed = data.brokers.values().all(|broker| data.is_closed(broker));
    let able: Vec<_> = data.brokers.values().filter(|b| all_closed || !data.is_closed(b)).collect();
    able[placed.group.0 as usize % able.len()].id
}

/// The placement on `voters`, moving to `goal`, in which every replica has the new `epoch`.
fn moved(
    before: &TopicPartition,
    (voters, goal): (Vec<i32>, Vec<i32>),
    factor: usize,
    epoch: u32,
) -> TopicPartition {
    let mut after = before.clone();
    after.restore_to = if goal.len() < factor { factor } else { 0 };
    after.target = if goal == voters { Vec::new() } else { goal };
    after.target_epochs = vec![epoch; after.target.len()];
    after.epochs = vec![epoch; voters.len()];
    after.brokers = voters;
    after.next_epoch = epoch.saturating_add(1);
    after.reassignment = before.reassignment.saturating_add(1);
    after.then.clear();
    after.leaving.clear();
    after.renewing.clear();
    after
}

/// During a reassignment, either side may have been the voters.
fn loss(before: &TopicPartition, has_log: bool, survives: impl Fn(i32) -> bool) -> Loss {
    let complete = meets_every_majority(&before.brokers, &survives)
        && meets_every_majority(&before.target, &survives)
        && before.leaving.iter().all(|(id, _)| survives(*id));
    match (complete, has_log) {
        (true, _) => Loss::Nothing,
        (false, true) => Loss::Tail,
        (false, false) => Loss::All,
    }
}
