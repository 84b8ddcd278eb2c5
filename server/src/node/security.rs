//! Loads a node's security settings, and stores its bootstrap user.
//!
//! Invariant: the bootstrap user is retired before a client is served, if the cluster has users by then.

use std::sync::Arc;

use super::listeners;
use crate::node::error::Error;
use jangbu_base::config::Config;
use jangbu_base::config::security::ListenerConfig;
use jangbu_base::security::Security;
use jangbu_controller::Controller;

/// Checks the settings and reads the files that they name.
///
/// # Errors
/// [`Error::Start`].
pub(super) fn load(config: &Config) -> Result<(Arc<Security>, Vec<ListenerConfig>), Error> {
    let configs = config.listeners().map_err(Error::Start)?;
    config.validate_security(&configs).map_err(Error::Start)?;
    let open = config.open_ports(&configs).join(", ");
    if !open.is_empty() {
        jangbu_log::warn!(
            "open to other hosts without authentication: {open}; see `jangbu init --secure`"
        );
    }
    let listeners: Vec<_> = configs.iter().map(listeners::listener).collect();
    let security = Security::load(config.clone(), &listeners).map_err(Error::Start)?;
    Ok((Arc::new(security), configs))
}

/// Stores the bootstrap user if the cluster has no user or no administrator, and retires it once the cluster has users.
///
/// # Errors
/// Those of [`Controller::bootstrap_user`].
pub(super) async fn store_bootstrap_user(
    controller: &Controller,
    security: &Security,
) -> Result<(), jangbu_controller::Error> {
    let Some((name, user)) = security.sasl.bootstrap() else { return Ok(()) };
    let has_users = !controller.image().users.is_empty();
    if !has_users && controller.bootstrap_user(name, user).await? {
        jangbu_log::info!(user = ?name, "created the bootstrap user as a super user");
    } else if is_locked_out(controller, security).await? {
        controller.restore_user(name, user).await?;
        jangbu_log::warn!(user = ?name, "the cluster had no administrator; restored the bootstrap user");
    } else {
        jangbu_log::info!("the cluster has users; this node's bootstrap user setting is ignored");
    }
    security.sasl.retire_bootstrap();
    Ok(())
}

/// Whether nobody can manage users and ACLs. Asks the quorum only if the local metadata says so.
async fn is_locked_out(
    controller: &Controller,
    security: &Security,
) -> Result<bool, jangbu_controller::Error> {
    let has_none = || {
        let image = controller.image();
        security.authorizer.is_enabled()
            && security.administrators(&image.users, &image.acls).is_empty()
    };
    if !has_none() {
        return Ok(false);
    }
    controller.linearize().await?;
    Ok(has_none())
}
