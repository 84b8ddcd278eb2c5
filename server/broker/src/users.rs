//! Changes SCRAM credentials for a caller on either port, and audits each change.
//!
//! Not here: the check for Alter on the cluster, which comes before a request is looked at.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::Broker;
use super::access::Access;
use super::topics::Refusal;
use jangbu_base::security::scram::{Mechanism, Users};
use jangbu_boxed::boxed;
use jangbu_controller::{CredentialChange, Data};

const NAME_BYTES_MAX: usize = 255;

/// Checks the name of a user that is given a credential.
pub fn check_name(name: &str) -> Result<(), Refusal> {
    let message = match name.len() {
        0 => "Username must not be empty".to_owned(),
        1..=NAME_BYTES_MAX => return Ok(()),
        _ => format!("Username must be at most {NAME_BYTES_MAX} bytes"),
    };
    Err(Refusal::new(ResponseError::UnacceptableCredential, message))
}

/// The users to validate a change against, including every change that any broker has acknowledged. Must precede [`alter`].
#[boxed]
pub async fn current(broker: &Broker) -> Result<Arc<Users>, Refusal> {
    broker.controller.linearize().await.map_err(jangbu_controller::Error::from)?;
    let has_users = !broker.controller.image().users.is_empty();
    // It is stored only in a cluster without users, so a user created before it would lock the operator out.
    if !has_users && let Some((name, user)) = broker.security.sasl.bootstrap() {
        broker.controller.bootstrap_user(name, user).await?;
    }
    Ok(Arc::clone(&broker.controller.image().users))
}

/// The administrators, if deleting these credentials would leave none of them. [`last_administrator`] is their refusal.
pub fn endangered(broker: &Broker, deletions: &BTreeSet<(&str, i8)>) -> BTreeSet<String> {
    endangered_in(broker, &broker.controller.image(), deletions)
}

fn endangered_in(
    broker: &Broker,
    Data { users, acls, .. }: &Data,
    deletions: &BTreeSet<(&str, i8)>,
) -> BTreeSet<String> {
    if deletions.is_empty() || !broker.security.authorizer.is_enabled() {
        return BTreeSet::new();
    }
    let is_deleted = |name: &String| {
        users.get(name).is_some_and(|user| {
            let mut held = Mechanism::ALL.into_iter().filter(|it| user.credential(*it).is_some());
            held.all(|mechanism| deletions.contains(&(name.as_str(), mechanism.code())))
        })
    };
    let administrators = broker.security.administrators(users, acls);
    if administrators.iter().all(is_deleted) { administrators } else { BTreeSet::new() }
}

/// Why one of the [`endangered`] users is not deleted.
pub fn last_administrator() -> Refusal {
    let message = "the last administrator cannot be deleted; first allow another user Alter on \
                   the cluster, or name an existing user in --super-users";
    Refusal::new(ResponseError::PolicyViolation, message)
}

/// Stores all of `changes` or none. Refuses to delete the last administrator.
#[boxed]
pub async fn alter(
    broker: &Broker,
    access: &Access,
    changes: &[&CredentialChange],
) -> Result<(), Refusal> {
    if !changes.is_empty() {
        let deletions = changes.iter().filter(|it| it.credential.is_none());
        let deletions: BTreeSet<_> =
            deletions.map(|it| (it.user.as_str(), it.mechanism.code())).collect();
        let check = |image: &Data| match endangered_in(broker, image, &deletions).is_empty() {
            true => Ok(()),
            false => Err(last_administrator()),
        };
        let may_revoke = !deletions.is_empty() && broker.security.authorizer.is_enabled();
        let submit = |guard| broker.controller.alter_credentials(changes, guard);
        super::acls::guarded(broker, may_revoke, check, submit).await?;
    }
    for CredentialChange { user, mechanism, credential } in changes.iter().copied() {
        let action = if credential.is_some() { "set_credential" } else { "delete_credential" };
        access.changed(action, user, mechanism.name());
    }
    Ok(())
}
