//! Runs one request: with a timeout that progress renews, a bound on concurrency, counters, a classified error, and retries.
//!
//! Reads and writes have separate slots, so that neither starves the other.
//!
//! Not here: where requests run (`threads.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use jangbu_base::platform;
use jangbu_base::resources::descriptors::Descriptors;
use jangbu_panics::sync::Mutex;
use object_store::list::PaginatedListStore;
use object_store::path::Path;
use object_store::{ObjectStore, RetryError};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::credentials::NoCredentials;
use super::refusals::Refusals;
use super::server::Server;
use super::threads::Threads;
use super::window::Window;
use super::{Store, directory};
use crate::testing::Memory;
use crate::{Error, Result};

/// A request may go this long without progress.
const TIMEOUT: Duration = Duration::from_secs(15);
/// A sync on a busy disk can stall for longer, and a retry would only queue behind it.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_POLL: Duration = Duration::from_secs(1);
/// Uploads and file reads show no progress. They may take as long as the link needs at this multiple of its measured time, ...
const WINDOW_MS: u64 = 16_000;
/// ... and at least as long as at this rate.
const BYTES_PER_MS_MAX: u64 = 512;
/// Smaller transfers do not wait for the window.
const SMALL_BYTES: u64 = 16 << 10;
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
    pub(super) objects: Arc<dyn ObjectStore>,
    pub(super) pages: Option<Arc<dyn PaginatedListStore>>,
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
    threads: Option<Threads>,
    reads: Arc<Semaphore>,
    writes: Arc<Semaphore>,
    downloads: Arc<Window>,
    uploads: Arc<Window>,
    pub(super) state: Mutex<State>,
    pub(super) refusals: Mutex<Refusals>,
}

impl Client {
    pub(crate) fn new(origin: String, backend: Backend) -> Self {
        let slots = Descriptors::of_process().object_store();
        let [reads, writes] = [slots - slots / 4, slots / 4].map(|n| Arc::new(Semaphore::new(n)));
        let (downloads, uploads) = (Window::new(), Window::new());
        Self {
            origin,
            backend,
            threads: None,
            reads,
            writes,
            downloads,
            uploads,
            state: Mutex::default(),
            refusals: Mutex::default(),
        }
    }

    pub(super) fn with_threads(mut self) -> Result<Self> {
        let failed = |error| Error::Config(format!("cannot start threads: {error}"));
        let is_directory = matches!(self.backend, Backend::Directory(_));
        self.threads = Some(Threads::start(is_directory).map_err(failed)?);
        Ok(self)
    }

    pub(super) fn endpoint(&self) -> &str {
        match &self.backend {
            Backend::Server(server) => &server.target.endpoint,
            Backend::Directory(_) | Backend::Memory(_) => "",
        }
    }

    pub(super) fn connection(&self) -> Connection {
        match &self.backend {
            Backend::Server(server) => server.connection(),
            Backend::Directory(objects) => Connection { objects: Arc::clone(objects), pages: None },
            Backend::Memory(memory) => Connection { objects: memory.objects(), pages: None },
        }
    }

    /// Whether the request that `used` has failed for this reason is worth repeating with another client.
    async fn renew(&self, used: &Connection, refusal: &str) -> bool {
        let (Backend::Server(server), Some(threads)) = (&self.backend, &self.threads) else {
            return false;
        };
        let (server, refusal) = (Arc::clone(server), refusal.to_owned());
        let renewing = threads.runtime(false).spawn_blocking(move || server.renew(&refusal));
        if let Ok(Err(error)) = renewing.await {
            jangbu_log::debug!(%error, "failed to read the keys of the object store again");
        }
        !Arc::ptr_eq(&used.objects, &self.connection().objects)
    }

    /// `None` for a store in memory, which has no link.
    pub(super) fn window(&self, op: Op) -> Option<&Arc<Window>> {
        self.threads.as_ref().map(|_| if op.is_write() { &self.uploads } else { &self.downloads })
    }

    async fn run<T: Send + 'static>(
        &self,
        op: Op,
        yields: bool,
        progress: Arc<Progress>,
        work: Work<T>,
    ) -> object_store::Result<T> {
        let Some(threads) = &self.threads else { return work.await };
        let slots = Arc::clone(if op.is_write() { &self.writes } else { &self.reads });
        let is_directory = matches!(self.backend, Backend::Directory(_));
        let work = if is_directory { work } else { threads.with_drivers(work) };
        // In a task, so that a caller that is not polled holds no share.
        let task = threads.runtime(yields).spawn(platform::task(async move {
            let mut share = None;
            if let Some(window) = progress.window.clone().filter(|_| progress.bytes > SMALL_BYTES) {
                progress.is_queued.store(true, Ordering::Relaxed);
                let admitted = window.admit(progress.bytes).await;
                share = Some(admitted.ok_or_else(|| failure("earlier transfers have timed out"))?);
                progress.is_queued.store(false, Ordering::Relaxed);
            }
            let slot = slots.acquire_owned().await;
            let work = work.inspect(move |_| drop(slot));
            // A system call cannot be cancelled, so it keeps its slot until it returns.
            let done = if is_directory { platform::spawn(work).await? } else { work.await }?;
            if let Some(share) = share {
                share.complete();
            }
            Ok(done)
        }));
        AbortOnDropHandle::new(task).await?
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
        stats.errors += u64::from(outage.is_some() || error.is_some_and(Error::is_withheld));
    }
}

/// How far one attempt has come.
#[derive(Default)]
pub(super) struct Progress {
    /// The size of the transfer, if it is known beforehand.
    bytes: u64,
    window: Option<Arc<Window>>,
    is_queued: AtomicBool,
    steps: AtomicU64,
    /// Bytes that move without any sign of progress.
    unseen_bytes: AtomicU64,
}

impl Progress {
    /// How much longer than usual the request may be silent.
    fn allowance(&self) -> Duration {
        let rate = self.window.as_ref().map_or(u64::MAX, |window| window.bytes() / WINDOW_MS);
        Duration::from_millis(
            self.unseen_bytes.load(Ordering::Relaxed) / rate.clamp(1, BYTES_PER_MS_MAX),
        )
    }
}

/// What a request works with.
pub(super) struct Call {
    pub(super) objects: Arc<dyn ObjectStore>,
    pub(super) pages: Option<Arc<dyn PaginatedListStore>>,
    pub(super) path: Path,
    progress: Arc<Progress>,
}

impl Call {
    /// Renews the timeout.
    pub(super) fn advance(&self) {
        self.progress.steps.fetch_add(1, Ordering::Relaxed);
        self.progress.window.iter().for_each(|window| window.advance());
    }

    /// Extends the timeout by the time for `bytes`.
    pub(super) fn allow_for(&self, bytes: u64) {
        self.progress.unseen_bytes.store(bytes, Ordering::Relaxed);
    }
}

impl Store {
    /// Runs the request that `start` makes for `name`. It transfers `bytes`, or an unknown amount if that is 0.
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
        let (mut began, mut pause) = (Instant::now(), BACKOFF.0);
        loop {
            let (used, path) = (self.client.connection(), self.path(name));
            let window =
                self.client.window(op).filter(|_| matches!(op, Op::Get | Op::Put)).cloned();
            let unseen_bytes = if op == Op::Put { bytes } else { 0 }.into();
            let progress =
                Arc::new(Progress { bytes, window, unseen_bytes, ..Progress::default() });
            let Connection { objects, pages } = used.clone();
            let work =
                start(Call { objects, pages, path: path.clone(), progress: Arc::clone(&progress) });
            let work = self.on_backend(op, path, work);
            let error = match self.finish(op, name, &progress, work).await {
                Ok(done) => {
                    self.client.count(op, None);
                    if matches!(op, Op::Get | Op::Put) {
                        self.note_served(name);
                    }
                    return Ok(done);
                }
                Err(error) => error,
            };
            if let Error::Refused { reason, .. } = &error
                && self.client.renew(&used, reason).await
            {
                self.client.count(op, Some(&error));
                continue;
            }
            let error = if op == Op::Get { self.judge(name, error).await } else { error };
            self.client.count(op, Some(&error));
            match error {
                // The download resumes.
                Error::Unavailable { .. }
                    if op == Op::Get && progress.steps.load(Ordering::Relaxed) > 0 =>
                {
                    (began, pause) = (Instant::now(), BACKOFF.0);
                    continue;
                }
                Error::Unavailable { .. } if self.waits(began, pause == BACKOFF.0) => {}
                Error::Withheld { .. } if self.waits_for_withheld(began) => {}
                _ => return Err(error),
            }
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(BACKOFF.1);
        }
    }

    /// Adds what the back end does around a request for `path`.
    pub(super) fn on_backend<T: Send + 'static>(
        &self,
        op: Op,
        path: Path,
        work: Work<T>,
    ) -> Work<T> {
        match &self.client.backend {
            Backend::Directory(_) => {
                directory::guard(Arc::clone(&self.prefix), self.is_private, op, path, work).boxed()
            }
            Backend::Server(_) => work,
            Backend::Memory(memory) => memory.clone().inject(op, path, work).boxed(),
        }
    }

    /// A server that has never responded gets only a second attempt, because the settings may be wrong.
    fn waits(&self, began: Instant, is_first: bool) -> bool {
        let Backend::Server(server) = &self.client.backend else { return false };
        began.elapsed() < self.patience && (is_first || server.observer.0.lock().is_reachable)
    }

    /// Runs `work` for as long as it makes progress.
    pub(super) async fn finish<T: Send + 'static>(
        &self,
        op: Op,
        name: &str,
        progress: &Arc<Progress>,
        work: Work<T>,
    ) -> Result<T> {
        if self.is_read_only && op.is_write() {
            return Err(self.refused(name, "it is open for reading only"));
        }
        let mut running =
            std::pin::pin!(self.client.run(op, self.yields, Arc::clone(progress), work));
        let timeout = if self.is_directory() { DIRECTORY_TIMEOUT } else { TIMEOUT };
        let (mut idle, mut steps) = (Duration::ZERO, 0);
        while let Some(left) =
            (timeout + progress.allowance()).checked_sub(idle).filter(|left| !left.is_zero())
        {
            let wait = left.min(PROGRESS_POLL);
            if let Ok(result) = tokio::time::timeout(wait, &mut running).await {
                return result.map_err(|error| self.classify(op, name, &error));
            }
            let before = std::mem::replace(&mut steps, progress.steps.load(Ordering::Relaxed));
            let is_idle = steps == before && !progress.is_queued.load(Ordering::Relaxed);
            idle = if is_idle { idle + wait } else { Duration::ZERO };
        }
        if let Some(window) = progress.window.as_ref().filter(|_| progress.bytes > SMALL_BYTES) {
            window.time_out(timeout);
        }
        let reason = format!("{} timed out after {} s", self.client.endpoint(), idle.as_secs());
        Err(self.unavailable(name, reason.trim_start()))
    }

    fn classify(&self, op: Op, name: &str, error: &object_store::Error) -> Error {
        let object = self.url_of(name);
        let mut cause: &(dyn std::error::Error + 'static) = error;
        let (mut response, mut lacks_credentials) = (None, false);
        while let Some(source) = cause.source() {
            cause = source;
            response = response.or(source.downcast_ref::<RetryError>());
            lacks_credentials |= source.is::<NoCredentials>();
        }
        let reason = cause.to_string();
        match (error, &self.client.backend) {
            _ if lacks_credentials => NoCredentials::classify(object, response, &reason),
            (object_store::Error::AlreadyExists { .. }, _) if op == Op::Put => {
                Error::Exists { object }
            }
            // The library does not export this error's type.
            _ if reason.starts_with("Wanted range starting at") => self.damaged(name, TRUNCATED),
            (_, Backend::Server(server)) => server.classify(op, object, response, &reason),
            (object_store::Error::NotFound { .. }, _) => Error::Missing { object },
            (object_store::Error::PermissionDenied { .. }, _) => Error::Refused { object, reason },
            _ => Error::Unavailable { object, reason },
        }
    }
}

/// An error that is reported as an outage.
pub(crate) fn failure(reason: impl ToString) -> object_store::Error {
    object_store::Error::Generic { store: "jangbu", source: reason.to_string().into() }
}
