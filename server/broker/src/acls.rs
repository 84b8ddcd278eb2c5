//! Creates and deletes ACLs for a caller on either port, and audits each change.
//!
//! Not here: the check for Alter on the cluster, which comes before a request is looked at.

use kafka_protocol::ResponseError;

use super::Broker;
use super::access::Access;
use super::topics::Refusal;
use jangbu_base::security::acl::{Acl, AclSet, ResourceType};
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
        keep_administrator(broker, acls, AclSet::insert).await?;
        broker.controller.create_acls(acls).await?;
    }
    audit(access, "create_acl", acls);
    Ok(())
}

/// Deletes all of `acls` or none.
#[boxed]
pub async fn delete(broker: &Broker, access: &Access, acls: &[&Acl]) -> Result<(), Refusal> {
    if !acls.is_empty() {
        keep_administrator(broker, acls, |set, acl| set.remove(&acl)).await?;
        broker.controller.delete_acls(acls).await?;
    }
    audit(access, "delete_acl", acls);
    Ok(())
}

/// Refuses a change after which no principal could log in and undo it.
async fn keep_administrator(
    broker: &Broker,
    acls: &[&Acl],
    change: fn(&mut AclSet, Acl) -> bool,
) -> Result<(), Refusal> {
    let is_on_cluster = |acl: &&Acl| acl.resource_type == ResourceType::Cluster;
    if !acls.iter().any(is_on_cluster) {
        return Ok(());
    }
    broker.controller.linearize().await.map_err(jangbu_controller::Error::from)?;
    let image = broker.controller.image();
    let mut set: AclSet = image.acls.iter().filter(is_on_cluster).cloned().collect();
    let has_one = |set: &AclSet| !broker.security.administrators(&image.users, set).is_empty();
    let had_one = has_one(&set);
    acls.iter().for_each(|acl| _ = change(&mut set, (*acl).clone()));
    if has_one(&set) || !had_one {
        return Ok(());
    }
    let message = "the change would remove the last administrator; first allow another user Alter \
                   on the cluster, or name one in --super-users";
    Err(Refusal::new(ResponseError::PolicyViolation, message))
}

fn audit(access: &Access, action: &'static str, acls: &[&Acl]) {
    for acl in acls {
        access.changed(action, &acl.name, &acl.to_string());
    }
}
