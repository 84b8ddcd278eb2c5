//! What the engine's tests share: valid batches, small engines, appends that are waited for.
#![allow(dead_code, reason = "every test binary uses its own part")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::at_rest::Compressor;
use jangbu_engine::batch::{self, HEADER_BYTES};
use jangbu_engine::{
    Engine, Entry, EntryKind, Error, Index, NewEntry, Offset, Options, PartitionId, PartitionLog,
    ReclaimRules, Result, RetentionClass, Term,
};

/// A valid batch of `count` records with `records_bytes` bytes behind its header.
pub(crate) fn batch(count: u32, records_bytes: usize, max_timestamp: i64, fill: u8) -> Bytes {
    let mut bytes = vec![fill; HEADER_BYTES + records_bytes];
    let length = i32::try_from(bytes.len() - 12).unwrap();
    let count = i32::try_from(count).unwrap();
    bytes[..HEADER_BYTES].fill(0);
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[16] = 2;
    // The codec's bits say lz4: the records are opaque.
    bytes[22] = 3;
    bytes[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    bytes[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
    bytes[57..61].copy_from_slice(&count.to_be_bytes());
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(bytes)
}

/// A new entry with a batch of `count` records.
pub(crate) fn batch_entry(index: u64, term: u64, count: u32, records_bytes: usize) -> NewEntry {
    let fill = u8::try_from(index % 251).unwrap();
    let timestamp = i64::try_from(index).unwrap() * 10;
    NewEntry {
        index: Index(index),
        term: Term(term),
        kind: EntryKind::Batch,
        payload: batch(count, records_bytes, timestamp, fill),
    }
}

/// `entry` with an uncompressed batch, and the same compressed at rest if it is large enough for that.
pub(crate) fn plain_and_stored(entry: NewEntry) -> (NewEntry, NewEntry) {
    let mut plain = entry.payload.to_vec();
    let header = batch::Header::parse(&plain).unwrap();
    batch::rewrite(&mut plain, batch::with_codec(header.attributes, 0), header.max_timestamp);
    let plain = NewEntry { payload: plain.into(), ..entry };
    let stored = Compressor::default().compress(&plain.payload, 1);
    let stored = NewEntry { payload: stored.unwrap_or(plain.payload.clone()), ..plain.clone() };
    (plain, stored)
}

/// The payload files of the data directory `dir`, by name.
pub(crate) fn payload_files(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir.join("payloads")).into_iter().flatten();
    let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    files.sort();
    files
}

/// The journal's segments in the data directory `dir`, oldest first.
pub(crate) fn segments(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir.join("store")).unwrap().map(|file| file.unwrap().path());
    let mut files: Vec<_> = files.filter(|it| it.extension() == Some("log".as_ref())).collect();
    files.sort();
    files
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).into_iter().flatten().map(|file| file.unwrap()) {
        if file.file_type().unwrap().is_file()
            && file.file_name() != "ballast"
            && let Err(error) = fs::copy(file.path(), to.join(file.file_name()))
        {
            // RocksDB deletes obsolete files in the background.
            assert_eq!(error.kind(), std::io::ErrorKind::NotFound, "{error}");
        }
    }
}

/// A data directory as a power cut leaves it: RocksDB as of one moment, and the payload files as of a later one.
pub(crate) struct PowerCut(tempfile::TempDir);

impl PowerCut {
    /// Keeps what RocksDB has now. The engine must be open, with everything synced and no flush in progress.
    pub(crate) fn keep_wal(dir: &Path) -> Self {
        let copy = tempfile::tempdir().unwrap();
        copy_files(dir, copy.path());
        copy_files(&dir.join("store"), &copy.path().join("store"));
        Self(copy)
    }

    /// Adds the payload files as they are now, and returns the directory.
    pub(crate) fn keep_frames(self, dir: &Path) -> tempfile::TempDir {
        copy_files(&dir.join("payloads"), &self.0.path().join("payloads"));
        self.0
    }
}

/// A new entry that takes no offset.
pub(crate) fn blank_entry(index: u64, term: u64) -> NewEntry {
    let kind = EntryKind::Blank;
    NewEntry { index: Index(index), term: Term(term), kind, payload: Bytes::new() }
}

/// Options under which everything happens soon: small buckets, small memtables, hardly any cache.
/// Buckets end exactly at their size.
pub(crate) fn small() -> Options {
    Options {
        cache_bytes_max: 0,
        bucket_bytes_max: 64 << 10,
        memtable_bytes: 1 << 20,
        memtables_bytes_max: 4 << 20,
        spare_buckets: false,
        ..Options::default()
    }
}

/// Opens the engine in `dir`.
pub(crate) fn open(dir: &Path, options: Options) -> Engine {
    Engine::open(dir, options, Arc::new(|error: &Error| panic!("the engine failed: {error}")))
        .unwrap()
}

/// The log of `id`.
pub(crate) fn log(engine: &Engine, id: u32) -> PartitionLog {
    engine.log(PartitionId(id), RetentionClass::from_retention_ms(-1)).unwrap()
}

/// Calls `send` with a `done` and waits until it is called.
pub(crate) fn durable(
    send: impl FnOnce(Box<dyn FnOnce(Result<()>) + Send>) -> Result<()>,
) -> Result<()> {
    let (sender, receiver) = mpsc::channel();
    send(Box::new(move |result| sender.send(result).unwrap()))?;
    receiver.recv().unwrap()
}

/// Appends and waits until RocksDB has the entries, so that statistics and maintenance see them.
pub(crate) fn append(log: &PartitionLog, entries: Vec<NewEntry>) {
    append_durably(log, entries);
    while log.awaits_apply() {
        // Spinning would starve the flush threads, which have a low priority.
        std::thread::sleep(Duration::from_micros(100));
    }
}

/// Appends and waits until it is durable.
pub(crate) fn append_durably(log: &PartitionLog, entries: Vec<NewEntry>) {
    durable(|done| log.append(entries, done)).unwrap();
}

/// Appends and does not wait.
pub(crate) fn append_lazily(log: &PartitionLog, entries: Vec<NewEntry>) {
    log.append(entries, Box::new(|_| ())).unwrap();
}

/// Calls [`Engine::reclaim`] until nothing is left that it can do with `free_bytes` of free space. No erasure is due.
pub(crate) fn try_reclaim(engine: &Engine, pressed: bool, free_bytes: u64) -> Result<()> {
    let rules = ReclaimRules {
        pressed,
        erase_deadline: Duration::MAX,
        room: &|| free_bytes,
        last_stable: &|_| Offset(0),
    };
    for _ in 0..1000 {
        if !engine.reclaim(&rules)? {
            return Ok(());
        }
    }
    panic!("reclamation does not end");
}

/// Reclaims all space, and returns how many bytes were relocated for that.
pub(crate) fn reclaim(engine: &Engine, pressed: bool) -> u64 {
    let before = engine.disk_usage().relocated_bytes;
    try_reclaim(engine, pressed, u64::MAX).unwrap();
    engine.disk_usage().relocated_bytes - before
}

/// Reclaims without free space, so that nothing is relocated, and returns how many buckets were dropped.
pub(crate) fn drop_dead(engine: &Engine) -> usize {
    let before = engine.stats().buckets;
    try_reclaim(engine, false, 0).unwrap();
    before - engine.stats().buckets
}

/// The indexes of `entries`.
pub(crate) fn indexes(entries: &[Entry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.index.0).collect()
}
