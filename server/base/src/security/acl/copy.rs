//! The denials that keep a copy of a topic from being more readable than its original. Pure.
//!
//! Invariants:
//! - No grant is created, because it would outlast the revocation of its original.
//! - Memberships are unknown, so the denial of a group or of `User:*` may also exclude readers of the original.
//!
//! Not here: storing them (`server/broker/src/copies.rs`).

use std::collections::BTreeSet;

use super::set::{ANY_GROUP, EVERYONE};
use super::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};
use crate::security::principal::GROUP;

/// The ACLs that apply to `topic`.
pub fn covering<'a>(acls: impl IntoIterator<Item = &'a Acl>, topic: &str) -> Vec<&'a Acl> {
    let applies = |acl: &&Acl| acl.resource_type == ResourceType::Topic && acl.covers(topic);
    acls.into_iter().filter(applies).collect()
}

/// The denials that the topic `name` lacks, given the ACLs that apply to its `original` and to the `copy` itself.
pub fn denials(
    original: &[&Acl],
    copy: &[&Acl],
    name: &str,
    allows_if_no_acl: bool,
) -> BTreeSet<Acl> {
    if allows_if_no_acl && original.is_empty() {
        return BTreeSet::new();
    }
    let deny = |principal: &str, host: &str, operation| Acl {
        principal: principal.to_owned(),
        resource_type: ResourceType::Topic,
        name: name.to_owned(),
        pattern_type: PatternType::Literal,
        host: host.to_owned(),
        operation,
        permission: Permission::Deny,
    };
    let inherited = original.iter().filter(|acl| stops_readers(acl));
    let mut denials: BTreeSet<_> =
        inherited.map(|acl| deny(&acl.principal, &acl.host, acl.operation)).collect();

    let readers = subjects(original, Permission::Allow, Operation::Read);
    let mut admitted = subjects(copy, Permission::Allow, Operation::Read);
    if allows_if_no_acl && copy.is_empty() {
        admitted.insert((EVERYONE, WILDCARD));
    }
    let strangers = admitted.into_iter().filter(|subject| !includes(&readers, *subject));
    denials.extend(strangers.map(|(principal, host)| deny(principal, host, Operation::Read)));

    for operation in [Operation::All, Operation::Read, Operation::Describe] {
        let denied = subjects(copy, Permission::Deny, operation);
        denials.retain(|acl| {
            acl.operation != operation
                || !denied.contains(&(acl.principal.as_str(), acl.host.as_str()))
        });
    }
    denials
}

/// A consumer needs Describe as well as Read.
fn stops_readers(acl: &Acl) -> bool {
    acl.permission == Permission::Deny
        && matches!(acl.operation, Operation::All | Operation::Read | Operation::Describe)
}

/// The principals and hosts to which `acls` allow or deny `operation`.
fn subjects<'a>(
    acls: &[&'a Acl],
    permission: Permission,
    operation: Operation,
) -> BTreeSet<(&'a str, &'a str)> {
    let applies =
        |acl: &&Acl| acl.permission == permission && acl.operation.covers(permission, operation);
    let selected = acls.iter().copied().filter(applies);
    selected.map(|acl| (acl.principal.as_str(), acl.host.as_str())).collect()
}

/// Whether one of `subjects` matches every caller that this principal and host match.
fn includes(subjects: &BTreeSet<(&str, &str)>, (principal, host): (&str, &str)) -> bool {
    let of_its_type = if principal.starts_with(GROUP) { ANY_GROUP } else { EVERYONE };
    [principal, of_its_type, EVERYONE]
        .into_iter()
        .any(|wider| subjects.contains(&(wider, host)) || subjects.contains(&(wider, WILDCARD)))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, proptest};
    use proptest::sample::select;

    use super::*;
    use crate::security::acl::{AclSet, Authorizer, Resource};
    use crate::security::principal::{Caller, Groups, Principal};

    const ORIGINAL: &str = "shop.cards";
    const COPY: &str = "shop.copy";

    fn grant(principal: &str, pattern_type: PatternType, name: &str) -> Acl {
        Acl {
            principal: principal.to_owned(),
            resource_type: ResourceType::Topic,
            name: name.to_owned(),
            pattern_type,
            host: WILDCARD.to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        }
    }

    fn missing(acls: &[Acl], allows_if_no_acl: bool) -> BTreeSet<Acl> {
        denials(&covering(acls, ORIGINAL), &covering(acls, COPY), COPY, allows_if_no_acl)
    }

    fn any_acl() -> impl Strategy<Value = Acl> {
        let parts = (
            select(vec!["User:a", "User:b", EVERYONE, "Group:g", ANY_GROUP]),
            select(vec![PatternType::Literal, PatternType::Prefixed]),
            select(vec![ORIGINAL, COPY, "shop.", "shop.ca", "shop.co", WILDCARD]),
            select(vec![WILDCARD, "192.0.2.1"]),
            select(vec![Operation::All, Operation::Read, Operation::Write]),
            select(vec![Permission::Allow, Permission::Deny]),
        );
        parts.prop_map(|(principal, pattern, name, host, operation, permission)| Acl {
            host: host.to_owned(),
            operation,
            permission,
            ..grant(principal, pattern, name)
        })
    }

    #[test]
    fn only_those_who_cannot_read_the_original_are_denied() {
        let acls = [
            grant("User:a", PatternType::Prefixed, "shop."),
            grant("User:b", PatternType::Literal, ORIGINAL),
            grant("User:b", PatternType::Literal, COPY),
            grant("User:c", PatternType::Prefixed, "shop.co"),
        ];
        let denied = Vec::from_iter(missing(&acls, true).into_iter().map(|acl| acl.principal));
        assert_eq!(denied, ["User:c"]);
        assert!(missing(&acls[2..], true).is_empty(), "the original is open");
    }

    proptest! {
        #[test]
        fn whoever_reads_a_protected_copy_can_read_its_original(
            mut acls in vec(any_acl(), 0..6),
            allow_if_no_acl in any::<bool>(),
        ) {
            let added = missing(&acls, allow_if_no_acl);
            acls.extend(added);
            assert!(missing(&acls, allow_if_no_acl).is_empty());
            let set: AclSet = acls.into_iter().collect();
            let authorizer = Authorizer { allow_if_no_acl, ..Authorizer::default() };
            for (user, groups) in [("a", ""), ("a", "g"), ("b", "h"), ("c", "")] {
                for host in ["192.0.2.1", "192.0.2.2"] {
                    let principal = Principal::with_groups(user, Some(Groups::decode(groups)));
                    let caller = Caller { principal, host: host.parse().unwrap() };
                    let [original, copy] = [ORIGINAL, COPY].map(|topic| {
                        authorizer.allows(&set, &caller, Operation::Read, Resource::Topic(topic))
                    });
                    assert!(original || !copy, "{caller:?}");
                }
            }
        }
    }
}
