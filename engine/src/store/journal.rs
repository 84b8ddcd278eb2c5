//! The numbering of write groups, by which recovery joins the frames of payload files to RocksDB's WAL.
//!
//! Invariant: from storage format 5 on, every write batch stores the number of its group. A store of format 4 has no numbers, no frames
//! and no compressed batches, and stays readable by the releases that wrote it until the first of them is written.

use std::time::Instant;

use crate::encoding::keys::BucketId;
use crate::encoding::rows::GroupRow;
use crate::error::Result;
use crate::store::db::Db;
use crate::store::db::wal_prefill::Prefill;
use crate::store::format;
use crate::store::payload::buffer::Buffer;
use crate::store::payload::recovery;
use crate::store::read_error::{WRITE_RETRY_MAX, retry};

/// What the log threads pass on with their turn.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// The last group written; `None` while the store has format 4.
    pub(crate) group: Option<GroupRow>,
    /// The number of the last group with a frame; 0 if there was none.
    pub(crate) framed: u64,
    /// Whether the store has format 6.
    pub(crate) admits_thinned: bool,
    /// Allocated for the first frame.
    pub(crate) buffer: Option<Buffer>,
    /// Until then, batches of relaxed logs stay inline, because the sync of a frame was slow.
    pub(crate) relaxed_inline_until: Option<Instant>,
    pub(crate) prefill: Prefill,
}

impl Journal {
    /// Starts a new opening of a store of format 5 or later, durable on return.
    pub(crate) fn open(db: &Db, buckets: &[BucketId], accept_loss: bool) -> Result<Self> {
        let (group, rows) = recovery::reopen(db.raw(), &db.payloads, buckets, accept_loss)?;
        fail::fail_point!("engine-reopen-before-sync", |_| Err(crate::error::Error::Closed));
        db.write(rows)?;
        db.sync()?;
        recovery::allow_replay(db.payloads.data_dir(), true)?;
        Ok(Self { group: Some(group), ..Self::default() })
    }

    /// Upgrades a running store from format 4.
    pub(crate) fn upgrade(&mut self, db: &Db, buckets: &[BucketId]) -> Result<()> {
        retry(WRITE_RETRY_MAX, || format::upgrade(db.payloads.data_dir(), format::PAYLOAD_FORMAT))?;
        *self = Self::open(db, buckets, false)?;
        Ok(())
    }

    /// Upgrades a running store from format 5.
    pub(crate) fn admit_thinned(&mut self, db: &Db) -> Result<()> {
        retry(WRITE_RETRY_MAX, || format::upgrade(db.payloads.data_dir(), format::FORMAT))?;
        self.admits_thinned = true;
        Ok(())
    }
}
