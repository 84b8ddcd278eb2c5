//! Notices that a node was started with entirely new addresses, and keeps it away from the old ones.
//!
//! A whole cluster that has moved looks like a copy whose original still runs. Both find each other at the new addresses.
//!
//! ```text
//! cluster.given    the addresses in --cluster or --join at the last start; absent in 0.4.0 and earlier
//! cluster.former   the addresses that are not dialled
//! ```
//! Not here: what is not dialled, and what ends that (`server/replication/src/peer/former.rs`).

use std::collections::{BTreeMap, BTreeSet};

use super::{Cluster, Directory, Own};
use crate::node::error::Error;
use jangbu_base::config::Role;
use jangbu_replication::mutation::{self, Mutation};
use jangbu_replication::peer::{Peers, is_address};

const GIVEN: &str = "cluster.given";
pub(crate) const FORMER: &str = "cluster.former";
/// Marks the addresses in [`GIVEN`] as a `--cluster` list.
const LIST: &str = "--cluster";
/// Further former addresses are dropped.
const FORMER_MAX: usize = 4096;

type Addresses = BTreeSet<String>;

/// Reads a stored value.
pub(crate) fn decode(stored: Option<Vec<u8>>) -> Addresses {
    let text = String::from_utf8(stored.unwrap_or_default()).unwrap_or_default();
    text.split_terminator(',').map(str::to_owned).collect()
}

fn store(directory: &Directory, key: &str, addresses: &Addresses) -> Result<(), Error> {
    if decode(directory.engine.node_value(key)?) != *addresses {
        let text = addresses.iter().map(String::as_str).collect::<Vec<_>>().join(",");
        directory.engine.set_node_value(key, text.as_bytes())?;
    }
    Ok(())
}

/// Stores the addresses that are still not dialled.
pub(super) fn save(directory: &Directory, peers: &Peers) -> Result<(), Error> {
    store(directory, FORMER, &peers.former_addresses())
}

/// Compares the flags with those of the last start, before the node talks to any other.
pub(super) fn begin(
    directory: &Directory,
    role: &Role,
    own: &Own,
    peers: &Peers,
) -> Result<(), Error> {
    let (last, known) = (decode(directory.engine.node_value(GIVEN)?), directory.nodes()?);
    let (given, known) = (given(role), known.unwrap_or_default());
    let mut former = decode(directory.engine.node_value(FORMER)?);
    if has_moved(&given, &last, &known, own) && !mutation::is_on(Mutation::DialFormerAddresses) {
        jangbu_log::warn!(
            "this node was started with new addresses only, so it has moved with its cluster or is a copy; \
             it does not dial the former ones. A copy must not have the original's --object-store"
        );
        former.extend(known.into_values().chain(last));
    }
    former
        .retain(|address| is_address(address) && !given.contains(address) && *address != own.peer);
    let former = former.into_iter().take(FORMER_MAX).collect();
    store(directory, FORMER, &former)?;
    store(directory, GIVEN, &given)?;
    peers.set_former_addresses(former);
    Ok(())
}

fn given(role: &Role) -> Addresses {
    match role {
        Role::Alone => Addresses::new(),
        Role::Member(nodes) => nodes.values().cloned().chain([LIST.to_owned()]).collect(),
        Role::Joiner(address) => [address.clone()].into(),
    }
}

/// `known` are the nodes in the data directory. Without two lists to compare, the node's own address must have changed too.
fn has_moved(
    given: &Addresses,
    last: &Addresses,
    known: &BTreeMap<i32, String>,
    own: &Own,
) -> bool {
    let is_new = given.intersection(last).all(|address| address == LIST);
    if known.is_empty() || given.is_empty() || !is_new {
        return false;
    }
    given.contains(LIST) && last.contains(LIST)
        || known.values().all(|address| !given.contains(address) && *address != own.peer)
}

impl Cluster {
    /// Takes over the former addresses of the cluster that this node joins.
    pub(super) fn inherit_former_addresses(&self, inherited: Vec<String>) -> Result<(), Error> {
        let given = given(&self.role);
        let mut former = self.peers.former_addresses();
        let new = inherited.into_iter().filter(|it| is_address(it) && !given.contains(it));
        former.extend(new.take(FORMER_MAX.saturating_sub(former.len())));
        store(&self.directory, FORMER, &former)?;
        self.peers.set_former_addresses(former);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::config::parse_nodes;

    fn moved(now: &str, last: &str, own: &str) -> bool {
        let role = |flags: &str| match parse_nodes(flags) {
            Ok(nodes) => Role::Member(nodes),
            Err(_) if flags.is_empty() => Role::Alone,
            Err(_) => Role::Joiner(flags.to_owned()),
        };
        let (kafka, rack) = Default::default();
        let own = Own { node: 1, kafka, holds_version: false, peer: own.to_owned(), rack };
        has_moved(
            &given(&role(now)),
            &given(&role(last)),
            &parse_nodes("1@a:1,2@b:1").unwrap(),
            &own,
        )
    }

    #[test]
    fn only_flags_without_any_earlier_address_are_a_move() {
        assert!(moved("1@x:1,2@y:1", "1@a:1,2@b:1", "x:1"));
        assert!(!moved("1@x:1,2@b:1", "1@a:1,2@b:1", "x:1"), "one peer has moved");
        assert!(!moved("1@old:1,2@old:2", "1@old:1,2@old:2", "x:1"), "stale flags");
        assert!(moved("1@x:1,2@y:1", "", "x:1"), "an earlier release stored no flags");
        assert!(!moved("1@old:1,2@old:2", "", "a:1"), "stale flags after an upgrade");
        assert!(moved("1@x:1,2@y:1", "b:1", "x:1") && moved("y:1", "b:1", "x:1"), "it had joined");
        assert!(!moved("gone:1", "gone:1", "x:1") && !moved("b:1", "gone:1", "x:1"));
        assert!(!moved("y:1", "b:1", "a:1") && !moved("", "1@a:1,2@b:1", "x:1"));
    }
}
