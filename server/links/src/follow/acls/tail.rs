//! Protects the records that a reversal moves to a topic of another name. Pure.
//!
//! Invariant: the new name gives nobody access to records that the old one denied them. No grant is created, because it would outlast
//! the revocation of its original. That also holds for the ACLs that the link copies afterwards.

use jangbu_base::security::acl::{Acl, Operation, PatternType, Permission, ResourceType};

/// What lies between a topic's name and the number of its tail.
pub(crate) const INFIX: &str = ".diverged-";
/// Leaves room for the suffix within the limit of a topic's name.
const STEM_BYTES_MAX: usize = 230;

/// What the names of a topic's tails have before their number.
pub(crate) fn prefix(topic: &str) -> String {
    format!("{topic:.STEM_BYTES_MAX$}{INFIX}")
}

/// The denials that the `source` would need if it had the topic `new`, with records of `old`. A grant that names a tail is intended.
pub(super) fn implied_denials(source: &[Acl], (old, new): (&str, &str)) -> Vec<Acl> {
    let is_exposing = |acl: &&Acl| match acl.permission {
        Permission::Deny => acl.covers(old) && !acl.covers(new),
        Permission::Allow => acl.covers(new) && !acl.covers(old) && !acl.name.contains(INFIX),
    };
    let deny = |acl: &Acl| Acl {
        name: new.to_owned(),
        pattern_type: PatternType::Literal,
        permission: Permission::Deny,
        ..acl.clone()
    };
    let gives_access =
        |acl: &&Acl| acl.resource_type == ResourceType::Topic && acl.operation != Operation::Write;
    source.iter().filter(gives_access).filter(is_exposing).map(deny).collect()
}

/// The denials that the topic `new` needs before it gets the records of `old`.
pub(crate) fn denials<'a>(
    acls: impl Iterator<Item = &'a Acl>,
    (old, new): (&str, &str),
    allows_if_no_acl: bool,
) -> Vec<Acl> {
    let acls: Vec<_> = acls.filter(|acl| acl.resource_type == ResourceType::Topic).collect();
    let only_on =
        |this, other| acls.iter().filter(move |acl| acl.covers(this) && !acl.covers(other));
    let (name, pattern_type) = (new.to_owned(), PatternType::Literal);
    let lost = only_on(old, new).filter(|acl| acl.permission == Permission::Deny);
    let mut denials: Vec<_> =
        lost.map(|acl| Acl { name: name.clone(), pattern_type, ..Acl::clone(acl) }).collect();
    let is_open = |topic| allows_if_no_acl && !acls.iter().any(|acl| acl.covers(topic));
    let has_new_grant = only_on(new, old).any(|acl| acl.permission == Permission::Allow);
    if !is_open(old) && (is_open(new) || has_new_grant) {
        denials.push(Acl {
            principal: "User:*".to_owned(),
            host: "*".to_owned(),
            resource_type: ResourceType::Topic,
            name,
            pattern_type,
            operation: Operation::Read,
            permission: Permission::Deny,
        });
    }
    denials
}
