//! The checks of the metadata quorum.

use std::collections::BTreeMap;

use super::HealthFinding;
use super::HealthStatus::{Critical, Notice, Unknown, Warning};
use super::text::{brokers, list};
use super::view::{Source, View, majority};
use super::wire::State;

/// Whether a voter responds. Kafka's dedicated controllers are not brokers, so only the quorum's leader can tell.
fn responds(view: &View, voter: i32) -> bool {
    match view.node(voter) {
        Some(node) => node.state() != State::Down,
        None => view.is_kafka() && view.snapshot.voters_in_sync.contains(&voter),
    }
}

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    if view.source == Source::ZooKeeper {
        let reason = "not checked: the cluster has no metadata quorum".to_owned();
        return vec![HealthFinding::new(Unknown, reason, "", &[])];
    }
    if let Some(finding) = unavailable(view) {
        return vec![finding];
    }
    let snapshot = &view.snapshot;
    let works = |id: &i32| responds(view, *id) && snapshot.voters_in_sync.contains(id);
    let missing: Vec<i32> = snapshot.voters.iter().copied().filter(|id| !works(id)).collect();
    if missing.is_empty() {
        return Vec::new();
    }
    let (count, needed) = (snapshot.voters.len(), majority(snapshot.voters.len()));
    let reason = format!(
        "the metadata quorum has {} of {count} voters in sync and needs {needed}; down or behind: {}",
        count - missing.len(),
        brokers(&missing)
    );
    let remedy = "start these brokers or let them catch up before you stop another voter";
    vec![HealthFinding::new(Warning, reason, remedy, &missing)]
}

/// Why the quorum cannot commit, if so.
pub(super) fn unavailable(view: &View) -> Option<HealthFinding> {
    let snapshot = &view.snapshot;
    if view.source == Source::ZooKeeper {
        return None;
    }
    if snapshot.voters.is_empty() && view.source == Source::Survey {
        let reason = format!(
            "this broker has not joined a metadata quorum yet; it is waiting for {}",
            snapshot.waiting_for
        );
        let remedy = "start the other brokers, and check --cluster or --join; if most disks are lost, see \
                      `jangbu cluster recover --help`";
        return Some(HealthFinding::new(Critical, reason, remedy, &[]));
    }
    let (count, needed) = (snapshot.voters.len(), majority(snapshot.voters.len()));
    // Without a leader, DescribeQuorum does not name the voters.
    let candidates = match count {
        0 => snapshot.nodes.iter().map(|node| node.id).collect(),
        _ => snapshot.voters.clone(),
    };
    let down: Vec<i32> = candidates.into_iter().filter(|id| !responds(view, *id)).collect();
    let restore = "start these brokers or restore the network to them; if they are lost for good, see \
                   `jangbu cluster recover --help`";
    let (reason, remedy) = if count > 0 && count - down.len() < needed {
        let reason = format!(
            "the metadata quorum has lost its majority: {} of {count} voters ({}) respond and {needed} are needed; not \
             responding: {}",
            count - down.len(),
            list(&snapshot.voters),
            brokers(&down)
        );
        (reason, restore)
    } else if view.is_current() {
        return None;
    } else if count == 0 && !down.is_empty() {
        let reason = "the metadata quorum has no leader and may have lost its majority";
        (format!("{reason}; not responding: {}", brokers(&down)), restore)
    } else {
        let remedy = "retry, since an election takes a few seconds; then check the voters' logs, disks and peer connections";
        ("the metadata quorum has no leader that a majority confirms".to_owned(), remedy)
    };
    // A starting broker may know better, as when it was removed.
    let reason = match snapshot.waiting_for.as_str() {
        "" => reason,
        awaited => format!("{reason}; this broker is waiting for {awaited}"),
    };
    Some(HealthFinding::new(Critical, reason, remedy, &down))
}

/// A cluster of several brokers whose quorum cannot lose a voter, or a rack.
pub(super) fn fault_tolerance(view: &View) -> Vec<HealthFinding> {
    let voters = &view.snapshot.voters;
    if view.snapshot.nodes.len() < 2 || !(1..3).contains(&voters.len()) {
        return Vec::from_iter(rack_majority(view));
    }
    let reason =
        format!("the metadata quorum cannot lose {}: it has fewer than 3 voters", brokers(voters));
    vec![HealthFinding::new(Warning, reason, "run at least three brokers", voters)]
}

/// One of several racks holds a majority of the voters. It is only a notice where the controller cannot change that, since
/// a rolling restart waits for a healthy cluster after each broker.
fn rack_majority(view: &View) -> Option<HealthFinding> {
    let voters = &view.snapshot.voters;
    let mut racks: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for node in view.snapshot.nodes.iter().filter(|node| !node.rack.is_empty()) {
        racks.entry(&node.rack).or_default().extend(voters.contains(&node.id).then_some(node.id));
    }
    let (rack, held) = racks.iter().find(|(_, held)| held.len() >= majority(voters.len()))?;
    let (status, remedy) = match racks.len() {
        1 => return None,
        2 => (Notice, "add a broker in a third rack"),
        _ => (
            Warning,
            "the controller spreads the voters once brokers in three racks are up and not draining",
        ),
    };
    let reason = format!(
        "the metadata quorum cannot lose rack {rack:?}: it holds a majority, {} of {} voters ({})",
        held.len(),
        voters.len(),
        brokers(held)
    );
    Some(HealthFinding::new(status, reason, remedy, held))
}
