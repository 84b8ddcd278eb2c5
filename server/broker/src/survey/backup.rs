//! The state of the backup for health checks, metrics and the HTTP API. It never waits for the object store.

use crate::{Broker, now_ms};
use jangbu_base::protocol::proto::health::Backup;

/// A restore point may be late by one interval, and at least by this much.
const GRACE_MS: u64 = 10_000;

pub fn backup(broker: &Broker) -> Backup {
    let (Some(store), Some(status)) = (&broker.store, broker.backup.status()) else {
        return Backup::default();
    };
    let interval_ms = broker.object_store.backup_interval_ms;
    let age_ms = status.age_ms(now_ms()).unsigned_abs();
    let (verified, example) = broker.backup.damage.lock().clone();
    let unreadable = broker.replicas.remote().damaged();
    let own_error = broker.backup.own_error.lock().clone();
    let collector_error =
        status.collector_error.map(|error| format!("cannot delete expired objects: {error}"));
    Backup {
        store: store.url(),
        interval_ms,
        retention_ms: broker.object_store.backup_retention_ms,
        newest_point_ms: status.newest_point_ms,
        age_ms,
        is_overdue: age_ms > interval_ms.saturating_add(interval_ms.max(GRACE_MS)),
        last_error: status.error.or(own_error).or(collector_error),
        // Both may have found the same objects.
        damaged_objects: verified.max(unreadable.len() as u64),
        damage_example: unreadable.into_iter().next().unwrap_or(example),
    }
}
