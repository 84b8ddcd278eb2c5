//! What occupies the disk, and the progress of reclamation and erasure, as of the last housekeeping pass.

use super::families::{Family, counter, gauge};

const NANOS_PER_MS: u64 = 1_000_000;

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_disk_retained_bytes",
        "Retained records as stored, with entry headers and key indexes.",
        |from, page| page.value(from.usage.retained_bytes),
    ),
    gauge(
        "jangbu_disk_reclaimable_bytes",
        "Disk space that deleted, expired and compacted records still occupy.",
        |from, page| page.value(from.usage.reclaimable_bytes),
    ),
    gauge(
        "jangbu_disk_allowance_bytes",
        "Disk space that the node may use beyond 1.25 times the retained bytes.",
        |from, page| page.value(from.usage.allowance_bytes),
    ),
    counter(
        "jangbu_disk_reclaimed_bytes_total",
        "Disk space freed by reclamation.",
        |from, page| page.value(from.usage.reclaimed_bytes),
    ),
    counter(
        "jangbu_disk_relocated_bytes_total",
        "Bytes of retained records that reclamation has copied.",
        |from, page| page.value(from.usage.relocated_bytes),
    ),
    counter(
        "jangbu_disk_refused_writes_total",
        "Writes refused for lack of disk space.",
        |from, page| page.value(from.usage.refused_writes),
    ),
    gauge(
        "jangbu_disk_erased_before_timestamp_seconds",
        "Records deleted before this Unix time are in no file; 0 if unknown.",
        |from, page| page.seconds(from.usage.erased_before_ms.saturating_mul(NANOS_PER_MS)),
    ),
    gauge(
        "jangbu_disk_erase_deadline_seconds",
        "Configured time within which deleted records are erased.",
        |from, page| page.seconds(from.usage.erase_deadline_ms * NANOS_PER_MS),
    ),
];
