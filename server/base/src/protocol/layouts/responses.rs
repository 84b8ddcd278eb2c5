//! Where a response says for how long its client is held back: `throttle_time_ms` (KIP-219).
//!
//! Most responses begin with it. What stands before it in the others is described in the words of requests, and walked
//! over; that is done only for a client that is held back.
//!
//! Source: Kafka's message definitions.

use kafka_protocol::messages::ApiKey;

use super::layout::{INT16, INT32, INT64, Kind, Layout, UUID, field, layout};
use super::{Walker, find};
use crate::protocol::Key;

/// At which byte of a response's body its `throttle_time_ms` stands, which has four; `None` where the version does not
/// have it.
pub fn throttle_time_at(key: Key, version: i16, body: &[u8]) -> Option<usize> {
    let flexible = find(key, version)?.is_flexible(version);
    let (first, before) = match key {
        Key::Kafka(key) => (first_version(key)?, before(key)),
        _ => (0, &[][..]),
    };
    if version < first {
        return None;
    }
    let mut walker = Walker::new(jangbu_wire::layout::Message::Response, body, version, flexible);
    for kind in before {
        walker.kind(kind).ok()?;
    }
    let at = walker.at();
    walker.kind(&INT32).ok()?;
    Some(at)
}

/// The first version with the field.
fn first_version(key: ApiKey) -> Option<i16> {
    Some(match key {
        ApiKey::DescribeQuorum
        | ApiKey::SaslAuthenticate
        | ApiKey::SaslHandshake
        | ApiKey::WriteTxnMarkers => return None,
        ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch => 3,
        ApiKey::ListOffsets | ApiKey::JoinGroup | ApiKey::CreateTopics => 2,
        ApiKey::ApiVersions
        | ApiKey::DeleteTopics
        | ApiKey::DescribeGroups
        | ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::ListGroups
        | ApiKey::SyncGroup => 1,
        _ => 0,
    })
}

/// What stands before the field.
fn before(key: ApiKey) -> &'static [Kind] {
    match key {
        ApiKey::Produce => PRODUCED,
        ApiKey::ApiVersions => VERSIONS,
        ApiKey::OffsetDelete => ERROR_CODE,
        _ => &[],
    }
}

static ERROR_CODE: &[Kind] = &[INT16];

static VERSIONS: &[Kind] = &[INT16, Kind::Array(&Kind::Struct(&API_VERSION))];

static PRODUCED: &[Kind] = &[Kind::Array(&Kind::Struct(&PRODUCED_TOPIC))];

static API_VERSION: Layout =
    layout(&[field("api_key", INT16), field("min_version", INT16), field("max_version", INT16)]);

static PRODUCED_TOPIC: Layout = layout(&[
    field("name", Kind::String).until(12),
    field("topic_id", UUID).since(13),
    field("partition_responses", Kind::Array(&Kind::Struct(&PRODUCED_PARTITION))),
]);

static PRODUCED_PARTITION: Layout = layout(&[
    field("index", INT32),
    field("error_code", INT16),
    field("base_offset", INT64),
    field("log_append_time_ms", INT64),
    field("log_start_offset", INT64).since(5),
    field("record_errors", Kind::Array(&Kind::Struct(&RECORD_ERROR))).since(8),
    field("error_message", Kind::NullableString).since(8),
]);

static RECORD_ERROR: Layout =
    layout(&[field("batch_index", INT32), field("message", Kind::NullableString)]);

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use kafka_protocol::messages::produce_response::{
        BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
        TopicProduceResponse,
    };
    use kafka_protocol::messages::{self, ApiVersionsResponse, ProduceResponse};
    use kafka_protocol::protocol::{Encodable, Message, StrBytes};

    use super::*;

    /// A response, and where kafka-protocol writes the field: the first byte that is another one when it is set.
    fn written<T: Encodable + Message>(
        version: i16,
        response: impl Fn(i32) -> T,
    ) -> (Bytes, Option<usize>) {
        // `extra_versions` writes the versions that Kafka has removed, and those do not have the field.
        if version < T::VERSIONS.min {
            return (Bytes::from_static(&[0; 4]), None);
        }
        let encode = |ms| {
            let mut bytes = BytesMut::new();
            response(ms).encode(&mut bytes, version).unwrap();
            bytes.freeze()
        };
        let (unset, set) = (encode(0), encode(0x0101_0101));
        let at = unset.iter().zip(&set).position(|(unset, set)| unset != set);
        (set, at)
    }

    /// What stands before the field in a response to Produce, with all that a version can have.
    fn produced() -> Vec<TopicProduceResponse> {
        let text = |text| Some(StrBytes::from_static_str(text));
        let record = BatchIndexAndErrorMessage::default()
            .with_batch_index(3)
            .with_batch_index_error_message(text("it has no key"));
        let refused = PartitionProduceResponse::default()
            .with_index(1)
            .with_record_errors(vec![record.clone(), record])
            .with_error_message(text("some records are refused"))
            .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(2.into()));
        let topic = TopicProduceResponse::default()
            .with_name(StrBytes::from_static_str("topic").into())
            .with_topic_id(uuid::Uuid::from_u128(7));
        let stored = PartitionProduceResponse::default();
        vec![topic.clone().with_partition_responses(vec![stored, refused]), topic]
    }

    /// [`sample`] for the responses that do not begin with the field.
    fn irregular(api: ApiKey, version: i16) -> (Bytes, Option<usize>) {
        match api {
            ApiKey::Produce => written(version, |ms| {
                ProduceResponse::default()
                    .with_responses(produced())
                    .with_throttle_time_ms(ms)
                    .with_node_endpoints(vec![NodeEndpoint::default()])
            }),
            ApiKey::ApiVersions => written(version, |ms| {
                ApiVersionsResponse::default()
                    .with_api_keys(vec![ApiVersion::default().with_api_key(3); 50])
                    .with_throttle_time_ms(ms)
            }),
            // They do not have the field.
            ApiKey::DescribeQuorum
            | ApiKey::SaslAuthenticate
            | ApiKey::SaslHandshake
            | ApiKey::WriteTxnMarkers => (vec![0; 9].into(), None),
            _ => panic!("no sample of {api:?}"),
        }
    }

    macro_rules! each {
        ($api:ident, $version:ident: $($key:ident $response:ident,)*) => {
            match $api {
                $(ApiKey::$key => written($version, |ms| {
                    messages::$response::default().with_throttle_time_ms(ms)
                }),)*
                _ => irregular($api, $version),
            }
        };
    }

    /// The response of an API in a version, and where the field stands in it.
    fn sample(api: ApiKey, version: i16) -> (Bytes, Option<usize>) {
        each! { api, version:
            AddOffsetsToTxn AddOffsetsToTxnResponse,
            AddPartitionsToTxn AddPartitionsToTxnResponse,
            AlterClientQuotas AlterClientQuotasResponse,
            AlterConfigs AlterConfigsResponse,
            AlterPartitionReassignments AlterPartitionReassignmentsResponse,
            AlterReplicaLogDirs AlterReplicaLogDirsResponse,
            AlterShareGroupOffsets AlterShareGroupOffsetsResponse,
            AlterUserScramCredentials AlterUserScramCredentialsResponse,
            ConsumerGroupDescribe ConsumerGroupDescribeResponse,
            ConsumerGroupHeartbeat ConsumerGroupHeartbeatResponse,
            CreateAcls CreateAclsResponse,
            CreatePartitions CreatePartitionsResponse,
            CreateTopics CreateTopicsResponse,
            DeleteAcls DeleteAclsResponse,
            DeleteGroups DeleteGroupsResponse,
            DeleteRecords DeleteRecordsResponse,
            DeleteShareGroupOffsets DeleteShareGroupOffsetsResponse,
            DeleteTopics DeleteTopicsResponse,
            DescribeAcls DescribeAclsResponse,
            DescribeClientQuotas DescribeClientQuotasResponse,
            DescribeCluster DescribeClusterResponse,
            DescribeConfigs DescribeConfigsResponse,
            DescribeGroups DescribeGroupsResponse,
            DescribeLogDirs DescribeLogDirsResponse,
            DescribeProducers DescribeProducersResponse,
            DescribeShareGroupOffsets DescribeShareGroupOffsetsResponse,
            DescribeTopicPartitions DescribeTopicPartitionsResponse,
            DescribeTransactions DescribeTransactionsResponse,
            DescribeUserScramCredentials DescribeUserScramCredentialsResponse,
            ElectLeaders ElectLeadersResponse,
            EndTxn EndTxnResponse,
            Fetch FetchResponse,
            FindCoordinator FindCoordinatorResponse,
            GetTelemetrySubscriptions GetTelemetrySubscriptionsResponse,
            Heartbeat HeartbeatResponse,
            IncrementalAlterConfigs IncrementalAlterConfigsResponse,
            InitProducerId InitProducerIdResponse,
            JoinGroup JoinGroupResponse,
            LeaveGroup LeaveGroupResponse,
            ListConfigResources ListConfigResourcesResponse,
            ListGroups ListGroupsResponse,
            ListOffsets ListOffsetsResponse,
            ListPartitionReassignments ListPartitionReassignmentsResponse,
            ListTransactions ListTransactionsResponse,
            Metadata MetadataResponse,
            OffsetCommit OffsetCommitResponse,
            OffsetDelete OffsetDeleteResponse,
            OffsetFetch OffsetFetchResponse,
            OffsetForLeaderEpoch OffsetForLeaderEpochResponse,
            PushTelemetry PushTelemetryResponse,
            ShareAcknowledge ShareAcknowledgeResponse,
            ShareFetch ShareFetchResponse,
            ShareGroupDescribe ShareGroupDescribeResponse,
            ShareGroupHeartbeat ShareGroupHeartbeatResponse,
            StreamsGroupDescribe StreamsGroupDescribeResponse,
            StreamsGroupHeartbeat StreamsGroupHeartbeatResponse,
            SyncGroup SyncGroupResponse,
            TxnOffsetCommit TxnOffsetCommitResponse,
            UnregisterBroker UnregisterBrokerResponse,
            UpdateFeatures UpdateFeaturesResponse,
        }
    }

    #[test]
    fn throttle_time_is_found_where_kafka_protocol_writes_it() {
        for key in ApiKey::iter() {
            for version in (0..64).filter(|version| super::super::has_layout(key, *version)) {
                let (body, at) = sample(key, version);
                assert_eq!(throttle_time_at(key.into(), version, &body), at, "{key:?} {version}");
            }
        }
    }

    #[test]
    fn in_a_response_that_is_cut_short_it_is_not_found() {
        let (body, at) = sample(ApiKey::Produce, 13);
        let end = at.unwrap() + 4;
        for cut in 0..end {
            assert_eq!(throttle_time_at(ApiKey::Produce.into(), 13, &body[..cut]), None, "{cut}");
        }
    }
}
