//! How a command reaches a cluster: named clusters, credentials, and the clients of brokers and registries.
//!
//! Each asynchronous function returns a boxed future, so that its code is compiled only here.

pub mod clusters;
pub mod registry;

use futures_util::future::BoxFuture;
use jangbu_cli::Brokers;
use jangbu_client::{Client, ClusterHealth, Config};

/// Connects as every client command does.
pub fn connect(brokers: &Brokers) -> BoxFuture<'_, anyhow::Result<Client>> {
    connect_with(brokers, &|config| config)
}

/// As [`connect`], with changes to the client's configuration.
pub fn connect_with<'a>(
    brokers: &'a Brokers,
    change: &'a (dyn Fn(Config) -> Config + Sync),
) -> BoxFuture<'a, anyhow::Result<Client>> {
    Box::pin(async move {
        let cluster = clusters::meant(brokers)?;
        let config = change(Config::for_brokers(&cluster.brokers).with_client_id("jangbu"));
        Ok(Client::connect_with(config, cluster.security()?).await?)
    })
}

/// The health of the cluster, for a command that can do without it: `None` if no broker reports it.
pub fn health(brokers: &Brokers) -> BoxFuture<'_, Option<ClusterHealth>> {
    Box::pin(async move {
        let cluster = clusters::meant(brokers).ok()?;
        let config = Config::for_brokers(&cluster.brokers).with_client_id("jangbu");
        ClusterHealth::fetch_with(&config, &cluster.security().ok()?).await.ok()
    })
}
