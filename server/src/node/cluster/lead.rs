//! What the node that leads the metadata group does beside responding: it tells which brokers live, has the replicas of
//! those rebuilt that stay dead, and lets every broker that is registered hear the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Cluster;
use super::heal::Healing;
use jangbu_controller::{Broker, Controller};
use jangbu_replication::peer::PeerState;

/// How often it is looked whether this node leads now.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long one change of members may take.
const CHANGE_MAX: Duration = Duration::from_secs(10);
/// A node that has just started gives the others this long to be heard before it calls them dead.
const GRACE: Duration = Duration::from_secs(2);

/// Runs until the node drains.
pub(crate) async fn run(
    cluster: Arc<Cluster>,
    broker: Arc<jangbu_broker::Broker>,
    draining: CancellationToken,
) {
    let controller = &broker.controller;
    let mut healing = Healing::new(broker.config.heal_after_ms, Instant::now());
    let mut states = cluster.peers.states();
    let mut changes = controller.changes();
    let started = Instant::now();
    loop {
        cluster.peers.require_version(controller.image().metadata_version);
        let leads = controller.leads();
        if leads {
            let seen = states.borrow_and_update().clone();
            changes.mark_unchanged();
            tell_liveness(&cluster, controller, started.elapsed() >= GRACE).await;
            if let Err(error) = controller.raise_version().await {
                jangbu_log::debug!(%error, "failed to raise the metadata version; will retry");
            }
            let now = Instant::now();
            healing.look(&controller.image(), now);
            healing.go_on(&broker, now).await;
            let lost = healing.lost(now);
            match tokio::time::timeout(CHANGE_MAX, controller.level_members(&seen, &lost)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    jangbu_log::debug!(%error, "metadata quorum membership change failed; will retry")
                }
                Err(_) => jangbu_log::debug!(
                    "metadata quorum membership change timed out waiting for a majority; will retry"
                ),
            }
        } else {
            healing.look(&controller.image(), Instant::now());
        }
        tokio::select! {
            () = draining.cancelled() => return,
            () = tokio::time::sleep(LOOK_EVERY) => {}
            Ok(()) = states.changed(), if leads => {}
            Ok(()) = changes.changed(), if leads => {}
        }
    }
}

/// Each change is decided just before it is proposed: the one before may have waited for the same brokers to return.
async fn tell_liveness(cluster: &Cluster, controller: &Controller, may_tell_dead: bool) {
    let count = controller.image().brokers.len();
    for _ in 0..count {
        let mut seen = BTreeMap::clone(&cluster.peers.states().borrow());
        // A broker behind a broken link gets the metadata by a detour, and can serve clients.
        for (id, state) in seen.iter_mut().filter(|(_, state)| !state.alive) {
            state.alive = cluster.peers.is_within_two_hops(*id);
        }
        let changed = changed(controller.image().brokers.values(), &seen, controller.broker());
        let allowed = changed.into_iter().filter(|(_, dead)| may_tell_dead || !dead);
        let Some((broker, dead)) = allowed.min_by_key(|(_, dead)| *dead) else { return };
        match controller.set_liveness(broker, dead).await {
            Ok(()) if dead => jangbu_log::warn!(broker, "broker is not responding; marked as dead"),
            Ok(()) => jangbu_log::info!(broker, "broker is responding again; marked as alive"),
            Err(error) => {
                jangbu_log::debug!(%error, broker, "failed to update broker liveness; will retry");
                return;
            }
        }
    }
}

/// Brokers that the metadata says are dead and are alive, or the other way round.
fn changed<'a>(
    brokers: impl Iterator<Item = &'a Broker>,
    seen: &BTreeMap<i32, PeerState>,
    own: i32,
) -> Vec<(i32, bool)> {
    let dead = |broker: &Broker| match seen.get(&broker.id) {
        _ if broker.id == own => false,
        Some(state) => !state.alive,
        // Nobody can tell of one that has no address.
        None => !broker.peer.is_empty(),
    };
    let changed = brokers.filter(|broker| broker.dead != dead(broker));
    changed.map(|broker| (broker.id, !broker.dead)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_told_differs_from_what_is_known() {
        let broker = |id, dead| Broker { id, dead, peer: "h:1".into(), ..Broker::default() };
        let brokers = [broker(1, true), broker(2, false), broker(3, true), broker(4, false)];
        let state = |alive| PeerState { alive, incarnation: 7, version: 2, ..PeerState::default() };
        let seen = [(2, state(false)), (3, state(true))].into();
        let told = changed(brokers.iter(), &seen, 1);
        assert_eq!(told, [(1, false), (2, true), (3, false), (4, true)]);
        let brokers = [broker(1, false), broker(2, true), broker(3, false)];
        assert_eq!(changed(brokers.iter(), &seen, 1), []);
    }
}
