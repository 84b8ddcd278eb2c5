//! Damage and its repair.

use super::families::{Family, counter, gauge};

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_repair_pending_ranges",
        "Damaged ranges on this node that are being repaired, or wait for a replica that is down.",
        |from, page| page.value(from.damage.repairing),
    ),
    gauge(
        "jangbu_repair_lost_ranges",
        "Damaged ranges on this node of which no replica has an intact copy.",
        |from, page| page.value(from.damage.lost),
    ),
    gauge(
        "jangbu_repair_pending_buckets",
        "Buckets on this node that have a damaged file, and have yet to be emptied and deleted.",
        |from, page| page.value(from.broker.engine.repair_stats().damaged_buckets as u64),
    ),
    counter(
        "jangbu_repair_entries_total",
        "Damaged log entries that were restored.",
        |from, page| page.value(from.damage.repaired_entries),
    ),
    counter(
        "jangbu_repair_discarded_entries_total",
        "Log entries without an intact copy that an operator gave up.",
        |from, page| page.value(from.broker.engine.repair_stats().entries_given_up),
    ),
    counter(
        "jangbu_repair_files_total",
        "Damaged SST files of the shared column families that were rebuilt.",
        |from, page| page.value(from.broker.engine.shared_files_repaired()),
    ),
    counter(
        "jangbu_repair_received_bytes_total",
        "Bytes received from other replicas for repairs.",
        |from, page| page.value(from.broker.repairs().received_bytes.get()),
    ),
    counter(
        "jangbu_repair_sent_bytes_total",
        "Bytes sent to other replicas for their repairs.",
        |from, page| page.value(from.broker.repairs().sent_bytes.get()),
    ),
    gauge(
        "jangbu_replicas_rejoining",
        "Replicas on this node that do not vote yet after a lost or salvaged store.",
        |from, page| {
            page.value(from.broker.controller.image().renewals_of(from.broker.id()) as u64)
        },
    ),
    gauge(
        "jangbu_disk_damage_incidents",
        "Separate occasions on which damage was found on this disk in the last 7 days.",
        |from, page| page.value(from.damage.incidents),
    ),
    gauge(
        "jangbu_disk_failing",
        "1 after three damage incidents in 7 days, otherwise 0.",
        |from, page| page.value(from.damage.is_disk_failing.into()),
    ),
];
