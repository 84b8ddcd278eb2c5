//! Takes the place of `parquet.rs` in a build without that feature.

use std::fs::File;
use std::path::Path;

use jangbu_client::Received;

/// A directory of Parquet files, which this build cannot open.
#[derive(Debug)]
pub enum Parts {}

impl Parts {
    /// Always fails.
    pub fn open(_directory: &Path, _lock: File, _count: u64) -> anyhow::Result<Self> {
        anyhow::bail!(crate::NO_PARQUET)
    }

    /// Cannot be called.
    pub fn write(&mut self, _received: &Received) -> anyhow::Result<()> {
        match *self {}
    }

    /// Cannot be called.
    pub fn is_full(&self) -> bool {
        match *self {}
    }

    /// Cannot be called.
    pub fn finish(&mut self) -> anyhow::Result<u64> {
        match *self {}
    }
}
