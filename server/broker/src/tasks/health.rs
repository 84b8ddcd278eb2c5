//! Reports leaders, lagging and damaged replicas to the controller, and carries out the moves that the metadata asks for.
//!
//! Each task derives its next step from the metadata and the groups, so it goes on wherever another leader or process left off.
//!
//! Not here: who leads (`leadership.rs`), the failure detector (`peer.rs`), marking brokers dead (`node/cluster/lead.rs`).

mod catch_up;
mod damage;
mod in_sync;
mod log_starts;
mod moves;
mod reports;
mod silence;
mod slow_disk;
mod stopped;

use std::sync::Arc;

pub use silence::{may_be_deposed, may_regain_majority};
pub use stopped::verify_log;

use crate::Broker;
use jangbu_boxed::boxed;

/// Runs until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    let working = async {
        tokio::join!(
            reports::run(&broker),
            in_sync::run(&broker),
            damage::run(&broker),
            log_starts::run(&broker),
            moves::run(&broker),
            stopped::run(&broker),
            slow_disk::run(&broker),
            silence::run(&broker),
        )
    };
    tokio::select! {
        () = broker.draining.cancelled() => {}
        _ = working => {}
    }
}
