//! Reads SST files from the disk, step by step, and marks the logs that a damaged block belongs to.
//!
//! Invariants:
//! - A file that was deleted meanwhile is not damaged.
//! - A log is marked only for data that it still uses, so a rebuilt replica is not marked again.
//!
//! Not here: the file format (`sst.rs`), damage in the column families that RocksDB compacts (`maintenance/shared.rs`).

use std::io;
use std::ops::RangeInclusive;

use rocksdb::LiveFile;

use super::sst::{self, Block, Extent, Layout, Reader};
use crate::encoding::keys::{BucketId, DATA_KEY_BYTES};
use crate::error::Result;
use crate::ids::{Index, PartitionId};
use crate::log::logs::{Engine, live};
use crate::log::read::READ_AT_ONCE_MAX;
use crate::store::db::failed;
use crate::store::read_error::is_file_damage;
use crate::store::shared::copies::{self, Checked};

/// Bytes of entries that are verified when damage is found in a bucket. Relocation verifies the rest.
const EXAMINED_BYTES_MAX: usize = 64 << 20;

/// An SST file to verify. Holds no descriptor, and the file's index once it has been read.
#[derive(Debug)]
pub struct SstFile {
    live: LiveFile,
    layout: Option<Layout>,
}

/// What one call of [`Engine::scrub_file`] did.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct FileStep {
    /// Bytes read.
    pub bytes: u64,
    /// The position at which to continue; `None` at the end of the file.
    pub next: Option<u64>,
    /// What was found, unless it is in a bucket and affects only deleted data or is already known.
    pub damage: Option<FileDamage>,
}

/// Damage in an SST file.
#[derive(Debug)]
#[non_exhaustive]
pub struct FileDamage {
    /// The file and the error.
    pub reason: String,
    /// The logs that were marked as damaged.
    pub logs: Vec<PartitionId>,
    /// Whether the file holds metadata and has no intact copy, so that only a salvage removes it.
    pub is_permanent: bool,
}

/// The keys of damaged blocks, and the first error.
struct Bad {
    keys: RangeInclusive<Vec<u8>>,
    error: io::Error,
}

impl SstFile {
    /// RocksDB's file number; later files have higher ones.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.name().trim_end_matches(".sst").parse().unwrap_or(0)
    }

    fn name(&self) -> &str {
        self.live.name.trim_start_matches('/')
    }

    fn bucket(&self) -> Option<BucketId> {
        BucketId::from_family(&self.live.column_family_name)
    }

    fn all_keys(&self) -> RangeInclusive<Vec<u8>> {
        let LiveFile { start_key, end_key, .. } = &self.live;
        start_key.clone().unwrap_or_default()..=end_key.clone().unwrap_or_default()
    }

    /// Verifies the blocks from position `from` on, as many as one read holds.
    fn verify(&mut self, reader: &mut Reader, from: u64) -> io::Result<(FileStep, Vec<Bad>)> {
        let (mut step, start_key) = (FileStep::default(), self.all_keys().into_inner().0);
        let layout = match self.layout.take() {
            Some(layout) => layout,
            None => {
                let layout = reader.layout(self.bucket().is_some())?;
                let data_bytes = layout.blocks.last().map_or(0, |block| block.extent.end);
                step.bytes = (self.live.size as u64).saturating_sub(data_bytes);
                layout
            }
        };
        let Layout { salt, blocks } = &*self.layout.insert(layout);
        let first = blocks.partition_point(|block| block.extent.start < from);
        let Some(start) = blocks.get(first).map(|block| block.extent.start) else {
            return Ok((step, Vec::new()));
        };
        let fits = |block: &Block| block.extent.end <= start + READ_AT_ONCE_MAX as u64;
        let after = blocks.partition_point(fits).max(first + 1);
        let (run, end) = (&blocks[first..after], blocks[after - 1].extent.end);
        step.bytes += end - start;
        step.next = (after < blocks.len()).then_some(end);
        let mut bad = Vec::new();
        if verify_run(reader, run, *salt).is_err() {
            // Block by block: this locates a bad sector, and forgives an error that does not repeat.
            for at in first..after {
                let Err(error) = verify_run(reader, &blocks[at..=at], *salt) else { continue };
                if !is_file_damage(&error) {
                    return Err(error);
                }
                let before = at.checked_sub(1).map_or(&start_key, |at| &blocks[at].last_key);
                let low = blocks[at].first_key.as_ref().unwrap_or(before);
                bad.push(Bad { keys: low.clone()..=blocks[at].last_key.clone(), error });
            }
        }
        Ok((step, bad))
    }
}

/// Verifies adjacent blocks with one read.
fn verify_run(reader: &mut Reader, run: &[Block], salt: u32) -> io::Result<()> {
    let Some((first, last)) = run.first().zip(run.last()) else { return Ok(()) };
    let mut rest = reader.read(Extent { start: first.extent.start, end: last.extent.end })?;
    for Block { extent, .. } in run {
        let bytes = usize::try_from(extent.end - extent.start).unwrap_or(usize::MAX);
        sst::verify(rest.split_off(..bytes).unwrap_or_default(), extent.start, salt)?;
    }
    Ok(())
}

/// The log and index of a key in a bucket. Bounds of range deletions and internal keys have other lengths.
fn position(key: &[u8]) -> (PartitionId, Index) {
    let mut padded = [0; DATA_KEY_BYTES];
    padded.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
    let [a, b, c, d, index @ ..] = padded;
    (PartitionId(u32::from_be_bytes([a, b, c, d])), Index(u64::from_be_bytes(index)))
}

impl Engine {
    /// The SST files, ordered by number.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Closed`].
    pub fn sst_files(&self) -> Result<Vec<SstFile>> {
        let live = self.handle.core.read()?.raw().live_files();
        let live = live.map_err(failed("listing SST files"))?.into_iter();
        let mut files: Vec<_> = live.map(|live| SstFile { live, layout: None }).collect();
        files.sort_by_cached_key(SstFile::number);
        Ok(files)
    }

    /// Verifies about 512 KiB of `file` from position `from` on, reading the disk and no cache. Logs with damaged data
    /// appear in [`Engine::damaged`]. Blocks.
    ///
    /// # Errors
    /// Failures that are not damage, such as a lack of file descriptors or a closed engine.
    pub fn scrub_file(&self, file: &mut SstFile, from: u64) -> io::Result<FileStep> {
        let core = &self.handle.core;
        let verified = {
            let db = core.read().map_err(io::Error::other)?;
            let _place = core.read_gate.enter(READ_AT_ONCE_MAX);
            let (path, size) = (db.raw().path().join(file.name()), file.live.size as u64);
            let mut verify = || file.verify(&mut Reader::open(&path, size)?, from);
            verify().or_else(|_| verify())
        };
        let (mut step, bad) = match verified {
            Ok(verified) => verified,
            Err(error) if is_file_damage(&error) => {
                (FileStep::default(), vec![Bad { keys: file.all_keys(), error }])
            }
            Err(error) => return Err(error),
        };
        if !bad.is_empty() {
            if !self.is_live(file).map_err(io::Error::other)? {
                return Ok(FileStep { next: None, ..step });
            }
            step.damage = self.attribute(file, &bad).map_err(io::Error::other)?;
        } else if step.next.is_none() && file.bucket().is_none() {
            let dir = core.read().map_err(io::Error::other)?.payloads.data_dir().to_owned();
            let copy = copies::check(&dir, &file.live);
            if copy == Checked::Removed {
                self.note_incident(file.name());
            }
            if copy != Checked::Kept {
                core.shared_repairs.lock().copied = None;
            }
        }
        Ok(step)
    }

    fn is_live(&self, file: &SstFile) -> Result<bool> {
        Ok(self.sst_files()?.iter().any(|other| other.live.name == file.live.name))
    }

    /// Marks the logs that use the damaged blocks.
    fn attribute(&self, file: &SstFile, bad: &[Bad]) -> Result<Option<FileDamage>> {
        let family = &file.live.column_family_name;
        let Some(Bad { error, .. }) = bad.first() else { return Ok(None) };
        let reason = format!("SST file {} of {family}: {error}", file.name());
        let mut logs = Vec::new();
        let mut is_permanent = false;
        if let Some(bucket) = file.bucket() {
            let Some(faulty) = self.examine_bucket(bucket, bad, &reason)? else { return Ok(None) };
            logs = faulty;
        } else {
            self.handle.core.read()?.suspects.add(file.name());
            self.repair_shared_files()?;
            is_permanent =
                self.handle.core.shared_repairs.lock().unrepairable.contains_key(&file.live.name);
        }
        logs.sort_unstable();
        logs.dedup();
        Ok(Some(FileDamage { reason, logs, is_permanent }))
    }

    /// Condemns a bucket, and returns the logs that have faults in its damaged blocks; `None` if there is nothing new to report.
    fn examine_bucket(
        &self,
        bucket: BucketId,
        bad: &[Bad],
        reason: &str,
    ) -> Result<Option<Vec<PartitionId>>> {
        let is_new = self.handle.core.condemn_bucket(bucket, &reason);
        let (mut faulty, mut is_reported, mut bytes_left) = (Vec::new(), false, EXAMINED_BYTES_MAX);
        for log in self.open_logs()? {
            let (id, known) = (log.id(), log.faults());
            let blocks =
                bad.iter().map(|bad| (position(bad.keys.start()), position(bad.keys.end())));
            for (low, high) in blocks.filter(|(low, high)| (low.0..=high.0).contains(&id)) {
                let mut from = if id == low.0 { low.1 } else { Index(0) };
                let end = Index(if id == high.0 { high.1.0.saturating_add(1) } else { u64::MAX });
                while let Some(run) =
                    log.entries_in_bucket(bucket.seq, from).filter(|run| run.start < end)
                {
                    let (run, generation) =
                        (run.start..run.end.min(end), log.partition.state.lock().generation);
                    let verified = live(log.walk(generation, 0).verify(run.clone(), bytes_left))?;
                    bytes_left = bytes_left.saturating_sub(verified.unwrap_or(0));
                    let faults = log.faults();
                    is_reported |=
                        is_new || faults.entries.iter().any(|fault| !known.covers(fault));
                    faulty.extend(faults.overlaps(&run).then_some(id));
                    from = run.end;
                }
            }
        }
        Ok(is_reported.then_some(faulty))
    }
}
