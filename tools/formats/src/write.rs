//! Writers of records: CSV, JSON lines and Parquet files, and templates for standard output.
//!
//! Not here: the checkpoints from which an export resumes (`tools/records/src/consume/export.rs`).

mod csv;
pub mod decoded;
pub mod json;
#[cfg(not(feature = "parquet"))]
mod no_parquet;
#[cfg(feature = "parquet")]
mod parquet;
pub mod table;
pub mod template;
pub mod terminal;
pub mod text;

use std::fs::{self, File};
use std::path::Path;

#[cfg(not(feature = "parquet"))]
pub use self::no_parquet::Parts;
#[cfg(feature = "parquet")]
pub use self::parquet::Parts;
pub(crate) use self::table::COLUMNS as TABLE_COLUMNS;

/// Bytes of keys, values and headers after which a file is full; they are in memory until then.
const PART: usize = 64 << 20;

/// Checks that this build can write Parquet.
///
/// # Errors
/// If it lacks the feature.
pub fn check_parquet() -> anyhow::Result<()> {
    anyhow::ensure!(cfg!(feature = "parquet"), crate::NO_PARQUET);
    Ok(())
}

/// Renames, and syncs the directory that has the name.
pub fn rename(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::rename(from, to)?;
    let directory = to.parent().filter(|directory| !directory.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}
