//! ACLs and filters as applications build them. The broker validates them ([`jangbu_wire::acl`]).

use std::fmt;

use jangbu_wire::acl::{AclOperation, AclPattern, AclPermission, AclResourceType, CLUSTER_NAME};

use crate::setters::setters;

/// The resources that an ACL applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct AclResource {
    /// Their type.
    pub kind: AclResourceType,
    /// A name, a prefix, or `*`.
    pub name: String,
    /// How `name` is matched.
    pub pattern: AclPattern,
}

impl AclResource {
    /// The resource with this name; `*` is every resource of the type.
    pub fn new(kind: AclResourceType, name: impl Into<String>) -> Self {
        Self { kind, name: name.into(), pattern: AclPattern::Literal }
    }

    /// A topic.
    pub fn topic(name: impl Into<String>) -> Self {
        Self::new(AclResourceType::Topic, name)
    }

    /// A consumer group.
    pub fn group(name: impl Into<String>) -> Self {
        Self::new(AclResourceType::Group, name)
    }

    /// A transactional id.
    pub fn transactional_id(name: impl Into<String>) -> Self {
        Self::new(AclResourceType::TransactionalId, name)
    }

    /// The cluster.
    pub fn cluster() -> Self {
        Self::new(AclResourceType::Cluster, CLUSTER_NAME)
    }

    /// The same name, matched in another way.
    #[must_use]
    pub fn with_pattern(self, pattern: AclPattern) -> Self {
        Self { pattern, ..self }
    }
}

/// A rule that allows or denies an operation on resources to a principal.
///
/// ```
/// use jangbu_client::{Acl, AclOperation, AclPattern, AclResource};
///
/// let topics = AclResource::topic("orders-").with_pattern(AclPattern::Prefixed);
/// let acl = Acl::allow("User:alice", AclOperation::Read, topics).with_host("10.0.0.7");
/// assert_eq!(acl.to_string(), "ALLOW User:alice from 10.0.0.7 READ on PREFIXED TOPIC orders-");
/// ```
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Acl {
    /// What it applies to.
    pub resource: AclResource,
    /// `User:NAME`, or `User:*` for everyone.
    pub principal: String,
    /// The client's IP address, or `*` for any.
    pub host: String,
    /// What it allows or denies.
    pub operation: AclOperation,
    /// Whether it allows or denies.
    pub permission: AclPermission,
}

impl Acl {
    /// Allows an operation from any host.
    pub fn allow(
        principal: impl Into<String>,
        operation: AclOperation,
        resource: AclResource,
    ) -> Self {
        let (principal, host) = (principal.into(), "*".to_owned());
        Self { resource, principal, host, operation, permission: AclPermission::Allow }
    }

    /// Denies an operation from any host.
    pub fn deny(
        principal: impl Into<String>,
        operation: AclOperation,
        resource: AclResource,
    ) -> Self {
        Self { permission: AclPermission::Deny, ..Self::allow(principal, operation, resource) }
    }

    /// The same for one client IP address.
    #[must_use]
    pub fn with_host(self, host: impl Into<String>) -> Self {
        Self { host: host.into(), ..self }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource, principal, host, operation, permission } = self;
        let AclResource { kind, name, pattern } = resource;
        write!(f, "{permission} {principal} from {host} {operation} on {pattern} {kind} {name}")
    }
}

/// Selects ACLs. A field that is `None` matches anything, so the default selects every ACL. Principals, hosts and operations are
/// compared exactly: a filter for `User:alice` does not select the ACLs of `User:*`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AclFilter {
    /// The resource type.
    pub kind: Option<AclResourceType>,
    /// The resource name.
    pub name: Option<String>,
    /// How `name` is matched; `None` is [`AclPattern::Any`].
    pub pattern: Option<AclPattern>,
    /// The principal.
    pub principal: Option<String>,
    /// The host.
    pub host: Option<String>,
    /// The operation.
    pub operation: Option<AclOperation>,
    /// The permission.
    pub permission: Option<AclPermission>,
}

setters! { AclFilter:
    some with_kind kind: AclResourceType,
    some with_name name: String,
    some with_pattern pattern: AclPattern,
    some with_principal principal: String,
    some with_host host: String,
    some with_operation operation: AclOperation,
    some with_permission permission: AclPermission,
}

impl From<AclResource> for AclFilter {
    /// Selects the ACLs of this resource.
    fn from(AclResource { kind, name, pattern }: AclResource) -> Self {
        Self::default().with_kind(kind).with_name(name).with_pattern(pattern)
    }
}

impl From<Acl> for AclFilter {
    /// Selects exactly this ACL.
    fn from(acl: Acl) -> Self {
        Self::from(acl.resource)
            .with_principal(acl.principal)
            .with_host(acl.host)
            .with_operation(acl.operation)
            .with_permission(acl.permission)
    }
}
