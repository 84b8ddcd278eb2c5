//! The decision that follows from ACLs ([`jangbu_wire::acl`]).
//!
//! The order is that of Kafka's `StandardAuthorizer`: a super user, then any Deny, then any Allow; otherwise denied.
//! The ACLs of a caller's groups count as its own. If its groups are unknown, every group's Deny applies.
//!
//! Not here: where ACLs are stored (`controller`), what a request needs (`server/kafka/src/dispatch.rs`), who asks (`server/broker/src/access.rs`).

pub mod copy;
mod set;
mod shared;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::sync::Arc;

pub use jangbu_wire::acl::{Acl, Codes, Filter, Operation, PatternType, Permission, ResourceType};
use jangbu_wire::acl::{CLUSTER_NAME, WILDCARD};
use kafka_protocol::ResponseError;

use super::principal::{Caller, GROUP, Principal};
use super::rules::Rules;
use crate::config::Config;
pub use set::{ACLS_MAX, AclSet};
use set::{Subject, Verdict};

/// What a request acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    Cluster,
}

impl<'a> Resource<'a> {
    pub fn kind(self) -> ResourceType {
        match self {
            Self::Topic(_) => ResourceType::Topic,
            Self::Group(_) => ResourceType::Group,
            Self::TransactionalId(_) => ResourceType::TransactionalId,
            Self::Cluster => ResourceType::Cluster,
        }
    }

    pub fn name(self) -> &'a str {
        match self {
            Self::Topic(name) | Self::Group(name) | Self::TransactionalId(name) => name,
            Self::Cluster => CLUSTER_NAME,
        }
    }

    /// Kafka's error for a denied operation on this resource.
    pub fn error(self) -> ResponseError {
        match self {
            Self::Topic(_) => ResponseError::TopicAuthorizationFailed,
            Self::Group(_) => ResponseError::GroupAuthorizationFailed,
            Self::TransactionalId(_) => ResponseError::TransactionalIdAuthorizationFailed,
            Self::Cluster => ResponseError::ClusterAuthorizationFailed,
        }
    }

    /// The operations that `authorized_operations` reports on (KIP-430).
    pub fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
            IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            Self::Topic(_) => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            Self::Group(_) => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::TransactionalId(_) => &[Write, Describe, TwoPhaseCommit],
            Self::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
        }
    }
}

/// The node's authorization settings, under the cluster's rules.
#[derive(Debug, Default)]
pub struct Authorizer {
    /// The node lacks `--authorize`.
    is_unconfigured: bool,
    rules: Arc<Rules>,
    super_users: HashSet<Principal>,
    allow_if_no_acl: bool,
}

impl Authorizer {
    /// # Errors
    /// A super user that is not written as `User:NAME`.
    pub fn new(config: &Config, rules: &Arc<Rules>) -> Result<Self, String> {
        Ok(Self {
            is_unconfigured: !config.authorize,
            rules: Arc::clone(rules),
            super_users: parse_super_users(&config.super_users)?,
            allow_if_no_acl: config.allow_everyone_if_no_acl,
        })
    }

    /// Whether ACLs are enforced.
    pub fn is_enabled(&self) -> bool {
        !self.is_unconfigured || self.rules.is_binding()
    }

    /// Whether a caller is denied whatever the ACLs say. The ports of a node without `--authorize` were not meant to be secure, so
    /// there a grant to `User:*` would admit clients that the other nodes ask for a login.
    fn shuts_out(&self, caller: &Caller) -> bool {
        self.is_unconfigured && caller.principal.is_anonymous()
    }

    pub(super) fn super_users(&self) -> impl Iterator<Item = &Principal> {
        self.super_users.iter()
    }

    /// Whether the node's settings name `principal` as a super user.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        principal.is_node() || self.super_users.contains(principal)
    }

    /// Whether `acls` allow an operation to a caller that is not a super user.
    pub fn allows(
        &self,
        acls: &AclSet,
        caller: &Caller,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        match acls.decide(Subject { caller }, operation, resource) {
            _ if self.shuts_out(caller) => false,
            Verdict::Allowed => true,
            Verdict::NoAcl => self.allow_if_no_acl,
            Verdict::NoMatch | Verdict::Denied => false,
        }
    }

    /// Whether `acls` allow an operation on at least one topic name (KIP-679).
    pub fn allows_any_topic(&self, acls: &AclSet, caller: &Caller, operation: Operation) -> bool {
        // Only wildcard ACLs cover the empty name, so it stands for a topic without ACLs of its own.
        self.allows(acls, caller, operation, Resource::Topic(""))
            || (!self.shuts_out(caller) && acls.allows_any_topic(Subject { caller }, operation))
    }
}

/// Splits at semicolons only, as Kafka does: distinguished names contain commas.
fn parse_super_users(lists: &[String]) -> Result<HashSet<Principal>, String> {
    let entries = lists.iter().flat_map(|list| list.split(';')).map(str::trim);
    let parse = |entry: &str| match entry.strip_prefix("User:") {
        Some(WILDCARD) => Err("super_users does not take the wildcard User:*".to_owned()),
        Some(name) if name.contains(",User:") || name.contains(", User:") => {
            Err(format!("super_users entry {entry:?} names several users; separate them with ';'"))
        }
        Some(name) if !name.is_empty() => Ok(Principal::user(name)),
        None if entry.starts_with(GROUP) => Err(format!(
            "super_users entry {entry:?} is not of the form User:NAME; give a group its rights with ACLs"
        )),
        _ => Err(format!("super_users entry {entry:?} is not of the form User:NAME")),
    };
    entries.filter(|entry| !entry.is_empty()).map(parse).collect()
}
