//! A Parquet file as Arrow record batches, one row group after the other.
//!
//! Invariants:
//! - No batch is empty, and a row group yields exactly the rows that the footer declares, or fails.
//! - Memory holds the footer, one batch, and the dictionary and current pages of each column.
//! - The `parquet` crate panics on some corrupt files. Such a panic becomes an error and prints nothing.

use std::cell::Cell;
use std::fs::File;
use std::io::ErrorKind;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once};

use anyhow::{anyhow, bail};
use arrow_array::RecordBatch;
use parquet::arrow::FieldLevels;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowGroups};
use parquet::basic::Compression;
use parquet::file::metadata::{
    ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader, ParquetStatisticsPolicy,
    RowGroupMetaData,
};

use super::footer;
use super::pages::RowGroup;
use super::shape::{self, Member};
use crate::read::input::Counter;

/// The rows of a batch, and their bytes as far as the footer predicts them.
const BATCH_ROWS_MAX: u64 = 256;
const BATCH_BYTES: u64 = 4 << 20;
/// What a decoded value takes besides its content.
const VALUE_BYTES: u64 = 16;

pub(super) struct Batches {
    file: Arc<File>,
    metadata: ParquetMetaData,
    levels: FieldLevels,
    row_bytes_max: usize,
    next_group: usize,
    /// The current row group, and how many of its rows are still to come.
    reader: Option<ParquetRecordBatchReader>,
    rows_left: usize,
    progress: Progress,
}

/// Counts the bytes of the file in proportion to the rows read.
struct Progress {
    counter: Counter,
    bytes_left: u64,
    rows_left: u64,
}

impl Progress {
    fn advance(&mut self, rows: u64) {
        let share = u128::from(self.bytes_left) * u128::from(rows.min(self.rows_left));
        let share = share.checked_div(u128::from(self.rows_left));
        let bytes = share.and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(self.bytes_left);
        self.counter.add(bytes);
        self.bytes_left -= bytes;
        self.rows_left = self.rows_left.saturating_sub(rows);
    }
}

impl Batches {
    /// Reads the footer. Also returns the columns of the batches.
    pub(super) fn open(
        file: File,
        row_bytes_max: usize,
        counter: Counter,
    ) -> anyhow::Result<(Self, Vec<Member>)> {
        let unreadable =
            |cause| anyhow!("the file is truncated, encrypted or not Parquet: {cause}");
        footer::check(&file).map_err(|error| match error.kind() {
            ErrorKind::FileTooLarge => error.into(),
            _ => unreadable(error.to_string()),
        })?;
        let options = ParquetMetaDataOptions::new()
            .with_column_stats_policy(ParquetStatisticsPolicy::SkipAll)
            .with_size_stats_policy(ParquetStatisticsPolicy::SkipAll);
        let footer = ParquetMetaDataReader::new().with_metadata_options(Some(options));
        let metadata = guarded(|| footer.parse_and_finish(&file).map_err(|error| cause(&error)))
            .map_err(unreadable)?;
        let (levels, members) = guarded(|| shape::of(metadata.file_metadata().schema_descr()))
            .map_err(|cause| anyhow!("the Parquet schema is not supported: {cause}"))?;
        let rows = metadata.row_groups().iter().map(|group| count(group.num_rows()));
        let rows_left = rows.fold(0, u64::saturating_add);
        if rows_left == 0 && metadata.file_metadata().num_rows() > 0 {
            bail!("the Parquet footer declares rows, but its row groups have none");
        }
        let progress = Progress { counter, bytes_left: file.metadata()?.len(), rows_left };
        let batches = Self {
            file: Arc::new(file),
            metadata,
            levels,
            row_bytes_max,
            next_group: 0,
            reader: None,
            rows_left: 0,
            progress,
        };
        Ok((batches, members))
    }

    /// A value of the footer's key-value metadata.
    pub(super) fn property(&self, key: &str) -> Option<&str> {
        let pairs = self.metadata.file_metadata().key_value_metadata()?;
        pairs.iter().find(|pair| pair.key == key)?.value.as_deref()
    }

    pub(super) fn next(&mut self) -> Result<Option<RecordBatch>, String> {
        let batch = guarded(|| self.decode())
            .map_err(|cause| format!("cannot read the Parquet data from this row on: {cause}"))?;
        self.progress.advance(batch.as_ref().map_or(0, |batch| batch.num_rows() as u64));
        Ok(batch)
    }

    fn decode(&mut self) -> Result<Option<RecordBatch>, String> {
        let miscounted = || "the footer has another row count than the pages".to_owned();
        loop {
            if let Some(batch) = self.reader.as_mut().and_then(Iterator::next) {
                let batch = batch.map_err(|error| cause(&error))?;
                self.rows_left =
                    self.rows_left.checked_sub(batch.num_rows()).ok_or_else(miscounted)?;
                return Ok(Some(batch));
            }
            if self.rows_left > 0 {
                return Err(miscounted());
            }
            self.reader = None;
            let Some(group) = self.metadata.row_groups().get(self.next_group) else {
                return Ok(None);
            };
            self.next_group += 1;
            let rows = usize::try_from(group.num_rows()).map_err(|_| miscounted())?;
            if rows == 0 && group.columns().iter().all(|chunk| chunk.num_values() == 0) {
                continue;
            }
            let bytes_max = rows.max(1).saturating_mul(self.row_bytes_max);
            check(group, bytes_max)?;
            let pages = RowGroup {
                file: &self.file,
                metadata: &self.metadata,
                group,
                bytes_max,
                held_bytes: Arc::default(),
            };
            let size = batch_rows(group);
            let reader =
                ParquetRecordBatchReader::try_new_with_row_groups(&self.levels, &pages, size, None);
            self.rows_left = pages.num_rows();
            self.reader = Some(reader.map_err(|error| cause(&error))?);
        }
    }
}

fn count(declared: i64) -> u64 {
    u64::try_from(declared).unwrap_or(0)
}

/// Refuses what the footer already shows to be unreadable. A few bytes can encode a list of millions of items.
fn check(group: &RowGroupMetaData, bytes_max: usize) -> Result<(), String> {
    for chunk in group.columns() {
        let reason = if chunk.compression() == Compression::LZO {
            "uses LZO; save the file with snappy, gzip, zstd, lz4, brotli or no compression"
        } else if count(chunk.num_values()) > bytes_max as u64 {
            "has a list that is too large for the topic's max.message.bytes"
        } else {
            continue;
        };
        return Err(format!("column {} {reason}", chunk.column_path()));
    }
    Ok(())
}

fn batch_rows(group: &RowGroupMetaData) -> usize {
    let chunks = group.columns().iter().map(|chunk| {
        let values = count(chunk.num_values()).saturating_mul(VALUE_BYTES);
        values.saturating_add(count(chunk.uncompressed_size()))
    });
    let row_bytes = chunks.fold(0, u64::saturating_add) / count(group.num_rows()).max(1);
    usize::try_from((BATCH_BYTES / row_bytes.max(1)).clamp(1, BATCH_ROWS_MAX)).unwrap_or(1)
}

/// The library's message without the names of its error variants.
pub(super) fn cause(error: &impl ToString) -> String {
    let prefixes = ["Parquet argument error: ", "Parquet error: ", "External: ", "Arrow: "];
    let text = prefixes.iter().fold(error.to_string(), |text, prefix| text.replace(prefix, ""));
    text.replace("Page CRC checksum mismatch", "a page fails its checksum, so the file is corrupt")
}

thread_local! {
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

fn guarded<T>(read: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_GUARDED.get() {
                previous(info);
            }
        }));
    });
    IS_GUARDED.set(true);
    let result = panic::catch_unwind(AssertUnwindSafe(read));
    IS_GUARDED.set(false);
    result.unwrap_or_else(|_| Err("the file is corrupt".to_owned()))
}
