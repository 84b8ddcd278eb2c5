//! Connects the schema resolver of `server/external` to the registry that the flags name.

use jangbu_cli::{Brokers, RegistryArgs};
use jangbu_connection::registry::client;
use jangbu_external::resolver::Resolver;

/// A resolver for the registry that [`client`] finds.
///
/// # Errors
/// Those of [`client`].
pub(crate) async fn connect(args: &RegistryArgs, brokers: &Brokers) -> anyhow::Result<Resolver> {
    Ok(Resolver::new(client(args, brokers).await?))
}
