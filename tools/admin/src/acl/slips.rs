//! Finds typing mistakes in ACLs and quotas.
//!
//! A *defect* keeps a rule from ever matching. A *slip* is valid but unlikely, and gets a warning unless it is in a Deny.
//! [`jangbu_wire::acl`] defines both.

use jangbu_client::{Acl, QuotaEntity};
use jangbu_wire::acl::{self as wire, Codes};
pub use jangbu_wire::acl::{resembles_default, slip_in_name};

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

/// Why `acl` is invalid, matches no request, or is a Deny that is unlikely to match.
pub fn defect_in(acl: &Acl) -> Option<String> {
    parse(acl).map_or_else(Some, |acl| acl.refusal())
}

/// Why a quota of `entity` applies to nobody. Brokers check an IP address themselves.
pub fn defect_in_entity(entity: &QuotaEntity) -> Option<String> {
    entity.0.iter().find_map(|(kind, name)| wire::defect_in_quota(kind, name.as_deref()?))
}

/// A warning for each part of a valid `acl` that is unlikely to match what was meant.
pub fn slips_in(acl: &Acl) -> Vec<String> {
    parse(acl).map(|acl| acl.slips()).unwrap_or_default()
}
