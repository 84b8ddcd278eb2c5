//! Maps a request that is larger than the memory for all requests, so that only the part in use is resident.

#![allow(unsafe_code, reason = "a mapping of a file that only its extent writes")]

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use memmap2::{Mmap, MmapOptions, UncheckedAdvice};

use super::Extent;

/// How long a page stays mapped. It is in the page cache afterwards.
const RESIDENCE: Duration = Duration::from_millis(2);

struct Mapped {
    map: Arc<Mmap>,
    _extent: Arc<Extent>,
}

impl AsRef<[u8]> for Mapped {
    fn as_ref(&self) -> &[u8] {
        &self.map
    }
}

impl Extent {
    /// Its first `bytes`, which must all have been written, and are not written again. A failed read of them ends the process.
    ///
    /// # Errors
    /// If its blocks are not adjacent, or the kernel refuses.
    pub fn map(self: &Arc<Self>, bytes: usize) -> io::Result<Bytes> {
        if !self.blocks.is_sorted_by(|one, next| one + 1 == *next) {
            return Err(io::Error::other("the spill file is fragmented"));
        }
        let (file, position, _) = self.locate(0)?;
        // SAFETY: the file has no name and never shrinks, and these blocks belong to the extent, which outlives the bytes.
        let map = Arc::new(unsafe { MmapOptions::new().offset(position).len(bytes).map(file) }?);
        let weak = Arc::downgrade(&map);
        std::thread::Builder::new().name("unmapper".to_owned()).spawn(move || {
            // SAFETY: the pages of a shared mapping that is only read come back unchanged.
            let release =
                |map: Arc<Mmap>| unsafe { map.unchecked_advise(UncheckedAdvice::DontNeed) };
            while let Some(Ok(())) = weak.upgrade().map(release) {
                std::thread::sleep(RESIDENCE);
            }
        })?;
        Ok(Bytes::from_owner(Mapped { map, _extent: Arc::clone(self) }))
    }
}
