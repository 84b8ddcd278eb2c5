//! What the readers of all formats share: the [`Reader`] trait, its rows and its errors.
//!
//! A reader gets decoded [`Text`] or a seekable file, and [`Options`]. Its rows are finished: it has applied `--key` and the schemas.
//!
//! Not here: how an input becomes a reader (`open.rs`).

mod columns;
mod options;
mod text;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use jangbu_client::Record;

pub(super) use columns::Columns;
pub(super) use options::Options;
pub(super) use text::Text;

/// The advice for text that is not valid UTF-8.
pub(super) const ENCODING_HINT: &str =
    "save the file as UTF-8, or name its encoding with --encoding, for example windows-1252";

/// The rows of one file.
pub(super) trait Reader {
    /// The next row, or `None` at the end. It is not called again after an error.
    fn next(&mut self) -> Result<Option<Row>, Bad>;

    /// Whether [`Reader::next`] returns without waiting for the writer of a pipe.
    fn is_at_hand(&self) -> bool {
        true
    }
}

/// Input that cannot be sent, with its location. The exit code is 4.
#[derive(Debug)]
pub(crate) struct BadRow {
    file: String,
    /// 0 if the fault concerns the whole file.
    line: u64,
    reason: String,
}

impl BadRow {
    pub(super) fn new(file: &str, line: u64, reason: impl Into<String>) -> Self {
        Self { file: file.to_owned(), line, reason: reason.into() }
    }
}

impl std::error::Error for BadRow {}

impl std::fmt::Display for BadRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Both quote the input, whose control characters a terminal would obey.
        let [file, reason] = [&self.file, &self.reason].map(|text| crate::output::visible(text));
        match self.line {
            0 => write!(f, "{file}: {reason}"),
            line => write!(f, "{file}:{line}: {reason}"),
        }
    }
}

/// The line and the reason of a bad row.
pub(super) type Bad = (u64, String);

/// A row to be sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Row {
    /// What is sent.
    pub record: Record,
    /// The original partition, if the input names one.
    pub partition: Option<i32>,
    /// The line it began at, or its row number, counted from 1.
    pub line: u64,
}

/// How many bytes have been read.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counter(Arc<AtomicU64>);

impl Counter {
    /// The bytes read so far.
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}
