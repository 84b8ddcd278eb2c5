//! The response of DescribeHealth. `server/base/proto/health.proto` defines and documents the fields.
//!
//! Invariant: a response is decoded only if it holds at most [`ELEMENTS_MAX`] nodes, topics and partitions.

use bytes::Bytes;
use jangbu_wire::protobuf;
pub(super) use jangbu_wire::protobuf::health::node::State;
pub(super) use jangbu_wire::protobuf::health::{
    Damage, Node, Partition, Snapshot, Space, Topic, Vitals,
};
use prost::Message;

use crate::{Error, Result};

/// The API key of DescribeHealth.
pub(super) const KEY: i16 = 10_001;
pub(super) const NAME: &str = "DescribeHealth";

const ELEMENTS_MAX: usize = 1 << 20;
const NODES_MAX: usize = 1 << 12;
/// Field numbers of repeated messages: two of a snapshot and one of a topic.
const NODES: u32 = 2;
const TOPICS: u32 = 3;
const PARTITIONS: u32 = 3;

/// # Errors
/// [`Error::Malformed`].
pub(super) fn decode(bytes: Bytes) -> Result<Snapshot> {
    let malformed = |reason: String| Error::malformed("the DescribeHealth response", reason);
    let counts = protobuf::count(&bytes, &[&[NODES]])
        .zip(protobuf::count(&bytes, &[&[TOPICS], &[TOPICS, PARTITIONS]]));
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
