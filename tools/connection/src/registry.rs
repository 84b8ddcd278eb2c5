//! The schema registry that a command uses: finding its URL and its credentials.
//!
//! Invariants:
//! - A URL that was discovered is used only once it has shown the brokers' cluster id (`registry/identity.rs`).
//! - The brokers' login from a properties file goes to no other registry than their own.
//!
//! Not here: the HTTP client (`jangbu_client::schema`), and the `jangbu schema` commands (`tools/clusters/src/schema.rs`).

mod identity;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use futures_util::stream::FuturesUnordered;
use jangbu_cli::{Brokers, RegistryArgs};
use jangbu_client::schema::{self as api, Registry, RegistryConfig};
use jangbu_client::{Broker, Client, ConfigResource, Security, SecurityFailure};
use jangbu_schemas::SchemaType;
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::secret;

use self::identity::{Candidate, Trust};
use crate::clusters;
use crate::clusters::separate::{Named, with_schemes};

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

/// A client for the registry at `urls`, or else for the one that the brokers of `client` serve. `None` only if they serve
/// none.
///
/// # Errors
/// As [`client`].
pub fn of_cluster<'a>(
    client: &'a Client,
    urls: Option<&'a str>,
    security: &'a Security,
) -> BoxFuture<'a, anyhow::Result<Option<Registry>>> {
    Box::pin(async move {
        let urls = match urls {
            Some(urls) => with_schemes(urls, security.uses_tls()),
            None => match discover(client, &[], security).await {
                Err(error) if error.is::<NotServed>() => return Ok(None),
                urls => urls.context("cannot find the schema registry")?,
            },
        };
        Ok(Some(Registry::with_security(RegistryConfig::for_urls(&urls), security.clone())?))
    })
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
        let Some(named) = clusters::compared_registry(name, config, given)? else {
            return of_cluster(client, None, security).await;
        };
        let (urls, security) = lend(named, Some(client)).await?;
        of_cluster(client, Some(&urls), &security).await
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
            if advertised(client, &cluster.brokers).await.is_err_and(|it| it.is::<NotServed>()) {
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

/// The URLs at which the brokers' own registry responds. `http` has the cluster's HTTP addresses, which also serve a user
/// who may not read broker configs.
async fn discover(client: &Client, http: &[String], security: &Security) -> anyhow::Result<String> {
    let is_denied = |error: &anyhow::Error| {
        let failure = error.downcast_ref().and_then(jangbu_client::Error::security_failure);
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

/// The parser's name for a type of the API.
pub fn kind(schema_type: api::SchemaType) -> SchemaType {
    match schema_type {
        api::SchemaType::Avro => SchemaType::Avro,
        api::SchemaType::Json => SchemaType::Json,
        api::SchemaType::Protobuf => SchemaType::Protobuf,
        api::SchemaType::Xml => SchemaType::Xml,
    }
}
