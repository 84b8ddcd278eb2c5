//! The cluster's access rules as they bind this node: whether ACLs are enforced, and which claims name the groups.
//!
//! Invariant: the metadata state machine updates them before it publishes a change, so no request sees a later ACL or topic under
//! earlier rules.
//!
//! Not here: how they are stored and changed (`server/controller/src/access.rs`).

use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_panics::sync::RwLock;

use crate::config::Config;
pub use crate::protocol::proto::links::GroupsClaims;
use crate::protocol::proto::metadata::AccessRules;

/// Shared by the node's authenticators, its authorizer and its metadata image.
#[derive(Debug, Default)]
pub struct Rules {
    is_binding: AtomicBool,
    claims: RwLock<Option<GroupsClaims>>,
}

impl Rules {
    /// The node's own claims apply until the cluster has stored some.
    pub fn new(config: &Config) -> Self {
        Self { is_binding: AtomicBool::new(false), claims: RwLock::new(own_claims(config)) }
    }

    /// Follows the metadata of `broker`.
    pub fn adopt(&self, stored: &AccessRules, broker: i32) {
        if stored.claims.is_some() && *self.claims.read() != stored.claims {
            self.claims.write().clone_from(&stored.claims);
        }
        self.is_binding.store(stored.binds(broker), Ordering::Release);
    }

    /// Whether the cluster makes this node enforce ACLs.
    pub fn is_binding(&self) -> bool {
        self.is_binding.load(Ordering::Acquire)
    }

    pub fn claims(&self) -> Option<GroupsClaims> {
        self.claims.read().clone()
    }

    /// The groups claim of sign-ons or of bearer tokens.
    pub fn groups_claim(&self, is_sign_on: bool) -> Option<String> {
        self.claims().map(|claims| if is_sign_on { claims.sign_on } else { claims.token })
    }
}

impl AccessRules {
    /// Whether `broker` has to enforce ACLs.
    pub fn binds(&self, broker: i32) -> bool {
        self.enforces && !self.exempt.contains(&broker)
    }
}

/// The claims of a node's settings. Each defaults to the other, so that neither way to log in escapes a Deny.
pub fn own_claims(config: &Config) -> Option<GroupsClaims> {
    let (oauth, oidc) = (config.oauth_groups_claim.as_ref(), config.oidc_groups_claim.as_ref());
    Some(GroupsClaims { token: oauth.or(oidc)?.clone(), sign_on: oidc.or(oauth)?.clone() })
}
