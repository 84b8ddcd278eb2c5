//! The checks of the partitions.

use std::collections::BTreeSet;

use super::HealthStatus::{Critical, Notice, Unknown, Warning};
use super::text::Affected;
use super::view::View;
use super::{HealthCheck, HealthFinding};

pub(super) const CATCH_UP: &str =
    "start the brokers that are down, and let the others catch up (`jangbu cluster health --wait`)";
const RAISE: &str = "run `jangbu topic alter NAME --replication-factor 3` (--ignore fault_tolerance accepts the risk)";

/// A check that cannot pass on stale metadata, which may lack topics.
pub(super) fn check(
    view: &View,
    name: &'static str,
    mut findings: Vec<HealthFinding>,
) -> HealthCheck {
    if findings.is_empty() && !view.is_current() {
        let reason = "not fully checked: the topic list may be out of date without a quorum";
        findings.push(HealthFinding::new(Unknown, reason.to_owned(), "", &[]));
    }
    HealthCheck::new(name, findings)
}

pub(super) fn offline(view: &View) -> Vec<HealthFinding> {
    let (mut lost, mut leaderless) = (Affected::default(), Affected::default());
    for placed in view.partitions().filter(|placed| !view.is_online(*placed)) {
        let missing = placed.voter_sets().flatten().copied().filter(|id| !view.votes(placed, *id));
        match view.has_majority(placed) {
            true => leaderless.add(placed, missing),
            false => lost.add(placed, missing),
        }
    }
    let what = match view.is_kafka() {
        true => "offline, with no replica left",
        false => "offline, without a majority of replicas",
    };
    let lost = lost.finding(
        Critical,
        (what, "unavailable on"),
        "start these brokers, or wait if they have just started; if their data is lost for good, see \
         `jangbu cluster recover --help`",
    );
    let leaderless = leaderless.finding(
        Critical,
        ("offline, without a leader", "unavailable on"),
        "retry, since an election takes a few seconds; then check the brokers' logs and peer connections",
    );
    lost.into_iter().chain(leaderless).chain(unusable(view)).collect()
}

/// Partitions that have a leader and a majority, and still fail some clients.
fn unusable(view: &View) -> impl Iterator<Item = HealthFinding> {
    let (mut stalled, mut misrouted) = (Affected::default(), Affected::default());
    for placed in view.partitions().filter(|placed| view.is_online(*placed)) {
        if placed.state.stalled {
            stalled.add(placed, placed.state.leader);
        }
        if !placed.state.misrouting.is_empty() {
            misrouted.add(placed, placed.state.misrouting.iter().copied());
        }
    }
    let remedy =
        "retry in a few seconds; then check the logs and peer connections of these brokers";
    let stalled = stalled.finding(Critical, ("not committing writes", "led by"), remedy);
    let what = ("unreachable for some clients", "the current leader is unknown to");
    stalled.into_iter().chain(misrouted.finding(Critical, what, remedy))
}

pub(super) fn under_replicated(view: &View) -> Vec<HealthFinding> {
    let (mut lagging, mut recovered) = (Affected::default(), Affected::default());
    for placed in view.partitions().filter(|placed| view.is_online(*placed)) {
        let behind = view.out_of_sync(placed);
        if !behind.is_empty() {
            lagging.add(placed, behind);
        }
        if placed.state.restore_to as usize > placed.replication_factor() {
            recovered.add(placed, []);
        }
    }
    let lagging = lagging.finding(Warning, ("under-replicated", "out of sync on"), CATCH_UP);
    let recovered = recovered.finding(
        Warning,
        ("under-replicated since the recovery from a lost majority", "out of sync on"),
        "add empty brokers with `jangbu serve --join`, or keep fewer replicas with `jangbu topic alter`",
    );
    lagging.into_iter().chain(recovered).collect()
}

pub(super) fn below_min_insync(view: &View) -> Vec<HealthFinding> {
    let mut affected = Affected::default();
    for placed in view.partitions().filter(|placed| view.is_online(*placed)) {
        let behind = view.out_of_sync(placed);
        // The leader always counts for this setting, even while it is corrupt.
        if (placed.replication_factor() - behind.len()).max(1) < placed.min_insync() {
            affected.add(placed, behind);
        }
    }
    let what = "below min.insync.replicas and rejecting writes with acks=all";
    Vec::from_iter(affected.finding(Critical, (what, "out of sync on"), CATCH_UP))
}

pub(super) fn corrupt(view: &View) -> Vec<HealthFinding> {
    let (mut some, mut all) = (Affected::default(), Affected::default());
    let lost = super::damage::ranges(view).into_iter().filter(|range| range.is_lost);
    let lost: BTreeSet<_> =
        lost.map(|range| (range.topic, range.partition.unsigned_abs() as usize)).collect();
    for placed in view.partitions().filter(|placed| !placed.state.corrupt.is_empty()) {
        // These have a finding with their offsets.
        if lost.contains(&(placed.topic.name.clone(), placed.number)) {
            continue;
        }
        let corrupt = &placed.state.corrupt;
        let has_intact = placed.state.replicas.iter().any(|id| !corrupt.contains(id));
        let affected = if has_intact { &mut some } else { &mut all };
        affected.add(placed, corrupt.iter().copied());
    }
    let all = all.finding(
        Critical,
        ("without an intact replica", "corrupt on"),
        "stop the broker and run `jangbu inspect verify` on its data directory; repair or restore it",
    );
    let some = some.finding(
        Warning,
        ("with a corrupt replica", "corrupt on"),
        "check the disk; the replica is rebuilt automatically unless --heal-after is 0 or no majority remains without it",
    );
    all.into_iter().chain(some).collect()
}

/// Partitions that the failure of one broker would make unavailable. A standalone broker is not expected to tolerate that.
pub(super) fn fault_tolerance(view: &View) -> Vec<HealthFinding> {
    if view.snapshot.nodes.len() < 2 {
        return Vec::new();
    }
    let [mut single, mut pair, mut strict, mut degraded]: [Affected; 4] = Default::default();
    for placed in view.partitions() {
        let replicas = placed.replication_factor();
        let (required, behind) = (view.required(replicas), view.out_of_sync(placed));
        if replicas == 1 {
            single.add(placed, []);
        } else if required == replicas {
            pair.add(placed, []);
        } else if placed.min_insync() == replicas {
            strict.add(placed, []);
        } else if view.is_online(placed)
            && replicas - behind.len() <= required.max(placed.min_insync())
        {
            degraded.add(placed, behind);
        }
    }
    let lower =
        "lower min.insync.replicas or add a replica (--ignore fault_tolerance accepts the risk)";
    let findings = [
        (single, "cannot lose a broker: replication factor 1", RAISE),
        (
            pair,
            "cannot lose a broker: with replication factor 2, a majority is both replicas",
            RAISE,
        ),
        (strict, "cannot lose a broker: min.insync.replicas requires every replica", lower),
        (degraded, "cannot lose another broker", CATCH_UP),
    ];
    let findings = findings.into_iter().filter_map(|(affected, what, remedy)| {
        affected.finding(Warning, (what, "out of sync on"), remedy)
    });
    findings.chain(crowded_racks(view)).collect()
}

/// Partitions that the failure of one rack would make unavailable, although their replicas could be spread further. It is only a
/// notice, since nothing spreads them by default, and a rolling restart waits for a healthy cluster.
fn crowded_racks(view: &View) -> Option<HealthFinding> {
    let rack_of = |id| view.node(id).map(|node| node.rack.as_str()).filter(|it| !it.is_empty());
    let racks: BTreeSet<_> = view.snapshot.nodes.iter().filter_map(|it| rack_of(it.id)).collect();
    if racks.len() < 3 {
        return None;
    }
    let mut affected = Affected::default();
    for placed in view.partitions() {
        let (all, count) = (&placed.state.replicas, placed.replication_factor());
        let held_max = (count - view.required(count).min(count)).max(count.div_ceil(racks.len()));
        let in_rack = |rack| all.iter().copied().filter(move |id| rack_of(*id) == Some(rack));
        let mut own_racks = all.iter().filter_map(|id| rack_of(*id));
        if let Some(rack) = own_racks.find(|rack| in_rack(*rack).count() > held_max) {
            affected.add(placed, in_rack(rack));
        }
    }
    let what = ("cannot lose a rack", "too many of their replicas are in the rack of");
    affected.finding(Notice, what, "run `jangbu cluster rebalance`")
}
