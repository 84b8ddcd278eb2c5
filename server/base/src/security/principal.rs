//! Who makes a request: a principal, and the address that it connects from.
//!
//! As in Kafka, a principal is only a name: SASL, a token and a certificate that yield the same name are the same principal.
//! The groups of its login are part of the value, so whatever holds a clone also holds them, but they take no part in equality.
//!
//! Invariant: a principal that crosses a process boundary is rebuilt with [`Principal::with_groups`]; without its groups it would
//! escape their Deny ACLs.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

/// The type of every principal that logs in.
const USER: &str = "User:";
/// The type of the ACL principals that match the members of a group.
pub(super) const GROUP: &str = "Group:";
/// Its type is as long as [`USER`].
const NODE: &str = "Node:local";
const ANONYMOUS: &str = "ANONYMOUS";

/// An identity in Kafka's notation, `User:NAME`. Cloning does not allocate.
#[derive(Debug, Clone)]
pub struct Principal(Arc<Identity>);

#[derive(Debug)]
struct Identity {
    name: Box<str>,
    groups: Option<Groups>,
}

/// The groups of one login, each as `Group:NAME`, sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Groups(Box<[Box<str>]>);

impl Groups {
    /// No name may contain a line break. Empty and repeated ones are dropped.
    pub(super) fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let names = names.into_iter().filter(|name| !name.is_empty());
        let mut groups: Vec<Box<str>> = names.map(|name| [GROUP, name].concat().into()).collect();
        groups.sort_unstable();
        groups.dedup();
        Self(groups.into())
    }

    /// The inverse of [`Self::encode`].
    pub fn decode(lines: &str) -> Self {
        Self::new(lines.split('\n'))
    }

    /// One name per line, as sessions and relayed requests hold them.
    pub fn encode(&self) -> String {
        self.names().collect::<Vec<_>>().join("\n")
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names without `Group:`.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.iter().map(|group| &group[GROUP.len()..])
    }

    /// The names with `Group:`, as ACLs spell them.
    pub(super) fn principals(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|group| &**group)
    }
}

impl Principal {
    /// A user in no group, as every login by password or certificate is.
    pub fn user(name: impl AsRef<str>) -> Self {
        Self::with_groups(name.as_ref(), Some(Groups::default()))
    }

    /// A user with the [`Self::groups`] of its login.
    pub fn with_groups(name: &str, groups: Option<Groups>) -> Self {
        Self(Arc::new(Identity { name: [USER, name].concat().into(), groups }))
    }

    /// `None` if they are unknown: no groups claim is set, or the login lacked it.
    pub fn groups(&self) -> Option<&Groups> {
        self.0.groups.as_ref()
    }

    /// The principal of a client that has not authenticated.
    pub fn anonymous() -> Self {
        Self::user(ANONYMOUS)
    }

    /// The node's own process, a super user. No login yields it.
    pub fn node() -> Self {
        Self(Arc::new(Identity { name: NODE.into(), groups: Some(Groups::default()) }))
    }

    pub fn is_node(&self) -> bool {
        self.as_str() == NODE
    }

    pub fn is_anonymous(&self) -> bool {
        self.name() == ANONYMOUS
    }

    /// The name without `User:`.
    pub fn name(&self) -> &str {
        &self.as_str()[USER.len()..]
    }

    /// The name with `User:`, as ACLs spell it.
    pub fn as_str(&self) -> &str {
        &self.0.name
    }
}

impl PartialEq for Principal {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Principal {}

impl Hash for Principal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// What ACLs are matched against.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Caller {
    pub principal: Principal,
    pub host: IpAddr,
}
