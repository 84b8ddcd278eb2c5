//! TxnOffsetCommit, which adds a group's offsets to a transaction.
//!
//! Invariant: it fails if the coordinator may have taken an offset for another topic than the one that it was read from.
//! Version 6 names topics by id (KIP-1319). After an older version, the same broker is asked for the ids: its metadata never
//! returns to a deleted topic, so an id that still matches is the one under which it took the offset.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    GroupId, MetadataRequest, TransactionalId, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::{Coordinator, Retries, TransactionProtocol};
use crate::batch::Identity;
use crate::client::topic_name;
use crate::cluster::{Coordinating, Scope, metadata_request};
use crate::error::About;
use crate::{Error, ErrorCode, GroupMetadata, Result, TopicPartition};

/// The first version of protocol V2.
const VERSION_V2: i16 = 5;
const VERSION_TOPIC_IDS: i16 = 6;

impl Coordinator {
    /// Sends a transaction's offsets to this group coordinator, with retries for the request timeout.
    pub(super) async fn commit_offsets(
        &self,
        request: &TxnOffsetCommitRequest,
        protocol: TransactionProtocol,
    ) -> Result<()> {
        let mut retries = Retries::new(&self.cluster.config);
        loop {
            match self.commit_once(request, protocol.version_max(VERSION_V2)).await {
                // The topic was recreated, so no retry can succeed.
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicId) => return Err(error),
                Err(error) => retries.pause(error).await?,
                Ok(()) => return Ok(()),
            }
        }
    }

    async fn commit_once(&self, request: &TxnOffsetCommitRequest, version_max: i16) -> Result<()> {
        let open = self.route.connection().await?;
        let is_by_id = version_max >= VERSION_TOPIC_IDS
            && open.1.supports::<TxnOffsetCommitRequest>(VERSION_TOPIC_IDS)
            && request.topics.iter().all(|topic| !topic.topic_id.is_nil());
        let by_name = open.1.version::<TxnOffsetCommitRequest>()?.min(version_max);
        let version = if is_by_id { VERSION_TOPIC_IDS } else { by_name };
        let check = |response: &_| self.check_offsets(request, response);
        let committed = self.call_on(&open, request, version, check).await;
        let may_be_recreated = match &committed {
            Ok(_) => !is_by_id,
            Err(error) => error.code() == Some(ErrorCode::UnknownTopicOrPartition),
        };
        if may_be_recreated {
            self.check_topic_ids(&open, request).await?;
        }
        committed.map(drop)
    }

    fn check_offsets(
        &self,
        request: &TxnOffsetCommitRequest,
        response: &TxnOffsetCommitResponse,
    ) -> Result<()> {
        for topic in &response.topics {
            let Some(failed) = topic.partitions.iter().find(|it| it.error_code != 0) else {
                continue;
            };
            let by_id = |id: Uuid| request.topics.iter().find(|asked| asked.topic_id == id);
            let asked = Some(topic.topic_id).filter(|id| !id.is_nil()).and_then(by_id);
            let name = asked.map_or(&topic.name, |asked| &asked.name).as_str();
            // The errors are the same in every version.
            let code = match ErrorCode::try_from_code(failed.error_code) {
                Some(ErrorCode::UnknownTopicId) => ErrorCode::UnknownTopicOrPartition.code(),
                Some(ErrorCode::StaleMemberEpoch) => ErrorCode::IllegalGeneration.code(),
                _ => failed.error_code,
            };
            Error::check(code, None, || self.about_offset(name, failed.partition_index))?;
        }
        Ok(())
    }

    /// Fails with `UnknownTopicId` if the broker of `open` has another id for a topic of the request.
    async fn check_topic_ids(
        &self,
        open: &Coordinating,
        request: &TxnOffsetCommitRequest,
    ) -> Result<()> {
        let read = || request.topics.iter().filter(|topic| !topic.topic_id.is_nil());
        let names: Vec<Arc<str>> = read().map(|topic| topic.name.as_str().into()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let lookup = metadata_request(Scope::Names(&names));
        let version = open.1.version::<MetadataRequest>()?;
        let response = self.call_on(open, &lookup, version, |_| Ok(())).await?;
        let existing = response.topics.iter().filter(|topic| !topic.topic_id.is_nil());
        let ids: BTreeMap<_, _> =
            existing.filter_map(|it| Some((it.name.as_ref()?.as_str(), it.topic_id))).collect();
        let recreated =
            read().find(|it| ids.get(it.name.as_str()).is_some_and(|id| *id != it.topic_id));
        let Some(topic) = recreated else { return Ok(()) };
        let number = topic.partitions.first().map_or(0, |it| it.partition_index);
        Err(Error::recreated(self.about_offset(&topic.name, number)))
    }

    fn about_offset(&self, topic: &str, number: i32) -> About {
        self.about(&format!("commit the offset of {topic}-{number} for")).place(topic, number)
    }
}

/// The request for any version. A topic's id is nil if the consumer does not know which topic its offsets belong to.
pub(super) fn request(
    id: TransactionalId,
    identity: Identity,
    offsets: &BTreeMap<TopicPartition, i64>,
    group: &GroupMetadata,
) -> TxnOffsetCommitRequest {
    let read = offsets.keys().filter_map(|place| Some((&*place.topic, group.topic_id(place)?)));
    let ids: BTreeMap<&str, Uuid> = read.collect();
    let mut topics: BTreeMap<(&str, Uuid), Vec<TxnOffsetCommitRequestPartition>> = BTreeMap::new();
    for (place, offset) in offsets {
        let known = group.epochs.get(place).filter(|(position, _)| position == offset);
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(place.partition)
            .with_committed_offset(*offset)
            .with_committed_leader_epoch(known.map_or(-1, |(_, epoch)| *epoch))
            .with_committed_metadata(Some(StrBytes::default()));
        let topic_id = group.topic_id(place).or_else(|| ids.get(&*place.topic).copied());
        topics.entry((&place.topic, topic_id.unwrap_or_default())).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|((name, topic_id), partitions)| {
        TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_topic_id(topic_id)
            .with_partitions(partitions)
    });
    TxnOffsetCommitRequest::default()
        .with_transactional_id(id)
        .with_group_id(GroupId(StrBytes::from_string(group.group.clone())))
        .with_producer_id(identity.producer_id.into())
        .with_producer_epoch(identity.epoch)
        .with_generation_id_or_member_epoch(group.generation)
        .with_member_id(StrBytes::from_string(group.member.clone()))
        .with_group_instance_id(group.instance.clone().map(StrBytes::from_string))
        .with_topics(topics.collect())
}
