//! The logs of an embedded store, by name.
//!
//! A log's name and options are stored where a replica keeps its vote, so they are deleted with it.
//!
//! Invariant: a log is handed out only once its name is durable, so one without a name is empty unless a repair has lost the name.

use std::collections::BTreeMap;
use std::sync::Arc;

use jangbu_panics::sync::Mutex;

use super::error::{Error, RECOVERY, Result};
use super::losses;
use super::options::LogOptions;
use super::tail::Tail;
use crate::encoding::keys::Tag;
use crate::error::Error as EngineError;
use crate::ids::{Offset, PartitionId};
use crate::log::logs::Engine;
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
    pub(super) partition: PartitionLog,
    pub(super) options: Mutex<LogOptions>,
    pub(super) tail: Arc<Tail>,
}

impl OpenLog {
    fn open(
        engine: &Engine,
        id: PartitionId,
        name: &str,
        options: LogOptions,
    ) -> crate::error::Result<Arc<Self>> {
        let partition = engine.log(id, options.retention.class(options.is_compacted))?;
        // Recovery has synced all that it found.
        let tail = Arc::new(Tail::new(partition.state().end_offset.0.unsigned_abs()));
        let log = Self { name: name.to_owned(), partition, options: Mutex::new(options), tail };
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

    /// The offset after the last synced record.
    pub(super) fn end(&self) -> Offset {
        Offset(self.tail.end().cast_signed())
    }

    pub(super) fn error(&self, error: EngineError) -> Error {
        match Error::within(&self.partition.handle, error) {
            Error::Damaged(what) => {
                Error::Damaged(format!("the log {:?} is damaged: {what}; {RECOVERY}", self.name))
            }
            other => other,
        }
    }
}

/// A log that is too damaged to open has its error, and can still be deleted.
type Listed = (PartitionId, Result<Arc<OpenLog>>);

#[derive(Debug)]
pub(super) struct Catalog {
    engine: Engine,
    logs: Mutex<BTreeMap<String, Listed>>,
    /// The id of the next log. Held while a log is created, changed or deleted.
    changing: Mutex<u32>,
}

/// The stored options and name of a log.
fn stored(db: &Db, id: PartitionId) -> Result<Option<(LogOptions, String)>> {
    let unknown = || Error::Io(format!("log {id} was written by a later version of jangbu"));
    let row = recovery::opaque(db, id, Tag::Vote).map_err(Error::of)?;
    row.map(|row| LogOptions::decode(&row).ok_or_else(unknown)).transpose()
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
        for id in ids.iter().copied() {
            let stored = stored(&*engine.handle.core.read().map_err(Error::of)?, id)?;
            let is_named = stored.is_some();
            let (options, name) = stored.unwrap_or((LogOptions::new(), recovered_name(id)));
            match OpenLog::open(engine, id, &name, options) {
                Ok(log) if !is_named && log.tail.end() == 0 => {
                    engine.delete(id).map_err(Error::of)?
                }
                opened @ (Ok(_) | Err(EngineError::Corrupt { .. })) => {
                    // A repair can bring back a deleted log. The newer one keeps the name.
                    if let Some(older) = logs.insert(name, (id, opened.map_err(Error::of))) {
                        logs.insert(recovered_name(older.0), older);
                    }
                }
                Err(error) => return Err(Error::of(error)),
            }
        }
        // A broker's metadata has the id 0.
        let next = ids.last().copied().max(reported).map_or(1, |last| last.0 + 1);
        Ok(Self { engine: engine.clone(), logs: Mutex::new(logs), changing: Mutex::new(next) })
    }

    fn error(&self, error: EngineError) -> Error {
        Error::within(&self.engine.handle, error)
    }

    fn find(&self, name: &str) -> Result<Option<Arc<OpenLog>>> {
        if self.engine.handle.core.is_closed() {
            return Err(self.error(EngineError::Closed));
        }
        self.logs.lock().get(name).map(|(_, log)| log.clone()).transpose()
    }

    /// Opens or creates a log, and gives it the `options` if there are any.
    pub(super) fn log(
        &self,
        name: &str,
        options: Option<LogOptions>,
        budget: &Budget,
    ) -> Result<Arc<OpenLog>> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
            let problem = "a log name must have 1 to 255 bytes and no control characters";
            return Err(Error::Invalid(problem.to_owned()));
        }
        options.as_ref().map_or(Ok(()), LogOptions::validate)?;
        let is_current = |log: &Arc<OpenLog>| options.is_none_or(|it| it == *log.options.lock());
        if let Some(log) = self.find(name)?.filter(is_current) {
            return Ok(log);
        }
        let mut next = self.changing.lock();
        if let Some(log) = self.find(name)? {
            // Never refused: a shorter retention frees space.
            budget.check();
            options.map_or(Ok(()), |options| log.save(options)).map_err(|it| self.error(it))?;
            return Ok(log);
        }
        let admitted = budget.admit(Priority::Coordinator, LOG_BYTES);
        let _grant = admitted.map_err(|shortage| Error::DiskFull(shortage.figures()))?;
        let (id, options) = (PartitionId(*next), options.unwrap_or_default());
        let exhausted = || Error::Invalid("the store has used all log ids".to_owned());
        *next = next.checked_add(1).ok_or_else(exhausted)?;
        let created = OpenLog::open(&self.engine, id, name, options);
        let log =
            created.and_then(|log| log.save(options).map(|()| log)).map_err(|it| self.error(it))?;
        self.logs.lock().insert(name.to_owned(), (id, Ok(Arc::clone(&log))));
        Ok(log)
    }

    pub(super) fn delete(&self, name: &str) -> Result<bool> {
        let changing = self.changing.lock();
        let Some((id, log)) = self.logs.lock().get(name).cloned() else { return Ok(false) };
        self.engine.delete(id).map_err(|error| self.error(error))?;
        self.logs.lock().remove(name);
        drop(changing);
        log.iter().for_each(|log| log.tail.close(Error::Deleted));
        Ok(true)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.logs.lock().keys().cloned().collect()
    }

    /// All logs that could be opened.
    pub(super) fn open_logs(&self) -> Vec<Arc<OpenLog>> {
        self.logs.lock().values().filter_map(|(_, log)| log.clone().ok()).collect()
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
