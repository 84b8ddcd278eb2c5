//! The system calls that only Linux has, with fallbacks for other systems.
//!
//! Invariant: a fallback reports the feature as unsupported, as some file systems on Linux do, so callers have one code path.

pub(crate) mod handles;

pub(crate) use self::system::{BAD_STRUCTURE, direct_alignment, holes_free_space, punch_hole};
pub use self::system::{DIRECT, allocate, evict, is_in_memory, use_huge_pages};

#[cfg(target_os = "linux")]
mod system {
    use std::fs::File;
    use std::os::fd::AsRawFd;
    use std::path::{Path, PathBuf};

    use rustix::fs::{
        Advice, AtFlags, FallocateFlags, FsWord, OFlags, StatxFlags, fadvise, fallocate, statfs,
        statx,
    };
    use rustix::io::{Errno, Result};

    /// The flag for direct I/O; empty where there is none.
    pub const DIRECT: OFlags = OFlags::DIRECT;

    /// How a file system reports damage to its own structures.
    pub(crate) const BAD_STRUCTURE: Errno = Errno::UCLEAN;

    /// File system types, from `linux/magic.h`.
    const BTRFS: FsWord = 0x9123_683e;
    const TMPFS: FsWord = 0x0102_1994;
    const RAMFS: FsWord = 0x8584_58f6;

    /// Reserves the blocks of a range, and extends the file to its end.
    ///
    /// # Errors
    /// `OPNOTSUPP` where that needs writing.
    pub fn allocate(file: &File, start: u64, bytes: u64) -> Result<()> {
        fallocate(file, FallocateFlags::empty(), start, bytes)
    }

    /// The alignment that direct I/O on `file` needs; 0 if the kernel does not say, as before 6.1.
    pub(crate) fn direct_alignment(file: &File) -> usize {
        let found = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN);
        found.map_or(0, |found| found.stx_dio_offset_align.max(found.stx_dio_mem_align) as usize)
    }

    pub fn use_huge_pages(memory: &memmap2::MmapMut) -> std::io::Result<()> {
        memory.advise(memmap2::Advice::HugePage)
    }

    pub(crate) fn punch_hole(file: &File, start: u64, bytes: u64) -> Result<()> {
        fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, start, bytes)
    }

    /// Drops a file's clean pages from the page cache, if possible.
    pub fn evict(file: &File) {
        let _ = fadvise(file, 0, None, Advice::DontNeed);
    }

    /// A path that leads to `dir` for as long as it is open, provided that `/proc` is mounted.
    pub(crate) fn handle_path(dir: &File) -> Option<PathBuf> {
        Some(format!("/proc/self/fd/{}", dir.as_raw_fd()).into())
    }

    /// Whether `dir` is on tmpfs or ramfs.
    pub fn is_in_memory(dir: &Path) -> bool {
        statfs(dir).is_ok_and(|found| [TMPFS, RAMFS].contains(&found.f_type))
    }

    /// Whether holes free their blocks on the file system of `dir`.
    pub(crate) fn holes_free_space(dir: &Path) -> bool {
        statfs(dir).is_ok_and(|found| free_space_on(found.f_type, found.f_files))
    }

    /// Btrfs frees an extent only when no part of it is referenced, although a hole lowers the file's block count. Measuring the effect
    /// is unreliable: space returns with a later commit, and other writers take it. Below overlayfs or NFS, Btrfs shows only by its
    /// lack of an inode count.
    fn free_space_on(kind: FsWord, inodes: u64) -> bool {
        kind == TMPFS || (kind != BTRFS && inodes > 0)
    }

    #[test]
    fn holes_are_not_trusted_on_btrfs_even_below_another_file_system() {
        let (ext4, overlay) = (0xef53, 0x794c_7630);
        assert!(free_space_on(ext4, 100) && free_space_on(overlay, 100) && free_space_on(TMPFS, 0));
        assert!(!free_space_on(BTRFS, 0) && !free_space_on(overlay, 0));
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::fs::File;
    use std::path::{Path, PathBuf};

    use rustix::fs::OFlags;
    use rustix::io::{Errno, Result};

    pub const DIRECT: OFlags = OFlags::empty();
    pub(crate) const BAD_STRUCTURE: Errno = Errno::IO;

    /// Always unsupported.
    pub fn allocate(_: &File, _: u64, _: u64) -> Result<()> {
        Err(Errno::OPNOTSUPP)
    }

    pub(crate) fn direct_alignment(_: &File) -> usize {
        0
    }

    pub fn use_huge_pages(_: &memmap2::MmapMut) -> std::io::Result<()> {
        Err(Errno::OPNOTSUPP.into())
    }

    pub(crate) fn punch_hole(_: &File, _: u64, _: u64) -> Result<()> {
        Err(Errno::OPNOTSUPP)
    }

    /// Does nothing: there is no way to drop a file from the page cache.
    pub fn evict(_: &File) {}

    pub(crate) fn handle_path(_: &File) -> Option<PathBuf> {
        None
    }

    pub fn is_in_memory(_: &Path) -> bool {
        false
    }

    pub(crate) fn holes_free_space(_: &Path) -> bool {
        false
    }
}
