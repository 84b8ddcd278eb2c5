//! The registry client's cached calls: registering, looking up, and following references.
//!
//! Errors are never cached. Not here: listing, settings and deletion (`admin.rs`).

use std::collections::HashSet;
use std::sync::Arc;

use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;

use super::cache::Cache;
use super::http::Http;
use super::{Definition, Dependency, Error, RegistryConfig, Result, SubjectVersion, Tag};
use crate::Security;

/// The length of a chain of references.
const REFERENCE_DEPTH_MAX: usize = 64;
/// The schemas that one schema refers to, directly or not.
const DEPENDENCIES_MAX: usize = 1_000;
/// Their total size.
const DEPENDENCY_BYTES_MAX: usize = 16 << 20;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A client for the REST API of jangbu's schema registry, or of Confluent's. Clones share connections and caches.
///
/// Every request can fail with [`Error::Unreachable`], [`Error::Timeout`] or [`Error::BadResponse`]. The codes that the
/// methods list are those of [`Error::Rejected`].
#[derive(Debug, Clone)]
pub struct Registry(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    http: Http,
    cache_bytes_max: usize,
    schemas: Cache<Tag, Arc<Definition>>,
    /// By subject and version; `None` is the latest.
    versions: Cache<(String, Option<i32>), Arc<SubjectVersion>>,
    /// By subject and request body.
    ids: Cache<(String, String), i32>,
}

#[derive(Deserialize)]
pub(super) struct Registered {
    pub id: i32,
}

impl Registry {
    /// Creates a client. It connects with its first request.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for an invalid URL, or for `https` on a system without root certificates.
    pub fn new(config: RegistryConfig) -> Result<Self> {
        Self::with_security(config, Security::default())
    }

    /// The same with the certificates of `security` for `https` URLs, and its password or token as basic or bearer
    /// authentication. Credentials in a URL take precedence. If `security` uses TLS, its own are not sent to `http` URLs.
    ///
    /// # Errors
    /// As [`Registry::new`].
    pub fn with_security(config: RegistryConfig, security: Security) -> Result<Self> {
        let (bytes, age) = (config.cache_bytes_max, Some(config.cache_age_max));
        Ok(Self(Arc::new(Shared {
            http: Http::new(config, security)?,
            cache_bytes_max: bytes,
            schemas: Cache::new(bytes, None),
            versions: Cache::new(bytes, age),
            ids: Cache::new(bytes, age),
        })))
    }

    /// Its base URLs, without credentials.
    pub fn urls(&self) -> impl Iterator<Item = &str> {
        self.0.http.urls()
    }

    /// Adds a version to a subject unless it has this schema already, and returns the schema's id. Cached.
    ///
    /// # Errors
    /// `INCOMPATIBLE_SCHEMA`, `INVALID_SCHEMA`, or `OPERATION_NOT_PERMITTED` in another mode than `READWRITE`.
    pub async fn register(&self, subject: &str, definition: &Definition) -> Result<i32> {
        let body = json!(definition);
        let key = (subject.to_owned(), body.to_string());
        if let Some(id) = self.0.ids.get(&key) {
            return Ok(id);
        }
        let path = format!("/subjects/{}/versions", segment(subject)?);
        let Registered { id } = self.http().call(Method::POST, &path, Some(&body)).await?;
        self.0.versions.remove(&(subject.to_owned(), None));
        let bytes = key.0.len() + key.1.len();
        self.0.ids.insert(key, id, bytes);
        Ok(id)
    }

    /// The version of a subject that has this schema. Not cached.
    ///
    /// # Errors
    /// `SUBJECT_NOT_FOUND` or `SCHEMA_NOT_FOUND`.
    pub async fn lookup(&self, subject: &str, definition: &Definition) -> Result<SubjectVersion> {
        let path = format!("/subjects/{}", segment(subject)?);
        self.http().call(Method::POST, &path, Some(&json!(definition))).await
    }

    /// A schema by id or GUID. Cached.
    ///
    /// # Errors
    /// `SCHEMA_NOT_FOUND`.
    pub async fn schema(&self, tag: Tag) -> Result<Arc<Definition>> {
        if let Some(found) = self.0.schemas.get(&tag) {
            return Ok(found);
        }
        let found = Arc::new(self.http().get::<Definition>(&tag_path(tag)).await?);
        self.0.schemas.insert(tag, Arc::clone(&found), found.bytes());
        Ok(found)
    }

    /// A version of a subject, or the latest for `None`. Cached.
    ///
    /// # Errors
    /// `SUBJECT_NOT_FOUND` or `VERSION_NOT_FOUND`, also if it is soft-deleted.
    pub async fn version(
        &self,
        subject: &str,
        version: Option<i32>,
    ) -> Result<Arc<SubjectVersion>> {
        let key = (subject.to_owned(), version);
        if let Some(found) = self.0.versions.get(&key) {
            return Ok(found);
        }
        let path = version_path(subject, version)?;
        let found = Arc::new(self.http().get::<SubjectVersion>(&path).await?);
        self.0.versions.insert(key, Arc::clone(&found), subject.len() + found.definition.bytes());
        Ok(found)
    }

    /// A version of a subject, even if it is soft-deleted. Not cached.
    ///
    /// # Errors
    /// `SUBJECT_NOT_FOUND` or `VERSION_NOT_FOUND`.
    pub async fn version_or_deleted(&self, subject: &str, version: i32) -> Result<SubjectVersion> {
        self.http().get(&format!("{}?deleted=true", version_path(subject, Some(version))?)).await
    }

    /// Every schema that `definition` refers to, directly or not, each before those that refer to it. Cached.
    ///
    /// A reference name is listed once, with the first target that a depth-first walk finds for it. In XML, where names
    /// are relative, a name that stands for several subjects repeats, and to each schema it means the nearest earlier entry.
    ///
    /// # Errors
    /// [`Error::InvalidSchema`] beyond 64 levels, 1,000 schemas or 16 MiB; `SUBJECT_NOT_FOUND` or `VERSION_NOT_FOUND`.
    pub async fn dependencies(&self, definition: &Definition) -> Result<Vec<Dependency>> {
        let is_xml = definition.schema_type == super::SchemaType::Xml;
        let (mut done, mut seen, mut bytes) = (Vec::new(), HashSet::new(), 0);
        let mut stack = vec![(None, definition.references.clone().into_iter())];
        while let Some((_, references)) = stack.last_mut() {
            let Some(reference) = references.next() else {
                let finished: Option<Dependency> = stack.pop().and_then(|(finished, _)| finished);
                if is_xml {
                    repeat_hidden(
                        &mut done,
                        finished.as_ref().map_or(definition, |it| &it.target.definition),
                    );
                }
                done.extend(finished);
                continue;
            };
            if !seen.insert((reference.name.clone(), is_xml.then(|| reference.subject.clone()))) {
                continue;
            }
            let (subject, version) = (&reference.subject, reference.version);
            let target = match self.version(subject, Some(version)).await {
                // Old records may use a soft-deleted schema whose references are soft-deleted too.
                Err(error) if error.is_not_found() => {
                    Arc::new(self.version_or_deleted(subject, version).await?)
                }
                found => found?,
            };
            bytes += target.definition.bytes();
            if stack.len() > REFERENCE_DEPTH_MAX
                || seen.len() > DEPENDENCIES_MAX
                || bytes > DEPENDENCY_BYTES_MAX
            {
                return Err(Error::InvalidSchema(format!(
                    "its references exceed {REFERENCE_DEPTH_MAX} levels, {DEPENDENCIES_MAX} schemas or {DEPENDENCY_BYTES_MAX} bytes"
                )));
            }
            let references = target.definition.references.clone().into_iter();
            stack.push((Some(Dependency { name: reference.name, target }), references));
        }
        Ok(done)
    }

    /// Empties the caches.
    pub fn clear_cache(&self) {
        self.0.schemas.clear();
        self.0.versions.clear();
        self.0.ids.clear();
    }

    pub(super) fn http(&self) -> &Http {
        &self.0.http
    }

    /// A cache for what a decoder derives from schemas.
    pub(super) fn new_cache<V: Clone>(&self) -> Cache<Tag, V> {
        Cache::new(self.0.cache_bytes_max, None)
    }
}

/// Repeats each reference of `owner` that a later entry of the same name hides.
fn repeat_hidden(done: &mut Vec<Dependency>, owner: &Definition) {
    for reference in &owner.references {
        let mut named = done.iter().rev().filter(|each| each.name == reference.name).enumerate();
        if done.len() <= DEPENDENCIES_MAX
            && let Some((1.., own)) =
                named.find(|(_, each)| each.target.subject == reference.subject)
        {
            done.push(own.clone());
        }
    }
}

/// A subject as one segment of a path.
pub(super) fn segment(subject: &str) -> Result<String> {
    // Servers and proxies normalize these away, so that `/config/SUBJECT` would address the global settings.
    if matches!(subject, "" | "." | "..") {
        return Err(Error::InvalidArgument(format!("invalid subject {subject:?}")));
    }
    Ok(utf8_percent_encode(subject, ESCAPED).to_string())
}

pub(super) fn version_path(subject: &str, version: Option<i32>) -> Result<String> {
    let version = version.map_or_else(|| "latest".to_owned(), |version| version.to_string());
    Ok(format!("/subjects/{}/versions/{version}", segment(subject)?))
}

pub(super) fn tag_path(tag: Tag) -> String {
    match tag {
        Tag::Id(_) => format!("/schemas/ids/{tag}"),
        Tag::Guid(_) => format!("/schemas/guids/{tag}"),
    }
}
