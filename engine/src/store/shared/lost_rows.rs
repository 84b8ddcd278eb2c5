//! Key ranges that `keys` and `compacted` have lost, and the file that keeps them from an offline repair until the next opening.
//!
//! ```text
//! jangbu-lost-rows:  (is compacted u8 | first u128 | last u128)* | crc32c u32
//! ```
//!
//! Invariant: a file that cannot be read means that everything may be lost.

use std::fs;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::Path;

use crate::encoding::keys::Area;
use crate::error::Result;
use crate::ids::{Offset, PartitionId};
use crate::store::db::COMPACTED;
use crate::store::format::{self, unusable};
use crate::store::read_error::is_file_damage;

const FILE: &str = "jangbu-lost-rows";
const RANGE_BYTES: usize = 33;

/// Keys whose rows may be missing or outdated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LostRows {
    /// In `compacted`; otherwise in `keys`.
    pub(crate) is_compacted: bool,
    /// The first 16 bytes of the keys: an area and, in `compacted`, an offset.
    keys: RangeInclusive<u128>,
}

/// Preserves the order of keys. The separators in an SST index may be shorter or longer than real keys.
fn number(key: &[u8]) -> u128 {
    let mut padded = [0; 16];
    padded.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
    u128::from_be_bytes(padded)
}

impl LostRows {
    /// Both keys are included.
    pub(crate) fn new(family: &str, first: &[u8], last: &[u8]) -> Self {
        Self { is_compacted: family == COMPACTED, keys: number(first)..=number(last) }
    }

    pub(super) fn extend_to(&mut self, last: &[u8]) {
        self.keys = *self.keys.start()..=number(last);
    }

    pub(crate) fn affects(&self, id: PartitionId) -> bool {
        (self.keys.start() >> 96..=self.keys.end() >> 96).contains(&id.0.into())
    }

    /// The last offsets of the compacted batches that `area` may have lost; `None` if the area is not affected.
    pub(crate) fn within(&self, area: Area) -> Option<Range<Offset>> {
        let base = number(&area.prefix());
        let first = u64::try_from(self.keys.start().saturating_sub(base)).ok()?;
        let end = self.keys.end().checked_sub(base)?.saturating_add(1);
        let offset = |number: u128| Offset(i64::try_from(number).unwrap_or(i64::MAX));
        Some(offset(first.into())..offset(end))
    }
}

/// Whether any range waits for the next opening.
pub(crate) fn exists(dir: &Path) -> bool {
    dir.join(FILE).exists()
}

pub(crate) fn read(dir: &Path) -> Result<Vec<LostRows>> {
    let path = dir.join(FILE);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) if is_file_damage(&error) => Vec::new(),
        other => other.map_err(unusable(dir, &path))?,
    };
    let decode = |range: &[u8; RANGE_BYTES]| LostRows {
        is_compacted: range[0] != 0,
        keys: number(&range[1..])..=number(&range[17..]),
    };
    Ok(match bytes.split_last_chunk() {
        Some((ranges, crc)) if crc32c::crc32c(ranges).to_be_bytes() == *crc => {
            ranges.as_chunks().0.iter().map(decode).collect()
        }
        _ => {
            [false, true].map(|is_compacted| LostRows { is_compacted, keys: 0..=u128::MAX }).into()
        }
    })
}

/// Durable on return.
pub(crate) fn add(dir: &Path, lost: &[LostRows]) -> Result<()> {
    if lost.is_empty() {
        return Ok(());
    }
    let mut bytes = Vec::new();
    for range in read(dir)?.iter().chain(lost) {
        bytes.push(range.is_compacted.into());
        bytes.extend(range.keys.start().to_be_bytes());
        bytes.extend(range.keys.end().to_be_bytes());
    }
    bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    let path = dir.join(FILE);
    format::replace(&path, &bytes).map_err(unusable(dir, &path))
}

pub(crate) fn clear(dir: &Path) -> Result<()> {
    format::set_marker(dir, FILE, false)
}
