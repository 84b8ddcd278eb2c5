//! Decides which brokers hold each partition's replicas, and which of them is the preferred leader. Pure and deterministic.
//!
//! [`plan`] first gives every partition its replication factor on brokers that stay. Then it searches for better placements
//! within its [`Scope`], by the [`Goal`]s in their order.
//!
//! Invariants:
//! - A partition's replicas are on different brokers.
//! - Every step of the search, which may be several exchanges, improves a goal and worsens no higher one, so the search ends.
//!   The only exception, a shortcut (`search/thrift.rs`), happens once for a partition at most.
//! - A step that evens out bytes or relieves a disk copies at most [`COPIES_PER_GAIN_MAX`] times what it gains.
//! - It ends only where no step is left, so a plan for the planned cluster is empty, unless the first [is partial](Plan::is_partial).
//! - The moves are in an order in which every disk has free space for them (`schedule.rs`).

mod cluster;
mod fill;
mod layout;
mod leaders;
mod obstacle;
mod outcome;
mod premise;
mod schedule;
mod search;
mod shares;

pub use cluster::{Broker, Cluster, Disk, Load, Partition, Size, State, Topic};
pub use obstacle::Obstacle;
pub use outcome::{Move, Outcome, Plan};
pub use premise::{Placement, Premise};
pub use schedule::{Schedule, Space};

use layout::Layout;

/// What a plan may change beyond the replicas that are missing, surplus or on leaving brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope<'a> {
    /// Nothing: a new topic, a new replication factor, or re-replication.
    Required,
    /// Preferred leaders, and replicas that move onto these brokers, up to their share. Without brokers, this is a drain.
    Onto(&'a [i32]),
    /// Everything.
    Everything,
}

/// What a plan strives for, the most important first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    /// Each partition's replicas are spread over the racks.
    Racks,
    /// No disk is over its [limit](Disk::limit_bytes).
    Disks,
    /// Each topic's replicas are spread evenly.
    Topics,
    /// Each broker's bytes are within the [tolerance](tolerance_bytes) of its share, which is relative to its disk's size.
    Bytes,
    /// The brokers have the same number of replicas.
    Replicas,
    /// The brokers are the preferred leader of the same number of partitions, of each topic and overall.
    Leaders,
}

impl Goal {
    /// Its name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Racks => "racks",
            Self::Disks => "disks",
            Self::Topics => "topics",
            Self::Bytes => "bytes",
            Self::Replicas => "replicas",
            Self::Leaders => "leaders",
        }
    }

    /// What is wrong with a cluster in which a plan improves it.
    pub fn violation(self) -> &'static str {
        match self {
            Self::Racks => "replicas of a partition share a rack",
            Self::Disks => "a disk is over its limit",
            Self::Topics => "topics are spread unevenly",
            Self::Bytes => "bytes are uneven",
            Self::Replicas => "replica counts are uneven",
            Self::Leaders => "preferred leaders are uneven",
        }
    }
}

/// The most bytes that are copied for each byte that the fuller of two brokers then holds less. So two replicas are swapped
/// only if one is half as large again as the other.
pub const COPIES_PER_GAIN_MAX: u32 = 5;

/// How far a broker's bytes may be from its share and still count as even: 10%, or 64 MiB if that is more.
pub fn tolerance_bytes(share_bytes: u64) -> u64 {
    (share_bytes / 10).max(64 << 20)
}

/// The moves that bring `cluster` closest to the goals. Among equally good placements it prefers the one that copies the fewest bytes.
pub fn plan(cluster: &Cluster, scope: Scope<'_>) -> Plan {
    let mut whole = place(cluster, scope, true);
    if schedule::sort(&mut whole, cluster) {
        return whole;
    }
    // Its moves wait for each other's space. Those that need only the space that is free now fit in any order.
    let mut first = Plan { is_partial: true, ..place(cluster, scope, false) };
    schedule::sort(&mut first, cluster);
    first
}

fn place(cluster: &Cluster, scope: Scope<'_>, reuses_space: bool) -> Plan {
    let mut layout = Layout::new(cluster, scope, reuses_space);
    let before = layout.loads();
    fill::run(&mut layout);
    layout.share_out();
    search::run(&mut layout);
    layout.restore_order();
    leaders::run(&mut layout);
    Plan::of(cluster, &layout, &before)
}
