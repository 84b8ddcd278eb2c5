//! Finds the schema of a record in Confluent's wire format: reads its tag, then fetches and parses what the tag names.
//!
//! Not here: finding the registry (`tools/connection/src/registry.rs`), and decoding (`server/schemas`).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use jangbu_client_core::schema::{self as api, Definition, Registry};
use jangbu_client_core::{Bytes, Header};
use jangbu_schemas::frame::{self, Tag};
use jangbu_schemas::{Import, Schema};

use crate::schemas::kind;

/// The schema text behind the cached parsed schemas. Beyond it the cache starts over.
const CACHE_BYTES_MAX: usize = 32 << 20;

/// The least that a cached schema counts for.
const ENTRY_BYTES_MIN: usize = 4096;

/// A registered schema, parsed together with its references.
#[derive(Debug)]
pub struct Resolved {
    /// Its id; -1 if it was resolved by GUID.
    pub id: i32,
    /// The schema.
    pub schema: Schema,
}

/// Fetches and parses schemas, and caches them. Failures are not cached.
#[derive(Debug)]
pub struct Resolver {
    registry: Registry,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    by_tag: HashMap<Tag, Arc<Resolved>>,
    bytes: usize,
}

impl Resolver {
    /// A resolver with an empty cache.
    pub fn new(registry: Registry) -> Self {
        Self { registry, cache: Mutex::default() }
    }

    /// The client that it uses.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// A version of a subject, or its latest for `None`.
    ///
    /// # Errors
    /// If it does not exist or cannot be parsed, or the registry fails. The cause is a `jangbu_client_core::schema::Error`.
    pub async fn resolve_subject(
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
    pub async fn resolve_tag(&self, tag: Tag) -> anyhow::Result<Arc<Resolved>> {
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
    pub fn cached(&self, tag: Tag) -> Option<Arc<Resolved>> {
        self.cache().by_tag.get(&tag).cloned()
    }

    async fn parse(&self, tag: Tag, definition: &Definition) -> api::Result<Arc<Resolved>> {
        let dependencies = self.registry.dependencies(definition).await?;
        let imports: Vec<_> = (dependencies.iter())
            .map(|each| Import { name: &each.name, text: &each.target.definition.schema })
            .collect();
        let schema = Schema::parse(kind(definition.schema_type), &definition.schema, &imports)
            .map_err(|error| api::Error::InvalidSchema(printable(&error.0)))?;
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

/// Escapes control characters, since a parser's error quotes the schema and may reach a terminal.
fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '"' | '\'' | '\\' => escaped.push(letter),
            _ => escaped.extend(letter.escape_debug()),
        }
    }
    escaped
}

/// Whether the registry has responded that the schema does not exist, or with one that is invalid.
pub fn is_unusable(error: &anyhow::Error) -> bool {
    let cause = error.chain().find_map(|cause| cause.downcast_ref::<api::Error>());
    cause.is_some_and(|cause| cause.is_not_found() || matches!(cause, api::Error::InvalidSchema(_)))
}

/// The tag and payload of a framed key or value. The header takes precedence, as in Confluent's deserializers.
///
/// # Errors
/// If the header called `name` is malformed.
pub fn unframe(
    bytes: Option<&Bytes>,
    headers: &[Header],
    name: &str,
) -> Result<Option<(Tag, Bytes)>, String> {
    let Some(bytes) = bytes else { return Ok(None) };
    let header = headers.iter().rfind(|header| header.name == name);
    let Some(header) = header.and_then(|header| header.value.as_ref()) else {
        // Ids are positive. Binary integers, which are common as keys, begin with zeros too.
        let framed = frame::split_prefix(bytes).filter(|(id, _)| *id > 0);
        return Ok(framed.map(|(id, payload)| (Tag::Id(id), bytes.slice_ref(payload))));
    };
    match frame::split_header(header) {
        Some((tag, [])) => Ok(Some((tag, bytes.clone()))),
        Some((tag, indexes)) => Ok(Some((tag, [indexes, bytes].concat().into()))),
        None => Err(format!("malformed {name} header")),
    }
}

#[cfg(test)]
mod tests {
    use jangbu_schemas::frame::VALUE_HEADER;

    use super::{Bytes, Header, Tag, unframe};

    #[test]
    fn a_header_overrides_the_prefix_and_small_integers_are_not_framed() {
        let split = |bytes: &'static [u8], header: Option<&'static [u8]>| {
            let header = header.map(|value| Header {
                name: VALUE_HEADER.to_owned(),
                value: Some(Bytes::from_static(value)),
            });
            unframe(Some(&Bytes::from_static(bytes)), header.as_slice(), VALUE_HEADER)
        };
        assert_eq!(split(b"\0\0\0\0\x07x", None), Ok(Some((Tag::Id(7), "x".into()))));
        assert_eq!(split(b"\0\0\0\0\0\0\0\x07", None), Ok(None));
        assert_eq!(split(b"x", Some(b"\0\0\0\0\x09i")), Ok(Some((Tag::Id(9), "ix".into()))));
        assert!(split(b"x", Some(b"\x01short")).is_err());
    }
}
