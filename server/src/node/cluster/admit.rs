//! The controller's response to a node that asks to join: a new id, or its former one with renewed replicas.
//!
//! Invariants:
//! - An id passes to another process only while its broker is marked dead.
//! - A cluster that enforces ACLs admits no node that would not.
//! - A salvaged directory rejoins only if it is the registered one.
//! - An outdated directory is renewed only if every partition can continue without its vote. Otherwise it resumes (`resume.rs`).
//!
//! Not here: the request (`join.rs`), the renewal (`server/controller/src/renewal.rs`).

use std::sync::Arc;
use std::time::Duration;

use super::Cluster;
use super::join::ASSIGN;
use crate::node::access;
use crate::node::error::Error;
use jangbu_base::config::parse_host_port;
use jangbu_base::protocol::proto::peer::{Join, Joined};
use jangbu_controller::{Broker, Controller, Data};
use jangbu_replication::peer::{self, Lane, NO_NODE, Request, Response};

/// Longest address of a node that joins.
const ADDRESS_BYTES_MAX: usize = 300;
const RELAY_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Responds to a node that wants to join: with its place if this node leads the metadata group, else with who may.
    pub(super) async fn handle_join(
        self: Arc<Self>,
        from: i32,
        join: Join,
    ) -> Result<Joined, String> {
        let cluster_id = self.peers.identity().cluster_id;
        let not_leader = Joined {
            not_leader: true,
            unsettled: cluster_id.is_empty(),
            node: self.own.node,
            peers: self.nodes(),
            former_addresses: self.peers.former_addresses().into_iter().collect(),
            ..Joined::default()
        };
        let Some(controller) = self.controller.get().filter(|_| !cluster_id.is_empty()) else {
            return Ok(not_leader);
        };
        if !join.cluster_id.is_empty() && join.cluster_id != cluster_id {
            let conflict = format!(
                "the data directory belongs to cluster {:?}, but the other nodes belong to \
                 {cluster_id:?}; correct --cluster or --join, or keep this directory and give the node a new one",
                join.cluster_id
            );
            return Ok(Joined { conflict, ..not_leader });
        }
        let mut broker = broker(join.clone())?;
        if let Some(incarnation) = join.incarnation {
            broker.id = former_id(&controller.image(), &broker);
            controller.note_rejoining(broker.id, incarnation);
        }
        if join.ignores_acls && controller.image().binds(broker.id) {
            return Ok(Joined { conflict: access::REFUSAL.to_owned(), ..not_leader });
        }
        if let Some(advice) = controller.lost_majority() {
            return Err(advice);
        }
        if !controller.leads() || controller.image().cluster_id.is_empty() {
            let leader = controller.leader().filter(|_| join.has_id && from == join.node);
            return self.relay_join(leader, join).await.unwrap_or(Ok(not_leader));
        }
        if join.outdated && controller.image().removed.contains(&broker.id) {
            let conflict = Error::Removed { node: broker.id }.to_string();
            return Ok(Joined { conflict, ..not_leader });
        }
        let mut generation = 0;
        if has_been_member(controller, &broker, &join) {
            generation = controller.image().generation(broker.id).saturating_add(1);
            if let Some(conflict) = self.conflict(controller, &broker, &join)? {
                return Ok(Joined { conflict, ..not_leader });
            }
            controller
                .renew_broker(&broker, generation)
                .await
                .map_err(|error| error.to_string())?;
            jangbu_log::warn!(
                node = broker.id,
                salvaged = join.salvaged,
                "node has lost data and is rejoining"
            );
        } else {
            broker.id =
                controller.register_broker(&broker).await.map_err(|error| error.to_string())?;
            jangbu_log::info!(node = broker.id, peer = broker.peer, "node is joining the cluster");
        }
        let (node, mut peers) = (broker.id, self.nodes());
        peers.insert(node, broker.peer);
        let Joined { former_addresses, .. } = not_leader;
        Ok(Joined { node, cluster_id, peers, generation, former_addresses, ..Joined::default() })
    }

    /// Asks the controller on behalf of a former member, whose own link to it may be broken.
    async fn relay_join(&self, leader: Option<i32>, join: Join) -> Option<Result<Joined, String>> {
        let leader = leader.filter(|id| self.peers.is_direct(*id))?;
        let request = Request::Join(join);
        match self.peers.call(leader, Lane::Control, request, Vec::new(), RELAY_TIMEOUT).await {
            Ok(Response::Joined(joined)) if !joined.not_leader || !joined.conflict.is_empty() => {
                Some(Ok(joined))
            }
            Err(peer::Error::Refused { reason, .. }) => Some(Err(reason)),
            _ => None,
        }
    }

    /// Why the node must not have this id. An error is a reason to wait.
    fn conflict(
        &self,
        controller: &Controller,
        broker: &Broker,
        join: &Join,
    ) -> Result<Option<String>, String> {
        let node = broker.id;
        let known = controller.image().brokers.get(&node).cloned();
        let is_other = |known: &Broker| ![broker.directory, [0; 16]].contains(&known.directory);
        if !join.cluster_id.is_empty() && known.as_ref().is_some_and(is_other) {
            return Ok(Some(Error::OtherDirectory { node }.to_string()));
        }
        let peer = self.peers.states().borrow().get(&node).copied().filter(|peer| peer.alive);
        let is_twin = peer.is_some_and(|peer| Some(peer.incarnation) != join.incarnation);
        if node == controller.broker() || is_twin {
            return Ok(Some(twin(node)));
        }
        if peer.is_none() && known.is_some_and(|known| !known.dead) {
            return Err(format!("the previous process of node {node} is not marked dead yet"));
        }
        let image = controller.image();
        let needed = join.outdated.then(|| image.indispensable(node)).flatten();
        if let Some((topic, number)) = needed.and_then(|group| image.partition(group)) {
            let name = &topic.name;
            return Err(format!(
                "partition {name}-{number} would lose its majority without node {node}"
            ));
        }
        Ok(None)
    }
}

pub(super) fn twin(node: i32) -> String {
    format!("two nodes have the ID {node}, and the other one is running")
}

/// The id that the node asks for, or else that of the broker with its directory or its peer address.
fn former_id(image: &Data, asking: &Broker) -> i32 {
    if asking.id != NO_NODE {
        return asking.id;
    }
    let newest_first = || image.brokers.values().rev();
    let known = newest_first().find(|known| known.directory == asking.directory);
    known
        .or_else(|| newest_first().find(|known| known.peer == asking.peer))
        .map_or(NO_NODE, |known| known.id)
}

/// Whether replicas may have run under this id.
fn has_been_member(controller: &Controller, broker: &Broker, join: &Join) -> bool {
    let (is_voter, image) = (controller.is_voter(broker.id), controller.image());
    let known = image.brokers.get(&broker.id);
    is_voter
        || image.generation(broker.id) > 0
        || image.vacant.contains(&broker.id)
        || known.is_some_and(|known| join.salvaged || known.directory != broker.directory)
}

/// The broker that asks; what it says is checked.
fn broker(join: Join) -> Result<Broker, String> {
    let wrong = |what: &str| format!("join request rejected: invalid {what}");
    let too_long = |text: &String| text.len() > ADDRESS_BYTES_MAX;
    if [&join.listen, &join.peer_listen, &join.rack].into_iter().any(too_long) {
        return Err(wrong("addresses"));
    }
    let (host, port) = parse_host_port(&join.listen).ok_or_else(|| wrong("client address"))?;
    parse_host_port(&join.peer_listen).ok_or_else(|| wrong("peer address"))?;
    let directory = join.directory.as_ref().try_into().map_err(|_| wrong("directory ID"))?;
    if join.node < 0 || directory == [0; 16] {
        return Err(wrong("id"));
    }
    let id = if join.node == ASSIGN && !join.has_id { NO_NODE } else { join.node };
    let (peer, rack) = (join.peer_listen, join.rack);
    Ok(Broker { id, host, port, rack, peer, directory, ..Broker::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_node_says_when_it_joins_is_checked() {
        let join = Join {
            listen: "h:9092".into(),
            peer_listen: "h:9093".into(),
            rack: "r".into(),
            directory: vec![7; 16].into(),
            node: 0,
            ..Join::default()
        };
        let joined = broker(join.clone()).unwrap();
        assert_eq!((joined.host.as_str(), joined.port, joined.directory), ("h", 9092, [7; 16]));
        assert_eq!(joined.id, NO_NODE);
        for wrong in [
            Join { listen: "h".into(), ..join.clone() },
            Join { peer_listen: String::new(), ..join.clone() },
            Join { directory: vec![7; 15].into(), ..join.clone() },
            Join { directory: vec![0; 16].into(), ..join.clone() },
            Join { node: -1, ..join.clone() },
            Join { rack: "r".repeat(1000), ..join.clone() },
        ] {
            assert!(broker(wrong.clone()).is_err(), "{wrong:?}");
        }
    }
}
