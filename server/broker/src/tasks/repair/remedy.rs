//! Publishes the faults that an attempt has left, and gets rid of those that need no copy.

use std::time::Duration;

use jangbu_engine::{Fault, Index, PartitionLog};

use super::Context;
use super::verdict::Verdict;
use jangbu_controller::METADATA;
use jangbu_replication::consensus;
use jangbu_replication::repair::{FaultState, Outcome};

/// Nothing is purged or replaced until attempts have failed for this long. Other replicas may need copies from this one.
const GRACE: Duration = Duration::from_secs(3);

/// `stalled` is the time since the faults or the donors last changed.
pub(super) async fn apply(
    cx: &Context,
    log: &PartitionLog,
    left: &[(Fault, Vec<Verdict>)],
    stalled: Duration,
) {
    let (id, repairs) = (log.id(), &cx.network.repairs);
    let (controller, broker) = (cx.host.running_controller(), cx.host.running_broker());
    let partition = broker.as_ref().and_then(|broker| broker.replicas.get(id));
    let applied = match id {
        METADATA => controller.as_ref().and_then(|controller| controller.applied_index()),
        _ => partition.as_ref().and_then(|partition| partition.applied_index()),
    };
    let applied = applied.or_else(|| repairs.hold(id)?.applied);
    let is_alone = cx.host.node_ids().len() < 2;
    let mut plan = Plan { is_overdue: stalled >= GRACE, is_alone, applied, ..Plan::default() };
    left.iter().for_each(|(fault, verdicts)| plan.add(log, fault, verdicts));
    report(cx, log, &plan.outcome);
    let discards = plan.outcome.discard.is_some();
    repairs.set_outcome(id, plan.outcome);
    cx.network.router().dirty.mark([id.0]);
    if discards && let Some(replica) = cx.network.router().control(id.0) {
        replica.discard_uncommitted();
    }
    if let Some(index) = plan.rebuild {
        drop(
            log.mark_damaged(index, "entries (the other replicas have compacted them)".to_owned()),
        );
    }
    let purged = match (plan.purge, partition, controller.filter(|_| id == METADATA)) {
        (Some(upto), Some(partition), _) => partition.forget(upto, true).await,
        (Some(upto), _, Some(controller)) => controller.purge_log(upto).await.map_err(Into::into),
        _ => Ok(()),
    };
    if let Err(error) = purged {
        jangbu_log::debug!(%error, log = %id, "failed to purge corrupt entries; will retry");
    }
}

#[derive(Debug, Default)]
struct Plan {
    is_overdue: bool,
    is_alone: bool,
    /// `None` unless the replica runs or is held.
    applied: Option<Index>,
    outcome: Outcome,
    /// The last faulty entry that nothing needs any more.
    purge: Option<Index>,
    /// An entry that other replicas have only in compacted form, so that this one must be rebuilt.
    rebuild: Option<Index>,
}

impl Plan {
    fn add(&mut self, log: &PartitionLog, fault: &Fault, verdicts: &[Verdict]) {
        let (last, is_metadata) =
            (Index(fault.entries.end.0.saturating_sub(1)), log.id() == METADATA);
        let is_applied = Some(last) <= self.applied;
        let is_obsolete = is_metadata
            || fault.offsets.end <= log.state().log_start_offset
            || log.settled().is_some_and(|compacted| compacted.upto.index >= last);
        if is_applied && is_obsolete {
            self.purge = self.is_overdue.then_some(last);
            return;
        }
        let committed = self.applied.max(consensus::committed(log).map(|id| id.index));
        let mut states = Vec::new();
        for verdict in verdicts {
            let mut state = verdict.state();
            match verdict {
                // With relaxed durability, the others can lose what was committed.
                Verdict::Uncommitted(first) if Some(first.index) <= committed => {
                    self.outcome.is_abandoned |= !is_applied && self.is_overdue;
                    state = FaultState::Lost;
                }
                Verdict::Uncommitted(first) => {
                    self.outcome.discard.get_or_insert(*first);
                }
                Verdict::Purged(log_start) => {
                    // Otherwise retention has deleted the records, and is about to do so here.
                    let is_compacted = *log_start <= fault.offsets.start;
                    self.outcome.is_elsewhere |= is_compacted;
                    if is_applied && is_compacted && self.is_overdue {
                        self.rebuild = Some(last);
                    }
                    self.outcome.is_abandoned |= !is_applied && self.is_overdue;
                }
                Verdict::NoSpace => self.outcome.is_elsewhere = true,
                Verdict::Lost => self.outcome.is_abandoned |= is_metadata && self.is_alone,
                Verdict::Silent(_) => {}
            }
            states.push(state);
        }
        self.outcome.states.push((fault.clone(), states.into_iter().max().unwrap_or_default()));
    }
}

/// Logs the states that have changed.
fn report(cx: &Context, log: &PartitionLog, outcome: &Outcome) {
    let id = log.id();
    for (fault, state) in &outcome.states {
        let offsets = fault.offsets.start.0..fault.offsets.end.0;
        match state {
            _ if cx.network.repairs.state_of(id, fault) == *state => {}
            FaultState::Lost => jangbu_log::error!(
                log = %id,
                ?offsets,
                "no replica has an intact copy of corrupt entries; see `jangbu cluster health`"
            ),
            FaultState::Waiting(brokers) => {
                jangbu_log::warn!(log = %id, ?offsets, ?brokers, "the repair waits for other brokers");
            }
            FaultState::Repairing => {}
        }
    }
}
