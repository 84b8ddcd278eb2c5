//! A prefix of an object store, with the few operations that backups need.
//!
//! Invariants:
//! - A handle reaches nothing outside its prefix, and a read-only handle changes nothing.
//! - An object is durable when `create` returns, and its contents never change.
//! - An outage is never reported as a missing object or an empty listing.
//!
//! Not here: deadlines and concurrency (`store/client.rs`), the back ends (`store/directory.rs`, `store/s3.rs`).

pub(crate) mod client;
mod directory;
mod pieces;
mod probes;
mod s3;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_base::config::ObjectStoreConfig;
use jangbu_boxed::boxed;
pub use object_store::PutPayload as Payload;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode};
use tokio::sync::mpsc;
use url::Url;

use crate::{Error, Result, names, testing};
use client::{Backend, Client};
pub use client::{Op, Stats};

/// Objects that one request deletes.
const DELETE_BATCH: usize = 500;
/// Progress in a listing or a deletion extends a deadline like this many bytes.
const PROGRESS_BYTES: u64 = 8 << 20;
const LISTED_AHEAD: usize = 1024;
/// A copy within the store has the deadline of a transfer of this size.
const COPY_BYTES: u64 = 32 << 20;
/// No request reads more.
const READ_BYTES_MAX: u64 = 2 << 30;

/// Names are relative to the prefix. Clones share connections, limits and counters.
#[derive(Clone)]
pub struct Store {
    client: Arc<Client>,
    prefix: Arc<Path>,
    is_read_only: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Includes the listed directory.
    pub name: String,
    pub bytes: u64,
    /// By the store's clock.
    pub modified_ms: i64,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.url()).finish()
    }
}

impl Store {
    /// The root of the configured store, if there is one. Sends no request.
    pub fn open(config: &ObjectStoreConfig) -> Result<Option<Self>> {
        config.validate().map_err(|error| Error::Config(error.to_string()))?;
        let Some(text) = &config.object_store else { return Ok(None) };
        let invalid = |reason: String| Error::Config(format!("invalid object store URL: {reason}"));
        let url = Url::parse(text).map_err(|error| invalid(error.to_string()))?;
        let parts: Vec<_> = url.path().split('/').filter(|part| !part.is_empty()).collect();
        let prefix =
            Path::from_url_path(parts.join("/")).map_err(|error| invalid(error.to_string()))?;
        let client = match url.scheme() {
            "file" => directory::client()?,
            "s3" => s3::client(&url, config)?,
            _ => testing::registered(url.authority())
                .ok_or_else(|| invalid("use file:///DIRECTORY or s3://BUCKET".to_owned()))?,
        };
        Ok(Some(Self::new(client, prefix)))
    }

    pub(crate) fn new(client: Client, prefix: Path) -> Self {
        Self { client: Arc::new(client), prefix: Arc::new(prefix), is_read_only: false }
    }

    /// The part of this root that belongs to a cluster.
    #[must_use]
    pub fn for_cluster(&self, id: &str) -> Self {
        Self { prefix: Arc::new(Path::clone(&self.prefix).join(id)), ..self.clone() }
    }

    #[must_use]
    pub fn read_only(&self) -> Self {
        Self { is_read_only: true, ..self.clone() }
    }

    pub fn url(&self) -> String {
        self.url_of("")
    }

    pub fn url_of(&self, name: &str) -> String {
        format!("{}/{}", self.client.origin, self.path(name)).trim_end_matches('/').to_owned()
    }

    /// The URL and the server.
    pub fn location(&self) -> String {
        format!("{} {}", self.url(), self.client.endpoint())
    }

    /// Changes with the keys and the region.
    pub fn fingerprint(&self) -> u32 {
        match &self.client.backend {
            Backend::S3(server) => server.fingerprint,
            Backend::Directory | Backend::Memory(_) => 0,
        }
    }

    pub fn damaged(&self, name: &str, reason: impl fmt::Display) -> Error {
        Error::Damaged { object: self.url_of(name), reason: reason.to_string() }
    }

    fn refused(&self, name: &str, reason: &str) -> Error {
        Error::Refused { object: self.url_of(name), reason: reason.to_owned() }
    }

    fn unavailable(&self, name: &str, reason: impl fmt::Display) -> Error {
        Error::Unavailable { object: self.url_of(name), reason: reason.to_string() }
    }

    fn path(&self, name: &str) -> Path {
        let parts = name.split('/').filter(|part| !part.is_empty());
        parts.fold(Path::clone(&self.prefix), |path, part| path.join(part))
    }

    pub fn stats(&self) -> Stats {
        self.client.state.lock().stats
    }

    /// Why the last request failed, if that was an outage.
    pub fn last_error(&self) -> Option<Error> {
        self.client.state.lock().outage.clone()
    }

    pub fn is_down(&self) -> bool {
        self.client.state.lock().outage.is_some()
    }

    /// Checks that the bucket or directory exists and can be read.
    #[boxed]
    pub async fn ping(&self) -> Result<()> {
        self.list("probe").await.map(drop)
    }

    /// Tries every kind of request on a temporary object, after creating the directory. A read-only handle only lists.
    #[boxed]
    pub async fn check(&self) -> Result<()> {
        if self.is_read_only {
            return self.ping().await;
        }
        self.create_directory().await?;
        // First, because some servers create a missing bucket on a PUT.
        self.ping().await?;
        let name = format!("probe-{:016x}", names::new_id(0).nonce);
        self.create(&name, "first").await?;
        let second = self.create(&name, "second").await;
        let deleted = self.delete(&name).await;
        match second {
            Err(Error::Exists { .. }) => deleted,
            Err(error) => Err(error),
            Ok(()) => Err(self.refused("", s3::NO_CONDITIONAL_PUT)),
        }
    }

    /// The sorted names of the directories under this root that can be cluster ids.
    #[boxed]
    pub async fn clusters(&self) -> Result<Vec<String>> {
        let listing = self.request(Op::List, "", 0, |call| async move {
            call.objects.list_with_delimiter(Some(&call.path)).await
        });
        let found = listing.await?.common_prefixes;
        let is_id = |id: &&str| id.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        let mut ids: Vec<_> =
            found.iter().filter_map(Path::filename).filter(is_id).map(str::to_owned).collect();
        ids.sort();
        Ok(ids)
    }

    /// Writes a new object. Succeeds if it exists with the same contents, as it does after a lost reply.
    ///
    /// # Errors
    /// [`Error::Exists`] if it has other contents.
    pub async fn create(&self, name: &str, payload: impl Into<Payload>) -> Result<()> {
        let payload: Payload = payload.into();
        let (sent, bytes) = (payload.clone(), payload.content_length() as u64);
        let put = self.request(Op::Put, name, bytes, |call| async move {
            call.objects.put_opts(&call.path, sent, PutMode::Create.into()).await
        });
        let Err(error) = put.await else {
            self.client.state.lock().stats.put_bytes += bytes;
            return Ok(());
        };
        match error {
            Error::Exists { .. } => {}
            // A file can be visible although its sync has failed.
            Error::Unavailable { .. } if !self.is_directory() => {}
            _ => return Err(error),
        }
        let error = match self.get(name).await {
            Ok(found) if is_same(&found, &payload) => return Ok(()),
            Ok(_) => return Err(Error::Exists { object: self.url_of(name) }),
            Err(_) if error.is_outage() => error,
            Err(Error::Missing { .. }) => self.unavailable(name, "conflict with another request"),
            Err(error) => error,
        };
        self.client.state.lock().outage = Some(error.clone());
        Err(error)
    }

    #[boxed]
    pub async fn get(&self, name: &str) -> Result<Bytes> {
        self.read(name, None).await
    }

    /// Exactly these bytes. An object that ends before them is damaged.
    #[boxed]
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let bytes = self.read(name, Some(range.clone())).await?;
        if bytes.len() as u64 != range.end - range.start {
            return Err(self.damaged(name, client::TRUNCATED));
        }
        Ok(bytes)
    }

    async fn read(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        let read = self.request(Op::Get, name, 0, |call| async move {
            let options = GetOptions::new().with_range(range);
            let found = call.objects.get_opts(&call.path, options).await?;
            let bytes = found.range.end.saturating_sub(found.range.start);
            if bytes > READ_BYTES_MAX {
                return Ok(None);
            }
            call.extend_deadline(bytes);
            found.bytes().await.map(Some)
        });
        let bytes = read.await?.ok_or_else(|| self.damaged(name, "it is too large"))?;
        self.client.state.lock().stats.get_bytes += bytes.len() as u64;
        Ok(bytes)
    }

    #[boxed]
    pub async fn size(&self, name: &str) -> Result<u64> {
        let head = self
            .request(Op::Get, name, 0, |call| async move { call.objects.head(&call.path).await });
        Ok(head.await?.size)
    }

    /// The objects in and below `dir`, sorted by name.
    #[boxed]
    pub async fn list(&self, dir: &str) -> Result<Vec<Listed>> {
        self.list_from(dir, None).await
    }

    /// As [`Store::list`], but only those after `name`, which includes `dir`.
    #[boxed]
    pub async fn list_after(&self, dir: &str, name: &str) -> Result<Vec<Listed>> {
        self.list_from(dir, Some(self.path(name))).await
    }

    /// As [`Store::list`], but in no particular order and in constant memory.
    pub async fn list_each(&self, dir: &str, mut each: impl FnMut(Listed) + Send) -> Result<()> {
        self.visit(dir, None, &mut each).await
    }

    async fn list_from(&self, dir: &str, after: Option<Path>) -> Result<Vec<Listed>> {
        let mut listed: Vec<Listed> = Vec::new();
        self.visit(dir, after, &mut |object| listed.push(object)).await?;
        listed.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(listed)
    }

    async fn visit(
        &self,
        dir: &str,
        after: Option<Path>,
        each: &mut (dyn FnMut(Listed) + Send),
    ) -> Result<()> {
        let (sender, mut receiver) = mpsc::channel::<ObjectMeta>(LISTED_AHEAD);
        let listing = self.request(Op::List, dir, 0, |call| async move {
            let mut found = match &after {
                Some(after) => call.objects.list_with_offset(Some(&call.path), after),
                None => call.objects.list(Some(&call.path)),
            };
            while let Some(object) = found.try_next().await?
                && sender.send(object).await.is_ok()
            {
                call.extend_deadline(PROGRESS_BYTES);
            }
            Ok(())
        });
        let prefix = self.prefix.to_string();
        let visiting = async {
            while let Some(object) = receiver.recv().await {
                let path: &str = object.location.as_ref();
                let Some(name) = path.strip_prefix(&prefix) else { continue };
                each(Listed {
                    name: name.trim_start_matches('/').to_owned(),
                    bytes: object.size,
                    modified_ms: object.last_modified.timestamp_millis(),
                });
            }
            Ok(())
        };
        futures_util::future::try_join(listing, visiting).await.map(drop)
    }

    /// Succeeds if the object is missing.
    #[boxed]
    pub async fn delete(&self, name: &str) -> Result<()> {
        self.delete_all(&[name.to_owned()]).await
    }

    /// Deletes in no particular order. After an error, any of the objects may be left.
    #[boxed]
    pub async fn delete_all(&self, names: &[String]) -> Result<()> {
        // The fault hook sees every name.
        let is_memory = matches!(self.client.backend, Backend::Memory(_));
        let is_directory = self.is_directory();
        for batch in names.chunks(if is_memory { 1 } else { DELETE_BATCH }) {
            let paths: Vec<_> = batch.iter().map(|name| Ok(self.path(name))).collect();
            let deletion = self.request(Op::Delete, &batch[0], 0, move |call| async move {
                let mut results = call.objects.delete_stream(stream::iter(paths).boxed());
                while let Some(result) = results.next().await {
                    match result {
                        Err(object_store::Error::NotFound { .. }) if is_directory => {}
                        Err(error) => return Err(error),
                        Ok(_) => call.extend_deadline(PROGRESS_BYTES),
                    }
                }
                Ok(())
            });
            deletion.await?;
        }
        Ok(())
    }

    /// Copies `name` of `from` to `new_name`, which is unused or an earlier copy. Downloads it only if the server cannot copy it.
    #[boxed]
    pub async fn copy(&self, from: &Self, name: &str, new_name: &str) -> Result<()> {
        let (own, other) = (&self.client, &from.client);
        if (&own.origin, own.endpoint()) == (&other.origin, other.endpoint()) {
            let (source, is_directory) = (from.path(name), self.is_directory());
            let copy = self.request(Op::Put, new_name, COPY_BYTES, move |call| async move {
                if is_directory {
                    return call.objects.copy_if_not_exists(&source, &call.path).await;
                }
                call.objects.copy(&source, &call.path).await
            });
            if copy.await.is_ok() {
                return Ok(());
            }
        }
        self.create(new_name, from.get(name).await?).await
    }
}

fn is_same(found: &[u8], payload: &Payload) -> bool {
    let rest = payload.iter().try_fold(found, |rest, piece| rest.strip_prefix(&piece[..]));
    rest.is_some_and(<[u8]>::is_empty)
}
