//! The numbering of write groups, by which recovery joins the frames of payload files to the journal.
//!
//! Invariant: every write batch stores the number of its group.

mod bookkeeping;

use std::time::Instant;

pub(crate) use self::bookkeeping::{Bookkeeping, Changes};
use crate::encoding::keys::BucketId;
use crate::encoding::rows::GroupRow;
use crate::error::Result;
use crate::store::db::Db;
use crate::store::payload::buffer::Buffer;
use crate::store::payload::recovery;

/// What the log threads pass on with their turn.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// The last group written.
    pub(crate) last: GroupRow,
    /// The number of the last group with a frame; 0 if there was none.
    pub(crate) framed: u64,
    /// Allocated for the first frame.
    pub(crate) buffer: Option<Buffer>,
    /// Until then, batches of relaxed logs stay inline, because the sync of a frame was slow.
    pub(crate) relaxed_inline_until: Option<Instant>,
    pub(crate) bookkeeping: Bookkeeping,
}

impl Groups {
    /// Starts a new opening of the store; durable on return.
    pub(crate) fn open(db: &Db, buckets: &[BucketId], accept_loss: bool) -> Result<Self> {
        let (last, rows) = recovery::reopen(db.raw(), &db.payloads, buckets, accept_loss)?;
        fail::fail_point!("engine-reopen-before-sync", |_| Err(crate::error::Error::Closed));
        db.write(rows)?;
        recovery::allow_replay(db.payloads.data_dir(), true)?;
        Ok(Self { last, ..Self::default() })
    }
}
