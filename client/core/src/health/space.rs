//! The disk of each broker: what is free, what occupies it, and how reclamation and erasure progress.

use super::wire::{Node, Space};
use crate::BrokerId;

/// Bounds the memory that a response can claim. Brokers name five.
const TOPICS_MAX: usize = 100;

/// One broker's disk. A figure is `None` if the broker is down.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerDisk {
    /// The broker.
    pub broker: BrokerId,
    /// The size of the file system that holds its data directory.
    pub total_bytes: Option<u64>,
    /// The free space on it.
    pub free_bytes: Option<u64>,
    /// Produce requests are rejected when less than this is free.
    pub reserve_bytes: Option<u64>,
    /// What occupies it.
    pub space: Option<BrokerSpace>,
}

/// What occupies a broker's disk, as of its last housekeeping pass.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerSpace {
    /// The retained records as stored, with entry headers and key indexes.
    pub retained_bytes: u64,
    /// Space that deleted, expired and compacted records still occupy.
    pub reclaimable_bytes: u64,
    /// Space that the broker may use beyond 1.25 times the retained bytes.
    pub allowance_bytes: u64,
    /// Space freed since the broker started.
    pub reclaimed_bytes: u64,
    /// Retained bytes that were copied to free it.
    pub relocated_bytes: u64,
    /// Writes refused for lack of space since the broker started.
    pub refused_writes: u64,
    /// The configured time within which deleted records are erased.
    pub erase_deadline_ms: u64,
    /// Records deleted before this Unix time are in no file; `None` if unknown.
    pub erased_before_ms: Option<u64>,
    /// Whether that time is further back than the deadline.
    pub erasure_overdue: bool,
    /// The names and retained bytes of its largest topics, in descending order; `None` if measuring took too long.
    pub largest_topics: Option<Vec<(String, u64)>>,
}

pub(super) fn disk(node: &Node) -> BrokerDisk {
    let vitals = node.vitals.as_ref();
    let space = vitals.and_then(|vitals| vitals.space.as_ref());
    BrokerDisk {
        broker: BrokerId(node.id),
        total_bytes: space.map(|space| space.total_bytes),
        free_bytes: vitals.map(|vitals| vitals.disk_free_bytes),
        reserve_bytes: vitals.map(|vitals| vitals.disk_reserve_bytes),
        space: space.map(describe),
    }
}

fn describe(space: &Space) -> BrokerSpace {
    let largest_topics = space.largest_topics.as_ref().map(|names| {
        let names = names.split_terminator(',').map(str::to_owned);
        names.zip(space.largest_topic_bytes.iter().copied()).take(TOPICS_MAX).collect()
    });
    BrokerSpace {
        retained_bytes: space.retained_bytes,
        reclaimable_bytes: space.reclaimable_bytes,
        allowance_bytes: space.allowance_bytes,
        reclaimed_bytes: space.reclaimed_bytes,
        relocated_bytes: space.relocated_bytes,
        refused_writes: space.refused_writes,
        erase_deadline_ms: space.erase_deadline_ms,
        erased_before_ms: Some(space.erased_before_ms).filter(|ms| *ms > 0),
        erasure_overdue: space.erasure_overdue,
        largest_topics,
    }
}
