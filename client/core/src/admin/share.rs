//! The start offsets of share groups: reading, resetting and deleting them.
//!
//! Not here: listing, describing and deleting the groups (`groups.rs`).

mod requeue;

use std::collections::BTreeMap;

use jangbu_wire::messages::PARKED_TAG;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as AlteredPartition,
    AlterShareGroupOffsetsRequestTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic as DeletedTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as DescribedGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
};

use super::groups::group_id;
use crate::client::topic_name;
use crate::error::About;
use crate::{Client, Error, ErrorCode, Result, TopicPartition};

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// The group has finished every record below this offset.
    pub start: i64,
    /// The offsets from `start` on that are not finished, if the broker knows.
    pub lag: Option<i64>,
    /// Records that failed without a dead-letter topic, and that `jangbu group redrive` returns. Always 0 on Kafka.
    pub parked: u64,
}

impl Client {
    /// A share group's progress in each partition that has a start offset. Empty if there is no such share group.
    ///
    /// # Errors
    /// Those of the connection, and the code of a coordinator that refuses.
    pub async fn share_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, ShareOffset>> {
        let all = DescribedGroup::default().with_group_id(group_id(group)).with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default()
            .with_groups(vec![all])
            .with_unknown_tagged_field(PARKED_TAG, bytes::Bytes::new());
        let about = || about("describe", group);
        self.retry(about, async || {
            let (_, connection) = self.coordinator(group).await?;
            let response = connection.call(&request).await?;
            let mut offsets = BTreeMap::new();
            let missing = ErrorCode::GroupIdNotFound.code();
            let found = response.groups.first().filter(|found| found.error_code != missing);
            let Some(found) = found else { return Ok(offsets) };
            Error::check(found.error_code, found.error_message.as_deref(), about)?;
            for topic in &found.topics {
                for partition in &topic.partitions {
                    let at =
                        TopicPartition::new(topic.topic_name.as_str(), partition.partition_index);
                    let about = || about().place(&at.topic, at.partition);
                    Error::check(partition.error_code, partition.error_message.as_deref(), about)?;
                    let lag = (partition.lag >= 0).then_some(partition.lag);
                    let parked = partition.unknown_tagged_fields.get(&PARKED_TAG);
                    let parked = parked.and_then(|bytes| bytes.first_chunk::<8>().copied());
                    let parked = parked.map_or(0, u64::from_be_bytes);
                    if partition.start_offset >= 0 {
                        offsets
                            .insert(at, ShareOffset { start: partition.start_offset, lag, parked });
                    }
                }
            }
            Ok(offsets)
        })
        .await
    }

    /// Sets start offsets of an empty share group, which is created if need be. All records from there on are delivered
    /// again, with new delivery counts. An offset beyond the end is accepted, and skips the records that arrive below it.
    ///
    /// # Errors
    /// [`Error::Broker`] with `NonEmptyGroup`, or the reason if a partition is refused; others may have been reset.
    pub async fn reset_share_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<()> {
        let mut topics = BTreeMap::<&str, Vec<_>>::new();
        for (at, offset) in offsets {
            let partition = AlteredPartition::default().with_partition_index(at.partition);
            topics.entry(&at.topic).or_default().push(partition.with_start_offset(*offset));
        }
        let mut request = AlterShareGroupOffsetsRequest::default().with_group_id(group_id(group));
        request.topics.extend(topics.into_iter().map(|(name, partitions)| {
            AlteredTopic::default().with_topic_name(topic_name(name)).with_partitions(partitions)
        }));
        let about = || about("reset", group);
        self.retry(about, async || {
            let response = self.coordinator(group).await?.1.call(&request).await?;
            Error::check(response.error_code, response.error_message.as_deref(), about)?;
            for topic in &response.responses {
                for partition in &topic.partitions {
                    let about = || about().place(&topic.topic_name, partition.partition_index);
                    Error::check(partition.error_code, partition.error_message.as_deref(), about)?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Deletes an empty share group's progress in these topics.
    ///
    /// # Errors
    /// [`Error::Broker`] with `NonEmptyGroup` or `GroupIdNotFound`, or the reason if a topic is refused.
    pub async fn delete_share_offsets(&self, group: &str, topics: &[&str]) -> Result<()> {
        let mut request = DeleteShareGroupOffsetsRequest::default().with_group_id(group_id(group));
        for name in topics {
            request.topics.push(DeletedTopic::default().with_topic_name(topic_name(name)));
        }
        let about = || about("delete", group);
        let delete = async || {
            let response = self.coordinator(group).await?.1.call(&request).await?;
            Error::check(response.error_code, response.error_message.as_deref(), about)?;
            Ok(response)
        };
        // Not retried: Kafka reports a topic without offsets with a retriable code.
        self.retry(about, delete).await?.responses.iter().try_for_each(|topic| {
            let about = || about().topic(&topic.topic_name);
            Error::check(topic.error_code, topic.error_message.as_deref(), about)
        })
    }
}

fn about(verb: &str, group: &str) -> About {
    About::from(format!("{verb} offsets of share group {group}")).group(group)
}
