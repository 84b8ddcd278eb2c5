//! All ACLs of the cluster, indexed for decisions.
//!
//! Invariants:
//! - A decision does not allocate. It looks up the name, the wildcard, and the name's prefix of each length that a prefixed
//!   ACL has, so its cost is bounded by the length of the name and not by the number of ACLs.
//! - The index has no empty entry: a pattern is in it exactly while it has an ACL.
//! - A clone shares its contents with its original (`shared.rs`), so changing a set that requests still hold is cheap.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use super::shared::{SharedMap, SharedSet};
use super::{Acl, Operation, PatternType, Permission, Resource, ResourceType, WILDCARD};
use crate::security::principal::Caller;

/// The most ACLs that a cluster stores.
pub const ACLS_MAX: usize = 100_000;
const EVERYONE: &str = "User:*";

/// What ACLs say about a request. Of several verdicts the greatest holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    /// No ACL covers the resource.
    NoAcl,
    /// ACLs cover the resource, but none applies to this caller and operation.
    NoMatch,
    Allowed,
    Denied,
}

/// An ACL's host. Addresses are compared by value, so every spelling of an IPv6 address matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Host {
    Any,
    Address(IpAddr),
    /// Not an address: matches no client.
    Other,
}

impl Host {
    fn parse(text: &str) -> Self {
        match text.parse::<IpAddr>() {
            Ok(address) => Self::Address(address.to_canonical()),
            Err(_) if text == WILDCARD => Self::Any,
            Err(_) => Self::Other,
        }
    }

    fn of(caller: &Caller) -> [Self; 2] {
        [Self::Any, Self::Address(caller.host.to_canonical())]
    }
}

/// The entries of one principal on one pattern. An entry repeats for each spelling of its host.
type ByHost = HashMap<Host, Vec<(Permission, Operation)>>;

/// The ACLs of one resource pattern, by principal.
#[derive(Debug, Clone, Default)]
struct Entries(SharedMap<Arc<ByHost>>);

impl Entries {
    fn insert(&mut self, acl: &Acl) {
        let hosts = Arc::make_mut(self.0.or_default(&acl.principal));
        hosts.entry(Host::parse(&acl.host)).or_default().push((acl.permission, acl.operation));
    }

    fn remove(&mut self, acl: &Acl) {
        let host = Host::parse(&acl.host);
        let Some(hosts) = self.0.get_mut(&acl.principal).map(Arc::make_mut) else { return };
        let Some(entries) = hosts.get_mut(&host) else { return };
        if let Some(at) = entries.iter().position(|entry| *entry == (acl.permission, acl.operation))
        {
            entries.swap_remove(at);
        }
        if entries.is_empty() {
            hosts.remove(&host);
        }
        if hosts.is_empty() {
            self.0.remove(&acl.principal);
        }
    }

    fn decide(&self, caller: &Caller, requested: Operation) -> Verdict {
        let principals = [caller.principal.as_str(), EVERYONE].into_iter();
        principals
            .filter_map(|principal| self.0.get(principal))
            .flat_map(|hosts| Host::of(caller).into_iter().filter_map(|host| hosts.get(&host)))
            .flatten()
            .filter(|(permission, operation)| operation.covers(*permission, requested))
            .map(|(permission, _)| match permission {
                Permission::Allow => Verdict::Allowed,
                Permission::Deny => Verdict::Denied,
            })
            .max()
            .unwrap_or(Verdict::NoMatch)
    }
}

type ByName = SharedMap<Arc<Entries>>;

/// The patterns of one resource type.
#[derive(Debug, Clone, Default)]
struct Patterns {
    literal: ByName,
    prefixed: ByName,
    /// The number of prefixed ACLs, by the length of their name.
    prefix_lengths: BTreeMap<usize, usize>,
}

impl Patterns {
    fn by_name(&mut self, pattern_type: PatternType) -> &mut ByName {
        match pattern_type {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => &mut self.prefixed,
        }
    }

    fn insert(&mut self, acl: &Acl) {
        let entries = self.by_name(acl.pattern_type).or_default(&acl.name);
        Arc::make_mut(entries).insert(acl);
        if acl.pattern_type == PatternType::Prefixed {
            *self.prefix_lengths.entry(acl.name.len()).or_default() += 1;
        }
    }

    fn remove(&mut self, acl: &Acl) {
        let by_name = self.by_name(acl.pattern_type);
        let Some(entries) = by_name.get_mut(acl.name.as_str()).map(Arc::make_mut) else { return };
        entries.remove(acl);
        if entries.0.is_empty() {
            by_name.remove(acl.name.as_str());
        }
        if acl.pattern_type == PatternType::Prefixed
            && let Some(count) = self.prefix_lengths.get_mut(&acl.name.len())
        {
            *count -= 1;
            if *count == 0 {
                self.prefix_lengths.remove(&acl.name.len());
            }
        }
    }

    /// The verdict of the patterns that cover every name in `pattern`.
    fn decide(
        &self,
        caller: &Caller,
        operation: Operation,
        pattern: (PatternType, &str),
    ) -> Verdict {
        let (pattern_type, name) = pattern;
        let exact = self.literal.get(name).filter(|_| pattern_type == PatternType::Literal);
        let lengths = self.prefix_lengths.range(..=name.len()).map(|(length, _)| *length);
        let prefixes = lengths.filter_map(|length| self.prefixed.get(name.get(..length)?));
        let covering = exact.into_iter().chain(self.literal.get(WILDCARD)).chain(prefixes);
        covering.map(|entries| entries.decide(caller, operation)).max().unwrap_or(Verdict::NoAcl)
    }
}

/// A set of ACLs. Whoever inserts keeps it within [`ACLS_MAX`].
#[derive(Debug, Clone, Default)]
pub struct AclSet {
    acls: SharedSet<Acl>,
    index: BTreeMap<ResourceType, Patterns>,
}

impl PartialEq for AclSet {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl FromIterator<Acl> for AclSet {
    fn from_iter<I: IntoIterator<Item = Acl>>(acls: I) -> Self {
        let mut set = Self::default();
        for acl in acls {
            set.insert(acl);
        }
        set
    }
}

impl AclSet {
    /// Returns whether the ACL is new.
    pub fn insert(&mut self, acl: Acl) -> bool {
        if self.contains(&acl) {
            return false;
        }
        self.index.entry(acl.resource_type).or_default().insert(&acl);
        self.acls.insert(acl)
    }

    /// Returns whether the ACL was in the set.
    pub fn remove(&mut self, acl: &Acl) -> bool {
        let existed = self.acls.remove(acl);
        if existed && let Some(patterns) = self.index.get_mut(&acl.resource_type) {
            patterns.remove(acl);
        }
        existed
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        self.acls.contains(acl)
    }

    /// All ACLs, ordered by principal.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.acls.iter()
    }

    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        self.acls.len()
    }

    pub(super) fn decide(
        &self,
        caller: &Caller,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Verdict {
        self.index.get(&resource.kind()).map_or(Verdict::NoAcl, |patterns| {
            patterns.decide(caller, operation, (PatternType::Literal, resource.name()))
        })
    }

    /// Whether an Allow of the caller covers a topic name that no Deny covers. Reads only the caller's and everyone's ACLs.
    pub(super) fn allows_any_topic(&self, caller: &Caller, operation: Operation) -> bool {
        let Some(topics) = self.index.get(&ResourceType::Topic) else { return false };
        let mut own = self.on_topics(caller.principal.as_str()).chain(self.on_topics(EVERYONE));
        own.any(|acl| {
            topics.decide(caller, operation, (acl.pattern_type, &acl.name)) == Verdict::Allowed
        })
    }

    /// The topic ACLs of a principal.
    fn on_topics<'a>(&'a self, principal: &'a str) -> impl Iterator<Item = &'a Acl> {
        // No ACL has an empty name, so this sorts before all of them.
        let first = Acl {
            principal: principal.to_owned(),
            resource_type: ResourceType::Topic,
            name: String::new(),
            pattern_type: PatternType::Literal,
            host: String::new(),
            operation: Operation::All,
            permission: Permission::Deny,
        };
        let following = self.acls.starting_at(&first);
        following.take_while(move |acl| {
            acl.principal == principal && acl.resource_type == ResourceType::Topic
        })
    }
}
