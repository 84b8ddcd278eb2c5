//! What the readers of all formats share: the `Reader` trait, its rows and its errors.
//!
//! A reader gets decoded `Text` or a seekable file, and [`Options`]. It applies `--key`, and `encode/rows.rs` or the Parquet reader the schemas.
//!
//! Not here: how an input becomes a reader (`open.rs`).

mod columns;
mod options;
mod text;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use jangbu_client::Record;
pub(super) use jangbu_terminal::explain::BadRow;

use super::limits::record_bytes;
use crate::parallel;

pub(super) use columns::Columns;
pub(super) use options::FirstHeader;
pub use options::Options;
pub(super) use text::Text;

/// The advice for a row that is not valid UTF-8.
///
/// It suggests no encoding, because a wrong one is accepted and changes the bytes.
pub(super) fn encoding_hint(is_binary: bool) -> &'static str {
    match is_binary {
        true => "it seems to hold binary data, which must be encoded as base64",
        false => {
            "if the file is text, name the encoding that it was saved in with --encoding; binary \
             data must be encoded as base64"
        }
    }
}

/// Whether there are control characters that text does not have.
pub(super) fn looks_binary(bytes: &[u8]) -> bool {
    bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
}

/// The rows of one file.
pub(super) trait Reader {
    /// The next row, or `None` at the end. It is not called again after an error.
    fn next(&mut self) -> Result<Option<Row>, Bad>;

    /// Whether [`Reader::next`] returns without waiting for the writer of a pipe.
    fn is_at_hand(&self) -> bool {
        true
    }

    /// Whether the rows are whole records, which may have timestamps. It is known after the first row.
    fn has_records(&self) -> bool {
        false
    }
}

/// The line and the reason of a bad row.
pub(super) type Bad = (u64, String);

/// The reason for a reader that panicked.
pub(super) const PANICKED: &str = "the data is corrupt or not supported: its decoder failed";

/// Makes a panic of `work` the error of the row at `line`, so that the rows before it are still delivered.
pub(super) fn catching<T>(line: u64, work: impl FnOnce() -> Result<T, Bad>) -> Result<T, Bad> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err((line, PANICKED.to_owned())))
}

/// A row to be sent.
#[derive(Debug, PartialEq, Eq)]
pub struct Row {
    /// What is sent.
    pub record: Record,
    /// The original partition, if the input names one.
    pub partition: Option<i32>,
    /// The line it began at, or its row number, counted from 1.
    pub line: u64,
}

/// What a finished row counts for in [`parallel::ahead`]. An error ends the input, so it fills the bound.
pub(super) fn held_bytes(row: &Result<Row, Bad>) -> usize {
    row.as_ref().map_or(parallel::BYTES_MAX, |row| record_bytes(&row.record))
}

/// How many bytes have been read.
#[derive(Debug, Clone, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    /// The bytes read so far.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}
