//! Opens and closes an embedded store.
//!
//! Invariant: a directory is marked as embedded before the engine writes anything to it.

use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle, ThreadId};

use jangbu_panics::sync::Mutex;

use super::append::Queue;
use super::batch::Batch;
use super::catalog::{Catalog, OpenLog};
use super::error::{Error, Result};
use super::log::Log;
use super::options::{LogOptions, StoreOptions};
use super::park::Stop;
use super::task::{self, Pool};
use super::{backup, reclaim, scrub, upkeep};
use crate::log::logs::Engine;
use crate::maintenance::disk::{Ballast, Budget, Priority, volume};
use crate::store::db::preflight;
use crate::store::directory::stable_path;
use crate::store::format;

/// Whether `dir` holds an embedded store.
pub fn is_store(dir: impl AsRef<Path>) -> bool {
    format::is_embedded(dir.as_ref())
}

/// The name of a file in `dir`, apart from `own` and those that file systems and tools add by themselves.
pub(super) fn other_file(dir: &Path, own: &str) -> std::io::Result<Option<String>> {
    for file in std::fs::read_dir(dir)? {
        let name = file?.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && name != "lost+found" && name != own {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// A directory of named logs. Clones share it, and any thread may use it.
///
/// It closes when the last `Store` and [`Log`] are dropped, which blocks as [`Store::close`] does.
#[derive(Debug, Clone)]
pub struct Store(pub(super) Arc<Running>);

/// What the handles and the threads share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) engine: Engine,
    pub(super) budget: Budget,
    pub(super) catalog: Catalog,
    pub(super) appends: Queue,
    pub(super) tasks: Pool,
    pub(super) options: StoreOptions,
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
        backup::check_complete(&dir)?;
        if !is_store(&dir) {
            let (is_broker, other) =
                (format::exists(&dir), other_file(&dir, format::CREATING).map_err(failed)?);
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
            tasks: Pool::default(),
            options,
            stop: Stop::default(),
            threads: Mutex::default(),
        });
        let mut running = Running { thread_ids: shared.engine.handle.thread_ids.clone(), shared };
        running.start_threads().map_err(failed)?;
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
        catalog.log(name, stored, budget, check).map(|open| self.hand_out(open))
    }

    /// The log with this name, if it exists. Nothing is created.
    ///
    /// # Errors
    /// As [`Store::log`].
    pub fn existing_log(&self, name: &str) -> Result<Option<Log>> {
        Ok(self.0.shared.catalog.existing(name)?.map(|open| self.hand_out(open)))
    }

    /// Records that have expired while the store was closed are never seen. Only now, because the caller may have changed the options.
    fn hand_out(&self, open: Arc<OpenLog>) -> Log {
        open.first_use.call_once(|| reclaim::expire_now(&open, &self.0.shared.budget));
        Log { open, running: Arc::clone(&self.0) }
    }

    /// Begins an atomic append to any of its logs.
    pub fn batch(&self) -> Batch {
        Batch::new(&self.0)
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

    /// The options with which it was opened.
    pub fn options(&self) -> StoreOptions {
        self.0.shared.options.clone()
    }

    /// The space of its records and key indexes, on the disk and in write buffers, including what is deleted and not yet reclaimed.
    /// The journal and the ballast do not count. May block on the disk.
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Io`].
    pub fn size_bytes(&self) -> Result<u64> {
        let engine = &self.0.shared.engine;
        let space = engine.space().map_err(|error| Error::within(&engine.handle, error))?;
        Ok(space.stored_bytes)
    }

    /// The counters and latency histograms of the engine. No I/O.
    #[must_use]
    pub fn stats(&self) -> crate::metrics::stats::EngineStats {
        self.0.shared.engine.stats()
    }

    /// Completes the queued appends, stops the threads and releases the directory. All handles then fail with [`Error::Closed`].
    ///
    /// First it applies retention, and spends up to about a second on compaction and on reclaiming disk space, so that these also
    /// happen in a program that runs only briefly. It completes an erasure that is [overdue](StoreOptions::erase_deadline).
    ///
    /// # Errors
    /// [`Error::Io`] if a write or sync has failed; [`Error::Unawaited`] as for [`Store::flush`].
    pub fn close(&self) -> Result<()> {
        self.0.close()
    }
}

impl Running {
    fn start_threads(&mut self) -> std::io::Result<()> {
        self.spawn("store-append", |shared| {
            shared.appends.run(&shared.engine, &shared.budget, shared.catalog.restored)
        })?;
        self.spawn("store-upkeep", upkeep::run)?;
        self.spawn("store-reclaim", reclaim::run)?;
        self.spawn("store-scrub", scrub::run)?;
        (0..task::THREADS).try_for_each(|_| self.spawn("store-task", |it| it.tasks.run(&it.budget)))
    }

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
        self.tasks.close();
        self.stop.set();
        let mut threads = self.threads.lock();
        if threads.drain(..).map(JoinHandle::join).filter(std::result::Result::is_err).count() > 0 {
            self.engine.handle.core.fail(&crate::error::Error::Closed);
        }
        // The names of the logs are in these files. This also makes the engine copy those that its closing writes.
        if !self.engine.handle.core.is_closed() && self.budget.check_directory() {
            let free_space = self.budget.room(Priority::Cleaner);
            upkeep::report(
                "copying the shared SST files",
                self.engine.copy_shared_files(free_space),
            );
        }
        let closed = self.engine.close();
        drop(threads);
        self.catalog.close();
        closed.map_err(|error| Error::within(&self.engine.handle, error))?;
        self.appends.report()
    }
}
