//! What a node caches of the registry: responses to look-ups by id, their subjects, and parsed schemas for checking records
//! and compatibility.
//!
//! An entry counts only in the generation in which its fetch began. An outdated one still saves parsing its schema again.
//! That something is missing is never cached.

use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use jangbu_panics::sync::Mutex;
use jangbu_schemas::{Import, Schema, SchemaType};
use lru::LruCache;
use serde::{Deserialize, Serialize};

use super::Registry;
use super::error::{Code, Error};
use super::request::{Form, Query, Request, Wanted};
use super::source::Source;

/// The size of each of the three caches.
const CACHE_BYTES_MAX: usize = 32 << 20;
/// What an entry counts at least.
const ENTRY_BYTES: usize = 4 << 10;
/// The generation of an entry that only saves parsing.
const OUTDATED: u64 = u64::MAX;

/// A schema's text and those of its imports, by name.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Texts {
    kind: SchemaType,
    text: String,
    imports: Vec<(String, String)>,
}

impl Texts {
    fn of(source: &Source) -> Self {
        let imports = source.imports.0.iter();
        let imports =
            imports.map(|(name, stored)| (name.clone(), stored.text.to_string())).collect();
        Self { kind: source.stored.schema_type, text: source.stored.text.to_string(), imports }
    }

    fn bytes(&self) -> usize {
        let imports = self.imports.iter().map(|(name, text)| name.len() + text.len());
        self.text.len() + imports.sum::<usize>()
    }
}

/// The leader's response to [`Query::Binding`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Described {
    id: i32,
    texts: Texts,
    subjects: BTreeSet<String>,
}

impl Described {
    pub(super) fn new(id: i32, source: &Source, subjects: BTreeSet<String>) -> Self {
        Self { id, texts: Texts::of(source), subjects }
    }
}

/// A parsed schema, and the subjects that have it as a live version.
#[derive(Debug)]
pub(super) struct Binding {
    pub(super) id: i32,
    pub(super) schema: Arc<Schema>,
    pub(super) subjects: BTreeSet<String>,
    texts: Texts,
}

impl Binding {
    /// An estimate: the texts count once, and again for each parsed form. JSON Schema compiles a second validator on first use.
    fn bytes(&self) -> usize {
        let forms = if self.texts.kind == SchemaType::Json { 2 } else { 1 };
        let subjects = self.subjects.iter().map(|subject| subject.len() + size_of::<String>());
        (1 + forms) * self.texts.bytes() + subjects.sum::<usize>()
    }
}

/// A least-recently-used cache that is bounded in bytes.
#[derive(Debug)]
struct Bounded<K: Hash + Eq, V> {
    /// Each value with its generation and size.
    entries: LruCache<K, (V, u64, usize)>,
    bytes: usize,
}

impl<K: Hash + Eq, V> Default for Bounded<K, V> {
    fn default() -> Self {
        Self { entries: LruCache::unbounded(), bytes: 0 }
    }
}

impl<K: Hash + Eq, V: Clone> Bounded<K, V> {
    fn get(&mut self, key: &K, generation: u64) -> Option<V> {
        self.entries.get(key).filter(|entry| entry.1 == generation).map(|entry| entry.0.clone())
    }

    fn put(&mut self, key: K, value: V, generation: u64, bytes: usize) {
        let bytes = bytes.max(ENTRY_BYTES);
        self.bytes += bytes;
        self.bytes -= self.entries.put(key, (value, generation, bytes)).map_or(0, |old| old.2);
        while self.bytes > CACHE_BYTES_MAX
            && let Some((_, (_, _, bytes))) = self.entries.pop_lru()
        {
            self.bytes -= bytes;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    generation: AtomicU64,
    /// Whether anything was stored in this generation.
    is_in_use: AtomicBool,
    responses: Mutex<Bounded<(i32, Form), Bytes>>,
    subjects: Mutex<Bounded<i32, Arc<[String]>>>,
    bindings: Mutex<Bounded<Wanted, Arc<Binding>>>,
}

impl Cache {
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    pub(super) fn invalidate(&self) {
        self.is_in_use.store(false, Ordering::SeqCst);
        self.generation.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.is_in_use.load(Ordering::SeqCst)
    }

    pub(super) fn response(&self, id: i32, form: Form) -> Option<Bytes> {
        self.responses.lock().get(&(id, form), self.generation())
    }

    pub(super) fn keep_response(&self, generation: u64, id: i32, form: Form, response: &[u8]) {
        // A copy, because the response may be a slice of a larger buffer.
        let response = Bytes::copy_from_slice(response);
        let bytes = response.len();
        self.responses.lock().put((id, form), response, generation, bytes);
        self.is_in_use.store(true, Ordering::SeqCst);
    }

    pub(super) fn subjects(&self, id: i32) -> Option<Arc<[String]>> {
        self.subjects.lock().get(&id, self.generation())
    }

    pub(super) fn keep_subjects(&self, generation: u64, id: i32, subjects: &Arc<[String]>) {
        let bytes = subjects.iter().map(|subject| subject.len() + size_of::<String>()).sum();
        self.subjects.lock().put(id, Arc::clone(subjects), generation, bytes);
        self.is_in_use.store(true, Ordering::SeqCst);
    }

    pub(super) fn binding(&self, wanted: &Wanted) -> Option<Arc<Binding>> {
        self.bindings.lock().get(wanted, self.generation())
    }

    /// The schema of an entry of any generation, if it was parsed from `texts`.
    fn reusable(&self, wanted: &Wanted, texts: &Texts) -> Option<Arc<Schema>> {
        let old = self.bindings.lock().entries.get(wanted).map(|entry| Arc::clone(&entry.0));
        old.filter(|old| old.texts == *texts).map(|old| Arc::clone(&old.schema))
    }

    /// The stored schema `id`, which is parsed unless it is cached.
    pub(super) fn parsed(&self, id: i32, source: &Source) -> Result<Arc<Schema>, Error> {
        let (wanted, texts) = (Wanted::Id(id), Texts::of(source));
        if let Some(schema) = self.reusable(&wanted, &texts) {
            return Ok(schema);
        }
        let schema = Arc::new(parse(&texts)?);
        let binding = Binding { id, schema: Arc::clone(&schema), subjects: BTreeSet::new(), texts };
        let bytes = binding.bytes();
        self.bindings.lock().put(wanted, Arc::new(binding), OUTDATED, bytes);
        Ok(schema)
    }
}

impl Registry {
    /// Fetches a schema from the leader and caches it; `None` if it does not exist.
    pub(super) async fn fetch_binding(
        self: &Arc<Self>,
        wanted: &Wanted,
    ) -> Result<Option<Arc<Binding>>, Error> {
        let cache = &self.cache;
        let generation = cache.generation();
        let response = match self.call(Request::Query(Query::Binding(wanted.clone()))).await {
            Err(error) if error.status() == 404 => return Ok(None),
            response => response?,
        };
        let malformed = |error| Code::Store.error(format!("malformed response: {error}"));
        let Described { id, texts, subjects } =
            serde_json::from_slice(&response).map_err(malformed)?;
        let (schema, texts) = match cache.reusable(wanted, &texts) {
            Some(schema) => (schema, texts),
            None => self.compute(|| Ok((Arc::new(parse(&texts)?), texts))).await?,
        };
        let binding = Arc::new(Binding { id, schema, subjects, texts });
        let bytes = binding.bytes();
        cache.bindings.lock().put(wanted.clone(), Arc::clone(&binding), generation, bytes);
        cache.is_in_use.store(true, Ordering::SeqCst);
        Ok(Some(binding))
    }
}

fn parse(texts: &Texts) -> Result<Schema, Error> {
    let imports: Vec<_> = texts.imports.iter().map(|(name, text)| Import { name, text }).collect();
    Ok(Schema::parse(texts.kind, &texts.text, &imports)?)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::schemas::model::Stored;
    use crate::schemas::source::Imports;

    fn source(text: &str) -> Source {
        let stored = Stored {
            schema_type: SchemaType::Avro,
            digest: Uuid::nil(),
            guid: Uuid::nil(),
            references: Vec::new(),
            metadata: None,
            rule_set: None,
            text: text.into(),
        };
        Source { stored: Arc::new(stored), imports: Imports::default() }
    }

    #[test]
    fn a_version_is_parsed_once_for_all_comparisons_and_binds_no_record() {
        let cache = Cache::default();
        let first = cache.parsed(1, &source(r#""int""#)).unwrap();
        assert!(cache.binding(&Wanted::Id(1)).is_none());
        cache.invalidate();
        assert!(Arc::ptr_eq(&first, &cache.parsed(1, &source(r#""int""#)).unwrap()));
        assert_eq!(cache.parsed(1, &source(r#""long""#)).unwrap().text(), r#""long""#);
    }

    #[test]
    fn a_response_that_was_fetched_before_an_invalidation_is_not_served() {
        let (cache, form) = (Cache::default(), Form::default());
        let before = cache.generation();
        cache.invalidate();
        cache.keep_response(before, 1, form, b"old");
        assert_eq!(cache.response(1, form), None);
        cache.keep_response(cache.generation(), 1, form, b"new");
        assert_eq!(cache.response(1, form).as_deref(), Some(&b"new"[..]));
    }

    #[test]
    fn the_least_recently_used_entries_are_evicted() {
        let mut cache = Bounded::default();
        for key in 0..10 {
            cache.put(key, (), 0, CACHE_BYTES_MAX / 4);
            assert!(cache.get(&0, 0).is_some());
        }
        assert_eq!((cache.entries.len(), cache.bytes), (4, CACHE_BYTES_MAX));
        assert_eq!((cache.get(&6, 0), cache.get(&7, 0)), (None, Some(())));
    }
}
