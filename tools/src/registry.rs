//! The schema registry that a command uses: finding its URL, and turning its schemas into parsed ones.
//!
//! Not here: the HTTP client (`jangbu_client::schema`), and the `jangbu schema` commands (`schema.rs`).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jangbu_client::schema::{self as api, Definition, Registry, RegistryConfig};
use jangbu_client::{Client, ConfigResource, Security, SecurityFailure};
use jangbu_schemas::frame::Tag;
use jangbu_schemas::{Import, Schema, SchemaType};

use crate::cli::Brokers;
use crate::clusters::{self, Cluster};
use crate::{output, secret, topic};

/// The read-only broker config with the URL of the broker's own registry.
const URL_CONFIG: &str = "jangbu.schema.registry.url";
/// The brokers that are asked for it.
const BROKERS_MAX: usize = 5;
/// How long the other brokers may take once one has responded. Their URLs are only for failover.
const GRACE: Duration = Duration::from_millis(200);
/// The schema text behind the cached parsed schemas. Beyond it the cache starts over.
const CACHE_BYTES_MAX: usize = 32 << 20;
/// The least that a cached schema counts for.
const ENTRY_BYTES_MIN: usize = 4096;

/// The brokers have no registry of their own, as Kafka's do not.
#[derive(Debug, thiserror::Error)]
#[error("the brokers do not serve one")]
pub(crate) struct NotServed;

/// The flag that names a registry.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct RegistryArgs {
    /// Comma-separated schema registry URLs (http or https, optionally with USER:PASSWORD@) [env: JANGBU_REGISTRY=]
    /// [default: that of the named cluster, otherwise the one that the brokers serve]
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
}

/// A registered schema, parsed together with its references.
#[derive(Debug)]
pub(crate) struct Resolved {
    /// Its id; -1 if it was resolved by GUID.
    pub id: i32,
    /// The schema.
    pub schema: Schema,
}

/// Fetches and parses schemas, and caches them. Failures are not cached.
#[derive(Debug)]
pub(crate) struct Resolver {
    registry: Registry,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    by_tag: HashMap<Tag, Arc<Resolved>>,
    bytes: usize,
}

/// A resolver for the registry that [`client`] finds.
///
/// # Errors
/// Those of [`client`].
pub(crate) async fn connect(args: &RegistryArgs, brokers: &Brokers) -> anyhow::Result<Resolver> {
    Ok(Resolver { registry: client(args, brokers).await?, cache: Mutex::default() })
}

/// A client for the registry of `--registry`, `JANGBU_REGISTRY` (unless `--cluster` is given), the named cluster or the
/// brokers, in that order. Only the last two get a named cluster's credentials. It sends no request to the registry yet.
///
/// # Errors
/// If the URL or the credentials are invalid, or the URL has to come from brokers that are unreachable or have none.
pub(crate) async fn client(args: &RegistryArgs, brokers: &Brokers) -> anyhow::Result<Registry> {
    let (urls, security) = locate(args, brokers).await?;
    Ok(Registry::with_security(RegistryConfig::for_urls(&urls), security)?)
}

/// The base URLs of the nodes that serve the registry of [`client`], and its credentials. If that registry is not
/// jangbu's, those that the brokers advertise.
///
/// # Errors
/// As [`client`].
pub(crate) async fn http_ports(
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
    match advertised(&topic::connect(brokers).await?).await {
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

impl Resolver {
    /// The client that it uses.
    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    /// A version of a subject, or its latest for `None`.
    ///
    /// # Errors
    /// If it does not exist or cannot be parsed, or the registry fails. The cause is a `jangbu_client::schema::Error`.
    pub(crate) async fn resolve_subject(
        &self,
        subject: &str,
        version: Option<i32>,
    ) -> anyhow::Result<Arc<Resolved>> {
        let resolve = async {
            let found = self.registry.version(subject, version).await?;
            self.parse(Tag::Id(found.id), &found.definition).await
        };
        resolve.await.with_context(|| format!("cannot load the schema of subject {subject:?}"))
    }

    /// The schema that a record is tagged with.
    ///
    /// # Errors
    /// As [`Self::resolve_subject`].
    pub(crate) async fn resolve_tag(&self, tag: Tag) -> anyhow::Result<Arc<Resolved>> {
        if let Some(cached) = self.cache().by_tag.get(&tag) {
            return Ok(Arc::clone(cached));
        }
        let wanted = match tag {
            Tag::Id(id) => api::Tag::Id(id),
            Tag::Guid(guid) => api::Tag::Guid(guid),
        };
        let resolve = async { self.parse(tag, &*self.registry.schema(wanted).await?).await };
        resolve.await.with_context(|| format!("cannot load schema {wanted}"))
    }

    async fn parse(&self, tag: Tag, definition: &Definition) -> api::Result<Arc<Resolved>> {
        let dependencies = self.registry.dependencies(definition).await?;
        let imports: Vec<_> = (dependencies.iter())
            .map(|each| Import { name: &each.name, text: &each.target.definition.schema })
            .collect();
        let schema = Schema::parse(kind(definition.schema_type), &definition.schema, &imports)
            .map_err(|error| api::Error::InvalidSchema(output::visible(&error.0)))?;
        let id = match tag {
            Tag::Id(id) => id,
            Tag::Guid(_) => -1,
        };
        let resolved = Arc::new(Resolved { id, schema });
        let import_bytes: usize = imports.iter().map(|import| import.text.len()).sum();
        let bytes = (definition.schema.len() + import_bytes).max(ENTRY_BYTES_MIN);
        let mut cache = self.cache();
        if cache.bytes + bytes > CACHE_BYTES_MAX {
            *cache = Cache::default();
        }
        cache.bytes += bytes;
        cache.by_tag.insert(tag, Arc::clone(&resolved));
        Ok(resolved)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The parser's name for a type of the API.
pub(crate) fn kind(schema_type: api::SchemaType) -> SchemaType {
    match schema_type {
        api::SchemaType::Avro => SchemaType::Avro,
        api::SchemaType::Json => SchemaType::Json,
        api::SchemaType::Protobuf => SchemaType::Protobuf,
        api::SchemaType::Xml => SchemaType::Xml,
    }
}
