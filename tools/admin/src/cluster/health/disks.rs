//! The disk figures of `jangbu cluster health`, as a table and as JSON.

use jangbu_client::{BrokerDisk, BrokerSpace};
use jangbu_terminal::output::{self, grouped, human_bytes};
use serde_json::{Value, json};

const HEADER: &[&str] =
    &["BROKER", "RETAINED", "RECLAIMABLE", "FREE", "RECLAIMED", "REFUSED WRITES", "LARGEST TOPICS"];
/// How many topics fit on a line; the JSON has all that a broker names.
const TOPICS_SHOWN: usize = 3;

/// Prints a row for each broker, or nothing if none reports its disk, as with Kafka.
pub(super) fn print(disks: &[BrokerDisk]) -> std::io::Result<()> {
    if disks.iter().all(|disk| disk.free_bytes.is_none()) {
        return Ok(());
    }
    output::line("")?;
    output::table(HEADER, &disks.iter().map(row).collect::<Vec<_>>())
}

fn row(disk: &BrokerDisk) -> Vec<String> {
    let space = disk.space.as_ref();
    let cells = [
        Some(disk.broker.0.to_string()),
        space.map(|space| human_bytes(space.retained_bytes)),
        space.map(|space| human_bytes(space.reclaimable_bytes)),
        disk.free_bytes.map(human_bytes),
        space.map(|space| human_bytes(space.reclaimed_bytes)),
        space.map(|space| grouped(space.refused_writes)),
        space.and_then(|space| space.largest_topics.as_deref()).map(topics_cell),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "unknown".to_owned())).into()
}

fn topics_cell(topics: &[(String, u64)]) -> String {
    if topics.is_empty() {
        return "-".to_owned();
    }
    let each = topics.iter().map(|(name, bytes)| format!("{name} ({})", human_bytes(*bytes)));
    each.take(TOPICS_SHOWN).collect::<Vec<_>>().join(", ")
}

pub(super) fn json(disk: &BrokerDisk) -> Value {
    json!({
        "broker": disk.broker.0,
        "total_bytes": disk.total_bytes,
        "free_bytes": disk.free_bytes,
        "reserve_bytes": disk.reserve_bytes,
        "space": disk.space.as_ref().map(space_json),
    })
}

/// The same object as in `GET /api/v1/brokers`.
fn space_json(space: &BrokerSpace) -> Value {
    let topic = |(name, bytes): &(String, u64)| json!({"name": name, "retained_bytes": bytes});
    let topics = space.largest_topics.as_ref().map(|all| Vec::from_iter(all.iter().map(topic)));
    json!({
        "retained_bytes": space.retained_bytes,
        "reclaimable_bytes": space.reclaimable_bytes,
        "allowance_bytes": space.allowance_bytes,
        "reclaimed_bytes": space.reclaimed_bytes,
        "relocated_bytes": space.relocated_bytes,
        "refused_writes": space.refused_writes,
        "erase_deadline_ms": space.erase_deadline_ms,
        "erased_before_ms": space.erased_before_ms,
        "erasure_overdue": space.erasure_overdue,
        "largest_topics": topics,
    })
}
