//! The status that nodes exchange with their pings: whom each reaches, and its claims about the groups that the two share.
//!
//! A response carries the claims only if they have changed since the version that the ping names.
//!
//! Not here: what follows from them (`server/broker/src/leadership/decide.rs`).

use std::collections::{BTreeMap, BTreeSet};

use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;

use super::Peers;
pub use jangbu_base::protocol::proto::peer::claims::Role;
use jangbu_base::protocol::proto::peer::{Claims, Status};

/// What a replica says about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    pub term: u64,
    pub role: Role,
    /// How badly it would lead; 0 is best.
    pub handicap: u32,
}

/// Groups whose state has changed, for one consumer.
#[derive(Debug, Default)]
pub struct Dirty {
    groups: Mutex<BTreeSet<u32>>,
    pub changed: Notify,
}

impl Dirty {
    pub fn mark(&self, groups: impl IntoIterator<Item = u32>) {
        self.groups.lock().extend(groups);
        self.changed.notify_one();
    }

    pub fn take(&self) -> BTreeSet<u32> {
        std::mem::take(&mut self.groups.lock())
    }
}

/// One node's claims about the groups that it shares with another.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) version: u64,
    pub(super) claims: BTreeMap<u32, Claim>,
}

/// The last status of a peer's current process.
#[derive(Debug, Default)]
pub(super) struct Received {
    reaches: BTreeSet<i32>,
    pub(super) table: Table,
}

impl Received {
    pub(super) fn update(&mut self, status: Status, dirty: &Dirty) {
        self.reaches = status.reaches.into_iter().collect();
        let Some(Claims { version, groups, terms, roles, handicaps }) = status.claims else {
            return;
        };
        let claims = terms.into_iter().zip(roles).zip(handicaps).map(|((term, role), handicap)| {
            Claim { term, role: Role::try_from(role).unwrap_or_default(), handicap }
        });
        let (old, new) = (&self.table.claims, BTreeMap::from_iter(groups.into_iter().zip(claims)));
        dirty.mark(old.keys().chain(new.keys()).filter(|id| old.get(id) != new.get(id)).copied());
        self.table = Table { version, claims: new };
    }
}

impl Peers {
    /// Sets or withdraws what `node` is told about the local replica of `group`.
    pub fn publish(&self, node: i32, group: u32, claim: Option<Claim>) {
        let mut published = self.core().published.lock();
        let table = published.entry(node).or_default();
        let before = match claim {
            Some(claim) => table.claims.insert(group, claim),
            None => table.claims.remove(&group),
        };
        table.version += u64::from(before != claim);
    }

    /// What `node` last said about its replica of `group`.
    pub fn claim(&self, node: i32, group: u32) -> Option<Claim> {
        self.book.peer(node)?.status.lock().as_ref()?.table.claims.get(&group).copied()
    }

    /// The groups about which a peer's claim has changed.
    pub fn changed_claims(&self) -> &Dirty {
        &self.core().changed_claims
    }

    /// Whether `via` last said that it reaches `to`. `None` before its first status.
    pub fn reaches(&self, via: i32, to: i32) -> Option<bool> {
        Some(self.book.peer(via)?.status.lock().as_ref()?.reaches.contains(&to))
    }

    /// Whether `node` responds to this node or to one that does.
    pub fn is_within_two_hops(&self, node: i32) -> bool {
        let states = self.states().borrow().clone();
        let mut alive = states.iter().filter(|(_, state)| state.alive);
        alive.any(|(via, _)| *via == node || self.reaches(*via, node) == Some(true))
    }

    /// This node's status for `node`, which has version `seen` of its claims.
    pub(super) fn status_for(&self, node: i32, seen: u64) -> Status {
        let states = self.states().borrow().clone();
        let reaches = states.iter().filter(|(_, state)| state.alive).map(|(id, _)| *id).collect();
        let published = self.core().published.lock();
        let claims =
            published.get(&node).filter(|table| table.version != seen).map(|table| Claims {
                version: table.version,
                groups: table.claims.keys().copied().collect(),
                terms: table.claims.values().map(|claim| claim.term).collect(),
                roles: table.claims.values().map(|claim| claim.role.into()).collect(),
                handicaps: table.claims.values().map(|claim| claim.handicap).collect(),
            });
        Status { reaches, claims }
    }
}
