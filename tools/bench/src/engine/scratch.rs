//! The temporary directory of a round.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use jangbu_terminal::output;

/// A process id follows it.
const PREFIX: &str = "jangbu-bench-scratch-";

/// A directory that goes with this value, or with the next run if this one is killed.
pub(super) struct Scratch {
    path: PathBuf,
    /// Tells other runs that the directory is in use, also those of other PID namespaces.
    _lock: File,
}

impl Scratch {
    pub(super) fn under(dir: &Path) -> anyhow::Result<Self> {
        let context = || format!("cannot create a directory in {}", dir.display());
        for entry in fs::read_dir(dir).with_context(context)?.flatten() {
            // That of another user stays.
            let _ = remove_if_abandoned(&entry);
        }
        let path = dir.join(format!("{PREFIX}{}", std::process::id()));
        fs::create_dir(&path).with_context(context)?;
        let lock = File::open(&path).with_context(context)?;
        // Where the file system has no locks, no other run gets one either.
        let _ = lock.try_lock();
        Ok(Self { path, _lock: lock })
    }
}

fn remove_if_abandoned(entry: &fs::DirEntry) -> io::Result<()> {
    let name = entry.file_name();
    let owner = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse::<u32>().ok());
    // A live process may be about to lock it.
    let has_ended = |id| id == std::process::id() || !Path::new(&format!("/proc/{id}")).exists();
    if owner.is_some_and(has_ended) && entry.file_type()?.is_dir() {
        let lock = File::open(entry.path())?;
        lock.try_lock()?;
        fs::remove_dir_all(entry.path())?;
    }
    Ok(())
}

impl std::ops::Deref for Scratch {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            output::warning(&format!("cannot remove {}: {error}", self.path.display()), false);
        }
    }
}

/// Calls `each` with every file under `dir` but the ballast. One that is deleted meanwhile is skipped.
fn each_file(dir: &Path, each: &mut dyn FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("ballast") {
            continue;
        }
        let path = entry.path();
        match if path.is_dir() { each_file(&path, each) } else { each(&path) } {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(())
}

/// Drops the files of a store from the page cache. SST files and short reads fill it even with direct I/O. Dirty pages stay, unless
/// it `syncs`.
pub(super) fn evict(dir: &Path, syncs: bool) -> io::Result<()> {
    each_file(dir, &mut |path| {
        // Closing it would release the lock of an open store.
        if !path.ends_with("LOCK") {
            let file = File::open(path)?;
            if syncs {
                file.sync_all()?;
            }
            jangbu_engine::platform::evict(&file);
        }
        Ok(())
    })
}

/// The disk space of a store.
pub(super) fn disk_bytes(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    each_file(dir, &mut |path| path.metadata().map(|file| bytes += file.blocks() * 512))?;
    Ok(bytes)
}
