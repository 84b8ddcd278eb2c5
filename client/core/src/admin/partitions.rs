//! What becomes of a topic's partitions: more of them, and the records before an offset gone.
//!
//! Not here: on which brokers they live (`admin.rs`), how much space they take (`sizes.rs`).

use std::collections::BTreeMap;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{CreatePartitionsRequest, DeleteRecordsRequest};

use crate::client::{millis, topic_name};
use crate::cluster::{BrokerId, Scope};
use crate::error::About;
use crate::{Client, Error, ErrorCode, Result, TopicPartition};

/// The offset that stands for the end of what is committed.
const ALL: i64 = -1;

impl Client {
    /// Gives a topic more partitions, `count` in all, and waits until they have leaders. Records of a key may be in another
    /// partition than before from then on.
    ///
    /// # Errors
    /// [`Error::Broker`] with the reason, for instance `InvalidPartitions` if it has as many already.
    pub async fn add_partitions(&self, topic: &str, count: i32) -> Result<()> {
        let wanted = CreatePartitionsTopic::default()
            .with_name(topic_name(topic))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![wanted])
            .with_timeout_ms(millis(self.cluster().config.request_timeout));
        let about = || About::of("add partitions to", topic, None);
        self.retry(about, async || {
            let response = self.cluster().controller().await?.call(&request).await?;
            response.results.iter().try_for_each(|result| {
                Error::check(result.error_code, result.error_message.as_deref(), about)
            })
        })
        .await?;
        self.await_leaders(topic, usize::try_from(count).unwrap_or(0)).await
    }

    /// Deletes the records before these offsets; `None` stands for all there are now. Returns where each partition begins then.
    ///
    /// # Errors
    /// [`Error::Broker`] for the first partition that is refused, as `OffsetOutOfRange` behind the end or `PolicyViolation` for a
    /// topic that is only compacted; others may have lost their records.
    pub async fn delete_records(
        &self,
        before: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let about = || About::all("delete records from", before.keys());
        self.retry(about, async || {
            let mut begin = BTreeMap::new();
            for (leader, topics) in self.by_leader(before).await? {
                let request = DeleteRecordsRequest::default()
                    .with_topics(topics)
                    .with_timeout_ms(millis(self.cluster().config.request_timeout));
                let response = self.cluster().connection(leader).await?.call(&request).await?;
                for topic in &response.topics {
                    for partition in &topic.partitions {
                        let place =
                            TopicPartition::new(topic.name.to_string(), partition.partition_index);
                        let about = || deletion(&place);
                        Error::check(partition.error_code, None, about)?;
                        begin.insert(place, partition.low_watermark);
                    }
                }
            }
            Ok(begin)
        })
        .await
    }

    /// What each leader is to be asked, as the leaders are now.
    async fn by_leader(
        &self,
        before: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<BTreeMap<BrokerId, Vec<DeleteRecordsTopic>>> {
        let mut by_leader: BTreeMap<BrokerId, Vec<DeleteRecordsTopic>> = BTreeMap::new();
        let mut looked_at = None;
        for (place, offset) in before {
            if looked_at != Some(&place.topic) {
                self.cluster().refresh(Scope::Existing(&place.topic)).await?;
                looked_at = Some(&place.topic);
            }
            let count =
                self.cluster().cached(&place.topic).map_or(0, |known| known.partitions.len());
            if !usize::try_from(place.partition).is_ok_and(|partition| partition < count) {
                let (topic, partition) = (place.topic.to_string(), place.partition);
                return Err(Error::UnknownPartition { topic, partition, count });
            }
            let leader = self.cluster().leader(&place.topic, place.partition);
            let leader = leader
                .ok_or_else(|| Error::refused(deletion(place), ErrorCode::LeaderNotAvailable))?;
            let partition = DeleteRecordsPartition::default()
                .with_partition_index(place.partition)
                .with_offset(offset.unwrap_or(ALL));
            let topics = by_leader.entry(leader).or_default();
            match topics.last_mut().filter(|topic| *topic.name == *place.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(
                    DeleteRecordsTopic::default()
                        .with_name(topic_name(&place.topic))
                        .with_partitions(vec![partition]),
                ),
            }
        }
        Ok(by_leader)
    }
}

fn deletion(place: &TopicPartition) -> About {
    About::of("delete records from", &place.topic, Some(place.partition))
}
