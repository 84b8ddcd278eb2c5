//! The messages that jangbu encodes without kafka-protocol, in their flexible versions (KIP-482).
//!
//! Unknown tagged fields are skipped. Decoding allocates only for elements that are present.

mod kafka;

use bytes::BufMut;

use crate::varint::{self, put_varint};
pub use kafka::*;

/// A value in Kafka's flexible encoding.
pub trait Field: Sized {
    /// Appends the value.
    fn put(&self, out: &mut Vec<u8>, version: i16);

    /// Reads a value from the front of `input`; `None` if it is malformed.
    fn take(input: &mut &[u8], version: i16) -> Option<Self>;

    /// The encoded value.
    fn encode(&self, version: i16) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out, version);
        out
    }
}

/// A value that can be null.
trait Nullable: Field {
    const NULL: u8;
    /// Precedes a value that is not null.
    const PRESENT: &[u8];
}

macro_rules! numbers {
    ($($number:ty),+) => {$(
        impl Field for $number {
            fn put(&self, out: &mut Vec<u8>, _: i16) {
                out.put_slice(&self.to_be_bytes());
            }

            fn take(input: &mut &[u8], _: i16) -> Option<Self> {
                Some(Self::from_be_bytes(input.split_off(..size_of::<Self>())?.try_into().ok()?))
            }
        }
    )+};
}

numbers!(i8, i16, u16, i32, i64, u128);

impl Field for bool {
    fn put(&self, out: &mut Vec<u8>, _: i16) {
        out.push((*self).into());
    }

    fn take(input: &mut &[u8], version: i16) -> Option<Self> {
        i8::take(input, version).map(|byte| byte != 0)
    }
}

impl Field for String {
    fn put(&self, out: &mut Vec<u8>, _: i16) {
        put_varint(out, self.len() as u64 + 1);
        out.put_slice(self.as_bytes());
    }

    fn take(input: &mut &[u8], _: i16) -> Option<Self> {
        let length = take_varint(input)?.checked_sub(1)?;
        str::from_utf8(input.split_off(..length)?).ok().map(str::to_owned)
    }
}

impl Nullable for String {
    const NULL: u8 = 0;
    const PRESENT: &[u8] = &[];
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Vec<u8>, version: i16) {
        put_varint(out, self.len() as u64 + 1);
        self.iter().for_each(|item| item.put(out, version));
    }

    fn take(input: &mut &[u8], version: i16) -> Option<Self> {
        let mut items = Self::new();
        for _ in 0..take_varint(input)?.checked_sub(1)? {
            items.push(T::take(input, version)?);
        }
        Some(items)
    }
}

impl<T: Field> Nullable for Vec<T> {
    const NULL: u8 = 0;
    const PRESENT: &[u8] = &[];
}

impl<T: Nullable> Field for Option<T> {
    fn put(&self, out: &mut Vec<u8>, version: i16) {
        let Some(value) = self else { return out.push(T::NULL) };
        out.put_slice(T::PRESENT);
        value.put(out, version);
    }

    fn take(input: &mut &[u8], version: i16) -> Option<Self> {
        let null = match T::PRESENT {
            // A length of zero can take several bytes.
            [] => varint::checked::<32>(input).ok().filter(|it| it.0 == 0).map(|it| it.1),
            _ => input.strip_prefix(&[T::NULL]),
        };
        *input = null.or_else(|| input.strip_prefix(T::PRESENT))?;
        if null.is_some() { Some(None) } else { T::take(input, version).map(Some) }
    }
}

fn take_varint(input: &mut &[u8]) -> Option<usize> {
    let value;
    (value, *input) = varint::checked::<32>(input).ok()?;
    value.try_into().ok()
}

/// Ends a struct with those of its tagged fields that have a value.
fn put_tagged(out: &mut Vec<u8>, fields: &[Option<(u64, Vec<u8>)>]) {
    put_varint(out, fields.iter().flatten().count() as u64);
    for (tag, content) in fields.iter().flatten() {
        put_varint(out, *tag);
        put_varint(out, content.len() as u64);
        out.put_slice(content);
    }
}

fn take_tagged(
    input: &mut &[u8],
    mut take: impl FnMut(usize, &mut &[u8]) -> Option<()>,
) -> Option<()> {
    for _ in 0..take_varint(input)? {
        let (tag, size) = (take_varint(input)?, take_varint(input)?);
        take(tag, &mut input.split_off(..size)?)?;
    }
    Some(())
}

/// Declares structs. A field is `name: Type [versions] = default;`, where the last two are optional.
macro_rules! messages {
    (@default) => { Default::default() };
    (@default $value:literal) => { $value };
    ($(
        $(#[$doc:meta])*
        $name:ident { $($field:ident: $kind:ty $([$versions:expr])? $(= $default:literal)?;)* }
        $(& tagged { $($tag:literal => $tagged:ident: $tagged_kind:ty $(= $tagged_default:literal)?;)* })?
    )*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $name {
            $(pub $field: $kind,)*
            $($(pub $tagged: $tagged_kind,)*)?
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::messages::messages!(@default $($default)?),)*
                    $($($tagged: $crate::messages::messages!(@default $($tagged_default)?),)*)?
                }
            }
        }

        impl $crate::messages::Field for $name {
            fn put(&self, out: &mut Vec<u8>, version: i16) {
                $($(if ($versions).contains(&version))? { self.$field.put(out, version); })*
                $crate::messages::put_tagged(out, &[$($(
                    (self.$tagged != Self::default().$tagged).then(|| ($tag, self.$tagged.encode(version))),
                )*)?]);
            }

            fn take(input: &mut &[u8], version: i16) -> Option<Self> {
                let mut value = Self::default();
                $($(if ($versions).contains(&version))? { value.$field = $crate::messages::Field::take(input, version)?; })*
                $crate::messages::take_tagged(input, |_tag, _content| {
                    $($(if _tag == $tag { value.$tagged = $crate::messages::Field::take(_content, version)?; })*)?
                    Some(())
                })?;
                Some(value)
            }
        }

        impl $crate::messages::Nullable for $name {
            const NULL: u8 = 0xff;
            const PRESENT: &[u8] = &[1];
        }
    )*};
}
use messages;

/// A `mode` of RequeueRecords: skips the records of earlier requests in this mode, so that an interrupted caller can repeat them.
pub const REQUEUE_ONCE: i8 = 1;
/// A `mode` of RequeueRecords: requeues nothing, and lets these records be requeued in [`REQUEUE_ONCE`] again. Their offsets are
/// complemented.
pub const REQUEUE_FORGET: i8 = 2;
/// A `mode` of RequeueRecords: requeues the parked records with an offset under `below`. With `validate_only`, it describes the
/// first `limit`, which is unsigned.
pub const REQUEUE_PARKED: i8 = 3;
/// A `mode` of RequeueRecords: requeues nothing, and checks that the caller could append to the topic.
pub const REQUEUE_APPEND: i8 = 4;
/// jangbu's tagged field of a partition in a DescribeShareGroupOffsets response: its parked records as a UINT64, unless 0.
/// The request asks for it with an empty field of the same tag.
pub const PARKED_TAG: i32 = 10_000;

messages! {
    /// jangbu's RequeueRecords (10006), version 0. If `progress_id` is set, the caller must be allowed to use that group and
    /// transactional id.
    RequeueRecordsRequest {
        group_id: String;
        topic: String;
        partition: i32;
        records: Vec<RequeuedRecord>;
    } & tagged {
        0 => mode: i8;
        1 => validate_only: bool;
        2 => limit: i64;
        3 => below: i64;
        4 => progress_id: String;
    }
    /// `redrives` includes this one.
    RequeuedRecord {
        offset: i64;
        redrives: u16;
    }
    /// In [`REQUEUE_PARKED`], it counts the `records` under `below`, and how many of them are `finished` instead of parked.
    RequeueRecordsResponse {
        error_code: i16;
        error_message: Option<String>;
    } & tagged {
        0 => records: i64;
        1 => finished: i64;
        2 => below: i64;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn fields_follow_their_versions_and_tags() {
        let response =
            StreamsGroupHeartbeatResponse { acceptable_recovery_lag: 7, ..Default::default() };
        let lag = |version| {
            let read =
                StreamsGroupHeartbeatResponse::take(&mut &response.encode(version)[..], version);
            read.unwrap().acceptable_recovery_lag
        };
        assert_eq!((lag(0), lag(1)), (-1, 7));

        let mut tasks = CurrentTaskIds { subtopology_id: "a".to_owned(), ..Default::default() };
        assert_eq!(tasks.encode(0), [2, b'a', 1, 0]);
        tasks.assignment_epochs = Some(vec![9]);
        assert_eq!(tasks.encode(0), [2, b'a', 1, 1, 0, 5, 2, 0, 0, 0, 9]);
        let with_unknown_tag = [2, b'a', 1, 2, 0, 5, 2, 0, 0, 0, 9, 7, 1, 0];
        assert_eq!(CurrentTaskIds::take(&mut &with_unknown_tag[..], 0), Some(tasks));
    }

    proptest! {
        #[test]
        fn whatever_decodes_survives_a_round_trip(bytes in prop::collection::vec(0_u8..3, 0..60)) {
            if let Some(topology) = Topology::take(&mut &bytes[..], 0) {
                prop_assert_eq!(Topology::take(&mut &topology.encode(0)[..], 0), Some(topology));
            }
        }
    }
}
