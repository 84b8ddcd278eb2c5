//! Punches holes in closed payload files. That frees space without copying, and so also on a full disk.
//!
//! Invariants:
//! - A file keeps its length, and every kept byte its position.
//! - A file with a second hard link is not changed.
//! - No hole is punched or counted where it may free nothing. Reclamation then relocates the bucket.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::Ordering;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use super::Payloads;
use super::buffer::BLOCK_BYTES;
use crate::encoding::keys::BucketId;
use crate::platform;

/// The most that one call frees: syncs wait while the file system discards blocks.
const HOLE_BYTES_MAX: u64 = 8 << 20;
/// A shorter gap holds no record, only a frame header or the length of the next batch.
const GAP_BYTES_MIN: u64 = 61;

/// Whether holes free their blocks on the file system of `dir`.
pub(super) fn free_space_in(dir: &Path) -> bool {
    fail::fail_point!("engine-holes-free-nothing", |_| false);
    platform::holes_free_space(dir)
}

/// How much of a gap between kept ranges is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Precision {
    /// Whole blocks, which writes no data.
    Blocks,
    /// Every byte. The file system zeroes the parts of blocks that are shared with kept ranges.
    Bytes,
}

/// The ranges of a file of `size` bytes that are outside `kept`.
fn gaps(mut kept: Vec<Range<u64>>, size: u64, precision: Precision) -> Vec<Range<u64>> {
    let unit = if precision == Precision::Blocks { BLOCK_BYTES as u64 } else { 1 };
    kept.sort_unstable_by_key(|range| range.start);
    let (mut gaps, mut at) = (Vec::new(), 0_u64);
    for range in kept.into_iter().chain(std::iter::once(size..size)) {
        let gap = at.next_multiple_of(unit)..range.start.min(size) / unit * unit;
        if gap.start + GAP_BYTES_MIN <= gap.end {
            gaps.push(gap);
        }
        at = at.max(range.end.min(size));
    }
    gaps
}

impl Payloads {
    /// Whether [`Payloads::keep_only`] gives space back.
    pub(crate) fn holes_free_space(&self) -> bool {
        self.holes_free_space.load(Ordering::Relaxed)
    }

    /// The disk space of a bucket's file.
    pub(crate) fn allocated(&self, bucket: BucketId) -> u64 {
        let Some(size) = self.size(bucket) else { return 0 };
        if !self.holes_free_space() {
            return size;
        }
        fs::metadata(self.path(bucket)).map_or(size, |file| size.min(file.blocks() * 512))
    }

    /// Removes everything outside `kept` from the file of a closed bucket, durable on return. `pace` is called before each hole.
    pub(crate) fn keep_only(
        &self,
        bucket: BucketId,
        kept: Vec<Range<u64>>,
        precision: Precision,
        mut pace: impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(size) = self.size(bucket) else { return Ok(()) };
        if !self.holes_free_space() {
            return Err(io::Error::other("holes free no space on this file system"));
        }
        let file = File::options().write(true).open(self.path(bucket))?;
        if file.metadata()?.nlink() > 1 {
            return Err(io::Error::other("the file has another hard link"));
        }
        for mut gap in gaps(kept, size, precision) {
            while !gap.is_empty() {
                let start = match seek(&file, SeekFrom::Data(gap.start)) {
                    Ok(start) if start < gap.end => start,
                    Ok(_) | Err(Errno::NXIO) => break,
                    Err(error) => return Err(error.into()),
                };
                pace()?;
                gap.start = gap.end.min((start + 1).next_multiple_of(HOLE_BYTES_MAX));
                platform::punch_hole(&file, start, gap.start - start).inspect_err(|error| {
                    self.holes_free_space.fetch_and(*error != Errno::OPNOTSUPP, Ordering::Relaxed);
                })?;
            }
        }
        file.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_gap_touches_a_kept_range(
            kept in prop::collection::vec((0..90_000_u64, 1..20_000_u64), 0..8),
            precision in prop::sample::select(vec![Precision::Blocks, Precision::Bytes]),
        ) {
            let kept: Vec<_> = kept.into_iter().map(|(start, bytes)| start..start + bytes).collect();
            let gaps = gaps(kept.clone(), 131_072, precision);
            prop_assert_eq!(gaps.last().map(|gap| gap.end), Some(131_072));
            for gap in gaps {
                prop_assert!(kept.iter().all(|range| range.end <= gap.start || gap.end <= range.start));
            }
        }
    }
}
