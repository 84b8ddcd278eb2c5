//! The resources that have configs: their authorization, and how audit events show their values.
//!
//! The configs of a topic or a group belong to that resource; those of brokers and client metrics belong to the cluster.
//!
//! Invariant: an audit event shows a value only if its config is known not to be sensitive.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;

use crate::Broker;
use crate::access::Access;
use crate::topics::Refusal;
use jangbu_base::config::kafka as configs;
use jangbu_base::security::acl::{Operation, Resource};

/// Kafka's `ConfigResource.Type`.
pub const RESOURCE_TOPIC: i8 = 2;
pub const RESOURCE_BROKER: i8 = 4;
/// A broker's loggers. Nothing has such configs here.
pub const RESOURCE_LOGGER: i8 = 8;
pub const RESOURCE_CLIENT_METRICS: i8 = 16;
pub const RESOURCE_GROUP: i8 = 32;

/// Checks `operation` on the resource that has these configs. An unknown resource type is left to the caller to refuse.
///
/// # Errors
/// The authorization error of the topic, the group or the cluster.
pub fn authorize(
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

/// Checks what a change of a topic's configs does to its tiering.
///
/// # Errors
/// INVALID_CONFIG.
pub fn check_tiering(
    broker: &Broker,
    topic: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let turns_on = configs::check_tiering(before, after, broker.controller.image().own_configs());
    let text = match turns_on {
        Err(invalid) => invalid.to_string(),
        Ok(true) if broker.store.is_none() => {
            "Tiered Storage functionality is disabled in the broker: remote.storage.enable needs \
             every node to be started with --object-store"
                .to_owned()
        }
        Ok(true) if crate::topics::is_internal(topic) => {
            format!("remote.storage.enable cannot be set on the internal topic {topic}")
        }
        Ok(_) => return Ok(()),
    };
    Err(Refusal::new(ResponseError::InvalidConfig, text))
}

/// One config in an audit event.
pub fn audit_entry(resource_type: i8, name: &str, value: Option<&str>) -> String {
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
