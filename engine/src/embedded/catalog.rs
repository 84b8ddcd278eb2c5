//! The logs of an embedded store, by name.
//!
//! A log's name and options are stored where a replica keeps its vote, so they are deleted with it.
//!
//! Invariants:
//! - A log is handed out only once its name is durable, so one without a name is empty unless a repair has lost the name.
//! - Opening the store reads only the names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Once};

use jangbu_panics::sync::Mutex;

use super::error::{Error, RECOVERY, Result};
use super::identity::LogId;
use super::losses;
use super::options::LogOptions;
use super::restored::Restored;
use super::tail::Tail;
use crate::encoding::compaction::KeyIndex;
use crate::encoding::keys::Tag;
use crate::error::Error as EngineError;
use crate::ids::{Offset, PartitionId};
use crate::log::handle::Handle;
use crate::log::logs::{Engine, live};
use crate::log::{self, PartitionLog, recovery};
use crate::maintenance::disk::{Budget, Priority};
use crate::store::db::Db;

const NAME_BYTES_MAX: usize = 255;
/// The disk space for the rows of a new log.
const LOG_BYTES: u64 = 2 << 10;
/// The zstd level of large batches.
const COMPRESSION_LEVEL: i32 = 1;

#[derive(Debug)]
pub(super) struct OpenLog {
    pub(super) name: String,
    pub(super) id: LogId,
    pub(super) partition: PartitionLog,
    pub(super) options: Mutex<LogOptions>,
    pub(super) tail: Arc<Tail>,
    /// Where its last job was put in the queue of appends, whose lock guards this.
    pub(super) place_in_queue: AtomicUsize,
    /// Applies retention before the application gets its first handle.
    pub(super) first_use: Once,
}

impl OpenLog {
    fn open(
        partition: PartitionLog,
        name: &str,
        options: LogOptions,
    ) -> crate::error::Result<Arc<Self>> {
        // Recovery has synced all that it found.
        let tail = Arc::new(Tail::new(partition.state().end_offset.0.unsigned_abs()));
        let log = Self {
            name: name.to_owned(),
            id: LogId::of(&partition, name)?,
            partition,
            options: Mutex::new(options),
            tail,
            place_in_queue: AtomicUsize::default(),
            first_use: Once::new(),
        };
        log.apply(options).map(|()| Arc::new(log))
    }

    fn apply(&self, options: LogOptions) -> crate::error::Result<()> {
        *self.options.lock() = options;
        self.partition.set_compression(options.is_compressed.then_some(COMPRESSION_LEVEL));
        self.partition.set_class(options.retention.class(options.is_compacted))
    }

    /// Durable on return.
    fn save(&self, options: LogOptions) -> crate::error::Result<()> {
        log::wait(|done| self.partition.save_vote(options.encode(&self.name).into(), done))?;
        self.apply(options)
    }

    /// Turns the key index on, unless the log is empty, and returns whether it is on. A repair drops it, so a log without one may have keys.
    pub(super) fn require_key_index(&self) -> crate::error::Result<bool> {
        if self.partition.key_index() == KeyIndex::Off {
            if self.partition.state().log_start_offset >= self.end() {
                return Ok(false);
            }
            self.partition.set_keyed(true)?;
        }
        Ok(true)
    }

    /// The offset after the last synced record.
    pub(super) fn end(&self) -> Offset {
        Offset(self.tail.end().cast_signed())
    }

    /// The first offset that can be read.
    pub(super) fn start(&self) -> u64 {
        self.partition.state().log_start_offset.0.unsigned_abs()
    }

    /// The offset after the last record that the engine has accepted, synced or not.
    pub(super) fn accepted_end(&self) -> u64 {
        self.partition.state().end_offset.0.unsigned_abs()
    }

    /// Fails if it was deleted, or the store is closed.
    pub(super) fn check_live(&self) -> Result<()> {
        let live = self.partition.check_open().and_then(|()| self.partition.partition.live());
        live.map(drop).map_err(|error| self.error(error))
    }

    pub(super) fn out_of_range(&self, offset: u64) -> Error {
        Error::OutOfRange { offset, start: self.start(), end: self.tail.end() }
    }

    /// Whether `error` reports damage in this log.
    pub(super) fn is_named_by(&self, error: &EngineError) -> bool {
        matches!(error, EngineError::Corrupt { partition, .. } if *partition == self.partition.id())
    }

    pub(super) fn error(&self, error: EngineError) -> Error {
        self.error_at(None, error)
    }

    /// For an operation that has failed at a known `offset`.
    pub(super) fn error_at(&self, offset: Option<u64>, error: EngineError) -> Error {
        log_error(&self.partition.handle, (&self.name, offset), error)
    }
}

fn log_error(handle: &Handle, (name, offset): (&str, Option<u64>), error: EngineError) -> Error {
    let what = match error {
        // Its partition and index mean nothing to the caller.
        EngineError::Corrupt { what, .. } => format!("corrupt {what}"),
        error => match Error::within(handle, error) {
            Error::Damaged(what) => what,
            other => return other,
        },
    };
    let place = offset.map(|offset| format!(" at offset {offset}")).unwrap_or_default();
    Error::Damaged(format!("the log {name:?} is damaged{place}: {what}; {RECOVERY}"))
}

/// A log, which is opened on its first use.
#[derive(Debug, Clone)]
struct Listed {
    id: PartitionId,
    /// Its stored options, until it is open.
    options: LogOptions,
    /// One that is too damaged to open has its error, and can still be deleted.
    opened: Option<Result<Arc<OpenLog>>>,
}

#[derive(Debug)]
pub(super) struct Catalog {
    engine: Engine,
    logs: Mutex<BTreeMap<String, Listed>>,
    /// The id of the next log. Held while a log is opened, created, changed or deleted.
    changing: Mutex<u32>,
    pub(super) restored: Restored,
}

/// The stored options and name of a log.
fn stored(db: &Db, id: PartitionId) -> Result<Option<(LogOptions, String)>> {
    let unknown = || Error::Io(format!("log {id} was written by a later version of jangbu"));
    let row = recovery::opaque(db, id, Tag::Vote).map_err(Error::of)?;
    row.map(|row| LogOptions::decode(&row).ok_or_else(unknown)).transpose()
}

fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        let problem = "a log name must have 1 to 255 bytes and no control characters";
        return Err(Error::Invalid(problem.to_owned()));
    }
    Ok(())
}

fn recovered_name(id: PartitionId) -> String {
    format!("recovered-{id}")
}

impl crate::inspect::Store {
    /// The names of the logs, if this is an [embedded store](super::Store).
    #[must_use]
    pub fn log_names(&self) -> Option<BTreeMap<PartitionId, String>> {
        let ids = super::is_store(&self.dir).then(|| self.ids().unwrap_or_default())?;
        let name = |id| stored(&self.db, id).ok().flatten().map_or(recovered_name(id), |it| it.1);
        Some(ids.into_iter().map(|id| (id, name(id))).collect())
    }
}

impl Catalog {
    pub(super) fn load(engine: &Engine, accepts_loss: bool) -> Result<Self> {
        let reported = losses::settle(engine, accepts_loss).map_err(Error::of)?;
        let (ids, mut logs) = (engine.partitions(), BTreeMap::new());
        let first = losses::first_offset(engine).map_err(Error::of)?;
        for id in ids.iter().copied() {
            let stored = stored(&*engine.handle.core.read().map_err(Error::of)?, id)?;
            let is_empty = |log: PartitionLog| {
                let state = log.state();
                state.end_offset == Offset(0)
                    || [state.log_start_offset, state.end_offset] == [first; 2]
            };
            if stored.is_none()
                && live(engine.open_log(id)).map_err(Error::of)?.is_some_and(is_empty)
            {
                engine.delete(id).map_err(Error::of)?;
                continue;
            }
            let (options, name) = stored.unwrap_or((LogOptions::new(), recovered_name(id)));
            // A repair can bring back a deleted log. The newer one keeps the name.
            if let Some(older) = logs.insert(name, Listed { id, options, opened: None }) {
                logs.insert(recovered_name(older.id), older);
            }
        }
        // A broker's metadata has the id 0.
        let restored = Restored::load(engine).map_err(Error::of)?;
        let next =
            ids.last().copied().max(reported).map_or(0, |last| last.0).max(restored.last_log().0)
                + 1;
        let (logs, changing) = (Mutex::new(logs), Mutex::new(next));
        let catalog = Self { engine: engine.clone(), logs, changing, restored };
        losses::raise_first_offset(engine).map_err(Error::of)?;
        if losses::may_lack_changes(engine).map_err(Error::of)? {
            catalog.lift_limits()?;
            engine.clear_forgotten().map_err(Error::of)?;
        }
        Ok(catalog)
    }

    /// Turns retention and compaction off. A lost change may have done that, and the earlier options would delete intact records.
    fn lift_limits(&self) -> Result<()> {
        let (_changing, logs) = (self.changing.lock(), self.logs.lock().clone());
        for (name, Listed { options, .. }) in logs {
            let lifted = options.keeping_all();
            if lifted == options {
                continue;
            }
            match self.open(&name) {
                Ok(Some(log)) => log.save(lifted).map_err(|error| self.error(error))?,
                Ok(None) | Err(Error::Damaged(_)) => continue,
                Err(error) => return Err(error),
            }
            tracing::warn!(
                log = name,
                "retention and compaction are off after a loss; set the log's options again"
            );
        }
        Ok(())
    }

    fn error(&self, error: EngineError) -> Error {
        Error::within(&self.engine.handle, error)
    }

    fn listed(&self, name: &str) -> Result<Option<Listed>> {
        if self.engine.handle.core.is_closed() {
            return Err(self.error(EngineError::Closed));
        }
        Ok(self.logs.lock().get(name).cloned())
    }

    /// Opens a log if it exists. The caller holds `changing`.
    fn open(&self, name: &str) -> Result<Option<Arc<OpenLog>>> {
        let Some(listed) = self.listed(name)? else { return Ok(None) };
        if let Some(opened) = listed.opened {
            return opened.map(Some);
        }
        let log = self.engine.open_log(listed.id);
        let log = log.and_then(|log| OpenLog::open(log, name, listed.options));
        let log = log.map_err(|error| log_error(&self.engine.handle, (name, None), error));
        if matches!(log, Ok(_) | Err(Error::Damaged(_))) {
            self.logs
                .lock()
                .insert(name.to_owned(), Listed { opened: Some(log.clone()), ..listed });
        }
        log.map(Some)
    }

    /// Opens a log if it exists.
    pub(super) fn existing(&self, name: &str) -> Result<Option<Arc<OpenLog>>> {
        check_name(name)?;
        match self.listed(name)? {
            None => Ok(None),
            Some(Listed { opened: Some(log), .. }) => log.map(Some),
            Some(_) => {
                let _changing = self.changing.lock();
                self.open(name)
            }
        }
    }

    /// Opens or creates a log, and gives it the `options` if there are any. `check` can refuse them for a log that has others.
    pub(super) fn log(
        &self,
        name: &str,
        options: Option<LogOptions>,
        budget: &Budget,
        check: impl FnOnce(Arc<OpenLog>) -> Result<()>,
    ) -> Result<Arc<OpenLog>> {
        check_name(name)?;
        options.as_ref().map_or(Ok(()), LogOptions::validate)?;
        let is_current = |log: &Arc<OpenLog>| options.is_none_or(|it| it == *log.options.lock());
        let opened = self.listed(name)?.and_then(|listed| listed.opened).transpose()?;
        if let Some(log) = opened.filter(is_current) {
            return Ok(log);
        }
        let mut next = self.changing.lock();
        if let Some(log) = self.open(name)? {
            if let Some(options) = options.filter(|_| !is_current(&log)) {
                check(Arc::clone(&log))?;
                // Not refused on a full disk: a shorter retention frees space.
                budget.check();
                log.save(options).map_err(|it| self.error(it))?;
            }
            return Ok(log);
        }
        let admitted = budget.admit(Priority::Coordinator, LOG_BYTES);
        let _grant = admitted.map_err(|shortage| Error::DiskFull(shortage.figures()))?;
        let (id, options) = (PartitionId(*next), options.unwrap_or_default());
        let exhausted = || Error::Invalid("the store has used all log ids".to_owned());
        *next = next.checked_add(1).ok_or_else(exhausted)?;
        let created = self.engine.log(id, options.retention.class(options.is_compacted));
        let created = created.and_then(|log| losses::begin(&self.engine, log));
        let created = created.and_then(|log| LogId::assign(&log).map(|()| log));
        let created = created.and_then(|log| OpenLog::open(log, name, options));
        let log =
            created.and_then(|log| log.save(options).map(|()| log)).map_err(|it| self.error(it))?;
        self.logs
            .lock()
            .insert(name.to_owned(), Listed { id, options, opened: Some(Ok(Arc::clone(&log))) });
        Ok(log)
    }

    pub(super) fn delete(&self, name: &str) -> Result<bool> {
        let changing = self.changing.lock();
        let Some(Listed { id, opened, .. }) = self.logs.lock().get(name).cloned() else {
            return Ok(false);
        };
        self.engine.delete(id).map_err(|error| self.error(error))?;
        self.logs.lock().remove(name);
        drop(changing);
        opened.iter().flatten().for_each(|log| log.tail.close(Error::Deleted));
        Ok(true)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.logs.lock().keys().cloned().collect()
    }

    /// The names of the logs with these ids, sorted.
    pub(super) fn names_of(&self, ids: &BTreeSet<PartitionId>) -> Vec<String> {
        let logs = self.logs.lock();
        logs.iter().filter(|(_, log)| ids.contains(&log.id)).map(|(name, _)| name.clone()).collect()
    }

    /// Opens the logs that nobody has asked for, which need retention too, while `goes_on`. Returns whether none is left.
    pub(super) fn open_all(&self, goes_on: impl Fn() -> bool) -> bool {
        let is_closed =
            |(name, log): (&String, &Listed)| log.opened.is_none().then(|| name.clone());
        let names: Vec<_> = self.logs.lock().iter().filter_map(is_closed).collect();
        let open = |name: &String| {
            let _changing = self.changing.lock();
            match self.open(name) {
                // Damage is reported to whoever asks for the log.
                Ok(_) | Err(Error::Damaged(_)) => true,
                Err(error) => {
                    tracing::debug!(log = name, %error, "cannot open a log; will retry");
                    false
                }
            }
        };
        names.iter().take_while(|_| goes_on()).filter(|name| open(name)).count() == names.len()
    }

    /// The logs that are open.
    pub(super) fn open_logs(&self) -> Vec<Arc<OpenLog>> {
        self.logs.lock().values().filter_map(|log| log.opened.clone()?.ok()).collect()
    }

    /// Fails the waits on all logs. The engine must be closed.
    pub(super) fn close(&self) {
        // A log that is being created is listed after this.
        drop(self.changing.lock());
        for log in self.open_logs() {
            log.tail.close(self.error(EngineError::Closed));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embedded::Store;

    #[test]
    fn a_log_is_opened_only_when_it_is_needed() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir).unwrap();
        for name in ["a", "b", "c"] {
            store.log(name).unwrap().append(name).unwrap();
        }
        store.close().unwrap();
        let engine =
            Engine::open(dir.path(), crate::options::Options::default(), Arc::new(|_| ())).unwrap();
        let opened = || engine.handle.logs.lock().values().flat_map(|it| &it.partition).count();
        let catalog = Catalog::load(&engine, false).unwrap();
        assert_eq!((catalog.names().len(), opened()), (3, 0));
        assert_eq!((catalog.open("b").unwrap().unwrap().tail.end(), opened()), (1, 1));
        assert!(catalog.delete("a").unwrap());
        assert!(catalog.open_all(|| true));
        assert_eq!((catalog.open_logs().len(), opened()), (2, 2));
    }
}
