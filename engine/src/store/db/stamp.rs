//! The stamp at the end of each write group: what was synced when the group was written.
//!
//! A power failure can keep a later write and lose an earlier one, so an intact record alone proves nothing about damage before it.
//!
//! ```text
//! 3 (RocksDB's log data, which replay ignores) | length 24 | hash of the store id u64 | synced u64 | framed u64
//! ```
//! Producers do not know the store id, so their records cannot pass for a write group.

use twox_hash::XxHash3_64;

use super::Db;
use super::commit::Batch;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Stamp {
    /// The WAL was synced up to this sequence number.
    pub(crate) synced: u64,
    /// The number of the previous group with a frame, which was synced; 0 if there was none.
    pub(crate) framed: u64,
}

impl Stamp {
    /// The stamp of a write batch, if it has one of this store.
    pub(crate) fn of(batch: &[u8], store: &[u8]) -> Option<Self> {
        let words = batch.last_chunk::<26>()?.strip_prefix(&[3, 24])?.as_chunks().0;
        let [hash, synced, framed] = words.first_chunk()?.map(u64::from_be_bytes);
        (hash == XxHash3_64::oneshot(store)).then_some(Self { synced, framed })
    }
}

impl Db {
    /// Ends a write batch with its stamp, unless it is empty.
    pub(crate) fn stamp(&self, batch: &mut Batch, framed: u64) {
        if let Some(watermark) = self.watermark.as_ref().filter(|_| batch.count() > 0) {
            let (store, synced) = watermark.position();
            let words = [XxHash3_64::oneshot(store), synced, framed].map(u64::to_be_bytes);
            batch.bookkeeping.put_log_data(words.as_flattened());
        }
    }
}
