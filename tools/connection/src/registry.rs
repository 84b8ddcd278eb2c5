//! The schema registry that a command uses: finding its URL and its credentials.
//!
//! Not here: the HTTP client (`jangbu_client::schema`), and the `jangbu schema` commands (`tools/clusters/src/schema.rs`).

use std::time::Duration;

use anyhow::{Context, bail};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use futures_util::stream::FuturesUnordered;
use jangbu_cli::{Brokers, RegistryArgs};
use jangbu_client::schema::{self as api, Registry, RegistryConfig};
use jangbu_client::{Client, ConfigResource, Security, SecurityFailure};
use jangbu_schemas::SchemaType;
use jangbu_terminal::secret;

use crate::clusters::{self, Cluster};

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
/// brokers, in that order. Only the last two get a named cluster's credentials. It sends no request to the registry yet.
///
/// # Errors
/// If the URL or the credentials are invalid, or the URL has to come from brokers that are unreachable or have none.
pub fn client<'a>(
    args: &'a RegistryArgs,
    brokers: &'a Brokers,
) -> LocalBoxFuture<'a, anyhow::Result<Registry>> {
    Box::pin(find_client(args, brokers))
}

async fn find_client(args: &RegistryArgs, brokers: &Brokers) -> anyhow::Result<Registry> {
    let (urls, security) = locate(args, brokers).await?;
    Ok(Registry::with_security(RegistryConfig::for_urls(&urls), security)?)
}

/// A client for the registry at `urls`, or else for the one that the brokers of `client` serve, if they do.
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
            Some(urls) => urls.to_owned(),
            None => match advertised(client).await {
                Err(error) if error.is::<NotServed>() => return Ok(None),
                urls => urls.context("cannot find the schema registry")?,
            },
        };
        let config = RegistryConfig::for_urls(&with_schemes(&urls, security.uses_tls()));
        Ok(Some(Registry::with_security(config, security.clone())?))
    })
}

/// The base URLs of the nodes that serve the registry of [`client`], and its credentials. If that registry is not
/// jangbu's, those that the brokers advertise.
///
/// # Errors
/// As [`client`].
pub fn http_ports<'a>(
    args: &'a RegistryArgs,
    brokers: &'a Brokers,
) -> LocalBoxFuture<'a, anyhow::Result<(String, Security)>> {
    Box::pin(find_http_ports(args, brokers))
}

async fn find_http_ports(
    args: &RegistryArgs,
    brokers: &Brokers,
) -> anyhow::Result<(String, Security)> {
    let bases = |urls: &str| {
        let urls = urls.split(',').map(|url| url.trim_end_matches('/').strip_suffix("/registry"));
        urls.collect::<Option<Vec<_>>>().map(|bases| bases.join(","))
    };
    let (urls, security) = locate(args, brokers).await?;
    if let Some(bases) = bases(&urls) {
        return Ok((bases, security));
    }
    let cluster = clusters::meant(brokers)?;
    let security = cluster.security()?;
    let urls = with_schemes(&discover(&cluster, brokers).await?, security.uses_tls());
    Ok((bases(&urls).context("the advertised registry URL does not end in /registry")?, security))
}

async fn locate(args: &RegistryArgs, brokers: &Brokers) -> anyhow::Result<(String, Security)> {
    let variable = secret::variable("JANGBU_REGISTRY").filter(|_| brokers.cluster.is_none());
    let (urls, security) = if let Some(urls) = args.registry.clone() {
        let config = brokers.security.command_config.as_deref();
        (urls, clusters::security_for_given_address(brokers, config)?)
    } else if let Some(urls) = variable {
        (urls, clusters::security_for_given_address(brokers, None)?)
    } else {
        let cluster = clusters::meant(brokers)?;
        let security = cluster.security()?;
        let urls = match cluster.registry.clone() {
            Some(urls) => urls,
            None => discover(&cluster, brokers).await.context(
                "cannot find the schema registry (specify it with --registry URL, or `registry` in the named cluster)",
            )?,
        };
        (urls, security)
    };
    Ok((with_schemes(&urls, security.uses_tls()), security))
}

/// The advertised URLs, or those of the cluster's HTTP addresses for a user who may not read broker configs.
async fn discover(cluster: &Cluster, brokers: &Brokers) -> anyhow::Result<String> {
    let is_denied = |error: &anyhow::Error| {
        let failure = error.downcast_ref().and_then(jangbu_client::Error::security_failure);
        failure == Some(SecurityFailure::Authorization)
    };
    match advertised(&crate::connect(brokers).await?).await {
        Err(error) if is_denied(&error) && !cluster.http.is_empty() => {
            let urls =
                cluster.http.iter().map(|http| format!("{}/registry", http.trim_end_matches('/')));
            Ok(urls.collect::<Vec<_>>().join(","))
        }
        urls => urls,
    }
}

/// With TLS, a URL without a scheme is `https`.
fn with_schemes(urls: &str, uses_tls: bool) -> String {
    let complete = urls.split(',').map(str::trim).map(|url| match url {
        _ if !uses_tls || url.is_empty() || url.contains("://") => url.to_owned(),
        _ => format!("https://{url}"),
    });
    complete.collect::<Vec<_>>().join(",")
}

/// The URLs that the brokers advertise, comma-separated.
async fn advertised(client: &Client) -> anyhow::Result<String> {
    let brokers = client.describe_cluster().await?.brokers;
    let mut responses: FuturesUnordered<_> = (brokers.iter().take(BROKERS_MAX))
        .map(|broker| ConfigResource::Broker(broker.id))
        .map(|broker| async move { client.configs(&broker).await })
        .collect();
    let (mut urls, mut failure) = (Vec::new(), None);
    loop {
        let patience = if urls.is_empty() { Duration::MAX } else { GRACE };
        match tokio::time::timeout(patience, responses.next()).await {
            Ok(Some(Ok(configs))) => {
                let url = configs
                    .into_iter()
                    .find(|config| config.name == URL_CONFIG && config.is_read_only);
                urls.extend(url.and_then(|config| config.value).filter(|url| !url.is_empty()));
            }
            Ok(Some(Err(error))) => failure = Some(error),
            Ok(None) | Err(_) => break,
        }
    }
    match failure {
        _ if !urls.is_empty() => Ok(urls.join(",")),
        Some(error) => Err(error.into()),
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
