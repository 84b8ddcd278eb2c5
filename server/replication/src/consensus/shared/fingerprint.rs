//! Tells apart entries that have the same id but come from different histories.

use jangbu_engine::batch::Header;
use jangbu_engine::{EntryKind, Index, PayloadPart};

use super::log::Log;
use super::reads;

/// Entries without contents that a fingerprint passes over.
const LOOK_BACK: usize = 8;

/// Identifies the contents of a log at `index`, by the header of the last batch or by the last command up to there. `None` if that
/// cannot be read, or if a repair may have rewritten it.
pub async fn fingerprint<L: Log>(log: L, index: Index) -> Option<u32> {
    let first = log.state().purged.map_or(0, |purged| purged.index.0 + 1);
    for index in (first..=index.0).rev().take(LOOK_BACK).map(Index) {
        let source = log.clone();
        let read = move || source.entries(index, Index(index.0 + 1), 1, PayloadPart::Header);
        let entries = reads::from(&log, index, read).await.ok()?;
        let entry = entries.ok()?.into_iter().find(|entry| entry.index == index)?;
        match entry.kind {
            EntryKind::Batch => {
                let header = Header::parse_prefix(&entry.payload).ok()?;
                return (header.record_count > 0 && !header.is_control()).then_some(header.crc);
            }
            EntryKind::Command => return Some(crc32c::crc32c(&entry.payload)),
            EntryKind::Blank | EntryKind::Membership => {}
        }
    }
    None
}
