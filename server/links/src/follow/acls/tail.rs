//! Names the topics to which a reversal moves records, and keeps the ACLs that the link copies afterwards from exposing them. Pure.

use std::collections::BTreeSet;

use jangbu_base::security::acl::copy::{covering, denials};
use jangbu_base::security::acl::{Acl, Permission};

/// What lies between a topic's name and the number of its tail.
pub(crate) const INFIX: &str = ".diverged-";
/// Leaves space for the suffix within the limit of a topic's name.
const STEM_BYTES_MAX: usize = 230;

/// What the names of a topic's tails have before their number.
pub(crate) fn prefix(topic: &str) -> String {
    format!("{topic:.STEM_BYTES_MAX$}{INFIX}")
}

/// The denials that the `source` would need if it had the topic `new`, with records of `old`. A grant that names a tail is intended.
pub(super) fn implied_denials(source: &[Acl], (old, new): (&str, &str)) -> BTreeSet<Acl> {
    let mut own = covering(source, new);
    own.retain(|acl| acl.permission == Permission::Deny || !acl.name.contains(INFIX));
    denials(&covering(source, old), &own, new, false)
}
