//! Finds names in ACLs and quotas that are valid but unlikely to match what was meant. They get a warning, except
//! in a new Deny, which the tools and the HTTP API refuse.
//!
//! Not here: what can never match, and is refused (`defect.rs`).

use super::{Acl, PatternType, Permission, ResourceType, WILDCARD};
use crate::topic;

impl Acl {
    /// Why the tools and the HTTP API do not create this ACL: it has a defect, or it is a Deny with a slip.
    ///
    /// Such names are legal, so Kafka's admin API still accepts the latter.
    pub fn refusal(&self) -> Option<String> {
        self.defect().or_else(|| {
            let slip = self.slips().into_iter().next()?;
            (self.permission == Permission::Deny).then(|| {
                format!(
                    "this Deny is unlikely to match: {slip}; if that is the exact name, add the \
                     Deny with kafka-acls"
                )
            })
        })
    }

    /// A warning for each part that is unlikely to match what was meant.
    pub fn slips(&self) -> Vec<String> {
        let principal = &self.principal;
        let slip = slip_in_principal(principal).map(|it| format!("principal {principal:?} {it}"));
        slip.into_iter().chain(self.slip_in_resource()).collect()
    }

    fn slip_in_resource(&self) -> Option<String> {
        let name = &self.name;
        if name == WILDCARD {
            let slip =
                "* is a wildcard only as a literal; as a prefix it matches names that begin with *";
            (self.pattern_type == PatternType::Prefixed).then(|| slip.to_owned())
        } else if name.ends_with(WILDCARD) {
            Some("* is a wildcard only by itself; for a prefix, set pattern to prefixed".to_owned())
        } else if is_padded(name) {
            Some(format!("the name {name:?} begins or ends with a space, which must match too"))
        } else if self.resource_type == ResourceType::Topic && !topic::is_valid_prefix(name) {
            Some(format!("no topic can have the name {name:?}, only a schema subject"))
        } else {
            None
        }
    }
}

/// A warning if a quota of the user, client id or address `name` is unlikely to apply to whom it was meant for.
pub fn slip_in_quota(kind: &str, name: &str) -> Option<String> {
    if name == WILDCARD || resembles_default(name) {
        return Some(format!(
            "this quota applies only to a {kind} that is literally called {name}; for all, set the \
             quota of the default {kind} (--default {kind})"
        ));
    }
    slip_in_name(name).map(|slip| format!("{kind} {name:?} {slip}"))
}

fn slip_in_principal(principal: &str) -> Option<&'static str> {
    match principal.split_once(':')? {
        // A provider may spell a distinguished name in any way.
        ("Group", name) if name.contains('=') => None,
        (_, name) => slip_in_name(name),
    }
}

/// Why the name of a user or a client is unlikely to be the intended one.
pub fn slip_in_name(name: &str) -> Option<&'static str> {
    let is_distinguished = name.contains('=')
        && [", ", " ,", " =", "= "].iter().any(|it| name.replace("\\,", "").contains(it));
    match name {
        _ if is_padded(name) => {
            Some("has a space at the start or end of its name, which must match too")
        }
        _ if name.len() > 1 && name.contains('*') && !name.contains('=') => {
            Some("matches only itself: * is a wildcard only as a whole name")
        }
        _ if name.contains([',', ';']) && !name.contains('=') => Some("is one name, not a list"),
        _ if is_distinguished => {
            Some("matches no certificate: a distinguished name has no spaces around , and =")
        }
        _ => None,
    }
}

/// Whether a name is spelled as Kafka's tools print the default entity.
pub fn resembles_default(name: &str) -> bool {
    name.eq_ignore_ascii_case("<default>")
}

fn is_padded(name: &str) -> bool {
    name.trim_matches(|c: char| c.is_whitespace() || ['\u{200b}', '\u{feff}'].contains(&c)) != name
}
