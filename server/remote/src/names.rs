//! The names of objects under a cluster's prefix. Numbers have a fixed width, so names sort by them.
//!
//! A parser accepts only what its formatter writes, so a foreign file is never taken for an object.

use jangbu_base::history::Run;
use uuid::Uuid;

use crate::proto::extent::Kind;
use crate::proto::{Extent, ObjectId};

pub const DATA: &str = "data";
pub const MANIFESTS: &str = "manifests";
/// In a directory, names the newest manifest.
pub const MARKERS: &str = "newest";
pub const POINTS: &str = "points";
/// Has an object for each restored node that has started.
pub const RESTORED: &str = "restored";

/// An unused id, for a writer whose newest known manifest is `birth`.
pub fn new_id(birth: u64) -> ObjectId {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    ObjectId { birth, nonce: high ^ low }
}

pub fn data(kind: Kind, id: ObjectId) -> String {
    let extension = match kind {
        Kind::Pack => "pack",
        Kind::Segment => "segment",
        Kind::Page => "page",
    };
    format!("{DATA}/{:020}-{:016x}.{extension}", id.birth, id.nonce)
}

/// The object that holds `extent`.
pub fn of(extent: &Extent) -> String {
    data(extent.kind(), extent.object.unwrap_or_default())
}

pub fn parse_data(name: &str) -> Option<(Kind, ObjectId)> {
    let (birth, nonce) = name.split_once('/')?.1.split_once('.')?.0.split_once('-')?;
    let id = ObjectId { birth: birth.parse().ok()?, nonce: u64::from_str_radix(nonce, 16).ok()? };
    let mut kinds = [Kind::Pack, Kind::Segment, Kind::Page].into_iter();
    Some((kinds.find(|kind| data(*kind, id) == name)?, id))
}

pub(crate) fn numbered(dir: &str, number: u64) -> String {
    format!("{dir}/{number:020}")
}

pub(crate) fn parse_numbered(dir: &str, name: &str) -> Option<u64> {
    name.split_once('/')?.1.parse().ok().filter(|number| numbered(dir, *number) == name)
}

pub fn manifest(sequence: u64) -> String {
    numbered(MANIFESTS, sequence)
}

pub(crate) fn marker(sequence: u64) -> String {
    numbered(MARKERS, sequence)
}

pub fn point(time_ms: i64, sequence: u64) -> String {
    format!("{POINTS}/{time_ms:015}-{sequence:020}")
}

/// The time and the manifest of a point.
pub fn parse_point(name: &str) -> Option<(i64, u64)> {
    let (time_ms, sequence) = name.split_once('/')?.1.rsplit_once('-')?;
    let (time_ms, sequence) = (time_ms.parse().ok()?, sequence.parse().ok()?);
    (point(time_ms, sequence) == name).then_some((time_ms, sequence))
}

/// Exists while a controller waits to see whether the writer of the newest manifest still runs.
pub fn challenge(writer: Run) -> String {
    format!("challenges/{:016x}-{}", writer.id, writer.ticks)
}
