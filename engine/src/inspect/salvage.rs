//! Opens the store of a node whose logs have other replicas, and repairs it without an operator if that is needed.
//!
//! Invariant: only wrong, missing or unreadable bytes start a repair. A lock, a newer format, a permission, a full disk or a lack
//! of descriptors fails the opening as usual.
//!
//! Not here: the repair itself (`repair.rs`), and what it sets aside (`quarantine.rs`).

use std::path::Path;
use std::sync::Arc;

use rocksdb::{ErrorKind, IteratorMode};

use super::quarantine;
use super::repair::{self, Mode, Repair};
use crate::encoding::{keys, rows};
use crate::error::{Error, Result};
use crate::log::logs::Engine;
use crate::options::Options;
use crate::store::db::failed;
use crate::store::read_error::is_damage;
use crate::store::watermark::{self, Stated};
use crate::store::{cores, format, identity, shared};

const LOGS_PER_THREAD_MIN: usize = 256;
/// Exists from the moment an engine stops because of damage until a repair has checked every file.
pub(super) const REQUESTED: &str = "jangbu-damaged";
/// The first repair may uncover damage that a second one removes.
const REPAIRS_MAX: usize = 2;

/// Whether the engine in `dir` has stopped because of damage that [`Engine::open_salvaging`] may be able to repair.
#[must_use]
pub fn awaits_salvage(dir: &Path) -> bool {
    dir.join(REQUESTED).exists()
}

/// A node value that begins with `cluster.`, `directory.`, `node.` or `recovery.`, from its copy outside RocksDB.
#[must_use]
pub fn identity_value(dir: &Path, name: &str) -> Option<Vec<u8>> {
    let (_, value) = identity::read(dir).into_iter().find(|(key, _)| **key == keys::node(name))?;
    rows::decode_opaque(&value).map(<[u8]>::to_vec)
}

impl Engine {
    /// As [`Engine::open`], but repairs a damaged store if `has_peers`. The caller must then heed [`Engine::forgotten`] and
    /// [`Engine::rebuilt`]. If damage stops the engine later, see [`awaits_salvage`].
    ///
    /// # Errors
    /// As [`Engine::open`].
    pub fn open_salvaging(
        dir: &Path,
        options: Options,
        on_failure: Arc<dyn Fn(&Error) + Send + Sync>,
        has_peers: bool,
    ) -> Result<Self> {
        let owned = dir.to_owned();
        let on_failure = Arc::new(move |error: &Error| {
            if is_read_damage(error)
                && let Err(error) = format::set_marker(&owned, REQUESTED, true)
            {
                tracing::error!(%error, "cannot request a salvage");
            }
            on_failure(error);
        });
        if !has_peers {
            if awaits_salvage(dir) {
                format::check_existing(dir)?;
                shared::repair(dir)?;
                format::set_marker(dir, REQUESTED, false)?;
            }
            return Self::open(dir, options, on_failure);
        }
        let open = || {
            Self::open(dir, Options { accept_loss: false, ..options.clone() }, on_failure.clone())
        };
        if format::restore(dir)? {
            tracing::warn!("the storage format file was missing or damaged; restored it");
        }
        if format::check_existing(dir).is_ok()
            && !matches!(watermark::read(dir), Ok(Stated::Mark(_)))
        {
            // The opening will set the WAL aside.
            quarantine::begin(dir)?;
        }
        let opened = |engine: Self, repairs| {
            if repairs > 0 {
                engine.note_incident("the store");
            }
            engine
        };
        for repairs in 0..REPAIRS_MAX {
            if !awaits_salvage(dir) {
                match open().map(|engine| (engine.read_startup_state(), engine)) {
                    Ok((Err(error), _engine)) if is_read_damage(&error) => {
                        tracing::error!(%error, "the stored state of a log or of the node is corrupt");
                        format::set_marker(dir, REQUESTED, true)?;
                    }
                    Ok((_, engine)) => return Ok(opened(engine, repairs)),
                    Err(error) if is_read_damage(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            tracing::warn!(dir = %dir.display(), "the store is damaged; salvaging it, which may read all of its data");
            if let Repair::Done { reason, .. } = repair::run(dir, Mode::Automatic)? {
                tracing::warn!(
                    reason,
                    "salvaged the store; what it lacks is fetched from other replicas"
                );
            }
        }
        open().map(|engine| opened(engine, REPAIRS_MAX))
    }

    /// Stops the engine because of damage that only a repair of the closed store can remove.
    pub fn request_salvage(&self, reason: &str) {
        let core = &self.handle.core;
        if let Ok(dir) = core.read().map(|db| db.payloads.data_dir().to_owned()) {
            // First, since any caller that finds the engine closed may end the node. The failure callback tries again.
            let _ = format::set_marker(&dir, REQUESTED, true);
            core.fail(&Error::Damaged { dir, reason: reason.to_owned() });
        }
    }

    /// Reads what a node needs to start its replicas. The logs stay open.
    fn read_startup_state(&self) -> Result<()> {
        let ids = self.partitions();
        // No log is opened twice: the threads have different ones.
        let opening = self.handle.opening.lock();
        cores::prepare(&ids, LOGS_PER_THREAD_MIN, |id| self.handle.existing(*id).map(drop))?;
        drop(opening);
        ids.into_iter().try_for_each(|id| self.open_log(id)?.checkpoint().map(drop))?;
        let db = self.handle.core.read()?;
        let mut values = db.raw().iterator_cf(&db.node(), IteratorMode::Start);
        values.try_for_each(|row| row.map(drop)).map_err(failed("reading node metadata"))
    }
}

/// RocksDB fails all writes after a compaction has read damage. Only the message tells an `EIO` of a read from one of a write.
fn is_read_damage(error: &Error) -> bool {
    match error {
        Error::Damaged { .. } | Error::Lost { .. } | Error::Corrupt { .. } => true,
        Error::Storage { source, .. } => {
            let is_read =
                ["While pread", "for random read"].iter().any(|it| source.as_ref().contains(it));
            source.kind() == ErrorKind::Corruption || (is_read && is_damage(source))
        }
        _ => false,
    }
}
