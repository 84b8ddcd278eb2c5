//! `store/lost`, where files go that may hold records and are no longer part of the store.
//!
//! Invariant: nothing there is overwritten, and only `inspect/quarantine.rs` removes files.
//! Setting a file aside takes no space where hard links exist.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::error::Result;
use crate::platform::handles::shown;
use crate::store::format::{self, unusable};

pub(crate) fn directory(dir: &Path) -> PathBuf {
    format::store(dir).join("lost")
}

/// The path for the name of `file` in `store/lost`. An earlier file of that name gets a numeric suffix.
pub(crate) fn vacate(dir: &Path, file: &Path) -> io::Result<PathBuf> {
    let (lost, name) = (directory(dir), file.file_name().unwrap_or_default());
    if !lost.exists() {
        fs::create_dir_all(&lost)?;
        File::open(format::store(dir))?.sync_all()?;
        File::open(dir)?.sync_all()?;
    }
    let path = lost.join(name);
    if path.exists() {
        let mut numbered = (1..u32::MAX).map(|n| lost.join(format!("{}.{n}", name.display())));
        let free = numbered.find(|path| !path.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
        fs::rename(&path, free)?;
    }
    Ok(path)
}

/// Gives `file` a second name in `store/lost`, so that it survives its removal; durable on return.
pub(crate) fn keep(dir: &Path, file: &Path) -> Result<()> {
    let link = || {
        let inode = fs::metadata(file)?.ino();
        let earlier = directory(dir).join(file.file_name().unwrap_or_default());
        if !fs::metadata(earlier).is_ok_and(|earlier| earlier.ino() == inode) {
            let path = vacate(dir, file)?;
            if fs::hard_link(file, &path).is_err() {
                fs::copy(file, &path)?;
                File::open(&path)?.sync_all()?;
            }
            tracing::warn!(file = %shown(path.display()), "quarantined a file");
        }
        File::open(directory(dir))?.sync_all()
    };
    link().map_err(unusable(dir, file))
}
