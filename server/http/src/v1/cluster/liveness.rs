//! Which brokers exist and are up, also when there is no controller to record it.

use std::collections::BTreeSet;

use crate::v1::error::ApiError;
use jangbu_broker::Broker;

/// The brokers that the metadata marks as dead, or that this node cannot reach.
pub(crate) fn down_brokers(broker: &Broker) -> BTreeSet<i32> {
    let mut down: BTreeSet<i32> = {
        let states = broker.peers.states();
        let states = states.borrow();
        states.iter().filter(|(_, state)| !state.alive).map(|(id, _)| *id).collect()
    };
    let image = broker.controller.image();
    down.extend(image.brokers.values().filter(|one| one.dead).map(|one| one.id));
    down.remove(&broker.id());
    down
}

/// The controller, unless it is down or this node has lost the quorum.
pub(super) fn controller_id(broker: &Broker, down: &BTreeSet<i32>) -> Option<i32> {
    let voters = broker.controller.voters();
    let has_quorum = 2 * voters.iter().filter(|id| !down.contains(id)).count() > voters.len();
    broker.controller.leader().filter(|id| has_quorum && !down.contains(id))
}

/// # Errors
/// 404 if the cluster has no such broker.
pub(crate) fn registered(broker: &Broker, id: i32) -> Result<jangbu_controller::Broker, ApiError> {
    let found = broker.controller.image().brokers.get(&id).cloned();
    found.ok_or_else(|| ApiError::not_found(format!("broker {id} does not exist")))
}
