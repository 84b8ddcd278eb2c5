//! Measures a file system.

use std::path::Path;

/// The size and the free space of a file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct Volume {
    /// Bytes; 0 if it has no limit, as ramfs and some FUSE file systems.
    pub total: u64,
    /// Those that are free for this process.
    pub free: u64,
    /// `None` if it has no limit on the number of files, as Btrfs.
    pub inodes: Option<Inodes>,
}

/// How many files a file system can have, and how many more.
#[derive(Debug, Clone, Copy)]
pub struct Inodes {
    pub total: u64,
    pub free: u64,
}

impl Volume {
    /// Whether it has a size. Otherwise its free bytes mean nothing.
    pub fn is_limited(&self) -> bool {
        self.total > 0
    }
}

/// Measures the file system that holds `dir`.
pub fn volume(dir: &Path) -> std::io::Result<Volume> {
    let stat = rustix::fs::statvfs(dir)?;
    let [total, free] = [stat.f_blocks, stat.f_bavail].map(|n| n.saturating_mul(stat.f_frsize));
    let inodes = (stat.f_files > 0).then_some(Inodes { total: stat.f_files, free: stat.f_favail });
    Ok(Volume { total, free: free.min(total), inodes })
}
