//! What automatic repairs keep in `store/lost` until the node is whole again: damaged files, and hard-linked snapshots of the store
//! from before its logs were cut.
//!
//! Invariants:
//! - Files that were there before, from an operator's repair, are never removed. `jangbu-quarantine` lists their inodes.
//! - It holds the files of one repair, and at most [`SNAPSHOTS_MAX`] snapshots.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirEntryExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use rocksdb::checkpoint::Checkpoint;

use crate::encoding::at_rest;
use crate::encoding::entry::{Entry, EntryKind, LogId};
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::{self, Body};
use crate::error::{Error, Result};
use crate::ids::{Index, PartitionId, Term};
use crate::log::PartitionLog;
use crate::log::logs::Engine;
use crate::store::db::{Db, failed};
use crate::store::format::{self, unusable};
use crate::store::lost;
use crate::store::payload::Payloads;

pub(super) const MARKER: &str = "jangbu-quarantine";
const SNAPSHOT: &str = "snapshot-";
const SNAPSHOTS_MAX: usize = 3;

fn listed(dir: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(lost::directory(dir)).into_iter().flatten().flatten()
}

/// Makes whatever is set aside from now on removable.
pub(super) fn begin(dir: &Path) -> Result<()> {
    let marker = dir.join(MARKER);
    if marker.exists() {
        return Ok(());
    }
    let inodes: Vec<_> = listed(dir).map(|file| file.ino().to_string()).collect();
    format::replace(&marker, inodes.join("\n").as_bytes()).map_err(unusable(dir, &marker))
}

/// Removes the files of earlier automatic repairs, whose intact entries are in the store.
pub(super) fn remove_files(dir: &Path) -> Result<()> {
    let Ok(kept) = fs::read_to_string(dir.join(MARKER)) else { return Ok(()) };
    let files = listed(dir).filter(|file| kept.lines().all(|it| it.parse() != Ok(file.ino())));
    let mut files = files.map(|file| file.path()).filter(|path| path.is_file());
    files.try_for_each(|path| fs::remove_file(&path).map_err(unusable(dir, &path)))
}

/// Newest first.
fn snapshots(dir: &Path) -> Vec<PathBuf> {
    let found = listed(dir).filter(|it| it.file_name().to_string_lossy().starts_with(SNAPSHOT));
    let mut paths: Vec<_> = found.map(|it| it.path()).collect();
    paths.sort_by(|a, b| b.cmp(a));
    paths
}

fn remove_snapshots(dir: &Path, kept: usize) -> Result<()> {
    let remove = |path: &PathBuf| fs::remove_dir_all(path).map_err(unusable(dir, path));
    snapshots(dir).iter().skip(kept).try_for_each(remove)
}

fn link_payloads(payloads: &Payloads, snapshot: &Path) -> io::Result<()> {
    fs::create_dir_all(snapshot.join("payloads"))?;
    for bucket in payloads.sizes().into_keys() {
        let (from, to) = (payloads.path(bucket), snapshot.join(Payloads::name(bucket)));
        if !to.exists() && fs::hard_link(&from, &to).is_err() && from.exists() {
            fs::copy(from, &to).and_then(|_| File::open(to)?.sync_all())?;
        }
    }
    let mut parents = [snapshot.join("payloads")]
        .into_iter()
        .chain(snapshot.ancestors().take(3).map(Path::to_owned));
    parents.try_for_each(|parent| File::open(parent)?.sync_all())
}

impl Engine {
    /// Keeps all entries available to [`Engine::quarantined_entries`], whatever happens to their logs; durable on return. Only
    /// the first call after a repair does anything.
    ///
    /// # Errors
    /// [`Error::Directory`], [`Error::Storage`], [`Error::Closed`].
    pub fn quarantine_store(&self) -> Result<()> {
        let at_ms = self.salvage_report().map_or(0, |report| report.at_ms);
        let (_opening, db) = (self.handle.opening.lock(), self.handle.core.read()?);
        let dir = db.payloads.data_dir();
        let snapshot = lost::directory(dir).join(format!("{SNAPSHOT}{at_ms:020}"));
        if format::store(&snapshot).exists() {
            return Ok(());
        }
        begin(dir)?;
        remove_snapshots(dir, SNAPSHOTS_MAX - 1)?;
        // Twice, because buckets come and go meanwhile.
        let link = || link_payloads(&db.payloads, &snapshot).map_err(unusable(dir, &snapshot));
        link()?;
        let created =
            Checkpoint::new(db.raw()).and_then(|it| it.create_checkpoint(format::store(&snapshot)));
        created.map_err(failed("quarantining the store"))?;
        link()
    }

    /// Replaces a log by an empty one of the same replica and with the same vote, after [`Engine::quarantine_store`].
    ///
    /// # Errors
    /// As [`Engine::quarantine_store`] and [`Engine::log`].
    pub fn quarantine_log(&self, log: &PartitionLog) -> Result<PartitionLog> {
        let (id, vote) = (log.id(), log.vote());
        let replica = self.replica(id).ok_or(Error::Deleted(id))?;
        self.quarantine_store()?;
        self.delete(id)?;
        let empty = self.log_of(id, log.partition.class(), replica)?;
        vote.map_or(Ok(()), |vote| empty.save_vote(vote, Box::new(|_| {})))?;
        Ok(empty)
    }

    /// The verified entries of `term` that the quarantine has in `start..end`, in order and in their stored form. Blocks.
    #[must_use]
    pub fn quarantined_entries(
        &self,
        id: PartitionId,
        start: Index,
        end: Index,
        term: Term,
        bytes_max: usize,
    ) -> Vec<Entry> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        let Ok(db) = self.handle.core.read() else { return entries };
        let paths = snapshots(db.payloads.data_dir());
        let stores: Vec<_> = paths.iter().filter_map(|path| Db::open_snapshot(path).ok()).collect();
        for index in (start.0..end.0).map(Index) {
            let find = |(db, buckets): &(Db, Vec<_>)| {
                buckets.iter().find_map(|at| read(db, *at, id, LogId { term, index }))
            };
            let Some(entry) = stores.iter().find_map(find) else { continue };
            bytes += record::RECORD_HEADER_BYTES + entry.payload.len();
            entries.push(entry);
            if bytes >= bytes_max {
                break;
            }
        }
        entries
    }

    /// Whether an automatic repair has left files for [`Engine::release_quarantine`].
    #[must_use]
    pub fn has_quarantine(&self) -> bool {
        self.handle.core.read().is_ok_and(|db| db.payloads.data_dir().join(MARKER).exists())
    }

    /// Removes what automatic repairs have set aside. Blocks.
    ///
    /// # Errors
    /// [`Error::Directory`], [`Error::Closed`].
    pub fn release_quarantine(&self) -> Result<()> {
        let dir = &self.handle.core.read()?.payloads.data_dir().to_owned();
        remove_snapshots(dir, 0)?;
        remove_files(dir)?;
        // It stays if it has an operator's files.
        let _ = fs::remove_dir(lost::directory(dir));
        format::set_marker(dir, MARKER, false)
    }
}

fn read(db: &Db, bucket: BucketId, id: PartitionId, wanted: LogId) -> Option<Entry> {
    let value = db.raw().get_cf(&db.bucket(bucket)?, keys::data(id, wanted.index)).ok()??;
    let head = record::decode(id, wanted.index, &value).ok().filter(|it| it.term == wanted.term)?;
    let payload = match record::body(&value) {
        Body::Inline(stored) => Bytes::copy_from_slice(stored),
        Body::External(pointer) => db.payloads.reader(bucket).ok()?.batch(&pointer).ok()?,
    };
    (head.kind != EntryKind::Batch || at_rest::verify(&payload).is_ok())
        .then(|| head.entry(payload))
}
