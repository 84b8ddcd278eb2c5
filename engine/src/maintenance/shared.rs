//! Replaces damaged SST files of the shared column families while the engine runs, and keeps their copies current.
//!
//! ```text
//! suspect ─> verify ─> write a replacement ─> logs record what it lacks ─> reopen RocksDB with it
//! ```
//!
//! Invariant: before a replacement is installed, every key index that loses rows is dropped and every lost compacted range is a fault.
//!
//! Not here: the files (`store/shared.rs`), repairing compacted ranges (`compacted.rs`).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rocksdb::LiveFile;

use crate::encoding::keys::Area;
use crate::error::{Error, Result};
use crate::ids::{Offset, PartitionId};
use crate::log::PartitionLog;
use crate::log::logs::Engine;
use crate::state::command::Op;
use crate::state::{Change, clear_area, put_compaction};
use crate::store::db::property::Property;
use crate::store::db::reopen::SHARED;
use crate::store::shared::lost_rows::{self, LostRows};
use crate::store::shared::rebuild::Replacement;
use crate::store::shared::suspects::Files;
use crate::store::shared::{self, Repairs, copies};

/// Once a file is damaged, this much of the others is verified too.
const OTHERS_BYTES_MAX: usize = 256 << 20;

impl Engine {
    /// Sets what is called, from any thread, when [`Engine::repair_shared_files`] has work. It must not block. Only the first call counts.
    pub fn on_shared_file_damage(&self, wake: Arc<dyn Fn() + Send + Sync>) {
        if let Ok(db) = self.handle.core.read() {
            db.suspects.wake.get_or_init(|| wake);
        }
    }

    /// How many SST files of the shared column families were repaired since the start.
    #[must_use]
    pub fn shared_files_repaired(&self) -> u64 {
        self.handle.core.shared_files_repaired.load(Ordering::Relaxed)
    }

    /// Grows whenever a repair leaves a key index to be [built](PartitionLog::build_key_index) again.
    #[must_use]
    pub fn key_indexes_dropped(&self) -> u64 {
        self.handle.core.key_indexes_dropped.load(Ordering::Relaxed)
    }

    /// Makes the second copies from which shared SST files are repaired, within `free_bytes` of disk space. Cheap if no file has
    /// changed. Once called, closing does the same, and opening uses the copies. Blocks.
    ///
    /// # Errors
    /// [`Error::Directory`], [`Error::Storage`], [`Error::Closed`].
    pub fn copy_shared_files(&self, free_bytes: u64) -> Result<()> {
        let mut repairs = self.handle.core.shared_repairs.lock();
        let db = self.handle.core.read()?;
        repairs.free_bytes = Some(free_bytes);
        let version = |family| db.property(&family, Property::SuperVersion);
        let versions = Some(db.others().map(version));
        if repairs.copied != versions && copies::update(&db, free_bytes)? {
            repairs.copied = versions;
        }
        let dir = db.payloads.data_dir().to_owned();
        drop(db);
        if !repairs.has_no_replaced {
            let is_whole = |log: &PartitionLog| log.faults().compacted.is_empty();
            repairs.has_no_replaced = copies::replaced(&dir).next().is_none();
            if !repairs.has_no_replaced && self.open_logs()?.iter().all(is_whole) {
                copies::remove_replaced(&dir)?;
            }
        }
        Ok(())
    }

    /// Removes the copies of deleted SST files, whose index blocks hold keys.
    pub(crate) fn remove_stale_copies(&self) -> Result<()> {
        let _repairs = self.handle.core.shared_repairs.lock();
        let db = self.handle.core.read()?;
        copies::remove_stale(db.payloads.data_dir(), &db.shared_files()?).map(drop)
    }

    /// Replaces the shared SST files in which reads or compactions have met damage. Reads and writes pause meanwhile. Afterwards key
    /// indexes may be [building](crate::KeyIndex::Building), and logs may have compacted [faults](PartitionLog::faults).
    ///
    /// Returns what is wrong with a metadata file that has no intact copy, if there is one. Only a salvage removes that. Blocks.
    ///
    /// # Errors
    /// [`Error::Directory`] and [`Error::Storage`], after which the next call tries again; [`Error::Closed`].
    pub fn repair_shared_files(&self) -> Result<Option<String>> {
        let core = &self.handle.core;
        let mut repairs = core.shared_repairs.lock();
        if core.read()?.failed_compaction().is_some() {
            // The writer reopens the store.
            self.through_writer(Op::Barrier, 0)?;
        }
        let suspects = core.read()?.suspects.take();
        if !suspects.is_empty()
            && let Err(error) = self.repair_suspects(&suspects, &mut repairs)
        {
            core.read()?.suspects.put_back(suspects);
            return Err(error);
        }
        Ok(repairs.unrepairable.values().next().cloned())
    }

    fn repair_suspects(&self, suspects: &Files, repairs: &mut Repairs) -> Result<()> {
        let core = &self.handle.core;
        (repairs.copied, repairs.has_no_replaced) = (None, false);
        let dir = core.read()?.payloads.data_dir().to_owned();
        let mut files = core.read()?.shared_files()?;
        files.retain(|file| !repairs.unrepairable.contains_key(&file.name));
        let (files, mut others): (Vec<_>, _) =
            files.into_iter().partition(|file| suspects.contains(file));
        let mut damaged = self.damaged_among(&dir, files)?;
        if !damaged.is_empty() {
            // RocksDB does not reopen if another file lacks its index, and damage seldom comes alone.
            others.sort_by_key(|file| file.size);
            let mut bytes = 0;
            others.retain(|file| {
                bytes += file.size;
                bytes <= OTHERS_BYTES_MAX || !shared::has_layout(&dir, file)
            });
            damaged.extend(self.damaged_among(&dir, others)?);
            self.replace(&dir, damaged, repairs)?;
        }
        let db = core.read()?;
        let mut damaged = db.shared_files()?;
        damaged.retain(|file| repairs.unrepairable.contains_key(&file.name));
        repairs.unrepairable.retain(|name, _| damaged.iter().any(|file| file.name == *name));
        SHARED.into_iter().try_for_each(|name| {
            db.suspend_compactions(name, damaged.iter().any(|file| file.column_family_name == name))
        })
    }

    fn has_file(&self, file: &LiveFile) -> Result<bool> {
        Ok(self.handle.core.read()?.shared_files()?.iter().any(|other| other.name == file.name))
    }

    /// The damaged files with what is wrong with each. Their compactions are suspended.
    fn damaged_among(&self, dir: &Path, files: Vec<LiveFile>) -> Result<Vec<(LiveFile, String)>> {
        let mut damaged = Vec::new();
        for file in files {
            if let Some(reason) = shared::damage(dir, &file)?
                && self.has_file(&file)?
            {
                tracing::error!(reason, "an SST file is damaged");
                self.handle.core.read()?.suspend_compactions(&file.column_family_name, true)?;
                self.note_incident(&file.name);
                damaged.push((file, reason));
            }
        }
        Ok(damaged)
    }

    fn replace(
        &self,
        dir: &Path,
        damaged: Vec<(LiveFile, String)>,
        repairs: &mut Repairs,
    ) -> Result<()> {
        let (core, mut replacements) = (&self.handle.core, BTreeMap::new());
        let mut files = damaged.len() as u64;
        for (file, reason) in damaged {
            match Replacement::prepare(dir, &file)? {
                _ if !self.has_file(&file)? => {}
                Some(replacement) => _ = replacements.insert(file.name, replacement),
                None => {
                    repairs.unrepairable.insert(file.name, reason);
                    files -= 1;
                }
            }
        }
        if !replacements.is_empty() {
            self.install(dir, &replacements)?;
        }
        if files > 0 {
            core.failed_compactions.store(0, Ordering::Relaxed);
            core.shared_files_repaired.fetch_add(files, Ordering::Relaxed);
            tracing::warn!(files, "replaced damaged SST files");
        }
        Ok(())
    }

    /// Installs replacements, by file name, in one pause.
    fn install(&self, dir: &Path, replacements: &BTreeMap<String, Replacement>) -> Result<()> {
        let lost: Vec<_> = replacements.values().flat_map(|new| new.lost.iter().cloned()).collect();
        if !self.record_lost_rows(&lost)? {
            lost_rows::add(dir, &lost)?;
        }
        // Shortens the pause, in which the WAL is replayed.
        self.flush()?;
        let reason = "a long read delays the replacement of an SST file".to_owned();
        let (core, mut installed) =
            (&self.handle.core, Err(Error::Directory { dir: dir.to_owned(), reason }));
        core.reopen(|files| {
            let install = |file: &LiveFile| {
                replacements.get(&file.name).map_or(Ok(()), |new| new.install(dir, file))
            };
            installed = files.iter().try_for_each(install);
        })?;
        let has_lost_keys = lost.iter().any(|range| !range.is_compacted);
        core.key_indexes_dropped.fetch_add(has_lost_keys.into(), Ordering::Relaxed);
        installed
    }

    /// Applies what a repair of the stopped store has lost.
    pub(crate) fn record_offline_losses(&self, dir: &Path) -> Result<()> {
        let lost = lost_rows::read(dir)?;
        if !lost.is_empty() && self.record_lost_rows(&lost)? {
            lost_rows::clear(dir)?;
        }
        Ok(())
    }

    /// Durable on return. False if an affected log does not open; it then stays closed until it is deleted or the engine restarts.
    fn record_lost_rows(&self, lost: &[LostRows]) -> Result<bool> {
        let is_affected = |id: &PartitionId| lost.iter().any(|range| range.affects(*id));
        let mut is_complete = true;
        for id in self.partitions().into_iter().filter(is_affected) {
            match self.open_log(id).and_then(|log| log.record_lost_rows(lost)) {
                Err(Error::Deleted(_)) => {}
                Err(Error::Corrupt { .. }) => {
                    is_complete = false;
                    self.handle
                        .logs
                        .lock()
                        .entry(id)
                        .and_modify(|known| known.has_lost_rows = true);
                }
                other => other?,
            }
        }
        Ok(is_complete)
    }
}

impl PartitionLog {
    fn record_lost_rows(&self, lost: &[LostRows]) -> Result<()> {
        let _maintaining = self.partition.maintaining.lock();
        let within = |is_compacted: bool, area: Area| {
            let ranges = lost.iter().filter(move |range| range.is_compacted == is_compacted);
            ranges.filter_map(move |range| range.within(area))
        };
        if !self.partition.live()?.has_compaction_state() {
            return Ok(());
        }
        // First, so that no reset can adopt a staged area that has lost batches.
        self.handle.core.submit(&self.partition, 0, None, |state| {
            state.compaction_epoch += 1;
            let staged = Area { id: self.id(), number: state.compaction.area.wrapping_add(1) };
            if !state.compaction.staging || within(true, staged).next().is_none() {
                return Ok(None);
            }
            (state.compaction.staging, state.compaction.staged) = (false, Offset(-1));
            let rows = clear_area(staged)
                .into_iter()
                .chain([put_compaction(self.id(), &state.compaction)]);
            Ok(Some(Change {
                op: Op::Rows(rows.collect()),
                seq: state.next_seq(),
                cached: 0,
                freed: 0,
            }))
        })?;
        let state = self.partition.live()?;
        let (area, start, compaction) = (state.area(self.id()), state.log_start, state.compaction);
        drop(state);
        for offsets in within(true, area) {
            let offsets = offsets.start.max(start)..offsets.end.min(compaction.compacted_end);
            if !offsets.is_empty() {
                self.mark_compacted_fault(offsets)?;
            }
        }
        if within(false, area).next().is_some() {
            self.restart_index(compaction.keyed)?;
        }
        self.barrier()
    }
}
