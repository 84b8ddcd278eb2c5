//! Who leads the partitions of this node, and where their replicas move (`docs/design.md`, "Replication").
//!
//! Groups of partitions have no clock of their own. One task a node watches which nodes live and stands for election
//! where a leader is gone; it reports what this node leads, gives leadership back to preferred replicas, and carries
//! out the moves that the metadata asks for. What it is about to do follows from the metadata and the groups each
//! time it looks, so that it goes on wherever another leader or another start of the node left off.
//!
//! Nothing here is needed for safety: that is Raft's. Without it nobody would lead.
//!
//! Not here: the failure detector (`peer.rs`), marking brokers dead in the metadata (`controller`).

mod catch_up;
mod damage;
mod doubts;
mod elections;
mod followers;
mod in_sync;
mod leaders;
mod log_starts;
mod moves;
mod nodes;
mod reports;
mod slow_disk;
mod stalls;

use std::sync::Arc;

pub(crate) use doubts::{is_led_by_another, led};
pub(crate) use leaders::{Preference, hand_over, prefer};
pub(crate) use stalls::{may_be_deposed, may_regain_majority};

use crate::broker::Broker;

/// Runs until the node drains.
pub(crate) async fn run(broker: Arc<Broker>) {
    let doubts = doubts::Doubts::default();
    let working = async {
        tokio::join!(
            doubts::run(&broker, &doubts),
            elections::run(&broker, &doubts),
            followers::run(&broker),
            reports::run(&broker),
            in_sync::run(&broker),
            damage::run(&broker),
            leaders::run(&broker),
            log_starts::run(&broker),
            moves::run(&broker),
            slow_disk::run(&broker),
            stalls::run(&broker),
        )
    };
    tokio::select! {
        () = broker.draining.cancelled() => {}
        _ = working => {}
    }
}
