//! The addresses that the cluster had before this node was started with entirely new ones.
//!
//! This node may be a copy, and its original may still run there under the same cluster id.
//!
//! Invariant: such an address is not dialled, and not passed on, until a node of this cluster is known to listen there.
//!
//! Not here: noticing the move and storing it (`server/src/node/cluster/relocation.rs`).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_panics::sync::Mutex;

use super::Peers;

#[derive(Debug, Default)]
pub(super) struct Former {
    addresses: Mutex<BTreeSet<String>>,
    /// Whether one was lifted since they were last stored.
    pub(super) has_changed: AtomicBool,
}

impl Former {
    pub(super) fn contains(&self, address: &str) -> bool {
        self.addresses.lock().contains(address)
    }

    pub(super) fn lift(&self, address: &str) {
        if self.addresses.lock().remove(address) {
            self.has_changed.store(true, Ordering::Release);
        }
    }

    /// Those of `addresses` that may be dialled.
    ///
    /// # Errors
    /// If that leaves none.
    pub(super) fn filter(&self, mut addresses: Vec<String>) -> Result<Vec<String>, String> {
        let first = addresses.first().cloned();
        addresses.retain(|address| !self.contains(address));
        match first.filter(|_| addresses.is_empty()) {
            None => Ok(addresses),
            Some(first) => Err(format!(
                "{first} is not dialled, because it is an address from before this node got a new --cluster \
                 list; add that node to the list, restart it with --join and a new address, or remove it"
            )),
        }
    }
}

impl Peers {
    /// Stops dialling these addresses.
    pub fn set_former_addresses(&self, addresses: BTreeSet<String>) {
        *self.core().former.addresses.lock() = addresses;
    }

    pub fn former_addresses(&self) -> BTreeSet<String> {
        self.core().former.addresses.lock().clone()
    }

    pub fn is_former_address(&self, address: &str) -> bool {
        self.core().former.contains(address)
    }

    /// A node that this one may dial has named `address` as that of a peer.
    pub fn lift_former_address(&self, address: &str) {
        self.core().former.lift(address);
    }
}
