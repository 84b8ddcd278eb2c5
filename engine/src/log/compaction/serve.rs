//! Reads for consumers, without the batches that cleaning has left empty.
//!
//! Some clients cannot handle empty batches: kafka-go's `Reader` panics at two in a row, and rewinds after a response that holds
//! only one.
//!
//! Invariant: a consumer that follows the last offsets of the batches it gets reaches the end offset.

use bytes::BytesMut;

use super::compacted_part::is_empty;
use crate::encoding::batch::{HEADER_BYTES, is_control, set_last_offset_delta};
use crate::encoding::entry::Entry;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;

impl PartitionLog {
    /// As [`PartitionLog::read`], but empty batches are skipped; a run of them is scanned in constant memory.
    ///
    /// If only empty batches follow up to `until`, the last batch returned is extended over their offsets. Where that is not
    /// possible, a read from within the run returns its last empty batch, alone.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn read_records(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Entry>> {
        let mut batches = self.read(from, until, bytes_max)?;
        while let Some(last) = batches.pop_if(|batch| is_empty(batch.payload.len())) {
            batches.retain(|batch| !is_empty(batch.payload.len()));
            let next = match self.skip_empty(last.next_offset(), until) {
                Err(error) if error.is_shared_file_damage() && !batches.is_empty() => break,
                next => next?,
            };
            if let Some(batch) = batches.last_mut() {
                let end = self.read(next, until, 1)?.pop().unwrap_or(last);
                if is_empty(end.payload.len()) && end.next_offset() == until {
                    extend(batch, &end);
                }
                return Ok(batches);
            }
            batches = self.read(next, until, bytes_max)?;
            if batches.is_empty() {
                return Ok(vec![last]);
            }
        }
        batches.retain(|batch| !is_empty(batch.payload.len()));
        Ok(batches)
    }
}

/// Makes `batch` end where `end` does, as if cleaning had removed its last records. Not across leader epochs: a consumer would take
/// an offset beyond the end of its epoch for log truncation. A marker always takes one offset.
fn extend(batch: &mut Entry, end: &Entry) {
    let Ok(delta) = i32::try_from(end.next_offset().0 - 1 - batch.base_offset.0) else { return };
    if batch.term != end.term || is_control(&batch.payload) || batch.payload.len() < HEADER_BYTES {
        return;
    }
    let mut bytes = BytesMut::from(&batch.payload[..]);
    set_last_offset_delta(&mut bytes, delta);
    batch.record_count = delta.unsigned_abs() + 1;
    batch.payload = bytes.freeze();
}
