//! The records of a streams group in `__consumer_offsets`, in Kafka's formats. Every value has version 0.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use jangbu_wire::messages::{
    CurrentTaskIds, Field, StreamsGroupCurrentMemberAssignmentValue as CurrentValue,
    StreamsGroupMetadataValue as MetadataValue,
    StreamsGroupTargetAssignmentMemberValue as TasksValue,
    StreamsGroupTargetAssignmentMetadataValue as AssignmentValue,
};

use super::{Role, Streams, TOPOLOGY, TaskKey, tasks};
use crate::groups::consumer::Owned;
use crate::groups::consumer::member::{Current, Progress};
use crate::groups::consumer::records::{EpochValue, Piece, TargetValue, read};
use crate::groups::records::Record;
use crate::runtime::wire::{Reader, put_string};

const EPOCH: i16 = 17;
/// Written by early releases of Kafka 4.
const TOPICS: i16 = 18;
const MEMBER: i16 = 19;
const TARGET_EPOCH: i16 = 20;
const TARGET: i16 = 21;
const CURRENT: i16 = 22;
const SOURCE: i16 = 23;
pub(in crate::groups) const KEYS: RangeInclusive<i16> = EPOCH..=SOURCE;

/// By Kafka's number, from 1.
const STATES: [Progress; 3] = [Progress::Stable, Progress::Unrevoked, Progress::Unreleased];

pub(in crate::groups) fn encode(group: &str, piece: &Piece<Streams>) -> (Bytes, Option<Bytes>) {
    let (kind, member, value) = match piece {
        Piece::Epoch(value) => (
            EPOCH,
            None,
            value.map(|EpochValue { epoch, metadata_hash }| {
                put(&MetadataValue { epoch, metadata_hash, ..MetadataValue::default() })
            }),
        ),
        Piece::Topics(_) => (TOPICS, None, None),
        Piece::Member(id, value) => (MEMBER, Some(id), value.as_ref().map(put)),
        Piece::TargetEpoch(value) => (
            TARGET_EPOCH,
            None,
            value.map(|it| {
                put(&AssignmentValue {
                    assignment_epoch: it.epoch,
                    assignment_timestamp: it.made_ms,
                })
            }),
        ),
        Piece::Target(id, value) => (TARGET, Some(id), value.as_ref().map(put_target)),
        Piece::Current(id, value) => (CURRENT, Some(id), value.as_ref().map(put_current)),
        Piece::Source(_, value) => (SOURCE, None, value.as_deref().map(put)),
    };
    let mut key = BytesMut::new();
    key.put_i16(kind);
    put_string(&mut key, group);
    member.inspect(|id| put_string(&mut key, id));
    (key.freeze(), value)
}

/// Reads the rest of a key of type `kind`, and the value.
pub(in crate::groups) fn decode(
    kind: i16,
    mut key: Reader<'_>,
    value: Option<&[u8]>,
) -> Option<Record> {
    let group = key.string(false)?;
    let piece = match kind {
        EPOCH => Piece::Epoch(take(value, |MetadataValue { epoch, metadata_hash, .. }| {
            EpochValue { epoch, metadata_hash }
        })?),
        TOPICS => Piece::Topics(value.is_some()),
        MEMBER => Piece::Member(key.string(false)?, take(value, |says| says)?),
        TARGET_EPOCH => Piece::TargetEpoch(take(value, |it: AssignmentValue| TargetValue {
            epoch: it.assignment_epoch,
            made_ms: it.assignment_timestamp,
        })?),
        TARGET => Piece::Target(key.string(false)?, take(value, target)?),
        CURRENT => Piece::Current(key.string(false)?, take(value, current)?),
        _ => Piece::Source(TOPOLOGY.to_owned(), take(value, Arc::new)?),
    };
    Some(Record::Streams { group, piece })
}

fn put(value: &impl Field) -> Bytes {
    let mut out = vec![0, 0];
    value.put(&mut out, 0);
    out.into()
}

#[expect(clippy::option_option, reason = "whether it decodes, and whether it is a tombstone")]
fn take<F: Field, T>(value: Option<&[u8]>, convert: impl FnOnce(F) -> T) -> Option<Option<T>> {
    read(value, |from| F::take(&mut from.0, 0).map(convert))
}

fn put_target(target: &tasks::Tasks) -> Bytes {
    let [active_tasks, standby_tasks] =
        [Role::Active, Role::Standby].map(|it| tasks::list(target, it));
    put(&TasksValue { active_tasks, standby_tasks, warmup_tasks: Vec::new() })
}

fn target(value: TasksValue) -> tasks::Tasks {
    tasks::join([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks])
}

fn put_current(current: &Current<TaskKey>) -> Bytes {
    let list = |owned: &Owned<TaskKey>, role| {
        let chosen = owned.iter().filter(|(key, _)| key.role == role);
        let ids = chosen.map(|(key, epochs)| CurrentTaskIds {
            subtopology_id: key.subtopology.to_string(),
            partitions: epochs.keys().copied().collect(),
            assignment_epochs: Some(epochs.values().copied().collect()),
        });
        ids.collect()
    };
    let state = (1..).zip(STATES).find(|(_, state)| *state == current.progress);
    put(&CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: state.map_or(i8::MAX, |(number, _)| number),
        active_tasks: list(&current.assigned, Role::Active),
        standby_tasks: list(&current.assigned, Role::Standby),
        active_tasks_pending_revocation: list(&current.revoking, Role::Active),
        standby_tasks_pending_revocation: list(&current.revoking, Role::Standby),
        ..CurrentValue::default()
    })
}

fn current(value: CurrentValue) -> Current<TaskKey> {
    let owned = |lists: [Vec<CurrentTaskIds>; 2]| {
        let mut owned = Owned::new();
        for (list, role) in lists.into_iter().zip([Role::Active, Role::Standby]) {
            for ids in list {
                let epochs = ids.assignment_epochs.into_iter().flatten();
                let epochs = epochs.chain(std::iter::repeat(value.member_epoch));
                let key = TaskKey { role, subtopology: ids.subtopology_id.into() };
                owned.insert(key, ids.partitions.into_iter().zip(epochs).collect());
            }
        }
        owned
    };
    let state = (1..).zip(STATES).find(|(number, _)| *number == value.state);
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        progress: state.map_or(Progress::Unknown, |(_, state)| state),
        assigned: owned([value.active_tasks, value.standby_tasks]),
        revoking: owned([
            value.active_tasks_pending_revocation,
            value.standby_tasks_pending_revocation,
        ]),
    }
}
