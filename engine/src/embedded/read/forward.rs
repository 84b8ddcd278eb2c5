//! A position that moves forwards through a log, and the batches that were read ahead of it.
//!
//! Reading is apart from decoding, so that a stream can leave it to another thread.

use crate::embedded::catalog::OpenLog;
use crate::embedded::decode::Decoded;
use crate::embedded::error::Result;
use crate::embedded::record::Record;
use crate::encoding::entry::Entry;
use crate::ids::Offset;

/// The first read is small, for a caller that wants one record. Each further one is [`GROWTH`] times larger.
const FIRST_READ_BYTES: usize = 4 << 10;
pub(super) const READ_BYTES_MAX: usize = 1 << 20;
const GROWTH: usize = 16;

/// The result of one read.
#[derive(Debug)]
pub(in crate::embedded) struct Fetched {
    batches: Vec<Entry>,
    /// The synced end of the log before the read.
    end: u64,
}

impl Fetched {
    /// May block on the disk.
    pub(in crate::embedded) fn read(log: &OpenLog, from: u64, bytes_max: usize) -> Result<Self> {
        let end = log.tail.end();
        if from > end {
            return Err(log.out_of_range(from));
        }
        let read =
            log.partition.read(Offset(from.cast_signed()), Offset(end.cast_signed()), bytes_max);
        Ok(Self { batches: read.map_err(|error| log.error_at(Some(from), error))?, end })
    }
}

#[derive(Debug)]
pub(in crate::embedded) struct Forward {
    pub(in crate::embedded) position: u64,
    /// The size of the next read.
    pub(in crate::embedded) read_bytes: usize,
    batches: std::vec::IntoIter<Entry>,
    /// With the position of its next record.
    current: Option<(Decoded, usize)>,
}

impl Forward {
    pub(in crate::embedded) fn new(position: u64) -> Self {
        Self { position, read_bytes: FIRST_READ_BYTES, batches: Default::default(), current: None }
    }

    /// The next record below `end` among those that were read. The position never passes `end`. No I/O.
    pub(in crate::embedded) fn next(&mut self, end: u64) -> Result<Option<Record>> {
        while self.position < end {
            let Some((batch, position)) = &mut self.current else {
                let Some(batch) = self.batches.next() else { break };
                self.current = Some((Decoded::of(&batch)?, 0));
                continue;
            };
            match batch.at(*position)? {
                Some(found) if found.offset >= end => self.position = end,
                Some(found) => {
                    *position = found.next_position();
                    if found.offset >= self.position {
                        let record = batch.record(&found)?;
                        self.position = found.offset + 1;
                        return Ok(Some(record));
                    }
                }
                None => {
                    self.position = self.position.max(batch.end.min(end));
                    self.current = None;
                }
            }
        }
        Ok(None)
    }

    /// Takes what was read from the position on, after [`Forward::next`] has found nothing below `end`.
    pub(in crate::embedded) fn fill(&mut self, fetched: Fetched, end: u64) {
        self.read_bytes = (self.read_bytes * GROWTH).min(READ_BYTES_MAX);
        if fetched.batches.is_empty() {
            // Compaction has removed whatever lay between.
            self.position = fetched.end.min(end);
        }
        self.batches = fetched.batches.into_iter();
    }
}
