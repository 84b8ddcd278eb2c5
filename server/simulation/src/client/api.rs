//! The Kafka APIs that workloads use: the version, timeout and error codes of each.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError::MemberIdRequired;
use kafka_protocol::messages;
use kafka_protocol::protocol::{Decodable, Request};

use super::Error;
use super::connection::Frame;

pub(crate) trait Api: Request {
    const NAME: &'static str;
    const VERSION: i16;
    /// Shorter than the defaults of real clients, so that several attempts fit in the liveness deadline.
    const TIMEOUT: Duration;

    fn codes(response: &Self::Response) -> impl IntoIterator<Item = i16>;
}

macro_rules! apis {
    ($($request:ident, $version:literal, $seconds:literal s, |$response:ident| $codes:expr;)+) => {$(
        impl Api for messages::$request {
            const NAME: &'static str = stringify!($request);
            const VERSION: i16 = $version;
            const TIMEOUT: Duration = Duration::from_secs($seconds);

            fn codes($response: &Self::Response) -> impl IntoIterator<Item = i16> {
                $codes
            }
        }
    )+};
}

/// The error codes in a list, or in a list of lists.
macro_rules! each {
    ($list:expr) => {
        $list.iter().map(|item| item.error_code)
    };
    ($list:expr, $inner:ident) => {
        $list.iter().flat_map(|item| each!(item.$inner))
    };
}

apis! {
    MetadataRequest, 12, 2 s, |r| each!(r.topics);
    FindCoordinatorRequest, 3, 2 s, |r| [r.error_code];
    ProduceRequest, 11, 5 s, |r| each!(r.responses, partition_responses);
    FetchRequest, 12, 5 s, |r| each!(r.responses, partitions).chain([r.error_code]);
    ListOffsetsRequest, 8, 5 s, |r| each!(r.topics, partitions);
    DeleteRecordsRequest, 2, 8 s, |r| each!(r.topics, partitions);
    InitProducerIdRequest, 4, 5 s, |r| [r.error_code];
    AddPartitionsToTxnRequest, 3, 5 s, |r| r.results_by_topic_v3_and_below.iter()
        .flat_map(|topic| &topic.results_by_partition)
        .map(|partition| partition.partition_error_code);
    AddOffsetsToTxnRequest, 3, 5 s, |r| [r.error_code];
    TxnOffsetCommitRequest, 4, 5 s, |r| each!(r.topics, partitions);
    EndTxnRequest, 4, 5 s, |r| [r.error_code];
    // The caller needs the member id that comes with MEMBER_ID_REQUIRED.
    JoinGroupRequest, 5, 8 s, |r| Some(r.error_code).filter(|code| *code != MemberIdRequired.code());
    SyncGroupRequest, 3, 5 s, |r| [r.error_code];
    HeartbeatRequest, 3, 5 s, |r| [r.error_code];
    ConsumerGroupHeartbeatRequest, 1, 5 s, |r| [r.error_code];
    ShareGroupHeartbeatRequest, 1, 5 s, |r| [r.error_code];
    ShareFetchRequest, 1, 6 s, |r| r.responses.iter()
        .flat_map(|topic| &topic.partitions)
        .flat_map(|partition| [partition.error_code, partition.acknowledge_error_code])
        .chain([r.error_code]);
    ShareAcknowledgeRequest, 1, 5 s, |r| each!(r.responses, partitions).chain([r.error_code]);
    DescribeShareGroupOffsetsRequest, 0, 5 s, |r| each!(r.groups).chain(each!(r.groups[0].topics, partitions));
    AlterShareGroupOffsetsRequest, 0, 5 s, |r| each!(r.responses, partitions).chain([r.error_code]);
    OffsetCommitRequest, 9, 5 s, |r| each!(r.topics, partitions);
    OffsetFetchRequest, 7, 5 s, |r| each!(r.topics, partitions).chain([r.error_code]);
    CreateTopicsRequest, 7, 8 s, |r| each!(r.topics);
    DeleteTopicsRequest, 5, 8 s, |r| each!(r.responses);
    CreateAclsRequest, 3, 8 s, |r| each!(r.results);
    DeleteAclsRequest, 3, 8 s, |r| each!(r.filter_results);
    DescribeAclsRequest, 3, 5 s, |r| [r.error_code];
    IncrementalAlterConfigsRequest, 1, 8 s, |r| each!(r.responses);
    AlterClientQuotasRequest, 1, 8 s, |r| each!(r.entries);
    DescribeClientQuotasRequest, 1, 5 s, |r| [r.error_code];
    DescribeConfigsRequest, 4, 5 s, |r| each!(r.results);
    AlterPartitionReassignmentsRequest, 0, 8 s, |r| each!(r.responses, partitions).chain([r.error_code]);
    UnregisterBrokerRequest, 0, 8 s, |r| [r.error_code];
    ElectLeadersRequest, 2, 8 s, |r| each!(r.replica_election_results, partition_result).chain([r.error_code]);
    ListPartitionReassignmentsRequest, 0, 5 s, |r| [r.error_code];
}

pub(super) fn encode<R: Api>(request: &R, version: i16) -> Frame {
    let mut body = Vec::new();
    request.encode(&mut body, version).expect("the request is valid in its version");
    let (name, header_version) = (R::NAME.trim_end_matches("Request"), R::header_version(version));
    Frame { name, key: R::KEY, version, header_version, timeout: R::TIMEOUT, body }
}

/// The response, or the first error in it.
pub(super) fn decode<R: Api>(mut body: Bytes, version: i16) -> Result<R::Response, Error> {
    let response = R::Response::decode(&mut body, version).expect("brokers send valid responses");
    R::codes(&response).into_iter().try_for_each(Error::check)?;
    Ok(response)
}
