//! Where a log starts under time-based retention, exact to the batch.
//!
//! The sparse index skips what has certainly expired, and entry headers decide about the rest.
//!
//! Not here: when retention applies (`rules/retention.rs`), retention by size (`size.rs`), the append times of
//! batches without a timestamp (`append_times.rs`).

use crate::clock;
use crate::encoding::entry::EntryKind;
use crate::encoding::keys;
use crate::error::Result;
use crate::ids::{Index, Offset};
use crate::log::compaction::compacted_part::CompactedStart;
use crate::log::read::Want;
use crate::log::{PartitionLog, SCAN_BYTES};
use crate::state::Change;
use crate::state::append_times::{self, CLOSED_MS};
use crate::state::command::{Home, Op, RowChange};
use crate::state::cursors::Oldest;

/// Rows that one call deletes.
const TRIM_ROWS_MAX: usize = 1 << 16;
/// Bytes of batches whose headers one call reads.
const HEADERS_BYTES_MAX: usize = 1 << 30;

impl PartitionLog {
    /// The largest offset up to `until` before which every batch is older than `expired_before_ms`, if that is above the
    /// log start. A batch's age is that of its largest timestamp, or of its append if it has none.
    ///
    /// # Errors
    /// As [`PartitionLog::size`].
    pub fn start_by_time(&self, expired_before_ms: i64, until: Offset) -> Result<Option<Offset>> {
        let until = self.first_appended_since(expired_before_ms, until)?;
        let state = self.partition.live()?;
        let (log_start, unknown_ms) = (state.log_start, state.append_times.unknown_ms);
        drop(state);
        if until <= log_start {
            return Ok(None);
        }
        let unknown_ms = self.handle.core.clock.history().correct(unknown_ms, clock::now_ms());
        let untimed_expired = unknown_ms < expired_before_ms;
        let expired = |timestamp: i64| match timestamp {
            ..0 => untimed_expired,
            _ => timestamp < expired_before_ms,
        };
        let compacted_end = match self.compacted_start(until, |head| expired(head.max_timestamp))? {
            CompactedStart::Within(start) => return Ok(start),
            CompactedStart::Behind(end) => end,
        };
        // Totals and the sparse index do not show batches without a timestamp.
        let mut row = None;
        if untimed_expired {
            if self.totals()?.max_timestamp < expired_before_ms {
                return Ok(Some(until));
            }
            row = self.last_row(until, |row| row.max_timestamp_before < expired_before_ms)?;
        }
        let indexed = row.map(|row| row.offset).or(compacted_end);
        Ok(self.start_by_headers(indexed, until, expired)?.or(indexed))
    }

    /// The end of the `expired` batches that follow `from`, or the log start, if there are any.
    fn start_by_headers(
        &self,
        from: Option<Offset>,
        until: Offset,
        expired: impl Fn(i64) -> bool,
    ) -> Result<Option<Offset>> {
        loop {
            let state = self.partition.live()?;
            let start = state.floor().max(from.unwrap_or_default());
            let known = state
                .oldest
                .filter(|oldest| (oldest.generation, oldest.offset) == (state.generation, start));
            drop(state);
            if start >= until || known.is_some_and(|oldest| !expired(oldest.max_timestamp)) {
                return Ok(None);
            }
            let (generation, first) = self.index_of(start)?;
            let (mut end, mut bytes, mut oldest) = (start, 0, None);
            let walked = self.walk(generation, SCAN_BYTES).over_gaps().run(
                first,
                Index(u64::MAX),
                |head| {
                    bytes += head.payload_bytes;
                    if head.kind == EntryKind::Batch && !expired(head.max_timestamp) {
                        let max_timestamp = head.max_timestamp;
                        oldest = Some(Oldest { generation, offset: end, max_timestamp });
                    }
                    if oldest.is_some() || head.next_offset() > until || bytes > HEADERS_BYTES_MAX {
                        return Want::Stop;
                    }
                    end = head.next_offset();
                    Want::Skip
                },
            )?;
            if walked.is_some() {
                self.partition.live()?.oldest = oldest;
                return Ok((end > start).then_some(end));
            }
        }
    }
}

impl PartitionLog {
    /// Lowers `until` to the first batch without a timestamp that was appended at or after `since_ms`. May read the disk.
    ///
    /// # Errors
    /// As [`PartitionLog::size`].
    pub fn first_appended_since(&self, since_ms: i64, until: Offset) -> Result<Offset> {
        let state = self.partition.live()?;
        let (times, written_seq, log_start) =
            (state.append_times, state.written_seq, state.log_start);
        drop(state);
        if !times.has_rows {
            return Ok(until);
        }
        // The other replicas can commit an entry before this one has written it.
        if written_seq < times.seq {
            self.barrier()?;
        }
        let db = self.handle.core.read()?;
        let (history, now_ms) = (self.handle.core.clock.history(), clock::now_ms());
        for row in append_times::scan(&db, self.id()) {
            let row = row?;
            let is_young = history.correct(row.ms, now_ms) >= since_ms;
            if row.first >= until || (row.end > log_start && is_young) {
                return Ok(row.first.min(until));
            }
        }
        Ok(until)
    }

    /// Deletes the rows below the log start.
    pub(crate) fn trim_append_times(&self) -> Result<()> {
        let state = self.partition.live()?;
        let (times, log_start, generation) =
            (state.append_times, state.log_start, state.generation);
        drop(state);
        if !times.has_rows {
            return Ok(());
        }
        let (history, now_ms) = (self.handle.core.clock.history(), clock::now_ms());
        let mut deletes = Vec::new();
        for row in append_times::scan(&*self.handle.core.read()?, self.id()).take(TRIM_ROWS_MAX) {
            let row = row?;
            if row.end > log_start || history.age_ms(row.ms, now_ms) < CLOSED_MS {
                break;
            }
            let key = keys::append_time(self.id(), row.first);
            deletes.push(RowChange::Delete { home: Home::Meta, key });
        }
        if deletes.is_empty() {
            return Ok(());
        }
        let bytes = deletes.iter().map(RowChange::bytes).sum();
        self.handle.core.submit(&self.partition, bytes, None, |state| {
            if state.generation != generation {
                return Ok(None);
            }
            let seq = state.next_seq();
            Ok(Some(Change { op: Op::Rows(deletes), seq, cached: 0, freed: 0 }))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rocksdb::WriteBatch;

    use super::*;
    use crate::encoding::batch;
    use crate::encoding::entry::NewEntry;
    use crate::encoding::keys::Tag;
    use crate::ids::{PartitionId, Term};
    use crate::log;
    use crate::log::logs::Engine;
    use crate::options::{Options, RetentionClass};

    #[test]
    fn batches_of_a_store_without_append_times_expire_by_the_time_it_is_first_opened() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || {
            let engine = Engine::open(dir.path(), Options::default(), Arc::new(|_| ()));
            let class = RetentionClass::from_retention_ms(1);
            engine.expect("it opens").log(PartitionId(1), class).expect("it opens")
        };
        let written = open();
        for (index, timestamp) in (0..).zip([100, -1, 200, 300]) {
            let mut payload = crate::encoding::samples::batch(1, 77, &vec![0; 200_000]);
            batch::rewrite(&mut payload, 0, timestamp);
            let (index, kind, payload) = (Index(index), EntryKind::Batch, payload.into());
            let entry = NewEntry { index, term: Term(1), kind, payload };
            log::wait(|done| written.append(vec![entry], done)).expect("the disk takes it");
        }
        let db = written.handle.core.read().expect("it is open");
        let (mut rows, (start, end)) =
            (WriteBatch::default(), keys::all(Tag::AppendTime, written.id()));
        rows.delete_range_cf(&db.meta(), start, end);
        db.write(rows).expect("the disk takes it");
        drop(db);
        drop(written);

        let before = clock::now_ms();
        let upgraded = open();
        let start = |log: &PartitionLog, ms| log.start_by_time(ms, Offset(4)).expect("it is read");
        assert_eq!(start(&upgraded, before), Some(Offset(1)));
        let after = clock::now_ms() + 1;
        drop(upgraded);
        assert_eq!(start(&open(), after), Some(Offset(4)), "a restart does not move that time");
    }
}
