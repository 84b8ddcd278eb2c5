//! Moves backwards through a log, which the engine reads only forwards.
//!
//! It reads a window of offsets that ends where the last one began. The window grows while it holds little, which crosses a gap in
//! logarithmic time, and shrinks if it does not fit one read.
//!
//! Invariant: no batch straddles the start of the last window, unless that is the start of the log.

use std::ops::Range;

use super::forward::READ_BYTES_MAX;
use crate::embedded::catalog::OpenLog;
use crate::embedded::decode::Decoded;
use crate::embedded::error::{Error, Result};
use crate::embedded::record::Record;
use crate::encoding::entry::Entry;
use crate::ids::Offset;

const GROWTH: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Backward {
    /// The start of the last window, once there is one.
    reached: Option<u64>,
    /// The number of offsets in the next window.
    window: u64,
    batches: Vec<Entry>,
    /// With the positions of the records that it has left.
    current: Option<(Decoded, Vec<usize>)>,
}

fn read(log: &OpenLog, offsets: Range<u64>, bytes_max: usize) -> Result<Vec<Entry>> {
    let [from, until] = [offsets.start, offsets.end].map(|offset| Offset(offset.cast_signed()));
    log.partition.read(from, until, bytes_max).map_err(|it| log.error_at(Some(offsets.start), it))
}

impl Backward {
    /// The last record within `offsets`, which are synced and not empty, and end no later than the last record that it has returned.
    pub(super) fn next(&mut self, log: &OpenLog, offsets: Range<u64>) -> Result<Option<Record>> {
        loop {
            let reached = self.reached.unwrap_or(offsets.end);
            if let Some(record) = self.pop(offsets.start.max(reached)..offsets.end)? {
                return Ok(Some(record));
            }
            let start = log.start();
            if reached <= offsets.start {
                return Ok(None);
            } else if reached <= start {
                return Err(log.out_of_range(reached - 1));
            }
            match self.fetch(log, offsets.start.max(start)..reached) {
                Ok(reached) => self.reached = reached.map(|it| it.max(start)).or(self.reached),
                // The start of the log has moved.
                Err(Error::OutOfRange { .. }) if log.start() > start => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The last record within `offsets` among those that were read.
    fn pop(&mut self, offsets: Range<u64>) -> Result<Option<Record>> {
        loop {
            while let Some((batch, positions)) = &mut self.current
                && let Some(position) = positions.pop()
            {
                if let Some(found) = batch.at(position)?.filter(|it| offsets.contains(&it.offset)) {
                    return batch.record(&found).map(Some);
                }
            }
            let Some(batch) = self.batches.pop() else { return Ok(None) };
            let batch = Decoded::of(&batch)?;
            let positions = batch.each().map(|found| Ok(found?.position)).collect::<Result<_>>()?;
            self.current = Some((batch, positions));
        }
    }

    /// Reads the last window of `offsets`, and returns where that begins; `None` if it was too large.
    fn fetch(&mut self, log: &OpenLog, offsets: Range<u64>) -> Result<Option<u64>> {
        let Range { start, end } = offsets;
        let from = end.saturating_sub(self.window.max(1)).max(start);
        let batches = match self.reached {
            // The first window may end within a batch.
            None => read(log, from..log.tail.end(), 1)?,
            Some(_) => read(log, from..end, READ_BYTES_MAX)?,
        };
        let next = batches.last().map_or(end, |last| last.next_offset().0.unsigned_abs());
        if next < end && !read(log, next..end, 1)?.is_empty() {
            self.window = ((end - from) / 2).min(end - next);
            return Ok(None);
        }
        let first = batches.first().map_or(from, |it| it.base_offset.0.unsigned_abs().min(from));
        let bytes: usize = batches.iter().map(|batch| batch.payload.len()).sum();
        let is_small = bytes as u64 * GROWTH <= READ_BYTES_MAX as u64;
        self.window = (end - from).saturating_mul(if is_small { GROWTH } else { 1 });
        self.batches = batches;
        Ok(Some(first))
    }
}
