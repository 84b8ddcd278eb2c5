//! Runs one request: with a deadline, a bound on concurrency, counters, a classified error, and retries.
//!
//! Requests run on threads of their own. So signing an upload, a slow resolver or a hung mount delays no other work, and
//! shutdown does not wait for them. Reads and writes have separate slots, so that neither starves the other.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use jangbu_base::platform;
use jangbu_base::resources::background::make_way;
use jangbu_base::resources::descriptors::Descriptors;
use jangbu_panics::sync::Mutex;
use object_store::list::PaginatedListStore;
use object_store::path::Path;
use object_store::{ObjectStore, RetryError};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::server::Server;
use super::{Store, directory};
use crate::testing::Memory;
use crate::{Error, Result};

/// A request may take this long, plus the time for its bytes at [`BYTES_PER_MS_MIN`].
const TIMEOUT: Duration = Duration::from_secs(15);
/// A sync on a busy disk can stall for longer, and a retry would only queue behind it.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(60);
const BYTES_PER_MS_MIN: u64 = 512;
/// Signing hashes every uploaded byte, and must not take a core from produce requests.
const NICE: i32 = 10;
/// The pause between the attempts of a patient handle doubles from the first to the second.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(10));
pub(super) const TRUNCATED: &str = "it is truncated";

pub(crate) type Work<T> = BoxFuture<'static, object_store::Result<T>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op {
    /// Also a copy.
    Put,
    Get,
    List,
    Delete,
}

impl Op {
    fn is_write(self) -> bool {
        matches!(self, Self::Put | Self::Delete)
    }
}

/// Requests since the store was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    pub puts: u64,
    pub gets: u64,
    pub lists: u64,
    pub deletes: u64,
    /// Requests that failed or were refused.
    pub errors: u64,
    pub put_bytes: u64,
    pub get_bytes: u64,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) stats: Stats,
    pub(super) outage: Option<Error>,
}

/// The library's client.
#[derive(Clone)]
pub(crate) struct Connection {
    objects: Arc<dyn ObjectStore>,
    pages: Option<Arc<dyn PaginatedListStore>>,
}

impl Connection {
    pub(super) fn of(client: impl ObjectStore + PaginatedListStore) -> Self {
        let client = Arc::new(client);
        Self { objects: Arc::clone(&client) as _, pages: Some(client) }
    }
}

pub(crate) enum Backend {
    Directory(Arc<dyn ObjectStore>),
    Server(Arc<Server>),
    Memory(Memory),
}

pub(crate) struct Client {
    /// The URL without its path.
    pub(super) origin: String,
    pub(super) backend: Backend,
    /// `None` for a store in memory, which runs on the caller's task.
    runtime: Option<Runtime>,
    reads: Arc<Semaphore>,
    writes: Arc<Semaphore>,
    pub(super) state: Mutex<State>,
}

impl Client {
    pub(crate) fn new(origin: String, backend: Backend) -> Self {
        let slots = Descriptors::of_process().object_store();
        let [reads, writes] = [slots - slots / 4, slots / 4].map(|n| Arc::new(Semaphore::new(n)));
        Self { origin, backend, runtime: None, reads, writes, state: Mutex::default() }
    }

    pub(super) fn with_threads(mut self) -> Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads((platform::cores() / 2).clamp(2, 8))
            .max_blocking_threads(Descriptors::of_process().object_store())
            .thread_name("object-store")
            .on_thread_start(|| make_way(NICE))
            .enable_all()
            .build()
            .map_err(|error| Error::Config(format!("cannot start threads: {error}")))?;
        self.runtime = Some(runtime);
        Ok(self)
    }

    pub(super) fn endpoint(&self) -> &str {
        match &self.backend {
            Backend::Server(server) => &server.target.endpoint,
            Backend::Directory(_) | Backend::Memory(_) => "",
        }
    }

    fn connection(&self) -> Connection {
        match &self.backend {
            Backend::Server(server) => server.connection(),
            Backend::Directory(objects) => Connection { objects: Arc::clone(objects), pages: None },
            Backend::Memory(memory) => Connection { objects: memory.objects(), pages: None },
        }
    }

    /// Whether the request that `used` has failed for this reason is worth repeating with another client.
    async fn renew(&self, used: &Connection, refusal: &str) -> bool {
        let (Backend::Server(server), Some(runtime)) = (&self.backend, &self.runtime) else {
            return false;
        };
        let (server, refusal) = (Arc::clone(server), refusal.to_owned());
        if let Ok(Err(error)) = runtime.spawn_blocking(move || server.renew(&refusal)).await {
            jangbu_log::debug!(%error, "failed to read the keys of the object store again");
        }
        !Arc::ptr_eq(&used.objects, &self.connection().objects)
    }

    async fn run<T: Send + 'static>(&self, op: Op, work: Work<T>) -> object_store::Result<T> {
        let Some(runtime) = &self.runtime else { return work.await };
        let slots = if op.is_write() { &self.writes } else { &self.reads };
        let slot = Arc::clone(slots).acquire_owned().await;
        let task = runtime.spawn(platform::task(async move {
            let _slot = slot;
            work.await
        }));
        match self.backend {
            // A system call cannot be cancelled, so it keeps its slot until it returns.
            Backend::Directory(_) => task.await?,
            _ => AbortOnDropHandle::new(task).await?,
        }
    }

    fn count(&self, op: Op, error: Option<&Error>) {
        let State { stats, outage } = &mut *self.state.lock();
        match op {
            Op::Put => stats.puts += 1,
            Op::Get => stats.gets += 1,
            Op::List => stats.lists += 1,
            Op::Delete => stats.deletes += 1,
        }
        *outage = error.filter(|error| error.is_outage()).cloned();
        stats.errors += u64::from(outage.is_some());
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// What a request works with.
pub(super) struct Call {
    pub(super) objects: Arc<dyn ObjectStore>,
    pub(super) pages: Option<Arc<dyn PaginatedListStore>>,
    pub(super) path: Path,
    /// Bytes that the deadline does not cover yet.
    bytes: Arc<AtomicU64>,
}

impl Call {
    pub(super) fn extend_deadline(&self, bytes: u64) {
        self.bytes.fetch_max(bytes, Ordering::Relaxed);
    }
}

impl Store {
    /// Runs the request that `start` makes for `name`. It sends `bytes`.
    pub(super) fn request<'a, T, F>(
        &'a self,
        op: Op,
        name: &'a str,
        bytes: u64,
        start: impl Fn(Call) -> F + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<T>>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        Box::pin(self.repeat(op, name, bytes, Box::new(move |call| start(call).boxed())))
    }

    async fn repeat<T: Send + 'static>(
        &self,
        op: Op,
        name: &str,
        bytes: u64,
        start: Box<dyn Fn(Call) -> Work<T> + Send + Sync + '_>,
    ) -> Result<T> {
        let (began, mut pause) = (Instant::now(), BACKOFF.0);
        loop {
            let (used, path) = (self.client.connection(), self.path(name));
            let (Connection { objects, pages }, bytes) = (used.clone(), Arc::new(bytes.into()));
            let work =
                start(Call { objects, pages, path: path.clone(), bytes: Arc::clone(&bytes) });
            let work = match &self.client.backend {
                Backend::Directory(_) => {
                    directory::guard(Arc::clone(&self.prefix), op, path, work).boxed()
                }
                Backend::Server(_) => work,
                Backend::Memory(memory) => memory.clone().inject(op, path, work).boxed(),
            };
            let result = self.finish(op, name, &bytes, work).await;
            self.client.count(op, result.as_ref().err());
            match result {
                Err(Error::Refused { ref reason, .. })
                    if self.client.renew(&used, reason).await => {}
                Err(Error::Unavailable { .. }) if self.waits(began, pause == BACKOFF.0) => {
                    tokio::time::sleep(pause).await;
                    pause = (2 * pause).min(BACKOFF.1);
                }
                result => return result,
            }
        }
    }

    /// A server that has never responded gets only a second attempt, because the settings may be wrong.
    fn waits(&self, began: Instant, is_first: bool) -> bool {
        let Backend::Server(server) = &self.client.backend else { return false };
        began.elapsed() < self.patience && (is_first || server.observer.0.lock().is_reachable)
    }

    /// Runs `work` until its deadline.
    pub(super) async fn finish<T: Send + 'static>(
        &self,
        op: Op,
        name: &str,
        bytes: &AtomicU64,
        work: Work<T>,
    ) -> Result<T> {
        if self.is_read_only && op.is_write() {
            return Err(self.refused(name, "it is open for reading only"));
        }
        let mut running = std::pin::pin!(self.client.run(op, work));
        let mut wait = if self.is_directory() { DIRECTORY_TIMEOUT } else { TIMEOUT };
        let mut waited = Duration::ZERO;
        while !wait.is_zero() {
            if let Ok(result) = tokio::time::timeout(wait, &mut running).await {
                return result.map_err(|error| self.classify(op, name, &error));
            }
            waited += wait;
            wait = Duration::from_millis(bytes.swap(0, Ordering::Relaxed) / BYTES_PER_MS_MIN);
        }
        let reason = format!("{} timed out after {} s", self.client.endpoint(), waited.as_secs());
        Err(self.unavailable(name, reason.trim_start()))
    }

    fn classify(&self, op: Op, name: &str, error: &object_store::Error) -> Error {
        let object = self.url_of(name);
        let mut cause: &(dyn std::error::Error + 'static) = error;
        let mut response = None;
        while let Some(source) = cause.source() {
            cause = source;
            response = response.or(source.downcast_ref::<RetryError>());
        }
        let reason = cause.to_string();
        match (error, &self.client.backend) {
            (object_store::Error::AlreadyExists { .. }, _) if op == Op::Put => {
                Error::Exists { object }
            }
            // The library does not export this error's type.
            _ if reason.starts_with("Wanted range starting at") => self.damaged(name, TRUNCATED),
            (_, Backend::Server(server)) => server.classify(op, object, response, &reason),
            (object_store::Error::NotFound { .. }, _) => Error::Missing { object },
            _ => Error::Unavailable { object, reason },
        }
    }
}

/// An error that is reported as an outage.
pub(crate) fn failure(reason: impl ToString) -> object_store::Error {
    object_store::Error::Generic { store: "jangbu", source: reason.to_string().into() }
}
