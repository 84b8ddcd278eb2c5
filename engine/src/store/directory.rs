//! Notices that the data directory of a running engine is gone. Writes to its open files would still succeed, and be lost, and
//! writes by name would damage whatever has taken its place.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::store::{format, watermark};

/// Identified by the inodes of its `store` and its watermark, which no other file can get while the engine has them open.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    store: u64,
    /// An archive that is unpacked over the directory replaces its files.
    watermark: Option<u64>,
}

fn inode(path: &Path) -> std::io::Result<u64> {
    Ok(fs::metadata(path)?.ino())
}

/// A path that still leads to `dir` after a change of the working directory or of a symbolic link. A link under `/proc` can lead
/// into another mount namespace, and is then kept.
pub(crate) fn stable_path(dir: &Path) -> std::io::Result<PathBuf> {
    let identity = |path: &Path| path.metadata().map(|it| (it.dev(), it.ino())).ok();
    let resolved = dir.canonicalize().ok().filter(|path| identity(path) == identity(dir));
    resolved.map_or_else(|| std::path::absolute(dir), Ok)
}

impl Directory {
    pub(crate) fn at(path: &Path) -> Option<Self> {
        let (store, watermark) = (inode(&format::store(path)).ok()?, inode(&watermark::path(path)));
        Some(Self { path: path.to_owned(), store, watermark: watermark.ok() })
    }

    /// Whether another store is at the path.
    pub(crate) fn is_taken(&self) -> bool {
        self.loss().is_some() && format::store(&self.path).join("CURRENT").exists()
    }

    /// The error to stop with, if the path no longer leads to this directory.
    pub(crate) fn loss(&self) -> Option<Error> {
        let is_overwritten =
            |own| inode(&watermark::path(&self.path)).is_ok_and(|found| found != own);
        let is_lost = match inode(&format::store(&self.path)) {
            Ok(found) => found != self.store || self.watermark.is_some_and(is_overwritten),
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        is_lost.then(|| Error::Directory {
            dir: self.path.clone(),
            reason: "it was deleted, moved or replaced while it was in use".to_owned(),
        })
    }
}
