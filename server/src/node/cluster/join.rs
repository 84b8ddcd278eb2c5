//! Joining a cluster that exists: a node asks for a place, and the leader of the metadata group registers it.
//!
//! Asking again, since a response was lost or the node stopped before it had stored it, gets the same id: the directory
//! says who asks.
//!
//! Not here: the response (`admit.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::resume::{Attempt, Resumption};
use super::{Cluster, Standing};
use crate::node::access;
use crate::node::error::Error;
use jangbu_base::config::parse_host_port;
use jangbu_base::protocol::proto::peer::{Join, Joined};
use jangbu_controller::lost_majority;
use jangbu_replication::peer::{self, NO_NODE, Request, Response};

/// Between two rounds of asking.
const PAUSE: Duration = Duration::from_millis(500);
/// How long one node may take to respond; it may have to wait for an election.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The ID in the request of a node that wants one assigned.
pub(super) const ASSIGN: i32 = 0;
/// Addresses that are asked.
const ADDRESSES_MAX: usize = 64;
/// How long another process must keep the id until this one gives up. One that has just died still counts as running.
const CONFLICT_MAX: Duration = Duration::from_secs(4);

impl Cluster {
    /// Asks the nodes at these addresses, and those they name, until the one that leads has given this node a place.
    pub(super) async fn join(
        self: &Arc<Self>,
        mut addresses: Vec<String>,
    ) -> Result<Standing, Error> {
        let (request, mut conflict_since) = (self.join_request()?, None);
        let mut resumption = Resumption::default();
        loop {
            let mut round = Round::default();
            if request.outdated {
                match self.try_to_resume(&mut resumption).await? {
                    Attempt::Resumed(standing) => return Ok(standing),
                    Attempt::Twin(problem) => round.note(Rank::Conflict, "", problem),
                    Attempt::Waiting => {}
                }
            }
            let mut next = 0;
            while let Some(address) = addresses.get(next).cloned() {
                next += 1;
                match self.ask_to_join(&address, request.clone()).await {
                    Ok(Asked::Joined(standing, generation)) => {
                        jangbu_log::info!(
                            node = standing.node,
                            generation,
                            "joined cluster {}",
                            standing.cluster_id
                        );
                        self.store_admission(&standing, generation)?;
                        return Ok(standing);
                    }
                    Ok(Asked::Elsewhere(joined)) => {
                        round.unsettled.extend(joined.unsettled.then_some(joined.node));
                        round.has_member |= !joined.unsettled;
                        round.nodes.extend(joined.peers.keys());
                        let new =
                            joined.peers.into_values().filter(|other| !addresses.contains(other));
                        let new: Vec<_> =
                            new.take(ADDRESSES_MAX.saturating_sub(addresses.len())).collect();
                        addresses.extend(new);
                        round.note(
                            Rank::Redirected,
                            &address,
                            "the cluster has no reachable controller".to_owned(),
                        );
                    }
                    Err((rank, problem)) => round.note(rank, &address, problem),
                }
            }
            let (rank, address, mut problem) = round.worst.unwrap_or_default();
            conflict_since =
                (rank == Rank::Conflict).then(|| conflict_since.unwrap_or_else(Instant::now));
            if conflict_since.is_some_and(|since: Instant| since.elapsed() >= CONFLICT_MAX) {
                return Err(Error::Start(problem));
            }
            // Without a running metadata replica, no other node can tell.
            if rank == Rank::Redirected
                && !round.has_member
                && request.salvaged
                && !request.outdated
                && 2 * round.unsettled.len() > round.nodes.len().max(2)
            {
                problem = lost_majority(&Vec::from_iter(round.unsettled));
            }
            if request.outdated {
                problem = format!("{problem}; {}", resumption.advice());
            }
            self.status.wait_for(format!(
                "the cluster to accept the join request sent to {address}: {problem}"
            ));
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn join_request(&self) -> Result<Join, Error> {
        Ok(Join {
            listen: self.own.kafka.clone(),
            peer_listen: self.own.peer.clone(),
            rack: self.own.rack.clone(),
            directory: self.directory.id.to_vec().into(),
            node: if self.own.node == NO_NODE { ASSIGN } else { self.own.node },
            has_id: self.own.node != NO_NODE,
            incarnation: Some(self.peers.identity().incarnation),
            salvaged: self.directory.must_rejoin()?,
            outdated: !self.directory.is_salvaged()? && self.directory.is_outdated()?,
            cluster_id: self.directory.cluster_id()?.unwrap_or_default(),
            ignores_acls: access::ignores_acls(&self.status.security().config),
        })
    }

    async fn ask_to_join(&self, address: &str, join: Join) -> Result<Asked, (Rank, String)> {
        let response = self.peers.ask(address, Request::Join(join), RESPONSE_TIMEOUT).await;
        let mut joined = match response.map_err(reason)? {
            Response::Joined(joined) => joined,
            _ => return Err((Rank::Refused, "unexpected response type".to_owned())),
        };
        let inherited = self.inherit_former_addresses(std::mem::take(&mut joined.former_addresses));
        inherited.map_err(|error| (Rank::Refused, error.to_string()))?;
        if !joined.conflict.is_empty() {
            return Err((Rank::Conflict, joined.conflict.replace(char::is_control, " ")));
        }
        if joined.not_leader {
            return Ok(Asked::Elsewhere(joined));
        }
        let own = self.own.node;
        if joined.node < 0 || (own != NO_NODE && joined.node != own) || joined.cluster_id.is_empty()
        {
            return Err((
                Rank::Refused,
                format!(
                    "invalid join response: node ID {}, cluster ID {:?}",
                    joined.node, joined.cluster_id
                ),
            ));
        }
        let valid = |entry: &(i32, String)| entry.0 >= 0 && parse_host_port(&entry.1).is_some();
        let mut nodes: BTreeMap<_, _> = joined.peers.into_iter().filter(valid).collect();
        nodes.insert(joined.node, self.own.peer.clone());
        let (node, cluster_id) = (joined.node, joined.cluster_id);
        Ok(Asked::Joined(
            Standing { node, cluster_id, voters: Vec::new(), nodes },
            joined.generation,
        ))
    }
}

/// What asking came to.
enum Asked {
    /// With the generation of the data directory.
    Joined(Standing, u32),
    /// Others to ask.
    Elsewhere(Joined),
}

/// Kinds of failures, the most informative last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    #[default]
    Unreachable,
    Redirected,
    Refused,
    Conflict,
}

/// The responses of all known nodes.
#[derive(Debug, Default)]
struct Round {
    /// The failure to report, and the address that it came from.
    worst: Option<(Rank, String, String)>,
    nodes: BTreeSet<i32>,
    /// The nodes that are empty or salvaged.
    unsettled: BTreeSet<i32>,
    has_member: bool,
}

impl Round {
    fn note(&mut self, rank: Rank, address: &str, problem: String) {
        if self.worst.as_ref().is_none_or(|(worst, ..)| *worst < rank) {
            self.worst = Some((rank, address.to_owned(), problem));
        }
    }
}

/// The error without the ID of the node that was asked, which may be unknown.
fn reason(error: peer::Error) -> (Rank, String) {
    match error {
        peer::Error::Unreachable { reason, .. } => (Rank::Unreachable, reason),
        peer::Error::Refused { reason, .. } if reason.starts_with(peer::DUPLICATE_ID) => {
            (Rank::Conflict, reason)
        }
        peer::Error::Refused { reason, .. } => {
            (Rank::Refused, format!("the request was rejected: {reason}"))
        }
        peer::Error::Timeout { .. } => (Rank::Unreachable, "the request timed out".to_owned()),
    }
}
