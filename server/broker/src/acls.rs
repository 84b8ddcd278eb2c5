//! Creates and deletes ACLs for a caller on either port, and audits each change.
//!
//! Not here: the check for Alter on the cluster, which comes before a request is looked at.

use kafka_protocol::ResponseError;

use super::Broker;
use super::access::Access;
use super::topics::Refusal;
use jangbu_base::security::acl::Acl;
use jangbu_boxed::boxed;

/// Refuses the ACL APIs on a broker that would not enforce the ACLs, as Kafka does.
pub fn check_enabled(access: &Access) -> Result<(), Refusal> {
    if access.is_enforced() {
        return Ok(());
    }
    let message = "No Authorizer is configured on the broker; start it with --authorize";
    Err(Refusal::new(ResponseError::SecurityDisabled, message))
}

/// Stores all of `acls` or none.
#[boxed]
pub async fn create(broker: &Broker, access: &Access, acls: &[&Acl]) -> Result<(), Refusal> {
    if !acls.is_empty() {
        broker.controller.create_acls(acls).await?;
    }
    audit(access, "create_acl", acls);
    Ok(())
}

/// Deletes all of `acls` or none.
#[boxed]
pub async fn delete(broker: &Broker, access: &Access, acls: &[&Acl]) -> Result<(), Refusal> {
    if !acls.is_empty() {
        broker.controller.delete_acls(acls).await?;
    }
    audit(access, "delete_acl", acls);
    Ok(())
}

fn audit(access: &Access, action: &'static str, acls: &[&Acl]) {
    for acl in acls {
        access.changed(action, &acl.name, &acl.to_string());
    }
}
