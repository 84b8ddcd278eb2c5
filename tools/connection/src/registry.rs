//! The schema registry that a command uses: finding its URL and its credentials.
//!
//! Invariant: the brokers' login from a properties file goes to no other registry than their own.
//!
//! Not here: asking the brokers for it (`server/external/src/registry.rs`), and the commands (`tools/clusters/src/schema.rs`).

use std::path::Path;

use anyhow::Context;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use jangbu_cli::{Brokers, RegistryArgs};
use jangbu_client::schema::{Registry, RegistryConfig};
use jangbu_client::{Client, Security};
use jangbu_external::registry::identity::{self, Candidate, Trust};
use jangbu_external::registry::{discover, is_not_served, of_cluster};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::secret;

use crate::clusters;
use crate::clusters::named::Named;

/// A client for the registry of `--registry`, `JANGBU_REGISTRY` (unless `--cluster` is given), the named cluster or the
/// brokers, in that order. Only the last two get a named cluster's credentials.
///
/// # Errors
/// If the URL or the credentials are invalid, or the URL has to come from brokers that are unreachable, have none, or
/// advertise one that is unreachable or another cluster's.
pub fn client<'a>(
    args: &'a RegistryArgs,
    brokers: &'a Brokers,
) -> LocalBoxFuture<'a, anyhow::Result<Registry>> {
    Box::pin(find_client(args, brokers))
}

async fn find_client(args: &RegistryArgs, brokers: &Brokers) -> anyhow::Result<Registry> {
    let (urls, security) = match named(args, brokers)? {
        // Another kind of registry is usable while the brokers are down.
        Some(named) if !may_borrow(&named).await => (named.urls, named.security),
        Some(named) => match crate::connect(brokers).await {
            Ok(client) => lend(named, Some(&client)).await?,
            // The file does not say which cluster its login is for.
            Err(error) if error.is::<BadUsage>() => lend(named, None).await?,
            Err(error) => return Err(error),
        },
        None => {
            let found = async { discover_meant(&crate::connect(brokers).await?, brokers).await };
            found.await.context(
                "cannot find the schema registry (specify it with --registry URL, or `registry` in the named cluster)",
            )?
        }
    };
    Ok(Registry::with_security(RegistryConfig::for_urls(&urls), security)?)
}

/// As [`of_cluster`], for the side of a comparison that [`clusters::compared`] gave `security` for. `given` is from a flag.
///
/// # Errors
/// As [`client`].
pub fn of_compared<'a>(
    client: &'a Client,
    (name, config): (&'a str, Option<&'a Path>),
    given: Option<&'a str>,
    security: &'a Security,
) -> BoxFuture<'a, anyhow::Result<Option<Registry>>> {
    Box::pin(async move {
        let flag = "--source-registry or --target-registry";
        let Some(named) = clusters::compared_registry(name, config, given)? else {
            return of_cluster(client, None, security, flag).await;
        };
        let (urls, security) = lend(named, Some(client)).await?;
        of_cluster(client, Some(&urls), &security, flag).await
    })
}

/// The base URLs of the nodes of `client` that serve the registry of [`client`], and its credentials. If that registry is
/// not jangbu's, those that the brokers advertise. Each has shown the brokers' cluster id.
///
/// # Errors
/// As [`client`].
pub fn http_ports<'a>(
    client: &'a Client,
    args: &'a RegistryArgs,
    brokers: &'a Brokers,
) -> LocalBoxFuture<'a, anyhow::Result<(String, Security)>> {
    Box::pin(find_http_ports(client, args, brokers))
}

async fn find_http_ports(
    client: &Client,
    args: &RegistryArgs,
    brokers: &Brokers,
) -> anyhow::Result<(String, Security)> {
    let bases = |urls: &str| {
        let urls = urls.split(',').map(|url| url.trim_end_matches('/').strip_suffix("/registry"));
        urls.collect::<Option<Vec<_>>>().map(|bases| bases.join(","))
    };
    let (urls, security) = match named(args, brokers)?.filter(|it| bases(&it.urls).is_some()) {
        Some(named) => {
            let (urls, security) = lend(named, Some(client)).await?;
            let candidates = Candidate::each(&urls, Trust::Named);
            let cluster_id = client.describe_cluster().await?.cluster_id;
            (identity::select(candidates, &cluster_id, &security).await?, security)
        }
        None => discover_meant(client, brokers).await?,
    };
    Ok((bases(&urls).context("the advertised registry URL does not end in /registry")?, security))
}

/// The registry that a flag, a variable, the named cluster or a properties file names.
fn named(args: &RegistryArgs, brokers: &Brokers) -> anyhow::Result<Option<Named>> {
    let variable = secret::variable("JANGBU_REGISTRY").filter(|_| brokers.cluster.is_none());
    let config = brokers.security.command_config.as_deref();
    match (&args.registry, variable) {
        (Some(urls), _) => clusters::given_registry(urls, brokers, config).map(Some),
        (None, Some(urls)) => clusters::given_registry(&urls, brokers, None).map(Some),
        (None, None) => clusters::meant(brokers)?.named_registry(""),
    }
}

async fn may_borrow(named: &Named) -> bool {
    named.lent.is_some()
        && identity::nodes_among(&named.urls, None, &named.security).await.is_some()
}

/// The URLs and credentials of a named registry: with the brokers' login only if it is served by the nodes of `client`.
async fn lend(named: Named, client: Option<&Client>) -> anyhow::Result<(String, Security)> {
    let Named { urls, security, lent } = named;
    let Some(lent) = lent else { return Ok((urls, security)) };
    let cluster_id = match client {
        Some(client) => {
            let cluster = client.describe_cluster().await?;
            if is_not_served(client, &cluster.brokers).await {
                return Ok((urls, security));
            }
            Some(cluster.cluster_id)
        }
        None => None,
    };
    Ok(match identity::nodes_among(&urls, cluster_id.as_deref(), &lent).await {
        Some(nodes) => (nodes, lent),
        None => (urls, security),
    })
}

async fn discover_meant(client: &Client, brokers: &Brokers) -> anyhow::Result<(String, Security)> {
    let cluster = clusters::meant(brokers)?;
    let security = cluster.security()?;
    Ok((discover(client, &cluster.http, &security).await?, security))
}
