//! The files of the write-ahead log. RocksDB keeps obsolete ones for reuse, with their old records.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use super::property::Property;
use super::{Db, log_file};

/// A WAL file. Reuse changes its path, but not its inode.
#[derive(Debug)]
pub(crate) struct WalFile {
    path: PathBuf,
    pub(crate) inode: u64,
    pub(crate) bytes: u64,
    /// Whether recovery no longer reads it.
    pub(crate) is_obsolete: bool,
}

impl WalFile {
    /// Truncates an obsolete file; false if it has been reused or deleted since it was listed.
    ///
    /// The caller must hold off all writes, because RocksDB can make the file its current WAL at any time.
    pub(crate) fn truncate(&self) -> io::Result<bool> {
        assert!(self.is_obsolete, "recovery needs a live WAL file");
        match File::options().write(true).open(&self.path) {
            Ok(file) => file.set_len(0).and_then(|()| file.sync_all()).map(|()| true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl Db {
    /// Lists the WAL files. Fails if one is renamed or deleted meanwhile, several times in a row.
    pub(crate) fn wal_files(&self) -> io::Result<Vec<WalFile>> {
        let first_live = self.property(&self.node(), Property::OldestLiveWal);
        let list = || {
            let mut files = Vec::new();
            for entry in fs::read_dir(self.inner.path())? {
                let entry = entry?;
                let Some(number) = log_file::wal_number(&entry.path()) else { continue };
                let (found, is_obsolete) = (entry.metadata()?, number < first_live);
                let (inode, bytes) = (found.ino(), found.len());
                files.push(WalFile { path: entry.path(), inode, bytes, is_obsolete });
            }
            io::Result::Ok(files)
        };
        list().or_else(|_| list()).or_else(|_| list())
    }
}
