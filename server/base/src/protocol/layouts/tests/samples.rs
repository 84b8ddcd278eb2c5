//! Requests that are written from the generated layouts, and the decoders that must agree with those.

use bytes::{BufMut, Bytes, BytesMut};
use jangbu_wire::layout::{Kind, Layout};
use jangbu_wire::messages::{self, Field};
use jangbu_wire::varint::put_varint;
use kafka_protocol::messages::{self as kafka, ApiKey, RequestHeader};
use kafka_protocol::protocol::{Decodable, Encodable, Message, StrBytes};

use crate::protocol::Key;
use crate::protocol::extra_versions::{self, offsets, share};

/// Far from the tags that any request knows.
const UNKNOWN_TAG: u64 = 77;

#[derive(Clone, Copy, PartialEq)]
enum Filling {
    Full,
    Empty,
    /// Null wherever it is allowed, and otherwise full.
    Null,
}

struct Sample {
    version: i16,
    is_flexible: bool,
    filling: Filling,
}

/// A body of each [`Filling`].
pub(super) fn bodies(key: impl Into<Key>, version: i16) -> Vec<Bytes> {
    let request = crate::protocol::layouts::find(key.into(), version).unwrap();
    let write = |filling| {
        let mut out = Vec::new();
        let sample = Sample { version, is_flexible: request.is_flexible(version), filling };
        sample.layout(&request.body, &mut out);
        Bytes::from(out)
    };
    [Filling::Full, Filling::Empty, Filling::Null].map(write).into()
}

impl Sample {
    fn layout(&self, layout: &Layout, out: &mut Vec<u8>) {
        for field in layout.fields.iter().filter(|field| field.exists(self.version)) {
            self.value(&field.kind, out);
        }
        if !self.is_flexible {
            return;
        }
        if self.filling != Filling::Full {
            return out.push(0);
        }
        let known = layout.tagged.iter().filter(|it| it.field.exists(self.version));
        let known = known.map(|it| (u64::from(it.tag), &it.field.kind));
        let tagged: Vec<_> = known.chain([(UNKNOWN_TAG, &Kind::Fixed(1))]).collect();
        put_varint(out, tagged.len() as u64);
        for (tag, kind) in tagged {
            let mut content = Vec::new();
            self.value(kind, &mut content);
            put_varint(out, tag);
            put_varint(out, content.len() as u64);
            out.extend(content);
        }
    }

    fn value(&self, kind: &Kind, out: &mut Vec<u8>) {
        let (is_null, is_empty) = (self.filling == Filling::Null, self.filling == Filling::Empty);
        match kind {
            Kind::Fixed(bytes) => out.put_bytes((!is_empty).into(), *bytes),
            Kind::NullableString if is_null => self.length(-1, 2, out),
            Kind::NullableBytes | Kind::NullableArray(_) if is_null => self.length(-1, 4, out),
            Kind::NullableStruct(_) if is_null => out.push(0xff),
            Kind::String | Kind::NullableString | Kind::Bytes | Kind::NullableBytes => {
                let text = if is_empty { "" } else { "aä" };
                let width = if matches!(kind, Kind::String | Kind::NullableString) { 2 } else { 4 };
                self.length(text.len().try_into().unwrap(), width, out);
                out.extend(text.bytes());
            }
            Kind::Array(element) | Kind::NullableArray(element) => {
                let count = match self.filling {
                    Filling::Full if matches!(element, Kind::Fixed(_) | Kind::String) => 2,
                    Filling::Empty => 0,
                    _ => 1,
                };
                self.length(count, 4, out);
                (0..count).for_each(|_| self.value(element, out));
            }
            Kind::Struct(layout) => self.layout(layout, out),
            Kind::NullableStruct(layout) => {
                out.push(1);
                self.layout(layout, out);
            }
        }
    }

    fn length(&self, length: i64, width: usize, out: &mut Vec<u8>) {
        match self.is_flexible {
            true => put_varint(out, (length + 1).unsigned_abs()),
            false => out.put_int(length, width),
        }
    }
}

pub(super) fn headers(version: i16) -> Vec<Bytes> {
    let encode = |client_id: Option<&'static str>| {
        let mut header = RequestHeader::default().with_request_api_key(3).with_correlation_id(7);
        header.client_id = client_id.map(StrBytes::from_static_str);
        if version >= 2 && client_id.is_some() {
            header.unknown_tagged_fields.insert(77, Bytes::from_static(b"seven"));
        }
        let mut bytes = BytesMut::new();
        header.encode(&mut bytes, version).unwrap();
        bytes.freeze()
    };
    [Some("kunde-ä"), None, Some("")].map(encode).into()
}

/// Defines `decode_nearest`, which uses kafka-protocol's type for one of these APIs in the nearest version that it knows.
macro_rules! nearest {
    ($($api:ident $request:ident,)+) => {
        fn decode_nearest(key: ApiKey, version: i16, body: &Bytes) -> Result<usize, String> {
            match key {
                $(ApiKey::$api => {
                    let known = kafka::$request::VERSIONS;
                    decode_as::<kafka::$request>(version.clamp(known.min, known.max), body)
                })+
                _ => panic!("no decoder of {key:?}"),
            }
        }
    };
}

nearest! {
    AddOffsetsToTxn AddOffsetsToTxnRequest,
    AddPartitionsToTxn AddPartitionsToTxnRequest,
    AlterClientQuotas AlterClientQuotasRequest,
    AlterConfigs AlterConfigsRequest,
    AlterPartitionReassignments AlterPartitionReassignmentsRequest,
    AlterReplicaLogDirs AlterReplicaLogDirsRequest,
    AlterShareGroupOffsets AlterShareGroupOffsetsRequest,
    AlterUserScramCredentials AlterUserScramCredentialsRequest,
    ApiVersions ApiVersionsRequest,
    ConsumerGroupDescribe ConsumerGroupDescribeRequest,
    ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest,
    CreateAcls CreateAclsRequest,
    CreatePartitions CreatePartitionsRequest,
    CreateTopics CreateTopicsRequest,
    DeleteAcls DeleteAclsRequest,
    DeleteGroups DeleteGroupsRequest,
    DeleteRecords DeleteRecordsRequest,
    DeleteShareGroupOffsets DeleteShareGroupOffsetsRequest,
    DeleteTopics DeleteTopicsRequest,
    DescribeAcls DescribeAclsRequest,
    DescribeClientQuotas DescribeClientQuotasRequest,
    DescribeCluster DescribeClusterRequest,
    DescribeConfigs DescribeConfigsRequest,
    DescribeGroups DescribeGroupsRequest,
    DescribeLogDirs DescribeLogDirsRequest,
    DescribeProducers DescribeProducersRequest,
    DescribeQuorum DescribeQuorumRequest,
    DescribeShareGroupOffsets DescribeShareGroupOffsetsRequest,
    DescribeTopicPartitions DescribeTopicPartitionsRequest,
    DescribeTransactions DescribeTransactionsRequest,
    DescribeUserScramCredentials DescribeUserScramCredentialsRequest,
    ElectLeaders ElectLeadersRequest,
    EndTxn EndTxnRequest,
    Fetch FetchRequest,
    FindCoordinator FindCoordinatorRequest,
    GetTelemetrySubscriptions GetTelemetrySubscriptionsRequest,
    Heartbeat HeartbeatRequest,
    IncrementalAlterConfigs IncrementalAlterConfigsRequest,
    InitProducerId InitProducerIdRequest,
    JoinGroup JoinGroupRequest,
    LeaveGroup LeaveGroupRequest,
    ListConfigResources ListConfigResourcesRequest,
    ListGroups ListGroupsRequest,
    ListOffsets ListOffsetsRequest,
    ListPartitionReassignments ListPartitionReassignmentsRequest,
    ListTransactions ListTransactionsRequest,
    Metadata MetadataRequest,
    OffsetCommit OffsetCommitRequest,
    OffsetDelete OffsetDeleteRequest,
    OffsetFetch OffsetFetchRequest,
    OffsetForLeaderEpoch OffsetForLeaderEpochRequest,
    Produce ProduceRequest,
    PushTelemetry PushTelemetryRequest,
    SaslAuthenticate SaslAuthenticateRequest,
    SaslHandshake SaslHandshakeRequest,
    ShareGroupDescribe ShareGroupDescribeRequest,
    ShareGroupHeartbeat ShareGroupHeartbeatRequest,
    SyncGroup SyncGroupRequest,
    TxnOffsetCommit TxnOffsetCommitRequest,
    UnregisterBroker UnregisterBrokerRequest,
    UpdateFeatures UpdateFeaturesRequest,
    WriteTxnMarkers WriteTxnMarkersRequest,
}

/// How many bytes of a body the broker's decoder reads.
pub(super) fn decode(key: Key, version: i16, body: &Bytes) -> Result<usize, String> {
    let key = match key {
        Key::Kafka(key) => key,
        Key::StreamsGroupHeartbeat => {
            return take::<messages::StreamsGroupHeartbeatRequest>(version, body);
        }
        _ => return take::<messages::StreamsGroupDescribeRequest>(version, body),
    };
    match (key, version) {
        (ApiKey::ApiVersions, 5) => take::<messages::ApiVersionsRequest>(version, body),
        (ApiKey::TxnOffsetCommit, 6) => take::<messages::TxnOffsetCommitRequest>(version, body),
        (ApiKey::OffsetCommit, 1) => decode_by(offsets::decode_commit_v1, body),
        (ApiKey::OffsetCommit, 10) => decode_by(offsets::decode_commit_v10, body),
        (ApiKey::OffsetFetch, 10) => decode_by(offsets::decode_fetch_v10, body),
        (ApiKey::ShareFetch, _) => decode_by(|it| share::decode_fetch(it, version), body),
        (ApiKey::ShareAcknowledge, _) => {
            decode_by(|it| share::decode_acknowledge(it, version), body)
        }
        _ => decode_nearest(key, version, body),
    }
}

/// How many bytes kafka-protocol reads of a `T`.
pub(super) fn decode_as<T: Decodable>(version: i16, bytes: &Bytes) -> Result<usize, String> {
    let mut rest = bytes.clone();
    T::decode(&mut rest, version).map_err(|e| e.to_string())?;
    Ok(bytes.len() - rest.len())
}

fn decode_by<T>(
    decode: impl FnOnce(&mut Bytes) -> Result<T, extra_versions::Error>,
    bytes: &Bytes,
) -> Result<usize, String> {
    let mut rest = bytes.clone();
    decode(&mut rest).map_err(|e| e.to_string())?;
    Ok(bytes.len() - rest.len())
}

fn take<T: Field>(version: i16, bytes: &[u8]) -> Result<usize, String> {
    let mut rest = bytes;
    T::take(&mut rest, version).ok_or("malformed")?;
    Ok(bytes.len() - rest.len())
}
