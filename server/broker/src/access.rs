//! What one caller may do: the node's authorizer applied to the cluster's ACLs and users.
//!
//! An [`Access`] is a snapshot. Take one per request, and a new one after waiting for records, so that revoking an ACL takes effect.
//!
//! Not here: the ACL model (`security/acl.rs`), what each API needs (`server/kafka/src/dispatch.rs`).

use std::fmt;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::Broker;
use jangbu_base::security::Security;
use jangbu_base::security::acl::{AclSet, Operation, Resource};
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_base::security::scram::Users;
use jangbu_controller::Topic;

/// The permissions of one caller at one moment.
#[derive(Clone)]
pub struct Access {
    caller: Caller,
    security: Arc<Security>,
    /// `None` if everything is allowed: authorization is off, or the caller is a super user.
    acls: Option<Arc<AclSet>>,
}

impl fmt::Debug for Access {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Access").field("caller", &self.caller).finish_non_exhaustive()
    }
}

impl Broker {
    /// The current permissions of `caller`. Locks the metadata image, so it must not be called while that is held.
    pub fn access(&self, caller: &Caller) -> Access {
        let security = Arc::clone(&self.security);
        let acls = if security.authorizer.is_enabled() {
            let image = self.controller.image();
            let is_super = is_super_user(&security, &image.users, &caller.principal);
            (!is_super).then(|| Arc::clone(&image.acls))
        } else {
            None
        };
        Access { caller: caller.clone(), security, acls }
    }

    /// New permissions for the caller of `access`, if they may have changed since.
    pub fn access_if_changed(&self, access: &Access) -> Option<Access> {
        let current = access.is_enforced().then(|| self.access(&access.caller))?;
        let address = |access: &Access| access.acls.as_ref().map(Arc::as_ptr);
        (address(&current) != address(access)).then_some(current)
    }

    /// The topic of this name, for an operation on it.
    ///
    /// # Errors
    /// TOPIC_AUTHORIZATION_FAILED whether or not the topic exists; otherwise UNKNOWN_TOPIC_OR_PARTITION.
    pub fn authorized_topic(
        &self,
        access: &Access,
        operation: Operation,
        name: &str,
    ) -> Result<Arc<Topic>, ResponseError> {
        access.check(operation, Resource::Topic(name))?;
        self.topic(name).ok_or(ResponseError::UnknownTopicOrPartition)
    }

    /// The topic with this id, for an operation on it. As in Kafka, whether an id exists is not a secret.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_ID, TOPIC_AUTHORIZATION_FAILED.
    pub fn authorized_topic_by_id(
        &self,
        access: &Access,
        operation: Operation,
        id: Uuid,
    ) -> Result<Arc<Topic>, ResponseError> {
        let topic = self.topic_by_id(id).ok_or(ResponseError::UnknownTopicId)?;
        access.check(operation, Resource::Topic(&topic.name))?;
        Ok(topic)
    }
}

/// Whether the node's settings name `principal` as a super user, or it is the bootstrap user, stored or not yet.
fn is_super_user(security: &Security, users: &Users, principal: &Principal) -> bool {
    let is_bootstrap_user = || {
        if users.is_empty() {
            security.sasl.bootstrap().is_some_and(|(name, _)| name == principal.name())
        } else {
            users.get(principal.name()).is_some_and(|user| user.is_super)
        }
    };
    security.authorizer.is_super_user(principal)
        || (!principal.is_anonymous() && is_bootstrap_user())
}

impl Access {
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Whether the node enforces ACLs.
    pub fn is_enforced(&self) -> bool {
        self.security.authorizer.is_enabled()
    }

    /// Whether every check passes, so that work needed only for checks can be skipped.
    pub fn is_unrestricted(&self) -> bool {
        self.acls.is_none()
    }

    /// Authorizes an operation that the caller asked for, and audits a denial.
    ///
    /// # Errors
    /// The authorization error of the resource's type.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ResponseError> {
        if self.allows(operation, resource) {
            return Ok(());
        }
        self.security.audit.denied(&self.caller, operation, resource);
        Err(resource.error())
    }

    /// Like [`Self::check`] but not audited: for filtering lists, and for the first of two alternatives.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let authorizer = &self.security.authorizer;
        self.acls
            .as_ref()
            .is_none_or(|acls| authorizer.allows(acls, &self.caller, operation, resource))
    }

    /// Whether the operation is allowed on at least one topic name. Not audited.
    pub fn allows_any_topic(&self, operation: Operation) -> bool {
        let authorizer = &self.security.authorizer;
        self.acls
            .as_ref()
            .is_none_or(|acls| authorizer.allows_any_topic(acls, &self.caller, operation))
    }

    /// The allowed operations as the bit field of `authorized_operations` (KIP-430).
    pub fn operations(&self, resource: Resource<'_>) -> i32 {
        let allowed =
            resource.operations().iter().filter(|operation| self.allows(**operation, resource));
        allowed.fold(0, |bits, operation| bits | (1 << operation.code()))
    }

    /// Audits a change that the caller made. `detail` must not contain a secret.
    pub fn changed(&self, action: &'static str, resource: &str, detail: &str) {
        self.security.audit.changed(&self.caller, action, resource, detail);
    }
}
