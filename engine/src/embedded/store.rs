//! Opens and closes an embedded store.
//!
//! Invariant: a directory is marked as embedded before the engine writes anything to it.

use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle, ThreadId};

use jangbu_panics::sync::Mutex;

use super::append::Queue;
use super::catalog::Catalog;
use super::error::{Error, Result};
use super::log::Log;
use super::options::{LogOptions, StoreOptions};
use super::park::Stop;
use super::{reclaim, upkeep};
use crate::log::logs::Engine;
use crate::maintenance::disk::{Ballast, Budget, Priority, volume};
use crate::store::db::preflight;
use crate::store::directory::stable_path;
use crate::store::format;

/// Whether `dir` holds an embedded store.
pub fn is_store(dir: impl AsRef<Path>) -> bool {
    format::is_embedded(dir.as_ref())
}

/// The name of a file in `dir`, apart from those that file systems and tools add by themselves.
fn other_file(dir: &Path) -> std::io::Result<Option<String>> {
    for file in std::fs::read_dir(dir)? {
        let name = file?.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && name != "lost+found" && name != format::CREATING {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// A directory of named logs. Clones share it, and any thread may use it.
///
/// It closes when the last `Store` and [`Log`] are dropped, which blocks as [`Store::close`] does.
#[derive(Debug, Clone)]
pub struct Store(Arc<Running>);

/// What the handles and the threads share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) engine: Engine,
    pub(super) budget: Budget,
    pub(super) catalog: Catalog,
    pub(super) appends: Queue,
    pub(super) stop: Stop,
    /// Held for the whole of closing.
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// What only the handles hold.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) shared: Arc<Shared>,
    thread_ids: Vec<ThreadId>,
}

impl Store {
    /// Opens the store in `dir` with the default options. A new store needs a directory that is empty or does not exist.
    ///
    /// # Errors
    /// As [`Store::open_with`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        Self::open_with(dir, StoreOptions::new())
    }

    /// Opens or creates the store in `dir`. After a crash this recovers it, also on a full disk.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::Locked`], [`Error::BrokerDirectory`], [`Error::Damaged`], [`Error::Io`].
    pub fn open_with(dir: impl AsRef<Path>, options: StoreOptions) -> Result<Self> {
        let (dir, sizing) = (dir.as_ref(), options.sizing()?);
        if dir.as_os_str().is_empty() {
            return Err(Error::Invalid("the path of the store's directory is empty".to_owned()));
        }
        let failed = |error| Error::Io(format!("{} cannot be used: {error}", dir.display()));
        if dir.is_file() {
            return Err(Error::Invalid(format!("{} is a file, not a directory", dir.display())));
        }
        std::fs::create_dir_all(dir).map_err(failed)?;
        let dir = stable_path(dir).map_err(failed)?;
        if !is_store(&dir) {
            let (is_broker, other) = (format::exists(&dir), other_file(&dir).map_err(failed)?);
            // Another process may have created the store since the first look.
            match other.filter(|_| !is_store(&dir)) {
                Some(_) if is_broker => return Err(Error::BrokerDirectory(dir)),
                Some(name) => {
                    let dir = dir.display();
                    return Err(Error::Invalid(format!(
                        "{dir} is not a store and holds other files, such as {name:?}; use a new or empty directory"
                    )));
                }
                None => {}
            }
        }
        if !dir.join(format::EMBEDDED).exists() {
            format::begin(&dir).map_err(Error::of)?;
            format::set_marker(&dir, format::EMBEDDED, true).map_err(Error::of)?;
        }
        let sizes = sizing.options(volume(&dir).map_err(failed)?.total);
        let on_failure = Arc::new(
            |error: &crate::error::Error| tracing::error!(%error, "the store has stopped"),
        );
        preflight::check_marked(&dir, &sizes).map_err(Error::of)?;
        let needed = sizes.unwritten_bytes_max();
        let open = || Engine::open(&dir, sizes, on_failure);
        let engine = Ballast::lend(&dir, needed, open).map_err(Error::of)?;
        engine.raise_format().map_err(Error::of)?;
        let shared = Arc::new(Shared {
            catalog: Catalog::load(&engine, sizing.engine.accept_loss)?,
            budget: Budget::new(dir, sizing, Some(engine.clone()), volume),
            engine,
            appends: Queue::default(),
            stop: Stop::default(),
            threads: Mutex::default(),
        });
        let mut running = Running { thread_ids: shared.engine.handle.thread_ids.clone(), shared };
        running
            .spawn("store-append", |shared| shared.appends.run(&shared.budget))
            .map_err(failed)?;
        running.spawn("store-upkeep", upkeep::run).map_err(failed)?;
        running.spawn("store-reclaim", reclaim::run).map_err(failed)?;
        Ok(Self(Arc::new(running)))
    }

    /// The log with this name. One that exists keeps its options; otherwise it is created with the defaults.
    ///
    /// # Errors
    /// [`Error::Invalid`] unless the name has 1 to 255 bytes and no control characters; [`Error::DiskFull`], [`Error::Damaged`],
    /// [`Error::Closed`], [`Error::Io`].
    pub fn log(&self, name: &str) -> Result<Log> {
        self.open_log(name, None)
    }

    /// As [`Store::log`], but the log has these options from now on, in place of all earlier ones.
    ///
    /// # Errors
    /// As [`Store::log`]; [`Error::WouldDelete`] if they would delete records that the log holds, unless they have
    /// [`LogOptions::accept_loss`].
    pub fn log_with(&self, name: &str, options: LogOptions) -> Result<Log> {
        self.open_log(name, Some(options))
    }

    fn open_log(&self, name: &str, options: Option<LogOptions>) -> Result<Log> {
        let Shared { catalog, budget, .. } = &*self.0.shared;
        let handle = |open| Log { open, running: Arc::clone(&self.0) };
        let guarded = options.filter(|it| !it.accepts_loss);
        let check = |open| guarded.map_or(Ok(()), |options| handle(open).check_keeps(options));
        let stored = options.map(|it| it.accept_loss(false));
        catalog.log(name, stored, budget, check).map(handle)
    }

    /// The names of all logs, sorted.
    #[must_use]
    pub fn logs(&self) -> Vec<String> {
        self.0.shared.catalog.names()
    }

    /// Deletes a log, durably, and returns whether it existed. Its disk space comes back in the background.
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Io`].
    pub fn delete(&self, name: &str) -> Result<bool> {
        // Earlier appends must not fail because of it.
        self.0.shared.appends.settle();
        self.0.shared.budget.check();
        self.0.shared.catalog.delete(name)
    }

    /// Waits for all earlier appends, and writes the buffered records to their final files, which shortens the next opening. A completed
    /// append is durable without it. Blocks.
    ///
    /// # Errors
    /// [`Error::Unawaited`], once, if an append has failed whose future was dropped; [`Error::Closed`], [`Error::Io`].
    pub fn flush(&self) -> Result<()> {
        let Shared { engine, budget, appends, .. } = &*self.0.shared;
        appends.settle();
        budget.look();
        engine.flush().map_err(|error| Error::within(&engine.handle, error))?;
        appends.report()
    }

    /// The counters and latency histograms of the engine. No I/O.
    #[must_use]
    pub fn stats(&self) -> crate::metrics::stats::EngineStats {
        self.0.shared.engine.stats()
    }

    /// Completes the queued appends, stops the threads and releases the directory. All handles then fail with [`Error::Closed`].
    ///
    /// # Errors
    /// [`Error::Io`] if a write or sync has failed; [`Error::Unawaited`] as for [`Store::flush`].
    pub fn close(&self) -> Result<()> {
        self.0.close()
    }
}

impl Running {
    fn spawn(&mut self, name: &str, run: fn(&Shared)) -> std::io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || run(&shared))?;
        self.thread_ids.push(thread.thread().id());
        self.shared.threads.lock().push(thread);
        Ok(())
    }

    fn close(&self) -> Result<()> {
        if !self.thread_ids.contains(&thread::current().id()) {
            return self.shared.close();
        }
        // From a waker, on a thread that closing waits for.
        let shared = Arc::clone(&self.shared);
        let closing = thread::Builder::new().spawn(move || shared.close());
        closing.map(drop).map_err(|error| Error::Io(format!("cannot start a thread: {error}")))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The engine has logged its own failure.
        if let Err(error @ Error::Unawaited(_)) = self.close() {
            tracing::warn!(%error, "the store was dropped");
        }
    }
}

impl Shared {
    fn close(&self) -> Result<()> {
        self.appends.close();
        self.stop.set();
        let mut threads = self.threads.lock();
        if threads.drain(..).map(JoinHandle::join).filter(std::result::Result::is_err).count() > 0 {
            self.engine.handle.core.fail(&crate::error::Error::Closed);
        }
        // The names of the logs are in these files. This also makes the engine copy those that its closing writes.
        if !self.engine.handle.core.is_closed() && self.budget.check_directory() {
            let room = self.budget.room(Priority::Cleaner);
            upkeep::report("copying the shared SST files", self.engine.copy_shared_files(room));
        }
        let closed = self.engine.close();
        drop(threads);
        self.catalog.close();
        closed.map_err(|error| Error::within(&self.engine.handle, error))?;
        self.appends.report()
    }
}
