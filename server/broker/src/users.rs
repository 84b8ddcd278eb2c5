//! Changes SCRAM credentials for a caller on either port, and audits each change.
//!
//! Not here: the check for Alter on the cluster, which comes before a request is looked at.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::Broker;
use super::access::Access;
use super::topics::Refusal;
use jangbu_base::security::scram::Users;
use jangbu_controller::CredentialChange;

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
pub async fn current(broker: &Broker) -> Result<Arc<Users>, Refusal> {
    broker.controller.linearize().await.map_err(jangbu_controller::Error::from)?;
    let has_users = !broker.controller.image().users.is_empty();
    // It is stored only in a cluster without users, so a user created before it would lock the operator out.
    if !has_users && let Some((name, user)) = broker.security.sasl.bootstrap() {
        broker.controller.bootstrap_user(name, user).await?;
    }
    Ok(Arc::clone(&broker.controller.image().users))
}

/// Stores all of `changes` or none.
pub async fn alter(
    broker: &Broker,
    access: &Access,
    changes: &[&CredentialChange],
) -> Result<(), Refusal> {
    if !changes.is_empty() {
        broker.controller.alter_credentials(changes).await?;
    }
    for CredentialChange { user, mechanism, credential } in changes.iter().copied() {
        let action = if credential.is_some() { "set_credential" } else { "delete_credential" };
        access.changed(action, user, mechanism.name());
    }
    Ok(())
}
