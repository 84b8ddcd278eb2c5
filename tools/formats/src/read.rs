//! Readers of lines, CSV, JSON, XML, Parquet and spreadsheets, in files, directories and archives.
//!
//! ```text
//! files.rs ──inputs──> open.rs ──a reader per file──> batches.rs (a thread) ──> batches of rows
//! ```

mod archive;
pub mod batches;
mod command;
mod csv_rows;
mod decode;
mod detect;
mod dumps;
pub mod encode;
pub mod files;
mod flags;
pub mod input;
mod json;
pub mod limits;
mod lines;
pub mod open;
#[cfg(feature = "parquet")]
mod parquet;
mod records;
mod sink;
mod source;
#[cfg(feature = "spreadsheets")]
mod workbook;

pub use command::Command;
pub use flags::{Flags, InputEncoding, InputFormat, Rows};
pub(crate) use json::compact_json;
