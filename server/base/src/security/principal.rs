//! Who makes a request: a principal, and the address that it connects from.
//!
//! As in Kafka, a principal is only a name: SASL, a token and a certificate that yield the same name are the same principal.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// The only principal type that authentication yields.
const USER: &str = "User:";
/// Its type is as long as [`USER`].
const NODE: &str = "Node:local";
const ANONYMOUS: &str = "ANONYMOUS";

/// An identity in Kafka's notation, `User:NAME`. Cloning does not allocate.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal(Arc<str>);

impl Principal {
    pub fn user(name: impl AsRef<str>) -> Self {
        Self([USER, name.as_ref()].concat().into())
    }

    /// The principal of a client that has not authenticated.
    pub fn anonymous() -> Self {
        Self::user(ANONYMOUS)
    }

    /// The node's own process, a super user. No login yields it.
    pub fn node() -> Self {
        Self(NODE.into())
    }

    pub fn is_node(&self) -> bool {
        self.as_str() == NODE
    }

    pub fn is_anonymous(&self) -> bool {
        self.name() == ANONYMOUS
    }

    /// The name without `User:`.
    pub fn name(&self) -> &str {
        &self.0[USER.len()..]
    }

    /// The name with `User:`, as ACLs spell it.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// What ACLs are matched against.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Caller {
    pub principal: Principal,
    pub host: IpAddr,
}
