//! Which partitions are cleaned next: those that the engine's rules find due, the dirtiest first.

use std::sync::Arc;

use jangbu_engine::rules::cleaning::{Pass, Policy, is_due, ratio};
use jangbu_engine::{Cleanliness, Offset, PartitionId};

use jangbu_base::config::kafka::TopicSettings;
use jangbu_replication::partition::Partition;

/// How dirty a replica is.
#[derive(Debug)]
pub(crate) struct Dirt {
    pub(crate) name: String,
    pub(crate) partition: Arc<Partition>,
    pub(crate) settings: TopicSettings,
    /// Up to where it may be cleaned.
    pub(crate) until: Offset,
    pub(crate) cleanliness: Cleanliness,
    /// When that was, and where the log ended.
    pub(crate) seen: Pass,
    /// When it was cleaned last, if it was since the node's start.
    pub(crate) last_ms: Option<i64>,
    /// It is due whatever its dirty ratio: the disk is full, or its last pass paused for lack of space.
    pub(crate) is_urgent: bool,
}

fn policy(settings: &TopicSettings) -> Policy {
    Policy {
        min_cleanable_dirty_ratio: settings.min_cleanable_dirty_ratio,
        max_compaction_lag_ms: settings.max_compaction_lag_ms,
        delete_retention_ms: settings.delete_retention_ms,
    }
}

/// Those that are due, the dirtiest first, without those that are not to be touched now.
pub(crate) fn due(mut all: Vec<Dirt>, is_left_out: impl Fn(PartitionId) -> bool) -> Vec<Dirt> {
    all.retain(|dirt| {
        !is_left_out(dirt.partition.id())
            && (dirt.is_urgent
                || is_due(
                    &dirt.cleanliness,
                    &policy(&dirt.settings),
                    dirt.seen.now_ms,
                    dirt.last_ms,
                ))
    });
    all.sort_by(|a, b| ratio(&b.cleanliness).total_cmp(&ratio(&a.cleanliness)));
    all
}
