//! What would fail if one broker stopped now.
//!
//! Only replicas that could acknowledge a write at once count as remaining. What would fail even with every replica in
//! sync is reported under `fault_tolerance`, so that an operator can accept it without ignoring anything else.

use std::collections::BTreeSet;

use super::HealthStatus::Critical;
use super::partitions::CATCH_UP;
use super::text::{Affected, brokers};
use super::view::{SYNC_HUNG_MS, SYNC_SLOW_MS, View, majority};
use super::wire::State;
use super::{FAULT_TOLERANCE, HealthCheck, HealthFinding, MIN_INSYNC, OFFLINE, QUORUM, quorum};

const ACCEPT: &str = "add replicas first (--ignore fault_tolerance accepts the outage)";

/// `None` if current metadata lists no such broker.
pub(super) fn checks(view: &View, stopped: i32) -> Option<Vec<HealthCheck>> {
    if view.node(stopped).is_none() && view.is_current() {
        return None;
    }
    let (mut quorum, mut tolerance) = (Vec::from_iter(quorum::unavailable(view)), Vec::new());
    if quorum.is_empty() {
        let findings = if view.snapshot.voters.len() < 3 { &mut tolerance } else { &mut quorum };
        findings.extend(quorum_without(view, stopped));
    }
    let [offline, below, fragile, strict] = partitions_without(view, stopped);
    let cause = "down, slow, full or catching up on";
    let offline = offline.finding(Critical, ("would be offline", cause), CATCH_UP);
    let below = below.finding(Critical, ("would be below min.insync.replicas", cause), CATCH_UP);
    let what = "would be offline: the replication factor tolerates no failure";
    tolerance.extend(fragile.finding(Critical, (what, cause), ACCEPT));
    let what = "would reject writes with acks=all: min.insync.replicas requires every replica";
    tolerance.extend(strict.finding(Critical, (what, cause), ACCEPT));
    Some(vec![
        HealthCheck::new(QUORUM, quorum),
        HealthCheck::new(OFFLINE, Vec::from_iter(offline)),
        HealthCheck::new(MIN_INSYNC, Vec::from_iter(below)),
        HealthCheck::new(FAULT_TOLERANCE, tolerance),
    ])
}

/// The brokers that are running and whose disks complete writes. On an idle broker, a hung disk shows at first only as a
/// probe that takes far longer than on the others.
fn dependable(view: &View) -> BTreeSet<i32> {
    let fastest = view.vitals().map(|(_, vitals)| vitals.sync_ms).min().unwrap_or(0);
    let limit_ms = fastest.saturating_mul(10).clamp(SYNC_SLOW_MS, SYNC_HUNG_MS);
    let running = view.snapshot.nodes.iter().filter(|node| node.state() == State::Running);
    let syncing = running.filter(|node| node.vitals.as_ref().is_none_or(|v| v.sync_ms < limit_ms));
    syncing.map(|node| node.id).collect()
}

/// Of the `members` other than `stopped`: how many a leader could count on, and which ones it could not.
fn remaining(
    view: &View,
    members: &[i32],
    stopped: i32,
    is_ready: impl Fn(i32) -> bool,
) -> (usize, Vec<i32>) {
    let others = || members.iter().copied().filter(|id| *id != stopped);
    let followers = |leader| -> Vec<i32> {
        others().filter(|id| is_ready(*id) && view.are_connected(leader, *id)).collect()
    };
    let best = others().filter(|id| is_ready(*id)).map(followers).max_by_key(Vec::len);
    let best = best.unwrap_or_default();
    (best.len(), others().filter(|id| !best.contains(id)).collect())
}

fn quorum_without(view: &View, stopped: i32) -> Option<HealthFinding> {
    let (voters, dependable) = (&view.snapshot.voters, dependable(view));
    let is_ready = |id| {
        let is_dedicated = view.is_kafka() && view.node(id).is_none();
        view.snapshot.voters_in_sync.contains(&id) && (is_dedicated || dependable.contains(&id))
    };
    let (left, missing) = remaining(view, voters, stopped, is_ready);
    let needed = majority(voters.len());
    if !voters.contains(&stopped) || left >= needed {
        return None;
    }
    let mut reason = format!(
        "the metadata quorum would lose its majority: {left} of {} voters would remain, and it needs {needed}",
        voters.len()
    );
    if !missing.is_empty() {
        reason = format!("{reason}; down, slow or catching up: {}", brokers(&missing));
    }
    let remedy = match voters.len() {
        ..3 => "run at least three brokers (--ignore fault_tolerance accepts the outage)",
        _ => CATCH_UP,
    };
    Some(HealthFinding::new(Critical, reason, remedy, &missing))
}

/// The partitions that would be offline or below `min.insync.replicas`, then those that would be so in any case.
fn partitions_without(view: &View, stopped: i32) -> [Affected; 4] {
    let [mut offline, mut below, mut fragile, mut strict]: [Affected; 4] = Default::default();
    let dependable = dependable(view);
    let is_full =
        |id| view.node(id).and_then(|node| node.vitals.as_ref()).is_some_and(|v| v.disk_full);
    for placed in view.partitions() {
        let is_ready = |id| {
            view.is_online(placed)
                && view.is_in_sync(placed, id)
                && !placed.state.catching_up.contains(&id)
                && dependable.contains(&id)
        };
        let (mut by_design, mut lacking) = (false, None);
        for set in placed.voter_sets().filter(|set| set.contains(&stopped)) {
            let (left, missing) = remaining(view, set, stopped, is_ready);
            let required = view.required(set.len());
            if required == set.len() {
                by_design = true;
            } else if left < required {
                lacking = Some(missing);
            }
        }
        // A broker with a full disk follows, but accepts no writes as a leader.
        let others = || placed.state.replicas.iter().copied().filter(|id| *id != stopped);
        let is_last_writer = placed.state.replicas.contains(&stopped)
            && !is_full(stopped)
            && others().all(|id| is_full(id) || !is_ready(id));
        if is_last_writer && !by_design {
            lacking = lacking.or_else(|| Some(others().collect()));
        }
        if let Some(missing) = lacking {
            offline.add(placed, missing);
        } else if by_design {
            fragile.add(placed, []);
        } else if placed.state.replicas.contains(&stopped) {
            let (left, missing) = remaining(view, &placed.state.replicas, stopped, is_ready);
            if placed.min_insync() == placed.replication_factor() {
                strict.add(placed, []);
            } else if left < placed.min_insync() {
                below.add(placed, missing);
            }
        }
    }
    [offline, below, fragile, strict]
}
