//! The data directory of an open store: one handle, through which the engine and RocksDB reach every file.
//!
//! Invariants:
//! - [`Directory::path`] leads to the same directory wherever that is moved, and is used only while the [`Directory`] lives.
//! - Messages show the user's path ([`shown`]), and no file stores the handle's.
//!
//! Without paths through a handle (`platform.rs`), the user's path is used, and a move stops the store as a deletion does.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustix::fs::OFlags;

use crate::error::{Error, Result};
use crate::platform::handles::{self, identity, shown};
use crate::store::db::version;
use crate::store::{format, watermark};

/// What tells a directory from its copies. Renaming it or mounting its volume elsewhere changes neither part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirectoryId {
    /// Its inode number.
    pub inode: u64,
    /// Its creation time since the Unix epoch; `None` if the file system records none.
    pub created_nanos: Option<u64>,
}

/// An open data directory. Clones share the handle.
#[derive(Debug, Clone)]
pub(crate) struct Directory {
    handle: Arc<File>,
    path: PathBuf,
    /// The user's path.
    name: PathBuf,
}

/// A path that still leads to `dir` after a change of the working directory or of a symbolic link. A link under `/proc` can lead
/// into another mount namespace, and is then kept.
pub(crate) fn stable_path(dir: &Path) -> io::Result<PathBuf> {
    let is_same = |path: &PathBuf| identity(path.metadata()) == identity(dir.metadata());
    dir.canonicalize().ok().filter(is_same).map_or_else(|| std::path::absolute(dir), Ok)
}

impl Directory {
    /// Opens `dir`, and creates it if it is missing.
    pub(crate) fn open(dir: &Path) -> Result<Self> {
        version::check(dir)?;
        let opened = fs::create_dir_all(dir).and_then(|()| {
            File::options()
                .read(true)
                .custom_flags(OFlags::DIRECTORY.bits().cast_signed())
                .open(dir)
        });
        let file = opened
            .map_err(|error| Error::Directory { dir: dir.to_owned(), reason: error.to_string() })?;
        let (handle, path) = handles::share(file, dir);
        Ok(Self { handle, path, name: dir.to_owned() })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn id(&self) -> io::Result<DirectoryId> {
        let found = self.handle.metadata()?;
        let created = found.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let created_nanos = created.and_then(|since| u64::try_from(since.as_nanos()).ok());
        Ok(DirectoryId { inode: found.ino(), created_nanos: created_nanos.filter(|at| *at > 0) })
    }

    /// `error`, with the user's path as its directory.
    pub(crate) fn named(&self, mut error: Error) -> Error {
        if let Error::Locked { dir }
        | Error::Directory { dir, .. }
        | Error::UnknownFormat { dir, .. }
        | Error::Lost { dir, .. }
        | Error::Damaged { dir, .. } = &mut error
            && *dir == self.path
        {
            dir.clone_from(&self.name);
        }
        if let Error::Directory { reason, .. }
        | Error::Lost { reason, .. }
        | Error::Damaged { reason, .. } = &mut error
        {
            *reason = shown(&reason);
        }
        error
    }
}

/// Notices that the files of a running engine are gone. Writes to the open ones would still succeed, and be lost, and writes by name
/// would damage whatever has taken their place.
///
/// It knows the inodes of `store` and of the watermark, which no other file can get while the engine has them open.
#[derive(Debug)]
pub(crate) struct Contents {
    directory: Directory,
    store: u64,
    /// An archive that is unpacked over the directory replaces its files.
    watermark: Option<u64>,
}

fn inode(path: &Path) -> io::Result<u64> {
    Ok(fs::metadata(path)?.ino())
}

impl Contents {
    pub(crate) fn of(directory: &Directory) -> Option<Self> {
        let path = directory.path();
        let (store, watermark) = (inode(&format::store(path)).ok()?, inode(&watermark::path(path)));
        Some(Self { directory: directory.clone(), store, watermark: watermark.ok() })
    }

    /// Whether another store is in the directory.
    pub(crate) fn are_replaced(&self) -> bool {
        self.loss().is_some() && format::store(self.directory.path()).join("CURRENT").exists()
    }

    /// The error to stop with, if the directory no longer holds this store.
    pub(crate) fn loss(&self) -> Option<Error> {
        let path = self.directory.path();
        let is_overwritten = |own| inode(&watermark::path(path)).is_ok_and(|found| found != own);
        let is_lost = match inode(&format::store(path)) {
            Ok(found) => found != self.store || self.watermark.is_some_and(is_overwritten),
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        is_lost.then(|| Error::Directory {
            dir: self.directory.name.clone(),
            reason: "its files were deleted, moved or replaced while it was in use".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_one_path_and_messages_show_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = [(); 2].map(|()| Directory::open(dir.path()).unwrap());
        assert_eq!(first.path(), second.path());
        let text = |dir: &Path| format!("cannot open {}: no", dir.join("store/LOCK").display());
        assert_eq!(shown(text(first.path())), text(dir.path()));
    }

    #[test]
    fn a_renamed_directory_keeps_its_id_and_another_one_has_its_own() {
        let home = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| home.path().join(name));
        let id = |dir: &Path| Directory::open(dir).unwrap().id().unwrap();
        let before = id(&old);
        fs::rename(&old, &new).unwrap();
        assert_eq!(id(&new), before);
        assert_ne!(id(&old), before);
    }
}
