//! All ACLs of the cluster, indexed for decisions.
//!
//! Invariants:
//! - A decision does not allocate. It looks up the name, the wildcard, and the name's prefix of each length that a prefixed
//!   ACL has, so its cost is bounded by the length of the name and not by the number of ACLs. The caller's groups are looked up
//!   only for patterns that have an ACL of a group.
//! - The index has no empty entry: a pattern is in it exactly while it has an ACL.
//! - A clone shares its contents with its original (`shared.rs`), so changing a set that requests still hold is cheap.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use super::shared::{SharedMap, SharedSet};
use super::{Acl, Operation, PatternType, Permission, Resource, ResourceType, WILDCARD};
use crate::security::principal::{Caller, GROUP, Groups};

/// The most ACLs that a cluster stores.
pub const ACLS_MAX: usize = 100_000;
pub(super) const EVERYONE: &str = "User:*";
/// Matches a caller with at least one group.
pub(super) const ANY_GROUP: &str = "Group:*";
/// The key under which the index repeats the Deny ACLs of all groups. No principal lacks a colon.
const GROUP_DENIALS: &str = "group denials";

/// A caller as ACLs see it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) caller: &'a Caller,
}

impl<'a> Subject<'a> {
    fn users(self) -> impl Iterator<Item = &'a str> {
        [self.caller.principal.as_str(), EVERYONE].into_iter()
    }

    fn groups(self) -> impl Iterator<Item = &'a str> {
        let groups = self.caller.principal.groups();
        let known = groups.filter(|groups| !groups.is_empty());
        let named = known.into_iter().flat_map(Groups::principals);
        named.chain(known.map(|_| ANY_GROUP)).chain(groups.is_none().then_some(GROUP_DENIALS))
    }
}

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
struct Entries {
    by_principal: SharedMap<Arc<ByHost>>,
    group_acl_count: usize,
}

impl Entries {
    /// The keys under which `acl` is indexed.
    fn keys(acl: &Acl) -> impl Iterator<Item = &str> {
        let denies_group = is_of_group(acl) && acl.permission == Permission::Deny;
        [acl.principal.as_str()].into_iter().chain(denies_group.then_some(GROUP_DENIALS))
    }

    fn insert(&mut self, acl: &Acl) {
        self.group_acl_count += usize::from(is_of_group(acl));
        for key in Self::keys(acl) {
            let hosts = Arc::make_mut(self.by_principal.or_default(key));
            hosts.entry(Host::parse(&acl.host)).or_default().push((acl.permission, acl.operation));
        }
    }

    fn remove(&mut self, acl: &Acl) {
        self.group_acl_count -= usize::from(is_of_group(acl));
        Self::keys(acl).for_each(|key| self.remove_under(key, acl));
    }

    fn remove_under(&mut self, key: &str, acl: &Acl) {
        let host = Host::parse(&acl.host);
        let Some(hosts) = self.by_principal.get_mut(key).map(Arc::make_mut) else { return };
        let Some(entries) = hosts.get_mut(&host) else { return };
        if let Some(at) = entries.iter().position(|entry| *entry == (acl.permission, acl.operation))
        {
            entries.swap_remove(at);
        }
        if entries.is_empty() {
            hosts.remove(&host);
        }
        if hosts.is_empty() {
            self.by_principal.remove(key);
        }
    }

    fn decide(&self, subject: Subject<'_>, requested: Operation) -> Verdict {
        let of_users = self.decide_for(subject.users(), subject.caller, requested);
        if self.group_acl_count == 0 {
            return of_users;
        }
        of_users.max(self.decide_for(subject.groups(), subject.caller, requested))
    }

    fn decide_for<'a>(
        &self,
        principals: impl Iterator<Item = &'a str>,
        caller: &Caller,
        requested: Operation,
    ) -> Verdict {
        principals
            .filter_map(|principal| self.by_principal.get(principal))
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

fn is_of_group(acl: &Acl) -> bool {
    acl.principal.starts_with(GROUP)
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
        if entries.by_principal.is_empty() {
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
        subject: Subject<'_>,
        operation: Operation,
        pattern: (PatternType, &str),
    ) -> Verdict {
        let (pattern_type, name) = pattern;
        let exact = self.literal.get(name).filter(|_| pattern_type == PatternType::Literal);
        let lengths = self.prefix_lengths.range(..=name.len()).map(|(length, _)| *length);
        let prefixes = lengths.filter_map(|length| self.prefixed.get(name.get(..length)?));
        let covering = exact.into_iter().chain(self.literal.get(WILDCARD)).chain(prefixes);
        covering.map(|entries| entries.decide(subject, operation)).max().unwrap_or(Verdict::NoAcl)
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

    /// Whether an ACL has a `Group:` principal.
    pub fn names_a_group(&self) -> bool {
        self.acls.starting_at(&first_on_topics(GROUP)).next().is_some_and(is_of_group)
    }

    /// Whether a Deny has a `Group:` principal.
    pub fn denies_a_group(&self) -> bool {
        let first = first_on_topics(GROUP);
        let mut of_groups = self.acls.starting_at(&first).take_while(|acl| is_of_group(acl));
        of_groups.any(|acl| acl.permission == Permission::Deny)
    }

    pub(super) fn decide(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Verdict {
        self.index.get(&resource.kind()).map_or(Verdict::NoAcl, |patterns| {
            patterns.decide(subject, operation, (PatternType::Literal, resource.name()))
        })
    }

    /// Whether an Allow of the caller covers a topic name that no Deny covers. Reads only the ACLs of the caller's principals.
    pub(super) fn allows_any_topic(&self, subject: Subject<'_>, operation: Operation) -> bool {
        let Some(topics) = self.index.get(&ResourceType::Topic) else { return false };
        let principals = subject.users().chain(subject.groups());
        principals.flat_map(|principal| self.on_topics(principal)).any(|acl| {
            topics.decide(subject, operation, (acl.pattern_type, &acl.name)) == Verdict::Allowed
        })
    }

    /// The topic ACLs of a principal.
    fn on_topics<'a>(&'a self, principal: &'a str) -> impl Iterator<Item = &'a Acl> {
        let first = first_on_topics(principal);
        let following = self.acls.starting_at(&first);
        following.take_while(move |acl| {
            acl.principal == principal && acl.resource_type == ResourceType::Topic
        })
    }
}

/// No ACL has an empty name, so this sorts before all topic ACLs of the principal.
fn first_on_topics(principal: &str) -> Acl {
    Acl {
        principal: principal.to_owned(),
        resource_type: ResourceType::Topic,
        name: String::new(),
        pattern_type: PatternType::Literal,
        host: String::new(),
        operation: Operation::All,
        permission: Permission::Deny,
    }
}
