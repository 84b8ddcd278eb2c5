//! The share group requests.

use bytes::Bytes;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ApiKey, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, GroupId, ShareAcknowledgeRequest, ShareFetchRequest,
    ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
    alter_share_group_offsets_request as alter, delete_share_group_offsets_request as delete,
    describe_share_group_offsets_request as describe, share_acknowledge_request as acknowledge,
    share_fetch_request as fetch,
};
use kafka_protocol::protocol::Encodable;

use super::{Sample, decode_as, decode_by, encode, security, tags, text, topic};
use crate::protocol::legacy::share;

pub(super) fn decode(key: ApiKey, version: i16, body: &Bytes) -> Result<usize, String> {
    match key {
        ApiKey::ShareFetch => decode_by(|body| share::decode_fetch(body, version), body),
        ApiKey::ShareAcknowledge => {
            decode_by(|body| share::decode_acknowledge(body, version), body)
        }
        ApiKey::ShareGroupHeartbeat => decode_as::<ShareGroupHeartbeatRequest>(version, body),
        ApiKey::ShareGroupDescribe => decode_as::<ShareGroupDescribeRequest>(version, body),
        ApiKey::DescribeShareGroupOffsets => decode_as::<DescribeShareGroupOffsetsRequest>(0, body),
        ApiKey::AlterShareGroupOffsets => decode_as::<AlterShareGroupOffsetsRequest>(version, body),
        ApiKey::DeleteShareGroupOffsets => {
            decode_as::<DeleteShareGroupOffsetsRequest>(version, body)
        }
        _ => security::decode(key, version, body),
    }
}

fn full_and_empty<T: Encodable + Default>(full: &T, version: i16) -> Vec<Bytes> {
    vec![encode(full, version), encode(&T::default(), version)]
}

fn group() -> GroupId {
    GroupId(text("g"))
}

impl Sample {
    pub(super) fn share(&self, key: ApiKey) -> Vec<Bytes> {
        match key {
            ApiKey::ShareFetch => self.share_fetch(),
            ApiKey::ShareAcknowledge => self.share_acknowledge(),
            ApiKey::ShareGroupHeartbeat => {
                let full = ShareGroupHeartbeatRequest::default()
                    .with_group_id(group())
                    .with_member_id(text("m"))
                    .with_rack_id(Some(text("rack")))
                    .with_subscribed_topic_names(Some(vec![topic("t")]));
                full_and_empty(&full, 1)
            }
            ApiKey::ShareGroupDescribe => {
                let full = ShareGroupDescribeRequest::default().with_group_ids(vec![group()]);
                full_and_empty(&full, 1)
            }
            ApiKey::DescribeShareGroupOffsets => {
                let named = describe::DescribeShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(topic("t"))
                    .with_partitions(vec![1, 2]);
                let one = describe::DescribeShareGroupOffsetsRequestGroup::default()
                    .with_group_id(group());
                let groups =
                    vec![one.clone().with_topics(None), one.with_topics(Some(vec![named]))];
                full_and_empty(&DescribeShareGroupOffsetsRequest::default().with_groups(groups), 0)
            }
            ApiKey::AlterShareGroupOffsets => {
                let partition = alter::AlterShareGroupOffsetsRequestPartition::default();
                let named = alter::AlterShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(topic("t"))
                    .with_partitions(vec![partition]);
                let full = AlterShareGroupOffsetsRequest::default().with_group_id(group());
                full_and_empty(&full.with_topics(vec![named]), 0)
            }
            ApiKey::DeleteShareGroupOffsets => {
                let named = delete::DeleteShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(topic("t"));
                let full = DeleteShareGroupOffsetsRequest::default().with_group_id(group());
                full_and_empty(&full.with_topics(vec![named]), 0)
            }
            _ => self.security(key),
        }
    }

    fn share_fetch(&self) -> Vec<Bytes> {
        let batch = fetch::AcknowledgementBatch::default().with_acknowledge_types(vec![1, 2]);
        let partition = fetch::FetchPartition::default().with_acknowledgement_batches(vec![batch]);
        let full = ShareFetchRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(None)
            .with_topics(vec![fetch::FetchTopic::default().with_partitions(vec![partition])])
            .with_forgotten_topics_data(vec![
                fetch::ForgottenTopic::default().with_partitions(vec![3]),
            ])
            .with_unknown_tagged_fields(tags());
        self.with_v2_fields(&full, 27, &[1, 1])
    }

    fn share_acknowledge(&self) -> Vec<Bytes> {
        let batch = acknowledge::AcknowledgementBatch::default().with_acknowledge_types(vec![1, 2]);
        let partition =
            acknowledge::AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
        let named = acknowledge::AcknowledgeTopic::default().with_partitions(vec![partition]);
        let full = ShareAcknowledgeRequest::default()
            .with_group_id(None)
            .with_member_id(Some(text("m")))
            .with_topics(vec![named])
            .with_unknown_tagged_fields(tags());
        self.with_v2_fields(&full, 7, &[1])
    }

    /// Version 2 is version 1 with `fields` inserted at byte `at`.
    fn with_v2_fields(&self, request: &impl Encodable, at: usize, fields: &[u8]) -> Vec<Bytes> {
        let body = encode(request, 1);
        let fields = if self.version >= 2 { fields } else { &[] };
        vec![[&body[..at], fields, &body[at..]].concat().into()]
    }
}
