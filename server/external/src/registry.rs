//! Finds the schema registry that a cluster's brokers serve.
//!
//! Invariant: a URL that was discovered is used only once it has shown the brokers' cluster id (`registry/identity.rs`).

pub mod identity;

use std::time::Duration;

use anyhow::{Context, bail};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use jangbu_boxed::boxed;
use jangbu_client_core::schema::{Registry, RegistryConfig};
use jangbu_client_core::{Broker, Client, ConfigResource, Security, SecurityFailure};

use self::identity::{Candidate, Trust};
use crate::separate::with_schemes;

/// The read-only broker config with the URL of the broker's own registry.
const URL_CONFIG: &str = "jangbu.schema.registry.url";
/// The brokers that are asked for it.
const BROKERS_MAX: usize = 5;
/// How long the other brokers may take once one has responded. Their URLs are only for failover.
const GRACE: Duration = Duration::from_millis(200);

/// The brokers have no registry of their own, as Kafka's do not.
#[derive(Debug, thiserror::Error)]
#[error("the brokers do not serve one")]
pub struct NotServed;

/// A client for the registry at `urls`, or else for the one that the brokers of `client` serve. `None` only if they serve
/// none. `flag` is how the user can give `urls`.
///
/// # Errors
/// If the URL or the credentials are invalid, the brokers are unreachable, or they advertise a registry that is unreachable
/// or another cluster's.
pub fn of_cluster<'a>(
    client: &'a Client,
    urls: Option<&'a str>,
    security: &'a Security,
    flag: &'a str,
) -> BoxFuture<'a, anyhow::Result<Option<Registry>>> {
    Box::pin(async move {
        let urls = match urls {
            Some(urls) => with_schemes(urls, security.uses_tls()),
            None => match discover(client, &[], security).await {
                Err(error) if error.is::<NotServed>() => return Ok(None),
                urls => urls.with_context(|| {
                    format!("cannot find the schema registry; specify its URL with {flag}")
                })?,
            },
        };
        Ok(Some(Registry::with_security(RegistryConfig::for_urls(&urls), security.clone())?))
    })
}

/// Whether the brokers respond, and advertise no registry.
#[boxed]
pub async fn is_not_served(client: &Client, brokers: &[Broker]) -> bool {
    advertised(client, brokers).await.is_err_and(|it| it.is::<NotServed>())
}

/// The URLs at which the brokers' own registry responds. `http` has the cluster's HTTP addresses, which also serve a user
/// who may not read broker configs.
#[boxed]
pub async fn discover(
    client: &Client,
    http: &[String],
    security: &Security,
) -> anyhow::Result<String> {
    let is_denied = |error: &anyhow::Error| {
        let failure = error.downcast_ref().and_then(jangbu_client_core::Error::security_failure);
        failure == Some(SecurityFailure::Authorization)
    };
    let cluster = client.describe_cluster().await?;
    let found = match advertised(client, &cluster.brokers).await {
        Ok(all) => {
            let mut candidates = Vec::new();
            for (node, (broker, url)) in all.iter().enumerate() {
                candidates.extend(Candidate::advertised(node, url, &broker.address).await);
            }
            identity::select(candidates, &cluster.cluster_id, security).await
        }
        Err(error) if is_denied(&error) => Err(error),
        Err(error) => return Err(error),
    };
    if found.is_ok() || http.is_empty() {
        return found;
    }
    let urls = http.iter().map(|http| format!("{}/registry", http.trim_end_matches('/')));
    let urls = with_schemes(&Vec::from_iter(urls).join(","), security.uses_tls());
    identity::select(Candidate::each(&urls, Trust::Named), &cluster.cluster_id, security).await
}

/// The URL that each broker advertises.
async fn advertised<'a>(
    client: &Client,
    brokers: &'a [Broker],
) -> anyhow::Result<Vec<(&'a Broker, String)>> {
    let mut responses = FuturesUnordered::new();
    for broker in brokers.iter().take(BROKERS_MAX) {
        responses.push(async move {
            (broker, client.configs(&ConfigResource::Broker(broker.id)).await)
        });
    }
    let (mut urls, mut failure) = (Vec::new(), None);
    loop {
        let patience = if urls.is_empty() { Duration::MAX } else { GRACE };
        match tokio::time::timeout(patience, responses.next()).await {
            Ok(Some((broker, Ok(configs)))) => {
                let url = configs
                    .into_iter()
                    .find(|config| config.name == URL_CONFIG && config.is_read_only);
                let url = url.and_then(|config| config.value).filter(|url| !url.is_empty());
                urls.extend(url.map(|url| (broker, url)));
            }
            Ok(Some((_, Err(error)))) => failure = Some(error),
            Ok(None) | Err(_) => break,
        }
    }
    match failure {
        _ if !urls.is_empty() => Ok(urls),
        Some(error) => Err(error.into()),
        None if brokers.is_empty() => bail!("the cluster lists no brokers; retry"),
        None => bail!(NotServed),
    }
}
