//! Creates and deletes ACLs for a caller on either port, and audits each change.
//!
//! Not here: the check for Alter on the cluster, which comes before a request is looked at.

use kafka_protocol::ResponseError;

use super::Broker;
use super::access::Access;
use super::topics::{Refusal, mirror};
use jangbu_base::security::acl::{Acl, AclSet, Permission, ResourceType};
use jangbu_boxed::boxed;
use jangbu_controller::{Data, Error};

/// Of concurrent changes, one succeeds in each attempt.
const ATTEMPTS_MAX: usize = 256;

/// Refuses the ACL APIs on a broker that would not enforce the ACLs, as Kafka does.
pub fn check_enabled(access: &Access) -> Result<(), Refusal> {
    if access.is_enforced() {
        return Ok(());
    }
    let message = "No Authorizer is configured on the broker; start it with --authorize";
    Err(Refusal::new(ResponseError::SecurityDisabled, message))
}

/// Refuses a new Deny that matches nobody. As in Kafka, such an Allow passes, since it exposes nothing.
pub fn validate(broker: &Broker, acl: &Acl) -> Result<(), Refusal> {
    let is_new = || !broker.controller.image().acls.contains(acl);
    match acl.defect() {
        Some(defect) if acl.permission == Permission::Deny && is_new() => {
            Err(Refusal::new(ResponseError::InvalidRequest, defect))
        }
        _ => Ok(()),
    }
}

/// Validates and stores all of `acls`, or none.
#[boxed]
pub async fn create(broker: &Broker, access: &Access, acls: &[&Acl]) -> Result<(), Refusal> {
    acls.iter().try_for_each(|acl| validate(broker, acl))?;
    mirror::check_grants(broker, acls)?;
    store(broker, access, acls).await
}

#[boxed]
pub(crate) async fn store(broker: &Broker, access: &Access, acls: &[&Acl]) -> Result<(), Refusal> {
    if !acls.is_empty() {
        // A first Allow also ends `allow.everyone.if.no.acl.found`.
        let may_revoke = acls.iter().any(|acl| is_on_cluster(acl));
        let check = |image: &Data| keep_administrator(broker, image, acls, AclSet::insert);
        guarded(broker, may_revoke, check, |guard| broker.controller.create_acls(acls, guard))
            .await?;
    }
    audit(access, "create_acl", acls);
    Ok(())
}

/// Deletes all of `acls` or none.
#[boxed]
pub async fn delete(broker: &Broker, access: &Access, acls: &[&Acl]) -> Result<(), Refusal> {
    mirror::check_removal(broker, acls)?;
    if !acls.is_empty() {
        let may_revoke = acls.iter().any(|acl| is_on_cluster(acl));
        let check =
            |image: &Data| keep_administrator(broker, image, acls, |set, acl| set.remove(&acl));
        guarded(broker, may_revoke, check, |guard| broker.controller.delete_acls(acls, guard))
            .await?;
    }
    audit(access, "delete_acl", acls);
    Ok(())
}

/// Submits a change. One that `may_revoke` an administrator's rights applies only to the users and ACLs that `check` has passed.
pub(crate) async fn guarded<F: Future<Output = Result<(), Error>>>(
    broker: &Broker,
    may_revoke: bool,
    check: impl Fn(&Data) -> Result<(), Refusal>,
    submit: impl Fn(Option<u64>) -> F,
) -> Result<(), Refusal> {
    if !may_revoke {
        return Ok(submit(None).await?);
    }
    for _ in 0..ATTEMPTS_MAX {
        broker.controller.linearize().await.map_err(Error::from)?;
        let guard = {
            let image = broker.controller.image();
            check(&image)?;
            image.access_guard()
        };
        match submit(Some(guard)).await {
            Err(Error::Stale) => {}
            submitted => return Ok(submitted?),
        }
    }
    Err(Refusal::new(
        ResponseError::RequestTimedOut,
        "too many concurrent changes of users and ACLs; retry",
    ))
}

fn is_on_cluster(acl: &Acl) -> bool {
    acl.resource_type == ResourceType::Cluster
}

/// Refuses a change after which no principal could log in and undo it.
fn keep_administrator(
    broker: &Broker,
    image: &Data,
    acls: &[&Acl],
    change: fn(&mut AclSet, Acl) -> bool,
) -> Result<(), Refusal> {
    let mut set: AclSet = image.acls.iter().filter(|acl| is_on_cluster(acl)).cloned().collect();
    let has_one = |set: &AclSet| !broker.security.administrators(&image.users, set).is_empty();
    let had_one = has_one(&set);
    acls.iter().for_each(|acl| _ = change(&mut set, (*acl).clone()));
    if has_one(&set) || !had_one {
        return Ok(());
    }
    let message = "the change would remove the last administrator; first allow another user Alter \
                   on the cluster, or name an existing user in --super-users";
    Err(Refusal::new(ResponseError::PolicyViolation, message))
}

fn audit(access: &Access, action: &'static str, acls: &[&Acl]) {
    for acl in acls {
        access.changed(action, &acl.name, &acl.to_string());
    }
}
