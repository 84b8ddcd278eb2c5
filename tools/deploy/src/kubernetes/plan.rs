//! The operator's next step: a pure function of the pods and the brokers.
//!
//! Invariants:
//! - A running broker is stopped only while every other pod is ready, and after `health --can-stop`. The exception is a cluster
//!   that serves nothing.
//! - A broker is removed, and its volume deleted, only while it has no replica and no pod.

use std::collections::BTreeSet;
use std::fmt;

use super::workload::{Pod, Workload};

/// The pods that form the cluster. Later ones join it.
const FOUNDERS: u32 = 3;

/// The brokers that the StatefulSet has started.
#[derive(Debug, Default)]
pub(super) struct Brokers {
    pub(super) members: Vec<Member>,
    /// Whether partitions are being reassigned.
    pub(super) is_moving: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Member {
    pub(super) id: i32,
    pub(super) ordinal: u32,
    pub(super) is_alive: bool,
    /// Whether it is known to be draining and without a replica.
    pub(super) is_drained: bool,
    /// Whether it is known to have no replica.
    pub(super) is_empty: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Done,
    Wait(String),
    /// Deletes an outdated pod that serves nothing.
    Replace(Pod),
    /// Restarts an outdated pod, with the id of its broker.
    Evict(Pod, Option<i32>),
    /// Moves all replicas off these brokers.
    Drain(Vec<i32>),
    /// Stops the last pod, with its ordinal and the id of its broker.
    ScaleDown(u32, Option<i32>),
    Remove {
        ordinal: u32,
        broker: i32,
    },
    EndShrink,
    /// Evens out the replicas over these brokers.
    Rebalance(BTreeSet<i32>),
}

impl Step {
    /// The broker for which `health --can-stop` must pass first.
    pub(super) fn stops(&self) -> Option<i32> {
        match self {
            Self::Evict(_, broker) | Self::ScaleDown(_, broker) => *broker,
            _ => None,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => write!(f, "all pods are current and ready"),
            Self::Wait(reason) => write!(f, "waiting: {reason}"),
            Self::Replace(pod) | Self::Evict(pod, _) => write!(f, "restarting pod {}", pod.name),
            Self::Drain(brokers) => write!(f, "draining brokers {brokers:?}"),
            Self::ScaleDown(ordinal, _) => write!(f, "stopping pod number {ordinal}"),
            Self::Remove { broker, .. } => write!(f, "removing broker {broker} and its volume"),
            Self::EndShrink => write!(f, "the cluster has shrunk"),
            Self::Rebalance(brokers) => write!(f, "rebalancing over brokers {brokers:?}"),
        }
    }
}

pub(super) fn next(set: &Workload, brokers: Result<&Brokers, String>) -> Step {
    if !set.is_observed {
        return Step::Wait("Kubernetes has not processed the last change yet".to_owned());
    }
    let pods = || set.pods.iter().rev().filter(|(_, pod)| !pod.is_terminating);
    let outdated = || pods().filter(|(_, pod)| !pod.is_current);
    let is_serving = pods().any(|(_, pod)| pod.is_ready);
    // If the new template does not start, an old pod that is merely restarting must keep the old one.
    let is_suspect = is_serving && pods().any(|(_, pod)| pod.is_current && !pod.is_running);
    let is_idle = |pod: &Pod| (!pod.is_running && !is_suspect) || (!is_serving && brokers.is_err());
    if let Some((_, pod)) = outdated().find(|(_, pod)| is_idle(pod)) {
        return Step::Replace(pod.clone());
    }
    let brokers = match brokers {
        Ok(brokers) => brokers,
        Err(reason) => return Step::Wait(unready(set, None).unwrap_or(reason)),
    };
    let broker_of =
        |ordinal| brokers.members.iter().rfind(|it| it.ordinal == ordinal).map(|it| it.id);
    if let Some(step) = remove_orphan(set, brokers) {
        return step;
    }
    if let Some(replicas) = set.shrink_to {
        let end = set.first.saturating_add(replicas.max(FOUNDERS));
        let Some(last) = set.ordinals().last().filter(|last| *last >= end) else {
            return Step::EndShrink;
        };
        let leaving = brokers.members.iter().filter(|it| it.ordinal >= end && !it.is_drained);
        let leaving: Vec<_> = leaving.map(|it| it.id).collect();
        let running =
            broker_of(last).filter(|_| set.pods.get(&last).is_some_and(|pod| pod.is_running));
        return match unready(set, Some(last)).filter(|_| running.is_some()) {
            _ if !leaving.is_empty() && brokers.is_moving => moving(),
            _ if !leaving.is_empty() => Step::Drain(leaving),
            Some(reason) => Step::Wait(reason),
            None => Step::ScaleDown(last, running),
        };
    }
    if let Some((ordinal, pod)) = outdated().min_by_key(|(_, pod)| pod.is_ready) {
        let reason =
            unready(set, Some(*ordinal)).or_else(|| pod.is_ready.then(|| settling(set))?);
        return reason.map_or_else(|| Step::Evict(pod.clone(), broker_of(*ordinal)), Step::Wait);
    }
    if let Some(reason) = unready(set, None) {
        return Step::Wait(reason);
    }
    let is_balanced = |member: &Member| match &set.balanced {
        Some(ids) => ids.contains(&member.id),
        None => member.ordinal < set.first + FOUNDERS,
    };
    match brokers.members.iter().all(is_balanced) {
        true => Step::Done,
        false if brokers.is_moving => moving(),
        false => Step::Rebalance(brokers.members.iter().map(|it| it.id).collect()),
    }
}

/// The next step for a broker whose pod the StatefulSet no longer has.
fn remove_orphan(set: &Workload, brokers: &Brokers) -> Option<Step> {
    let orphan = brokers.members.iter().find(|it| it.ordinal >= set.ordinals().end)?;
    let (ordinal, broker) = (orphan.ordinal, orphan.id);
    Some(if orphan.is_alive || set.pods.contains_key(&ordinal) {
        Step::Wait(format!("broker {broker} is stopping"))
    } else if orphan.is_empty && ordinal >= set.first + FOUNDERS {
        Step::Remove { ordinal, broker }
    } else {
        Step::Wait(format!(
            "broker {broker} has replicas but no pod; raise the number of replicas again"
        ))
    })
}

/// Why a pod other than `except` is not serving.
fn unready(set: &Workload, except: Option<u32>) -> Option<String> {
    let reason = |ordinal| match set.pods.get(&ordinal) {
        None => Some(format!("pod {}-{ordinal} does not exist yet", set.name)),
        Some(pod) if pod.is_terminating => Some(format!("pod {} is stopping", pod.name)),
        Some(pod) if pod.is_ready => None,
        Some(pod) if pod.problem.is_empty() => Some(format!("pod {} is not ready", pod.name)),
        Some(pod) => Some(format!("pod {} is not ready: {}", pod.name, pod.problem)),
    };
    // A pod with a problem explains those that only wait for it.
    set.ordinals()
        .filter(|ordinal| Some(*ordinal) != except)
        .filter_map(reason)
        .max_by_key(String::len)
}

fn settling(set: &Workload) -> Option<String> {
    (set.available < set.replicas).then(|| "leadership is returning to the last pod".to_owned())
}

fn moving() -> Step {
    Step::Wait(
        "partitions are being reassigned; `jangbu cluster status` has the progress".to_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter for each pod, in upper case if it is current: Ready, Unready, Down or Terminating.
    fn workload(pods: &str) -> Workload {
        let pod = |(ordinal, letter): (u32, char)| {
            let state = letter.to_ascii_uppercase();
            let pod = Pod {
                name: ordinal.to_string(),
                is_current: letter == state,
                is_ready: matches!(state, 'R' | 'T'),
                is_running: state != 'D',
                is_terminating: state == 'T',
                ..Pod::default()
            };
            (ordinal, pod)
        };
        let replicas = u32::try_from(pods.len()).unwrap();
        let pods = (1..).zip(pods.chars()).map(pod).collect();
        Workload {
            first: 1,
            replicas,
            available: replicas,
            is_observed: true,
            pods,
            ..Workload::default()
        }
    }

    /// One letter for each broker: Full, Empty and draining, or in lower case the same but dead.
    fn brokers(states: &str) -> Brokers {
        let member = |(ordinal, letter): (u32, char)| {
            let is_empty = letter.eq_ignore_ascii_case(&'E');
            let (id, is_alive) = (ordinal.cast_signed() * 10, letter.is_uppercase());
            Member { id, ordinal, is_alive, is_empty, is_drained: is_empty }
        };
        Brokers { members: (1..).zip(states.chars()).map(member).collect(), is_moving: false }
    }

    fn describe(step: Step) -> String {
        match step {
            Step::Wait(_) => "wait".to_owned(),
            Step::Replace(pod) => format!("replace {}", pod.name),
            Step::Evict(pod, broker) => format!("evict {} {broker:?}", pod.name),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn a_rollout_stops_no_broker_while_another_is_missing() {
        for (pods, expected) in [
            ("rrr", "evict 3 Some(30)"),
            ("rRR", "evict 1 Some(10)"),
            ("RRR", "Done"),
            ("Drr", "wait"),
            ("Urr", "wait"),
            ("rrt", "wait"),
            ("RRU", "wait"),
            ("drr", "replace 1"),
            ("urr", "evict 1 Some(10)"),
            ("uur", "wait"),
            ("rdD", "wait"),
        ] {
            assert_eq!(describe(next(&workload(pods), Ok(&brokers("FFF")))), expected, "{pods}");
        }
        for early in [
            Workload { available: 2, ..workload("rrR") },
            Workload { is_observed: false, ..workload("RRR") },
        ] {
            assert_eq!(describe(next(&early, Ok(&brokers("FFF")))), "wait");
        }
    }

    #[test]
    fn an_unreachable_cluster_is_restarted_only_if_no_pod_serves() {
        for (pods, expected) in
            [("rrr", "wait"), ("uur", "wait"), ("uuD", "replace 2"), ("UUU", "wait")]
        {
            assert_eq!(describe(next(&workload(pods), Err(String::new()))), expected, "{pods}");
        }
    }

    #[test]
    fn shrinking_drains_stops_and_removes_one_broker_at_a_time() {
        for (pods, states, expected) in [
            ("RRRRR", "FFFFF", "Drain([40, 50])"),
            ("RRRRR", "FFFFE", "Drain([40])"),
            ("RRRRR", "FFFEE", "ScaleDown(5, Some(50))"),
            ("RDRRR", "FfFEE", "wait"),
            ("RRRDD", "FFF", "ScaleDown(5, None)"),
            ("RRRR", "FFFEE", "wait"),
            ("RRRR", "FFFEe", "Remove { ordinal: 5, broker: 50 }"),
            ("RRRR", "FFFEf", "wait"),
            ("RRR", "FFF", "EndShrink"),
        ] {
            let set = Workload { shrink_to: Some(3), ..workload(pods) };
            assert_eq!(describe(next(&set, Ok(&brokers(states)))), expected, "{pods} {states}");
        }
    }

    #[test]
    fn new_brokers_get_their_share_once() {
        let all = BTreeSet::from([10, 20, 30, 40]);
        assert_eq!(describe(next(&workload("RRRU"), Ok(&brokers("FFFF")))), "wait");
        assert_eq!(next(&workload("RRRR"), Ok(&brokers("FFFF"))), Step::Rebalance(all.clone()));
        let set = Workload { balanced: Some(all), ..workload("RRRR") };
        assert_eq!(next(&set, Ok(&brokers("FFFF"))), Step::Done);
    }
}
