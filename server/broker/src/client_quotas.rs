//! Changes of client quotas on either port: Kafka's checks and messages, and the audit event. The caller authorizes.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;

use crate::Broker;
use crate::access::Access;
use crate::topics::Refusal;
use jangbu_base::config::kafka::connections::parse_address;
use jangbu_base::resources::quotas::{Entity, Kind, Name, Table};
use jangbu_boxed::boxed;

/// Kafka's entity types.
pub const USER: &str = "user";
pub const CLIENT: &str = "client-id";
pub const IP: &str = "ip";

/// Names may have so many bytes: they are kept, and told in whole.
const NAME_BYTES_MAX: usize = 1_024;

/// An entity type and its name; `None` is the default.
pub type Part<'a> = (&'a str, Option<&'a str>);
/// The name of a quota and its limit; `None` removes it.
pub type Limit<'a> = (&'a str, Option<f64>);

/// Changes all of the `limits` of one entity, or none.
///
/// # Errors
/// INVALID_REQUEST, and those of the controller.
#[boxed]
pub async fn alter(
    broker: &Broker,
    access: &Access,
    parts: &[Part<'_>],
    limits: &[Limit<'_>],
    validate_only: bool,
) -> Result<(), Refusal> {
    let (entity, mut seen) = (entity(parts)?, BTreeSet::new());
    if let Some((key, _)) = limits.iter().find(|(key, _)| !seen.insert(*key)) {
        return Err(invalid(format!("Duplicate quota key {key:.100}")));
    }
    let mut changes = limits.iter().copied().map(change).collect::<Result<Vec<_>, _>>()?;
    let applies = |kind: &Kind| (*kind == Kind::Connection) == entity.ip.is_some();
    // Some tools remove every quota that they do not set.
    changes.retain(|(kind, limit)| applies(kind) || limit.is_some());
    if let Some((kind, _)) = changes.iter().find(|(kind, _)| !applies(kind)) {
        return Err(invalid(format!("Invalid configuration key {}", kind.key())));
    }
    if !validate_only {
        broker.controller.alter_quotas(&entity, &changes).await?;
        audit(access, parts, &changes);
        if changes.iter().any(|(_, limit)| limit.is_some()) {
            warn_of_literal_default(&entity);
        }
    }
    Ok(())
}

/// Logs the stored quotas that look like a default but are not.
pub fn warn_of_stored(quotas: &Table) {
    quotas.iter().for_each(|(entity, _)| warn_of_literal_default(entity));
}

/// Tools print the default entity as `<default>`, and people type that as a name.
fn warn_of_literal_default(entity: &Entity) {
    for (kind, name) in [(USER, &entity.user), (CLIENT, &entity.client)] {
        if let Some(Name::Is(name)) = name
            && name.eq_ignore_ascii_case("<default>")
        {
            jangbu_log::warn!(
                "a quota is set for the {kind} literally named {name}; it is not the default \
                 quota, which has no name (kafka-configs --entity-default)"
            );
        }
    }
}

fn audit(access: &Access, entity: &[Part<'_>], changes: &[(Kind, Option<f64>)]) {
    let part = |(kind, name): &Part<'_>| format!("{kind}={}", name.unwrap_or("<default>"));
    let change = |(kind, limit): &(Kind, Option<f64>)| match limit {
        Some(limit) => format!("set {}={limit}", kind.key()),
        None => format!("delete {}", kind.key()),
    };
    let entity: Vec<String> = entity.iter().map(part).collect();
    let changes: Vec<String> = changes.iter().map(change).collect();
    access.changed("alter_quotas", &entity.join(", "), &changes.join(", "));
}

/// What the quotas are set on.
///
/// # Errors
/// INVALID_REQUEST.
pub fn entity(parts: &[Part<'_>]) -> Result<Entity, Refusal> {
    let mut entity = Entity::default();
    for &(kind, name) in parts {
        let place = match kind {
            USER => &mut entity.user,
            CLIENT => &mut entity.client,
            IP => &mut entity.ip,
            other => return Err(invalid(format!("Unhandled client quota entity type: {other}"))),
        };
        let name = match name {
            None => Name::Default,
            Some("") => return Err(invalid(format!("Empty {kind} not supported"))),
            Some(name) if name.len() > NAME_BYTES_MAX => {
                return Err(invalid(format!(
                    "the {kind} name must be at most {NAME_BYTES_MAX} bytes"
                )));
            }
            Some(name) if kind == IP => match parse_address(name) {
                Some(address) => Name::Is(address.to_string()),
                None => return Err(invalid(format!("{name} is not a valid IP address"))),
            },
            Some(name) => Name::Is(name.to_owned()),
        };
        if place.replace(name).is_some() {
            return Err(invalid(format!("entity type {kind} appears more than once")));
        }
    }
    if entity.ip.is_some() && parts.len() > 1 {
        return Err(invalid("entity type ip cannot be combined with user or client-id".into()));
    }
    match entity == Entity::default() {
        true => Err(invalid("Invalid empty client quota entity".into())),
        false => Ok(entity),
    }
}

/// A quota, and its limit unless it is taken away.
fn change((key, limit): Limit<'_>) -> Result<(Kind, Option<f64>), Refusal> {
    let kind =
        Kind::of_key(key).ok_or_else(|| invalid(format!("Invalid configuration key {key}")))?;
    let Some(limit) = limit else { return Ok((kind, None)) };
    if !limit.is_finite() || limit <= 0.0 {
        return Err(invalid(format!("Quota {key} must be greater than 0")));
    }
    if !matches!(kind, Kind::Request | Kind::Mutation) && limit.fract() != 0.0 {
        return Err(invalid(format!("{key} cannot be a fractional value.")));
    }
    Ok((kind, Some(limit)))
}

fn invalid(text: String) -> Refusal {
    Refusal::new(ResponseError::InvalidRequest, text)
}

#[cfg(test)]
mod tests {
    use super::{Kind, NAME_BYTES_MAX, Name, change, entity};

    #[test]
    fn a_user_a_client_and_both_can_have_quotas_by_name_or_by_default() {
        let both = entity(&[("client-id", None), ("user", Some("u"))]).unwrap();
        assert_eq!((both.user, both.client), (Some(Name::Is("u".into())), Some(Name::Default)));
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        let cases = [
            vec![],
            vec![("ip", Some("192.0.2.0/24"))],
            vec![("ip", None), ("user", None)],
            vec![("group", Some("g"))],
            vec![("user", Some(""))],
            vec![("user", None), ("user", Some("u"))],
            vec![("user", Some(long.as_str()))],
        ];
        for parts in cases {
            assert_eq!(entity(&parts).unwrap_err().code.code(), 42, "{parts:?}");
        }
    }

    #[test]
    fn limits_are_above_nothing_and_those_of_bytes_are_whole() {
        let op = |key, value, remove: bool| change((key, (!remove).then_some(value)));
        assert_eq!(op("producer_byte_rate", 5.0, false).ok(), Some((Kind::Produce, Some(5.0))));
        assert_eq!(op("request_percentage", 0.5, false).ok(), Some((Kind::Request, Some(0.5))));
        assert_eq!(op("consumer_byte_rate", 0.0, true).ok(), Some((Kind::Fetch, None)));
        for (key, value) in [
            ("producer_byte_rate", 0.0),
            ("producer_byte_rate", 1.5),
            ("request_percentage", f64::NAN),
            ("request_percentage", f64::INFINITY),
            ("connection_creation_rate", 1.5),
            ("bytes", 1.0),
        ] {
            assert_eq!(op(key, value, false).unwrap_err().code.code(), 42, "{key} {value}");
        }
    }
}
