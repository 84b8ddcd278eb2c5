//! The backup and the object store. Without a store, only a misconfiguration is reported.

use super::Sources;
use super::families::{Family, counter, gauge};
use jangbu_remote::{Stats, Store};

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_backup_enabled",
        "1 if this node has an object store, otherwise 0.",
        |from, page| {
            page.value(from.broker.store.is_some().into());
        },
    ),
    gauge(
        "jangbu_backup_age_seconds",
        "Age of the newest restore point that this node knows; without one, how long it has waited.",
        |from, page| page.value(from.backup.age_ms / 1000),
    ),
    gauge(
        "jangbu_backup_overdue",
        "1 if that age exceeds the backup interval by another interval and by at least 10 s, otherwise 0.",
        |from, page| page.value(from.backup.is_overdue.into()),
    ),
    gauge(
        "jangbu_backup_failing",
        "1 if the last attempt to write a restore point failed, otherwise 0.",
        |from, page| {
            page.value(
                from.broker.backup.status().is_some_and(|status| status.error.is_some()).into(),
            )
        },
    ),
    gauge(
        "jangbu_backup_damaged_objects",
        "Missing and damaged objects that the last verification or this node's recent reads found.",
        |from, page| page.value(from.backup.damaged_objects),
    ),
    gauge(
        "jangbu_backup_unverified",
        "1 if the newest restore point has not been verified for three verification periods, otherwise 0.",
        |from, page| page.value(from.backup.is_unverified.into()),
    ),
    gauge(
        "jangbu_backup_misconfigured",
        "1 if this node's flags differ from the backup policy, or another cluster writes to its store, otherwise 0.",
        |from, page| {
            page.value((from.backup.is_fenced || from.backup.disagreement.is_some()).into())
        },
    ),
    gauge(
        "jangbu_backup_expiring_points",
        "Restore points that a shorter window or a clock step will delete after its delay.",
        |from, page| page.value(from.backup.checks.as_ref().map_or(0, |it| it.expiring_points)),
    ),
    counter(
        "jangbu_object_store_requests_total",
        "Requests to the object store, by operation: put, get, list or delete.",
        |from, page| {
            let stats = stats(from);
            page.labelled(&["put"], stats.puts);
            page.labelled(&["get"], stats.gets);
            page.labelled(&["list"], stats.lists);
            page.labelled(&["delete"], stats.deletes);
        },
    )
    .labels(&["operation"]),
    counter(
        "jangbu_object_store_errors_total",
        "Failed requests to the object store.",
        |from, page| {
            page.value(stats(from).errors);
        },
    ),
    counter(
        "jangbu_object_store_sent_bytes_total",
        "Bytes uploaded to the object store.",
        |from, page| {
            page.value(stats(from).put_bytes);
        },
    ),
    counter(
        "jangbu_object_store_received_bytes_total",
        "Bytes downloaded from the object store.",
        |from, page| {
            page.value(stats(from).get_bytes);
        },
    ),
    gauge(
        "jangbu_remote_led_bytes",
        "Size of the remote tier of the partitions that this node leads.",
        |from, page| {
            let led = from.broker.replicas.all().into_iter().filter(|replica| replica.leads());
            page.value(led.map(|replica| replica.remote_bytes()).sum::<u64>());
        },
    ),
    gauge(
        "jangbu_remote_cache_bytes",
        "Memory that caches records of tiered topics.",
        |from, page| {
            page.value(from.broker.replicas.remote().cached_bytes() as u64);
        },
    ),
];

fn stats(from: &Sources<'_>) -> Stats {
    from.broker.store.as_ref().map(Store::stats).unwrap_or_default()
}
