//! Separates a data directory from a copy that is made of hard links, as by `cp -al`.
//!
//! Invariant: after [`separate`], no write to one directory changes the other's records. SST files and closed payload files stay shared.
//!
//! Not here: active buckets with a shared payload file are closed (`bucket.rs`), and such a file gets no holes (`payload/holes.rs`).

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::error::{Error, Result};
use crate::platform::handles::shown;
use crate::store::db::preflight;
use crate::store::format::{self, unusable};
use crate::store::lock::Lock;
use crate::store::watermark;

/// Whether the file has another name.
pub(crate) fn is_linked(file: &Path) -> bool {
    fs::metadata(file).is_ok_and(|found| found.nlink() > 1)
}

/// Replaces the file with a copy that has the same holes, if it has another name. Durable on return.
pub(crate) fn unshare(file: &Path) -> io::Result<()> {
    if !is_linked(file) {
        return Ok(());
    }
    let from = File::open(file)?;
    format::replace_with(file, |to| {
        let mut end = 0;
        loop {
            let start = match seek(&from, SeekFrom::Data(end)) {
                Err(Errno::NXIO) => return to.set_len(from.metadata()?.len()),
                found => found?,
            };
            end = seek(&from, SeekFrom::Hole(start))?;
            seek(&from, SeekFrom::Start(start))?;
            seek(&*to, SeekFrom::Start(start))?;
            io::copy(&mut (&from).take(end - start), to)?;
        }
    })
}

/// Replaces the shared files that are written in place, or locked, with copies. Fails while either directory is open.
pub(crate) fn separate(dir: &Path) -> Result<()> {
    // The engine never links these itself. They are replaced last, so that an interrupted run is repeated.
    let witnesses = [watermark::path(dir), dir.join(format::FILE)];
    if !witnesses.iter().any(|file| is_linked(file)) {
        return Ok(());
    }
    let _lock = Lock::take(dir)?;
    preflight::check_unlocked(dir)?;
    tracing::warn!(dir = %shown(dir.display()), "the store shares files with another directory through hard links; copying its journal");
    let store = format::store(dir);
    let files = mutable_files(&store).map_err(unusable(dir, &store))?;
    for file in files.into_iter().chain(witnesses).filter(|file| is_linked(file)) {
        let copy = |to: &mut File| io::copy(&mut File::open(&file)?, to).map(drop);
        format::replace_with(&file, copy).map_err(|error| Error::Directory {
            dir: dir.to_owned(),
            reason: format!(
                "cannot copy {}, which another directory shares through a hard link: {error}; \
                 free disk space, or move that directory to another disk",
                file.display()
            ),
        })?;
    }
    Ok(())
}

/// The journal, RocksDB's lock file, and the MANIFEST, which a repair patches.
fn mutable_files(store: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in store.exists().then(|| fs::read_dir(store)).transpose()?.into_iter().flatten() {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.ends_with(".log") || name == "LOCK" || name.starts_with("MANIFEST-") {
            files.push(store.join(name));
        }
    }
    Ok(files)
}
