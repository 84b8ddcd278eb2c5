//! The temporary directory of a round.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use jangbu_terminal::output;

/// A directory that goes with this value.
pub(super) struct Scratch(PathBuf);

impl Scratch {
    pub(super) fn under(dir: &Path) -> anyhow::Result<Self> {
        let path = dir.join(format!("jangbu-bench-{}", std::process::id()));
        fs::create_dir(&path)
            .with_context(|| format!("cannot create a directory in {}", dir.display()))?;
        Ok(Self(path))
    }
}

impl std::ops::Deref for Scratch {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            output::warning(&format!("cannot remove {}: {error}", self.0.display()), false);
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
