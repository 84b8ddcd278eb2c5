//! Payload files at startup: replaying the frames whose rows were lost with the unsynced end of the journal.
//!
//! Invariants:
//! - Groups are replayed in order and without a gap, so the store is always a prefix of what was written.
//! - Every start takes a new opening number, so a frame that was not replayed never will be.
//! - No byte of a file is changed. What an interrupted write left stays, unreferenced, until the bucket is dropped.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use rocksdb::WriteBatch;
use rustix::fs::{SeekFrom, seek};

use super::buffer::BLOCK_BYTES;
use super::frame::Found;
use super::{DIRECTORY, Payloads, Reader};
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::Pointer;
use crate::encoding::rows::{self, GroupRow};
use crate::error::{Error, Result};
use crate::store::db::DB;
use crate::store::db::Db;
use crate::store::read_error::{is_damage, is_file_damage};
use crate::store::{format, hard_links};

/// Exists from a repair until the next start. The repaired store may be at any earlier group, so no frame is replayed.
const NO_REPLAY: &str = "no-replay";
/// The node value with the last opening that kept the end rows of logs up to date, which older releases do not.
const ENDS_OPENING: &str = "ends.opening";

/// What RocksDB's `meta` column family says about payload files.
#[derive(Debug, Default)]
pub(crate) struct Recorded {
    /// The last write group.
    group: GroupRow,
    /// How far each file was written by then.
    ends: BTreeMap<BucketId, u64>,
}

/// A payload file that is missing, or shorter than what was synced.
#[derive(Debug)]
pub(crate) struct Shortfall {
    pub(crate) bucket: BucketId,
    expected: u64,
    found: Option<u64>,
}

impl std::fmt::Display for Shortfall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = Payloads::name(self.bucket);
        match self.found {
            Some(found) => write!(f, "file {name} has {found} bytes, expected {}", self.expected),
            None => write!(f, "file {name} is missing"),
        }
    }
}

impl Shortfall {
    /// Extends the file with a hole. Reads of the lost batches then fail as corrupt, and their positions are not reused.
    pub(crate) fn fill(&self, payloads: &Payloads) -> Result<()> {
        format::set_marker(payloads.data_dir(), format::GAPS, true)?;
        // A copy that shares the file must still find it short.
        let filled = hard_links::unshare(&payloads.path(self.bucket)).and_then(|()| {
            let file = payloads.open_or_create(self.bucket)?;
            file.set_len(self.expected)?;
            file.sync_all()
        });
        filled.map_err(|error| payloads.failed("extending", self.bucket, &error))?;
        payloads.set_size(self.bucket, self.expected);
        Ok(())
    }
}

impl Recorded {
    /// Reads the rows of the files that exist and of `buckets`. With `skips_damage`, a damaged row counts as absent.
    pub(crate) fn read(
        db: &DB,
        payloads: &Payloads,
        buckets: &[BucketId],
        skips_damage: bool,
    ) -> Result<Self> {
        let mut recorded = Self::default();
        let Some(meta) = db.cf_handle(keys::META) else { return Ok(recorded) };
        let row = |key: &[u8]| match db.get_cf(&meta, key) {
            Err(source) if !is_damage(&source) => {
                Err(Error::Storage { operation: "reading payload file metadata", source })
            }
            Err(source) if !skips_damage => {
                let reason = format!("cannot read the state of the payload files: {source}");
                Err(Error::Lost { dir: payloads.data_dir().to_owned(), reason })
            }
            row => Ok(row.ok().flatten().unwrap_or_default()),
        };
        recorded.group = rows::decode_group(&row(&keys::GROUP)?).unwrap_or_default();
        for bucket in payloads.sizes().keys().chain(buckets) {
            let end = rows::decode_payload_file(&row(&keys::payload_file(*bucket))?);
            recorded.ends.extend(end.map(|end| (*bucket, end)));
        }
        Ok(recorded)
    }

    /// The files of `buckets` that lack synced bytes.
    pub(crate) fn shortfalls(&self, payloads: &Payloads, buckets: &[BucketId]) -> Vec<Shortfall> {
        let shortfall = |bucket: &BucketId| {
            let (expected, found) = (*self.ends.get(bucket)?, payloads.size(*bucket));
            (found < Some(expected)).then_some(Shortfall { bucket: *bucket, expected, found })
        };
        buckets.iter().filter_map(shortfall).collect()
    }

    /// The frames that continue after the last group, in order. Syncs the files that have any: after a crash of the process alone,
    /// they may be only in the disk's cache.
    fn pending(&self, payloads: &Payloads, accept_loss: bool) -> Result<Vec<Found>> {
        let tolerate = |bucket, error: io::Error| match is_file_damage(&error) {
            true if accept_loss => Ok(()),
            true => {
                let reason = format!("cannot read the end of {}: {error}", Payloads::name(bucket));
                Err(Error::Lost { dir: payloads.data_dir().to_owned(), reason })
            }
            false => Err(payloads.failed("recovering", bucket, &error)),
        };
        let mut frames = BTreeMap::new();
        for (bucket, size) in payloads.sizes() {
            let scanned = self.scan(payloads, (bucket, size), &mut frames);
            scanned.or_else(|error| tolerate(bucket, error))?;
        }
        let mut chain: Vec<_> =
            (self.group.number + 1..).map_while(|number| frames.remove(&number)).collect();
        // A frame is written after the previous one is synced, so only the last can be torn.
        if let Some((bucket, last)) = chain.last() {
            let is_complete =
                payloads.uncached_reader(*bucket).and_then(|file| last.is_complete(&file));
            if !is_complete.or_else(|error| tolerate(*bucket, error).map(|()| false))? {
                chain.pop();
            }
        }
        Ok(chain.into_iter().map(|(_, frame)| frame).collect())
    }

    /// Adds the frames with rows behind the recorded end of a file to `frames`, by group number.
    fn scan(
        &self,
        payloads: &Payloads,
        (bucket, size): (BucketId, u64),
        frames: &mut BTreeMap<u64, (BucketId, Found)>,
    ) -> io::Result<()> {
        let end = self.ends.get(&bucket).copied().unwrap_or(0);
        if size <= end {
            return Ok(());
        }
        File::open(payloads.path(bucket))?.sync_all()?;
        // After a failed sync, Linux keeps the pages as clean although the disk lacks them, and a later sync succeeds.
        let (file, mut at) =
            (payloads.uncached_reader(bucket)?, end.next_multiple_of(BLOCK_BYTES as u64));
        while let Some(frame) = Found::read(&file, at, size)? {
            at = frame.end();
            let GroupRow { opening, number } = frame.group();
            if opening == self.group.opening && number > self.group.number && !frame.rows.is_empty()
            {
                frames.insert(number, (bucket, frame));
            }
        }
        Ok(())
    }
}

fn unreplayed(db: &DB, payloads: &Payloads, accept_loss: bool) -> Result<Vec<Found>> {
    if payloads.sizes().is_empty() {
        return Ok(Vec::new());
    }
    if payloads.directory().join(NO_REPLAY).exists() {
        tracing::debug!("skipping the replay of payload files, because a repair was run");
        return Ok(Vec::new());
    }
    Recorded::read(db, payloads, &[], accept_loss)?.pending(payloads, accept_loss)
}

/// Whether the next start will replay frames.
pub(crate) fn awaits_replay(db: &DB, payloads: &Payloads) -> Result<bool> {
    Ok(!unreplayed(db, payloads, true)?.is_empty())
}

/// By how much [`replay`] will raise RocksDB's sequence number.
pub(crate) fn unreplayed_changes(db: &DB, payloads: &Payloads) -> Result<u64> {
    let frames = unreplayed(db, payloads, false)?;
    Ok(frames.iter().map(|frame| WriteBatch::from_data(&frame.rows).len() as u64).sum())
}

/// The last group that [`replay`] will reach. `each` gets the rows of this opening's intact frames that RocksDB lacks.
pub(crate) fn last_group(db: &DB, payloads: &Payloads, mut each: impl FnMut(&[u8])) -> Result<u64> {
    let recorded = Recorded::read(db, payloads, &[], false)?;
    if !payloads.directory().join(NO_REPLAY).exists() {
        for bucket in payloads.sizes().into_keys() {
            let end = recorded.ends.get(&bucket).copied().unwrap_or(0);
            frames_from(payloads, bucket, end.next_multiple_of(BLOCK_BYTES as u64), |frame| {
                if frame.group().opening == recorded.group.opening {
                    each(&frame.rows);
                }
                Ok(())
            })?;
        }
    }
    Ok(recorded.group.number + unreplayed(db, payloads, false)?.len() as u64)
}

/// Passes on the rows of every intact frame of a file, skipping holes and damage.
pub(crate) fn all_rows(
    payloads: &Payloads,
    bucket: BucketId,
    mut each: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    frames_from(payloads, bucket, 0, |frame| each(&frame.rows))
}

fn frames_from(
    payloads: &Payloads,
    bucket: BucketId,
    mut at: u64,
    mut each: impl FnMut(&Found) -> Result<()>,
) -> Result<()> {
    let Some(size) = payloads.size(bucket).filter(|size| at < *size) else { return Ok(()) };
    let failed = |error| payloads.failed("reading", bucket, &error);
    let file = match payloads.reader(bucket) {
        Err(error) if is_file_damage(&error) => return Ok(()),
        opened => opened.map_err(failed)?,
    };
    while at < size {
        let next = at + BLOCK_BYTES as u64;
        at = match Found::read(&file, at, size) {
            Ok(Some(frame)) => each(&frame).map(|()| frame.end())?,
            Err(error) if !is_file_damage(&error) => return Err(failed(error)),
            _ => match seek(&file.file, SeekFrom::Data(next)) {
                Err(rustix::io::Errno::NXIO) => size,
                data => data.unwrap_or(next).next_multiple_of(BLOCK_BYTES as u64),
            },
        };
    }
    Ok(())
}

/// Whether a batch looks as after its space was reclaimed: its whole blocks are zeros. If it has none, it is zeros itself or a block
/// that it shares is, and a hole is near: damage can zero a single block.
pub(crate) fn is_punched(file: &Reader<'_>, pointer: &Pointer) -> bool {
    const BLOCK: u64 = BLOCK_BYTES as u64;
    let is_zeros = |start: u64, end: u64| {
        let read = usize::try_from(end - start).map(|bytes| file.read(start, bytes));
        matches!(read, Ok(Ok(bytes)) if bytes.iter().all(|byte| *byte == 0))
    };
    let (start, end) = (pointer.position, pointer.end());
    let whole = start.next_multiple_of(BLOCK)..end / BLOCK * BLOCK;
    if !whole.is_empty() {
        return is_zeros(whole.start, whole.end);
    }
    let mut shared = start / BLOCK..end.div_ceil(BLOCK);
    let hole = seek(&file.file, SeekFrom::Hole(shared.start.saturating_sub(1) * BLOCK));
    let is_near = |hole| {
        hole <= shared.end * BLOCK && file.file.metadata().is_ok_and(|found| hole < found.len())
    };
    hole.is_ok_and(is_near)
        && (is_zeros(start, end)
            || shared.any(|block| is_zeros(block * BLOCK, (block + 1) * BLOCK)))
}

/// Writes the rows of the frames that RocksDB lacks; durable on return.
pub(crate) fn replay(db: &Db, accept_loss: bool) -> Result<()> {
    let frames = unreplayed(db.raw(), &db.payloads, accept_loss)?;
    if !frames.is_empty() {
        tracing::info!(frames = frames.len(), "replaying payload file frames");
    }
    for frame in frames {
        db.stage(WriteBatch::from_data(&frame.rows))?;
        fail::fail_point!("engine-replay-after-frame", |_| Err(Error::Closed));
    }
    db.settle()
}

/// Sets whether the next start replays frames; durable on return.
pub(crate) fn allow_replay(data_dir: &Path, is_allowed: bool) -> Result<()> {
    let directory = data_dir.join(DIRECTORY);
    let marker = directory.join(NO_REPLAY);
    let changed = if is_allowed { fs::remove_file(marker) } else { fs::write(marker, b"") };
    match changed.and_then(|()| File::open(directory)?.sync_all()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            let reason = format!("{DIRECTORY}/{NO_REPLAY}: {error}");
            Err(Error::Directory { dir: data_dir.to_owned(), reason })
        }
        _ => Ok(()),
    }
}

/// Checks the files against the `buckets` that exist, and removes those of other buckets. Returns the first group number of a new
/// opening, and the rows that must be durable before a frame is written.
pub(crate) fn reopen(
    db: &DB,
    payloads: &Payloads,
    buckets: &[BucketId],
    accept_loss: bool,
) -> Result<(GroupRow, WriteBatch)> {
    let recorded = Recorded::read(db, payloads, buckets, accept_loss)?;
    for shortfall in recorded.shortfalls(payloads, buckets) {
        let reason = shortfall.to_string();
        if !accept_loss {
            return Err(Error::Damaged { dir: payloads.data_dir().to_owned(), reason });
        }
        tracing::error!(reason, "batches are lost; reads of them fail");
        shortfall.fill(payloads)?;
    }
    let (meta, mut batch) = (db.cf_handle(keys::META).ok_or(Error::Closed)?, WriteBatch::default());
    for (bucket, size) in payloads.sizes() {
        if !buckets.contains(&bucket) {
            payloads.remove(bucket)?;
        } else if recorded.ends.get(&bucket) != Some(&size) {
            batch.put_cf(&meta, keys::payload_file(bucket), rows::payload_file(size));
        }
    }
    let group = GroupRow { opening: recorded.group.opening + 1, number: 0 };
    batch.put_cf(&meta, keys::GROUP, rows::group(group));
    let kept_up =
        db.get(keys::node(ENDS_OPENING)).ok().flatten().and_then(|value| rows::words(&value));
    if kept_up.is_some_and(|[opening]| opening < recorded.group.opening) {
        // Each log writes its row again when it is opened.
        batch.delete_range_cf(&meta, [keys::Tag::End as u8], [keys::Tag::End as u8 + 1]);
    }
    batch.put(keys::node(ENDS_OPENING), rows::join([group.opening]));
    Ok((group, batch))
}
