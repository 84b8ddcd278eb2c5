//! Downloads the small pack sections of many partitions together, so that neighbours in a pack share a request.

use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_remote::proto::Extent;
use jangbu_remote::proto::extent::Kind;
use jangbu_remote::section::{Batch, SectionIndex};
use jangbu_remote::{Result, Store, names};

use super::{Error, Replica};

/// What is loaded this way of one partition.
const TAIL_BYTES_MAX: u64 = 2 << 20;
const REQUEST_BYTES_MAX: u64 = 2 << 20;
const PARALLEL_MAX: usize = 16;

/// The last extents of a chain, each with its blocks and index.
pub(super) type Sections = Vec<(Extent, Bytes)>;

pub(super) fn memory_bytes(extent: &Extent) -> u64 {
    extent.bytes.max(extent.stored_bytes).saturating_add(extent.index_bytes.into())
}

fn range(extent: &Extent) -> Range<u64> {
    let bytes = extent.stored_bytes + u64::from(extent.index_bytes);
    extent.position..extent.position.saturating_add(bytes)
}

fn tail(replica: &Replica) -> &[Extent] {
    let (extents, mut bytes) = (&replica.chain.extents, 0_u64);
    let last = extents.iter().rposition(|extent| {
        bytes = bytes.saturating_add(memory_bytes(extent));
        let is_whole = replica.gaps.last().is_none_or(|gap| gap.end <= extent.start);
        extent.kind() != Kind::Pack
            || extent.start >= extent.end
            || bytes > TAIL_BYTES_MAX
            || !is_whole
    });
    &extents[last.map_or(0, |last| last + 1)..]
}

/// Divides the replicas so that [`load`] returns about `bytes_max` for each part.
pub(super) fn waves(replicas: Vec<Replica>, bytes_max: u64) -> Vec<Vec<Replica>> {
    let (mut waves, mut wave, mut bytes) = (Vec::new(), Vec::new(), 0);
    for replica in replicas {
        bytes += tail(&replica).iter().map(memory_bytes).sum::<u64>();
        wave.push(replica);
        if bytes >= bytes_max {
            waves.push(std::mem::take(&mut wave));
            bytes = 0;
        }
    }
    waves.push(wave);
    waves
}

struct Request {
    name: String,
    range: Range<u64>,
    /// Each with the position of its replica in the wave.
    sections: Vec<(usize, Extent)>,
}

fn requests(wave: &[Replica]) -> Vec<Request> {
    let mut wanted = Vec::new();
    for (owner, replica) in wave.iter().enumerate() {
        wanted.extend(tail(replica).iter().map(|extent| (names::of(extent), owner, *extent)));
    }
    wanted.sort_unstable_by(|a, b| (&a.0, a.2.position).cmp(&(&b.0, b.2.position)));
    let mut requests = Vec::<Request>::new();
    for (name, owner, extent) in wanted {
        let range = range(&extent);
        match requests.last_mut() {
            Some(last)
                if last.name == name && range.end - last.range.start <= REQUEST_BYTES_MAX =>
            {
                last.range.end = last.range.end.max(range.end);
                last.sections.push((owner, extent));
            }
            _ => requests.push(Request { name, range, sections: vec![(owner, extent)] }),
        }
    }
    requests
}

async fn get(store: Store, request: Request) -> Result<(Bytes, Request)> {
    Ok((store.get_range(&request.name, request.range.clone()).await?, request))
}

pub(super) async fn load(
    store: Store,
    wave: Vec<Replica>,
) -> std::result::Result<Vec<(Replica, Sections)>, Error> {
    let mut loaded = vec![Sections::new(); wave.len()];
    let gets = stream::iter(requests(&wave)).map(move |request| get(store.clone(), request));
    let mut responses = gets.buffer_unordered(PARALLEL_MAX).boxed();
    while let Some((bytes, request)) = responses.try_next().await? {
        let at = |position| usize::try_from(position - request.range.start).unwrap_or(bytes.len());
        for (owner, extent) in request.sections {
            // A copy, so that the sections of other brokers' partitions are freed.
            let section = &bytes[at(extent.position)..at(range(&extent).end)];
            loaded[owner].push((extent, Bytes::copy_from_slice(section)));
        }
    }
    Ok(wave.into_iter().zip(loaded).collect())
}

/// Verifies the sections, and returns their batches that overlap `offsets`.
pub(super) fn decode(
    store: &Store,
    mut sections: Sections,
    offsets: &Range<i64>,
) -> Result<Vec<Batch>> {
    sections.sort_unstable_by_key(|(extent, _)| extent.start);
    let mut batches = Vec::new();
    for (extent, mut blocks) in sections {
        let index = blocks.split_off(blocks.len().saturating_sub(extent.index_bytes as usize));
        let index = SectionIndex::parse(store, &extent, &index)?;
        let (start, end) = (extent.start.max(offsets.start), extent.end.min(offsets.end));
        for (number, stored) in index.split(blocks).into_iter().enumerate() {
            let decoded = index.decode(number, stored)?.into_iter();
            batches.extend(decoded.filter(|batch| batch.start().max(start) < batch.end().min(end)));
        }
    }
    Ok(batches)
}
