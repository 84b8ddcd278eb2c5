//! The checks of the brokers: liveness, disks, clocks, versions and the scrub.

use std::collections::BTreeMap;

use super::HealthStatus::{Critical, Notice, Unknown, Warning};
use super::text::{about_brokers, brokers, list};
use super::view::{SYNC_HUNG_MS, SYNC_SLOW_MS, Source, View};
use super::wire::{Node, State, Vitals};
use super::{HealthFinding, HealthStatus};

/// How far a clock may be from the median of the cluster.
const SKEW_MAX_MS: u64 = 1_000;

pub(super) fn liveness(view: &View) -> Vec<HealthFinding> {
    let nodes = |state| view.snapshot.nodes.iter().filter(move |node| node.state() == state);
    let down = about_brokers(
        Warning,
        "not responding",
        "start or restart each one, or run `jangbu cluster remove ID` if it is gone for good",
        nodes(State::Down).map(|node| (node.id, node.address.clone())),
    );
    let starting = about_brokers(
        Warning,
        "starting",
        "wait; a broker serves clients once it has the metadata, which needs the quorum",
        nodes(State::Starting).map(|node| (node.id, String::new())),
    );
    let stopping = nodes(State::Stopping).map(|node| (node.id, String::new()));
    let stopping = about_brokers(Warning, "shutting down", "start it again", stopping);
    let remedy = "check the network and the peer addresses between these brokers";
    let split = about_vitals(view, (Warning, "peer connections are down", remedy), |vitals| {
        let running = vitals.unreachable.iter().copied().filter(|id| view.serves(*id));
        let running: Vec<i32> = running.collect();
        (!running.is_empty()).then(|| format!("cannot reach {}", brokers(&running)))
    });
    let behind = view.snapshot.observers_behind.iter().filter(|id| view.serves(**id));
    let remedy = "check its disk and its connection to the controller";
    let behind =
        about_brokers(Warning, "stale metadata", remedy, behind.map(|id| (*id, String::new())));
    [down, starting, stopping, split, behind].into_iter().flatten().collect()
}

pub(super) fn disks(view: &View) -> Vec<HealthFinding> {
    let space = |vitals: &Vitals| {
        let (free, reserve) = (vitals.disk_free_bytes >> 20, vitals.disk_reserve_bytes >> 20);
        format!("{free} MiB free, reserve {reserve} MiB")
    };
    let free_up = "enlarge the volume, lower retention, or move replicas to other brokers";
    let full = about_vitals(view, (Critical, "disk nearly full, rejecting writes", free_up), |v| {
        v.disk_full.then(|| space(v))
    });
    let filling = about_vitals(view, (Notice, "disk space is low", free_up), |v| {
        (!v.disk_full && v.disk_free_bytes / 2 < v.disk_reserve_bytes).then(|| space(v))
    });
    let replace =
        "check the device and its other users; to replace it, run `jangbu cluster drain ID`";
    let hung = about_vitals(view, (Warning, "hung disk", replace), |v| {
        (v.sync_ms >= SYNC_HUNG_MS).then(|| format!("a sync has taken {} ms", v.sync_ms))
    });
    let slow = about_vitals(view, (Warning, "slow or hung disk", replace), |v| {
        let is_slow = v.sync_ms < SYNC_HUNG_MS && (v.disk_slow || v.sync_ms >= SYNC_SLOW_MS);
        is_slow.then(|| format!("a sync has taken {} ms", v.sync_ms))
    });
    let refusing = unreported(view).filter(|node| node.refuses_leadership);
    let refusing = refusing.map(|node| (node.id, String::new()));
    let refusing = about_brokers(Warning, "disk nearly full, or shutting down", free_up, refusing);
    // Only a notice: a broker that was down for longer than the deadline must not hold up a rolling restart.
    let remedy = "erasure needs free disk space and time; check the broker's log if this persists";
    let overdue =
        about_vitals(view, (Notice, "erasure of deleted records is overdue", remedy), |v| {
            v.space.as_ref()?.erasure_overdue.then(String::new)
        });
    [full, hung, slow, refusing, filling, overdue, unchecked(view)].into_iter().flatten().collect()
}

pub(super) fn clock_skew(view: &View) -> Vec<HealthFinding> {
    let mut clocks: Vec<&Vitals> = view.vitals().map(|(_, vitals)| vitals).collect();
    clocks.sort_by_key(|vitals| vitals.clock_offset_ms);
    // Of two middle clocks, prefer the one closer to that of the reporting broker.
    let middle = [clocks.len().saturating_sub(1) / 2, clocks.len() / 2];
    let middle = middle.into_iter().filter_map(|at| clocks.get(at));
    let skewed = middle.min_by_key(|v| v.clock_offset_ms.unsigned_abs()).and_then(|median| {
        let remedy =
            "synchronize the clocks with NTP; retention and log append timestamps depend on them";
        about_vitals(view, (Warning, "clock skew", remedy), |v| {
            let skew = v.clock_offset_ms.abs_diff(median.clock_offset_ms);
            let error = v.clock_error_ms.saturating_add(median.clock_error_ms);
            let side = if v.clock_offset_ms > median.clock_offset_ms { "ahead" } else { "behind" };
            (skew.saturating_sub(error) > SKEW_MAX_MS).then(|| format!("{skew} ms {side}"))
        })
    });
    skewed.into_iter().chain(unchecked(view)).collect()
}

/// Mixed versions are only a notice: a rolling upgrade waits for a healthy cluster after each broker.
pub(super) fn versions(view: &View) -> Vec<HealthFinding> {
    if view.source != Source::Survey {
        return Vec::from_iter(unchecked(view));
    }
    let mut releases: BTreeMap<(u32, &str), Vec<i32>> = BTreeMap::new();
    // A broker that is down has no known version.
    for node in view.snapshot.nodes.iter().filter(|node| node.version_max > 0) {
        releases.entry((node.version_max, &node.release)).or_default().push(node.id);
    }
    let Some(((supported, _), oldest)) = releases.first_key_value() else { return Vec::new() };
    if releases.len() > 1 {
        let each = releases.iter().map(|((version, release), ids)| {
            format!("{release} with protocol version {version} ({})", brokers(ids))
        });
        let reason = format!("mixed versions: {}", list(&each.collect::<Vec<_>>()));
        return vec![HealthFinding::new(Notice, reason, "finish the rolling upgrade", oldest)];
    }
    let current = view.snapshot.metadata_version;
    let is_behind = view.is_current() && current < *supported;
    let reason =
        format!("the metadata version is {current}, but the running brokers support {supported}");
    let remedy = "the controller raises it automatically once every broker is up; \
                  with --hold-version, run `jangbu cluster finalize`";
    Vec::from_iter(is_behind.then(|| HealthFinding::new(Notice, reason, remedy, &[])))
}

pub(super) fn scrub(view: &View) -> Vec<HealthFinding> {
    let remedy = "check the disk, and look for the scrub's errors in the broker's log";
    let open = about_vitals(view, (Warning, "unresolved scrub errors", remedy), |v| {
        let example: String = v.scrub_example.chars().take(200).collect();
        (v.scrub_unresolved > 0).then(|| format!("{}, first: {example}", v.scrub_unresolved))
    });
    let past = about_vitals(view, (Notice, "resolved scrub errors", remedy), |v| {
        let is_past = v.scrub_errors > 0 && v.scrub_unresolved == 0;
        is_past.then(|| format!("{} since it started", v.scrub_errors))
    });
    [open, past, unchecked(view)].into_iter().flatten().collect()
}

/// One finding about the brokers for which `detail` returns a text.
pub(super) fn about_vitals(
    view: &View,
    (status, what, remedy): (HealthStatus, &str, &str),
    detail: impl Fn(&Vitals) -> Option<String>,
) -> Option<HealthFinding> {
    let affected = view.vitals().filter_map(|(id, vitals)| Some((id, detail(vitals)?)));
    about_brokers(status, what, remedy, affected)
}

fn unreported(view: &View) -> impl Iterator<Item = &Node> {
    view.snapshot.nodes.iter().filter(|node| node.vitals.is_none())
}

pub(super) fn unchecked(view: &View) -> Option<HealthFinding> {
    let ids: Vec<i32> = unreported(view).map(|node| node.id).collect();
    let reason = match view.source {
        Source::Survey => format!("not checked: no report from {}", brokers(&ids)),
        _ => "not checked: the brokers do not support DescribeHealth".to_owned(),
    };
    (!ids.is_empty()).then(|| HealthFinding::new(Unknown, reason, "", &ids))
}
