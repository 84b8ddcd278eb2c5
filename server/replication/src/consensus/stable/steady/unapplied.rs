//! What a quiesced replica keeps of an entry until it is applied.
//!
//! It is a copy, so that an entry that cannot commit does not hold its request's buffer.

use jangbu_engine::batch::{HEADER_BYTES, Header, head_bytes};
use jangbu_engine::{EntryKind, Offset};
use openraft::EntryPayload;

use crate::consensus::adapters::state_machine::Content;
use crate::consensus::shared::api::Committed;
use crate::consensus::shared::types::{Entry, LogId, Payload};

#[derive(Debug)]
pub(super) struct Unapplied {
    pub(super) id: LogId,
    kind: EntryKind,
    base_offset: Offset,
    pub(super) next_offset: Offset,
    head: Head,
}

/// See [`Committed::payload`].
#[derive(Debug)]
enum Head {
    /// That of a data batch, which needs no allocation.
    Fixed([u8; HEADER_BYTES]),
    Other(Box<[u8]>),
}

impl Unapplied {
    /// Of a batch, a command or a blank entry that stands at `base_offset`.
    pub(super) fn new(entry: &Entry, base_offset: Offset) -> Self {
        let (kind, mut bytes) = match &entry.payload {
            EntryPayload::Normal(Payload { kind, bytes, .. }) => (*kind, &bytes[..]),
            EntryPayload::Blank => (EntryKind::Blank, &[][..]),
            EntryPayload::Membership(_) => unreachable!("only a Raft instance changes the members"),
        };
        let mut next_offset = base_offset;
        if kind == EntryKind::Batch {
            next_offset.0 += Header::parse_prefix(bytes).map_or(0, |it| it.offset_count().into());
            bytes = &bytes[..head_bytes(bytes)];
        }
        let head = bytes.try_into().map_or_else(|_| Head::Other(bytes.into()), Head::Fixed);
        Self { id: entry.log_id, kind, base_offset, next_offset, head }
    }

    pub(super) fn is_command(&self) -> bool {
        self.kind == EntryKind::Command
    }

    pub(super) fn content(&self) -> Content<'_> {
        let Self { kind, base_offset, next_offset, .. } = *self;
        let payload = match &self.head {
            Head::Fixed(bytes) => &bytes[..],
            Head::Other(bytes) => bytes,
        };
        match kind {
            EntryKind::Blank => Content::Blank,
            _ => Content::Normal(Committed { kind, base_offset, next_offset, payload }),
        }
    }
}
