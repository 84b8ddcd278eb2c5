//! Opens the store of a node whose logs have other replicas, and repairs it without an operator if that is needed.
//!
//! Invariant: only wrong, missing or unreadable bytes start a repair. A lock, a newer format, a permission, a full disk or a lack
//! of descriptors fails the opening as usual.
//!
//! Not here: the repair itself (`repair.rs`), and what it sets aside (`quarantine.rs`).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::quarantine;
use super::repair::{self, Mode, Repair};
use crate::encoding::{keys, rows};
use crate::error::{Error, Result};
use crate::log::logs::Engine;
use crate::maintenance::disk::Ballast;
use crate::options::Options;
use crate::platform::handles::shown;
use crate::store::db::preflight;
use crate::store::directory::{Directory, stable_path};
use crate::store::read_error::is_read_damage;
use crate::store::watermark::{self, Stated};
use crate::store::{format, identity, shared};

/// An opening checks so many logs, unless it has made a repair.
const CHECKED_LOGS_MAX: usize = 128;
/// The first repair may uncover damage that a second one removes.
const REPAIRS_MAX: usize = 2;

/// Whether the engine in `dir` has stopped because of damage that [`Engine::open_salvaging`] may be able to repair.
#[must_use]
pub fn awaits_salvage(dir: &Path) -> bool {
    dir.join(format::DAMAGED).exists()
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
    /// Only the first 128 logs are opened here. Unreadable state of another one stops the engine when that log is first used.
    ///
    /// # Errors
    /// As [`Engine::open`].
    pub fn open_salvaging(
        dir: &Path,
        options: Options,
        on_failure: Arc<dyn Fn(&Error) + Send + Sync>,
        has_peers: bool,
    ) -> Result<Self> {
        let directory = Directory::open(&stable_path(dir).map_err(format::unusable(dir, dir))?)?;
        let opened = Self::salvage_and_open(&directory, options, on_failure, has_peers);
        opened.map_err(|error| directory.named(error))
    }

    fn salvage_and_open(
        directory: &Directory,
        options: Options,
        on_failure: Arc<dyn Fn(&Error) + Send + Sync>,
        has_peers: bool,
    ) -> Result<Self> {
        let (dir, owned) = (directory.path(), directory.clone());
        let on_failure = Arc::new(move |error: &Error| {
            if is_read_damage(error)
                && let Err(error) = format::set_marker(owned.path(), format::DAMAGED, true)
            {
                tracing::error!(%error, "cannot request a salvage");
            }
            on_failure(error);
        });
        if !has_peers {
            if awaits_salvage(dir) {
                format::check_existing(dir)?;
                Ballast::release_if_needed(dir, &options);
                shared::repair(dir)?;
                format::set_marker(dir, format::DAMAGED, false)?;
            }
            preflight::check_marked(dir, &options)?;
            return Self::open_in(directory, options, on_failure);
        }
        let open = || {
            Self::open_in(
                directory,
                Options { accept_loss: false, ..options.clone() },
                on_failure.clone(),
            )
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
                let count = if repairs == 0 { CHECKED_LOGS_MAX } else { usize::MAX };
                match open().map(|engine| (engine.read_startup_state(count), engine)) {
                    Ok((Err(error), _engine)) if is_read_damage(&error) => {
                        tracing::error!(%error, "the stored state of a log or of the node is corrupt");
                        format::set_marker(dir, format::DAMAGED, true)?;
                    }
                    Ok((_, engine)) => return Ok(opened(engine, repairs)),
                    Err(error) if is_read_damage(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            tracing::warn!(dir = %shown(dir.display()), "the store is damaged; salvaging it, which may read all of its data");
            Ballast::release_if_needed(dir, &options);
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
        self.handle.core.request_salvage(reason);
    }

    /// Reads the node's values, and what the first `count` logs need in order to start. Those stay open, and the others are checked
    /// when they are opened.
    fn read_startup_state(&self, count: usize) -> Result<()> {
        let mut ids = self.partitions().into_iter().take(count);
        ids.try_for_each(|id| self.open_log(id)?.checkpoint().map(drop))?;
        self.node_values("")?;
        self.handle.salvages_logs.store(true, Ordering::Relaxed);
        Ok(())
    }
}
