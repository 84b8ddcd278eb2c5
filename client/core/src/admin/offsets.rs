//! What groups have committed: reading, setting and forgetting it; and the offsets of many partitions at once.
//!
//! Not here: the groups themselves (`groups.rs`).

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request as commit;
use kafka_protocol::messages::offset_delete_request as delete;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;

use super::groups::group_id;
use crate::client::{gaps_in, list_request, topic_name};
use crate::cluster::{BrokerId, Scope};
use crate::error::About;
use crate::{Client, Error, ErrorCode, Gaps, Isolation, Position, Result, TopicPartition};

/// What a group has committed of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The offset of the next record to be read.
    pub offset: i64,
    /// What the member that committed wanted kept beside it.
    pub metadata: String,
}

/// The gaps of many partitions; see [`Client::ends_with_gaps`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionGaps(BTreeMap<TopicPartition, Gaps>);

impl PartitionGaps {
    /// The gaps of a partition; none if it is unknown.
    pub fn of(&self, partition: &TopicPartition) -> &Gaps {
        static NONE: Gaps = Gaps::NONE;
        self.0.get(partition).unwrap_or(&NONE)
    }
}

/// The generation of a commit from outside the group, which is taken only while nobody is in it.
const OUTSIDE: i32 = -1;
const UNKNOWN_EPOCH: i32 = -1;
/// The timestamp with which ListOffsets asks for the local log start.
const EARLIEST_LOCAL: i64 = -4;

impl Client {
    /// What a group has committed; nothing for one that there is not.
    ///
    /// # Errors
    /// Those of the connection, and the code of a coordinator that refuses.
    pub async fn committed(&self, group: &str) -> Result<BTreeMap<TopicPartition, Committed>> {
        self.committed_with(group, None).await
    }

    /// With `stable`, only of these partitions, and it fails while a transaction has one pending, if the broker supports that.
    pub(crate) async fn committed_with(
        &self,
        group: &str,
        stable: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Committed>> {
        let topic = |same: &[TopicPartition]| {
            OffsetFetchRequestTopic::default()
                .with_name(topic_name(&same[0].topic))
                .with_partition_indexes(same.iter().map(|at| at.partition).collect())
        };
        let topics = stable.map(|all| all.chunk_by(|a, b| a.topic == b.topic).map(topic).collect());
        let request =
            OffsetFetchRequest::default().with_group_id(group_id(group)).with_topics(topics);
        let what = || About::from(format!("offsets of group {group}")).group(group);
        let response = self
            .retry(what, async || {
                let (_, connection) = self.coordinator(group).await?;
                let is_stable =
                    stable.is_some() && connection.version::<OffsetFetchRequest>()? >= 7;
                let response =
                    connection.call(&request.clone().with_require_stable(is_stable)).await?;
                Error::check(response.error_code, None, what).map(|()| response)
            })
            .await?;
        let mut committed = BTreeMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let what = || commit_of(group, &topic.name, partition.partition_index);
                Error::check(partition.error_code, None, what)?;
                if partition.committed_offset < 0 {
                    continue;
                }
                let at = TopicPartition::new(topic.name.to_string(), partition.partition_index);
                let metadata = partition.metadata.as_ref().map(ToString::to_string);
                let metadata = metadata.unwrap_or_default();
                let offset = partition.committed_offset;
                committed.insert(at, Committed { offset, metadata });
            }
        }
        Ok(committed)
    }

    /// Commits offsets for a group in which nobody is; one that there is not comes to be.
    ///
    /// # Errors
    /// [`Error::Broker`] with `UnknownMemberId` while somebody is in the group, and the reason if a partition is refused;
    /// others may have been committed.
    pub async fn commit_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<()> {
        let mut topics: Vec<commit::OffsetCommitRequestTopic> = Vec::new();
        for (at, offset) in offsets {
            let partition = commit::OffsetCommitRequestPartition::default()
                .with_partition_index(at.partition)
                .with_committed_offset(*offset)
                .with_committed_leader_epoch(UNKNOWN_EPOCH)
                .with_committed_metadata(Some(StrBytes::default()));
            match topics.last_mut().filter(|topic| *topic.name == *at.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(
                    commit::OffsetCommitRequestTopic::default()
                        .with_name(topic_name(&at.topic))
                        .with_partitions(vec![partition]),
                ),
            }
        }
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(OUTSIDE)
            .with_topics(topics);
        let about = || About::all("commit offsets for", offsets.keys()).group(group);
        self.retry(about, async || {
            let response = self.coordinator(group).await?.1.call(&request).await?;
            response.topics.iter().try_for_each(|topic| {
                topic.partitions.iter().try_for_each(|partition| {
                    let what = || commit_of(group, &topic.name, partition.partition_index);
                    Error::check(partition.error_code, None, what)
                })
            })
        })
        .await
    }

    /// Has a group forget what it has committed of these partitions.
    ///
    /// # Errors
    /// [`Error::Broker`] with `GroupIdNotFound`, or `GroupSubscribedToTopic` while a member reads the topic.
    pub async fn delete_offsets(&self, group: &str, of: &[TopicPartition]) -> Result<()> {
        let mut topics: Vec<delete::OffsetDeleteRequestTopic> = Vec::new();
        for at in of {
            let partition =
                delete::OffsetDeleteRequestPartition::default().with_partition_index(at.partition);
            match topics.iter_mut().find(|topic| *topic.name == *at.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(
                    delete::OffsetDeleteRequestTopic::default()
                        .with_name(topic_name(&at.topic))
                        .with_partitions(vec![partition]),
                ),
            }
        }
        let request =
            OffsetDeleteRequest::default().with_group_id(group_id(group)).with_topics(topics);
        let about = || About::all("delete committed offsets for", of.iter()).group(group);
        self.retry(about, async || {
            let response = self.coordinator(group).await?.1.call(&request).await?;
            Error::check(response.error_code, None, about)?;
            response.topics.iter().try_for_each(|topic| {
                topic.partitions.iter().try_for_each(|partition| {
                    let what = || commit_of(group, &topic.name, partition.partition_index);
                    Error::check(partition.error_code, None, what)
                })
            })
        })
        .await
    }

    /// The offsets at a position of many partitions, with one request to each leader. A partition is left out if it does not exist,
    /// has no leader now, or the user may not describe its topic. For a timestamp after every record it is the end offset.
    ///
    /// # Errors
    /// Those of the connection, and the code of a leader that refuses.
    pub async fn offsets(
        &self,
        of: &[TopicPartition],
        at: Position,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let about = || About::all("list offsets for", of.iter());
        let ask = async |at: Position| {
            let at = at.timestamp();
            let found =
                self.retry(about, async || self.offsets_once(of, at, Isolation::Uncommitted).await);
            found.await.map(|(offsets, _)| offsets)
        };
        if !matches!(at, Position::Timestamp(_)) {
            return ask(at).await;
        }
        // Asked for first: what is written between the two may be of that time.
        let ends = ask(Position::Latest).await?;
        let mut found = ask(at).await?;
        for (place, offset) in found.iter_mut().filter(|(_, offset)| **offset < 0) {
            *offset = ends.get(place).copied().unwrap_or(0);
        }
        Ok(found)
    }

    /// The last stable offsets of many partitions; see [`Client::stable_offset`] and [`Client::offsets`].
    ///
    /// # Errors
    /// As [`Client::offsets`].
    pub async fn stable_offsets(
        &self,
        of: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        Ok(self.ends_with_gaps(of, Isolation::Committed).await?.0)
    }

    /// Where many partitions end for a reader of that isolation, and their gaps; see [`Client::end_with_gaps`] and
    /// [`Client::offsets`]. Count records with [`Gaps::count`] instead of subtracting offsets.
    ///
    /// # Errors
    /// As [`Client::offsets`].
    pub async fn ends_with_gaps(
        &self,
        of: &[TopicPartition],
        isolation: Isolation,
    ) -> Result<(BTreeMap<TopicPartition, i64>, PartitionGaps)> {
        let about = || About::all("list offsets for", of.iter());
        let latest = Position::Latest.timestamp();
        self.retry(about, || self.offsets_once(of, latest, isolation)).await
    }

    /// The first offsets on the leaders' disks. In a tiered topic, earlier records are only in the object store (KIP-405).
    ///
    /// # Errors
    /// As [`Client::offsets`].
    pub async fn local_start_offsets(
        &self,
        of: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let about = || About::all("list offsets for", of.iter());
        let ask = || self.offsets_once(of, EARLIEST_LOCAL, Isolation::Uncommitted);
        Ok(self.retry(about, ask).await?.0)
    }

    async fn offsets_once(
        &self,
        of: &[TopicPartition],
        at: i64,
        isolation: Isolation,
    ) -> Result<(BTreeMap<TopicPartition, i64>, PartitionGaps)> {
        self.cluster().refresh(Scope::All).await?;
        let mut by_leader: BTreeMap<BrokerId, Vec<&TopicPartition>> = BTreeMap::new();
        for wanted in of {
            if let Some(leader) = self.cluster().leader(&wanted.topic, wanted.partition) {
                by_leader.entry(leader).or_default().push(wanted);
            }
        }
        let (mut found, mut gaps) = (BTreeMap::new(), BTreeMap::new());
        for (leader, wanted) in by_leader {
            let connection = self.cluster().connection(leader).await?;
            let request = list_request(&wanted, at).with_isolation_level(isolation.code());
            let response =
                connection.call(&self.cluster().with_epochs(request, &connection)).await?;
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let at = TopicPartition::new(topic.name.to_string(), partition.partition_index);
                    match ErrorCode::try_from_code(partition.error_code) {
                        // It was deleted just now.
                        Some(ErrorCode::UnknownTopicOrPartition) => {}
                        _ => {
                            let what =
                                || About::of("list offsets for", &at.topic, Some(at.partition));
                            Error::check(partition.error_code, None, what)?;
                            let listed = Some(gaps_in(partition)).filter(|it| !it.is_empty());
                            gaps.extend(listed.map(|listed| (at.clone(), listed)));
                            found.insert(at, partition.offset);
                        }
                    }
                }
            }
        }
        Ok((found, PartitionGaps(gaps)))
    }
}

fn commit_of(group: &str, topic: &str, partition: i32) -> About {
    let what = format!("committed offset of group {group} for {topic}-{partition}");
    About::from(what).place(topic, partition).group(group)
}
