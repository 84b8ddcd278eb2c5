//! Who makes a request: a principal, and the address that it connects from.
//!
//! As in Kafka, a principal is only a name: SASL, a token and a certificate that yield the same name are the same principal.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// The only principal type that authentication yields.
const USER: &str = "User:";
const ANONYMOUS: &str = "ANONYMOUS";

/// An identity in Kafka's notation, `User:NAME`. Cloning does not allocate.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Principal(Arc<str>);

impl Principal {
    pub(crate) fn user(name: impl AsRef<str>) -> Self {
        Self([USER, name.as_ref()].concat().into())
    }

    /// The principal of a client that has not authenticated.
    pub(crate) fn anonymous() -> Self {
        Self::user(ANONYMOUS)
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        self.name() == ANONYMOUS
    }

    /// The name without `User:`.
    pub(crate) fn name(&self) -> &str {
        &self.0[USER.len()..]
    }

    /// The name with `User:`, as ACLs spell it.
    pub(crate) fn as_str(&self) -> &str {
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
pub(crate) struct Caller {
    pub(crate) principal: Principal,
    pub(crate) host: IpAddr,
}
