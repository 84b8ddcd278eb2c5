//! A prefix of an object store, with the few operations that backups need.
//!
//! Invariants:
//! - A handle reaches nothing outside its prefix, and a read-only handle changes nothing.
//! - An object is durable when `create` returns, and its contents never change.
//! - An outage is never reported as a missing object or an empty listing, nor a brief refusal as damage (`store/refusals.rs`).
//!
//! Not here: deadlines and concurrency (`store/client.rs`), reads (`store/download.rs`), the back ends (`store/directory.rs`, `store/server.rs`).

pub(crate) mod client;
mod credentials;
mod directory;
mod download;
mod keys;
mod listing;
mod observer;
mod probes;
mod providers;
mod refusals;
mod server;
#[cfg(test)]
mod tests;
mod threads;
mod window;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use jangbu_base::config::Config;
use jangbu_boxed::boxed;
pub use object_store::PutPayload as Payload;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, PutMode};
use url::Url;

use crate::{Error, Result, testing};
use client::{Backend, Client};
pub use client::{Op, Stats};
pub use listing::Listed;
use providers::Provider;
use server::Server;

/// How long work that cannot simply start over waits for a server.
pub const PATIENCE: Duration = Duration::from_secs(600);
/// Objects that one request deletes.
const DELETE_BATCH: usize = 500;
/// A copy within the store may take as long as an upload of this size.
const COPY_BYTES: u64 = 32 << 20;

/// Names are relative to the prefix. Clones share connections, limits and counters.
#[derive(Clone)]
pub struct Store {
    client: Arc<Client>,
    prefix: Arc<Path>,
    is_read_only: bool,
    /// How long a request is repeated while a server is unavailable.
    patience: Duration,
    yields: bool,
    /// Whether only the owner gets access to new files and directories.
    is_private: bool,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.url()).finish()
    }
}

impl Store {
    /// The root of the configured store, if there is one. Sends no request.
    pub fn open(config: &Config) -> Result<Option<Self>> {
        config.validate_object_store().map_err(|error| Error::Config(error.to_string()))?;
        let Some(text) = &config.object_store else { return Ok(None) };
        let invalid = |reason: String| Error::Config(format!("invalid object store URL: {reason}"));
        let url = Url::parse(text).map_err(|error| invalid(error.to_string()))?;
        let parts: Vec<_> = url.path().split('/').filter(|part| !part.is_empty()).collect();
        let prefix =
            Path::from_url_path(parts.join("/")).map_err(|error| invalid(error.to_string()))?;
        let server = |provider| {
            let backend = Backend::Server(Arc::new(Server::new(provider, &url, config)?));
            Client::new(format!("{}://{}", url.scheme(), url.authority()), backend).with_threads()
        };
        let client = match url.scheme() {
            "file" => directory::client()?,
            "s3" => server(Provider::S3)?,
            "gs" => server(Provider::Google)?,
            "az" => server(Provider::Azure)?,
            _ => testing::registered(url.authority())
                .ok_or_else(|| invalid("use file://, s3://, gs:// or az://".to_owned()))?,
        };
        Ok(Some(Self::new(client, prefix)))
    }

    pub(crate) fn new(client: Client, prefix: Path) -> Self {
        let (client, prefix) = (Arc::new(client), Arc::new(prefix));
        Self {
            client,
            prefix,
            is_read_only: false,
            patience: Duration::ZERO,
            yields: false,
            is_private: true,
        }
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

    /// A handle that waits this long for a server that throttles, stalls or fails, and a fraction of it for a withheld object.
    #[must_use]
    pub fn patient(&self, patience: Duration) -> Self {
        Self { patience, ..self.clone() }
    }

    /// With `yields`, a handle whose requests run at the lowest CPU priority.
    #[must_use]
    pub fn yielding(&self, yields: bool) -> Self {
        Self { yields, ..self.clone() }
    }

    /// A handle whose new files and directories follow the umask, for data that other programs read.
    #[must_use]
    pub fn with_umask(&self) -> Self {
        Self { is_private: false, ..self.clone() }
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

    /// The URL and the server, as all nodes that share the store have them.
    pub fn address(&self) -> (String, String) {
        match &self.client.backend {
            Backend::Memory(memory) => {
                (format!("{}/{}", memory.origin(), self.prefix), String::new())
            }
            _ => (self.url(), self.client.endpoint().to_owned()),
        }
    }

    /// Why deleted objects still exist, as far as the server's responses tell.
    pub fn keeps_deleted(&self) -> Option<String> {
        self.server()?.keeps_deleted()
    }

    /// What may keep deleted objects, although the server's responses have not told.
    pub fn may_keep_deleted(&self) -> Option<&'static str> {
        self.server()?.may_keep_deleted()
    }

    /// The name of the object that `error` finds damaged or missing.
    pub fn damaged_name<'a>(&self, error: &'a Error) -> Option<&'a str> {
        let (Error::Missing { object } | Error::Damaged { object, .. }) = error else {
            return None;
        };
        Some(object.strip_prefix(&self.url())?.trim_start_matches('/'))
    }

    /// Changes with the keys and the region.
    pub fn fingerprint(&self) -> u32 {
        self.server().map_or(0, |server| server.fingerprint)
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

    /// The bytes that the link uploads in a few seconds, as far as that is known.
    pub fn upload_window(&self) -> u64 {
        self.client.window(Op::Put).map_or(u64::MAX, |window| window.bytes())
    }

    /// As [`Store::upload_window`], for downloads.
    pub fn download_window(&self) -> u64 {
        self.client.window(Op::Get).map_or(u64::MAX, |window| window.bytes())
    }

    /// Whether any download has received bytes within `time`.
    pub fn has_received_within(&self, time: Duration) -> bool {
        self.client.window(Op::Get).is_some_and(|window| window.has_advanced_within(time))
    }

    /// Checks that the bucket or directory exists and can be read.
    #[boxed]
    pub async fn ping(&self) -> Result<()> {
        self.list("probe").await.map(drop)
    }

    /// The sorted names of the directories under this root that can be cluster ids.
    #[boxed]
    pub async fn clusters(&self) -> Result<Vec<String>> {
        let (_, found) = self.list_top().await?;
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
        let bytes = payload.content_length() as u64;
        let put = self.request(Op::Put, name, bytes, |call| {
            let sent = payload.clone();
            async move { call.objects.put_opts(&call.path, sent, PutMode::Create.into()).await }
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
    pub async fn size(&self, name: &str) -> Result<u64> {
        let is_server = matches!(self.client.backend, Backend::Server(_));
        let size = self.request(Op::Get, name, 0, |call| async move {
            if !is_server {
                return Ok(call.objects.head(&call.path).await?.size);
            }
            // The response to a HEAD has no error code.
            let first = GetOptions::new().with_range(Some(0..1));
            let found = call.objects.get_opts(&call.path, first).await?;
            let size = found.meta.size;
            found.bytes().await.map(|_| size)
        });
        size.await
    }

    /// Succeeds if the object is missing.
    #[boxed]
    pub async fn delete(&self, name: &str) -> Result<()> {
        self.delete_all(&[name.to_owned()]).await
    }

    /// Deletes a temporary object, unless the bucket's lock retains it.
    #[boxed]
    pub async fn discard(&self, name: &str) -> Result<()> {
        match self.delete(name).await {
            Err(error) if error.is_locked() => Ok(()),
            deleted => deleted,
        }
    }

    /// Deletes in batches, each in no particular order. After an error, any object of that batch may be left, and all later ones are.
    #[boxed]
    pub async fn delete_all(&self, names: &[String]) -> Result<()> {
        // The fault hook sees every name.
        let is_memory = matches!(self.client.backend, Backend::Memory(_));
        // S3 reports only a missing bucket.
        let reports_missing = self.provider() != Some(Provider::S3);
        for batch in names.chunks(if is_memory { 1 } else { DELETE_BATCH }) {
            let deletion = self.request(Op::Delete, &batch[0], 0, |call| {
                let paths: Vec<_> = batch.iter().map(|name| Ok(self.path(name))).collect();
                async move {
                    let mut results = call.objects.delete_stream(stream::iter(paths).boxed());
                    let mut outcome = Ok(());
                    while let Some(result) = results.next().await {
                        match result {
                            Err(object_store::Error::NotFound { .. }) if reports_missing => {}
                            Err(error) => outcome = outcome.and(Err(error)),
                            Ok(_) => call.advance(),
                        }
                    }
                    outcome
                }
            });
            deletion.await?;
        }
        Ok(())
    }

    /// Copies `name` of `from` to `new_name`, which is unused or an earlier copy. Downloads it only if the server cannot copy it.
    #[boxed]
    pub async fn copy(&self, from: &Self, name: &str, new_name: &str) -> Result<()> {
        if self.can_copy(from) {
            let is_directory = self.is_directory();
            let copy = self.request(Op::Put, new_name, 0, |call| {
                call.allow_for(COPY_BYTES);
                let source = from.path(name);
                async move {
                    if is_directory {
                        return call.objects.copy_if_not_exists(&source, &call.path).await;
                    }
                    call.objects.copy(&source, &call.path).await
                }
            });
            if copy.await.is_ok() {
                return Ok(());
            }
        }
        self.create(new_name, from.get(name).await?).await
    }

    /// Whether the server may copy from `from` by itself. Azure may respond before a copy is complete.
    pub(crate) fn can_copy(&self, from: &Self) -> bool {
        let (own, other) = (&self.client, &from.client);
        (&own.origin, own.endpoint()) == (&other.origin, other.endpoint())
            && self.provider() != Some(Provider::Azure)
    }

    fn provider(&self) -> Option<Provider> {
        self.server().map(|server| server.target.provider)
    }

    fn server(&self) -> Option<&Server> {
        match &self.client.backend {
            Backend::Server(server) => Some(server.as_ref()),
            Backend::Directory(_) | Backend::Memory(_) => None,
        }
    }
}

fn is_same(found: &[u8], payload: &Payload) -> bool {
    let rest = payload.iter().try_fold(found, |rest, piece| rest.strip_prefix(&piece[..]));
    rest.is_some_and(<[u8]>::is_empty)
}
