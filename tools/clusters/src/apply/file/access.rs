//! The users, ACLs and quotas of a cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use jangbu_admin::acl::slips;
use jangbu_cli::quota::LIMITS;
use jangbu_client::{
    Acl, AclOperation, AclPattern, AclPermission, AclResource, AclResourceType, QuotaEntity,
    ScramCredential, ScramMechanism,
};
use jangbu_terminal::secret;
use jangbu_wire::acl as wire;

use super::{At, config_value};
use crate::apply::document::{Checked, Node, mistake};

const USER_NAME_BYTES_MAX: usize = 255;
pub(in crate::apply) const MECHANISMS: [ScramMechanism; 2] =
    [ScramMechanism::Sha256, ScramMechanism::Sha512];
/// The keys that name an ACL's resource.
pub(in crate::apply) const RESOURCES: [(&str, AclResourceType); 6] = [
    ("topic", AclResourceType::Topic),
    ("group", AclResourceType::Group),
    ("cluster", AclResourceType::Cluster),
    ("transactional_id", AclResourceType::TransactionalId),
    ("delegation_token", AclResourceType::DelegationToken),
    ("user_principal", AclResourceType::User),
];
/// The name of the quota entity that covers every name without a quota of its own.
pub(in crate::apply) const DEFAULT_ENTITY: &str = "<default>";
const ENTITIES: [&str; 3] = ["user", "client_id", "ip"];

pub(in crate::apply) struct User {
    pub line: usize,
    pub name: String,
    /// A reference that does not resolve is a mistake only if the password is needed.
    pub password: Option<Checked<String>>,
    pub mechanisms: Option<BTreeSet<ScramMechanism>>,
    pub iterations: Option<u32>,
}

/// The ACLs of one entry.
pub(in crate::apply) type Rule = At<Vec<Acl>>;

pub(in crate::apply) struct Quota {
    pub line: usize,
    pub entity: QuotaEntity,
    pub limits: BTreeMap<String, At<f64>>,
}

pub(super) fn user(node: &Node, dir: &Path) -> Checked<User> {
    if let Some(password) = node.get("password") {
        return Err(
            password.wrong("the file must not hold a password; use password_env or password_file")
        );
    }
    node.allow(&["name", "password_env", "password_file", "mechanisms", "iterations"])?;
    let (line, name) = (node.line_of("name"), node.require("name")?.name()?);
    if name.len() > USER_NAME_BYTES_MAX {
        let message = format!("a user name has at most {USER_NAME_BYTES_MAX} bytes");
        return Err(mistake(line, message));
    }
    let password = match (node.get("password_env"), node.get("password_file")) {
        (Some(_), Some(file)) => return Err(file.wrong("use either password_env or password_file")),
        (Some(key), None) => {
            let variable = key.name()?;
            if !variable.chars().all(|it| it.is_ascii_alphanumeric() || it == '_') {
                return Err(key.wrong("password_env must be the name of a variable, without $"));
            }
            let unset =
                || key.wrong(format!("{variable}, the password of user {name}, is not set"));
            Some(secret::variable(&variable).ok_or_else(unset))
        }
        (None, Some(key)) => {
            Some(secret::read(&dir.join(key.name()?)).map_err(|it| key.wrong(format!("{it:#}"))))
        }
        (None, None) => None,
    };
    let mechanisms = node.optional("mechanisms", |list| {
        some(list)?.iter().map(|it| it.choice("mechanism", MECHANISMS)).collect()
    })?;
    let (min, max) = (ScramCredential::ITERATIONS_MIN, ScramCredential::ITERATIONS_MAX);
    let iterations = node.optional("iterations", |it| it.integer(min, max))?;
    Ok(User { line, name, password, mechanisms, iterations })
}

fn some(list: &Node) -> Checked<&[Node]> {
    Some(list.items()).filter(|it| !it.is_empty()).ok_or_else(|| list.wrong("the list is empty"))
}

pub(super) fn rule(node: &Node) -> Checked<Rule> {
    let keys = ["principal", "operations", "pattern", "host", "permission"];
    node.allow(&[&keys[..], &RESOURCES.map(|(key, _)| key)].concat())?;
    let mut acl =
        Acl::allow(node.require("principal")?.name()?, AclOperation::All, resource(node)?);
    acl.host = node.optional("host", Node::name)?.unwrap_or(acl.host);
    if let Some(permission) = node.get("permission") {
        acl.permission =
            permission.choice("permission", [AclPermission::Allow, AclPermission::Deny])?;
    }
    slips::parse(&acl).map_err(|reason| mistake(node.line_of("principal"), reason))?;
    let acls = some(node.require("operations")?)?.iter().map(|operation| {
        let known = (0..i8::MAX).filter(|code| wire::Operation::from_code(*code).is_some());
        acl.operation = operation.choice("operation", known.map(AclOperation::from_code))?;
        Ok(acl.clone())
    });
    Ok(At { line: node.line, value: acls.collect::<Checked<_>>()? })
}

fn resource(node: &Node) -> Checked<AclResource> {
    let mut named = RESOURCES.iter().filter_map(|(key, kind)| Some((node.get(key)?, *kind)));
    let resource = match (named.next(), named.next()) {
        (Some((flag, AclResourceType::Cluster)), None) if flag.flag()? => AclResource::cluster(),
        (Some((name, kind)), None) if kind != AclResourceType::Cluster => {
            AclResource::new(kind, name.name()?)
        }
        _ => {
            return Err(node.wrong(
                "an ACL needs exactly one of topic, group, transactional_id and cluster = true",
            ));
        }
    };
    let patterns = [AclPattern::Literal, AclPattern::Prefixed];
    let pattern = node.optional("pattern", |it| it.choice("pattern", patterns))?;
    Ok(resource.with_pattern(pattern.unwrap_or(AclPattern::Literal)))
}

pub(super) fn quota(node: &Node) -> Checked<Quota> {
    node.allow(&[&ENTITIES[..], &LIMITS].concat())?;
    let (mut entity, mut limits) = (QuotaEntity::default(), BTreeMap::new());
    for (key, field) in node.fields()? {
        if ENTITIES.contains(&key.as_str()) {
            let name = Some(field.name()?).filter(|name| name != DEFAULT_ENTITY);
            entity.0.insert(key.replace('_', "-"), name);
            continue;
        }
        let value = config_value(key, field)?.parse().ok();
        let value = value.filter(|limit: &f64| limit.is_finite() && *limit > 0.0);
        let value = value.ok_or_else(|| field.wrong(format!("{key} must be a number above 0")))?;
        limits.insert(key.clone(), At { line: field.line, value });
    }
    if entity.0.is_empty() || limits.is_empty() {
        return Err(node.wrong("a quota needs a user, client_id or ip, and at least one limit"));
    }
    Ok(Quota { line: node.line, entity, limits })
}
