//! DescribeLogDirs (35), versions 1 to 5: how large the partitions here are, and the disk they lie on.
//!
//! A partition's size is the bytes of its batches from the log start on. From version 2 on tagged fields
//! that are jangbu's own tell what they take until their buckets go, and that the partition's move makes no headway;
//! clients that do not know them pass them over.
//!
//! Needs Describe on the cluster. Before version 3 a denial has no error code, only an empty list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::{Broker, Lookup};
use jangbu_controller::Topic;

/// Tagged fields came with this version.
const VERSION_TAGS: i16 = 2;
/// The tag of the bytes that a partition takes.
const TAG_STORED_BYTES: i32 = 27_234;
/// The tag of the time that the move of a partition makes no headway, when its leader says that it makes none.
const TAG_STALLED_SECONDS: i32 = 27_235;
/// The partition's size and the value of [`TAG_STORED_BYTES`] after compression at rest, if that has saved anything.
const TAG_COMPRESSED_BYTES: i32 = 27_236;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    match call.access().check(Operation::Describe, Resource::Cluster) {
        Ok(()) => describe(broker, call.version, request).await,
        Err(denied) => DescribeLogDirsResponse::default().with_error_code(denied.code()),
    }
}

async fn describe(
    broker: &Broker,
    version: i16,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let asked: Option<BTreeMap<String, BTreeSet<i32>>> = request.topics.map(|topics| {
        let named =
            |t: kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic| {
                (t.topic.to_string(), t.partitions.into_iter().collect())
            };
        topics.into_iter().map(named).collect()
    });
    let topics: Vec<Arc<Topic>> = broker.controller.image().topics().cloned().collect();
    let mut found = Vec::new();
    for topic in topics {
        let partitions = match &asked {
            None => None,
            Some(asked) => match asked.get(&topic.name) {
                Some(partitions) => Some(partitions),
                None => continue,
            },
        };
        let partitions = measure(broker, version, &topic, partitions).await;
        if !partitions.is_empty() {
            let name = TopicName(StrBytes::from_string(topic.name.clone()));
            found.push(DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions));
        }
    }
    broker.disk.look();
    // -1 is unknown.
    let is_limited = broker.disk.total_bytes() > 0;
    let signed =
        |bytes: u64| if is_limited { i64::try_from(bytes).unwrap_or(i64::MAX) } else { -1 };
    let result = DescribeLogDirsResult::default()
        .with_log_dir(StrBytes::from_string(broker.log_dir()))
        .with_is_cordoned(broker.controller.image().is_cordoned(broker.id()))
        .with_topics(found)
        .with_total_bytes(signed(broker.disk.total_bytes()))
        .with_usable_bytes(signed(broker.disk.free_bytes()));
    DescribeLogDirsResponse::default().with_results(vec![result])
}

async fn measure(
    broker: &Broker,
    version: i16,
    topic: &Topic,
    asked: Option<&BTreeSet<i32>>,
) -> Vec<DescribeLogDirsPartition> {
    let mut measured = Vec::new();
    let indexes = (0..topic.partitions.len()).filter_map(|index| i32::try_from(index).ok());
    for index in indexes.filter(|index| asked.is_none_or(|asked| asked.contains(index))) {
        let Lookup::Here(partition) = broker.partition(topic, index) else { continue };
        // A partition that is being deleted, or whose bytes do not decode, has no size to tell.
        let Ok((size, compressed)) = partition.sizes().await else { continue };
        let live = i64::try_from(size.live_bytes).unwrap_or(i64::MAX);
        let mut entry = DescribeLogDirsPartition::default()
            .with_partition_index(index)
            .with_partition_size(live);
        if version >= VERSION_TAGS {
            let stored = Bytes::copy_from_slice(&size.stored_bytes.to_be_bytes());
            entry = entry.with_unknown_tagged_field(TAG_STORED_BYTES, stored);
            if compressed != size {
                let sizes = [compressed.live_bytes, compressed.stored_bytes].map(u64::to_be_bytes);
                let sizes = Bytes::copy_from_slice(sizes.as_flattened());
                entry = entry.with_unknown_tagged_field(TAG_COMPRESSED_BYTES, sizes);
            }
            if let Some(stalled) = broker.stalled.of(partition.id()) {
                let seconds = Bytes::copy_from_slice(&stalled.as_secs().to_be_bytes());
                entry = entry.with_unknown_tagged_field(TAG_STALLED_SECONDS, seconds);
            }
        }
        measured.push(entry);
    }
    measured
}
