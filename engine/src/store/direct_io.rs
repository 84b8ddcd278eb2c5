//! Finds out whether a file system supports direct I/O, and reads past the page cache with or without it.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::error::Result;
use crate::platform::handles::shown;
use crate::platform::{self, DIRECT};
use crate::store::format::unusable;
use crate::store::payload::buffer::BLOCK_BYTES;

/// `None` if the file system has no direct I/O in blocks of [`BLOCK_BYTES`]. Any other error says nothing about that.
fn open_direct(path: &Path) -> io::Result<Option<File>> {
    if DIRECT.is_empty() {
        return Ok(None);
    }
    match File::options().read(true).custom_flags(DIRECT.bits().cast_signed()).open(path) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) =>
        {
            Ok(None)
        }
        opened => Ok(Some(opened?).filter(|file| platform::direct_alignment(file) <= BLOCK_BYTES)),
    }
}

/// Whether the data directory `dir` supports direct I/O. The probe opens an existing file, so it works on a full disk.
pub(crate) fn is_supported(dir: &Path) -> Result<bool> {
    let path = dir.join(super::format::FILE);
    let is_supported = open_direct(&path).map_err(unusable(dir, &path))?.is_some();
    if !is_supported {
        tracing::info!(dir = %shown(dir.display()), "the file system has no direct I/O in 4 KiB blocks; using the page cache");
    }
    Ok(is_supported)
}

/// Opens a file for aligned reads that reach the disk.
pub(crate) fn open_uncached(path: &Path) -> io::Result<File> {
    if let Some(file) = open_direct(path)? {
        return Ok(file);
    }
    let file = File::open(path)?;
    // Without direct I/O, evicting the file is the only way to reach the disk.
    platform::evict(&file);
    Ok(file)
}
