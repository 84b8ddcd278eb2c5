//! Finds what keeps an ACL, or a quota, from ever matching.
//!
//! Only new rules are checked. One that is stored, copied by a link or restored is kept as it is.

use std::net::IpAddr;

use super::{Acl, PatternType, Permission, ResourceType, WILDCARD};
use crate::topic::{self, NAME_BYTES_MAX};

impl Acl {
    /// Why this ACL matches no request, and the remedy.
    pub fn defect(&self) -> Option<String> {
        defect_in_principal(&self.principal)
            .or_else(|| defect_in_host(&self.host))
            .or_else(|| self.defect_in_topic())
    }

    fn defect_in_topic(&self) -> Option<String> {
        let name = self.name.as_str();
        let is_possible = match self.pattern_type {
            PatternType::Literal => name == WILDCARD || topic::is_valid_name(name),
            PatternType::Prefixed => topic::is_valid_prefix(name),
        };
        if is_possible || self.resource_type != ResourceType::Topic {
            return None;
        }
        if name.contains(WILDCARD) {
            return Some(format!(
                "{name:?} matches no topic: * is a wildcard only as a whole literal name; for a \
                 prefix, omit it and use the pattern prefixed"
            ));
        }
        // An Allow may name a schema subject, which is authorized as the topic of its name.
        (self.permission == Permission::Deny).then(|| {
            format!(
                "{name:?} matches no topic: give one name of at most {NAME_BYTES_MAX} characters \
                 from a-z, A-Z, 0-9, '.', '_' and '-'"
            )
        })
    }
}

fn defect_in_principal(principal: &str) -> Option<String> {
    let reason = match principal.split_once(':') {
        Some(("User" | "Group", name)) => defect_in_name(name)?,
        _ => "it must begin with exactly User: or Group:",
    };
    Some(format!("principal {principal:?} matches no client: {reason}"))
}

/// Why a quota of the user or client id `name` applies to nobody, and the remedy. Brokers check an IP address themselves.
pub fn defect_in_quota(kind: &str, name: &str) -> Option<String> {
    let reason = match (kind, name) {
        ("user", WILDCARD) => "quotas have no wildcard; use the default user",
        ("client-id", WILDCARD) => "quotas have no wildcard; use the default client-id",
        ("user", _) => defect_in_name(name)?,
        _ => return None,
    };
    Some(format!("{kind} {name:?} matches no client: {reason}"))
}

/// Why the name of a user or group, without its type, is nobody's.
fn defect_in_name(name: &str) -> Option<&'static str> {
    let is_blank = |c: char| c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}');
    let is_type = |text: &str| ["User", "Group"].iter().any(|it| text.eq_ignore_ascii_case(it));
    if name.is_empty() {
        Some("the name is empty")
    } else if name.starts_with(is_blank) || name.ends_with(is_blank) {
        Some("remove the white space around the name")
    } else if name.contains(",User:") || name.contains(",Group:") {
        Some("give one name, not a list")
    } else if name.split_once(':').is_some_and(|(kind, _)| is_type(kind)) {
        Some("remove the type from the name")
    } else {
        None
    }
}

fn defect_in_host(host: &str) -> Option<String> {
    let address = host.parse::<IpAddr>().map(|address| address.to_canonical());
    let is_a_clients = address.is_ok_and(|it| !it.is_unspecified() && !it.is_multicast());
    (host != WILDCARD && !is_a_clients).then(|| {
        format!(
            "host {host:?} matches no client: give the IP address of one client, without \
             brackets, port or prefix length, or * for all"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::Operation;

    fn denial() -> Acl {
        Acl {
            principal: "User:alice".to_owned(),
            resource_type: ResourceType::Topic,
            name: "orders".to_owned(),
            pattern_type: PatternType::Literal,
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: Permission::Deny,
        }
    }

    #[track_caller]
    fn check(acl: impl Fn(String) -> Acl, valid: &[&str], defective: &[&str]) {
        for text in valid.iter().chain(defective) {
            let defect = acl((*text).to_owned()).defect();
            assert_eq!(defect.is_none(), valid.contains(text), "{text:?}: {defect:?}");
        }
    }

    #[test]
    fn a_principal_needs_the_exact_type_and_one_name() {
        check(
            |principal| Acl { principal, ..denial() },
            &["User:*", "Group:*", "User:CN=a b,O=c", "Group:a:b"],
            &["user:a", "Users:a", " User:a", "User: a", "User:a\n", "User:", "User:User:a"],
        );
    }

    #[test]
    fn the_user_of_a_quota_is_a_bare_name() {
        let users = ["alice", "CN=a,O=b", "User:alice", "user:alice", "alice ", "*"];
        let is_valid = users.map(|name| defect_in_quota("user", name).is_none());
        assert_eq!(is_valid, [true, true, false, false, false, false]);
    }

    #[test]
    fn a_host_is_one_address_or_the_wildcard() {
        check(
            |host| Acl { host, ..denial() },
            &["*", "192.0.2.1", "0:0:0:0:0:0:0:1", "::ffff:192.0.2.1"],
            &["", "localhost", "192.0.2.0/24", "192.0.2.*", "[::1]", "192.0.2.01", "0.0.0.0"],
        );
    }

    #[test]
    fn a_name_must_be_possible_for_its_resource() {
        let (longest, long) = ("t".repeat(249), "t".repeat(250));
        let literal = |name| Acl { name, ..denial() };
        check(literal, &["*", &longest], &["t*", "a,b", "t ", "..", &long]);
        let prefixed = |name| Acl { pattern_type: PatternType::Prefixed, ..literal(name) };
        check(prefixed, &[".", &longest], &["*", "a,b", &long]);
        let group = |name| Acl { resource_type: ResourceType::Group, ..literal(name) };
        check(group, &["a,b", "g*"], &[]);
        let grant = |name| Acl { permission: Permission::Allow, ..literal(name) };
        check(grant, &["shop/order.proto"], &["t*"]);
    }
}
