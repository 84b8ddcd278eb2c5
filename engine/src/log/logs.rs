//! [`Engine`] as the set of a node's logs, which maintenance works on.
//!
//! Not here: opening and closing it (`engine.rs`).

use std::sync::Arc;

use rocksdb::{IteratorMode, PrefixRange, ReadOptions};

use crate::encoding::{keys, rows};
use crate::error::{Error, Result};
use crate::ids::PartitionId;
use crate::log::handle::Handle;
use crate::log::{self, PartitionLog};
use crate::state::command::{Command, Op};
use crate::state::completion::Completion;
use crate::store::db::failed;
use crate::store::identity;
use crate::store::read_error::is_damage;

/// The engine of one node. Clones share it.
#[derive(Debug, Clone)]
pub struct Engine {
    pub(crate) handle: Arc<Handle>,
}

impl Engine {
    /// All logs, opened, except those that are too damaged to open.
    pub(crate) fn open_logs(&self) -> Result<Vec<PartitionLog>> {
        self.partitions().into_iter().filter_map(|id| live(self.open_log(id)).transpose()).collect()
    }

    /// Opens a log that exists; [`Error::Deleted`] if it does not.
    pub(crate) fn open_log(&self, id: PartitionId) -> Result<PartitionLog> {
        let _opening = self.handle.opening.lock();
        let partition = self.handle.existing(id)?.ok_or(Error::Deleted(id))?;
        Ok(PartitionLog::new(Arc::clone(&self.handle), partition))
    }

    /// The logs that exist on disk.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionId> {
        let mut ids: Vec<_> = self.handle.logs.lock().keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// Whether a log exists and has not been opened yet, so that asking for it reads the disk.
    #[must_use]
    pub fn is_unopened(&self, id: PartitionId) -> bool {
        self.handle.logs.lock().get(&id).is_some_and(|known| known.partition.is_none())
    }

    /// A small value of the node itself (cluster id, node id), durable on return.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn set_node_value(&self, key: &str, value: &[u8]) -> Result<()> {
        let core = &self.handle.core;
        let op = Op::Node { key: keys::node(key), value: rows::opaque(value) };
        core.queue_budget.take(value.len())?;
        self.through_writer(op, value.len())?;
        if identity::includes(key) {
            identity::mirror(&*core.read()?);
        }
        Ok(())
    }

    /// What [`Engine::set_node_value`] stored.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn node_value(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let db = self.handle.core.read()?;
        let value = db
            .raw()
            .get_cf(&db.node(), keys::node(key))
            .inspect_err(|error| {
                if is_damage(error) {
                    db.suspects.add(error.as_ref());
                }
            })
            .map_err(failed("reading node metadata"))?;
        Ok(value.as_deref().and_then(rows::decode_opaque).map(<[u8]>::to_vec))
    }

    /// The node values whose keys begin with `prefix`, each with the rest of its key.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn node_values(&self, prefix: &str) -> Result<Vec<(String, Vec<u8>)>> {
        let (db, start) = (self.handle.core.read()?, keys::node(prefix));
        let (mut options, mut found) = (ReadOptions::default(), Vec::new());
        options.set_iterate_range(PrefixRange(start.as_slice()));
        for row in db.raw().iterator_cf_opt(&db.node(), options, IteratorMode::Start) {
            let (key, value) = row.map_err(failed("reading node metadata"))?;
            let rest = String::from_utf8_lossy(&key[start.len()..]).into_owned();
            found.extend(rows::decode_opaque(&value).map(|value| (rest, value.to_vec())));
        }
        Ok(found)
    }

    /// Does what belongs to no partition, durable on return; `bytes` of the queue budget have been taken for it.
    pub(crate) fn through_writer(&self, op: Op, bytes: usize) -> Result<()> {
        log::wait(|done| {
            let command = Command::of_node(op, bytes, Some(Completion::Callback(done)));
            self.handle.core.commands.push(command).map_err(|_| Error::Closed)
        })
    }
}

/// `None` for a log that was deleted meanwhile, or that does not decode: what it holds stays as it is.
pub(crate) fn live<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Error::Deleted(_)) => Ok(None),
        Err(error @ Error::Corrupt { .. }) => {
            tracing::warn!(%error, "cannot determine the disk usage of a log");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
