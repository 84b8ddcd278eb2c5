//! The audit event of a config change.

use super::Wish;
use jangbu_base::config::kafka::{self as configs, Change, Edit};
use jangbu_broker::access::Access;
use jangbu_broker::configs::{
    RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC, audit_entry,
};

/// Records a change that has been applied.
pub(super) fn record(access: &Access, wish: &Wish<'_>) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_broker::configs::RESOURCE_BROKER;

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
