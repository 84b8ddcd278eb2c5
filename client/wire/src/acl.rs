//! Kafka's ACL model (KIP-140, KIP-290): one ACL, and the filters that select ACLs for DescribeAcls and DeleteAcls.
//!
//! Stored ACLs are read back through [`Acl::new`], so its checks may be relaxed but never tightened. New ones must also pass
//! [`Acl::defect`].

mod codes;
mod defect;
mod slip;

use std::fmt;

pub use codes::{
    AclOperation, AclPattern, AclPermission, AclResourceType, Operation, PatternType, Permission,
    ResourceType,
};
pub use defect::defect_in_quota;
pub use slip::{resembles_default, slip_in_name, slip_in_quota};

/// The name of the only cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// Matches every resource as a literal name, and every address as a host.
pub const WILDCARD: &str = "*";
/// The longest resource name, principal and host of an ACL.
const TEXT_BYTES_MAX: usize = 1024;
/// In a filter: every value.
pub const ANY: i8 = 1;
/// As a filter's pattern type: every pattern that covers the name.
const MATCH: i8 = 2;

/// An ACL (`&str`) or a filter (`Option<&str>`) as Kafka's requests carry it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Codes<Text> {
    /// The code of an [`AclResourceType`].
    pub resource_type: i8,
    /// The resource name.
    pub name: Text,
    /// The code of an [`AclPattern`].
    pub pattern_type: i8,
    /// `TYPE:NAME`.
    pub principal: Text,
    /// An IP address or `*`.
    pub host: Text,
    /// The code of an [`AclOperation`].
    pub operation: i8,
    /// The code of an [`AclPermission`].
    pub permission: i8,
}

/// Allows or denies one operation to a principal. Ordered by principal first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// `TYPE:NAME`; `User:*` is everyone.
    pub principal: String,
    /// The kind of resource that it protects.
    pub resource_type: ResourceType,
    /// A name, a prefix, or `*`.
    pub name: String,
    /// How `name` is matched.
    pub pattern_type: PatternType,
    /// An IP address or `*`. Other text matches no client.
    pub host: String,
    /// What it allows or denies.
    pub operation: Operation,
    /// Whether it allows or denies.
    pub permission: Permission,
}

impl Acl {
    /// # Errors
    /// The message for INVALID_REQUEST.
    pub fn new(codes: Codes<&str>) -> Result<Self, String> {
        let Codes { name, principal, host, .. } = codes;
        let resource_type = decode("resource type", codes.resource_type, ResourceType::from_code)?;
        let pattern_type = decode("pattern type", codes.pattern_type, PatternType::from_code)?;
        let operation = decode("operation", codes.operation, Operation::from_code)?;
        let permission = decode("permission type", codes.permission, Permission::from_code)?;
        for (what, text) in [("resource name", name), ("principal", principal), ("host", host)] {
            if text.len() > TEXT_BYTES_MAX {
                return Err(format!("the {what} is longer than {TEXT_BYTES_MAX} bytes"));
            }
        }
        if name.is_empty() {
            return Err("the resource name is empty".to_owned());
        }
        if resource_type == ResourceType::Cluster && name != CLUSTER_NAME {
            return Err(format!("the name of the cluster resource must be {CLUSTER_NAME}"));
        }
        if !principal.contains(':') {
            return Err(format!("principal {principal:?} is not of the form User:NAME"));
        }
        let (name, principal, host) = (name.to_owned(), principal.to_owned(), host.to_owned());
        Ok(Self { principal, resource_type, name, pattern_type, host, operation, permission })
    }

    /// The inverse of [`Acl::new`].
    pub fn codes(&self) -> Codes<&str> {
        Codes {
            resource_type: self.resource_type.code(),
            name: &self.name,
            pattern_type: self.pattern_type.code(),
            principal: &self.principal,
            host: &self.host,
            operation: self.operation.code(),
            permission: self.permission.code(),
        }
    }

    /// Whether the pattern applies to the resource called `name`.
    #[inline]
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.name == name || self.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&self.name),
        }
    }
}

/// As the audit log shows it: `Allow User:alice from * Read on Topic:Prefixed:orders-`.
impl fmt::Display for Acl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, resource_type, name, pattern_type, host, operation, permission } =
            self;
        write!(formatter, "{permission:?} {principal} from {host} {operation:?} ")?;
        write!(formatter, "on {resource_type:?}:{pattern_type:?}:{name}")
    }
}

/// Selects ACLs. A field that is `None` matches every value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter {
    resource_type: Option<ResourceType>,
    name: Option<String>,
    pattern_type: Option<PatternType>,
    /// Whether `name` also selects the prefixes and the wildcard that cover it.
    is_match: bool,
    principal: Option<String>,
    host: Option<String>,
    operation: Option<Operation>,
    permission: Option<Permission>,
}

impl Filter {
    /// # Errors
    /// The message for INVALID_REQUEST.
    pub fn new(codes: Codes<Option<&str>>) -> Result<Self, String> {
        let is_match = codes.pattern_type == MATCH;
        let pattern_type = if is_match { ANY } else { codes.pattern_type };
        Ok(Self {
            resource_type: or_any("resource type", codes.resource_type, ResourceType::from_code)?,
            name: codes.name.map(str::to_owned),
            pattern_type: or_any("pattern type", pattern_type, PatternType::from_code)?,
            is_match,
            principal: codes.principal.map(str::to_owned),
            host: codes.host.map(str::to_owned),
            operation: or_any("operation", codes.operation, Operation::from_code)?,
            permission: or_any("permission type", codes.permission, Permission::from_code)?,
        })
    }

    /// Whether it selects `acl`.
    pub fn matches(&self, acl: &Acl) -> bool {
        let has_name = |name: &str| if self.is_match { acl.covers(name) } else { acl.name == name };
        self.resource_type.is_none_or(|wanted| wanted == acl.resource_type)
            && self.pattern_type.is_none_or(|wanted| wanted == acl.pattern_type)
            && self.operation.is_none_or(|wanted| wanted == acl.operation)
            && self.permission.is_none_or(|wanted| wanted == acl.permission)
            && self.name.as_deref().is_none_or(has_name)
            && self.principal.as_ref().is_none_or(|wanted| *wanted == acl.principal)
            && self.host.as_ref().is_none_or(|wanted| *wanted == acl.host)
    }
}

fn decode<T>(what: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<T, String> {
    from_code(code).ok_or_else(|| format!("invalid {what} {code}"))
}

fn or_any<T>(what: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<Option<T>, String> {
    if code == ANY { Ok(None) } else { decode(what, code, from_code).map(Some) }
}
