//! Tells the metadata group which replicas here cannot run, so that clients see them as offline.
//!
//! Those are partitions that could not be started, and groups that have ended because of what is stored of them. A replica
//! with a fault is not reported: it keeps running.
//!
//! Not here: the repair of faults (`tasks/repair.rs`), the renewal of replicas (`replicas.rs`).

use std::sync::Arc;
use std::time::Duration;

use crate::Broker;
use jangbu_controller::Damaged;

/// How often is looked.
const LOOK: Duration = Duration::from_secs(1);
/// Each so manieth time it is also looked which groups have ended.
const ENDED_EVERY: u64 = 5;
/// Replicas told with one command.
const BATCH: usize = 1000;
/// How long the metadata group may take.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Looks from time to time.
pub(super) async fn run(broker: &Arc<Broker>) {
    for look in 1..u64::MAX {
        tokio::time::sleep(LOOK).await;
        broker.scrub.forget_replaced(|id| broker.engine.replica(id));
        if broker.scrub.has_findings() {
            let damaged = broker.engine.damaged();
            broker.scrub.forget_repaired(|id| damaged.contains(&id));
        }
        for some in unknown(broker, look.is_multiple_of(ENDED_EVERY)).chunks(BATCH) {
            for (id, replica, _) in some {
                jangbu_log::warn!(
                    partition = %id, epoch = replica.epoch(),
                    "the local replica cannot run; it is out of sync until it is renewed"
                );
            }
            let telling = broker.controller.report_damaged(some);
            match tokio::time::timeout(TIMEOUT, telling).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    jangbu_log::debug!(%error, "failed to report corrupt replicas; retrying")
                }
                Err(_) => jangbu_log::debug!("timed out reporting corrupt replicas; retrying"),
            }
        }
    }
}

/// What is damaged here and the metadata do not say.
fn unknown(broker: &Broker, look_for_ended: bool) -> Vec<Damaged> {
    let fenced = broker.replicas.fenced().into_iter().map(|(id, replica)| (id, replica, true));
    let running = if look_for_ended { broker.replicas.all() } else { Vec::new() };
    let broken = running.iter().filter(|partition| partition.is_broken());
    let ended = broken.map(|partition| (partition.id(), partition.replica(), true));
    let found: Vec<_> = fenced.chain(ended).collect();
    if found.is_empty() {
        return found;
    }
    let image = broker.controller.image();
    let is_news = |(id, replica, _): &Damaged| {
        let placed = image.placement(*id).filter(|placed| placed.members().count() > 1);
        placed.is_some_and(|placed| placed.members().any(|(_, of)| of == *replica))
            && !image.is_stopped(*id, *replica)
    };
    found.into_iter().filter(is_news).collect()
}
