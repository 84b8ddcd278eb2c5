//! This node's damage and repairs, for its health report and the metrics. No I/O.

use jangbu_engine::PartitionId;

use crate::{Broker, now_ms};
use jangbu_base::protocol::proto::health::Damage;
use jangbu_controller::{Data, METADATA};
use jangbu_replication::repair::FaultState;

/// Kafka's name for the metadata log.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
const RANGES_MAX: usize = 1000;
const LOSSES_MAX: usize = 5;
/// A disk is failing after this many incidents ...
const FAILING_INCIDENTS: u64 = 3;
/// ... within this time.
const WINDOW_MS: u64 = 7 * 86_400_000;

fn name(image: &Data, log: PartitionId) -> Option<(&str, i32)> {
    if log == METADATA {
        return Some((METADATA_TOPIC, 0));
    }
    let (topic, number) = image.partition(log)?;
    Some((&topic.name, number.try_into().ok()?))
}

pub fn damage(broker: &Broker) -> Damage {
    let stats = broker.engine.repair_stats();
    let since_ms = now_ms().unsigned_abs().saturating_sub(WINDOW_MS);
    let incidents = stats.incidents_ms.iter().filter(|ms| **ms > since_ms).count() as u64;
    let mut faults = broker.repairs().list(&broker.engine);
    faults.sort_by_key(|fault| fault.state != FaultState::Lost);
    let losses = broker.replicas.sole_losses();
    let recovery_advice = broker.recovery_advice().unwrap_or_default();
    let image = broker.controller.image();
    let losses = losses.iter().filter_map(|(log, loss)| {
        let offset = loss.offset;
        name(&image, *log).map(|(topic, number)| format!("{topic}-{number} from offset {offset}"))
    });
    let mut losses: Vec<_> = losses.collect();
    // First, because clients shorten the text.
    let count = match losses.len() {
        ..=LOSSES_MAX => String::new(),
        all => format!("{all} partitions, among them "),
    };
    losses.truncate(LOSSES_MAX);
    let mut damage = Damage {
        repaired_entries: stats.entries_repaired,
        incidents,
        is_disk_failing: incidents >= FAILING_INCIDENTS,
        is_rejoining: image.renewals_of(broker.id()) > 0,
        sole_losses: count + &losses.join(", "),
        recovery_advice,
        ..Damage::default()
    };
    for fault in faults {
        let Some((topic, number)) = name(&image, fault.log) else { continue };
        match fault.state {
            FaultState::Lost => damage.lost += 1,
            FaultState::Waiting(_) | FaultState::Repairing => damage.repairing += 1,
        }
        if damage.partitions.len() < RANGES_MAX {
            damage.topics.extend([topic, ","]);
            damage.partitions.push(number);
            damage.starts.push(fault.offsets.start.0);
            damage.ends.push(fault.offsets.end.0);
        }
    }
    damage
}
