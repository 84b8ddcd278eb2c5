//! The numbering of write groups, by which recovery joins the frames of payload files to the journal.
//!
//! Invariant: from storage format 5 on, every write batch stores the number of its group. A store of format 4 has no numbers, no frames
//! and no compressed batches, and stays readable by the releases that wrote it until the first of them is written.

mod bookkeeping;

use std::time::Instant;

pub(crate) use self::bookkeeping::{Bookkeeping, Changes};
use crate::encoding::keys::BucketId;
use crate::encoding::rows::GroupRow;
use crate::error::Result;
use crate::store::db::Db;
use crate::store::format;
use crate::store::payload::buffer::Buffer;
use crate::store::payload::recovery;
use crate::store::read_error::{WRITE_RETRY_MAX, retry};

/// What the log threads pass on with their turn.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// The storage format.
    format: u32,
    /// The last group written; `None` while the store has format 4.
    pub(crate) last: Option<GroupRow>,
    /// The number of the last group with a frame; 0 if there was none.
    pub(crate) framed: u64,
    /// Allocated for the first frame.
    pub(crate) buffer: Option<Buffer>,
    /// Until then, batches of relaxed logs stay inline, because the sync of a frame was slow.
    pub(crate) relaxed_inline_until: Option<Instant>,
    pub(crate) bookkeeping: Bookkeeping,
}

impl Groups {
    /// Starts a new opening of a store of this `format`, durable on return.
    pub(crate) fn open(
        db: &Db,
        format: u32,
        buckets: &[BucketId],
        accept_loss: bool,
    ) -> Result<Self> {
        let is_numbered = format >= format::PAYLOAD_FORMAT;
        let last = is_numbered.then(|| begin_opening(db, buckets, accept_loss)).transpose()?;
        Ok(Self { format, last, ..Self::default() })
    }

    /// Whether the store has at least this format.
    pub(crate) fn has_format(&self, format: u32) -> bool {
        self.format >= format
    }

    /// Upgrades a running store to `format`, if it has an earlier one.
    pub(crate) fn upgrade(&mut self, db: &Db, format: u32, buckets: &[BucketId]) -> Result<()> {
        while self.format < format {
            retry(WRITE_RETRY_MAX, || format::upgrade(db.payloads.data_dir(), self.format + 1))?;
            self.format += 1;
            if self.last.is_none() {
                self.last = Some(begin_opening(db, buckets, false)?);
            }
        }
        Ok(())
    }
}

fn begin_opening(db: &Db, buckets: &[BucketId], accept_loss: bool) -> Result<GroupRow> {
    let (group, rows) = recovery::reopen(db.raw(), &db.payloads, buckets, accept_loss)?;
    fail::fail_point!("engine-reopen-before-sync", |_| Err(crate::error::Error::Closed));
    db.write(rows)?;
    recovery::allow_replay(db.payloads.data_dir(), true)?;
    Ok(group)
}
