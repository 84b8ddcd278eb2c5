//! Corrects single flipped bits in the WAL and the MANIFEST, and rewrites a WAL with worse damage so that RocksDB replays all
//! that is left of it.
//!
//! Invariant: a rewritten file stays in `store/lost` as it was.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::{Damage, write_batch};
use crate::encoding::keys::DATA_KEY_BYTES;
use crate::error::Result;
use crate::store::db::log_file::{self, Record};
use crate::store::db::manifest::Manifest;
use crate::store::db::stamp::Stamp;
use crate::store::db::{preflight, wal};
use crate::store::format::{self, unusable};
use crate::store::watermark::{self, Stated};

/// The id of the store, and its durable sequence number.
pub(super) fn marked(dir: &Path) -> ([u8; 36], u64) {
    let identity = || fs::read(format::store(dir).join("IDENTITY")).unwrap_or_default();
    match watermark::read(dir) {
        Ok(Stated::Mark(mark)) => (mark.store, mark.sequence),
        _ => (watermark::store_id(identity().trim_ascii()), 0),
    }
}

/// Returns whether any bit was corrected.
pub(super) fn correct_bits(dir: &Path, damage: &mut Damage) -> Result<bool> {
    let manifest = Manifest::read(&format::store(dir)).map(|manifest| manifest.path);
    let mut is_changed = false;
    for path in format::files(dir, "log")?.into_iter().chain(manifest) {
        let (mut corrections, is_manifest) = (Vec::new(), log_file::number(&path).is_none());
        let scanned = log_file::scan(&path, |record| {
            let is_corrected = record.is_whole && !record.corrections.is_empty();
            // In a fragment of 32 KiB, other damage looks like a single bit once in 16,000 times.
            if is_corrected && (is_manifest || write_batch::is_sound(&record.bytes)) {
                corrections.extend(record.corrections);
            }
        });
        scanned.map_err(unusable(dir, &path))?;
        if !corrections.is_empty() {
            log_file::patch(&path, &corrections).map_err(unusable(dir, &path))?;
            damage.reasons.push(format!("corrected a flipped bit in {}", path.display()));
            is_changed = true;
        }
    }
    Ok(is_changed)
}

/// Leaves only intact records in the live WAL files, and the intact entries of the damaged ones.
pub(super) fn rewrite(dir: &Path, damage: &mut Damage) -> Result<()> {
    let store = format::store(dir);
    damage.is_unknown = true;
    damage.save(dir)?;
    preflight::keep_wal_and(dir, &[])?;
    let mut manifest = Manifest::read(&store).map_err(unusable(dir, &store))?;
    manifest.forget_wal_sizes();
    manifest.write().map_err(unusable(dir, &store))?;
    let ((id, synced), files) = (marked(dir), wal::live_files(dir)?);
    let survey = wal::survey(&files, &id).map_err(unusable(dir, &store))?;
    let unflushed = survey.needed.unwrap_or(u64::MAX).min(manifest.last_sequence + 1);
    let ahead = survey.sequences.map(|intact| intact.start);
    let mut replay = Replay { damage, id, synced, next: unflushed, ahead, remains: Vec::new() };
    for path in files {
        let (number, mut contents) = (log_file::number(&path), Vec::new());
        let mut append = |batch: &[u8]| log_file::append(&mut contents, number, batch);
        let scanned = log_file::scan(&path, |record| replay.add(&record, &mut append));
        scanned.map_err(unusable(dir, &path))?;
        replay.add_remains(replay.ahead, &mut append);
        replay.damage.save(dir)?;
        format::replace(&path, &contents).map_err(unusable(dir, &path))?;
    }
    let is_marked = matches!(watermark::read(dir), Ok(Stated::Mark(_)));
    let end = replay.next.max(unflushed);
    if !is_marked || end <= replay.synced {
        damage.appended_since = Some(BTreeSet::new());
    }
    damage.journal_end = Some((id, end));
    Ok(())
}

struct Replay<'a> {
    damage: &'a mut Damage,
    id: [u8; 36],
    synced: u64,
    /// The sequence number that follows without a gap.
    next: u64,
    /// The first sequence number of the first intact record, until that is reached. RocksDB refuses numbers that go back.
    ahead: Option<u64>,
    /// The encoded puts of the entries in the damaged records since the last intact one.
    remains: Vec<Vec<u8>>,
}

impl Replay<'_> {
    fn add(&mut self, record: &Record, append: &mut impl FnMut(&[u8])) {
        let Some(sequences) = wal::sequences(record, &self.id) else {
            let puts = write_batch::carve(record.in_place());
            return self.remains.extend(puts.into_iter().map(|it| it.0.to_vec()));
        };
        self.add_remains(Some(sequences.start), append);
        if sequences.start > self.next {
            self.damage.appended_since = Some(BTreeSet::new());
        }
        let stamp = Stamp::of(&record.bytes, &self.id);
        self.synced = self.synced.max(stamp.map_or(0, |stamp| stamp.synced));
        (self.next, self.ahead) = (sequences.end, None);
        self.note_entries(&record.bytes);
        append(&record.bytes);
    }

    /// Gives the remains sequence numbers from the gap, which ends at `end`.
    fn add_remains(&mut self, end: Option<u64>, append: &mut impl FnMut(&[u8])) {
        let puts = std::mem::take(&mut self.remains);
        let Ok(count @ 1..) = u32::try_from(puts.len()) else { return };
        let first = end.map_or(self.next, |end| end.saturating_sub(count.into()));
        let batch = [&first.to_le_bytes()[..], &count.to_le_bytes(), &puts.concat()].concat();
        self.damage.appended_since = Some(BTreeSet::new());
        self.note_entries(&batch);
        // Later entries of the same logs may have been in these records too.
        self.damage.appended_since = Some(BTreeSet::new());
        self.next = first + u64::from(count);
        append(&batch);
    }

    fn note_entries(&mut self, batch: &[u8]) {
        let Some(appended) = &mut self.damage.appended_since else { return };
        let puts = write_batch::puts(batch).filter(|put| put.key.len() == DATA_KEY_BYTES);
        for (id, head) in puts.filter_map(|put| write_batch::entry(put.key, put.value)) {
            appended.insert(id);
            let seam = self.damage.seams.entry(id).or_insert(u64::MAX);
            *seam = head.index.0.min(*seam);
        }
    }
}
