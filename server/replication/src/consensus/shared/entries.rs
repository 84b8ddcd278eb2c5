//! Converts entries between openraft's form and the engine's, and tells their kinds apart.

use std::io;

use bytes::Bytes;
use jangbu_engine::{Entry as EngineEntry, EntryKind, Index, NewEntry, Term};
use openraft::EntryPayload;

use super::codec;
use super::log::{Log, id_at};
use super::types::{Entry, Payload, log_id};

/// Payload bytes read at a time for applying.
pub(crate) const APPLY_BYTES_MAX: usize = 4 << 20;

pub(crate) fn from_engine(entry: EngineEntry) -> io::Result<Entry> {
    let next_offset = entry.next_offset();
    let id = log_id(jangbu_engine::LogId { term: entry.term, index: entry.index });
    let payload = match entry.kind {
        EntryKind::Blank => EntryPayload::Blank,
        EntryKind::Membership => {
            EntryPayload::Membership(codec::decode_membership(&entry.payload)?)
        }
        EntryKind::Batch | EntryKind::Command => EntryPayload::Normal(Payload {
            kind: entry.kind,
            bytes: entry.payload,
            base_offset: entry.base_offset,
            next_offset,
            turn: None,
        }),
    };
    Ok(Entry { log_id: id, payload })
}

pub(crate) fn to_engine(entry: Entry) -> NewEntry {
    let (kind, payload) = match entry.payload {
        EntryPayload::Blank => (EntryKind::Blank, Bytes::new()),
        EntryPayload::Normal(payload) => (payload.kind, payload.bytes),
        EntryPayload::Membership(m) => (EntryKind::Membership, codec::encode_membership(&m)),
    };
    NewEntry {
        index: Index(entry.log_id.index),
        term: Term(entry.log_id.committed_leader_id().term),
        kind,
        payload,
    }
}

/// Whether an entry is a batch or a command. A blank entry may announce a leadership transfer, for which a follower must be awake.
pub(crate) fn is_plain(entry: &Entry) -> bool {
    matches!(entry.payload, EntryPayload::Normal(_))
}

/// An entry with the right id and a payload that no replica would accept.
pub(crate) fn stand_in(log: &impl Log, index: Index) -> Option<Entry> {
    let payload = EntryPayload::Normal(Payload::new(EntryKind::Batch, Bytes::new()));
    Some(Entry { log_id: log_id(id_at(log, index)?), payload })
}

pub(crate) fn is_stand_in(entry: &Entry) -> bool {
    let EntryPayload::Normal(payload) = &entry.payload else { return false };
    payload.kind == EntryKind::Batch && payload.bytes.is_empty()
}
