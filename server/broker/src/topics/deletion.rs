//! Deletes a topic, for both ports. Needs Delete on the cluster or on the topic.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::Broker;
use crate::access::Access;
use crate::error_codes::controller_code;
use crate::topics::quota::MutationQuota;
use crate::topics::{Refusal, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_controller::Topic;

/// Delete on the cluster grants Describe and Delete on every topic for a deletion.
fn may_delete_all(access: &Access) -> bool {
    access.allows(Operation::Delete, Resource::Cluster)
}

/// Whether the caller may learn that the topic exists. Not audited.
pub fn may_describe(access: &Access, name: &str) -> bool {
    may_delete_all(access) || access.allows(Operation::Describe, Resource::Topic(name))
}

/// # Errors
/// TOPIC_AUTHORIZATION_FAILED.
pub fn authorize(access: &Access, operation: Operation, name: &str) -> Result<(), ResponseError> {
    if may_delete_all(access) { Ok(()) } else { access.check(operation, Resource::Topic(name)) }
}

/// The topic of this name, if it exists.
///
/// # Errors
/// TOPIC_AUTHORIZATION_FAILED without Describe, whether or not it exists.
pub fn find(
    broker: &Broker,
    access: &Access,
    name: &str,
) -> Result<Option<Arc<Topic>>, ResponseError> {
    if may_describe(access, name) {
        return Ok(broker.topic(name));
    }
    // The audit event names Delete unless only Describe is denied.
    authorize(access, Operation::Delete, name)?;
    authorize(access, Operation::Describe, name)?;
    Err(ResponseError::TopicAuthorizationFailed)
}

/// Deletes and audits a topic for which [`authorize`] has allowed Delete.
///
/// # Errors
/// TOPIC_DELETION_DISABLED, POLICY_VIOLATION for a protected topic, THROTTLING_QUOTA_EXCEEDED, or the controller's error.
#[boxed]
pub async fn delete(
    broker: &Broker,
    access: &Access,
    topic: &Topic,
    quota: &mut MutationQuota<'_>,
) -> Result<(), Refusal> {
    if !broker.config.delete_topic_enable {
        let text = "topic deletion is disabled by the node setting delete_topic_enable";
        return Err(Refusal::new(ResponseError::TopicDeletionDisabled, text));
    }
    let protected = match topic.name.as_str() {
        SCHEMAS_TOPIC => Some("this topic stores the schema registry and cannot be deleted"),
        TRANSACTIONS_TOPIC => Some("this topic stores transaction state and cannot be deleted"),
        _ => None,
    };
    if let Some(text) = protected {
        return Err(Refusal::new(ResponseError::PolicyViolation, text));
    }
    quota.charge(topic.partitions.len())?;
    if let Err(error) = broker.controller.delete_topic(topic.id, broker.last_term_of(topic)).await {
        let code = controller_code(&error);
        return Err(Refusal::new(code, code.to_string()));
    }
    access.changed("delete_topic", &topic.name, "");
    Ok(())
}
