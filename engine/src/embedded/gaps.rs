//! Finds the gaps of an embedded log, which keeps no list of them.
//!
//! Invariant: outside gaps, it reads one batch for every [`LENGTH_MIN`] offsets.

use std::ops::Range;

use jangbu_wire::gaps::{Gaps, LENGTH_MIN};

use crate::encoding::batch::Header;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;

/// Of one read within a gap, whose batches are only headers.
const READ_BYTES: usize = 64 << 10;

/// The gaps among `offsets`, which are within the log.
pub(super) fn find(log: &PartitionLog, offsets: Range<Offset>) -> Result<Gaps> {
    let (mut gaps, mut at, mut bytes_max) = (Gaps::NONE, offsets.start, 1);
    while at < offsets.end {
        let batches = log.read(at, offsets.end, bytes_max)?;
        for batch in &batches {
            // Compaction may have removed the batches of a gap.
            gaps.add(at.0..batch.base_offset.0);
            at = batch.next_offset();
            if Header::parse_stored(&batch.payload).is_ok_and(|header| header.is_gap()) {
                gaps.add(batch.base_offset.0..at.0);
            }
        }
        if batches.is_empty() {
            gaps.add(at.0..offsets.end.0);
            break;
        }
        (at, bytes_max) =
            if gaps.end() == at.0 { (at, READ_BYTES) } else { (Offset(at.0 + LENGTH_MIN - 1), 1) };
    }
    Ok(gaps)
}
