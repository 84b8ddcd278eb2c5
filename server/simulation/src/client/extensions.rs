//! jangbu's own APIs: GetKeys, with the fields of `server/base/proto/get.proto` that are used here, DescribeHealth, ManageBackup,
//! ManageLinks and RequeueRecords. Also the requests that kafka-protocol lacks.

use std::time::Duration;

use bytes::Bytes;
use jangbu_base::protocol::proto::admin::{BackupRequest, BackupResponse, Outcome};
use jangbu_base::protocol::proto::links;
use jangbu_client::{ClusterHealth, HealthCheck};
use jangbu_wire::messages::{
    Field, RequeueRecordsRequest, RequeueRecordsResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
};
use kafka_protocol::messages::ShareAcknowledgeRequest;
use prost::Message;

use super::connection::Frame;
use super::records::Value;
use super::{Client, Error, Partition, Route, api};

#[derive(Message)]
struct GetRequest {
    #[prost(string, tag = "1")]
    topic: String,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(string, tag = "4")]
    key: String,
}

#[derive(Message)]
struct GetResponse {
    #[prost(int32, tag = "1")]
    error: i32,
    #[prost(message, repeated, tag = "4")]
    records: Vec<KeyRecord>,
}

#[derive(Message)]
struct KeyRecord {
    #[prost(int64, tag = "2")]
    offset: i64,
    #[prost(bytes = "vec", tag = "4")]
    value: Vec<u8>,
}

impl Client {
    /// The offset and value of a key's latest record.
    pub(crate) async fn look_up(
        &mut self,
        partition: &Partition,
        key: u32,
    ) -> Result<Option<(i64, Value)>, Error> {
        let request = GetRequest {
            topic: partition.topic.clone(),
            partition: partition.index,
            key: key.to_string(),
        };
        let decode = |body: Bytes| {
            let response = GetResponse::decode(body).expect("brokers send valid responses");
            Error::check(i16::try_from(response.error).unwrap_or(-1))?;
            Ok(response.records.first().map(|found| (found.offset, Value::parse(&found.value))))
        };
        self.call_frame(
            &partition.leader(),
            frame("GetKeys", 10_000, request.encode_to_vec()),
            decode,
        )
        .await
    }

    pub(crate) async fn requeue(
        &mut self,
        partition: &Partition,
        request: &RequeueRecordsRequest,
    ) -> Result<RequeueRecordsResponse, Error> {
        let decode = |body: Bytes| {
            let response = RequeueRecordsResponse::take(&mut &body[..], 0);
            let response = response.expect("brokers send valid responses");
            Error::check(response.error_code).map(|()| response)
        };
        let request = frame("RequeueRecords", 10_006, request.encode(0));
        self.call_frame(&partition.leader(), request, decode).await
    }

    /// Starts a backup job on any node, and polls it until it ends.
    pub(crate) async fn manage_backup(
        &mut self,
        mut request: BackupRequest,
    ) -> Result<Outcome, Error> {
        let trail = self.trail.clone();
        let decode = |body: Bytes| {
            let mut response = BackupResponse::decode(body).expect("brokers send valid responses");
            if let Some(message) = response.error_message.take() {
                trail.error(message);
            }
            Error::check(i16::try_from(response.error_code).unwrap_or(-1)).map(|()| response)
        };
        loop {
            let frame = frame("ManageBackup", 10_003, request.encode_to_vec());
            let response = self.call_frame(&Route::Any, frame, decode).await?;
            if let Some(outcome) = response.outcome {
                return Ok(outcome);
            }
            request.job = response.job;
        }
    }

    pub(crate) async fn manage_links(
        &mut self,
        request: &links::Request,
    ) -> Result<links::Response, Error> {
        let trail = self.trail.clone();
        let decode = |body: Bytes| {
            let mut response = links::Response::decode(body).expect("brokers send valid responses");
            if let Some(message) = response.error_message.take() {
                trail.error(message);
            }
            Error::check(i16::try_from(response.error_code).unwrap_or(-1)).map(|()| response)
        };
        let frame = Frame {
            timeout: Duration::from_secs(20),
            ..frame("ManageLinks", 10_005, request.encode_to_vec())
        };
        self.call_frame(&Route::Any, frame, decode).await
    }

    pub(crate) async fn streams_heartbeat(
        &mut self,
        route: &Route,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsGroupHeartbeatResponse, Error> {
        let decode = |body: Bytes| {
            let response: Option<StreamsGroupHeartbeatResponse> = Field::take(&mut &body[..], 0);
            let response = response.expect("brokers send valid responses");
            Error::check(response.error_code).map(|()| response)
        };
        let body = Field::encode(request, 0);
        self.call_frame(route, frame("StreamsGroupHeartbeat", 88, body), decode).await
    }

    /// Sends the request in version 2, as a renewal.
    pub(crate) async fn renew(
        &mut self,
        route: &Route,
        request: &ShareAcknowledgeRequest,
    ) -> Result<(), Error> {
        let mut frame = Frame { version: 2, ..api::encode(request, 1) };
        // IsRenewAck follows two short ids and the epoch.
        let ids = [request.group_id.as_deref(), request.member_id.as_ref()];
        frame.body.insert(ids.iter().flatten().map(|id| id.len() + 1).sum::<usize>() + 4, 1);
        let decode = |body: Bytes| {
            Error::check(i16::from_be_bytes([body[4], body[5]]))?;
            // The lock timeout follows the null message.
            api::decode::<ShareAcknowledgeRequest>([&body[..7], &body[11..]].concat().into(), 1)
        };
        self.call_frame(route, frame, decode).await.map(drop)
    }

    /// Whether `jangbu cluster health` would report a healthy cluster.
    pub(crate) async fn is_healthy(&mut self, route: &Route) -> bool {
        self.failed_checks(route).await.is_ok_and(|failed| failed.is_empty())
    }

    pub(crate) async fn failed_checks(&mut self, route: &Route) -> Result<Vec<HealthCheck>, Error> {
        let body = self.call_frame(route, frame("DescribeHealth", 10_001, Vec::new()), Ok).await?;
        let health = ClusterHealth::from_snapshot(&body).expect("brokers send valid snapshots");
        Ok(health.checks().into_iter().filter(|check| !check.status().is_healthy()).collect())
    }
}

fn frame(name: &'static str, key: i16, body: Vec<u8>) -> Frame {
    Frame { name, key, version: 0, header_version: 2, timeout: Duration::from_secs(5), body }
}
