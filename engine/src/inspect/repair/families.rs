//! Names the column families that occur only in the WAL, whose records have just their ids.
//!
//! A bucket is named by a `d` row in the write batch of one of its entries, else by the payload file that its entries point into.
//! Otherwise it gets a new name: an inline entry may be in any bucket. Key indexes are left out, and built again.
//!
//! Invariant: every entry that `wal.rs` keeps has a column family to be replayed into.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;

use super::write_batch::{self, Put};
use crate::encoding::keys::{self, BucketId, META, Tag};
use crate::encoding::record::{self, Body, Pointer};
use crate::encoding::rows;
use crate::ids::Index;
use crate::options::RetentionClass;
use crate::store::db::manifest::Manifest;
use crate::store::db::{COMPACTED, log_file, wal};
use crate::store::payload::Payloads;
use crate::store::read_error::is_file_damage;

/// The newest pointers of a column family that are tried on each payload file.
const POINTERS_MAX: usize = 16;
/// New names skip this many sequence numbers: `meta` cannot be read yet, and may mark a bucket without files as dropped.
const SKIPPED_SEQS: u64 = 1 << 20;

/// Adds column families to a MANIFEST.
pub(super) struct Families<'a> {
    manifest: &'a mut Manifest,
    /// The ids of those that have entries, with their pointers.
    buckets: BTreeMap<u64, Vec<Pointer>>,
}

impl<'a> Families<'a> {
    pub(super) fn new(manifest: &'a mut Manifest) -> Self {
        Self { manifest, buckets: BTreeMap::new() }
    }

    /// Reads a WAL file of the store with this id; returns whether anything in it can be replayed.
    pub(super) fn scan(&mut self, path: &Path, store: &[u8]) -> io::Result<bool> {
        let mut has_rows = false;
        log_file::scan(path, |record| {
            if wal::sequences(&record, store).is_some() {
                has_rows = true;
                return self.add_batch(&record.bytes);
            }
            for (_, put) in write_batch::carve(record.in_place()) {
                has_rows = true;
                self.add_entry(&put);
            }
        })?;
        Ok(has_rows)
    }

    fn add_batch(&mut self, batch: &[u8]) {
        let (mut entries, mut segments) = (HashMap::new(), Vec::new());
        for put in write_batch::puts(batch) {
            if let Some((id, head)) = write_batch::entry(put.key, put.value) {
                entries.insert((id, head.index), put.family);
                self.add_entry(&put);
            } else if write_batch::compacted(put.key, put.value).is_some() {
                self.manifest.add_family(put.family, COMPACTED);
            } else if put.key.len() < keys::AREA_BYTES {
                self.manifest.add_family(put.family, META);
            } else if put.key.first() == Some(&(Tag::Directory as u8)) {
                let first = keys::position(put.key).map(Index);
                let segment = first.and_then(|first| rows::decode_segment(first, put.value));
                segments.extend(keys::partition(put.key).zip(segment));
            }
        }
        for (id, segment) in segments {
            if let Some(family) = entries.get(&(id, segment.first)) {
                self.manifest.add_family(*family, &segment.bucket.family());
            }
        }
    }

    fn add_entry(&mut self, put: &Put<'_>) {
        let pointers = self.buckets.entry(put.family).or_default();
        if let Body::External(pointer) = record::body(put.value) {
            pointers.push(pointer);
            pointers.drain(..pointers.len().saturating_sub(POINTERS_MAX));
        }
    }

    /// Adds the buckets that no `d` row has named.
    pub(super) fn finish(self, payloads: &Payloads) -> io::Result<()> {
        let Self { manifest, mut buckets } = self;
        // No checksum covers the id in a damaged record, and RocksDB counts on from the highest, in 32 bits.
        buckets.retain(|id, _| !manifest.families.contains_key(id) && i32::try_from(*id).is_ok());
        let names = manifest.families.values();
        let named: Vec<_> = names.filter_map(|name| BucketId::from_family(name)).collect();
        let files = payloads.sizes();
        for file in files.keys().rev().filter(|file| !named.contains(file)) {
            if let Some(id) = owner(payloads, *file, &buckets)? {
                manifest.add_family(id, &file.family());
                buckets.remove(&id);
            }
        }
        let last = named.iter().chain(files.keys()).map(|bucket| bucket.seq).max().unwrap_or(0);
        let class = RetentionClass::from_retention_ms(-1);
        for (id, seq) in buckets.into_keys().zip(last + SKIPPED_SEQS..) {
            manifest.add_family(id, &BucketId { seq, class }.family());
        }
        Ok(())
    }
}

/// The newest column family that points to a batch in `file`. An older one may have been relocated to the same positions.
fn owner(
    payloads: &Payloads,
    file: BucketId,
    buckets: &BTreeMap<u64, Vec<Pointer>>,
) -> io::Result<Option<u64>> {
    for (id, pointers) in buckets.iter().rev() {
        for pointer in pointers {
            match payloads.reader(file).and_then(|reader| reader.batch(pointer)) {
                Err(error) if is_file_damage(&error) => {}
                read => return read.map(|_| Some(*id)),
            }
        }
    }
    Ok(None)
}
