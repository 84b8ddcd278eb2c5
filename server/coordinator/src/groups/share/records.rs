//! The records of a share group in `__consumer_offsets`. Every value has version 0, except a state with parked records:
//! that has version 1, and begins with them.
//!
//! | Key type | Key after the group id | Value |
//! |---|---|---|
//! | 10 | member id | The subscription, as in Kafka |
//! | 11 | | The group epoch, as in Kafka |
//! | 14 | member id | The member epoch and assignment, as in Kafka |
//! | 19000 | topic name | [`Origin`] |
//! | 19001 | topic id, partition | [`State`], in varints, each range relative to the one before. The overtaken count and the redrives follow if they are not 0, then the records of an unfinished redrive |
//!
//! The target assignment is not stored: a new coordinator derives it from the members' assignments.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use jangbu_base::protocol::proto::share::{Range, Requeued, State};
use jangbu_wire::varint::put_zigzag;
use uuid::Uuid;

use crate::groups::consumer::Assignment;
use crate::groups::consumer::records::{
    EpochValue, put_nullable, put_strings, put_target, read, strings, target,
};
use crate::runtime::wire::{Reader, put_bytes, put_compact, put_string, put_varint};

const MEMBER: i16 = 10;
const EPOCH: i16 = 11;
const CURRENT: i16 = 14;
const ORIGIN: i16 = 19_000;
const STATE: i16 = 19_001;
pub(in crate::groups) const KEYS: [i16; 5] = [MEMBER, EPOCH, CURRENT, ORIGIN, STATE];

/// The version of a state with parked records.
const WITH_PARKED: i16 = 1;
/// The longest encoding of a range.
const RANGE_BYTES_MAX: usize = 39;
/// A larger assignment is stored as an empty one, so that it fits a write. A new coordinator assigns again.
const ASSIGNMENT_BYTES_MAX: usize = 512 << 10;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    pub(super) rack: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) topics: BTreeSet<String>,
}

impl Subscription {
    /// An estimate of the memory for a member with this subscription, and more than its encoding takes.
    pub(super) fn weight(&self) -> usize {
        let names =
            self.topics.iter().chain(&self.rack).chain([&self.client_id, &self.client_host]);
        names.map(|name| name.len() + 256).sum()
    }
}

/// What a member was last told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) assigned: Assignment,
}

impl Current {
    fn weight(&self) -> usize {
        self.assigned.values().map(|partitions| 24 + 4 * partitions.len()).sum()
    }
}

/// A topic as it was when the group first subscribed to its name; the default if it did not exist.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Origin {
    pub(super) topic_id: Uuid,
    pub(super) partitions: i32,
}

impl Origin {
    /// The first partition of `topic` that was created after the subscription.
    pub(super) fn first_added(self, topic: Uuid) -> i32 {
        if self.topic_id == topic { self.partitions } else { 0 }
    }
}

/// The delivery state of a partition.
#[derive(Debug, Clone, PartialEq)]
pub struct StateValue(pub(in crate::groups) Arc<State>);

// It holds only integers.
impl Eq for StateValue {}

/// Identifies a record within its group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Origin(String),
    State(Uuid, i32),
    Member(String),
    Current(String),
    Epoch,
}

/// One record; `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece {
    Origin(String, Option<Origin>),
    State(Uuid, i32, Option<StateValue>),
    Member(String, Option<Subscription>),
    Current(String, Option<Current>),
    Epoch(Option<EpochValue>),
}

impl Key {
    pub(super) fn tombstone(self) -> Piece {
        match self {
            Self::Origin(name) => Piece::Origin(name, None),
            Self::State(topic, partition) => Piece::State(topic, partition, None),
            Self::Member(id) => Piece::Member(id, None),
            Self::Current(id) => Piece::Current(id, None),
            Self::Epoch => Piece::Epoch(None),
        }
    }
}

impl Piece {
    pub(super) fn key(&self) -> Key {
        match self {
            Self::Origin(name, _) => Key::Origin(name.clone()),
            Self::State(topic, partition, _) => Key::State(*topic, *partition),
            Self::Member(id, _) => Key::Member(id.clone()),
            Self::Current(id, _) => Key::Current(id.clone()),
            Self::Epoch(_) => Key::Epoch,
        }
    }

    /// An upper bound on its encoded size, without the group id.
    pub(super) fn weight(&self) -> usize {
        96 + match self {
            Self::Origin(name, _) => name.len(),
            Self::State(_, _, Some(state)) => {
                RANGE_BYTES_MAX * state.0.unfinished.len() + state.0.parked.len()
            }
            Self::Member(id, value) => id.len() + value.as_ref().map_or(0, Subscription::weight),
            Self::Current(id, value) => id.len() + value.as_ref().map_or(0, Current::weight),
            Self::State(_, _, None) | Self::Epoch(_) => 0,
        }
    }

    pub(in crate::groups) fn encode(&self, group: &str) -> (Bytes, Option<Bytes>) {
        let mut key = BytesMut::with_capacity(group.len() + 24);
        key.put_i16(match self {
            Self::Origin(..) => ORIGIN,
            Self::State(..) => STATE,
            Self::Member(..) => MEMBER,
            Self::Current(..) => CURRENT,
            Self::Epoch(_) => EPOCH,
        });
        put_string(&mut key, group);
        match self {
            Self::Origin(name, _) | Self::Member(name, _) | Self::Current(name, _) => {
                put_string(&mut key, name)
            }
            Self::State(topic, partition, _) => {
                key.put_slice(topic.as_bytes());
                key.put_i32(*partition);
            }
            Self::Epoch(_) => {}
        }
        (key.freeze(), self.encode_value())
    }

    fn encode_value(&self) -> Option<Bytes> {
        let mut to = BytesMut::with_capacity(128);
        match self {
            Self::State(_, _, Some(StateValue(state))) if !state.parked.is_empty() => {
                to.put_i16(WITH_PARKED);
                put_bytes(&mut to, &state.parked);
            }
            _ => to.put_i16(0),
        }
        match self {
            Self::Origin(_, value) => {
                let value = value.as_ref()?;
                to.put_slice(value.topic_id.as_bytes());
                to.put_i32(value.partitions);
            }
            Self::State(_, _, value) => put_state(&mut to, &value.as_ref()?.0),
            Self::Member(_, value) => {
                let value = value.as_ref()?;
                put_nullable(&mut to, value.rack.as_deref());
                put_compact(&mut to, &value.client_id);
                put_compact(&mut to, &value.client_host);
                put_strings(&mut to, &value.topics);
                put_varint(&mut to, 0);
            }
            Self::Current(_, value) => {
                let (value, empty) = (value.as_ref()?, Assignment::new());
                to.put_i32(value.epoch);
                to.put_i32(value.previous_epoch);
                // The member state, which is always stable.
                to.put_i8(0);
                let fits = value.weight() <= ASSIGNMENT_BYTES_MAX;
                put_target(&mut to, if fits { &value.assigned } else { &empty });
            }
            Self::Epoch(value) => {
                let value = value.as_ref()?;
                to.put_i32(value.epoch);
                to.put_i64(value.metadata_hash);
                put_varint(&mut to, 0);
            }
        }
        Some(to.freeze())
    }

    /// Reads the rest of a key of type `kind`, and the value. Returns the group id too.
    pub(in crate::groups) fn decode(
        kind: i16,
        mut key: Reader<'_>,
        value: Option<&[u8]>,
    ) -> Option<(String, Self)> {
        let group = key.string(false)?;
        let piece = match kind {
            ORIGIN => Self::Origin(key.string(false)?, read(value, origin)?),
            STATE => {
                let state = match value.and_then(|it| it.strip_prefix(&WITH_PARKED.to_be_bytes())) {
                    Some(rest) => {
                        let mut from = Reader(rest);
                        let parked = from.bytes(false)?.to_vec();
                        Some(state(&mut from, parked)?)
                    }
                    None => read(value, |from| state(from, Vec::new()))?,
                };
                Self::State(key.uuid()?, key.i32()?, state)
            }
            MEMBER => Self::Member(key.string(false)?, read(value, subscription)?),
            CURRENT => Self::Current(key.string(false)?, read(value, current)?),
            EPOCH => Self::Epoch(read(value, epoch)?),
            _ => return None,
        };
        Some((group, piece))
    }
}

fn put_state(to: &mut BytesMut, state: &State) {
    to.put_u64(state.owner);
    put_zigzag(to, state.sequence.cast_signed());
    put_zigzag(to, state.leader_epoch.into());
    put_zigzag(to, state.next);
    put_zigzag(to, state.written_epoch.into());
    put_varint(to, state.unfinished.len() as u64 + 1);
    let (mut offset, mut time_ms) = (state.next, 0);
    for range in &state.unfinished {
        put_zigzag(to, range.first.wrapping_sub(offset));
        put_zigzag(to, range.last.wrapping_sub(range.first));
        put_varint(to, range.delivery_count.into());
        put_zigzag(to, range.not_before_ms.wrapping_sub(time_ms));
        put_zigzag(to, range.archiving.unwrap_or(-1).into());
        (offset, time_ms) = (range.last, range.not_before_ms);
    }
    let is_redriven =
        !state.requeued.is_empty() || state.unfinished.iter().any(|range| range.redrives > 0);
    if is_redriven || state.overtaken > 0 {
        put_zigzag(to, state.overtaken.cast_signed());
    }
    for range in state.unfinished.iter().filter(|_| is_redriven) {
        put_varint(to, range.redrives.into());
    }
    for record in &state.requeued {
        put_zigzag(to, record.offset);
        put_varint(to, record.redrives.into());
    }
}

fn state(from: &mut Reader<'_>, parked: Vec<u8>) -> Option<StateValue> {
    let (owner, sequence) = (from.i64()?.cast_unsigned(), from.zigzag()?.cast_unsigned());
    let (leader_epoch, next) = (from.zigzag()?.try_into().ok()?, from.zigzag()?);
    let written_epoch = from.zigzag()?.try_into().ok()?;
    let (mut last, mut not_before_ms, mut unfinished) = (next, 0_i64, Vec::new());
    for _ in 0..from.count(true)? {
        let first = last.wrapping_add(from.zigzag()?);
        last = first.wrapping_add(from.zigzag()?);
        let delivery_count = from.varint()?;
        not_before_ms = not_before_ms.wrapping_add(from.zigzag()?);
        let archiving = Some(i32::try_from(from.zigzag()?).ok()?).filter(|cause| *cause >= 0);
        unfinished.push(Range {
            first,
            last,
            delivery_count,
            not_before_ms,
            archiving,
            redrives: 0,
        });
    }
    let overtaken = from.zigzag().unwrap_or(0).cast_unsigned();
    unfinished.iter_mut().for_each(|range| range.redrives = from.varint().unwrap_or(0));
    let requeued =
        std::iter::from_fn(|| Some(Requeued { offset: from.zigzag()?, redrives: from.varint()? }))
            .collect();
    Some(StateValue(Arc::new(State {
        next,
        unfinished,
        leader_epoch,
        owner,
        sequence,
        written_epoch,
        overtaken,
        requeued,
        parked,
    })))
}

fn origin(from: &mut Reader<'_>) -> Option<Origin> {
    Some(Origin { topic_id: from.uuid()?, partitions: from.i32()? })
}

fn subscription(from: &mut Reader<'_>) -> Option<Subscription> {
    Some(Subscription {
        rack: from.nullable(true)?,
        client_id: from.string(true)?,
        client_host: from.string(true)?,
        topics: strings(from)?,
    })
}

fn current(from: &mut Reader<'_>) -> Option<Current> {
    let (epoch, previous_epoch, _state) = (from.i32()?, from.i32()?, from.i8()?);
    Some(Current { epoch, previous_epoch, assigned: target(from)? })
}

fn epoch(from: &mut Reader<'_>) -> Option<EpochValue> {
    Some(EpochValue { epoch: from.i32()?, metadata_hash: from.i64()? })
}
