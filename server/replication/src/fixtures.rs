//! Batches, markers and a stored log for the unit tests of transactions.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_base::resources::disk::{Disk, Sizing};
use jangbu_engine::batch::{self, Header, Marker};
use jangbu_engine::{
    Engine, EntryKind, Index, NewEntry, Offset, Options, PartitionId, PartitionLog, RetentionClass,
    Term,
};
use tempfile::TempDir;

use crate::producers::MemoryBudget;

/// The attribute bit of a transactional batch.
pub(super) const TRANSACTIONAL: i16 = 0x10;

fn encode(attributes: i16, producer_id: i64, epoch: i16, sequence: i32) -> Bytes {
    let mut bytes = batch::sample(batch::HEADER_BYTES + 9);
    bytes[43..51].copy_from_slice(&producer_id.to_be_bytes());
    bytes[51..53].copy_from_slice(&epoch.to_be_bytes());
    bytes[53..57].copy_from_slice(&sequence.to_be_bytes());
    batch::rewrite(&mut bytes, attributes, 0);
    bytes.into()
}

/// A batch of one record without a producer.
pub(super) fn plain() -> Bytes {
    encode(0, -1, -1, -1)
}

/// A transactional batch of one record, in epoch 0.
pub(super) fn data(producer_id: i64, sequence: i32) -> Bytes {
    encode(TRANSACTIONAL, producer_id, 0, sequence)
}

/// `batch`, as if compaction had removed `removed` records from its end.
pub(super) fn thinned(batch: &Bytes, removed: i32) -> Bytes {
    let mut bytes = batch.to_vec();
    let delta = Header::parse(batch).unwrap().last_offset_delta + removed;
    batch::set_last_offset_delta(&mut bytes, delta);
    bytes.into()
}

/// The header of a transactional batch of one record.
pub(super) fn header(producer_id: i64, epoch: i16, sequence: i32) -> Header {
    Header::parse(&encode(TRANSACTIONAL, producer_id, epoch, sequence)).unwrap()
}

/// A budget for `bytes_max` of producer state, with its file in `dir`.
pub(super) fn budget(dir: &Path, bytes_max: usize) -> Arc<MemoryBudget> {
    let sizing = Sizing { engine: Options::default(), reserve: Some(0) };
    let disk = Arc::new(Disk::new(dir.to_owned(), sizing, None));
    Arc::new(MemoryBudget::new(bytes_max, dir.to_owned(), disk))
}

/// A marker of coordinator epoch 0.
pub(super) fn marker(producer_id: i64, producer_epoch: i16, is_commit: bool) -> Marker {
    Marker { producer_id, producer_epoch, coordinator_epoch: 0, is_commit }
}

pub(super) fn commit(producer_id: i64) -> Bytes {
    marker(producer_id, 0, true).encode(0)
}

pub(super) fn abort(producer_id: i64) -> Bytes {
    marker(producer_id, 0, false).encode(0)
}

/// A log in an engine of its own.
pub(super) struct Stored {
    pub(super) log: PartitionLog,
    _engine: Engine,
    _dir: TempDir,
}

impl Stored {
    /// With these batches in term 1, from index and offset 0 on.
    pub(super) fn new(batches: &[Bytes]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let failed = |error: &jangbu_engine::Error| panic!("the engine failed: {error}");
        let engine = Engine::open(dir.path(), Options::default(), Arc::new(failed)).unwrap();
        let log = engine.log(PartitionId(1), RetentionClass::from_retention_ms(-1)).unwrap();
        let entries = batches.iter().zip(0..).map(|(batch, index)| NewEntry {
            index: Index(index),
            term: Term(1),
            kind: EntryKind::Batch,
            payload: batch.clone(),
        });
        let (done, durable) = std::sync::mpsc::channel();
        log.append(entries.collect(), Box::new(move |result| done.send(result).unwrap())).unwrap();
        durable.recv().unwrap().unwrap();
        Self { log, _engine: engine, _dir: dir }
    }

    /// The aborted index, as producer id, first offset and marker offset.
    pub(super) fn aborted(&self) -> Vec<(i64, i64, i64)> {
        let aborted = self.log.aborted(Offset(0), self.log.state().end_offset).unwrap();
        aborted.iter().map(|one| (one.producer_id, one.first.0, one.marker.0)).collect()
    }
}

/// A batch with `count` records, whose bytes are all `fill` and do not parse.
pub(crate) fn filled(count: i32, fill: u8) -> Bytes {
    let mut bytes = vec![fill; 61 + 20];
    bytes[..61].fill(0);
    let length = i32::try_from(bytes.len() - 12).unwrap();
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[16] = 2;
    bytes[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    bytes[43..57].fill(0xff);
    bytes[57..61].copy_from_slice(&count.to_be_bytes());
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}
