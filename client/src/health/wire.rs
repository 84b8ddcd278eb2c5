//! The response of DescribeHealth. `server/proto/health.proto` defines and documents the fields.
//!
//! Invariant: a response is decoded only if it holds at most [`ELEMENTS_MAX`] nodes, topics and partitions.

use bytes::Bytes;
use prost::{Enumeration, Message};

use crate::{Error, Result, protobuf};

/// The API key of DescribeHealth.
pub(super) const KEY: i16 = 10_001;
pub(super) const NAME: &str = "DescribeHealth";

const ELEMENTS_MAX: usize = 1 << 20;
const NODES_MAX: usize = 1 << 12;
/// Field numbers of repeated messages: two of a snapshot and one of a topic.
const NODES: u32 = 2;
const TOPICS: u32 = 3;
const PARTITIONS: u32 = 3;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Snapshot {
    #[prost(int32, tag = "1")]
    pub(super) node: i32,
    #[prost(message, repeated, tag = "2")]
    pub(super) nodes: Vec<Node>,
    #[prost(message, repeated, tag = "3")]
    pub(super) topics: Vec<Topic>,
    #[prost(int32, repeated, tag = "4")]
    pub(super) voters: Vec<i32>,
    #[prost(int32, optional, tag = "5")]
    pub(super) controller: Option<i32>,
    #[prost(int32, repeated, tag = "6")]
    pub(super) voters_in_sync: Vec<i32>,
    #[prost(uint32, tag = "7")]
    pub(super) metadata_version: u32,
    #[prost(string, tag = "8")]
    pub(super) waiting_for: String,
    #[prost(int32, tag = "9")]
    pub(super) error_code: i32,
    #[prost(int32, repeated, tag = "10")]
    pub(super) observers_behind: Vec<i32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub(super) enum State {
    Down = 0,
    Starting = 1,
    Running = 2,
    Stopping = 3,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Node {
    #[prost(int32, tag = "1")]
    pub(super) id: i32,
    #[prost(string, tag = "2")]
    pub(super) address: String,
    #[prost(enumeration = "State", tag = "3")]
    pub(super) state: i32,
    #[prost(string, tag = "4")]
    pub(super) release: String,
    #[prost(uint32, tag = "5")]
    pub(super) version_max: u32,
    #[prost(message, optional, tag = "6")]
    pub(super) vitals: Option<Vitals>,
    #[prost(bool, tag = "7")]
    pub(super) refuses_leadership: bool,
    #[prost(string, tag = "8")]
    pub(super) rack: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Vitals {
    #[prost(uint64, tag = "1")]
    pub(super) disk_free_bytes: u64,
    #[prost(uint64, tag = "2")]
    pub(super) disk_reserve_bytes: u64,
    #[prost(bool, tag = "3")]
    pub(super) disk_full: bool,
    #[prost(bool, tag = "4")]
    pub(super) disk_slow: bool,
    #[prost(uint64, tag = "5")]
    pub(super) sync_ms: u64,
    #[prost(sint64, tag = "6")]
    pub(super) clock_offset_ms: i64,
    #[prost(uint64, tag = "7")]
    pub(super) clock_error_ms: u64,
    #[prost(uint64, tag = "8")]
    pub(super) scrub_errors: u64,
    #[prost(uint64, tag = "9")]
    pub(super) scrub_unresolved: u64,
    #[prost(string, tag = "10")]
    pub(super) scrub_example: String,
    #[prost(int32, repeated, tag = "11")]
    pub(super) unreachable: Vec<i32>,
    #[prost(message, optional, tag = "12")]
    pub(super) space: Option<Space>,
    #[prost(message, optional, tag = "13")]
    pub(super) damage: Option<Damage>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Damage {
    #[prost(uint64, tag = "1")]
    pub(super) lost: u64,
    #[prost(uint64, tag = "2")]
    pub(super) repairing: u64,
    #[prost(string, tag = "3")]
    pub(super) topics: String,
    #[prost(int32, repeated, tag = "4")]
    pub(super) partitions: Vec<i32>,
    #[prost(int64, repeated, tag = "5")]
    pub(super) starts: Vec<i64>,
    #[prost(int64, repeated, tag = "6")]
    pub(super) ends: Vec<i64>,
    #[prost(uint64, tag = "7")]
    pub(super) repaired_entries: u64,
    #[prost(uint64, tag = "8")]
    pub(super) incidents: u64,
    #[prost(bool, tag = "9")]
    pub(super) is_disk_failing: bool,
    #[prost(bool, tag = "10")]
    pub(super) is_rejoining: bool,
    #[prost(string, tag = "11")]
    pub(super) sole_losses: String,
    #[prost(string, tag = "12")]
    pub(super) recovery_advice: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Space {
    #[prost(uint64, tag = "1")]
    pub(super) total_bytes: u64,
    #[prost(uint64, tag = "2")]
    pub(super) retained_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub(super) reclaimable_bytes: u64,
    #[prost(uint64, tag = "4")]
    pub(super) allowance_bytes: u64,
    #[prost(uint64, tag = "5")]
    pub(super) reclaimed_bytes: u64,
    #[prost(uint64, tag = "6")]
    pub(super) relocated_bytes: u64,
    #[prost(uint64, tag = "7")]
    pub(super) refused_writes: u64,
    #[prost(uint64, tag = "8")]
    pub(super) erase_deadline_ms: u64,
    #[prost(uint64, tag = "9")]
    pub(super) erased_before_ms: u64,
    #[prost(bool, tag = "10")]
    pub(super) erasure_overdue: bool,
    #[prost(string, optional, tag = "11")]
    pub(super) largest_topics: Option<String>,
    #[prost(uint64, repeated, tag = "12")]
    pub(super) largest_topic_bytes: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Topic {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint32, tag = "2")]
    pub(super) min_insync_replicas: u32,
    #[prost(message, repeated, tag = "3")]
    pub(super) partitions: Vec<Partition>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Partition {
    #[prost(int32, repeated, tag = "1")]
    pub(super) replicas: Vec<i32>,
    #[prost(int32, repeated, tag = "2")]
    pub(super) target: Vec<i32>,
    #[prost(int32, optional, tag = "3")]
    pub(super) leader: Option<i32>,
    #[prost(int32, repeated, tag = "4")]
    pub(super) in_sync: Vec<i32>,
    #[prost(int32, repeated, tag = "5")]
    pub(super) catching_up: Vec<i32>,
    #[prost(int32, repeated, tag = "6")]
    pub(super) corrupt: Vec<i32>,
    #[prost(int32, repeated, tag = "7")]
    pub(super) stopped: Vec<i32>,
    #[prost(uint32, tag = "8")]
    pub(super) restore_to: u32,
    #[prost(bool, tag = "9")]
    pub(super) stalled: bool,
    #[prost(int32, repeated, tag = "10")]
    pub(super) misrouting: Vec<i32>,
}

/// # Errors
/// [`Error::Malformed`].
pub(super) fn decode(bytes: Bytes) -> Result<Snapshot> {
    let malformed = |reason: String| Error::malformed("the DescribeHealth response", reason);
    // No field has the number 0.
    let counts = protobuf::count(&bytes, NODES, 0).zip(protobuf::count(&bytes, TOPICS, PARTITIONS));
    match counts {
        Some((nodes, others)) if nodes <= NODES_MAX && nodes + others <= ELEMENTS_MAX => {
            Snapshot::decode(bytes).map_err(|error| malformed(error.to_string()))
        }
        Some(_) => Err(malformed(format!(
            "more than {NODES_MAX} brokers or {ELEMENTS_MAX} topics and partitions"
        ))),
        None => Err(malformed("invalid protobuf message".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    #[test]
    fn too_many_elements_are_rejected_before_decoding() {
        let empty = |field: u8, count| Bytes::from([(field << 3) | 2, 0].repeat(count));
        assert_eq!(decode(empty(2, NODES_MAX)).unwrap().nodes.len(), NODES_MAX);
        assert!(decode(empty(2, NODES_MAX + 1)).is_err());
        assert!(decode(empty(3, ELEMENTS_MAX + 1)).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(bytes.into());
        }
    }
}
