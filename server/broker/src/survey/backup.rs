//! The state of the backup for health checks, metrics and the HTTP API. It never waits for the object store.

use std::sync::atomic::Ordering;

use crate::backup::policy;
use crate::{Broker, now_ms};
use jangbu_base::protocol::proto::health::Backup;
use jangbu_remote::expiry;

/// A restore point may be late by one interval, and at least by this much.
const GRACE_MS: u64 = 10_000;
/// A verification counts for so many of its periods, and this much longer.
const VERIFIED_PERIODS: u64 = 3;
const VERIFIED_GRACE_MS: u64 = 60_000;

pub fn backup(broker: &Broker) -> Backup {
    let disagreement = disagreement(broker);
    let (Some(store), Some(status)) = (&broker.store, broker.backup.status()) else {
        return Backup { disagreement, ..Backup::default() };
    };
    let (interval_ms, window) = (broker.config.backup_interval_ms, policy::window(broker));
    let age_ms = status.age_ms(now_ms()).unsigned_abs();
    let unreadable = broker.replicas.remote().damaged();
    let own_error = broker.backup.own_error.lock().clone();
    let collector_error =
        status.collector_error.map(|error| format!("cannot delete expired objects: {error}"));
    let checks = status.checks.clone().unwrap_or_default();
    let valid_ms = VERIFIED_PERIODS * expiry::period_ms(window) + VERIFIED_GRACE_MS;
    let is_verified = checks.verified_ms.is_some_and(|ms| now_ms().abs_diff(ms) <= valid_ms);
    Backup {
        store: store.url(),
        interval_ms,
        retention_ms: window.retention_ms,
        hourly_ms: window.hourly_ms,
        newest_point_ms: status.newest_point_ms,
        newest_point_id: status.newest_point_id,
        age_ms,
        is_overdue: age_ms > interval_ms.saturating_add(interval_ms.max(GRACE_MS)),
        last_error: status.error.or(own_error).or(collector_error),
        // Both may have found the same objects.
        damaged_objects: checks.damaged_objects.max(unreadable.len() as u64),
        damage_example: unreadable.into_iter().next().unwrap_or(checks.damage_example),
        disagreement,
        is_unverified: status.newest_point_ms.is_some() && status.checks.is_some() && !is_verified,
        checks: status.checks,
        is_fenced: status.is_fenced,
        is_in_data_directory: broker.backup.is_in_data_directory.load(Ordering::Relaxed),
        has_tiered_records: has_tiered_records(broker),
    }
}

fn has_tiered_records(broker: &Broker) -> bool {
    broker.replicas.all().iter().any(|one| one.has_remote_records())
}

/// How this node's flags differ from the cluster's policy.
fn disagreement(broker: &Broker) -> Option<String> {
    let stored = {
        let image = broker.controller.image();
        image.backup.policy.clone().map(|policy| (policy, image.backup.flags))
    };
    let (own, (cluster, given)) = match (policy::flags(broker), stored) {
        (Some(own), stored) => (own, stored?),
        (None, Some((policy, _))) => {
            return Some(format!("no object store is set, but the cluster's is {}", policy.store));
        }
        (None, None) => {
            let is_tiered = has_tiered_records(broker);
            return is_tiered.then(|| "no object store is set, but records are tiered".to_owned());
        }
    };
    // Nodes may reach one store by different addresses.
    if !policy::is_same_store(&cluster, &own)
        && broker.backup.witnessed.load(Ordering::Relaxed) == 0
    {
        let (own, cluster) = (policy::address(&own), policy::address(&cluster));
        return Some(format!("its object store is {own}, but the cluster's is {cluster}"));
    }
    let (own, cluster, given) = (own.window?, cluster.window?, given?);
    let fields = [
        ("--backup-retention", own.retention_ms, cluster.retention_ms, given.retention_ms),
        ("--backup-keep-hourly", own.hourly_ms, cluster.hourly_ms, given.hourly_ms),
    ];
    // After `jangbu backup configure`, the flags may stay as they were.
    let (flag, own, cluster, _) =
        fields.into_iter().find(|(_, own, cluster, given)| own != cluster && own != given)?;
    let (own, cluster) = (policy::duration(own), policy::duration(cluster));
    Some(format!("its {flag} is {own}, but the cluster's is {cluster}"))
}
