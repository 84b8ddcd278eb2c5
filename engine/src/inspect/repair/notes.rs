//! What a repair leaves for the engine's owner, which alone can replace a lost vote or checkpoint. The notes are node values.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use rocksdb::WriteBatch;

use crate::encoding::entry::LogId;
use crate::encoding::keys;
use crate::encoding::rows::{self, PurgedRow};
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId};
use crate::log::logs::Engine;
use crate::options::RetentionClass;
use crate::store::db::{Db, failed};
use crate::store::format::unusable;
use crate::store::lost;

const REPAIRED: &str = "repaired";

/// A log that has lost entries, or whose metadata a repair has derived.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rebuilt {
    /// The entry after which none is missing, and the next offset. `None` if the log is complete from index 0.
    pub complete_after: Option<(LogId, Offset)>,
    /// For the metadata log, the copy of its checkpoint that is kept in another column family.
    pub checkpoint_copy: Option<Vec<u8>>,
    /// Whether its metadata was derived. Its vote and checkpoint may then be missing, outdated, or ahead of its entries.
    pub is_derived: bool,
    /// Whether missing entries at its start were taken for purged. The term of the purge position is then a guess too.
    pub is_start_guessed: bool,
    /// From here on, the entries may not continue those before them: a truncation in between may have been lost.
    pub unproven_from: Option<Index>,
    /// The first entry that was written after a gap in the WAL.
    pub after_gap: Option<Index>,
}

fn name(id: PartitionId) -> String {
    format!("{REPAIRED}.{id}")
}

pub(super) fn put_repaired(db: &Db, batch: &mut WriteBatch) {
    batch.put_cf(&db.node(), keys::node(REPAIRED), rows::opaque(&[]));
}

/// What older releases do not know of a note.
fn details_name(id: PartitionId) -> String {
    format!("{REPAIRED}.{id}.details")
}

pub(super) fn put(db: &Db, id: PartitionId, note: &Rebuilt, batch: &mut WriteBatch) {
    let row = |(purged, next_offset)| rows::purged(&PurgedRow { purged, next_offset, position: 0 });
    let word = |index: Option<Index>| index.map_or(u64::MAX, |index| index.0);
    let details = rows::join([
        note.is_derived.into(),
        note.is_start_guessed.into(),
        word(note.unproven_from),
        word(note.after_gap),
    ]);
    for (name, value) in
        [(name(id), note.complete_after.map_or(vec![0], row)), (details_name(id), details)]
    {
        batch.put_cf(&db.node(), keys::node(&name), rows::opaque(&value));
    }
}

pub(super) fn read(db: &Db, id: PartitionId) -> Result<Option<Rebuilt>> {
    let Some(note) = value(db, &name(id))? else { return Ok(None) };
    let details = value(db, &details_name(id))?.and_then(|details| rows::words(&details));
    let [is_derived, is_start_guessed, unproven_from, after_gap] =
        details.unwrap_or([1, 1, 0, u64::MAX]);
    let index = |word| (word != u64::MAX).then_some(Index(word));
    Ok(Some(Rebuilt {
        complete_after: rows::decode_purged(&note).map(|row| (row.purged, row.next_offset)),
        checkpoint_copy: if id.0 == 0 { value(db, keys::CHECKPOINT_COPY)? } else { None },
        is_derived: is_derived != 0,
        is_start_guessed: is_start_guessed != 0,
        unproven_from: index(unproven_from),
        after_gap: index(after_gap),
    }))
}

/// A node value, unless it is empty.
pub(super) fn value(db: &Db, name: &str) -> Result<Option<Vec<u8>>> {
    let row =
        db.raw().get_cf(&db.node(), keys::node(name)).map_err(failed("reading node metadata"))?;
    Ok(row.as_deref().and_then(rows::decode_opaque).filter(|it| !it.is_empty()).map(<[u8]>::to_vec))
}

impl Engine {
    /// Whether a repair has ever derived this store's metadata. Node values and logs without entries may have been lost then.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Closed`].
    pub fn was_repaired(&self) -> Result<bool> {
        Ok(self.node_value(REPAIRED)?.is_some())
    }

    /// What a repair has noted about a log, until [`Engine::forget_rebuilt`].
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Closed`].
    pub fn rebuilt(&self, id: PartitionId) -> Result<Option<Rebuilt>> {
        read(&*self.handle.core.read()?, id)
    }

    /// Clears the note of a log. This and all earlier writes are durable on return.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Closed`].
    pub fn forget_rebuilt(&self, id: PartitionId) -> Result<()> {
        self.set_node_value(&name(id), &[])
    }

    /// Copies the readable batches of a log to a file in `store/lost`, in Kafka's segment format; durable on return.
    ///
    /// # Errors
    /// [`crate::Error::Directory`] if the file cannot be written, and as [`Engine::log`].
    pub fn quarantine(&self, id: PartitionId) -> Result<PathBuf> {
        let log = self.log(id, RetentionClass::from_retention_ms(-1))?;
        let dir = &self.handle.core.read()?.payloads.data_dir().to_owned();
        let name = format!("partition-{id}.batches");
        let path = lost::vacate(dir, Path::new(&name)).map_err(unusable(dir, dir))?;
        let mut file = File::create(&path).map_err(unusable(dir, &path))?;
        let copied = log.each_batch(Index(0), |batch| {
            file.write_all(&batch.payload).map_err(unusable(dir, &path))
        });
        // The log stays, and a partial copy must not fill the disk.
        copied.inspect_err(|_| drop(std::fs::remove_file(&path)))?;
        let synced = file.sync_all().and_then(|()| File::open(lost::directory(dir))?.sync_all());
        synced.map_err(unusable(dir, &path))?;
        Ok(path)
    }
}
