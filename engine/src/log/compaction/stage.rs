//! Batches of another replica's compacted part, taken in beside what the log has.
//!
//! They lie in the area behind the log's own, where nothing reads them, until the log begins anew with them. Until then the
//! log keeps what it has: this replica may be one of those by which a record is acknowledged.
//!
//! Invariant: `staged` is on disk only behind everything it stands for.

use bytes::Bytes;

use super::compacted_part;
use crate::encoding::batch::Header;
use crate::encoding::keys::Area;
use crate::encoding::offset_sum::OffsetSum;
use crate::error::{Error, Result};
use crate::ids::{Offset, Term};
use crate::log::PartitionLog;
use crate::state::command::{Home, Op, RowChange};
use crate::state::completion::Done;
use crate::state::{Change, clear_area, put_compaction};

impl PartitionLog {
    /// Takes batches of another replica's compacted part, beside what the log has: `begin` forgets what was staged before,
    /// `complete` says that what is staged now is everything below that offset. A [`PartitionLog::reset`] to exactly that
    /// offset then begins with them as its compacted part. Each as [`PartitionLog::settled_batches`] gave it.
    /// `done` once durable. May block while a step of cleaning is under way.
    ///
    /// # Errors
    /// [`crate::Error::InvalidAppend`] for bytes that are no such batch, [`crate::Error::Closed`].
    pub fn stage(
        &self,
        begin: bool,
        batches: Vec<Bytes>,
        complete: Option<Offset>,
        done: Done,
    ) -> Result<()> {
        let _maintaining = self.partition.maintaining.lock();
        let latest = self.handle.core.read()?.raw().latest_sequence_number();
        let mut state = self.partition.live()?;
        state.begin_compaction_state(latest);
        let area = state.area(self.id());
        drop(state);
        let staged = Area { number: area.number.wrapping_add(1), ..area };
        let mut rows: Vec<_> = if begin { clear_area(staged).into() } else { Vec::new() };
        let (mut added, mut max_timestamp, mut sum) = (0, -1, OffsetSum::default());
        for batch in &batches {
            let (header, row) = self.compacted_row(staged, batch, complete)?;
            added += u64::try_from(batch.len()).unwrap_or(0);
            max_timestamp = max_timestamp.max(header.max_timestamp);
            sum.add(OffsetSum::of(header.last_offset()));
            rows.push(row);
        }
        let bytes = rows.iter().map(RowChange::bytes).sum();
        self.handle.core.submit(&self.partition, bytes, Some(done), |state| {
            if !begin && !state.compaction.staging {
                return Err(self.refused("no transfer is in progress"));
            }
            let compaction = &mut state.compaction;
            if begin {
                (compaction.staged_bytes, compaction.staged_max_timestamp) = (0, -1);
                compaction.staged_offset_sum = OffsetSum::default();
            }
            compaction.staged_offset_sum.add(sum);
            compaction.staged_bytes += added;
            compaction.staged_max_timestamp = compaction.staged_max_timestamp.max(max_timestamp);
            compaction.staging = true;
            compaction.staged = complete.unwrap_or(Offset(-1));
            rows.push(put_compaction(self.id(), compaction));
            let seq = state.next_seq();
            Ok(Some(Change { op: Op::Rows(rows), seq, cached: 0, freed: 0 }))
        })
    }

    /// Verifies a batch of another replica, and returns its row.
    pub(crate) fn compacted_row(
        &self,
        area: Area,
        batch: &[u8],
        complete: Option<Offset>,
    ) -> Result<(Header, RowChange)> {
        let header = Header::parse_stored(batch)
            .and_then(|header| header.verify_crc(batch).map(|()| header))
            .map_err(|invalid| self.refused(&invalid.to_string()))?;
        let last = header.base_offset.0.checked_add(i64::from(header.last_offset_delta));
        let term = u64::try_from(header.leader_epoch).ok();
        let (Some(last), Some(term)) = (last.filter(|_| header.base_offset.0 >= 0), term) else {
            return Err(self.refused("a batch has an invalid offset or leader epoch"));
        };
        if complete.is_some_and(|complete| last >= complete.0) {
            return Err(self.refused("a batch extends past the end offset"));
        }
        let key = area.compacted_key(Offset(last));
        let value = compacted_part::value(self.id(), &header, Term(term), batch);
        Ok((header, RowChange::Put { home: Home::Compacted, key, value }))
    }

    fn refused(&self, reason: &str) -> Error {
        let reason = format!("staging compacted batches: {reason}");
        Error::InvalidAppend { partition: self.id(), reason }
    }

    /// Up to which offset everything is staged, if it is.
    #[must_use]
    pub fn staged(&self) -> Option<Offset> {
        let staged = self.partition.state.lock().compaction.staged;
        (staged >= Offset(0)).then_some(staged)
    }
}
