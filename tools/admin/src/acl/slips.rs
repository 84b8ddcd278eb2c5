//! Finds typing mistakes in ACLs and quotas.
//!
//! A *defect* keeps a rule from ever matching; [`jangbu_wire::acl`] defines them. A *slip* is valid but unlikely, and gets a warning.

use jangbu_client::{Acl, AclPattern, AclResourceType, QuotaEntity};
use jangbu_wire::acl::{self as wire, Codes};

/// The ACL as a broker reads it. CreateAcls cannot validate without storing, so the tools run the broker's checks first.
///
/// # Errors
/// What the broker would refuse it for.
pub fn parse(acl: &Acl) -> Result<wire::Acl, String> {
    wire::Acl::new(Codes {
        resource_type: acl.resource.kind.code(),
        name: &acl.resource.name,
        pattern_type: acl.resource.pattern.code(),
        principal: &acl.principal,
        host: &acl.host,
        operation: acl.operation.code(),
        permission: acl.permission.code(),
    })
}

/// Why `acl` is invalid or matches no request.
pub fn defect_in(acl: &Acl) -> Option<String> {
    parse(acl).map_or_else(Some, |acl| acl.defect())
}

/// Why a quota of `entity` applies to nobody. Brokers check an IP address themselves.
pub fn defect_in_entity(entity: &QuotaEntity) -> Option<String> {
    wire::defect_in_quota_user(entity.0.get("user")?.as_deref()?)
}

/// A warning for each part of `acl` that is unlikely to match what was meant.
pub fn slips_in(acl: &Acl) -> Vec<String> {
    let (principal, name) = (&acl.principal, &acl.resource.name);
    let mut slips = Vec::new();
    slips
        .extend(slip_in_principal(principal).map(|slip| format!("principal {principal:?} {slip}")));
    if name == "*" {
        if acl.resource.pattern == AclPattern::Prefixed {
            slips.push(
                "* is a wildcard only as a literal; as a prefix it matches names that begin with *"
                    .into(),
            );
        }
    } else if name.ends_with('*') {
        slips.push("* is a wildcard only by itself; for a prefix, set pattern to prefixed".into());
    } else if is_padded(name) {
        slips.push(format!("the name {name:?} begins or ends with a space, which must match too"));
    } else if acl.resource.kind == AclResourceType::Topic
        && !jangbu_wire::topic::is_valid_prefix(name)
    {
        slips.push(format!("no topic can have the name {name:?}, only a schema subject"));
    }
    slips
}

fn slip_in_principal(principal: &str) -> Option<&'static str> {
    match principal.split_once(':')? {
        // A provider may spell a distinguished name in any way.
        ("Group", name) if name.contains('=') => None,
        (_, name) => slip_in_name(name),
    }
}

/// The same for the name of a user or a client.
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
