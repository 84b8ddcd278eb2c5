//! Edits of a chain, without I/O. Each keeps it contiguous, with its pack sections last.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use jangbu_remote::index::{self, sealed, trim_extents};
use jangbu_remote::proto::{Chain, Extent, UploadState};

/// A chain without records.
pub(super) fn empty(at: i64) -> Chain {
    let upload = Some(UploadState { erased_end: at, ..UploadState::default() });
    Chain { start: at, end: at, stable: at, upload, ..Chain::default() }
}

pub(super) fn state(chain: &Chain) -> UploadState {
    chain.upload.unwrap_or_default()
}

pub(super) fn state_mut(chain: &mut Chain) -> &mut UploadState {
    chain.upload.get_or_insert_default()
}

pub(super) fn packs(chain: &Chain) -> &[Extent] {
    &chain.extents[sealed(&chain.extents).len()..]
}

pub(super) fn sealed_end(chain: &Chain) -> i64 {
    sealed(&chain.extents).last().map_or(chain.start, |last| last.end)
}

/// The end of the segments that list all their aborted transactions.
pub(crate) fn final_end(chain: &Chain) -> i64 {
    state(chain).provisional_start.unwrap_or_else(|| sealed_end(chain))
}

/// The extents that end at or before `end`.
pub(super) fn below(extents: &[Extent], end: i64) -> &[Extent] {
    &extents[..extents.partition_point(|extent| extent.end <= end)]
}

pub(super) fn overlapping<'a>(extents: &'a [Extent], range: &Range<i64>) -> &'a [Extent] {
    let rest = &extents[below(extents, range.start).len()..];
    &rest[..rest.partition_point(|extent| extent.start < range.end)]
}

pub(super) fn bytes(extents: &[Extent]) -> u64 {
    extents.iter().map(|extent| extent.bytes).fold(0, u64::saturating_add)
}

pub(crate) fn stored_bytes(extents: &[Extent]) -> u64 {
    extents.iter().map(|extent| extent.stored_bytes).fold(0, u64::saturating_add)
}

/// Recognises a chain's extents without a copy of them.
pub(super) fn fingerprint(chain: &Chain) -> u64 {
    let mut hasher = DefaultHasher::new();
    chain.extents.iter().for_each(|one| (one.object, one.start, one.end).hash(&mut hasher));
    hasher.finish()
}

fn forget_end(chain: &mut Chain) {
    let state = state_mut(chain);
    (state.end_epoch, state.end_crc) = (None, None);
}

/// Drops what lies before `start`.
pub(super) fn trim(chain: &mut Chain, start: i64) {
    if start > chain.end {
        forget_end(chain);
    }
    index::trim(chain, start);
    chain.stable = chain.stable.max(chain.start);
    let (start, end) = (chain.start, sealed_end(chain));
    let provisional = &mut state_mut(chain).provisional_start;
    *provisional = provisional.map(|at| at.max(start)).filter(|at| *at < end);
}

/// Drops the extents that end after `end`.
pub(super) fn cut_back(chain: &mut Chain, end: i64) {
    chain.extents.retain(|extent| extent.end <= end);
    chain.end = chain.extents.last().map_or(chain.start, |last| last.end);
    chain.stable = chain.start;
    forget_end(chain);
    trim(chain, chain.start);
}

/// Puts `extents` in the place of what held their offsets. They begin at or before the chain's end.
pub(super) fn splice(chain: &mut Chain, extents: &[Extent]) {
    let Some((first, last)) = extents.first().zip(extents.last()) else { return };
    let mut after = overlapping(&chain.extents, &(last.end..i64::MAX)).to_vec();
    trim_extents(&mut after, last.end);
    chain.extents.truncate(chain.extents.partition_point(|extent| extent.start < first.start));
    if let Some(before) = chain.extents.last_mut() {
        before.end = first.start;
    }
    chain.extents.extend(extents.iter().chain(&after));
    if last.end > chain.end {
        chain.end = last.end;
        forget_end(chain);
    }
    trim(chain, chain.start);
}

/// Makes `retired` list those of `readable` that the chain itself does not.
pub(super) fn retire(chain: &mut Chain, readable: impl Iterator<Item = Extent>) {
    chain.retired.clear();
    for extent in readable.filter(|extent| extent.end > chain.start) {
        let extent = Extent { start: extent.start.max(chain.start), ..extent };
        let covers = |listed: &Extent| {
            listed.object == extent.object
                && listed.start <= extent.start
                && extent.end <= listed.end
        };
        let listed = overlapping(&chain.extents, &(extent.start..extent.end));
        if !listed.iter().chain(&chain.retired).any(covers) {
            chain.retired.push(extent);
        }
    }
}
