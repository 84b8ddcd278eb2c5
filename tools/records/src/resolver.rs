//! Turns the schemas of a registry into parsed ones.
//!
//! Not here: finding the registry (`tools/connection/src/registry.rs`).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use jangbu_cli::{Brokers, RegistryArgs};
use jangbu_client::schema::{self as api, Definition, Registry};
use jangbu_connection::registry::client;
use jangbu_external::schemas::kind;
use jangbu_formats::Resolved;
use jangbu_schemas::frame::Tag;
use jangbu_schemas::{Import, Schema};
use jangbu_terminal::output;

/// The schema text behind the cached parsed schemas. Beyond it the cache starts over.
const CACHE_BYTES_MAX: usize = 32 << 20;

/// The least that a cached schema counts for.
const ENTRY_BYTES_MIN: usize = 4096;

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
        if let Some(cached) = self.cached(tag) {
            return Ok(cached);
        }
        let wanted = match tag {
            Tag::Id(id) => api::Tag::Id(id),
            Tag::Guid(guid) => api::Tag::Guid(guid),
        };
        let resolve = async { self.parse(tag, &*self.registry.schema(wanted).await?).await };
        resolve.await.with_context(|| format!("cannot load schema {wanted}"))
    }

    /// The schema of a tag, if that takes no request.
    pub(crate) fn cached(&self, tag: Tag) -> Option<Arc<Resolved>> {
        self.cache().by_tag.get(&tag).cloned()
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
