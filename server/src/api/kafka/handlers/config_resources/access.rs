//! Authorization and audit events of the config APIs.
//!
//! The configs of a topic or a group belong to that resource; those of brokers and client metrics belong to the cluster.
//!
//! Invariant: an audit event shows a value only if its config is known not to be sensitive.

use super::{
    RESOURCE_BROKER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_LOGGER, RESOURCE_TOPIC, Wish,
};
use crate::broker::access::Access;
use crate::broker::topics::Refusal;
use crate::config::kafka::{self as configs, Change, Edit};
use crate::security::acl::{Operation, Resource};

/// Checks `operation` on the resource that has these configs. An unknown resource type is left to the caller to refuse.
///
/// # Errors
/// The authorization error of the topic, the group or the cluster.
pub(in crate::api::kafka::handlers) fn authorize(
    access: &Access,
    operation: Operation,
    resource_type: i8,
    name: &str,
) -> Result<(), Refusal> {
    let resource = match resource_type {
        RESOURCE_TOPIC => Resource::Topic(name),
        RESOURCE_GROUP => Resource::Group(name),
        RESOURCE_BROKER | RESOURCE_LOGGER | RESOURCE_CLIENT_METRICS => Resource::Cluster,
        _ => return Ok(()),
    };
    access.check(operation, resource).map_err(Refusal::denied)
}

/// Records a change that has been applied.
pub(super) fn audit(access: &Access, wish: &Wish<'_>) {
    let action = match wish.resource_type {
        RESOURCE_TOPIC => "alter_topic_configs",
        RESOURCE_GROUP => "alter_group_configs",
        RESOURCE_CLIENT_METRICS => "alter_client_metrics",
        _ => "alter_broker_configs",
    };
    let name = if wish.name.is_empty() { "<default>" } else { wish.name };
    access.changed(action, name, &detail(wish));
}

fn detail(wish: &Wish<'_>) -> String {
    let entry = |name: &str, value: Option<&str>| audit_entry(wish.resource_type, name, value);
    match &wish.change {
        Change::Replace(pairs) => {
            let entries: Vec<String> =
                pairs.iter().map(|(name, value)| entry(name, *value)).collect();
            format!("replace all with [{}]", entries.join(", "))
        }
        Change::Edit(edits) => {
            let edit = |edit: &Edit<'_>| match configs::Operation::from_code(edit.operation) {
                Some(configs::Operation::Set) => format!("set {}", entry(edit.name, edit.value)),
                Some(configs::Operation::Append) => {
                    format!("append {}", entry(edit.name, edit.value))
                }
                Some(configs::Operation::Subtract) => {
                    format!("subtract {}", entry(edit.name, edit.value))
                }
                Some(configs::Operation::Delete) | None => format!("delete {}", edit.name),
            };
            edits.iter().map(edit).collect::<Vec<_>>().join(", ")
        }
    }
}

/// One config in an audit event.
pub(in crate::api::kafka::handlers) fn audit_entry(
    resource_type: i8,
    name: &str,
    value: Option<&str>,
) -> String {
    let is_public = match resource_type {
        RESOURCE_TOPIC => configs::topic_config(name).is_some_and(|def| !def.sensitive),
        RESOURCE_BROKER => configs::broker_config(name).is_some_and(|def| !def.sensitive),
        // These have no passwords, and a change with an unknown name is refused.
        RESOURCE_GROUP | RESOURCE_CLIENT_METRICS => true,
        _ => false,
    };
    match value {
        Some(value) if is_public => format!("{name}={value}"),
        Some(_) => format!("{name}=[hidden]"),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_events_hide_sensitive_and_unknown_values() {
        let edit = |name, operation| Edit { name, operation, value: Some("7") };
        let edits = vec![
            edit("log.retention.ms", 0),
            edit("ssl.key.password", 0),
            edit("listener.name.a.plain.sasl.jaas.config", 2),
            edit("ssl.keystore.password", 1),
        ];
        let wish = |change| Wish { resource_type: RESOURCE_BROKER, name: "", change };
        assert_eq!(
            detail(&wish(Change::Edit(edits))),
            "set log.retention.ms=7, set ssl.key.password=[hidden], \
             append listener.name.a.plain.sasl.jaas.config=[hidden], delete ssl.keystore.password"
        );
        let pairs = vec![("ssl.key.password", Some("7")), ("log.retention.ms", None)];
        assert_eq!(
            detail(&wish(Change::Replace(pairs))),
            "replace all with [ssl.key.password=[hidden], log.retention.ms]"
        );
    }
}
