//! How much of the metadata log is kept: as many bytes as a snapshot has. Pure.
//!
//! A replica that lacks more is served better by the snapshot. The log is purged in steps of the same size, so that the snapshot
//! which a purge needs costs no more than the entries did.

use std::collections::VecDeque;

use jangbu_engine::Index;

/// What an entry costs beside its payload.
pub(crate) const ENTRY_BYTES: u64 = 64;
/// Kept however small the snapshot is.
const KEPT_BYTES_MIN: u64 = 32 << 10;
/// Entries are accounted for in runs of this size.
const RUN_BYTES: u64 = 4 << 10;

/// The sizes of the latest applied entries.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The last index and the bytes of each run that is kept.
    runs: VecDeque<(Index, u64)>,
    kept_bytes: u64,
    /// Between `purgeable` and the first run.
    surplus_bytes: u64,
    /// The last entry that may be purged.
    pub(crate) purgeable: Option<Index>,
}

impl Tail {
    /// Accounts for `bytes` of entries that end at `last`.
    pub(crate) fn push(&mut self, last: Index, bytes: u64, snapshot_bytes: u64) {
        match self.runs.back_mut() {
            Some(run) if run.1 < RUN_BYTES => *run = (last, run.1 + bytes),
            _ => self.runs.push_back((last, bytes)),
        }
        self.kept_bytes += bytes;
        let wanted = snapshot_bytes.max(KEPT_BYTES_MIN);
        while let Some(&(last, bytes)) = self.runs.front()
            && self.kept_bytes - bytes >= wanted
        {
            self.runs.pop_front();
            self.kept_bytes -= bytes;
            self.surplus_bytes += bytes;
            if self.surplus_bytes >= wanted {
                (self.purgeable, self.surplus_bytes) = (Some(last), 0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_keeps_one_to_two_snapshots_of_bytes_whatever_the_entry_size() {
        for (bytes, snapshot_bytes) in [(100, 0), (100, 1 << 20), (50_000, 1 << 20)] {
            let (mut tail, wanted) = (Tail::default(), KEPT_BYTES_MIN.max(snapshot_bytes));
            for index in 1..100_000 {
                tail.push(Index(index), bytes, snapshot_bytes);
                let kept = bytes * (index - tail.purgeable.map_or(0, |index| index.0));
                assert!(kept >= wanted.min(bytes * index));
                assert!(kept <= 2 * wanted + RUN_BYTES + bytes);
            }
        }
    }
}
